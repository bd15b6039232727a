/** Runs the schedule for one destination while this member leads: backups, retention and the log archive. */
import { parseDurationMs } from "../duration";
import { isRefusal, messageOf } from "../errors";
import type { ReportProgress } from "../ports";
import type { BackupSchedule } from "../server-options";
import { Archiver } from "./archiver";
import type { Catalog } from "./catalog";
import { clockErrorMs, dueAtMs } from "./health";
import type { Leader } from "./leader";
import { type Backup, newSeries } from "./manifest";
import type { Progress } from "./records";
import { uploadBackup } from "./upload";

const retryMsMin = 1_000;
const retryMsMax = 5 * 60_000;

/** Runs tasks one at a time, and holds the state of their backoff after failures. */
class Queue {
  waiting = 0;
  failures = 0;
  notBeforeMs = -Infinity;
  #last: Promise<unknown> = Promise.resolve();

  run<Result>(work: () => Promise<Result>): Promise<Result> {
    this.waiting++;
    const result = this.#last.then(work).finally(() => this.waiting--);
    this.#last = result.catch(() => {});
    return result;
  }
}

export class Runner {
  /** Progress of the running backup; undefined when none is running. */
  running: { readonly done: number; readonly total: number } | undefined;
  archiver: Archiver | undefined;
  readonly #queues = { backup: new Queue(), archive: new Queue() };
  readonly #saves = new Queue();
  #archivedAtMs = -Infinity;

  constructor(
    readonly leader: Leader,
    private readonly catalog: Catalog,
    private schedule: BackupSchedule,
  ) {}

