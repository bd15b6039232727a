/** Restores the data that a repair has set aside: its database, and the later writes in its Raft log. */
import type { Database } from "bun:sqlite";
import { cpSync, existsSync, rmSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { segmentPattern } from "../../bootstrap/first-state";
import { isDamagedData } from "../../bootstrap/managed/damage";
import { walDirectoryOf } from "../../bootstrap/managed/volume";
import { hasDatabase } from "../../bootstrap/previous-data";
import { BadUsage } from "../../config/bad-usage";
import { decodeConfigurationChange } from "../../consensus/configuration-change";
import type { Entry } from "../../consensus/types";
import { entriesBetween } from "../../member/data-directory";
import { decodeCommand } from "../../member/requests/command-codec";
import { type LogFindings, openGeneration } from "../../member/snapshots/generations";
import { dueRestore } from "../../state/restore/restores";
import { StateMachine } from "../../state/state-machine";
import { systemDisk } from "../../storage/disk";
import type { KeyRing } from "../../storage/encryption/key-ring";
import { openKeyRingWith } from "../../storage/encryption/open-ring";
import { SnapshotWriter } from "../../storage/etcd-files/snapshot-writer";
import { isLocked, lockFileName } from "../../storage/lock";
import { BadSnapshot, half, type Progress, snapshotToDatabase } from "../../storage/snapshot-file";
import { openStateDatabase } from "../../storage/sqlite";
import { LogDamagedError, logExists, openLog } from "../../storage/wal/open-log";
import type { ValuesOf } from "../framework/flag";
import type { pointFlags } from "./backups";
import { makeDataDirectory, type NewMember, type Restored, warnIfUnencrypted } from "./restore";

type Say = (text: string) => void;

const sweepRows = 10_000;

/** A data directory itself counts only if it has lost its log, and no member is writing to it. */
export function isSetAside(
  path: string,
  { backup, toRevision, toTime }: ValuesOf<typeof pointFlags>,
): boolean {
  if (!existsSync(`${path}/.`) || isLocked(path)) return false;
  const disk = systemDisk();
  const hasLog = existsSync(`${path}/log/.`) && logExists(join(path, "log"), disk);
  if (hasLog ? existsSync(join(path, lockFileName)) : !hasDatabase(path, disk)) return false;
  if ((backup ?? toRevision ?? toTime) === undefined) return true;
  throw new BadUsage(
    `--backup, --to-revision and --to-time require a backup destination, but ${path} contains a member's data`,
  );
}

export async function restoreSetAside(
  folder: string,
  member: NewMember,
  progress: Progress,
  say: Say,
): Promise<Restored> {
  const disk = systemDisk();
  const logFolder = logFolderOf(resolve(folder));
  const ring = await openKeyRingWith(member.masterKeys ?? {}, folder, disk);
  if (ring.keys.active !== undefined) warnIfUnencrypted(folder, member, say);
  return makeDataDirectory(member, async (path, keys) => {
    // Opening a log or a database writes to it, and the folder may be the only copy.
    const [copy, snapshot] = [`${path}.source`, `${path}.snapshot`];
    disk.makeDirectory(copy);
    for (const name of disk.list(folder).filter((one) => /^state-\d+$/.test(one)))
      cpSync(join(folder, name), join(copy, name), { recursive: true, dereference: true });
    for (const name of disk.list(logFolder).filter((one) => segmentPattern.test(one)))
      cpSync(join(logFolder, name), join(copy, name), { dereference: true });
    try {
      using database = await replayed(copy, ring, say);
      // The export omits what belongs to the old member, such as its fence and its data keys.
      new SnapshotWriter(database).writeFile(snapshot, half(progress, 0), keys);
    } catch (error) {
      if (!isDamagedData(error)) throw error;
      const reason = error.message
        .split(/\. (?=[A-Z])/, 1)[0]!
        .replaceAll(copy, error instanceof LogDamagedError ? logFolder : folder);
      throw new BadSnapshot(`cannot restore ${folder}: ${reason}`);
    }
    rmSync(copy, { recursive: true });
    const facts = snapshotToDatabase(snapshot, path, half(progress, 1), { keys, compression: "by-level" });
    rmSync(snapshot);
    return facts;
  });
}

/** With `--wal-dir`, the log was set aside in that directory, under the same name. */
function logFolderOf(folder: string): string {
  const disk = systemDisk();
  const inside = join(folder, "log");
  if (existsSync(inside)) return inside;
  if (logExists(folder, disk)) return folder;
  const walDirectory = walDirectoryOf(dirname(folder), disk);
  const beside = walDirectory === undefined ? undefined : join(walDirectory, basename(folder));
  if (beside !== undefined && logExists(beside, disk)) return beside;
  throw new BadSnapshot(
    `${folder} has no Raft log; if the member uses --wal-dir, copy the directory of the same name from there to ` +
      `${inside}. To restore without the latest writes, create ${inside} as an empty directory`,
  );
}

/** Opens the database in `directory`, and applies the log that is there too. */
async function replayed(directory: string, keyRing: KeyRing, say: Say): Promise<Database> {
  const disk = systemDisk();
  const ports = { disk, openDatabase: (path: string) => openStateDatabase(path, keyRing.keys) };
  const open = (findings: LogFindings) => openGeneration(directory, findings, ports).database;
  if (!logExists(directory, disk)) {
    say("warning: there is no Raft log, so the latest writes may be missing");
    return open({ start: { index: 0, term: 0 }, snapshot: undefined });
  }
  let state!: StateMachine;
  const appliedIndex = (findings: LogFindings) => (state = StateMachine.open(open(findings))).appliedIndex;
  const { log, recovered } = await openLog({ directory, disk, keyRing, tailBytesMax: 0, appliedIndex });
  try {
    // The leader may have acknowledged entries that this member did not know to be committed.
    apply(entriesBetween(log, state.appliedIndex + 1, recovered.lastIndex + 1), state, say);
  } finally {
    await log.close();
  }
  state.close();
  return state.database;
}

function apply(entries: Iterable<Entry>, state: StateMachine, say: Say): void {
  for (const { index, term, kind, data } of entries) {
    if (kind === "configuration") {
      state.applyConfiguration(index, term, decodeConfigurationChange(data));
      continue;
    }
    const command = data.length === 0 ? undefined : decodeCommand(data);
    if (command !== undefined && dueRestore(state, command) !== undefined)
      return say(
        `warning: the whole store was replaced after revision ${state.revision}; later writes are not restored`,
      );
    state.apply(index, term, command);
    while (state.pending) state.resume();
    while (state.compactionPending) state.compactionStep(sweepRows);
  }
}
