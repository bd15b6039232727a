/**
 * The data directory of a member. It contains `lock`, the Raft log in `log/`, and the database in `state-N/`,
 * where N is its generation. A snapshot from the leader becomes a new generation with a folder of its own, so
 * that SQLite never applies the WAL of one database to another.
 */
import { join } from "node:path";
import type { Database } from "bun:sqlite";
import { fromBinary } from "@bufbuild/protobuf";
import { decodeConfigurationChange } from "../consensus/configuration-change";
import { MemberSchema } from "../proto/gen/etcd/rpc_pb";
import { assert } from "../base/assert";
import { EncryptionKeyError } from "../base/crypto/data-keys";
import { messageOf } from "../base/errors";
import type { Entry } from "../consensus/types";
import { EntryCompressor } from "../base/compression/entry-compressor";
import { newestLevel, UnknownLevelError } from "../base/feature-level";
import { type ClusterId, hexId, type LogIndex, type MemberId } from "../base/ids";
import { logTailBytesMax, startReserveBytes } from "../base/limits";
import { storedFeatureLevel } from "../state/cluster-table";
import { DamagedStateError } from "../state/database/damage";
import { withKeys } from "../state/database/sealer";
import { managedKind, managedName } from "../state/managed-record";
import type { StateMachine } from "../state/state-machine";
import { saysFull } from "../storage/disk-full";
import { KeyRing } from "../storage/encryption/key-ring";
import type { IndexFile } from "../storage/index-file";
import { DatabaseFullError } from "../storage/jobs/job-thread";
import { readWholeFile, writeWholeFile } from "../storage/whole-files";
import { keepStartReserve, releaseStartReserve } from "../storage/start-reserve";
import { createLog, logExists, openLog } from "../storage/wal/open-log";
import type { DurableLog, LogEncoding, LogIdentity, LogObserver, RecoveredLog } from "../storage/wal/types";
import { chooseActiveKey } from "./encryption/active-key";
import { finishRecovery, type ForcedEntry, unfinishedRecovery } from "./finish-recovery";
import { loadState } from "./integrity/load-state";
import { foundCluster, type Founding, standAlone } from "./membership/bootstrap";
import {
  closingOnError,
  type LogFindings,
  MissingDatabaseError,
  openGeneration,
  removeOtherGenerations,
} from "./snapshots/generations";
import { type JoinPlan, readJoinPlan, writeJoinPlan } from "./membership/join-plan";
import type { MemberEvents, MemberOptions } from "./options";
import type { Ports } from "./ports";
import type { Disk } from "../base/ports";
import { keepData } from "../base/text/keep-data";

interface DataDirectoryOptions extends MemberOptions {
  /** Logs a startup message, for example how long it took to rebuild the key index. */
  readonly report: (message: string, fields: Record<string, unknown>, level?: "warn") => void;
  readonly fatal: MemberEvents["fatal"];
  readonly logObserver?: LogObserver;
  readonly logEncoding: LogEncoding;
  readonly keyRing: KeyRing;
}

interface Directories {
  readonly dataDirectory: string;
  readonly logDirectory?: string | undefined;
}

export interface OpenedData {
  readonly log: DurableLog;
  readonly recovered: RecoveredLog;
  readonly database: Database;
  readonly databasePath: string;
  readonly state: StateMachine;
  /** The open file from which the key index was loaded, if any. */
  readonly indexFile: IndexFile | undefined;
  readonly clusterId: ClusterId;
  readonly memberId: MemberId;
  /**
   * The ids and peers that this member was given when it joined. Undefined once this member appears in its own
   * replicated member list. The peers are then taken from that list.
   */
  readonly joining: JoinPlan | undefined;
  /** The last entry that --force-new-cluster has appended at this start, or 0. */
  readonly forcedIndex: LogIndex;
}

