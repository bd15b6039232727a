/** A Kubernetes client on each API server. It creates ConfigMaps, and watches those of all clients. */
import { expect } from "bun:test";
import { randomUUID } from "node:crypto";
import { until, untilAnswered } from "../tools/until";
import { patienceMs } from "./command";
import type { Node } from "./node";

interface ConfigMap {
  readonly metadata: { readonly name: string; readonly resourceVersion: string };
}

interface ConfigMapList extends ConfigMap {
  readonly items: readonly ConfigMap[];
}

interface Kubeconfig {
  readonly clusters: readonly [{ readonly cluster: Readonly<Record<string, string>> }];
  readonly users: readonly [{ readonly user: Readonly<Record<string, string>> }];
}

const writeIntervalMs = 250;
/** A write that was forwarded to a dead leader hangs until it times out. That must not count as a pause of all writes. */
const writeWaitMs = 1_000;
/** A node that is powered off resets no connection, so every request needs an end. */
const requestTimeoutMs = 15_000;
const watchSeconds = 10;

const revisionOf = ({ metadata }: ConfigMap): number => Number(metadata.resourceVersion);
const versionOf = ({ metadata }: ConfigMap): string => `${metadata.name}@${metadata.resourceVersion}`;

function adminCredentials(node: Node) {
  const { clusters, users } = Bun.YAML.parse(node.read("/etc/kubernetes/admin.conf")) as Kubeconfig;
  const fields = { ...clusters[0].cluster, ...users[0].user };
  const decode = (name: string) => Buffer.from(fields[`${name}-data`]!, "base64").toString();
  return {
    ca: decode("certificate-authority"),
    cert: decode("client-certificate"),
    key: decode("client-key"),
  };
}

class Client {
  readonly acknowledged: string[] = [];
  readonly acknowledgedAtMs: number[] = [];
  /** What the watch has delivered, in order. */
  readonly watched: string[] = [];
  /** How often the API server could not resume the watch. That is normal only after its restart. */
  relists = 0;
  #watchedRevision = 0;
  readonly #prefix = randomUUID();
  readonly #tls: ReturnType<typeof adminCredentials>;

  constructor(
    readonly node: Node,
    readonly stopped: AbortSignal,
  ) {
    this.#tls = adminCredentials(node);
  }

  #request(query: string, init: RequestInit = {}): Promise<Response> {
    return fetch(`https://${this.node.address}:6443/api/v1/namespaces/default/configmaps${query}`, {
      ...init,
      headers: { "content-type": "application/json" },
      signal: AbortSignal.any([this.stopped, AbortSignal.timeout(requestTimeoutMs)]),
      tls: this.#tls,
    });
  }

  /** A consistent list, in the order of creation. */
  async list(): Promise<ConfigMap[]> {
    const response = await this.#request("?labelSelector=workload");
    if (!response.ok) throw new Error(await response.text());
    const { items } = (await response.json()) as ConfigMapList;
    return items.toSorted((a, b) => revisionOf(a) - revisionOf(b));
  }

  async keepWriting(): Promise<void> {
    for (let count = 0; !this.stopped.aborted; count++, await Bun.sleep(writeIntervalMs)) {
      // The outcome of a failed write is unknown, so it may or may not be stored.
      const write = this.#create(`${this.#prefix}-${count}`).catch(() => {});
      await Promise.race([write, Bun.sleep(writeWaitMs)]);
    }
  }

  async #create(name: string): Promise<void> {
    const body = JSON.stringify({ metadata: { name, labels: { workload: "true" } } });
    const response = await this.#request("", { method: "POST", body });
    const created = (await response.json()) as ConfigMap;
    if (response.status !== 201) return;
    this.acknowledged.push(versionOf(created));
    this.acknowledgedAtMs.push(performance.now());
  }

  async keepWatching(): Promise<void> {
    // The API server may be down. The watch resumes when it is back.
    for (; !this.stopped.aborted; await Bun.sleep(writeIntervalMs)) await this.#watch().catch(() => {});
  }

  async #watch(): Promise<void> {
    if (this.#watchedRevision === 0) return this.#catchUp();
    const from = `resourceVersion=${this.#watchedRevision}&timeoutSeconds=${watchSeconds}`;
    const response = await this.#request(`?labelSelector=workload&watch=true&${from}`);
    if (!response.ok) return void (await response.text());
    let rest = "";
    for await (const piece of response.body!) {
      const lines = (rest + Buffer.from(piece).toString()).split("\n");
      rest = lines.pop()!;
      for (const line of lines) {
        const { type, object } = JSON.parse(line) as { type: string; object: ConfigMap & { code?: number } };
        if (type !== "ERROR") this.#record(object);
        else if (object.code === 410) {
          this.relists++;
          return this.#catchUp();
        }
      }
    }
  }

  /** Takes only what is newer than the last event, so that a list cannot hide an event that the watch has skipped. */
  async #catchUp(): Promise<void> {
    for (const item of await this.list()) if (revisionOf(item) > this.#watchedRevision) this.#record(item);
  }

  #record(configMap: ConfigMap): void {
    this.watched.push(versionOf(configMap));
    this.#watchedRevision = revisionOf(configMap);
  }
}

