/** Writes the sample data, and then runs the demo's clients. They survive failovers, restores and the user's edits. */
import { StoreError } from "../../base/errors";
import { hexId } from "../../base/ids";
import { type CallOptions, type GrpcClient, wasRefused } from "../../client/grpc-client";
import { renewLease } from "../../client/lease-keeper";
import { base64Of } from "../framework/byte-text";
import { Remote } from "../inspect/remote";
import { sendRequest } from "../rest-request";
import { Watcher } from "../../client/watcher";
import { prefixRange } from "../ctl/keys";
import type { DemoCluster } from "./cluster";
import { node } from "./objects";
import { controllerLease, nodeCount, nodeLease, SampleData, type Write } from "./sample-data";

/** One simulated program. `round` counts its earlier runs. */
type Task = (client: GrpcClient, options: CallOptions, round: number) => Promise<unknown>;

const callTimeoutMs = 5_000;
const setupTimeoutMs = 60_000;
const sessionTtlSeconds = 30n;
/** As in Kubernetes, the events of one minute share a lease. */
const eventLeaseReuseMs = 60_000;
const eventTtlSeconds = 600n;

/** The keys that are attached to a lease with keep-alives. Two of them compete for a lock. */
const sessions: readonly ((lease: bigint) => Write)[] = [
  ...[1, 2, 3].map((host) => () => ({
    key: `services/checkout/10.0.2.${host}`,
    value: `10.0.2.${host}:8080`,
  })),
  ...[1, 2].map(() => (lease: bigint) => ({ key: `locks/nightly-report/${hexId(lease)}`, value: "" })),
];
const watchedPrefixes = ["pods", "deployments", "minions", "leases", "events", "configmaps"]
  .map((resource) => `/registry/${resource}/`)
  .concat("config/", "services/");

export class Workload {
  readonly #data = new SampleData();
  #eventLease: { readonly id: bigint; readonly grantedAtMs: number } | undefined;
  #isStopped = false;
  #tasks = 0;

  constructor(
    private readonly cluster: DemoCluster,
    private readonly notice: (message: string) => void,
  ) {}

