/**
 * Finishes a forced recovery before the member contacts anyone: applies the log, stores a snapshot with the history,
 * raises the revision, compacts, and truncates the whole log.
 *
 * The raise is not a command. Members that join receive it in a Raft snapshot, because no log leads up to it. So it needs
 * no feature level, and the previous release can still join. The truncation comes last: while the log ends with the
 * entries of a forced recovery, each start continues here.
 */
import { dirname } from "node:path";
import { emptyBytes } from "../base/bytes";
import { sliceBudgetMs } from "../base/limits";
import { decodeConfigurationChange } from "../consensus/configuration-change";
import type { Entry } from "../consensus/types";
import { forcedAtMsOf } from "../state/lineage";
import type { RestoreEntry } from "../state/restore/graft";
import { raisedRevision } from "../state/restore/raised-revision";
import { dueRestore } from "../state/restore/restores";
import type { StateMachine } from "../state/state-machine";
import type { KeyRing } from "../storage/encryption/key-ring";
import type { DatabaseJobs } from "../storage/ports";
import type { DurableLog, RecoveredLog } from "../storage/wal/types";
import type { MemberOptions } from "./options";
import type { Ports } from "./ports";
import { decodeCommand } from "./requests/command-codec";
import { StagedFiles } from "./restore/staged-files";
import { databasePathOf, generationOf, incomingPathOf } from "./snapshots/generations";

interface RecoveryOptions extends Pick<MemberOptions, "dataDirectory" | "storeHistory"> {
  readonly keyRing: KeyRing;
  readonly report: (message: string, fields: Record<string, unknown>) => void;
  readonly fatal: (error: unknown) => void;
}

interface RecoveryData {
  readonly log: DurableLog;
  readonly recovered: RecoveredLog;
  readonly state: StateMachine;
  readonly databasePath: string;
  /** The entries after the applied index, except for the last of the log. */
  readonly unapplied: Iterable<Entry>;
}

/** The last entry of a forced recovery. */
export interface ForcedEntry extends Entry {
  readonly atMs: number;
}

/** Returns the last entry of the log, if this member has appended it in a forced recovery. */
export function unfinishedRecovery({
  log,
  recovered,
}: Pick<RecoveryData, "log" | "recovered">): ForcedEntry | undefined {
  const { identity, hardState, start, lastIndex } = recovered;
  // A follower's log can end with such an entry too, but only the forced member has voted in that term.
  if (lastIndex === start.index || hardState.vote !== identity.memberId) return undefined;
  const last = log.read(lastIndex, lastIndex + 1, 1)[0]!;
  if (last.kind !== "configuration" || last.term !== hardState.term) return undefined;
  const { type, context } = decodeConfigurationChange(last.data);
  const atMs = type === "remove" ? forcedAtMsOf(context) : undefined;
  return atMs === undefined ? undefined : { ...last, atMs };
}

/**
 * The caller must close the log and the database afterwards, and open them again. If the log has a restore of the whole
 * store, this returns after that entry, and the recovery is still unfinished.
 */
export async function finishRecovery(
  data: RecoveryData,
  last: ForcedEntry,
  options: RecoveryOptions,
  ports: Ports,
): Promise<void> {
  const { log, state, recovered } = data;
  // A snapshot record replaces the log only if its term differs from that of the entry at its index. Unlike the
  // deletion of all segments, that needs no space for a new one.
  const { index } = last;
  const term = last.term + 1;
  if (state.appliedIndex < index) {
    const restore = await applyEntries(data.unapplied, state, ports);
    state.flush();
    if (restore !== undefined) return applyRestore(restore, data, options, ports);
    // A standby and the target of a migration have their source's revisions, and get the missing ones from there.
    if (state.standby.active === undefined && !state.migration.isRunning) await raise(data, last, options);
    // One commit has both the raise and this entry, so a crash can neither skip nor repeat the raise.
    state.applyConfiguration(index, term, decodeConfigurationChange(last.data));
    state.flush();
  }
  await withJobs(data, options, ports, (jobs) => jobs.completeCheckpoint());
  await log.append({
    entries: [],
    hardState: { ...recovered.hardState, term },
    snapshot: { index, term, configuration: state.cluster.configuration(), digest: emptyBytes },
  });
}

