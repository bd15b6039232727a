/** Starts a complete server: one member, and the APIs through which clients use it. */
import { resolve } from "node:path";
import type { ServerOptions } from "../config/server-options";
import { type Logger } from "../base/log";
import { removedMemberError } from "../member/data-directory";
import type { Founding } from "../member/membership/bootstrap";
import { readJoinPlan, writeJoinPlan } from "../member/membership/join-plan";
import { replayed } from "../member/membership/publication";
import { Member } from "../member/member";
import { foundingTerm } from "../member/membership/bootstrap";
import type { Disk } from "../base/ports";
import { systemClock, systemRng } from "../base/system";
import { showEncryption, showFeatures, showManaged, showQuotas, showScheduling } from "../metrics/features";
import { consoleMeasures } from "../metrics/measures";
import { createMetrics, type Metrics } from "../metrics/metrics";
import { sampleMember } from "../metrics/sample-member";
import { keepAddress, type ManagedAddressIo } from "../bootstrap/address";
import { BootstrapError, chooseBootstrap, warnOfOtherCluster } from "../bootstrap/choose-bootstrap";
import { prepareForce, recordFork, recordStart, refuseCopy } from "../bootstrap/force-check";
import { LostHistoryGuard } from "../bootstrap/lost-history";
import { downgradeProblem } from "../bootstrap/managed/secure-mode";
import { becomeVoter } from "../bootstrap/promotion";
import { systemDisk } from "../storage/disk";
import { wrapSyncs } from "../storage/disk-wrap";
import type { KeyRing } from "../storage/encryption/key-ring";
import { fence } from "../storage/etcd-files/fence";
import { type DirectoryLock, lockDirectory } from "../storage/lock";
import type { SecretFile } from "../transport/peer/cluster-secret";
import type { PeerTransport } from "../transport/peer/options";
import { openClientApis, openMetricsPort, type Server } from "./client-apis";
import { isOpenToAll } from "./health-source";
import { mayWaitForKey, openKeyRing, waitingForKey } from "./key-ring";
import { WaitingApis } from "./waiting-apis";
import { bootstrapIo, dialableUrls, openPeers } from "./peer-port";
import { bindServerPorts, type ServerPorts } from "./ports";
import { latencyHistogram } from "./request-meter";
import { openRestoreIo } from "./restore-from/open";
import { restoreSingleMember } from "./restore-from/single-member";
import { refusalOfLowHold } from "./low-hold";
import { refuseNewClusterWithRootPassword } from "./root-password";
import { withCopyAdvice } from "../bootstrap/restore-advice";
import { LogDamagedError } from "../storage/wal/errors";
import { type ServerEnds, startMember } from "./start-member";
import { announceLargeDatabase, watchReplay } from "./start-progress";
import { openTls, type ServerTls } from "./tls";
import { withRecentLines } from "../service/status/recent-log";

/** What a process holds for as long as it runs. In managed mode, it outlives a member. */
export interface ServerHost {
  readonly log: ReturnType<typeof withRecentLines>;
  readonly disk: Disk;
  readonly lock: DirectoryLock;
  readonly keyRing: KeyRing;
  readonly tls: ServerTls;
  readonly ports: ServerPorts;
  /** Set if placeholder APIs already answer on the ports, because the start had to wait for the master key. */
  readonly waitingApis?: WaitingApis;
}

/**
 * Starts a member on its data directory, and serves clients once the member is ready. Rejects if the directory is in
 * use or damaged, or if an address cannot be bound. A failed start leaves nothing running.
 */
export function startServer(options: ServerOptions, output: Logger, ends: ServerEnds): Promise<Server> {
  return withHost(options, output, ends, async (host) => {
    const server = await startLocked(options, host, ends);
    host.waitingApis?.closeSessions();
    return server;
  });
}

/** Locks the directories and binds the client ports for `run`. Releases them only if `run` fails. */
export async function withHost<Result>(
  options: ServerOptions,
  output: Logger,
  ends: Pick<ServerEnds, "progressed" | "waitingForKey">,
  run: (host: ServerHost) => Promise<Result>,
  secretFile?: SecretFile,
): Promise<Result> {
  const secrets = secretFile?.cas;
  const refusal = downgradeProblem(options) ?? refusalOfLowHold(options);
  if (refusal !== undefined) throw new BootstrapError(refusal);
  refuseNewClusterWithRootPassword(options);
  const log = withRecentLines(output, () => systemClock.wallMs());
  // With --unsafe-no-fsync, syncs do nothing, and a power failure can lose acknowledged writes. Meant for
  // tests.
  const disk = options.unsafeNoFsync ? wrapSyncs(systemDisk(), () => Promise.resolve()) : systemDisk();
  const lock = lockDirectories(options, disk);
  let ports: ServerPorts | undefined;
  try {
    // Open the key ring first if possible, so that a wrong key file fails before self-signed certificates are written.
    const opened = mayWaitForKey(options) ? undefined : await openKeyRing(options, disk, log, secrets);
    const tls = openTls(options, log, secrets);
    ports = await bindServerPorts(options, log, tls);
    const host = { log, disk, lock, tls, ports };
    if (opened !== undefined) return await run({ ...host, keyRing: opened });
    // Liveness probes must succeed while the member waits for the master key, because a restart would not help.
    const waitingApis = new WaitingApis(ports, options, secretFile);
    const showWait = (message: string): void => {
      waitingApis.waiting = { reason: "master-key", message };
      ends.waitingForKey?.(message);
      ends.progressed?.();
    };
    showWait(waitingForKey);
    waitingApis.open();
    const keyRing = await openKeyRing(options, disk, log, secrets, (cause) =>
      showWait(`${waitingForKey}: ${cause}`),
    );
    waitingApis.waiting = undefined;
    ends.waitingForKey?.("");
    return await run({ ...host, keyRing, waitingApis });
  } catch (error) {
    await ports?.close();
    lock.release();
    throw error;
  }
}

