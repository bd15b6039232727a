/**
 * The age of each destination's recovery point. Only the leader knows how far the log is archived, so each member remembers the
 * latest time that a leader has reported. If the leader stops responding, the age can only be overestimated.
 */
import { parseDurationMs } from "../base/text/duration";
import { spanOf, written } from "../base/text/format";
import { toleranceMs as clockToleranceMs } from "../member/log-clock";
import { type BackupSchedule, type Records, storedProgress, storedSchedule } from "../state/backup-records";
import { type DestinationHealth, healthByDestination, overdueAtMs } from "./health";

/** The archive may be late by one interval, or by this much if that is longer. It covers an election and an upload. */
const lateMsMin = 30_000;
/** How long a leader may take to report on an archive that is new to this member. Until then, the state is unknown. */
const firstReportMs = 10_000;
/** Checks are due every two minutes, but take much longer on a slow link. */
const checkAgeMsMax = 3_600_000;

/** The age above which an archive with this log interval is overdue. */
const archiveAgeLimitMs = (intervalMs: number): number => intervalMs + Math.max(intervalMs, lateMsMin);

/** What the leader reports about a destination. */
interface Report {
  readonly destination: string;
  readonly archivedUntilMs?: number | undefined;
  readonly uncheckedMs?: number | undefined;
  /** Why the leader's flags keep it from using the destination. */
  readonly suspension?: string | undefined;
}

interface Known extends Omit<Report, "destination"> {
  /** When this member first saw that the log is to be archived, on the monotonic clock. */
  archivingSinceMs?: number | undefined;
}

export class RecoveryPoints {
  #known = new Map<string, Known>();

  /** On a standby, `completeUntilMs` subtracts the lag that it had at a given time. */
  constructor(
    private readonly clock: { logTimeMs(): number; monotonicMs(): number },
    private readonly completeUntilMs: (timeMs: number) => number = (timeMs) => timeMs,
  ) {}

  note(reports: readonly Report[]): void {
    for (const { destination, archivedUntilMs, uncheckedMs, suspension } of reports) {
      const known = this.#known.get(destination);
      // A new leader may know less than its predecessor has reported.
      this.#known.set(destination, {
        ...known,
        archivedUntilMs: this.#latest(known?.archivedUntilMs, archivedUntilMs),
        uncheckedMs,
        suspension,
      });
    }
  }

  /** The health of each scheduled destination, including the age of its recovery point. */
  health(records: Records): DestinationHealth[] {
    const all = healthByDestination(records, this.clock.logTimeMs());
    this.#known = new Map(all.map(({ destination }) => [destination, this.#known.get(destination) ?? {}]));
    return all.map((stored) => {
      const known = this.#known.get(stored.destination)!;
      const health = withSuspension(stored, known);
      const { newest } = health;
      if (newest !== undefined)
        return withCheck(
          { ...health, ...this.#judge(health, newest, storedSchedule(records)!.schedule!) },
          known,
        );
      known.archivingSinceMs = undefined;
      return { ...health, overdue: health.overdue || this.#isFirstBackupLate(records, health) };
    });
  }

  /** No log is archived before the first backup of a series, so all writes since the series began would be lost. */
  #isFirstBackupLate(records: Records, { destination }: DestinationHealth): boolean {
    const intervalMs = parseDurationMs(storedSchedule(records)!.schedule!.logInterval);
    const { beganAtMs = Infinity } = storedProgress(records, destination) ?? {};
    return intervalMs !== undefined && this.clock.logTimeMs() > beganAtMs + archiveAgeLimitMs(intervalMs);
  }

  #judge(
    { destination, overdue }: DestinationHealth,
    { takenAtMs, tookMs, completeUntilMs = takenAtMs - tookMs }: NonNullable<DestinationHealth["newest"]>,
    schedule: BackupSchedule,
  ): Partial<DestinationHealth> {
    const known = this.#known.get(destination)!;
    const intervalMs = parseDurationMs(schedule.logInterval);
    const monotonicMs = this.clock.monotonicMs();
    known.archivingSinceMs = intervalMs === undefined ? undefined : (known.archivingSinceMs ?? monotonicMs);
    const untilMs = this.#latest(completeUntilMs, known.archivedUntilMs);
    if (untilMs === undefined) return { unconfirmed: true };
    // The time is from the leader's clock.
    const ageMs = Math.ceil(this.clock.logTimeMs() + clockToleranceMs - this.completeUntilMs(untilMs));
    const limitMs =
      intervalMs === undefined
        ? overdueAtMs(schedule, takenAtMs) + clockToleranceMs - completeUntilMs
        : archiveAgeLimitMs(intervalMs);
    const ages = { recoveryPointAgeMs: ageMs, recoveryPointAgeMsMax: limitMs };
    if (ageMs <= limitMs || overdue || intervalMs === undefined) return ages;
    const isNew = monotonicMs < (known.archivingSinceMs ?? -Infinity) + firstReportMs;
    return isNew ? { ...ages, unconfirmed: true } : { ...ages, overdue: true, isArchiveLate: true };
  }

  /** A time in the future comes from a wrong clock, and proves nothing. */
  #latest(...timesMs: (number | undefined)[]): number | undefined {
    const nowMs = this.clock.logTimeMs() + clockToleranceMs;
    const past = timesMs.filter((atMs): atMs is number => atMs !== undefined && atMs <= nowMs);
    return past.length === 0 ? undefined : Math.max(...past);
  }
}

/** A suspended destination records no failure, and would otherwise look up to date until it is overdue. */
function withSuspension(health: DestinationHealth, { suspension }: Known): DestinationHealth {
  return suspension === undefined ? health : { ...health, failing: true, problem: suspension };
}

/** The age holds only while the files exist, so a check that never ends is a failure too. */
function withCheck(health: DestinationHealth, { uncheckedMs = 0 }: Known): DestinationHealth {
  if (uncheckedMs <= checkAgeMsMax || health.failing) return health;
  const problem = `no check of the destination has finished for ${written(spanOf(uncheckedMs))}; check its speed and the network`;
  return { ...health, failing: true, problem };
}
