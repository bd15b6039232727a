/** A client without credentials. While authentication is enabled, none of its requests may succeed at any member. */
import type { DescMessage, DescMethodUnary, MessageInitShape } from "@bufbuild/protobuf";
import { refuse } from "../../../../src/base/errors";
import type { SeededRng } from "../../../../src/base/rng";
import { Election } from "../../../../src/proto/gen/etcd/election_pb";
import { Auth, Cluster, KV, Lease, Maintenance, Watch } from "../../../../src/proto/gen/etcd/rpc_pb";
import type { ClusterMember } from "../../../tools/cluster";
import { GrpcClient } from "../../../tools/grpc-client";
import { utf8 } from "../../workloads";
import { pick } from "../draw";
import { allKeys } from "../epoch";
import type { Journal } from "../journal";
import type { Members } from "../members";
import type { ListedMember } from "../operator";

interface Target {
  readonly url: string;
  readonly client: GrpcClient;
  /** Another member of the cluster. */
  readonly other: ListedMember;
  /** A peer URL that no member has. */
  readonly spareUrl: string;
}

/** Resolves with whether the request succeeded. Rejects if there was no response. */
type Probe = (target: Target) => Promise<boolean>;

/** A member that has not received the cluster's data serves its own status, which has this error. */
const noDataYet = refuse("noDataYet").message;
const timeoutMs = 12_000;
const key = utf8("anonymous");
const idOf = ({ id }: ListedMember): bigint => BigInt(`0x${id}`);

function unary<Input extends DescMessage>(
  method: DescMethodUnary<Input>,
  request: (target: Target) => MessageInitShape<Input> = () => ({}) as MessageInitShape<Input>,
  variant = "",
): [string, Probe] {
  const probe: Probe = async (target) =>
    (await target.client.unary(method, request(target), { timeoutMs })).ok;
  return [`${method.parent.name}/${method.name}${variant}`, probe];
}

function http(method: string, path: string, body?: (target: Target) => object): [string, Probe] {
  const probe: Probe = async (target) => {
    const response = await fetch(target.url + path, {
      method,
      ...(body && { body: JSON.stringify(body(target)), headers: { "content-type": "application/json" } }),
      redirect: "manual",
      signal: AbortSignal.timeout(timeoutMs),
    });
    const text = await response.text();
    const isOwnStatus = path === "/api/v1/status" && text.includes(noDataYet);
    return response.ok && !isOwnStatus && !text.includes('action="/ui/login');
  };
  return [`${method} ${path}`, probe];
}

const watch: Probe = async ({ client }) => {
  const stream = client.stream(Watch.method.watch);
  stream.send({ requestUnion: { case: "createRequest", value: allKeys } });
  const first = await stream.next(timeoutMs).catch(() => undefined);
  if (first === undefined && stream.status === undefined) throw new Error("no response");
  return first?.created === true && !first.canceled;
};

const snapshot: Probe = async ({ client }) => {
  const stream = client.stream(Maintenance.method.snapshot);
  stream.send({});
  stream.halfClose();
  const first = await stream.next(timeoutMs).catch(() => undefined);
  if (first === undefined && stream.status === undefined) throw new Error("no response");
  return first !== undefined;
};

const status: Probe = async ({ client }) => {
  const reply = await client.unary(Maintenance.method.status, {}, { timeoutMs });
  return reply.ok && !reply.message.errors.includes(noDataYet);
};

const restPaths =
  "keys status members managed overview backups/status snapshots quotas users audit leases jobs";

