/** Loads the state at a start: from a saved key index if one matches the database, otherwise from all rows. */
import type { Database } from "bun:sqlite";
import { dirname, join } from "node:path";
import { messageOf } from "../../base/errors";
import type { Disk } from "../../base/ports";
import { keysOf } from "../../state/database/sealer";
import { StateMachine, type StateMachineOptions } from "../../state/state-machine";
import { IndexFile } from "../../storage/index-file";

const namePattern = /^index-([1-9]\d*)$/;

export function indexPathOf(databasePath: string, number: number): string {
  return join(dirname(databasePath), `index-${number}`);
}

/** The numbers of the index files beside a database, in ascending order. */
export function indexNumbersOf(databasePath: string, disk: Disk): number[] {
  const matches = disk.list(dirname(databasePath)).map((name) => namePattern.exec(name));
  return matches.flatMap((match) => (match === null ? [] : [Number(match[1])])).sort((a, b) => a - b);
}

export interface LoadedState {
  readonly state: StateMachine;
  /** The open file from which the index was loaded. Undefined if it was built from the rows. */
  readonly indexFile: IndexFile | undefined;
}

/**
 * Loads the state without changing any file. If there are two index files, the older one is tried first, because the
 * newer one is usually incomplete.
 */
export function loadState(
  { database, path }: { readonly database: Database; readonly path: string },
  options: StateMachineOptions,
  disk: Disk,
  report: (message: string, fields: Record<string, unknown>) => void,
): LoadedState {
  for (const number of indexNumbersOf(path, disk)) {
    const file = indexPathOf(path, number);
    let indexFile: IndexFile | undefined;
    try {
      indexFile = new IndexFile(disk, file, "open", keysOf(database).active);
      return { state: StateMachine.open(database, options, indexFile.blocks()), indexFile };
    } catch (error) {
      // Any error can be ignored here. If the database itself is damaged, the fallback below reports that.
      indexFile?.close();
      if (database.inTransaction) database.run("ROLLBACK");
      report("ignoring a saved key index", { file, reason: messageOf(error) });
    }
  }
  return { state: StateMachine.open(database, options), indexFile: undefined };
}
