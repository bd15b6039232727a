/** Writes the state at a restore point as a snapshot file in etcd's format, or as a database for a preview. */
import { mkdirSync, renameSync, rmSync } from "node:fs";
import { open } from "node:fs/promises";
import { dirname, join } from "node:path";
import { encrypt } from "../base/crypto/age/stream";
import { noKeys } from "../base/crypto/data-keys";
import type { Revision } from "../base/ids";
import type { ReportProgress } from "../base/ports";
import { StateMachine } from "../state/state-machine";
import { systemDisk } from "../storage/disk";
import { ContentReader } from "../storage/encryption/content-reader";
import { SnapshotWriter } from "../storage/etcd-files/snapshot-writer";
import { contentsOf, type SnapshotFacts } from "../storage/snapshot-file";
import { openStateDatabase } from "../storage/sqlite";
import { askAgain } from "../destination/ask-again";
import { BackupError } from "../destination/backup-error";
import { buildDatabase, download, stepOf } from "./replay";
import type { RestorePlan } from "./restore-plan";
import { isDiskFull } from "./restore-space";
import { discardStandbyHistory } from "./standby";
import type { Store } from "../destination/store";
import { EtcdDatabase } from "../storage/etcd-files/database";

const pieceBytes = 1024 ** 2;
const vacuumPages = 1_000;

interface FetchOptions {
  readonly recipients?: readonly string[];
  readonly keepsStandbyHistory?: boolean;
}

/**
 * Writes the snapshot file to `path` atomically, encrypted if there are `recipients`. This blocks the thread for a long
 * time, so a server must use a Worker. Unless `keepsStandbyHistory`, a standby's state is compacted first.
 */
export async function fetchSnapshot(
  store: Store,
  plan: RestorePlan,
  path: string,
  progress: ReportProgress,
  { recipients = [], keepsStandbyHistory = true }: FetchOptions = {},
): Promise<Revision> {
  const folder = `${path}.fetching`;
  const snapshot = join(folder, "snapshot");
  let { revision } = plan.backup;
  rmSync(folder, { recursive: true, force: true });
  try {
    mkdirSync(folder, { mode: 0o700 });
    const { name, bytes } = plan.backup;
    let { standbyUntilMs } = plan.backup;
    const compacts = () => !keepsStandbyHistory && standbyUntilMs !== undefined;
    if (plan.segments.length === 0 && !compacts()) {
      await askAgain(store, `${name}.db`, () => download(store, plan.backup, snapshot, progress), { bytes });
      if (plan.backup.standbyUntilMs !== undefined) {
        using file = new EtcdDatabase(snapshot, store.localKeys);
        if (file.hasOutdatedPasswords()) plan.onOutdatedPasswords?.();
      }
    } else {
      const step = (at: number) => stepOf(progress, bytes, at, 2);
      const state = join(folder, "state");
      // The cluster may have become a standby, or have been promoted, after the backup.
      const onReplayed = (untilMs: number | undefined) => {
        standbyUntilMs = untilMs;
        plan.onReplayed?.(untilMs);
      };
      ({ revision } = await buildDatabase(store, { ...plan, onReplayed }, state, step(0)));
      using database = openStateDatabase(state, store.localKeys);
      if (compacts()) discardStandbyHistory(database);
      new SnapshotWriter(database).writeFile(snapshot, step(1), store.localKeys);
    }
    renameSync(recipients.length === 0 ? snapshot : await encryptFile(snapshot, store, recipients), path);
    systemDisk().syncDirectory(dirname(path));
    return revision;
  } catch (error) {
    if (!isDiskFull(error)) throw error;
    throw new BackupError("unavailable", `not enough free space in ${dirname(path)} for the snapshot`);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

export type DatabaseFacts = Pick<
  SnapshotFacts,
  "revision" | "leases" | "users" | "roles" | "authEnabled" | "sha256"
>;

/**
 * Writes a state database to `path`. That takes far less space than a snapshot file, which is not compressed. `sha256` is
 * that of the equivalent snapshot. After a failure, the caller must remove the folder.
 */
export async function fetchDatabase(
  store: Store,
  plan: RestorePlan,
  path: string,
  progress: ReportProgress,
  compression: boolean,
): Promise<DatabaseFacts> {
  const step = (at: number) => stepOf(progress, plan.backup.bytes, at, 2);
  const built = await buildDatabase(store, plan, path, step(0), { compression });
  using database = openStateDatabase(path, store.localKeys);
  database.run("PRAGMA wal_autocheckpoint = 1000");
  const sha256 = built.sha256 ?? new SnapshotWriter(database).digest(step(1)).toHex();
  const state = StateMachine.open(database);
  // The pages that a replayed compaction has freed would count towards the quota.
  while (!state.vacuumStep(vacuumPages)) state.flush();
  const contents = contentsOf(state);
  state.close();
  // The caller gets only the database file.
  database.run("PRAGMA journal_mode = DELETE");
  return { ...contents, sha256 };
}

/** Returns the path of the encrypted copy. */
async function encryptFile(
  path: string,
  { localKeys = noKeys }: Store,
  recipients: readonly string[],
): Promise<string> {
  await using file = await open(`${path}.age`, "wx", 0o600);
  await using source = await ContentReader.open(path, localKeys);
  async function* pieces(): AsyncIterable<Uint8Array> {
    for (let offset = 0; offset < source.bytes; offset += pieceBytes) yield source.read(offset, pieceBytes);
  }
  for await (const piece of encrypt(pieces(), recipients)) await file.writeFile(piece);
  await file.sync();
  return `${path}.age`;
}