export interface MemberData extends OpenedData {
  readonly keyRing: KeyRing;
  /**
   * The bytes written to the Raft log since it was opened. They are counted before compression, because the same data
   * may compress less well in the database.
   */
  readonly loggedBytes: () => number;
  /** The compressor of the log, which replication uses too. */
  readonly compressor: EntryCompressor;
}

/**
 * Whether these directories contain a member's data. If so, the member's identity comes from the data, and the flags
 * for new members are ignored.
 */
export function hasMember(options: Directories, disk: Disk) {
  return logExists(logDirectoryOf(options), disk);
}

function logDirectoryOf({ dataDirectory, logDirectory }: Directories): string {
  return logDirectory ?? join(dataDirectory, "log");
}

/** The name of a temporary file in the data directory. */
export const scratchName = "snapshot-0.tmp";

/** Matches temporary files, including those left by earlier releases, and SQLite's companion files such as `-wal`. */
const scratchPattern = /^snapshot-\d+\.tmp(-wal|-shm|-journal)?$/;

/**
 * Opens the member's data, or creates it for a new member. Throws if any of it is damaged. `isReopening` is true after
 * a forced recovery has changed the files.
 */
async function openDataDirectory(
  options: DataDirectoryOptions,
  ports: Ports,
  isReopening = false,
): Promise<OpenedData> {
  const { disk } = ports;
  const logDirectory = logDirectoryOf(options);
  disk.makeDirectory(options.dataDirectory);
  for (const name of disk.list(options.dataDirectory)) {
    if (scratchPattern.test(name)) disk.remove(join(options.dataDirectory, name));
  }

  // A member must be able to start on a full disk.
  if (options.forceNewCluster !== true && options.managed === undefined)
    await rearmForce(options.dataDirectory, disk).catch((error: unknown) =>
      options.report(`could not update the file ${forcedFileName}`, { error: messageOf(error) }, "warn"),
    );

  const begins = !logExists(logDirectory, disk);
  if (begins) {
    if (options.forceNewCluster === true) await forceNothing(options, disk);
    const { identity, first } = await beginIdentity(options, disk);
    const { keyRing } = options;
    if (keyRing.hasMasterKey) await keyRing.begin(ports.clock.wallMs());
    const log = await createLog({
      keyRing,
      directory: logDirectory,
      disk,
      identity,
      first,
      segmentBytes: options.logSegmentBytes,
    });
    await log.close();
    if (!keyRing.isLogCurrent) await keyRing.logBecameCurrent(keyRing.keys.active);
    if (first !== undefined) reportFounded(identity, options);
  }
  let found = undefined as ReturnType<typeof openState> | undefined;
  const opened = await openLog({
    directory: logDirectory,
    disk,
    segmentBytes: options.logSegmentBytes,
    tailBytesMax: logTailBytesMax,
    appliedIndex(findings) {
      const opening = openState(options, findings, ports);
      found = opening;
      return opening.state.appliedIndex;
    },
    observer: options.logObserver,
    encoding: options.logEncoding,
    keyRing: options.keyRing,
  }).catch((error: unknown) => {
    const wasEmptied =
      error instanceof EncryptionKeyError &&
      !options.keyRing.isStored &&
      found?.state.appliedIndex === 0 &&
      options.logDirectory !== undefined;
    found?.database.close();
    found?.indexFile?.close();
    if (!wasEmptied) throw error;
    throw new MissingDatabaseError({
      problem: `${options.dataDirectory} has no database and no key ring, but ${logDirectory} contains an encrypted Raft log`,
      advice: `Check --data-dir, or empty both directories and add this member to the cluster again. ${keepData}`,
    });
  });
  assert(found !== undefined, "the log was opened without reading its state");
  const isForced = options.forceNewCluster === true && !begins && !isReopening;
  let isInUse = false;
  try {
    const data = await completeOpening({ ...options, forceNewCluster: isForced }, ports, opened, found);
    const forced = dueRecovery(options, data);
    isInUse = forced === undefined;
    if (forced === undefined) return data;
    // A crash may have come before the marker, and this start may lack the flag.
    if (!isForced && !isReopening) await noteForced(options.dataDirectory, forced.index, disk);
    const unapplied = entriesBetween(data.log, data.state.appliedIndex + 1, forced.index);
    await finishRecovery({ ...data, unapplied }, forced, options, ports).catch((error: unknown) => {
      if (!saysFull(error) && !(error instanceof DatabaseFullError)) throw error;
      throw new Error(
        `not enough disk space to finish the forced recovery in ${options.dataDirectory}; free some space and ` +
          "start the member again",
        { cause: error },
      );
    });
  } finally {
    // A managed process outlives a failed start.
    if (!isInUse) {
      found.database.close();
      found.indexFile?.close();
      await opened.log.close();
    }
  }
  return openDataDirectory(options, ports, true);
}