/**
 * Locks the data directory and the WAL directory. Two members in the same directory would overwrite each other's log
 * entries.
 */
function lockDirectories({ dataDirectory, walDirectory }: ServerOptions, disk: Disk): DirectoryLock {
  const directories = new Set([resolve(dataDirectory), resolve(walDirectory ?? dataDirectory)]);
  const locks: DirectoryLock[] = [];
  const release = () => {
    for (const lock of locks) lock.release();
  };
  try {
    for (const directory of directories) {
      disk.makeDirectory(directory);
      locks.push(lockDirectory(directory));
    }
  } catch (error) {
    release();
    throw error;
  }
  return { release };
}

async function startLocked(options: ServerOptions, host: ServerHost, ends: ServerEnds): Promise<Server> {
  const { log, disk, keyRing, tls } = host;
  const keyed = { ...options, keyRing };
  const metrics = createMetrics({ extensive: options.metrics === "extensive" });
  const opened: { member?: Member; guard?: LostHistoryGuard } = {};
  const { fatal } = ends;
  const peers = openPeers(options, log, fatal, metrics, () => opened.member, tls, {
    unknownMember: (caller) => opened.guard?.calledBy(caller),
  });
  const progressed = () => ends.progressed?.();
  const { restore: restorer, checkEmptyStart } = await openRestoreIo(
    keyed,
    host.ports.applyFile?.setup,
    log,
    progressed,
  );
  const restore =
    restorer &&
    ((founding: Founding) => restoreSingleMember(restorer, founding, { clock: systemClock, log }));
  const io = { ...bootstrapIo(options, log, disk), progressed, restore, checkEmptyStart, rng: systemRng };
  let wasReady = false;
  const removed = () => {
    if (wasReady || opened.member === undefined || ends.removedEarlier === undefined) return ends.removed();
    ends.removedEarlier(removedMemberError(opened.member.id, opened.member.options));
  };
  try {
    await peers.listen();
    const joining = await chooseBootstrap(keyed, io);
    await prepareDirectory(options, host, ends);
    const { findInitialCluster } = io;
    opened.member = await startMember(options, log, { ...ends, removed }, disk, metrics, peers, {
      keyRing,
      beforeForce: (data) => prepareForce(data, options, io),
      beforeContact: (data) => refuseCopy(data, options, io),
      ...(joining && { joining }),
      ...(findInitialCluster && { findInitialCluster }),
    });
  } catch (error) {
    await peers.close();
    throw error instanceof LogDamagedError ? withCopyAdvice(error, options) : error;
  }
  const member = opened.member;
  const guard = (opened.guard = new LostHistoryGuard(member, io, fatal));
  warnOfOtherCluster(member.clusterId, options, io).catch(warnOfUnknownFlags(log));
  return serveMember(options, host, ends, {
    member,
    peers,
    metrics,
    beforeServing: () => Promise.all([guard.listen(), recordFork(member, options, io)]),
    onReady: () => void (wasReady = true),
  });
}

function warnOfUnknownFlags(log: Logger): (error: unknown) => void {
  return (error) => log.warn("could not validate the flags against the cluster", { error: String(error) });
}

/** The last step before a member opens its data. */
export async function prepareDirectory(
  options: ServerOptions,
  { log, disk }: ServerHost,
  ends: ServerEnds,
): Promise<void> {
  await fence(options.dataDirectory, disk).catch((error: unknown) =>
    // A member must be able to start on a full disk. The next start tries again.
    log.warn("could not create the file that prevents etcd from using the data directory", {
      error: String(error),
    }),
  );
  announceLargeDatabase(options.dataDirectory, disk, () => ends.progressed?.());
}

interface StartedMember {
  readonly member: Member;
  readonly peers: PeerTransport;
  readonly metrics: Metrics;
  readonly addressIo?: ManagedAddressIo;
  readonly beforeServing?: () => Promise<unknown>;
  /** Called when the member has published itself to its cluster. */
  readonly onReady?: () => void;
}

