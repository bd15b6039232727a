/**
 * Starts clusters of real processes for the tests, either of Keelson or of a reference etcd. Each member has
 * its own ports and folder, and keeps them when it restarts.
 */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { majorityOf } from "../../src/base/domain/majority";
import { ensureEtcd } from "./etcd";
import { Etcdctl } from "./etcdctl";
import { freePorts, keelsonCommand, scratchDir, Server, type ExitStatus, type ServerKind } from "./server";
import { pollPause, until } from "./until";

export interface ClusterOptions {
  /** The number of members at the start. With 0, members can be added with {@link Cluster.newMember}. */
  readonly size: number;
  /** "keelson" by default. With KEELSON_TEST_SUBJECT=etcd it is a reference etcd. */
  readonly kind?: ServerKind;
  /** The executable of a Keelson that is run instead of this source code. */
  readonly executable?: string;
  /** More flags for every member. */
  readonly flags?: readonly string[];
  /**
   * Returns the peer URL that a member advertises. By default this is its listen URL. With another one a
   * test can put a proxy in between.
   */
  readonly advertisePeerUrl?: (position: number, listenUrl: string) => string;
  /** How {@link startCluster} starts each member. */
  readonly firstStart?: (member: ClusterMember) => StartOptions;
  readonly token?: string;
  /** The name of each member. By default m1, m2, … */
  readonly name?: (position: number) => string;
  readonly env?: Readonly<Record<string, string>>;
  /** The directory for the members' folders. By default a new temporary one. */
  readonly directory?: string;
  /** Whether a reference etcd syncs its files to disk. */
  readonly fsync?: boolean;
}

/** How a member is started: with all flags of a first start, or only with its addresses and its folder. */
export interface StartOptions {
  /** Overrides the cluster's executable for this start. */
  readonly executable?: string;
  /** Replaces the flags for a new member, such as --initial-cluster. */
  readonly begin?: readonly string[];
  readonly flags?: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  readonly wrapper?: readonly string[];
}

/** One member: its name, addresses and folder, and its process while it runs. */
export class ClusterMember {
  server: Server | undefined;

  constructor(
    readonly cluster: Cluster,
    readonly position: number,
    readonly name: string,
    readonly clientPort: number,
    readonly peerPort: number,
    readonly dataDir: string,
    /** The URL to which the other members connect. */
    readonly peerUrl: string,
  ) {}

  get clientUrl(): string {
    return `http://127.0.0.1:${this.clientPort}`;
  }
  get listenPeerUrl(): string {
    return `http://127.0.0.1:${this.peerPort}`;
  }
  get logFile(): string {
    return `${this.dataDir}.log`;
  }
  get running(): boolean {
    return this.server !== undefined && this.server.exited === undefined;
  }

  /** The flags that every start needs: the addresses and the folder. */
  addressFlags(): string[] {
    return [
      "--data-dir",
      this.dataDir,
      "--listen-client-urls",
      this.clientUrl,
      "--advertise-client-urls",
      this.clientUrl,
      "--listen-peer-urls",
      this.listenPeerUrl,
    ];
  }

  /** Returns the flags of a founder, or with "existing" those of a member that was added with MemberAdd. */
  clusterFlags(state: "new" | "existing", members: readonly ClusterMember[]): string[] {
    return [
      "--name",
      this.name,
      "--initial-advertise-peer-urls",
      this.peerUrl,
      "--initial-cluster",
      members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join(","),
      "--initial-cluster-state",
      state,
      "--initial-cluster-token",
      this.cluster.token,
    ];
  }

  /** Returns the command line, with the flags that this kind of server always gets. */
  async command(options: StartOptions = {}): Promise<string[]> {
    const { cluster } = this;
    const program =
      cluster.kind === "keelson"
        ? keelsonCommand(options.executable ?? cluster.options.executable)
        : [
            (await ensureEtcd()).etcd,
            "--log-level=warn",
            ...(cluster.options.fsync === true ? [] : ["--unsafe-no-fsync"]),
          ];
    return [
      ...(options.wrapper ?? []),
      ...program,
      ...this.addressFlags(),
      ...(options.begin ?? this.clusterFlags("new", cluster.founders)),
      ...(cluster.options.flags ?? []),
      ...(options.flags ?? []),
    ];
  }

  /** Starts the process, without waiting until it serves. */
  async launch(options: StartOptions = {}): Promise<Server> {
    if (this.running) throw new Error(`${this.name} runs already`);
    const env = { ...this.cluster.options.env, ...options.env };
    const command = await this.command(options);
    this.server = new Server(this.cluster.kind, command, this.clientPort, this.dataDir, this.logFile, env);
    return this.server;
  }

  /** Starts the process and waits until it knows a leader and serves. */
  async start(options: StartOptions = {}, timeoutMs = 20_000): Promise<Server> {
    const server = await this.launch(options);
    await server.ready(timeoutMs);
    return server;
  }

  /** Starts a member that should refuse to start. Returns its exit status and its log. */
  async refused(options: StartOptions = {}, timeoutMs = 15_000): Promise<ExitStatus & { log: string }> {
    const server = await this.launch(options);
    const before = performance.now();
    const timer = setTimeout(() => server.signal("SIGKILL"), timeoutMs);
    const status = await server.exit();
    clearTimeout(timer);
    if (performance.now() - before >= timeoutMs) {
      throw new Error(`${this.name} should have ended, but ran on:\n${server.log().slice(-4_000)}`);
    }
    return { ...status, log: server.log() };
  }

  async kill(): Promise<void> {
    await this.server?.kill();
  }
  async stop(patienceMs = 12_000): Promise<ExitStatus | undefined> {
    return this.server?.stop(patienceMs);
  }
}

