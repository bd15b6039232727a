/** Runs the server's startup checks on the data directory of a stopped member, without changing anything. */
import type { Database } from "bun:sqlite";
import { accessSync, constants as modes, existsSync, statSync } from "node:fs";
import { join } from "node:path";
import type { DataKeys } from "../../../base/crypto/data-keys";
import { type Condition, critical, notChecked, verified, warning } from "../../../base/domain/condition";
import { newestLevel } from "../../../base/feature-level";
import { hex16 } from "../../../base/ids";
import { volumeFileName } from "../../../config/stored-member";
import { AlarmType } from "../../../proto/gen/etcd/rpc_pb";
import type { ServerOptions } from "../../../config/server-options";
import {
  judgeBackupEncryption,
  judgeRisks,
  notEncrypted,
  type Schedule,
} from "../../../service/status/conditions/encryption";
import { findLeftovers, keyFileRisks, masterKeyOf } from "../../../service/status/encryption-risks";
import { healthByDestination } from "../../../backup/health";
import type { Records } from "../../../state/backup-records";
import {
  lastBackupOf,
  lastSnapshotIn,
  placed,
  scheduledBackups,
} from "../../../service/snapshots/last-backup";
import { withKeys } from "../../../state/database/sealer";
import { StateMachine } from "../../../state/state-machine";
import { systemDisk } from "../../../storage/disk";
import type { KeyRing } from "../../../storage/encryption/key-ring";
import { isLocked } from "../../../storage/lock";
import { newestStateFormat, stateFormat } from "../../../storage/sqlite";
import { checkReach, logExists } from "../../../storage/wal/open-log";
import { type Scan, scanLog } from "../../../storage/wal/recovery";
import { keelsonVersion } from "../../../base/version";
import { BadUsage } from "../../../config/bad-usage";
import { hasOnlySecret } from "../../../config/client-endpoints";
import { parseCommandLine } from "../../../config/parse";
import { complain, isTerminal } from "../../framework/output";
import { openReplayed, ringToRead } from "../replayed-state";
import { counted, span } from "../screen";
import { copyDatabase, databasesIn, openTemporary, walHeaderOf } from "../stored-state";
import { problemsOr } from "../../../service/status/conditions/list";
import {
  autoCompacting,
  judgeAlarm,
  judgeBackup,
  judgeHistory,
  judgeSpace,
  judgeVoters,
  noAlarms,
  retainingStandby,
  uncompactedSinceRestore,
} from "../../../service/status/conditions/rules";
import { isCompactedByRestore } from "../../../service/status/restored-history";
import { connect } from "../../../storage/connection";
import { examineCertificates, examineDisk, examineOpenFiles, examinePorts } from "./machine";
import { keepData } from "../../../base/text/keep-data";
import { withoutAdvice } from "../../../base/explained-error";

const replaceFix = `If the other members are healthy, remove this member and rejoin it with an empty data directory. Otherwise, restore a backup with --restore-from. ${keepData}.`;
const repairFix =
  "Start the member: it is repaired automatically if the other members have a quorum. Otherwise, run keelson status.";
const newerFix = "Use the newer Keelson version that wrote this directory.";

/** Reports corrupt data or a too new format as a finding. Rethrows other errors, such as a full TMPDIR. */
function damage(check: "database" | "log", error: unknown, fix: string): Condition {
  const { name, code, cause } = error as Error & { code?: string; cause?: { code?: string } };
  const text = `${withoutAdvice(error)}.`;
  if (name === "LogVersionError" || name === "StateVersionError") return critical("versions", text, newerFix);
  if (name.includes("Damaged") || /^SQLITE_(?:CORRUPT|NOTADB)/.test(code ?? cause?.code ?? ""))
    return critical(check, text, fix);
  throw error;
}

async function openDatabase(path: string): Promise<Database> {
  if (walHeaderOf(path) === undefined) {
    const database = connect(path, "immutable");
    const format = Number(database.query("PRAGMA user_version").values()[0]?.[0]);
    if (format >= stateFormat && format <= newestStateFormat) return database;
    database.close();
  }
  return openTemporary((to) => copyDatabase(path, to));
}

/**
 * Opens the oldest state database that is recent enough: it must have applied every entry that was dropped from the
 * start of the Raft log.
 */
async function openState(
  paths: readonly string[],
  scan: Scan | undefined,
  keys: DataKeys,
): Promise<StateMachine> {
  const needed = Math.max(scan?.index.start.index ?? 0, scan?.snapshot?.index ?? 0);
  const database = await openDatabase(paths[0]!);
  if (paths.length === 1 || StateMachine.appliedIndexOf(database) >= needed)
    return StateMachine.open(withKeys(database, keys));
  database.close();
  return openState(paths.slice(1), scan, keys);
}