/** Waits until a started member is ready, and opens its APIs. Stops the member if that fails. */
export async function serveMember(
  options: ServerOptions,
  { log, disk, lock, tls, ports }: ServerHost,
  ends: ServerEnds,
  { member, peers, metrics, addressIo, beforeServing, onReady }: StartedMember,
): Promise<Server> {
  member.calls.isStarting = true;
  for (const files of ports.startFiles) files.follow(member);
  const latency = latencyHistogram();
  const committed = member.raft.status().commit;
  const isFounder = member.raft.briefStatus().lastTerm === foundingTerm;
  try {
    sampleMember(metrics, member);
    showFeatures(metrics, options);
    showManaged(metrics, member.managed);
    showEncryption(metrics, member.storage.encryption, () => isOpenToAll(member));
    showQuotas(metrics, member);
    showScheduling(metrics, member.scheduler);
    tls.showIn(metrics, () => isOpenToAll(member));
    if (tls.client !== undefined) tls.client.memberState = member.state;
    openMetricsPort({ options, log, member, metrics }, ports);
    const ready = member.ready(options.advertiseClientUrls).then(onReady);
    using _replay = watchReplay(member, committed, () => ends.progressed?.());
    const compared = options.initialCorruptCheck ? member.health.consistency.checkBeforeServing() : undefined;
    const [known] = await Promise.all([
      inTime(ready, options.clusterReadyTimeoutMs),
      replayed(member, committed),
      compared,
    ]);
    if (options.forceNewCluster) void recordStart(member);
    if (beforeServing !== undefined) await inTime(beforeServing(), options.clusterReadyTimeoutMs);
    if (!known)
      log.warn(
        "timed out waiting for the ready notification; serving only requests that do not require a leader",
      );
    const measures = consoleMeasures(options, metrics, disk, latency, (to) => peers.roundTripMs(to), tls);
    const becomesReady = known ? undefined : ready;
    const server = await openClientApis({
      options,
      log,
      member,
      metrics,
      ends,
      lock,
      ports,
      latency,
      measures,
      becomesReady,
      isFounder,
    });
    keepAddress(member, peerUrlsSaid(options), {
      managed: addressIo,
      ownUrls: () => dialableUrls(options.listenPeerEndpoints),
      isDialed: () => peers.isDialed,
      leadsHere: (url) => peers.leadsHere(url),
      report: (level, message, fields) => log[level](message, fields),
    }).catch(warnOfUnknownFlags(log));
    // Promote a joining learner only once it serves clients: a voter that fails to start could break the
    // quorum.
    void keepJoining(options.dataDirectory, member, disk, log);
    log.answerFor(member);
    member.calls.isStarting = false;
    return server;
  } catch (error) {
    if (!member.stopping) await member.stop();
    throw error;
  }
}

/**
 * Waits for `ready`, and returns false if `timeoutMs` passes first. The server then starts anyway: without a
 * leader, or with a full disk, it can still serve serializable reads and report what is wrong.
 */
async function inTime(ready: Promise<unknown>, timeoutMs: number): Promise<boolean> {
  const timeout = Promise.withResolvers<boolean>();
  const cancel = systemClock.after(timeoutMs, () => timeout.resolve(false));
  try {
    return await Promise.race([ready.then(() => true), timeout.promise]);
  } finally {
    cancel();
  }
}

/**
 * Returns this member's advertised peer URLs if the user has set them, with --initial-advertise-peer-urls or through
 * --listen-peer-urls. Returns undefined if they are the defaults.
 */
function peerUrlsSaid(options: ServerOptions): readonly string[] | undefined {
  const { settingOrigins: said, initialAdvertisePeerUrls: urls, listenPeerEndpoints } = options;
  if (said["initial-advertise-peer-urls"] !== undefined) return urls;
  const listens = listenPeerEndpoints.map(({ url }) => url);
  return said["listen-peer-urls"] !== undefined && listens.join() === urls.join() ? urls : undefined;
}

/**
 * Promotes this member to voter if it joined with --join. An unfinished promotion resumes after a restart. Failures are
 * only logged.
 */
async function keepJoining(dataDirectory: string, member: Member, disk: Disk, log: Logger): Promise<void> {
  try {
    const plan = readJoinPlan(dataDirectory, disk);
    if (plan === undefined || !plan.promote) return;
    await becomeVoter(member, {
      promoted: () => writeJoinPlan(dataDirectory, disk, { ...plan, promote: false }),
      report: (level, message, fields) => log[level](message, fields),
    });
  } catch (error) {
    // Writing the join plan can fail on a full disk. That is harmless: at its next start the member finds that it is
    // already a voter, and writes the plan again.
    log.warn("could not record that this member was promoted", { error: String(error) });
  }
}