/** Each would succeed for root. */
const probes: readonly [string, Probe][] = [
  unary(KV.method.range, () => allKeys),
  unary(KV.method.range, () => ({ ...allKeys, serializable: true }), " (serializable)"),
  unary(KV.method.put, () => ({ key })),
  unary(KV.method.deleteRange, () => ({ key })),
  unary(KV.method.txn, () => ({ compare: [{ key }] })),
  unary(Lease.method.leaseGrant, () => ({ TTL: 5n })),
  unary(Lease.method.leaseLeases),
  unary(Cluster.method.memberList),
  unary(Cluster.method.memberAdd, ({ spareUrl }) => ({ peerURLs: [spareUrl], isLearner: true })),
  unary(Cluster.method.memberUpdate, ({ other }) => ({ ID: idOf(other), peerURLs: other.peerUrls })),
  unary(Cluster.method.memberRemove, ({ other }) => ({ ID: idOf(other) })),
  ["Maintenance/Status", status],
  unary(Maintenance.method.alarm),
  unary(Maintenance.method.hashKV),
  unary(Maintenance.method.defragment),
  unary(Maintenance.method.moveLeader, ({ other }) => ({ targetID: idOf(other) })),
  unary(Auth.method.userList),
  unary(Auth.method.roleAdd, () => ({ name: "anonymous" })),
  unary(Auth.method.authDisable),
  unary(Election.method.leader, () => ({ name: utf8("kept") })),
  ["Watch/Watch", watch],
  ["Maintenance/Snapshot", snapshot],
  ...restPaths.split(" ").map((path) => http("GET", `/api/v1/${path}`)),
  http("GET", "/api/v1/keys?serializable=true"),
  http("PUT", "/api/v1/managed/size", () => ({ size: 3 })),
  http("PUT", "/api/v1/quotas?user=anonymous", () => ({ watches: 1 })),
  http("POST", "/api/v1/members", ({ spareUrl }) => ({ peerUrls: [spareUrl], learner: true })),
  http("POST", "/api/v1/snapshots"),
  http("POST", "/v3/kv/range", () => ({ key: "AA==", range_end: "AA==", serializable: true })),
  http("POST", "/v3/cluster/member/update", ({ other }) => ({
    ID: String(idOf(other)),
    peerURLs: other.peerUrls,
  })),
  http("GET", "/ui/keys"),
  http("GET", "/ui/members"),
];

export class Anonymous {
  /** The member list, from which the requests take valid IDs. */
  listed: readonly ListedMember[] = [];
  #isEnabled = false;
  readonly #pending = new Set<Promise<void>>();

  constructor(
    private readonly journal: Journal,
    private readonly members: Members,
    rng: SeededRng,
  ) {
    journal.repeat(600, () => {
      for (const member of members.all) this.#send(member, [pick(rng, probes)]);
    });
  }

  /** Call this once every member has applied the entry that enables authentication. */
  start(): void {
    this.#isEnabled = true;
  }

  /** Waits for the requests that are in flight. */
  async stop(): Promise<void> {
    this.#isEnabled = false;
    await Promise.all(this.#pending);
  }

  /** Sends all matching requests to a member that is in an intermediate state, without waiting for the responses. */
  sweep(member: ClusterMember, names = /./): void {
    this.#send(
      member,
      probes.filter(([name]) => names.test(name)),
    );
  }

  #send(member: ClusterMember, chosen: readonly [string, Probe][]): void {
    const other = this.listed.find(({ name }) => name !== member.name) ?? this.listed[0];
    if (!this.#isEnabled || !member.running || other === undefined) return;
    const client = new GrpcClient(member.clientUrl);
    const target = { url: member.clientUrl, client, other, spareUrl: this.members.unusedPeerUrl };
    const answers = chosen.map(async ([name, probe]) => {
      const succeeded = await probe(target).catch(() => undefined);
      if (succeeded !== undefined)
        this.journal.check(
          "no access without credentials",
          succeeded ? [`${name} succeeded at ${member.name}`] : [],
        );
    });
    void this.#track(Promise.all(answers).then(() => client.close()));
  }

  /** Runs `check`, unless authentication is disabled: members then accept any token. `stop` waits for it. */
  async whileEnabled(check: () => Promise<void>): Promise<void> {
    if (this.#isEnabled) await this.#track(check());
  }

  async #track(check: Promise<void>): Promise<void> {
    this.#pending.add(check);
    await check.finally(() => this.#pending.delete(check));
  }
}