const isManaged = (directory: string): boolean => existsSync(join(directory, volumeFileName));

async function readData(directory: string, logDirectory: string, ring: KeyRing) {
  const fix = isManaged(directory) ? repairFix : replaceFix;
  const paths = databasesIn(directory);
  const findings: Condition[] = [];
  let scan: Scan | undefined;
  let state: StateMachine | undefined;
  try {
    if (logExists(logDirectory, systemDisk())) scan = scanLog(logDirectory, systemDisk());
    else
      findings.push(
        critical(
          "log",
          `No Raft log found in ${logDirectory}.`,
          `If the log is in another directory, pass --wal-dir. ${fix}`,
        ),
      );
    for (const { file } of scan?.index.segments ?? []) file.close();
  } catch (error) {
    findings.push(damage("log", error, fix));
  }
  try {
    state = await openState(paths, scan, ring.keys);
    const { appliedIndex, featureLevel } = state;
    const problems: string[] = [];
    if (scan !== undefined && scan.index.lastIndex > appliedIndex && featureLevel <= newestLevel) {
      try {
        state = StateMachine.open(
          await openReplayed(directory, logDirectory, ring, (text) => problems.push(text)),
        );
      } catch (error) {
        // The other checks are still useful, for example if the disk is full.
        problems.push(withoutAdvice(error));
      }
    }
    findings.push(
      verified(
        "database",
        `${counted(state.sizes().keys, "key")} at revision ${state.revision}; all checksums match.`,
      ),
    );
    if (scan !== undefined) {
      checkReach(scan, appliedIndex);
      const intact = `Intact up to index ${scan.index.lastIndex}; the database is at index ${appliedIndex}`;
      findings.push(
        problems.length === 0
          ? verified("log", `${intact}.`)
          : notChecked("log", `${intact}. The later entries were not all replayed (${problems[0]}).`),
      );
    }
  } catch (error) {
    findings.push(damage(state === undefined ? "database" : "log", error, fix));
  }
  return { findings, state, self: scan?.identity.memberId };
}

async function examineState(
  state: StateMachine,
  self: bigint | undefined,
  options: ServerOptions,
  hasSettings: boolean,
): Promise<Condition[]> {
  const { dataDirectory, quotaBytes = 0, settingOrigins } = options;
  const { revision, compactedRevision, featureLevel, timeMs } = state;
  const nowMs = Date.now();
  const nameOf = (id: bigint): string =>
    state.cluster.members().find(({ ID }) => ID === id)?.name || hex16(id);
  const knowsQuota = quotaBytes > 0 && (hasSettings || settingOrigins["quota-backend-bytes"] !== undefined);
  const compactedAtMs = compactedRevision < 0 ? undefined : state.standby.writtenAtMs(compactedRevision);
  const schedule = scheduleIn(state.namedRecords, dataDirectory);
  const last = lastBackupOf([schedule?.newest, placed(await lastSnapshotIn(dataDirectory), "this member")]);
  const deployment = isManaged(dataDirectory) ? "managed" : "static";
  const isStandby = state.standby.active !== undefined;
  const voters = state.cluster.configuration().voters.length;
  const sizes = {
    databaseBytes: state.sizes().totalBytes,
    quotaBytes: knowsQuota ? quotaBytes : null,
    diskFreeBytes: systemDisk().freeBytes(dataDirectory),
  };
  const lead = hasSettings ? "Automatic compaction is disabled. " : "";
  const history = isCompactedByRestore(state)
    ? uncompactedSinceRestore(lead, deployment)
    : judgeHistory(
        lead,
        revision,
        compactedRevision < 0 ? undefined : compactedRevision,
        compactedAtMs && nowMs - compactedAtMs,
        deployment,
      );
  return [
    self !== undefined && state.cluster.isRemoved(self)
      ? critical(
          "quorum",
          "This member was removed from its cluster.",
          isManaged(dataDirectory)
            ? "Start the member: it rejoins automatically if the cluster is below its intended size. To change " +
                "the size, use keelson scale."
            : `Rejoin with --join and an empty data directory. ${keepData}.`,
        )
      : voters === 0
        ? notChecked("quorum", "The database does not list any members yet.")
        : judgeVoters(voters, deployment),
    ...problemsOr(
      state.cluster
        .alarms()
        .map(({ alarm, memberID }) =>
          judgeAlarm(
            alarm === AlarmType.NOSPACE ? "nospace" : "corrupt",
            nameOf(memberID),
            deployment,
            isStandby,
          ),
        ),
      noAlarms,
    ),
    judgeSpace(undefined, sizes, deployment, isStandby),
    timeMs > nowMs + 1_000
      ? warning(
          "clock",
          `The timestamp of the last write is ${span(timeMs - nowMs)} ahead of the local clock.`,
        )
      : verified("clock", "No write has a timestamp in the future."),
    featureLevel > newestLevel
      ? critical(
          "versions",
          `The cluster is at feature level ${featureLevel}, but this version supports only levels up to ${newestLevel}.`,
          newerFix,
        )
      : verified(
          "versions",
          `Keelson ${keelsonVersion} can open this directory (feature level ${featureLevel}).`,
        ),
    compactionOf(options, isStandby, history),
    // The schedule is not checked: a stopped member's data cannot show whether backups are on time now.
    judgeBackup(last && { ...last, ageMs: nowMs - last.takenAtMs }, undefined, deployment),
  ];
}

