/** The Lease service (E12). */
import { create, toBinary } from "@bufbuild/protobuf";
import { fromBinaryString } from "../../base/bytes";
import { refuse, succeeds } from "../../base/errors";
import { leaseTtlSecondsMax, waitingRangesMax } from "../../base/limits";
import { waitIn } from "../../base/trace";
import type { MemberWith } from "../../member/member";
import {
  type LeaseGrantRequest,
  type LeaseGrantResponse,
  LeaseGrantResponseSchema,
  type LeaseKeepAliveRequestSchema,
  type LeaseKeepAliveResponseSchema,
  LeaseLeasesResponseSchema,
  type LeaseRevokeRequest,
  type LeaseRevokeResponse,
  LeaseRevokeResponseSchema,
  type LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { encodeField, varint64Size, writeVarint64 } from "../../proto/wire";
import { type Candidate, SortedRuns } from "../../state/mvcc/sorted-runs";
import { type Answer, type Call, type ServerStream } from "../../api/call";
import { EncodedMessage } from "../../proto/encoded-message";
import { encodeKeepAlive, encodeRecords } from "../kv/encode";
import { Gate } from "../../api/gate";
import { checkLease } from "../auth/permissions";

/** How many leases, or keys of a lease, are processed before yielding to the event loop. This takes about 1 ms. */
const sliceMax = 2_000;
/** The most bytes of keys in the description of one lease. */
const describedKeyBytesMax = 2 * 1024 ** 2;

/** The current state of a lease. */
interface DescribedLease {
  readonly grantedTtlSeconds: number;
  readonly remainingSeconds: number;
  readonly keys: readonly Uint8Array[];
  readonly moreKeys: boolean;
}

export class LeaseService {
  /**
   * Only one call at a time may list all leases. A listing does some work in every event loop turn, so many concurrent
   * listings would delay other requests.
   */
  readonly #lists = new Gate(1, waitingRangesMax);
  readonly #ttlSecondsMin: number;
  /** The number of answered renewals, for metrics. */
  renewed = 0;

  constructor(private readonly member: MemberWith<"health" | "leases" | "quotas" | "requests" | "state">) {
    this.#ttlSecondsMin = Math.ceil((3 * member.options.electionTimeoutMs) / 2 / 1_000);
  }

  /**
   * Grants a lease. A TTL below the minimum is raised, and the response has the raised value. With
   * id 0 the server chooses the id.
   */
  async leaseGrant(request: LeaseGrantRequest, call: Call): Promise<LeaseGrantResponse> {
    if (request.TTL > BigInt(leaseTtlSecondsMax)) {
      // etcd checks alarms before it checks the request.
      throw refuse(this.member.activeAlarm() ?? "leaseTTLTooLarge");
    }
    const ttl = request.TTL < BigInt(this.#ttlSecondsMin) ? BigInt(this.#ttlSecondsMin) : request.TTL;
    const ID = request.ID === 0n ? this.#unusedId() : request.ID;
    const result = await this.member.write(
      { case: "leaseGrant", value: { $typeName: "etcdserverpb.LeaseGrantRequest", ID, TTL: ttl } },
      "lease-grant",
      call,
    );
    return create(LeaseGrantResponseSchema, {
      header: this.member.headers.message(result.revision),
      ID: result.id,
      TTL: BigInt(result.ttlSeconds),
    });
  }

  #unusedId(): bigint {
    for (;;) {
      const id = this.member.randomId();
      if (id > 0n && this.member.state.leases.info(id) === undefined) return id;
    }
  }

  async leaseRevoke(request: LeaseRevokeRequest, call: Call): Promise<LeaseRevokeResponse> {
    const result = await this.member.write(
      {
        case: "leaseRevoke",
        value: { $typeName: "keelson.LeaseRevoke", id: request.ID, expiredInTerm: 0n, ifUnused: false },
      },
      "lease-revoke",
      call,
    );
    return create(LeaseRevokeResponseSchema, { header: this.member.headers.message(result.revision) });
  }

  /** Revokes a lease unless a key is attached when the command is applied. */
  async revokeIfUnused(id: bigint): Promise<void> {
    const value = { $typeName: "keelson.LeaseRevoke", id, expiredInTerm: 0n, ifUnused: true } as const;
    await this.member.write({ case: "leaseRevoke", value });
  }

  /** Revokes a lease that was granted for a request which then failed. If that is not possible, the lease expires. */
  async discard(id: bigint): Promise<void> {
    await succeeds(this.revokeIfUnused(id));
  }

  /** Renews a lease once. Returns its TTL in seconds, or 0 if it no longer exists. */
  renew(id: bigint, call: Call): number | Promise<number> {
    if (this.member.stopping) throw refuse("stopped");
    checkLease(this.member, call, id, "write");
    // The lease would still expire on the source.
    if (this.member.state.standby.active) throw refuse("standby");
    return this.member.renewals.renew(id);
  }

  /** Sends one response per request, in order. A response's header has the revision from before the renewal. */
  async leaseKeepAlive(
    stream: ServerStream<typeof LeaseKeepAliveRequestSchema, typeof LeaseKeepAliveResponseSchema>,
    call: Call,
  ): Promise<void> {
    for await (const request of stream.requests) {
      const { ID } = request;
      const sampled = call.trace?.sampleMessage?.(request);
      const header = this.member.headers.field(this.member.state.revision);
      const renewed = this.renew(ID, call);
      const ttlSeconds =
        typeof renewed === "number" ? renewed : await waitIn("consensus", sampled ?? call, renewed);
      this.renewed++;
      sampled?.end();
      if (call.canceled) return;
      if (!stream.send(encodeKeepAlive(header, ID, ttlSeconds))) await stream.drained();
    }
  }

  async leaseTimeToLive(
    request: LeaseTimeToLiveRequest,
    call: Call,
  ): Promise<Answer<typeof LeaseTimeToLiveResponseSchema>> {
    const { ID } = request;
    if (request.keys) checkLease(this.member, call, ID, "read");
    const lease = await this.describe(ID, 0, call);
    const { headers, state } = this.member;
    const { revision } = state;
    const header = headers.message(revision);
    if (lease === undefined) return create(LeaseTimeToLiveResponseSchema, { header, ID, TTL: -1n });
    const answer = create(LeaseTimeToLiveResponseSchema, {
      header,
      ID,
      TTL: BigInt(lease.remainingSeconds),
      grantedTTL: BigInt(lease.grantedTtlSeconds),
    });
    if (!request.keys) return answer;
    checkLease(this.member, call, ID, "read");
    const keys = state.leases.keysOf(ID);
    if (keys.length <= sliceMax) {
      answer.keys = keys.sort().map(fromBinaryString);
      return answer;
    }
    const chunks: Uint8Array[] = [toBinary(LeaseTimeToLiveResponseSchema, answer)];
    for (let from = 0; from < keys.length; from += sliceMax) {
      await this.#yieldToOthers(call);
      chunks.push(encodeRecords(keyTag, keys.slice(from, from + sliceMax).map(fromBinaryString)));
    }
    return new EncodedMessage(chunks);
  }

  /** Returns a lease and at most `keysMax` of its keys, sorted; fewer if they are long. Undefined if it does not exist. */
  async describe(id: bigint, keysMax: number, call: Call): Promise<DescribedLease | undefined> {
    const { state, quotas } = this.member;
    quotas.admitRead(call);
    const left = await waitIn("consensus", call, this.member.renewals.timeToLive(id));
    if (left === undefined || state.leases.info(id) === undefined) return undefined;
    if (keysMax > 0) checkLease(this.member, call, id, "read");
    const all = keysMax > 0 ? state.leases.keysOf(id, keysMax + 1) : [];
    let bytes = 0;
    const keys = all
      .slice(0, keysMax)
      .filter((key) => (bytes += key.length) <= describedKeyBytesMax)
      .sort();
    return { ...left, keys: keys.map(fromBinaryString), moreKeys: all.length > keys.length };
  }

  /** Lists all leases, soonest expiry first. As in etcd, the list comes from local state and may be stale. */
  async leaseLeases(_request: unknown, call: Call): Promise<Answer<typeof LeaseLeasesResponseSchema>> {
    this.member.quotas.admitRead(call);
    const header = this.member.headers.message(this.member.state.revision);
    const ids = await this.#lists.pass(() => this.#leaseIds(call), call);
    if (ids.length <= sliceMax) {
      return create(LeaseLeasesResponseSchema, { header, leases: ids.map((ID) => ({ ID })) });
    }
    const chunks: Uint8Array[] = [
      toBinary(LeaseLeasesResponseSchema, create(LeaseLeasesResponseSchema, { header })),
    ];
    for (let from = 0; from < ids.length; from += sliceMax) {
      await this.#yieldToOthers(call);
      chunks.push(Buffer.concat(ids.slice(from, from + sliceMax).map(encodeStatus)));
    }
    return new EncodedMessage(chunks);
  }

  /** Returns the ids of all leases that this member knows, soonest expiry first. */
  async #leaseIds(call: Call): Promise<bigint[]> {
    const { state, leases } = this.member;
    const found: bigint[] = [];
    const sorted = new SortedRuns(false);
    let run: Candidate[] = [];
    for (const { id, grantedTtlSeconds } of state.leases.each()) {
      checkLease(this.member, call, id, "read");
      const rank = leases.remainingMs(id) ?? grantedTtlSeconds * 1_000;
      run.push({ sequence: found.length, position: found.length, rank });
      found.push(id);
      if (run.length < sliceMax) continue;
      sorted.add(run);
      run = [];
      await this.#yieldToOthers(call);
    }
    sorted.add(run);
    const ordered: bigint[] = [];
    while (ordered.length < found.length) {
      for (const place of sorted.take(sliceMax)) ordered.push(found[place]!);
      if (ordered.length < found.length) await this.#yieldToOthers(call);
    }
    return ordered;
  }

  /** Lets other work run. Throws if the call was canceled or the member stops. */
  async #yieldToOthers(call: Call): Promise<void> {
    await this.member.yield();
    if (this.member.stopping) throw refuse("stopped");
    if (call.canceled) throw refuse("canceled");
  }
}

const statusTag = 0x12;
const keyTag = 0x2a;

/** Encodes one LeaseStatus of a LeaseLeasesResponse. */
function encodeStatus(id: bigint): Uint8Array {
  const status = new Uint8Array(1 + varint64Size(id));
  status[0] = 0x08;
  writeVarint64(status, 1, id);
  return encodeField(statusTag, status);
}
