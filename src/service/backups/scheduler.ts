/**
 * Runs the replicated backup schedule. The leader has a `Runner` for each destination. Every member retains
 * the Raft log entries that are not archived yet, because it may become leader. Without a schedule there is
 * no timer.
 */
import { thisMember } from "../../api/caller";
import { pauseText, type VoterSite } from "../../backup/copies";
import type { Destinations } from "../../backup/destinations";
import { BackupError } from "../../destination/backup-error";
import type { DestinationHealth } from "../../backup/health";
import { hasMissed, inheriting } from "../../backup/last-recipients";
import type { Leader, SnapshotSource } from "../../backup/leader";
import {
  activeDestinations,
  backupProgressKind,
  type BackupSchedule,
  backupScheduleKind,
  type Checksums,
  isPaused,
  replacedOf,
  scheduleName,
  storedProgress,
  storedRecipientChanges,
  storedRecipients,
  storedSchedule,
} from "../../state/backup-records";
import { RecoveryPoints } from "../../backup/recovery-point";
import { Runner } from "../../backup/runner";
import { messageOf, refuse } from "../../base/errors";
import { hex16, type LogIndex } from "../../base/ids";
import type { Logger } from "../../base/log";
import type { MemberWith } from "../../member/member";
import { changeRecord } from "../../member/requests/change-record";
import type { Rng } from "../../base/rng";
import type { CancelTimer, Clock } from "../../base/ports";
import type { LastRecipients } from "../../state/lineage";
import { storedRestores } from "../../state/restore/restores";
import { formerDestinationCheck } from "./former-destinations";
import { type Activity, type Ask, askLeader } from "./leader-calls";
import { pauseIfCopied, saveProgress, saveSites } from "./progress-writes";

const outdatedRecipients =
  "the backup recipients were changed after the restored point; set the recipients again with keelson backup schedule set";

type Host = MemberWith<"cluster" | "health" | "requests" | "state" | "storage" | "time">;

const tickMs = 1_000;
const askIntervalMs = 5_000;
const clockPollMs = 20;
/** How long a leader that may be a copy waits for the other voters, before it counts as the original. */
const voterWaitMs = 30_000;

interface SiteCheck {
  readonly term: number;
  /** When the first check of this term started. */
  readonly startedAtMs: number;
  readonly done: Promise<void>;
  isRunning: boolean;
}

export interface SchedulerParts {
  readonly member: Host;
  readonly clock: Clock;
  readonly rng: Rng;
  readonly forcedAtIndex?: LogIndex | undefined;
  readonly askSites: () => Promise<VoterSite[]>;
  /** Starts a snapshot of the member's state. */
  readonly pin: () => Promise<SnapshotSource>;
  readonly log: Pick<Logger, "info" | "warn" | "error">;
  readonly count: Leader["count"];
}

export class Scheduler {
  readonly #runners = new Map<string, Runner>();
  readonly #overdue = new Set<string>();
  readonly #checkFormer: (scheduled: readonly string[]) => void;
  #cancelTimer: CancelTimer | undefined;
  #askedAtMs = -Infinity;
  #voters: readonly VoterSite[] = [];
  /** The term in which this leader has made sure that it writes to no destination of an original. */
  #clearedTerm: number | undefined;
  #siteCheck: SiteCheck | undefined;