function compactionOf({ autoCompaction }: ServerOptions, isStandby: boolean, history: Condition): Condition {
  if (autoCompaction !== undefined) return autoCompacting;
  return isStandby ? retainingStandby : history;
}

function checkStopped(directory: string): void {
  if (statSync(directory, { throwIfNoEntry: false })?.isDirectory() !== true)
    throw new Error(`directory ${directory} does not exist`);
  try {
    accessSync(directory, modes.R_OK | modes.X_OK);
  } catch {
    throw new Error(
      `cannot read ${directory}: permission denied; run the command as the user that runs the member`,
    );
  }
  if (isLocked(directory))
    throw new BadUsage(
      `${directory} is in use by a running member; check it with keelson doctor --endpoints`,
    );
}

/** Examines the directories that the server would use with `serverFlags` and the current environment. */
export async function examineDirectory(
  serverFlags: readonly string[],
  hasSettings: boolean,
): Promise<Condition[]> {
  // Two kinds of environment variables must be ignored. One that repeats a flag in `serverFlags` makes the parser fail.
  // CONFIG_FILE overrides the directory that the user asked to examine.
  const names = serverFlags.map((flag) =>
    flag.slice(2, flag.indexOf("=")).replaceAll("-", "_").toUpperCase(),
  );
  const replaced = new Set(["CONFIG_FILE", ...names].flatMap((name) => [`ETCD_${name}`, `KEELSON_${name}`]));
  const environment = Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !replaced.has(name.toUpperCase())),
  );
  // As the settings of a member, a command's credential would be refused for the lack of --peers.
  const credential = !hasSettings &&
    hasOnlySecret(environment) && { KEELSON_SECURE: undefined, KEELSON_CLUSTER_SECRET_FILE: undefined };
  const parsed = parseCommandLine(serverFlags, { ...environment, ...credential });
  if (parsed.kind !== "server")
    throw new BadUsage(parsed.kind === "refused" ? parsed.reason : "these settings do not start a member");
  const { options } = parsed;
  const { dataDirectory, walDirectory, listenClientEndpoints, listenPeerEndpoints } = options;
  checkStopped(dataDirectory);
  if (isTerminal(2)) complain(`Reading ${dataDirectory} …`);
  const ring = await ringToRead(dataDirectory, options.encryption);
  const { findings, state, self } = await readData(
    dataDirectory,
    walDirectory ?? join(dataDirectory, "log"),
    ring,
  );
  const own = state?.cluster.members().find(({ ID }) => ID === self);
  const urls = hasSettings
    ? [...listenClientEndpoints, ...listenPeerEndpoints].map(({ url }) => url)
    : [...(own?.clientURLs ?? []), ...(own?.peerURLs ?? [])];
  return [
    ...findings,
    examineDisk(walDirectory ?? dataDirectory),
    ...(await examinePorts(urls)),
    ...examineCertificates(options, urls),
    examineOpenFiles(),
    ...(state === undefined ? [] : await examineState(state, self, options, hasSettings)),
    ...(await examineStoredEncryption(
      options,
      state && scheduleIn(state.namedRecords, dataDirectory)?.report,
    )),
  ];
}

/** Does not check whether all existing data has been encrypted, because only a running member knows that. */
async function examineStoredEncryption(options: ServerOptions, schedule: Schedule): Promise<Condition[]> {
  const keyId = masterKeyOf(options.dataDirectory);
  const leftovers = (await findLeftovers(options)).filter((one) => (keyId ?? one.keyId) !== undefined);
  const risks = [...keyFileRisks(options), ...leftovers];
  return problemsOr(
    [...judgeRisks("", risks), ...judgeBackupEncryption(keyId !== undefined, schedule)],
    keyId === undefined
      ? notEncrypted
      : verified("encryption", `The data directory requires master key ${keyId}.`),
  );
}

function scheduleIn(records: Records, dataDirectory: string) {
  return scheduledBackups(records, healthByDestination(records, Date.now()), dataDirectory);
}
