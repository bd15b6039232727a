/**
 * Creates a member's data directory from a snapshot or from etcd's data. The database is built in a temporary subfolder
 * and moved into place last. So after an interruption, a member cannot start from partial data.
 */
import type { Database } from "bun:sqlite";
import {
  existsSync,
  lchownSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname, join, resolve } from "node:path";
import type { DataKeys } from "../base/crypto/data-keys";
import { decodeConfigurationChange } from "../consensus/configuration-change";
import { Generation, readStandby } from "../state/database/generation";
import { Journal } from "../state/database/position";
import type { Lineage } from "../state/lineage";
import { rebaseState } from "../state/restore/rebase";
import { StateMachine } from "../state/state-machine";
import { syncPath, systemDisk } from "../storage/disk";
import { saysFull } from "../storage/disk-full";
import type { Contents } from "../storage/etcd-files/import";
import { lockFileName } from "../storage/lock";
import { BadSnapshot, contentsOf } from "../storage/snapshot-file";
import { openStateDatabase } from "../storage/sqlite";
import { LogFullError } from "../storage/wal/errors";
import { createLog } from "../storage/wal/open-log";
import { type Founding, foundingTerm } from "../member/membership/bootstrap";
import { databasePathOf, unfinishedName } from "../member/snapshots/generations";
import { missesPasswordChanges, warningOf } from "../state/standby/outdated-passwords";

/**
 * The highest revision that a restored cluster may start at. JavaScript integers are exact only up to 2^53, so this
 * limit leaves the revision room to grow.
 */
export const revisionMax = 2 ** 52;
/**
 * The name of a file in the temporary folder of `createMember`. The file contains the path of the new Raft log, so that
 * the log can be found and removed after an interruption.
 */
const logNoteName = "log-directory";
export const segmentPattern = /^[0-9a-f]{16}\.wal/;

export interface MemberPlaces {
  readonly dataDirectory: string;
  /** A separate directory for the log, as in the server's `--wal-dir`. */
  readonly walDirectory?: string | undefined;
  /** The keys of the directory's key ring. */
  readonly dataKeys?: DataKeys | undefined;
}

export interface FirstState {
  readonly founding: Founding;
  /** A SHA-256 that identifies the imported data, in hexadecimal. The log stores it as the snapshot's digest. */
  readonly sha256: string;
  readonly bumpRevision: number;
  readonly markCompacted: boolean;
  readonly lineage?: Lineage | undefined;
}

/**
 * Creates a member's database and log. The data directory must be locked and contain no member's data. `fill` must
 * create a state database at `databasePath` and close it. After an error, the new files are removed. With
 * `isPrepared`, the temporary folder has files that `fill` needs.
 */
export async function createMember(
  places: MemberPlaces,
  fill: (databasePath: string) => FirstState | Promise<FirstState>,
  isPrepared = false,
): Promise<FirstState & Contents> {
  const { dataDirectory, walDirectory } = places;
  const disk = systemDisk();
  const unfinished = join(dataDirectory, unfinishedName);
  const database = databasePathOf(unfinished, 1);
  const logDirectory = logDirectoryOf(places);
  const hadLogDirectory = existsSync(logDirectory);
  if (!isPrepared) removeUnfinished(places);
  try {
    disk.makeDirectory(dirname(database));
    const state = await fill(database);
    const contents = rebase(database, state, places.dataKeys);
    writeFileSync(join(unfinished, logNoteName), logDirectory, { mode: 0o600, flush: true });
    syncPath(database, "r+");
    for (const folder of [dirname(database), unfinished, dataDirectory]) disk.syncDirectory(folder);
    // Create the log first, and move the database into place last. A crash in between is safe, because a member refuses
    // to start from a log without a database.
    await beginLog(logDirectory, state);
    for (const made of [unfinished, join(dataDirectory, lockFileName), logDirectory])
      handOver(made, dataDirectory);
    disk.syncDirectory(dataDirectory);
    renameSync(dirname(database), dirname(databasePathOf(dataDirectory, 1)));
    disk.syncDirectory(dataDirectory);
    rmSync(unfinished, { recursive: true });
    return { ...state, ...contents };
  } catch (error) {
    if (!hadLogDirectory && hasUnfinishedLog(places)) rmSync(logDirectory, { recursive: true, force: true });
    removeUnfinished(places);
    if (!saysFull(error)) throw error;
    const full = error instanceof LogFullError ? (walDirectory ?? dataDirectory) : dataDirectory;
    throw new BadSnapshot(`not enough free space in ${full}; free some space and try again`, {
      cause: error,
    });
  }
}