  constructor(
    private readonly parts: SchedulerParts,
    private readonly destinations: Pick<Destinations, "catalog">,
    private readonly points = new RecoveryPoints(parts.member),
  ) {
    this.#checkFormer = formerDestinationCheck(parts, destinations, (found) => this.#rememberReplaced(found));
    parts.member.onStop(() => this.#cancelTimer?.());
  }

  /** Call this when the schedule may have changed. */
  tick(): void {
    const { member, clock, log } = this.parts;
    this.#cancelTimer?.();
    if (member.stopping) return;
    const failed = (error: unknown) =>
      log.warn("cannot run the backup schedule", { error: messageOf(error) });
    try {
      const schedule = storedSchedule(member.state.namedRecords)?.schedule;
      const active = activeDestinations(member.state.namedRecords);
      this.#dropObsoleteRunners(active);
      this.points.note(this.activity());
      const health = this.points.health(member.state.namedRecords);
      if (schedule === undefined && member.state.namedRecords.count(backupProgressKind) === 0) return;
      this.#cancelTimer = clock.after(tickMs - (clock.wallMs() % tickMs) + 1, () => this.tick());
      // Members may move while backups are off. With outdated sites, the cluster would later look like a copy.
      if (schedule === undefined) return void this.recordSites().catch(() => {});
      this.#askLeader(schedule.logInterval !== "off", health);
      const restored = member.state.lineage?.lastRecipients;
      // Not left to the leader, whose restore may not have recorded them. After a failure, the next tick tries again.
      if (restored) this.#inheritRecipients(restored, true).catch(() => {});
      if (!member.view.isLeader) return;
      this.#checkSites().catch(failed);
      if (this.#clearedTerm !== member.view.term) return;
      for (const destination of active) {
        const runner = this.#runnerFor(destination, schedule);
        runner.tick().catch(failed);
        // The runner's checks report a destination that fails.
        runner.markAsRunning().catch(() => {});
      }
      this.#reportAlarms(health);
      this.#checkFormer(schedule.to);
    } catch (error) {
      failed(error);
    }
  }

  /** Asks where the voters run. Each tick repeats this, so that a new voter or a move is recorded before the next move. */
  #checkSites(): Promise<void> {
    const { member, clock, rng, askSites } = this.parts;
    const { term } = member.view;
    const last = this.#siteCheck;
    if (last?.term === term && last.isRunning) return last.done;
    const startedAtMs = last?.term === term ? last.startedAtMs : clock.monotonicMs();
    const run = async (): Promise<void> => {
      this.#voters = await askSites();
      if (this.#clearedTerm === term) return;
      await member.linearizable();
      const isDecided = await pauseIfCopied(member, rng, this.#voters);
      if (!isDecided && clock.monotonicMs() < startedAtMs + voterWaitMs) return;
      this.#clearedTerm = term;
      this.tick();
    };
    const done = run().finally(() => void (check.isRunning = false));
    const check = { term, startedAtMs, done, isRunning: true };
    this.#siteCheck = check;
    return done;
  }

  /** On the leader, asks where the voters run now, and stores that. */
  async recordSites(): Promise<void> {
    const { member, askSites } = this.parts;
    if (!member.view.isLeader) return;
    if (this.#clearedTerm !== member.view.term) await this.#checkSites();
    if (this.#clearedTerm !== member.view.term) return;
    // A running check may have started before the last move, so its responses are not used.
    this.#voters = await askSites();
    const isScheduled = storedSchedule(member.state.namedRecords)?.schedule !== undefined;
    if (isScheduled) await Promise.all([...this.#runners.values()].map((runner) => runner.markAsRunning()));
    else await saveSites(member, this.#voters);
  }

  /** A runner is valid for one term, and only while this member may use its destination. */
  #dropObsoleteRunners(usable: readonly string[]): void {
    for (const [destination, { leader }] of this.#runners) {
      if (!leader.isCurrent() || !usable.includes(destination)) this.#runners.delete(destination);
    }
  }

  /** Returns the runner for a destination, creating it if necessary, and updates its schedule. */
  #runnerFor(destination: string, schedule: BackupSchedule): Runner {
    const runner =
      this.#runners.get(destination) ??
      new Runner(this.#leaderFor(destination), this.destinations.catalog(destination), schedule);
    this.#runners.set(destination, runner);
    runner.follow(schedule);
    return runner;
  }

  /** The backup and archive progress at each destination. Empty unless this member is the leader. */
  activity(): Activity[] {
    const active = [...this.#runners].map(([destination, { running, archiver, uncheckedMs }]) => ({
      destination,
      uncheckedMs,
      ...(running && { running }),
      ...(archiver?.index !== undefined && { archivedIndex: archiver.index }),
      ...(archiver?.untilMs !== undefined && { archivedUntilMs: archiver.untilMs }),
    }));
    return active;
  }

  async answer(ask: Ask, only?: string): Promise<Activity[]> {
    if (ask === "activity") return this.activity();
    const { member } = this.parts;
    while (member.view.isLeader && !member.stopping && this.#clearedTerm !== member.view.term) {
      await this.#checkSites();
      if (this.#clearedTerm !== member.view.term) await member.pause(tickMs);
    }
    // A former leader has no runners, and its empty response would mean that no backups are scheduled.
    if (!member.view.isLeader || this.#clearedTerm !== member.view.term) throw refuse("leaderChanged");
    this.tick();
    const asked = [...this.#runners].filter(([destination]) => destination === (only ?? destination));
    const refused = this.#refusals().filter(({ destination }) => destination === (only ?? destination));
    const done = await Promise.all(
      asked.map(async ([destination, runner]) => {
        try {
          if (ask === "back-up") return { destination, backup: (await runner.backUp()).name };
          await (ask === "check" ? runner.check(true) : runner.archive(true));
          return { destination };
        } catch (error) {
          return { destination, error: pauseText(destination, runner.leader.progress()) ?? messageOf(error) };
        }
      }),
    );
    return [...done, ...refused];
  }

  /** The scheduled destinations to which this leader must not write. */
  #refusals(): Activity[] {
    const records = this.parts.member.state.namedRecords;
    return (storedSchedule(records)?.schedule?.to ?? []).flatMap((destination) => {
      const error = pauseText(destination, storedProgress(records, destination));
      return error === undefined ? [] : { destination, error };
    });
  }

  /** Learns how much of the log must be retained, and how old the recovery points are. */
  #askLeader(isArchiving: boolean, health: readonly DestinationHealth[]): void {
    const { member, clock } = this.parts;
    const { housekeeping } = member.storage;
    const isInDoubt = health.some(({ unconfirmed, isArchiveLate }) => unconfirmed ?? isArchiveLate);
    if (!isInDoubt && clock.monotonicMs() - this.#askedAtMs < askIntervalMs) return;
    this.#askedAtMs = clock.monotonicMs();
    askLeader(member, "activity").then(
      (all) => {
        this.points.note(all);
        if (isArchiving && all.length > 0)
          housekeeping.archivedIndex = Math.min(...all.map(({ archivedIndex = 0 }) => archivedIndex));
      },
      // Until the leader answers, more of the log is retained, and the recovery points age.
      () => {},
    );
  }

  #reportAlarms(all: readonly DestinationHealth[]): void {
    const { log } = this.parts;
    for (const { destination, series, overdue, unrestorable, problem, newest, ...health } of all) {
      const isKnown = series !== undefined && (overdue || health.unconfirmed !== true);
      if (!isKnown || overdue === this.#overdue.has(destination)) continue;
      const { recoveryPointAgeMs } = health;
      const fields = { destination, newest: newest?.name ?? "none", recoveryPointAgeMs };
      if (this.#overdue.delete(destination)) log.info("backups are up to date again", fields);
      else {
        this.#overdue.add(destination);
        if (health.paused) log.error("alarm: backups are paused", { destination, problem });
        else if (unrestorable === true)
          log.error("alarm: the newest backup cannot be restored", { destination, problem });
        else if (health.isArchiveLate) log.error("alarm: the log archive is behind", fields);
        else log.error("alarm: the newest successful backup is too old", fields);
      }
    }
  }

  /** Adds to the replaced recipients. A failed write must not stop a backup, and is retried at the next check. */
  async #rememberReplaced(found: Checksums): Promise<void> {
    const { value, version } = this.parts.member.state.namedRecords.get(backupScheduleKind, scheduleName)!;
    const replacedRecipients = replacedOf(value, value.replacedRecipients, found);
    if (replacedRecipients.every((one) => value.replacedRecipients?.includes(one))) return;
    const record = { kind: backupScheduleKind, name: scheduleName, value: { ...value, replacedRecipients } };
    await changeRecord(this.parts.member, record, thisMember, version).catch((error: unknown) =>
      this.parts.log.warn("cannot record the replaced backup recipients", { error: messageOf(error) }),
    );
  }

  async #inheritRecipients(last: LastRecipients, isTrusted: boolean): Promise<void> {
    const { member, log } = this.parts;
    if (isTrusted) await this.#rememberReplaced(last.replacedRecipients);
    const { value, version } = member.state.namedRecords.get(backupScheduleKind, scheduleName)!;
    if (!hasMissed(value, last)) return;
    if (!isTrusted) throw new BackupError("invalid", outdatedRecipients);
    const { recipients } = last;
    const stored = inheriting(value, last, member.logTimeMs());
    const record = { kind: backupScheduleKind, name: scheduleName, value: stored };
    await changeRecord(member, record, thisMember, version);
    log.warn("using the backup recipients that were set after the restored point", { recipients });
  }

  #leaderFor(destination: string): Leader {
    const { member, clock, rng, forcedAtIndex, pin, log, count } = this.parts;
    const { state } = member;
    const { term } = member.view;
    const leader: Leader = {
      cluster: hex16(member.clusterId),
      forcedAtIndex,
      rng,
      state,
      log: member.log,
      featureLevel: () => state.featureLevel,
      voters: () => this.#voters,
      pause: (durationMs) => member.pause(durationMs),
      yield: () => member.yield(),
      wallMs: () => Math.floor(member.logTimeMs()),
      async clockChecked() {
        const deadlineMs = clock.monotonicMs() + member.requestTimeoutMs;
        while (!member.isLogTimeChecked) {
          if (!leader.isCurrent()) throw refuse("leaderChanged");
          if (clock.monotonicMs() > deadlineMs) throw refuse("timeout");
          await member.pause(clockPollMs);
        }
      },
      monotonicMs: () => clock.monotonicMs(),
      isCurrent: () =>
        member.view.isLeader &&
        member.view.term === term &&
        !member.stopping &&
        !isPaused(leader.progress()) &&
        this.#runners.get(destination)?.leader === leader,
      async confirm() {
        await member.linearizable();
        if (!leader.isCurrent()) throw refuse("leaderChanged");
      },
      lastRestoreIndex: () =>
        Math.max(0, ...storedRestores(state.namedRecords).map(({ restore }) => restore.done?.index ?? 0)),
      revisionBeforeRestore: (index) =>
        storedRestores(state.namedRecords).find(({ restore }) => restore.done?.index === index)?.restore.done
          ?.revisionBefore,
      async pin() {
        // Take no backups during a CORRUPT alarm. New backups may be corrupt, and they would make the retention policy
        // delete older, good ones.
        if (member.activeAlarm() === "corrupt") throw refuse("corrupt");
        return pin();
      },
      recipients: () => storedRecipients(state.namedRecords),
      hasMasterKey: member.storage.encryption.hasMasterKey,
      recipientChanges: () => storedRecipientChanges(state.namedRecords),
      inheritRecipients: (last, isTrusted) => this.#inheritRecipients(last, isTrusted),
      rememberReplaced: (checksums) => this.#rememberReplaced(checksums),
      progress: () => storedProgress(state.namedRecords, destination),
      async save(progress) {
        if (!leader.isCurrent()) throw refuse("leaderChanged");
        await saveProgress(member, destination, progress);
      },
      report: (level, message, fields) => log[level](message, { destination, ...fields }),
      count,
    };
    return leader;
  }
}