  /** Resolves when the sample data is written. Without `hasLoad`, only the leases are kept alive. */
  async start(hasLoad: boolean): Promise<void> {
    const [member] = this.cluster.running;
    const client = member?.clientOf("keelson-demo");
    if (member === undefined || client === undefined) throw new Error("the members exited during startup");
    const options = { timeoutMs: setupTimeoutMs };
    for (const writes of this.#data.initial()) await this.#write(client, options, writes);
    for (const session of sessions) {
      const task = this.#keepSession(session);
      await task(client, options, 0);
      this.#repeat("checkout", 5_000, task);
    }
    await setUpCluster(member.url);
    if (hasLoad) this.#startLoad();
  }

  stop(): void {
    this.#isStopped = true;
  }

  #startLoad(): void {
    const { apps, namespaces } = this.#data;
    const rollouts = this.#data.rollouts();
    let step = rollouts.next().value;
    this.#repeat("kube-controller-manager", 400, async (client, options) => {
      await this.#write(client, options, step);
      step = rollouts.next().value;
    });
    const repeatWrite = (program: string, pauseMs: number, writeOf: (round: number) => Write): void =>
      this.#repeat(program, pauseMs, (client, options, round) =>
        this.#write(client, options, [writeOf(round)]),
      );
    repeatWrite("kubelet", 10_000 / nodeCount, (round) => nodeLease(round % nodeCount));
    repeatWrite("kubelet", 60_000 / nodeCount, (round) => node(round % nodeCount));
    repeatWrite("ingress-controller", 1_000, controllerLease);
    this.#repeat("kube-scheduler", 2_000, (client, options, round) =>
      client.call("range", prefixRange(`/registry/pods/${namespaces[round % namespaces.length]}/`), options),
    );
    this.#repeat("kubelet", 200, (client, options, round) => {
      const { namespace, name } = apps[round % apps.length]!;
      return client.call("range", { key: Buffer.from(`/registry/configmaps/${namespace}/${name}`) }, options);
    });
    this.#repeat("checkout", 125, (client, options) =>
      client.call("range", prefixRange("config/features/"), options),
    );
    for (const prefix of watchedPrefixes)
      this.#repeat(prefix.startsWith("/") ? "kube-apiserver" : "checkout", 500, async (client, options) => {
        for await (const _ of new Watcher(client, prefixRange(prefix), options));
      });
  }

  /** Runs a task again and again, with a pause that varies around `pauseMs`. Tasks are spread over the members. */
  #repeat(program: string, pauseMs: number, task: Task): void {
    const position = this.#tasks++;
    const loop = async (): Promise<void> => {
      for (let round = 0; !this.#isStopped; round++) {
        const { running } = this.cluster;
        const client = running[position % running.length]?.clientOf(program);
        if (client !== undefined)
          await task(client, { timeoutMs: callTimeoutMs }, round).catch((error: unknown) =>
            this.#failed(error),
          );
        await Bun.sleep(pauseMs * (0.5 + Math.random()));
      }
    };
    void loop();
  }

  /**
   * Ignores store errors, which are expected while members stop. Stops the workload on any other error, and when
   * authentication is enabled, because it has no credentials.
   */
  #failed(error: unknown): void {
    const needsLogin = wasRefused(error, "userEmpty");
    if (this.#isStopped || (error instanceof StoreError && !needsLogin)) return;
    this.stop();
    this.notice(`The sample workload stopped: ${needsLogin ? "authentication is enabled" : String(error)}.`);
  }

  #keepSession(writeOf: (lease: bigint) => Write): Task {
    let held: bigint | undefined;
    return async (client, options) => {
      if (held !== undefined && (await renewLease(client, held, options)).TTL > 0n) return;
      const { ID: lease } = await client.call("leaseGrant", { TTL: sessionTtlSeconds }, options);
      const { key, value = "" } = writeOf(lease);
      await client.call("put", { key: Buffer.from(key), value: Buffer.from(value), lease }, options);
      held = lease;
    };
  }

  async #write(client: GrpcClient, options: CallOptions, writes: readonly Write[]): Promise<void> {
    const eventLease = writes.some(({ expires }) => expires)
      ? await this.#leaseForEvents(client, options)
      : 0n;
    const success = writes.map(({ key: text, value, expires }) => {
      const key = Buffer.from(text);
      if (value === undefined) return { request: { case: "requestDeleteRange", value: { key } } } as const;
      const put = { key, value: Buffer.from(value), lease: expires ? eventLease : 0n };
      return { request: { case: "requestPut", value: put } } as const;
    });
    try {
      await client.call("txn", { success }, options);
    } catch (error) {
      // The user may have revoked the lease, or restored a state without it.
      if (wasRefused(error, "leaseNotFound")) this.#eventLease = undefined;
      throw error;
    }
  }

  async #leaseForEvents(client: GrpcClient, options: CallOptions): Promise<bigint> {
    const nowMs = performance.now();
    if (this.#eventLease === undefined || nowMs - this.#eventLease.grantedAtMs > eventLeaseReuseMs) {
      const { ID } = await client.call("leaseGrant", { TTL: eventTtlSeconds }, options);
      this.#eventLease = { id: ID, grantedAtMs: nowMs };
    }
    return this.#eventLease.id;
  }
}

/** Creates a label, a moment and a protected prefix, and starts a backup of the sample data. */
async function setUpCluster(url: string): Promise<void> {
  const remote = new Remote({ endpoints: [url] }, setupTimeoutMs, true, { bypassesProxy: true });
  await sendRequest(remote, { method: "PUT", path: "/label", body: { name: "demo" } });
  await sendRequest(remote, { method: "PUT", path: "/moments/demo-start" });
  await sendRequest(remote, { method: "PUT", path: `/protected64/${base64Of("/registry/minions/")}` });
  await sendRequest(remote, { method: "POST", path: "/backups" });
}
