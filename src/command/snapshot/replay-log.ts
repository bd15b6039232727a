/**
 * Rebuilds a member's latest state from its database and its Raft log. The files may have been copied one after the
 * other while the member was running, so they can be from different points in time, and each can be torn.
 */
import type { Database } from "bun:sqlite";
import type { LogIndex, Term } from "../../base/ids";
import { decodeConfigurationChange } from "../../consensus/configuration-change";
import type { Entry } from "../../consensus/types";
import { entriesBetween } from "../../member/data-directory";
import { decodeCommand } from "../../member/requests/command-codec";
import { closingOnError, type LogFindings, openGeneration } from "../../member/snapshots/generations";
import { DamagedStateError } from "../../state/database/damage";
import { dueRestore } from "../../state/restore/restores";
import { StateMachine } from "../../state/state-machine";
import { systemDisk } from "../../storage/disk";
import type { KeyRing } from "../../storage/encryption/key-ring";
import { openStateDatabase } from "../../storage/sqlite";
import { LogDamagedError, logExists, openLog } from "../../storage/wal/open-log";
import type { DurableLog } from "../../storage/wal/types";

type Say = (text: string) => void;

const sweepRows = 10_000;
const noFindings: LogFindings = { start: { index: 0, term: 0 }, snapshot: undefined };

/**
 * Opens the database in `directory`, and applies the log that is there too. Both are modified. A sound database is a
 * state that the cluster has committed, so it is returned even if the log cannot be used, with a warning.
 *
 * @throws an error that `isDamagedData` accepts, if the database is not sound.
 */
export async function replayLog(directory: string, keyRing: KeyRing, say: Say): Promise<Database> {
  const { state, log, problem } = await openBoth(directory, keyRing);
  try {
    if (log !== undefined && continues(log, state)) {
      // The leader may have acknowledged entries that this member did not know to be committed.
      apply(entriesBetween(log, state.appliedIndex + 1, log.lastIndex + 1), state, say);
    } else {
      say(
        `warning: ${problem ?? "the Raft log is older than the database"}, so the latest writes may be missing; ` +
          `the database ends at revision ${state.revision}`,
      );
    }
  } finally {
    await log?.close();
  }
  state.close();
  return state.database;
}

/**
 * Whether the log contains the last entry that the database has applied. A log that was copied before the database may
 * end earlier, or with entries that a later leader has replaced.
 */
function continues(log: DurableLog, applied: { appliedIndex: LogIndex; appliedTerm: Term }): boolean {
  return log.term(applied.appliedIndex) === applied.appliedTerm;
}

interface Opened {
  readonly state: StateMachine;
  readonly log?: DurableLog;
  /** Why there is no `log`. */
  readonly problem?: string;
}

async function openBoth(directory: string, keyRing: KeyRing): Promise<Opened> {
  const disk = systemDisk();
  if (!logExists(directory, disk))
    return { state: openVerified(directory, noFindings, keyRing), problem: "there is no Raft log" };
  let state = undefined as StateMachine | undefined;
  // The start of the log is reported as the applied index, so that a log that ends before the database opens too.
  const appliedIndex = (findings: LogFindings): LogIndex => {
    state = openVerified(directory, findings, keyRing);
    return findings.start.index;
  };
  try {
    const { log } = await openLog({ directory, disk, keyRing, tailBytesMax: 0, appliedIndex });
    return { state: state!, log };
  } catch (error) {
    if (!(error instanceof LogDamagedError)) throw error;
    state ??= openVerified(directory, noFindings, keyRing);
    // The log was the only data.
    if (state.appliedIndex === 0) throw error;
    return { state, problem: `the Raft log is damaged (${error.reason})` };
  }
}

/**
 * A torn copy mixes pages of different commits. Loading the state compares all rows with the totals that were committed
 * with the applied index. SQLite's check covers what has no checksum: indexes and the list of free pages.
 */
function openVerified(directory: string, findings: LogFindings, { keys }: KeyRing): StateMachine {
  const ports = { disk: systemDisk(), openDatabase: (path: string) => openStateDatabase(path, keys) };
  const { database } = openGeneration(directory, findings, ports);
  return closingOnError(database, () => {
    const [[verdict]] = database.query("PRAGMA integrity_check(1)").values() as [[string]];
    if (verdict !== "ok") throw new DamagedStateError(verdict.replaceAll("\n", " "));
    return StateMachine.open(database);
  });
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
