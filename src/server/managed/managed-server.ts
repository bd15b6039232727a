/**
 * Runs a server in managed mode. The process keeps its lock and its ports, and runs one member after another: it waits,
 * serves, and waits again after that member was removed or needs a repair.
 */
import { join } from "node:path";
import { messageOf } from "../../base/errors";
import type { Logger } from "../../base/log";
import type { ManagedOptions, ServerOptions } from "../../config/server-options";
import { volumeFileName } from "../../config/stored-member";
import type { Trouble } from "../../member/managed/protocol";
import type { Member } from "../../member/member";
import { createMetrics } from "../../metrics/metrics";
import { BootstrapError } from "../../bootstrap/choose-bootstrap";
import { isDamagedData, noteDamage, takeDamageNote } from "../../bootstrap/managed/damage";
import { ManagedNode, type ManagedStart } from "../../bootstrap/managed/node";
import type { PeerDiscovery } from "../../bootstrap/managed/peer-discovery";
import { markSecure, upgradePeerUrls } from "../../bootstrap/managed/secure-mode";
import { refuseEtcdData, refuseOtherData, takeOverEtcd } from "../../bootstrap/other-data";
import { followRotation } from "../../service/status/rotation/follow";
import { readLogIdentity } from "../../storage/wal/identity";
import { logExists } from "../../storage/wal/open-log";
import type { LogIdentity } from "../../storage/wal/types";
import { readSecretFile, type SecretFile } from "../../transport/peer/cluster-secret";
import { peerAuthenticationProblem } from "../../transport/peer/peer-authentication";
import { SecretGate } from "../../transport/peer/secret-gate";
import type { Server } from "../client-apis";
import { bootstrapIo, openPeers } from "../peer-port";
import { openRestoreIo, type RestoreIo } from "../restore-from/open";
import { prepareDirectory, serveMember, type ServerHost, withHost } from "../server";
import { type ServerEnds, startMember } from "../start-member";
import { discoveryOf, nodeIoOf, nodeOptionsOf } from "./node-io";
import { ownSecretsOf } from "./own-secrets";
import { SecretPolicy } from "./secret-policy";
import { awaitWritableDirectories } from "./writable-directories";
import { WaitingApis } from "../waiting-apis";
import { withoutAdvice } from "../../base/explained-error";

/** How often a waiting member extends the start timeout of its supervisor. */
const progressIntervalMs = 10_000;
/** Damaged files can keep a member from stopping. Running calls get 7 s of this. */
const leaveTimeoutMs = 20_000;

export interface ManagedEvents extends Pick<
  ServerEnds,
  "fatal" | "progressed" | "waitingForKey" | "auditOutput"
> {
  /** Called when a member begins to serve clients, and with undefined before it is stopped in order to wait again. */
  serving(server: Server | undefined): void;
  waiting(message: string): void;
  /** True once the process has begun to stop the server that it was given. */
  isStopping(): boolean;
  /** Sets a function that must be called with the error before the process exits on a fatal one. */
  beforeFatalExit(listener: (error: unknown) => void): void;
}

/** Resolves when a serving member is stopped from outside. Rejects on an error that neither waiting nor a repair fixes. */
export async function runManagedServer(
  options: ServerOptions,
  managed: ManagedOptions,
  output: Logger,
  events: ManagedEvents,
): Promise<void> {
  const secrets = secretsOf(managed, output);
  await awaitWritableDirectories(options, output, secrets, (message) => {
    events.waiting(message);
    events.progressed?.();
  });
  const run = async (host: ServerHost): Promise<void> => {
    const problem = peerAuthenticationProblem(options, host.tls.sharedCa() !== undefined);
    if (problem !== undefined) throw new BootstrapError(problem);
    const waitingApis = host.waitingApis ?? new WaitingApis(host.ports, options, secrets);
    waitingApis.open();
    await handleOtherData(options, host, events);
    if (managed.isSecure) rememberSecure(options, host);
    const { keyRing, ports, log } = host;
    const restoreIo = await openRestoreIo({ ...options, keyRing }, ports.applyFile?.setup, log, () =>
      events.progressed?.(),
    );
    await new ManagedServer(options, host, events, waitingApis, { managed, secrets, restoreIo }).run();
  };
  await withHost(options, output, events, run, secrets);
}

function rememberSecure({ dataDirectory }: ServerOptions, { disk, log }: ServerHost): void {
  try {
    markSecure(dataDirectory, disk);
  } catch (error) {
    // A member must be able to run on a full disk. The next start tries again.
    log.warn("could not record that --secure is required", { error: messageOf(error) });
  }
}

function secretsOf({ secretFile, isSecure }: ManagedOptions, log: Logger): SecretFile | undefined {
  const warn = (warning: string): void => log.warn(warning);
  try {
    return secretFile === undefined ? undefined : readSecretFile(secretFile, isSecure, warn);
  } catch (error) {
    throw new BootstrapError(messageOf(error));
  }
}