/** The longest time without an acknowledged write, from the last one before `sinceMs` until now. */
function longestPauseMs(clients: readonly Client[], sinceMs: number): number {
  const all = clients.flatMap(({ acknowledgedAtMs }) => acknowledgedAtMs).sort((a, b) => a - b);
  const first = all.findLastIndex((atMs) => atMs <= sinceMs);
  const times = [...all.slice(Math.max(first, 0)), performance.now()];
  return Math.round(times.slice(1).reduce((longest, atMs, at) => Math.max(longest, atMs - times[at]!), 0));
}

export class Workload {
  readonly #stop = new AbortController();
  readonly #clients: readonly Client[];

  constructor(nodes: readonly Node[]) {
    this.#clients = nodes.map((node) => new Client(node, this.#stop.signal));
    for (const client of this.#clients) void Promise.all([client.keepWriting(), client.keepWatching()]);
  }

  [Symbol.dispose](): void {
    this.#stop.abort();
  }

  get relists(): number {
    return this.#clients.reduce((sum, { relists }) => sum + relists, 0);
  }

  /** The longest time in which no API server acknowledged a write. */
  longestPauseMs(sinceMs: number): number {
    return longestPauseMs(this.#clients, sinceMs);
  }

  /** The longest time in which one of the API servers acknowledged no write. */
  longestPauseOfOneServerMs(sinceMs: number): number {
    return Math.max(...this.#clients.map((client) => longestPauseMs([client], sinceMs)));
  }

  /**
   * Waits for a new write through each API server. Each must then list every acknowledged write at its revision, and its
   * watch must have delivered exactly what it lists, in order.
   */
  async verify(): Promise<void> {
    const sinceMs = performance.now();
    for (const { node, acknowledgedAtMs } of this.#clients)
      await until(`${node.name} accepts writes`, () => (acknowledgedAtMs.at(-1) ?? 0) > sinceMs, patienceMs);
    const acknowledged = this.#clients.flatMap((client) => client.acknowledged);
    for (const client of this.#clients) {
      const { name } = client.node;
      let stored: string[] = [];
      const list = async () => Boolean((stored = (await client.list()).map(versionOf)));
      await untilAnswered(`${name} lists the ConfigMaps`, list, patienceMs);
      expect([...new Set(acknowledged).difference(new Set(stored))], `lost on ${name}`).toEqual([]);
      await until(
        `the watch on ${name} is current`,
        () => client.watched.length >= stored.length,
        patienceMs,
      );
      expect(client.watched.slice(0, stored.length), `the watch on ${name}`).toEqual(stored);
    }
  }
}
