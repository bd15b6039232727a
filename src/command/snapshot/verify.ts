/** `keelson snapshot verify`: a trial restore. Converts a snapshot to a temporary state database and opens it. */
import { join } from "node:path";
import { hashOf } from "../../backup/verify";
import { messageOf } from "../../base/errors";
import { workFolderIn } from "../../base/files/work-folder";
import { StateMachine } from "../../state/state-machine";
import {
  BadSnapshot,
  type Progress,
  type ReadOptions,
  type SnapshotFacts,
  snapshotToDatabase,
} from "../../storage/snapshot-file";
import { openStateDatabase } from "../../storage/sqlite";

export function verify(
  file: string,
  workDirectory: string,
  progress: Progress,
  options: ReadOptions = {},
): SnapshotFacts & { readonly hashkv: number } {
  using folder = workFolderIn(workDirectory);
  const path = join(folder.path, "state.db");
  try {
    const facts = snapshotToDatabase(file, path, progress, options);
    using database = openStateDatabase(path, options.keys);
    const state = StateMachine.open(database);
    return { ...facts, keys: state.sizes().keys, hashkv: hashOf(state) };
  } catch (error) {
    if (error instanceof BadSnapshot) throw error;
    throw new Error(`cannot restore ${file} in ${workDirectory} (--work-dir): ${messageOf(error)}`, {
      cause: error,
    });
  }
}