/** Takes over or refuses files that managed mode did not write, such as etcd's. The volume would count as empty. */
async function handleOtherData(
  options: ServerOptions,
  { log, disk, keyRing }: ServerHost,
  events: ManagedEvents,
): Promise<void> {
  const { dataDirectory, settingOrigins, bootstrapProblem } = options;
  const etcdDefaultDirectory =
    "data-dir" in settingOrigins ? undefined : dataDirectory.replace(/keelson$/, "etcd");
  const io = { ...bootstrapIo(options, log, disk), progressed: () => events.progressed?.() };
  await takeOverEtcd({ ...options, keyRing }, etcdDefaultDirectory, io);
  if (logExists(logDirectoryOf(options), disk)) return;
  const refuse = disk.list(dataDirectory).includes(volumeFileName) ? refuseEtcdData : refuseOtherData;
  refuse({ ...options, etcdDefaultDirectory }, disk);
  if (bootstrapProblem !== undefined) throw new BootstrapError(bootstrapProblem);
}

function logDirectoryOf({ dataDirectory, walDirectory }: ServerOptions): string {
  return walDirectory ?? join(dataDirectory, "log");
}

interface NodeParts {
  readonly managed: ManagedOptions;
  readonly secrets: SecretFile | undefined;
  readonly restoreIo: RestoreIo;
}

class ManagedServer {
  readonly #discovery: PeerDiscovery;
  readonly #policy: SecretPolicy;
  readonly #gate: SecretGate | undefined;
  readonly #secretIds: string[] | undefined;
  readonly #node: ManagedNode;
  #member: Member | undefined;

  constructor(
    private readonly options: ServerOptions,
    private readonly host: ServerHost,
    private readonly events: ManagedEvents,
    private readonly waitingApis: WaitingApis,
    { managed, secrets, restoreIo }: NodeParts,
  ) {
    const discovery = discoveryOf(options, managed);
    this.#discovery = discovery;
    // Peers and clients still use the old address of a machine whose host name has changed.
    if (managed.storedPeerUrl !== undefined)
      host.tls.cover({ initialAdvertisePeerUrls: [managed.storedPeerUrl], advertiseClientUrls: [] });
    this.#policy = new SecretPolicy(options.dataDirectory, host.disk, host.log);
    const hasData = this.#identity() !== undefined;
    this.#secretIds = secrets?.ids;
    this.#gate = secrets && new SecretGate(secrets.proofs, () => this.#policy.isRequired(this.#member));
    this.#node = new ManagedNode(nodeOptionsOf(options, managed, discovery), {
      ...nodeIoOf(options, { host, discovery, gate: this.#gate, hasData }),
      get restore() {
        return restoreIo.restore;
      },
      checkEmptyStart: restoreIo.checkEmptyStart,
      waiting(waiting) {
        waitingApis.waiting = waiting;
        if (waiting !== undefined) events.waiting(waiting.message);
      },
    });
  }