function dueRecovery(
  { keepsRevisions }: MemberOptions,
  opened: Pick<OpenedData, "log" | "recovered">,
): ForcedEntry | undefined {
  return keepsRevisions === true ? undefined : unfinishedRecovery(opened);
}

/** Checks that the open log and database may be used, and writes what a start must add to the log. */
async function completeOpening(
  options: DataDirectoryOptions,
  { disk, clock }: Ports,
  opened: Pick<OpenedData, "log" | "recovered">,
  { database, path: databasePath, state, indexFile }: ReturnType<typeof openState>,
): Promise<OpenedData> {
  await removeOtherGenerations(options.dataDirectory, databasePath, disk);
  const { log } = opened;
  let { recovered } = opened;
  if (recovered.repaired !== undefined) {
    options.report("truncated the unsynced tail of the Raft log", { ...recovered.repaired });
  }
  // The join plan (`join.json`) is needed only until the state lists this member. After that it is not read, so
  // a damaged file cannot prevent a start.
  const isKnown = state.cluster.members().some(({ ID }) => ID === recovered.identity.memberId);
  const joining = isKnown ? undefined : readJoinPlan(options.dataDirectory, disk);
  // Earlier releases created the log first and wrote its initial entries afterwards. A crash between these steps left
  // an empty log. Write the missing entries now.
  if (recovered.lastIndex === 0 && joining === undefined) {
    const { identity, first } = await founding(options);
    const [begun, wanted] = [recovered.identity, identity].map(
      ({ memberId, clusterId }) => `member ${hexId(memberId)} of cluster ${hexId(clusterId)}`,
    );
    if (begun !== wanted) {
      throw new Error(
        `the data directory ${options.dataDirectory} was initialized for ${begun}, but --initial-cluster ` +
          `specifies ${wanted}; start with the original flags, or with an empty --data-dir. ${keepData}`,
      );
    }
    await log.append(first);
    recovered = {
      ...recovered,
      hardState: first.hardState,
      tail: first.entries,
      lastIndex: first.entries.length,
    };
    reportFounded(identity, options);
  }
  if (state.cluster.isRemoved(recovered.identity.memberId)) {
    throw removedMemberError(recovered.identity.memberId, options);
  }
  const { identity, lastIndex } = recovered;
  if (options.forceNewCluster === true)
    recovered = await forceNewCluster(options, disk, log, recovered, state, clock.wallMs());
  const forcedIndex = recovered.lastIndex > lastIndex ? recovered.lastIndex : 0;
  if (forcedIndex === 0 && dueRecovery(options, opened) === undefined)
    await options.beforeContact?.({ identity, members: state.cluster.members() });
  recovered = { ...recovered, tail: tailForConsensus(log, recovered, state.appliedIndex) };
  return { log, recovered, database, databasePath, state, indexFile, joining, forcedIndex, ...identity };
}

export class RemovedMemberError extends Error {}

