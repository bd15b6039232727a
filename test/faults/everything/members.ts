/** The processes and volumes of a managed cluster behind the network of the faults. */
import { mkdirSync, rmSync } from "node:fs";
import type { Calendar } from "../../tools/calendar";
import { Cluster, type ClusterMember } from "../../tools/cluster";
import { readiness } from "../../tools/managed-cluster";
import { freePorts, type Server } from "../../tools/server";
import { Network } from "../network";
import type { Endpoint } from "../recorder";
import type { Builds } from "./builds";
import type { Destinations } from "./destinations";
import type { Journal } from "./journal";
import type { Collector } from "./outside/collector";
import type { Secrets } from "./secrets";

/**
 * Three members, and two spares for new members and copied volumes. Each machine offers a different cipher suite,
 * so that the forwarders can tell from the ClientHello who connects. The members agree on TLS 1.3, which ignores it.
 */
const machines = [
  { suite: "ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", code: 0xc02c },
  { suite: "ECDHE_RSA_WITH_AES_128_GCM_SHA256", code: 0xc02f },
  { suite: "ECDHE_RSA_WITH_AES_256_GCM_SHA384", code: 0xc030 },
  { suite: "ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", code: 0xcca8 },
  { suite: "ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", code: 0xcca9 },
] as const;

function senderOf(clientHello: Buffer): string | undefined {
  const sessionIdAt = 43;
  const suitesAt = sessionIdAt + 1 + (clientHello[sessionIdAt] ?? 0) + 2;
  if (suitesAt > clientHello.length) return undefined;
  const end = Math.min(clientHello.length - 1, suitesAt + clientHello.readUInt16BE(suitesAt - 2));
  for (let at = suitesAt; at < end; at += 2) {
    const position = machines.findIndex(({ code }) => code === clientHello.readUInt16BE(at));
    if (position >= 0) return `m${position + 1}`;
  }
  return undefined;
}

/** Each client port serves https with certificates, and http for passwords, probes and clients without credentials. */
export const secureUrl = ({ clientPort }: ClusterMember): string => `https://127.0.0.1:${clientPort}`;
export const temporaryDirectory = ({ dataDir }: ClusterMember): string => `${dataDir}-tmp`;

export const retainedRevisions = 50;
/** Only the load of `checks/churn.ts` comes near it. */
export const quotaBytes = 12 * 1024 ** 2;

/** The values of `--peers` and `--cluster-size`. */
export interface Discovery {
  readonly peers: string;
  readonly size: number;
}

export const discoveryOf = (members: readonly ClusterMember[]): Discovery => ({
  peers: members.map(({ peerUrl }) => peerUrl).join(),
  size: members.length,
});

/** The process keeps its id, so that signals reach it. */
const underHostName = (name: string): string[] => [
  "unshare",
  "--uts",
  "sh",
  "-c",
  'printf %s "$0" > /proc/sys/kernel/hostname && exec "$@"',
  name,
];

let maySetHostName: boolean | undefined;

/** A UTS namespace requires privileges. */
export function canSetHostName(): boolean {
  return (maySetHostName ??=
    Bun.which("unshare") !== null && Bun.spawnSync([...underHostName("m1"), "true"]).success);
}

export class Members {
  readonly network = new Network();
  /** The members that clients use. The array is updated in place, so that running clients see each change. */
  readonly endpoints: Endpoint[] = [];
  /** Members whose volume has been used without a master key since it was last empty. */
  readonly wasPlain = new Set<ClusterMember>();
  /** Members that run without compression. */
  readonly uncompressed = new Set<ClusterMember>();
  /** Members that run without managed mode. */
  readonly unmanaged = new Set<ClusterMember>();
  /** What each machine was given on its first day. Nobody updates it when the members change. */
  readonly discovery = new Map<ClusterMember, Discovery>();
  /**
   * The host names of the members that run without `--name`, until they are wiped. Unless {@link canSetHostName}, they
   * get that of this machine.
   */
  readonly hostNames = new Map<ClusterMember, string>();
  /** A peer URL that no member ever has. */
  unusedPeerUrl = "";
  readonly #cluster: Cluster;
  readonly #peerPorts: number[] = [];
  readonly #clientPorts: number[] = [];
  readonly #metricsPorts: number[] = [];
  readonly #expectedExits = new Set<Server>();
  /** The processes that the operator has stopped, and that therefore must not be restarted after a crash. */
  readonly #stopped = new Set<Server>();
  readonly #wipes = new Map<ClusterMember, number>();

