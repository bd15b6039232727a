/** The rules for restoring a standby's backups, whose states are older than their times. */
import type { Database } from "bun:sqlite";
import { fromBinary, toBinary } from "@bufbuild/protobuf";
import type { Revision } from "../base/ids";
import { formatTime } from "../base/text/time";
import { BackupError } from "../destination/backup-error";
import type { Command } from "../proto/gen/keelson/command_pb";
import { MoveBatchSchema } from "../proto/gen/keelson/move_pb";
import { parseRecord } from "../state/mvcc/record";
import { arrivalToleranceMs, delayText } from "../state/standby/delays";
import { StateMachine } from "../state/state-machine";
import { pointText, type RestorePlan } from "./restore-plan";

const sweepRows = 10_000;

/** Throws if the replayed state is not the one that the source had at the plan's point. */
export function requireSourceState(
  { standby }: StateMachine,
  { point }: RestorePlan,
  destination: string,
): void {
  const failure = `cannot restore ${pointText(point)} from ${destination}`;
  if (standby.lacksCopy) {
    const reason = "the standby had missed revisions, and had not finished copying its source again";
    throw new BackupError("invalid", {
      problem: `${failure}: ${reason}`,
      advice: ["use ", { flag: "to-revision" }, ` ${standby.record?.gap?.fromRevision}`],
    });
  }
  const delay = point.timeMs === undefined ? undefined : standby.delayAt(point.timeMs);
  if (delay !== undefined)
    throw new BackupError("invalid", {
      problem: `${failure}: ${delayText(delay)}`,
      advice: ["specify a revision with ", { flag: "to-revision" }],
    });
}

/** A standby retains far more history than its source, and etcd does not compress it, so it would exceed etcd's quota. */
export function discardStandbyHistory(database: Database): void {
  database.run("PRAGMA wal_autocheckpoint = 1000");
  const state = StateMachine.open(database);
  if (state.revision > Math.max(1, state.compactedRevision)) state.store.compact(state.revision);
  for (; state.compactionPending; state.flush()) state.compactionStep(sweepRows);
  state.close();
}

/** The time of a standby's backup, or of the end of its archive, does not tell how old the source's state in it is. */
export function staleStateWarnings({ point }: RestorePlan, standbyUntilMs: number | undefined): string[] {
  const { revision, timeMs = Infinity } = point;
  if (standbyUntilMs === undefined || revision !== undefined || timeMs <= standbyUntilMs + arrivalToleranceMs)
    return [];
  return [`this state is from a standby, so it has all writes only up to ${formatTime(standbyUntilMs)}`];
}

/**
 * A standby stores many revisions in one entry. Returns the command without those after `revision`, or undefined if it
 * has none or cannot be cut. The revisions below a batch's compaction are incomplete, so no cut ends there.
 */
export function cutAtRevision(command: Command, revision: Revision): Command | undefined {
  const { operation } = command;
  if (operation.case !== "moveIn" || !command.byMember) return undefined;
  if (operation.value.part > 0 || operation.value.hasMore) return undefined;
  const batch = fromBinary(MoveBatchSchema, operation.value.data);
  if (batch.revision <= revision || batch.compactedRevision > revision || batch.bumps.length > 0)
    return undefined;
  const records = batch.records.filter((record) => parseRecord(record).mod <= revision);
  const cut = { ...batch, records, subs: batch.subs.slice(0, records.length), revision: BigInt(revision) };
  return {
    ...command,
    operation: { ...operation, value: { ...operation.value, data: toBinary(MoveBatchSchema, cut) } },
  };
}