/** The revision and the compacted revision of a first state. Undefined if there is none, or if a member has changed it. */
export function firstRevisions({ dataDirectory, dataKeys }: MemberPlaces): string | undefined {
  const path = databasePathOf(dataDirectory, 1);
  if (!existsSync(path)) return undefined;
  using database = openStateDatabase(path, dataKeys);
  const { appliedTerm, revision, compactedRevision } = new Journal(database).position;
  return appliedTerm === foundingTerm ? `${revision} ${compactedRevision}` : undefined;
}

/** Replaces the founders of a first state, and creates its log, which must not exist. Can be repeated after a crash. */
export async function refound(places: MemberPlaces, founding: Founding, sha256: string): Promise<void> {
  const path = databasePathOf(places.dataDirectory, 1);
  const state = { founding, sha256, bumpRevision: 0, markCompacted: false };
  {
    using database = openStateDatabase(path, places.dataKeys);
    const stored = new Generation(database);
    stored.loadMetadata();
    // The change must be applied exactly once, so that all founders have the same state.
    if (!stored.cluster.configuration().voters.includes(founding.identity.memberId))
      rebaseOpen(database, state);
    database.run("PRAGMA wal_checkpoint(TRUNCATE)");
  }
  syncPath(path, "r+");
  await beginLog(logDirectoryOf(places), state);
}

/** Whether the Raft log is left over from an interrupted {@link createMember}. No member has ever used such a log. */
export function hasUnfinishedLog(places: MemberPlaces): boolean {
  const unfinished = join(places.dataDirectory, unfinishedName);
  const note = join(unfinished, logNoteName);
  return (
    existsSync(note) &&
    readFileSync(note, "utf8") === logDirectoryOf(places) &&
    existsSync(databasePathOf(unfinished, 1)) &&
    !readdirSync(places.dataDirectory).some((name) => /^state-\d+$/.test(name))
  );
}

/** Removes what an interrupted {@link createMember} has left. The data of a member is never touched. */
export function removeUnfinished(places: MemberPlaces): void {
  if (hasUnfinishedLog(places)) {
    const directory = logDirectoryOf(places);
    for (const name of systemDisk().list(directory))
      if (segmentPattern.test(name)) rmSync(join(directory, name));
    if (places.walDirectory === undefined) rmSync(directory, { recursive: true, force: true });
  }
  rmSync(join(places.dataDirectory, unfinishedName), { recursive: true, force: true });
}

function logDirectoryOf({ dataDirectory, walDirectory }: MemberPlaces): string {
  return resolve(walDirectory ?? join(dataDirectory, "log"));
}

function rebaseOpen(
  database: Database,
  { founding: { first }, bumpRevision, markCompacted, lineage }: FirstState,
): void {
  const { index, term } = first.entries.at(-1)!;
  const founders = first.entries.map(({ data }) => decodeConfigurationChange(data));
  const options = { founders, index, term, bumpRevision, markCompacted, lineage, atMs: Date.now() };
  if (rebaseState(database, options) > revisionMax) {
    throw new BadSnapshot(`--bump-revision: the revision would exceed ${revisionMax}`);
  }
}

/** Makes the database at `path` the first state of the new cluster. */
export function rebase(path: string, first: FirstState, keys?: DataKeys): Contents {
  using database = openStateDatabase(path, keys);
  const isOfEtcd34 = missesPasswordChanges(readStandby(database));
  rebaseOpen(database, first);
  // Checks all rows and checksums, as a starting member does.
  const state = StateMachine.open(database);
  const contents = {
    ...contentsOf(state),
    ...warningOf(isOfEtcd34 || state.standby.record?.outdatedPasswords),
  };
  state.close();
  database.run("PRAGMA wal_checkpoint(TRUNCATE)");
  return contents;
}

/**
 * Creates a Raft log that starts with a snapshot record and has no entries. This makes the leader send a snapshot to
 * members that join later. They need one, because no log entry contains the imported keys.
 */
async function beginLog(directory: string, { founding, sha256 }: FirstState): Promise<void> {
  const { index, term } = founding.first.entries.at(-1)!;
  const configuration = { voters: founding.members.map(({ id }) => id), learners: [] };
  const snapshot = { index, term, configuration, digest: Buffer.from(sha256, "hex") };
  const first = { entries: [], hardState: founding.first.hardState, snapshot };
  const log = await createLog({ directory, disk: systemDisk(), identity: founding.identity, first });
  await log.close();
}

/** When running as root, chowns the files to the owner of the data directory, who will run the member. */
export function handOver(path: string, dataDirectory: string): void {
  const { uid, gid } = statSync(dataDirectory);
  if (process.getuid?.() !== 0 || uid === 0) return;
  const within = statSync(path).isDirectory()
    ? readdirSync(path, { recursive: true, encoding: "utf8" }).filter(
        (name) => !name.startsWith("lost+found"),
      )
    : [];
  for (const name of ["", ...within]) lchownSync(join(path, name), uid, gid);
}