async function raise(
  { state, databasePath, recovered }: RecoveryData,
  { atMs }: ForcedEntry,
  { storeHistory, keyRing, report }: RecoveryOptions,
): Promise<void> {
  const { revision, appliedIndex } = state;
  const { memberId } = recovered.identity;
  const snapshot = await storeHistory?.({ memberId, databasePath, appliedIndex, keys: keyRing.keys });
  state.skipToRevision(raisedRevision(revision, state.times.timeOf(revision), atMs));
  report("raising the revision and compacting the history, so that clients read their keys again", {
    revision,
    newRevision: state.revision,
    ...(snapshot !== undefined && { snapshot }),
  });
}

/** Stops before a restore of the whole store, and returns it. */
async function applyEntries(
  entries: Iterable<Entry>,
  state: StateMachine,
  { clock }: Ports,
): Promise<RestoreEntry | undefined> {
  let sliceAtMs = clock.monotonicMs();
  // A managed member answers probes and peers meanwhile.
  const yieldIfDue = async (): Promise<void> => {
    if (clock.monotonicMs() - sliceAtMs < sliceBudgetMs) return;
    await new Promise<void>((resolve) => clock.defer(resolve));
    sliceAtMs = clock.monotonicMs();
  };
  for (const { index, term, kind, data } of entries) {
    if (kind === "configuration") {
      state.applyConfiguration(index, term, decodeConfigurationChange(data));
      continue;
    }
    const command = data.length === 0 ? undefined : decodeCommand(data);
    const restore = command && dueRestore(state, command);
    if (restore !== undefined) return { restore, index, term, atMs: Number(command!.proposedAtMs) };
    state.apply(index, term, command, false, data);
    for (await yieldIfDue(); state.pending; await yieldIfDue()) state.resume();
  }
  return undefined;
}

/** Leaves the same files as `restore/restorer.ts`. */
async function applyRestore(
  entry: RestoreEntry,
  data: RecoveryData,
  options: RecoveryOptions,
  ports: Ports,
): Promise<void> {
  const { disk } = ports;
  const { dataDirectory, keyRing } = options;
  const { id } = entry.restore;
  const files = new StagedFiles(dataDirectory, { ports, keyRing }, () => []);
  const [staged, before] = [files.pathOf(id, "db"), files.pathOf(id, "before")];
  const unusable = (problem: string): Error =>
    new Error(
      `the Raft log has a restore of the whole store, but ${staged} is ${problem}; force another member, or ` +
        "recover the state from before that restore with keelson snapshot restore",
    );
  if (!files.has(id, "db")) throw unusable("missing");
  files.checkFreeSpace(entry.restore);
  const next = generationOf(data.databasePath) + 1;
  const incoming = incomingPathOf(dataDirectory, next);
  disk.makeDirectory(dirname(incoming));
  const outcome = await withJobs(data, options, ports, async (jobs) => {
    await jobs.completeCheckpoint();
    return jobs.graft(entry, staged, incoming);
  });
  if (outcome !== "grafted") throw unusable("damaged");
  disk.rename(incoming, databasePathOf(dataDirectory, next));
  for (const folder of [dirname(incoming), dataDirectory]) disk.syncDirectory(folder);
  data.state.database.close();
  disk.rename(dirname(data.databasePath), before);
  for (const folder of [dirname(before), dataDirectory]) disk.syncDirectory(folder);
}

async function withJobs<Result>(
  { databasePath, state }: RecoveryData,
  { fatal }: RecoveryOptions,
  ports: Ports,
  work: (jobs: DatabaseJobs) => Promise<Result>,
): Promise<Result> {
  const jobs = ports.startDatabaseJobs(databasePath, state);
  try {
    return await work(jobs);
  } catch (error) {
    // Closing the database would repeat the failed sync, which can then report success without writing anything.
    if (jobs.isBroken) fatal(error);
    throw error;
  } finally {
    await jobs.close();
  }
}
