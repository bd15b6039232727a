/** Stores the progress of destinations, and pauses or resumes the backups of a copied cluster (`backup/copies.ts`). */
import { thisMember } from "../../api/caller";
import { firstStanding, runsOnCopies, sitesOf, type VoterSite } from "../../backup/copies";
import { nextSeries } from "../../backup/series";
import { isRefusal } from "../../base/errors";
import type { Rng } from "../../base/rng";
import type { MemberWith } from "../../member/member";
import { changeRecord } from "../../member/requests/change-record";
import {
  backupProgressKind,
  isPaused,
  type Progress,
  type Standing,
  storedProgress,
  storedSchedule,
} from "../../state/backup-records";
import { recordLimits } from "../../state/database/named-records";

type Host = MemberWith<"requests" | "state" | "time">;

/** Rejects if the record changes after this call. */
export async function saveProgress(member: Host, destination: string, progress: Progress): Promise<void> {
  const version = member.state.namedRecords.versionOf(backupProgressKind, destination);
  if (version === 0) await forgetOldDestination(member);
  const record = { kind: backupProgressKind, name: destination, value: progress };
  await changeRecord(member, record, thisMember, version);
}

/**
 * Pauses all destinations if the cluster runs on copied data directories. That includes the former ones, which would
 * otherwise be marked as out of date. Returns false if too few voters have responded to tell.
 */
export async function pauseIfCopied(member: Host, rng: Rng, voters: readonly VoterSite[]): Promise<boolean> {
  const all = member.state.namedRecords.list(backupProgressKind);
  const recorded = all.map(({ value }) => value);
  const isCopy = runsOnCopies(recorded, voters);
  if (!isCopy) return isCopy === false;
  for (const { name, value } of all) {
    const isOriginals = (now: Progress | undefined) => now?.series === value.series;
    await replaceSeries(member, rng, name, "copy", isOriginals);
  }
  return true;
}

/** Updates the voters' sites in all records. Only for use without a schedule: otherwise the runners write the records. */
export async function saveSites(member: Host, voters: readonly VoterSite[]): Promise<void> {
  const records = member.state.namedRecords;
  for (const { name } of records.list(backupProgressKind)) {
    const before = storedProgress(records, name);
    if (before === undefined || isPaused(before)) continue;
    const after = { ...before, ...sitesOf(before, voters) };
    if (!Bun.deepEquals(before, after)) await saveProgress(member, name, after);
  }
}

/** An operator has named these destinations, so they are this cluster's, whatever it was started from. */
export async function resume(member: Host, rng: Rng, destinations: readonly string[]): Promise<void> {
  for (const destination of destinations) {
    const isWithheld = (now: Progress | undefined): boolean => {
      const standing = now === undefined ? firstStanding(destination, member.state) : now.standing;
      return standing === "unchecked-copy" || isPaused({ standing });
    };
    await replaceSeries(member, rng, destination, undefined, isWithheld);
  }
}

/** Repeats the decision if another member changes the record meanwhile. */
async function replaceSeries(
  member: Host,
  rng: Rng,
  destination: string,
  standing: Standing | undefined,
  isNeeded: (now: Progress | undefined) => boolean,
): Promise<void> {
  const { state } = member;
  for (;;) {
    const before = storedProgress(state.namedRecords, destination);
    if (!isNeeded(before)) return;
    const next = nextSeries(before, state, rng, Math.floor(member.logTimeMs()));
    // The next backup supersedes all that the original has written until then.
    const ancestors = next.ancestors?.map(({ series }) => ({ series }));
    try {
      // A copy need not have the original's mounts.
      return await saveProgress(member, destination, { ...next, ancestors, mountPoint: undefined, standing });
    } catch (error) {
      if (!isRefusal(error, "recordChanged")) throw error;
    }
  }
}

/**
 * A destination keeps its record when it leaves the schedule, so that its backups can continue if it is added again. At
 * the limit of records, this deletes the oldest unused one.
 */
async function forgetOldDestination(member: Host): Promise<void> {
  const records = member.state.namedRecords;
  if (records.count(backupProgressKind) < recordLimits.perKind) return;
  const used = storedSchedule(records)?.schedule?.to ?? [];
  const [oldest] = records
    .list(backupProgressKind)
    .filter(({ name }) => !used.includes(name))
    .sort((a, b) => a.version - b.version);
  await changeRecord(member, { kind: backupProgressKind, name: oldest!.name }, thisMember, undefined);
}