/** The error for a start with the data of a removed member. */
export function removedMemberError(memberId: MemberId, { dataDirectory, logDirectory }: Directories): Error {
  const directories = logDirectory === undefined ? dataDirectory : `${dataDirectory} and ${logDirectory}`;
  return new RemovedMemberError(
    `the member has been permanently removed from the cluster, and its ID (${hexId(memberId)}) cannot ` +
      `be reused. To add this machine again, empty ${directories} (deleting a member folder is not ` +
      "enough). Then start with --join, or run keelson ctl member add and start with " +
      `--initial-cluster-state=existing. ${keepData}. If another member was started with --force-new-cluster ` +
      "by mistake, stop that member and restart this one",
  );
}

/** Returns the directories that get a placeholder file, and the size of that file. See {@link reserveStartSpace}. */
function reservesOf({ dataDirectory, logDirectory, bounds }: MemberOptions): [Set<string>, number] {
  return [
    new Set([dataDirectory, logDirectory ?? dataDirectory]),
    bounds?.startReserveBytes ?? startReserveBytes,
  ];
}

/** Reserves disk space with placeholder files. If the disk is full at the next start, they are deleted to make room. */
export function reserveStartSpace(options: MemberOptions, disk: Disk): void {
  keepStartReserve(...reservesOf(options), disk);
}

/** Opens a member's data, and from then on counts the bytes that are written to its log. */
export async function openMemberData(
  options: MemberOptions,
  ports: Ports,
  events: MemberEvents,
): Promise<MemberData> {
  let loggedBytes = 0;
  const compresses = options.compression !== false;
  const compressor = new EntryCompressor(ports.compress, compresses, options.bounds?.compressedRunBytesMin);
  const keyRing =
    options.keyRing ?? (await KeyRing.open({ directory: options.dataDirectory, disk: ports.disk }));
  releaseStartReserve(...reservesOf(options), ports.disk);
  const opened = await openDataDirectory(
    {
      ...options,
      report: (message, fields, level) => events.log(level ?? "info", message, fields),
      fatal: (error) => events.fatal(error),
      logEncoding: { compressor },
      keyRing,
      logObserver: {
        monotonicMs: () => ports.clock.monotonicMs(),
        synced(durationMs, bytes) {
          loggedBytes += bytes;
          events.logObserver?.synced?.(durationMs, bytes);
        },
        saved: (bytes) => void (loggedBytes += bytes),
        written: (durationMs) => events.logObserver?.written?.(durationMs),
        preparationFailed: (error) => events.logObserver?.preparationFailed?.(error),
      },
    },
    ports,
  );
  // A member that is repaired after losing its key ring must not store its first entries unencrypted.
  if (opened.recovered.lastIndex === 0) await keyRing.begin(ports.clock.wallMs());
  if (keyRing.hasMasterKey || keyRing.isStored) {
    await chooseActiveKey({
      ring: keyRing,
      options,
      nowMs: ports.clock.wallMs(),
      state: opened.state,
      report: (...line) => events.log(...line),
    }).catch(
      // The failure is not fatal, because a member must be able to start on a full disk. The rotation is retried later.
      (error: unknown) =>
        events.log("warn", "could not rotate the data key yet", { error: messageOf(error) }),
    );
  }
  reserveStartSpace(options, ports.disk);
  return { ...opened, keyRing, compressor, loggedBytes: () => loggedBytes };
}

function reportFounded({ clusterId, memberId }: LogIdentity, { report }: DataDirectoryOptions): void {
  report("initialized a new member", { clusterId: hexId(clusterId), memberId: hexId(memberId) });
}

/**
 * Chooses the identity of a member that has no data. For a founding member, also returns the first log entries. For a
 * joining member, saves the identity in `join.json` before the log is created, so that it survives an interrupted
 * start.
 */