  /** Sets the schedule. A change cancels the backoff after a failure. */
  follow(schedule: BackupSchedule): void {
    if (Bun.deepEquals(schedule, this.schedule)) return;
    this.schedule = schedule;
    for (const queue of Object.values(this.#queues)) queue.notBeforeMs = -Infinity;
  }

  /** Starts the work that is due. Resolves when it has succeeded or failed. */
  async tick(): Promise<void> {
    const nowMs = this.leader.monotonicMs();
    const isFree = ({ waiting, notBeforeMs }: Queue) => waiting === 0 && nowMs >= notBeforeMs;
    const progress = this.leader.progress();
    const intervalMs = parseDurationMs(this.schedule.logInterval);
    if (intervalMs === undefined) this.archiver = undefined;
    const started: Promise<unknown>[] = [];
    if (isFree(this.#queues.backup) && (progress === undefined || this.#due(progress) !== undefined))
      started.push(this.#attempt("backup", () => this.#runDue()));
    // `tick` runs about once a second. Archive up to 500 ms early. Otherwise a tick that comes slightly too soon would
    // delay archiving by a whole second.
    const isTime = intervalMs !== undefined && nowMs + 500 >= this.#archivedAtMs + intervalMs;
    if (isTime && isFree(this.#queues.archive)) started.push(this.archive(false));
    await Promise.allSettled(started);
  }

  /** Takes a backup outside the schedule. */
  backUp(): Promise<Backup> {
    return this.#attempt("backup", async () =>
      this.#take((await this.#confirmedProgress()).series, undefined),
    );
  }

  /** Archives the Raft log now, if the schedule enables archiving. See {@link Archiver.archive} for `always`. */
  async archive(always: boolean): Promise<void> {
    const { leader } = this;
    if (this.schedule.logInterval === "off" || leader.progress()?.newest === undefined) return;
    await this.#attempt("archive", async () => {
      const startedAtMs = leader.monotonicMs();
      const { series } = await this.#confirmedProgress();
      if (this.archiver?.series !== series) this.archiver = new Archiver(leader, this.catalog, series);
      const outcome = await this.archiver.archive(always);
      if (outcome === "forked") return this.#queues.backup.run(() => this.#beginSeries());
      if (outcome === "gap") {
        // The archive has a gap, so it must restart from a new backup. A queued or running backup will do.
        if (this.#queues.backup.waiting > 0) return;
        leader.report("warn", "the log archive cannot be continued: taking a backup to go on from", {});
        return void (await this.backUp());
      }
      this.#archivedAtMs = startedAtMs;
      leader.count("archive", "success");
      await this.#update({ archiveProblem: undefined });
    });
  }

  #due(progress: Progress): number | undefined {
    const nowMs = this.leader.wallMs();
    const atMs = dueAtMs(this.schedule, progress, nowMs);
    return atMs <= nowMs ? atMs : undefined;
  }

  async #runDue(): Promise<void> {
    // Check again whether a backup is due. A new leader may not yet have applied the entry in which the previous leader
    // recorded its last backup.
    const progress = await this.#confirmedProgress();
    const atMs = this.#due(progress);
    if (atMs !== undefined) await this.#take(progress.series, atMs);
  }

  async #confirmedProgress(): Promise<Progress> {
    await this.leader.confirm();
    if (this.leader.progress() === undefined) await this.#beginSeries();
    return this.leader.progress()!;
  }

  async #beginSeries(): Promise<void> {
    const { leader } = this;
    const series = newSeries();
    await this.#saves.run(() => leader.save({ series, beganAtMs: leader.wallMs() }));
    leader.report("info", "a new series of backups begins", { series });
  }

  async #take(series: string, dueMs: number | undefined): Promise<Backup> {
    const { leader, catalog } = this;
    await catalog.store.locate?.(true);
    const present = await catalog.settle(series, () => leader.confirm());
    // If a backup is ahead of the applied index, the cluster has lost entries, as after --force-new-cluster. New
    // backups would have lower log indexes, and retention would delete them as the oldest. So begin a new series.
    if (present.some(({ appliedIndex }) => appliedIndex > leader.state.appliedIndex)) {
      await this.#beginSeries();
      return this.#take((await this.#confirmedProgress()).series, dueMs);
    }
    // The previous leader may have finished this backup but failed to record it.
    const finished = present.find(
      (backup) =>
        dueMs !== undefined && backup.dueAtMs === dueMs && backup.takenAtMs < leader.wallMs() + clockErrorMs,
    );
    const backup =
      finished ?? (await this.#upload({ series, ...(dueMs !== undefined && { dueAtMs: dueMs }) }));
    const { name, takenAtMs, revision, bytes, tookMs } = backup;
    // The backup is good even if old ones cannot be removed.
    const backupProblem = await this.#prune(series);
    await this.#update({
      newest: { name, takenAtMs, revision, bytes, tookMs },
      ...(dueMs !== undefined && { doneUntilMs: Math.max(dueMs, takenAtMs) }),
      backupProblem,
    });
    leader.count("backup", "success");
    leader.report("info", "backup stored and verified", { backup: name, revision, bytes, tookMs });
    return backup;
  }

  async #upload(run: Pick<Backup, "series" | "dueAtMs">): Promise<Backup> {
    const progress: ReportProgress = (done, total) => void (this.running = { done, total });
    progress(0, 0);
    try {
      return await uploadBackup(this.leader, this.catalog.store, run, progress);
    } finally {
      this.running = undefined;
    }
  }

  /** Removes old backups. Returns an error message if that fails. */
  async #prune(series: string): Promise<string | undefined> {
    try {
      const backups = await this.catalog.prune(series, this.schedule.keep);
      if (backups.length > 0) this.leader.report("info", "old backups removed", { backups });
      return undefined;
    } catch (error) {
      this.leader.report("warn", "old backups cannot be removed", { error: messageOf(error) });
      return `old backups cannot be removed: ${messageOf(error)}`;
    }
  }

  #update(change: Partial<Progress>): Promise<void> {
    return this.#saves.run(async () => {
      const before = this.leader.progress();
      if (before === undefined) return;
      const after = { ...before, ...change };
      if (!Bun.deepEquals(before, after)) await this.leader.save(after);
    });
  }

  /** Queues `work`. If it fails, saves the error in the replicated `Progress` record and doubles the backoff. */
  #attempt<Result>(kind: "backup" | "archive", work: () => Promise<Result>): Promise<Result> {
    const { leader } = this;
    const queue = this.#queues[kind];
    return queue.run(async () => {
      try {
        const result = await work();
        queue.failures = 0;
        queue.notBeforeMs = -Infinity;
        return result;
      } catch (error) {
        if (!leader.isCurrent() || isRefusal(error, "recordChanged")) throw error;
        const retryInMs = Math.min(retryMsMax, retryMsMin * 2 ** queue.failures++);
        queue.notBeforeMs = leader.monotonicMs() + retryInMs;
        leader.count(kind, "failure");
        const problem = messageOf(error);
        leader.report("warn", kind === "backup" ? "backup failed" : "log archiving failed", {
          error: problem,
          retryInMs,
        });
        await this.#update({ [`${kind}Problem`]: problem }).catch(() => {});
        throw error;
      }
    });
  }
}
