/**
 * Keeps a copy of a cluster, such as a test cluster or a rehearsed recovery, out of the original's destinations. Its
 * backups there would count as the newest ones in a recovery. So they are paused until an operator sets the schedule.
 */
import { isMajority } from "../base/domain/majority";
import {
  backupProgressKind,
  isPaused,
  type Progress,
  type Records,
  type Standing,
} from "../state/backup-records";
import type { Lineage } from "../state/lineage";

/** Where a member runs. */
export interface Site {
  /** Identifies the data directory on its file system. A copy of the directory has another value. */
  readonly directory: string;
  /** Differs on most clones of a whole disk. Empty in a container. */
  readonly machine: string;
}

export interface VoterSite {
  readonly member: string;
  readonly hasResponded: boolean;
  readonly site?: Site | undefined;
}

/**
 * Whether the cluster runs on copies of the data directories that made these records. One voter that is where it was shows
 * that the others have only moved. Undefined if a voter that has not responded could change the answer.
 */
export function runsOnCopies(all: readonly Progress[], voters: readonly VoterSite[]): boolean | undefined {
  const isKnown = ({ member }: VoterSite) =>
    all.some(({ directories }) => directories?.[member] !== undefined);
  // A member of release 0.8.0 reports no site.
  const hasStayed = ({ member, site }: VoterSite) =>
    site === undefined || all.some((one) => isAt(one, member, site));
  const responding = voters.filter(({ hasResponded }) => hasResponded);
  const moved = responding.filter(isKnown);
  if (responding.some(hasStayed)) return false;
  const isEnough = (some: readonly VoterSite[]) =>
    responding.length === voters.length || isMajority(some.length, voters.length);
  if (moved.length > 0) return isEnough(moved) ? true : undefined;
  // This also delays the first record until it has a majority's sites. With fewer, one move would look like a copy.
  return isEnough(responding) ? false : undefined;
}

function isAt({ directories, machines }: Progress, member: string, { directory, machine }: Site): boolean {
  const recorded = machines?.[member];
  const isOtherMachine = Boolean(recorded && machine) && recorded !== machine;
  return directories?.[member] === directory && !isOtherMachine;
}

/** The sites to record. A voter that has not reported its site keeps the recorded one. */
export function sitesOf(
  before: Partial<Progress>,
  voters: readonly VoterSite[],
): Pick<Progress, "directories" | "machines"> {
  const byMember = (part: keyof Site, recorded: Progress["directories"]) =>
    Object.fromEntries(
      voters.flatMap(({ member, site }) => {
        const value = site?.[part] ?? recorded?.[member];
        return value === undefined ? [] : [[member, value]];
      }),
    );
  return {
    directories: byMember("directory", before.directories),
    machines: byMember("machine", before.machines),
  };
}

interface StandingFacts {
  readonly lineage: Lineage | undefined;
  readonly namedRecords: Records;
  readonly standby: { readonly active: unknown };
}

/** The standing of a cluster's first series at a destination. */
export function firstStanding(
  destination: string,
  { lineage, namedRecords, standby }: StandingFacts,
): Standing | undefined {
  if (lineage?.foreignDestinations?.includes(destination) === true) return "copy";
  const hasPaused = namedRecords.list(backupProgressKind).some(({ value }) => isPaused(value));
  if (lineage?.isCopy === true || hasPaused) return "unchecked-copy";
  // A standby may have been given the flags of its source.
  return (lineage?.restored ?? standby.active) === undefined ? undefined : "recovered";
}

/** Why nothing is written to a destination, and how to change that. Undefined unless it is paused. */
export function pauseText(destination: string, progress: Progress | undefined): string | undefined {
  if (!isPaused(progress)) return undefined;
  const reason =
    progress?.standing === "copy"
      ? "this cluster was started from a snapshot or from copied data directories"
      : "the cluster that its data comes from may still be running";
  return (
    `backups to ${destination} are paused, because ${reason}. If this cluster replaces the original, resume them with ` +
    "keelson backup schedule set --to DESTINATION. For a test cluster, set another destination, or run keelson backup schedule off"
  );
}