  async run(): Promise<void> {
    const { options, host, events } = this;
    events.beforeFatalExit((error) => this.#noteDamage(error));
    const identity = this.#identity();
    const damage = takeDamageNote(options.dataDirectory, identity?.memberId, host.disk);
    if (identity !== undefined && damage !== undefined) await this.#node.foundDamageEarlier(identity, damage);
    while ((await this.#runMember()) === "waits");
  }

  /** Waits for a member, starts it, and serves clients until it ends. */
  async #runMember(): Promise<"waits" | "stopped"> {
    const { host, events } = this;
    const { log, disk, tls } = host;
    const node = this.#node;
    const metrics = createMetrics({ extensive: this.options.metrics === "extensive" });
    const managedPeers = { gate: this.#gate, answerManaged: (body: Uint8Array) => node.answer(body) };
    const peers = openPeers(this.options, log, events.fatal, metrics, () => this.#member, tls, managedPeers);
    // The node learns of a removal from the member.
    const ends = { ...events, removed() {} };
    let member: Member;
    await peers.listen();
    try {
      const start = await this.#prepare();
      await prepareDirectory(this.options, host, ends);
      member = await startMember(this.#currentOptions(), log, ends, disk, metrics, peers, {
        ...start,
        keyRing: host.keyRing,
      });
    } catch (error) {
      await peers.close();
      if (await node.failed(error, isDamagedData(error))) return "waits";
      throw error;
    }
    this.#member = member;
    const own = member.state.cluster.members().find(({ ID }) => ID === member.id);
    this.#discovery.useStored(own?.peerURLs ?? []);
    tls.cover(this.#discovery.advertised);
    const troubled = node.supervise(member);
    if (!(await node.mayServe)) {
      await troubled;
      await member.stop();
      await peers.close();
      this.#member = undefined;
      return "waits";
    }
    if (this.#secretIds) void followRotation(member, ownSecretsOf(this.#secretIds, this.options, host));
    const started = serveMember(this.#currentOptions(), this.#hostForMember(), ends, {
      member,
      peers,
      metrics,
      addressIo: {
        isReachedAt: (url) => node.isReachedAt(url, member),
        alternatives: () => this.#discovery.alternatives(),
        unreachableAt: (url) => void (member.managed.unreachableAt = url),
      },
    });
    return this.#follow(
      member,
      troubled,
      Promise.allSettled([started]).then(([outcome]) => outcome),
    );
  }

  /** Follows a started member to its end. It can be removed or found damaged before it serves clients. */
  async #follow(
    member: Member,
    troubled: Promise<Trouble | undefined>,
    started: Promise<PromiseSettledResult<Server>>,
  ): Promise<"waits" | "stopped"> {
    const first = await Promise.race([started, troubled.then(() => undefined)]);
    const server = first?.status === "fulfilled" ? first.value : undefined;
    if (server !== undefined) {
      this.waitingApis.closeSessions();
      this.events.serving(server);
      if (this.options.managed?.isSecure === true) void upgradePeerUrls(member);
    }
    const trouble = await troubled;
    if (this.events.isStopping()) return "stopped";
    if (trouble === undefined) {
      const outcome = await started;
      if (outcome.status === "fulfilled") return "stopped";
      if (!(await this.#node.failed(outcome.reason, isDamagedData(outcome.reason)))) throw outcome.reason;
    } else {
      const reason =
        trouble.cause === "removed" ? "removed" : trouble.cause === "foreign" ? "other-cluster" : "busy";
      this.waitingApis.waiting = { reason, message: trouble.reason };
    }
    await this.#leave(member, server, started);
    return "waits";
  }

  async #prepare(): Promise<ManagedStart> {
    this.events.progressed?.();
    const timer = setInterval(() => this.events.progressed?.(), progressIntervalMs);
    // The node is never closed: a process that waits can exit at any time, as in a crash.
    const start = (await this.#node.prepare().finally(() => clearInterval(timer)))!;
    this.waitingApis.waiting = undefined;
    const identity = this.#identity();
    if (identity !== undefined && this.#gate !== undefined)
      this.#policy.starting(identity.clusterId, this.#node.hasCreatedMember);
    return start;
  }

  /** Stops a member that cannot continue. `server` is undefined if it did not serve clients yet. */
  async #leave(
    member: Member,
    server: Server | undefined,
    started: Promise<PromiseSettledResult<Server>>,
  ): Promise<void> {
    const { events, host } = this;
    const timer = setTimeout(
      () => events.fatal(new Error("timed out waiting for the member to stop")),
      leaveTimeoutMs,
    );
    try {
      if (server === undefined) await member.stop();
      events.serving(undefined);
      // An unfinished start fails when its member stops.
      const outcome = await started;
      this.waitingApis.open();
      if (outcome.status === "fulfilled") await outcome.value.stop();
    } catch (error) {
      events.fatal(error);
    } finally {
      clearTimeout(timer);
    }
    const { client, http, metrics } = host.ports;
    for (const ports of [client, http, metrics]) ports?.closeEarlier();
    this.#member = undefined;
  }

  /** The end of a member closes neither the ports nor the lock, unless the process stops too. */
  #hostForMember(): ServerHost {
    const { host, events } = this;
    const ifStopping = <Result>(step: () => Result) => (events.isStopping() ? step() : undefined);
    const ports = {
      ...host.ports,
      stopAccepting: () => ifStopping(() => host.ports.stopAccepting()),
      close: async () => ifStopping(() => host.ports.close()),
    };
    return { ...host, ports, lock: { release: () => ifStopping(() => host.lock.release()) } };
  }

  #currentOptions(): ServerOptions {
    const { advertised } = this.#discovery;
    const effectiveFlags = {
      ...this.options.effectiveFlags,
      "initial-advertise-peer-urls": advertised.initialAdvertisePeerUrls.join(),
      "advertise-client-urls": advertised.advertiseClientUrls.join(),
    };
    return { ...this.options, ...advertised, effectiveFlags };
  }

  #identity(): LogIdentity | undefined {
    return readLogIdentity(logDirectoryOf(this.options), this.host.disk);
  }

  #noteDamage(error: unknown): void {
    const member = this.#member;
    try {
      const reason = isDamagedData(error) ? withoutAdvice(error) : member?.health.damage.problem;
      if (member === undefined || reason === undefined) return;
      // In a smaller cluster, the others have no quorum without this member.
      if (member.state.cluster.configuration().voters.length < 3) return;
      noteDamage(this.options.dataDirectory, member.id, reason, this.host.disk);
    } catch (failure) {
      this.host.log.warn("could not record that this member's data is damaged", {
        error: messageOf(failure),
      });
    }
  }
}
