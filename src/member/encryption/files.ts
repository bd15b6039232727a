/**
 * Finds and converts the files, other than the database and the log, that are not in the wanted form: encrypted with
 * the active data key, or unencrypted if there is none.
 */
import { dirname, join } from "node:path";
import type { DataKeys } from "../../base/crypto/data-keys";
import { bytesOf, written } from "../../base/text/format";
import { diskReserveBytes } from "../../base/limits";
import type { Ports } from "../ports";
import { isInWantedForm } from "../../state/database/sealer";
import { storedRestore } from "../../state/restore/restores";
import type { StateMachine } from "../../state/state-machine";
import { FileEncoder, keyOfPath, StoredFile } from "../../storage/encryption/sealed-file";
import { restoresFolderName } from "../restore/staged-files";
import { databaseName, hasOtherGenerations } from "../snapshots/generations";
import { incomingFolderName } from "../snapshots/incoming-file";
import type { Pending } from "./status";

/** The folder of the snapshots that a member keeps. */
export const snapshotsFolderName = "snapshots";
/** The folder of temporary copies of snapshots and backups. */
export const previewsFolderName = "previews";

const unfinishedEnding = ".converting";
const stepBytes = 256 * 1024;
const stepPauseMs = 2;
/** A large sync would delay the syncs of the Raft log. */
const syncBytes = 16 * stepBytes;

interface FilesParts {
  readonly dataDirectory: string;
  readonly ports: Pick<Ports, "clock" | "disk" | "openDatabase">;
  readonly keys: DataKeys;
  readonly state: Pick<StateMachine, "namedRecords">;
  /**
   * Caches whether each database that was retained from before a restore is in the wanted form. Those databases never
   * change.
   */
  readonly previousStates: Map<string, boolean>;
}

export interface RemainingConversions {
  readonly pending: Set<Pending>;
  /** The files that {@link convertFile} can bring into the wanted form. */
  readonly stale: string[];
  /**
   * The data keys that the content of staged restore files is encrypted with. That content is never converted, because
   * it must be identical on all members.
   */
  readonly stagedKeys: Set<string>;
}

/** Lists what remains to be converted. While anything is pending, the files may need any key of the ring. */
export function surveyFiles(parts: FilesParts, databasePath: string): RemainingConversions {
  const { dataDirectory, ports, keys, state } = parts;
  const { disk } = ports;
  const survey: RemainingConversions = { pending: new Set(), stale: [], stagedKeys: new Set() };
  const check = (path: string): void => {
    if (keyOfPath(disk, path) !== keys.active?.fingerprint) survey.stale.push(path);
  };
  for (const folder of [snapshotsFolderName, restoresFolderName]) {
    for (const name of disk.list(join(dataDirectory, folder))) {
      const path = join(dataDirectory, folder, name);
      if (name.endsWith(unfinishedEnding)) survey.stale.push(path);
      else if (name.endsWith(".tmp") || name.endsWith(".part")) survey.pending.add("files");
      else if (name.endsWith(".snapshot")) check(path);
      else if (name.endsWith(".before") && !isPreviousStateCurrent(parts, path))
        survey.pending.add("previous-state");
      else if (folder === restoresFolderName && name.endsWith(".db")) {
        check(path);
        // After a restart, the entry that describes the file may not be applied yet.
        const restore = storedRestore(state.namedRecords, name.slice(0, -".db".length))?.restore;
        if (restore === undefined) survey.pending.add("files");
        for (const fingerprint of restore?.dataKeys ?? []) survey.stagedKeys.add(fingerprint);
      }
    }
  }
  if (survey.stale.length > 0) survey.pending.add("files");
  const isReceiving = disk.list(join(dataDirectory, incomingFolderName)).length > 0;
  if (isReceiving || hasOtherGenerations(databasePath, disk)) survey.pending.add("transfer");
  return survey;
}

function isPreviousStateCurrent({ ports, keys, previousStates }: FilesParts, folder: string): boolean {
  const id = `${folder} ${keys.active?.fingerprint}`;
  const known = previousStates.get(id);
  if (known !== undefined) return known;
  // A folder without a database is in the process of being removed.
  if (!ports.disk.list(folder).includes(databaseName)) return false;
  const database = ports.openDatabase(join(folder, databaseName));
  try {
    previousStates.set(id, isInWantedForm(database, keys));
    return previousStates.get(id)!;
  } finally {
    database.close();
  }
}

/** Atomically replaces a file with one that has the same content in the wanted form. `check` may throw to abort. */
export async function convertFile(
  { ports, keys }: FilesParts,
  path: string,
  check: () => void,
): Promise<void> {
  const { clock, disk } = ports;
  if (path.endsWith(unfinishedEnding)) return disk.removeTree(path);
  const [folder, unfinished] = [dirname(path), path + unfinishedEnding];
  await disk.removeTree(unfinished);
  using source = new StoredFile(disk, path, keys);
  if (disk.freeBytes(folder) < source.bytes + diskReserveBytes)
    throw new Error(
      `converting ${path} requires ${written(bytesOf(source.bytes + diskReserveBytes))} of free disk space`,
    );
  const file = disk.open(unfinished, "create");
  try {
    const encoder = new FileEncoder(keys);
    let writtenBytes = 0;
    const append = (bytes: Uint8Array): void => {
      file.write(writtenBytes, bytes);
      writtenBytes += bytes.length;
    };
    for (let offset = 0; offset < source.bytes; offset += stepBytes) {
      append(encoder.encode(source.read(offset, stepBytes)));
      if ((offset + stepBytes) % syncBytes === 0) await file.sync();
      await new Promise<void>((resolve) => void clock.after(stepPauseMs, resolve));
      check();
    }
    append(encoder.end());
    await file.sync();
    check();
    // If the original was deleted during the conversion, the rename must not recreate it.
    if (disk.list(folder).some((name) => join(folder, name) === path)) disk.rename(unfinished, path);
  } finally {
    file.close();
    await disk.removeTree(unfinished);
  }
  await disk.syncDirectoryLater(folder);
}
