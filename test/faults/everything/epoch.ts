/** The history between two restores or forced recoveries: its clients, what they were told, and all changes. */
import type { SeededRng } from "../../../src/base/rng";
import { askedRevisions, checkByRevision, serializable } from "../../check/by-revision";
import { revisionOf } from "../../check/describe";
import { type Operation, outcomeUnknown, type StoreState } from "../../check/history";
import { KvTimeline } from "../../check/kv-state";
import type { ClusterMember } from "../../tools/cluster";
import { Auditor } from "../auditor";
import { type Endpoint, Recorder, RecordingClient } from "../recorder";
import { type Traffic, utf8, workloads } from "../workloads";
import { markedValue } from "./draw";
import type { Journal } from "./journal";
import { type Members, secureUrl } from "./members";
import type { Secrets } from "./secrets";

/** The tenant, the pod and the operator write below these prefixes. Their requests are not recorded. */
export const tenantPrefix = "tenant/";
export const podPrefix = "pod/";
export const operatorPrefix = "operator/";
/** Starts the prefixes of the operator's Kubernetes objects, which need a leading slash. */
export const objectsPrefix = "/operator-";
/** Each of these keys is written once, and never deleted. */
export const keptPrefix = "kept/";

export const allKeys = { key: utf8("\0"), rangeEnd: utf8("\0") };
const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

export class Epoch {
  readonly recorder = new Recorder();
  readonly auditor: Auditor;
  /** The revisions to which the operator has asked to compact. */
  readonly compactions: number[] = [];
  isStopped = false;
  /** The real time of its start, if it does not continue the previous history. */
  replacedAt: string | undefined;
  readonly #kept = new Map<string, string>();
  readonly #clients: Promise<void>[] = [];
  readonly #inherited: readonly Operation[];

  /** A write of the `previous` epoch whose outcome is unknown may still take effect in this one. */
  constructor(
    private readonly journal: Journal,
    private readonly members: Members,
    private readonly secrets: Secrets,
    readonly start: StoreState,
    previous: Epoch | undefined,
  ) {
    this.#inherited = previous?.recorder.operations.filter(outcomeUnknown) ?? [];
    this.recorder.revision = start.revision;
    this.auditor = new Auditor(start.revision, 700);
    for (const member of members.all)
      this.auditor.follow(this.#direct(member), () => member.running && members.serving.includes(member));
    for (const { key, value } of start.kvs)
      if (textOf(key).startsWith(keptPrefix)) this.#kept.set(textOf(key), textOf(value));
  }

  #direct(member: ClusterMember): Endpoint {
    return { member: member.name, url: secureUrl(member), identity: this.secrets.root };
  }

  /** Runs a client until the epoch ends. */
  addClient(run: () => Promise<void>): void {
    this.#clients.push(
      run().catch((error: unknown) => this.journal.abort(String((error as Error).stack ?? error))),
    );
  }

  /** The client that compacts stays at or below `compactionLimit`. */
  startWorkloads(rng: SeededRng, compactionLimit: () => number): void {
    const { recorder, auditor, members } = this;
    const isStopped = (): boolean => this.isStopped;
    const newClient = () => new RecordingClient(recorder, members.endpoints, 4_000, 300);
    const names = ["register", "register", "append", "ranges", "kubernetes", "compactor"] as const;
    for (const [index, name] of names.entries()) {
      const own = rng.fork(index);
      const traffic: Traffic = {
        recorder,
        rng: own,
        get stopped() {
          return isStopped();
        },
        get auditedRevision() {
          return Math.min(auditor.through, compactionLimit());
        },
        pastInTxns: false,
        client: newClient,
        think: () => Bun.sleep(100 + own.below(400)),
      };
      this.addClient(() => workloads[name].run(traffic));
    }
    this.addClient(async () => {
      const client = newClient();
      for (; !this.isStopped; await Bun.sleep(400)) await this.#keep(client);
      client.close();
    });
  }

  async #keep(client: RecordingClient, padding = ""): Promise<boolean> {
    const key = `${keptPrefix}${crypto.randomUUID()}`;
    const value = markedValue(key) + padding;
    if ((await client.call("put", { key: utf8(key), value: utf8(value) })) === undefined) return false;
    this.#kept.set(key, value);
    return true;
  }

  async #through<Value>(
    member: ClusterMember,
    what: string,
    attempt: (client: RecordingClient) => Promise<Value | undefined | false>,
  ): Promise<Value> {
    const client = new RecordingClient(this.recorder, [this.#direct(member)], 10_000);
    try {
      return await this.journal.until(`${member.name} ${what}`, () => attempt(client));
    } finally {
      client.close();
    }
  }

  /** Writes a key that must never be lost. */
  async write(member: ClusterMember, padding = ""): Promise<void> {
    await this.#through(member, "accepts a write", (client) => this.#keep(client, padding));
  }

  /** Reads all keys. This shows a loss at once; the read is also part of the history. */
  async checkKept(member: ClusterMember): Promise<void> {
    const acknowledged = [...this.#kept];
    const { kvs } = await this.#through(member, "serves a read", (client) => client.call("range", allKeys));
    const found = new Map(kvs.map(({ key, value }) => [textOf(key), textOf(value)]));
    const lost = acknowledged.filter(([key, value]) => found.get(key) !== value);
    const problem = `${member.name} lacks ${lost.length} of ${acknowledged.length} acknowledged keys`;
    this.journal.check("acknowledged writes kept", lost.length > 0 ? [problem] : [], acknowledged.length);
  }

  timeline(): KvTimeline {
    return new KvTimeline(this.auditor.log, this.start);
  }

  async stopClients(): Promise<void> {
    this.isStopped = true;
    await Promise.all(this.#clients);
  }

  /** Stops the clients, and checks their history. The cluster must have a quorum. */
  async close(): Promise<void> {
    const { journal, recorder, auditor, start } = this;
    await this.stopClients();
    await this.write(this.members.serving[0]!);
    await journal.until("the watches have delivered all changes", () => auditor.through >= recorder.revision);
    await auditor.stop();
    // Reads that may legitimately see a revision before the start cannot be checked.
    const isBeforeStart = (operation: Operation): boolean =>
      (operation.kind === "range" &&
        askedRevisions(operation).some((asked) => asked > 0 && asked < start.revision)) ||
      (serializable(operation) && (revisionOf(operation) ?? Infinity) < start.revision && start.revision > 1);
    const operations = recorder.operations.filter((operation) => !isBeforeStart(operation));
    const { problems, counts } = checkByRevision(
      { start, log: auditor.log, operations: [...this.#inherited, ...operations] },
      {
        otherCompactions: [start.revision, ...this.compactions, ...this.members.autoCompactions()].map(
          (revision) => ({
            revision,
            at: 0,
          }),
        ),
        isUnrecorded: (key) =>
          [tenantPrefix, podPrefix, operatorPrefix, objectsPrefix].some((prefix) => key.startsWith(prefix)),
        problemsMax: 3,
      },
    );
    journal.check(
      "linearizable history",
      [...auditor.problems.slice(0, 3), ...problems],
      counts["changes"]! + counts["reads"]!,
    );
  }
}