  constructor(
    directory: string,
    private readonly journal: Journal,
    private readonly secrets: Secrets,
    private readonly destinations: Destinations,
    private readonly collector: Collector,
    private readonly calendar: Calendar,
    readonly builds: Builds,
  ) {
    const advertisePeerUrl = (position: number): string => `https://127.0.0.1:${this.#peerPorts[position]}`;
    const { env } = destinations.directoryFaults;
    this.#cluster = new Cluster({ size: 0, kind: "keelson", directory, advertisePeerUrl, env });
  }

  async create(): Promise<void> {
    for (const position of machines.keys()) {
      const name = `m${position + 1}`;
      this.#peerPorts.push(await this.network.forward(name, () => this.all[position]!.peerPort, senderOf));
      const member = await this.#cluster.newMember();
      this.#clientPorts.push(await this.network.forward(name, () => member.clientPort, "clients"));
      this.#metricsPorts.push(...(await freePorts(1)));
      mkdirSync(temporaryDirectory(member));
    }
    const unusedPort = await this.network.forward(
      "nobody",
      () => 0,
      () => undefined,
    );
    this.unusedPeerUrl = `https://127.0.0.1:${unusedPort}`;
    this.serve(this.all.slice(0, 3));
    this.listCurrentPeers(this.serving);
  }

  get all(): readonly ClusterMember[] {
    return this.#cluster.members;
  }

  get serving(): ClusterMember[] {
    return this.all.filter(({ name }) => this.endpoints.some(({ member }) => member === name));
  }

  /** Between actions, these machines are stopped and empty. */
  get spares(): ClusterMember[] {
    const { serving } = this;
    return this.all.filter((member) => !serving.includes(member));
  }

  /** The client URLs of all machines, through the network of the faults. */
  get forwardedUrls(): string[] {
    return this.#clientPorts.map((port) => `https://127.0.0.1:${port}`);
  }

  metricsUrl({ position }: ClusterMember): string {
    return `http://127.0.0.1:${this.#metricsPorts[position]}`;
  }

  /** Gives empty machines the flags of a first start with the current members. */
  listCurrentPeers(machines: readonly ClusterMember[]): void {
    for (const machine of machines) this.discovery.set(machine, discoveryOf(this.serving));
  }

  /** The revisions that auto compaction has asked for, including those with an unknown outcome. */
  autoCompactions(): number[] {
    const logs = this.all.map(({ server }) => server?.log() ?? "").join("");
    return [...logs.matchAll(/"mode":"revision","revision":(\d+)/g)].map(([, revision]) => Number(revision));
  }

  /** Directs the clients to these members. */
  serve(members: readonly ClusterMember[]): void {
    const endpoints = members.map(({ name, position }) => ({
      member: name,
      url: this.forwardedUrls[position]!,
      identity: this.secrets.root,
    }));
    this.endpoints.splice(0, Infinity, ...endpoints);
  }