async function beginIdentity(
  options: DataDirectoryOptions,
  disk: Disk,
): Promise<{ readonly identity: LogIdentity; readonly first?: Founding["first"] }> {
  const before = readJoinPlan(options.dataDirectory, disk);
  if (before !== undefined) return { identity: before };
  const { joining } = options;
  if (joining !== undefined) {
    await writeJoinPlan(options.dataDirectory, disk, joining);
    return { identity: joining };
  }
  if (options.initialClusterState === "existing") {
    throw new Error(
      `the data directory ${options.dataDirectory} is empty and --initial-cluster-state is "existing", ` +
        "but there is no other member to contact; list the other members in --initial-cluster, or use " +
        "--join",
    );
  }
  return founding(options);
}

async function founding(options: DataDirectoryOptions): Promise<Founding> {
  const members = (await options.findInitialCluster?.()) ?? options.initialCluster;
  return foundCluster(options.name, members, options.clusterToken);
}

/** A marker file that shows that --force-new-cluster was used before. The flag is then ignored. */
export const forcedFileName = "forced-new-cluster";
/** Appended to the marker by a start without the flag. If the flag returns after that, it is not a leftover. */
const rearmedLine = "rearmed\n";
/** A marker file that keeps the member from starting. See `bootstrap/lost-history.ts`. */
export const lostHistoryFileName = "lost-history";

export function readForcedMarker(dataDirectory: string, disk: Disk): string | undefined {
  if (!disk.list(dataDirectory).includes(forcedFileName)) return undefined;
  return readWholeFile(join(dataDirectory, forcedFileName), 256, disk).toString();
}

async function rearmForce(dataDirectory: string, disk: Disk): Promise<void> {
  const text = readForcedMarker(dataDirectory, disk);
  if (text === undefined || text.endsWith(rearmedLine)) return;
  const file = disk.open(join(dataDirectory, forcedFileName), "open");
  try {
    file.write(text.length, Buffer.from(rearmedLine));
    await file.sync();
  } finally {
    file.close();
  }
}

/**
 * Handles --force-new-cluster on a member without data. As in etcd, the flag has no effect there. But the marker file
 * is written anyway. Otherwise a flag left in a systemd unit would remove all other members at the next start.
 */
async function forceNothing(options: DataDirectoryOptions, disk: Disk): Promise<void> {
  const { dataDirectory, report } = options;
  report("--force-new-cluster found no existing data, so a new member is initialized; remove the flag", {
    dataDirectory,
  });
  if (!disk.list(dataDirectory).includes(forcedFileName)) await noteForced(dataDirectory, 0, disk);
}

async function noteForced(dataDirectory: string, lastIndex: LogIndex, disk: Disk): Promise<void> {
  await writeWholeFile(join(dataDirectory, forcedFileName), `after index ${lastIndex}\n`, disk);
  disk.syncDirectory(dataDirectory);
}

