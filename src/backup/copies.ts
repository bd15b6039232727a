/**
 * Keeps a copy of a cluster, such as a test cluster or a rehearsed recovery, out of the original's destinations. Its
 * backups there would count as the newest ones in a recovery. So they are paused until an operator sets the schedule.
 */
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
 * Whether the cluster runs on copies of the data directories that made these records. One voter that is where it was, or
 * whose place is unknown, shows that the others have only moved.
 */
export function runsOnCopies(all: readonly Progress[], voters: readonly VoterSite[]): boolean {
  const hasMoved = ({ member, site }: VoterSite): boolean => {
    const known = all.filter(({ directories }) => directories?.[member] !== undefined);
    return site !== undefined && known.length > 0 && !known.some((one) => isAt(one, member, site));
  };
  const responding = voters.filter(({ hasResponded }) => hasResponded);
  return responding.length > 0 && responding.every(hasMoved);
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

/** The standing of a cluster's first series at a destination. */
export function firstStanding(
  destination: string,
  lineage: Lineage | undefined,
  records: Records,
): Standing | undefined {
  if (lineage?.foreignDestinations?.includes(destination) === true) return "copy";
  const hasPaused = records.list(backupProgressKind).some(({ value }) => isPaused(value));
  if (lineage?.isCopy === true || hasPaused) return "unchecked-copy";
  return lineage?.restored === undefined ? undefined : "recovered";
}

/** Why nothing is written to a destination, and how to change that. Undefined unless it is paused. */
export function pauseText(destination: string, progress: Progress | undefined): string | undefined {
  if (!isPaused(progress)) return undefined;
  const reason =
    progress?.standing === "copy"
      ? "this cluster was started from a snapshot or from copied data directories"
      : "the cluster that this one was recovered from may still be running";
  return (
    `backups to ${destination} are paused, because ${reason}. If this cluster replaces the original, resume them with ` +
    "keelson backup schedule set --to DESTINATION. For a test cluster, set another destination, or run keelson backup schedule off"
  );
}