  /** Of these members, the one that was wiped least often. Repeated repairs of one member are delayed. */
  leastRepaired(members: readonly ClusterMember[]): ClusterMember {
    return members.toSorted((a, b) => (this.#wipes.get(a) ?? 0) - (this.#wipes.get(b) ?? 0))[0]!;
  }

  /** Starts the process with the current settings, without waiting. An exit is a problem, unless `mayExit` is set. */
  async launch(member: ClusterMember, flags: readonly string[] = [], mayExit = false): Promise<Server> {
    const build = this.builds.of(member);
    this.journal.note(`start ${member.name} (${build.compiler ?? "jit"}) ${flags.join(" ")}`);
    this.journal.count("process starts");
    if (this.secrets.masterKey === undefined) this.wasPlain.add(member);
    const { peers, size } = this.discovery.get(member)!;
    const hostName = this.hostNames.get(member);
    const begin = [
      ...(hostName === undefined ? [`--name=${member.name}`] : []),
      `--peers=${peers}`,
      `--cluster-size=${size}`,
      `--initial-advertise-peer-urls=${member.peerUrl}`,
      `--listen-peer-urls=https://127.0.0.1:${member.peerPort}`,
      `--listen-client-urls=${member.clientUrl},${secureUrl(member)}`,
      `--advertise-client-urls=${secureUrl(member)}`,
      `--listen-metrics-urls=${this.metricsUrl(member)}`,
      `--quota-backend-bytes=${quotaBytes}`,
      `--compression=${!this.uncompressed.has(member)}`,
      "--heartbeat-interval=250",
      "--election-timeout=1500",
      "--wait-cluster-ready-timeout=1s",
      "--auto-compaction-mode=revision",
      `--auto-compaction-retention=${retainedRevisions}`,
      "--bcrypt-cost=4",
      `--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_${machines[member.position]!.suite}`,
      ...this.secrets.flags(),
      ...this.destinations.flags(),
      ...this.collector.flags(),
    ].filter((flag) => !(this.unmanaged.has(member) && /^--(?:peers=|cluster-)/.test(flag)));
    const wrapper = hostName !== undefined && canSetHostName() ? underHostName(hostName) : [];
    const { executable, env } = this.calendar.startOptions(build);
    const server = await member.launch({
      executable,
      begin,
      flags,
      wrapper,
      env: { ...env, TMPDIR: temporaryDirectory(member) },
    });
    void server.exit().then((status) => {
      if (mayExit || this.#expectedExits.has(server)) return;
      const lastLines = server.log().trimEnd().split("\n").slice(-3).join("\n");
      this.journal.abort(`${member.name} exited with ${JSON.stringify(status)}:\n${lastLines}`);
    });
    return server;
  }

  async launchAll(members: readonly ClusterMember[], flags: readonly string[] = []): Promise<void> {
    for (const member of members) await this.launch(member, flags);
  }

  async stop(member: ClusterMember, how: "stop" | "kill" = "kill"): Promise<void> {
    const { server } = member;
    if (server === undefined) return;
    this.journal.note(`${how} ${member.name}`);
    this.#expectedExits.add(server);
    this.#stopped.add(server);
    await server[how]();
  }

  async stopAll(members: readonly ClusterMember[], how: "stop" | "kill" = "kill"): Promise<void> {
    await Promise.all(members.map((member) => this.stop(member, how)));
  }

  /** Kills the process, and restarts it as a supervisor would. */
  async crash(member: ClusterMember): Promise<void> {
    const { server } = member;
    if (server === undefined || this.#expectedExits.has(server)) return;
    this.#expectedExits.add(server);
    await server.kill();
    if (!this.#stopped.has(server)) await this.launch(member);
  }

  /** Kills the process and deletes its data directory. */
  async wipe(member: ClusterMember): Promise<void> {
    await this.stop(member);
    this.journal.note(`wipe ${member.name}`);
    rmSync(member.dataDir, { recursive: true, force: true });
    this.wasPlain.delete(member);
    // An empty volume has no stored name.
    this.hostNames.delete(member);
    this.willBeRepaired(member);
  }

  willBeRepaired(member: ClusterMember): void {
    this.#wipes.set(member, (this.#wipes.get(member) ?? 0) + 1);
  }

  /** Waits until the body of `/readyz` matches, and returns it. */
  reaches(member: ClusterMember, pattern: RegExp): Promise<string> {
    return this.journal.until(`/readyz of ${member.name} matches ${pattern}`, async () => {
      const text = await readiness(member);
      if (!pattern.test(text)) throw new Error(text || "no response");
      return text;
    });
  }

  async ready(member: ClusterMember): Promise<void> {
    await this.reaches(member, /^ok$/);
  }

  async close(): Promise<void> {
    await this.stopAll(this.all);
    this.network.close();
  }
}