async function forceNewCluster(
  options: DataDirectoryOptions,
  disk: Disk,
  log: DurableLog,
  recovered: RecoveredLog,
  state: StateMachine,
  atMs: number,
): Promise<RecoveredLog> {
  const self = recovered.identity.memberId;
  const used = readForcedMarker(options.dataDirectory, disk);
  // Managed mode deletes the marker once it has asked the peers.
  const done = used !== undefined && (options.managed !== undefined || !used.endsWith(rearmedLine));
  const marker = join(options.dataDirectory, forcedFileName);
  const rewritten = standAlone(self, state.cluster.configuration(), {
    hardState: recovered.hardState,
    lastIndex: recovered.lastIndex,
    unapplied: entriesBetween(log, state.appliedIndex + 1, recovered.lastIndex + 1),
    atMs,
  });
  if (done && (rewritten === "removed" || !rewritten.wasAlone)) {
    // The flag is left over from an earlier start. Either other members have joined since, and removing them without a
    // quorum would split the cluster, or this member is joining again, and its log does not list it yet.
    options.report(
      "--force-new-cluster is ignored because it was already applied and members have been added since " +
        "then; remove the flag, or delete the marker file to force a new cluster again",
      { file: marker },
      "warn",
    );
    return recovered;
  }
  if (rewritten === "removed") throw removedMemberError(self, options);
  if (rewritten.wasAlone) {
    const outcome = done
      ? "has no effect because this is the only member"
      : "found no other members to remove";
    options.report(`--force-new-cluster ${outcome}; remove the flag`, {});
    if (done) return recovered;
    // The directory may be an old copy, so it is recovered like any other.
    await log.append(rewritten);
  } else {
    const { identity, lastIndex: index, start } = recovered;
    const { term } = index > start.index ? log.read(index, index + 1, 1)[0]! : start;
    // After a crash, the database may not have the members yet.
    const members = [...state.cluster.members()];
    for (const { kind, data } of entriesBetween(log, state.appliedIndex + 1, index + 1))
      if (kind === "configuration")
        members.push(fromBinary(MemberSchema, decodeConfigurationChange(data).context));
    const record = state.namedRecords.get(managedKind, managedName)?.value;
    await options.beforeForce?.({ identity, members, end: { index, term }, record });
    await log.append(rewritten);
    options.report("--force-new-cluster removed all other members; remove the flag before the next start", {
      memberId: hexId(self),
      lastIndex: recovered.lastIndex,
      changes: rewritten.entries.length,
    });
  }
  // Backups start a new series after the index in the marker, so it must be that of the latest use.
  await noteForced(options.dataDirectory, recovered.lastIndex, disk);
  return {
    ...recovered,
    hardState: rewritten.hardState,
    tail: [...recovered.tail, ...rewritten.entries],
    lastIndex: rewritten.entries.at(-1)!.index,
  };
}

/** Reads entries of the log in pieces, so that a long log never has to fit into memory. */
export function* entriesBetween(log: DurableLog, low: LogIndex, high: LogIndex): Iterable<Entry> {
  for (let next = low; next < high;) {
    const piece = log.read(next, high, logTailBytesMax);
    assert(piece.length > 0, `the log has no entry ${next}`);
    yield* piece;
    next = piece.at(-1)!.index + 1;
  }
}

/** Opens the state database that belongs to the log. */
function openState(options: DataDirectoryOptions, findings: LogFindings, ports: Ports) {
  const opened = openGeneration(options.dataDirectory, findings, ports);
  withKeys(opened.database, options.keyRing.keys);
  const startedAtMs = ports.clock.monotonicMs();
  const newest = options.newestLevel ?? newestLevel;
  const refuseNewer = (level: number): void => {
    if (level > newest) throw new UnknownLevelError(`the cluster of ${options.dataDirectory}`, level, newest);
  };
  const { state, indexFile } = closingOnError(opened.database, () => {
    try {
      const loaded = loadState(opened, options, ports.disk, options.report);
      refuseNewer(loaded.state.featureLevel);
      return loaded;
    } catch (error) {
      // The rows of a newer release can look damaged to this one.
      if (error instanceof DamagedStateError) refuseNewer(storedFeatureLevel(opened.database));
      throw error;
    }
  });
  options.report("opened the state database", {
    keys: state.sizes().keys,
    revision: state.revision,
    savedIndex: indexFile !== undefined,
    tookMs: Math.round(ports.clock.monotonicMs() - startedAtMs),
  });
  return { ...opened, state, indexFile };
}

/** Returns the newest log entries. These include all uncommitted entries, because Raft needs those in memory. */
function tailForConsensus(
  log: DurableLog,
  recovered: RecoveredLog,
  appliedIndex: LogIndex,
): readonly Entry[] {
  const from = Math.max(recovered.hardState.commit, appliedIndex, recovered.start.index) + 1;
  let tail = recovered.tail;
  for (;;) {
    const begin = tail[0]?.index ?? recovered.lastIndex + 1;
    if (begin <= from) return tail;
    const older = log.read(from, begin, Number.MAX_SAFE_INTEGER);
    assert(older.length > 0, `entry ${from} is missing from the Raft log`);
    tail = [...older, ...tail.filter(({ index }) => index > older.at(-1)!.index)];
  }
}