interface ListedMember {
  readonly id: string;
  readonly name: string;
  readonly learner: boolean;
  readonly leader: boolean;
}

/**
 * The members of the cluster, by the REST API of one of them. Like any client, it retries while that member is
 * unavailable, as it is during its start or an election.
 */
export async function listed(asked: ClusterMember): Promise<readonly ListedMember[]> {
  let [status, body] = [0, ""];
  await until(`${asked.name} is available`, async () => {
    const answer = await fetch(`${asked.clientUrl}/api/v1/members`);
    [status, body] = [answer.status, await answer.text()];
    return status !== 503 && status !== 504;
  });
  if (status !== 200) throw new Error(`${asked.name} did not list the members: ${status} ${body}`);
  return (JSON.parse(body) as { readonly members: readonly ListedMember[] }).members;
}

/** A cluster on this machine. */
export class Cluster {
  readonly kind: ServerKind;
  readonly token: string;
  readonly members: ClusterMember[] = [];
  /** The members in --initial-cluster. */
  founders: readonly ClusterMember[] = [];
  readonly #directory: string;

  constructor(readonly options: ClusterOptions) {
    const subject = process.env["KEELSON_TEST_SUBJECT"] === "etcd" ? "etcd" : "keelson";
    this.kind = options.kind ?? subject;
    this.token = options.token ?? "etcd-cluster";
    this.#directory = options.directory ?? scratchDir(`cluster-${this.kind}`);
  }

  /** Adds a member, without starting it. */
  async newMember(): Promise<ClusterMember> {
    const position = this.members.length;
    const [clientPort = 0, peerPort = 0] = await freePorts(2);
    const name = this.options.name?.(position) ?? `m${position + 1}`;
    const listenUrl = `http://127.0.0.1:${peerPort}`;
    const peerUrl = this.options.advertisePeerUrl?.(position, listenUrl) ?? listenUrl;
    const dataDir = join(this.#directory, name);
    mkdirSync(this.#directory, { recursive: true });
    const member = new ClusterMember(this, position, name, clientPort, peerPort, dataDir, peerUrl);
    this.members.push(member);
    return member;
  }

  get running(): readonly ClusterMember[] {
    return this.members.filter((member) => member.running);
  }
  /** The client URLs of all running members, separated by commas. */
  get endpoints(): string {
    return this.running.map(({ clientUrl }) => clientUrl).join(",");
  }

  /** Returns an etcdctl for the given members, by default for all running ones. */
  etcdctl(members: readonly ClusterMember[] = this.running): Promise<Etcdctl> {
    return Etcdctl.for(members.map(({ clientPort }) => `127.0.0.1:${clientPort}`).join(","));
  }

  /** Waits until every running member serves. */
  async ready(timeoutMs = 20_000): Promise<void> {
    await Promise.all(this.running.map((member) => member.server!.ready(timeoutMs)));
  }

  /** Returns the leader, which it finds by the members' metrics. These are the same in etcd. */
  async leader(timeoutMs = 10_000): Promise<ClusterMember> {
    const startMs = performance.now();
    for (;;) {
      for (const member of this.running) {
        try {
          const answer = await fetch(`${member.clientUrl}/metrics`, { signal: AbortSignal.timeout(2_000) });
          if (/^etcd_server_is_leader 1$/m.test(await answer.text())) return member;
        } catch {
          // The member is not up yet, or has stopped.
        }
      }
      if (performance.now() - startMs > timeoutMs) throw new Error(`no member leads within ${timeoutMs} ms`);
      await pollPause(startMs);
    }
  }

  async stop(): Promise<void> {
    await Promise.all(this.running.map((member) => member.stop()));
  }
  async kill(): Promise<void> {
    await Promise.all(this.members.map((member) => member.kill()));
  }
}

/**
 * Whether a member knows the client URLs of all members. If the first election outlasts --wait-cluster-ready-timeout,
 * members are healthy before they have published their URLs.
 */
async function knowsAllClientUrls(asked: ClusterMember): Promise<boolean> {
  const answer = await fetch(`${asked.clientUrl}/v3/cluster/member/list`, { method: "POST", body: "{}" });
  const body = await answer.text();
  // The flags of the test disable the gateway, or require a login.
  if (!answer.ok) return true;
  const { members } = JSON.parse(body) as { readonly members: readonly { readonly clientURLs?: string[] }[] };
  return members.every(({ clientURLs = [] }) => clientURLs.length > 0);
}

/**
 * Members that run another release start first. Otherwise a quorum of this build would raise the feature level before
 * they join.
 */
function startOrderOf<One extends { readonly start: StartOptions | undefined }>(starts: One[]): One[][] {
  const released = starts.filter(({ start }) => start?.executable !== undefined);
  if (released.length === 0 || released.length >= majorityOf(starts.length)) return [starts];
  const ordered = [...new Set([...released, ...starts])];
  return [ordered.splice(0, majorityOf(starts.length)), ordered];
}

/** Starts a cluster of `size` founders, and waits until all of them serve and know each other's client URLs. */
export async function startCluster(options: ClusterOptions): Promise<Cluster> {
  const cluster = new Cluster(options);
  for (let position = 0; position < options.size; position++) await cluster.newMember();
  cluster.founders = [...cluster.members];
  try {
    const starts = cluster.founders.map((member) => ({ member, start: options.firstStart?.(member) }));
    for (const group of startOrderOf(starts)) {
      await Promise.all(group.map(({ member, start }) => member.launch(start)));
      await cluster.ready();
    }
    for (const member of cluster.founders)
      await until(`${member.name} knows all client URLs`, () => knowsAllClientUrls(member));
  } catch (error) {
    await cluster.kill();
    throw error;
  }
  return cluster;
}
