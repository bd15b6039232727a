/** Runs the schedule for one destination while this member leads: backups, retention, the log archive and checks. */
import { parseDurationMs } from "../base/text/duration";
import { isRefusal, messageOf, refuse, StoreError } from "../base/errors";
import { seriesLeaseLevel } from "../base/feature-level";
import type { ReportProgress } from "../base/ports";
import type { BackupSchedule } from "../destination/options";
import { Archiver } from "./archiver";
import { type Catalog, orphansOf } from "./catalog";
import { withEnds, withLeases } from "./chain";
import { Checker } from "./checker";
import { sitesOf } from "./copies";
import { dueAtMs, gapProblem, lossOf, verificationOf } from "./health";
import { lastRecipientsIn, recipientsIn } from "./last-recipients";
import type { Leader } from "./leader";
import type { Backup } from "./manifest";
import { withClaim } from "./ownership";
import { Queue } from "./queue";
import type { Progress } from "../state/backup-records";
import { mergeAncestors } from "../state/lineage";
import { planRestore } from "./restore-plan";
import { backupToAdopt, completedRun, countOtherEncryption, planRemovals, type RunFacts } from "./run-rules";
import type { Segment } from "./segment";
import { Series, type OwnedSeries } from "./series";
import { renewalMsOf, renewLease } from "./series-lease";
import { uploadBackup } from "./upload";
import {
  chooseWork,
  isBackupOwed,
  needsNewBase,
  retryDelayMs,
  type Work,
  type WorkFacts,
} from "./work-rules";

const failureTexts: Readonly<Record<Work, string>> = {
  backup: "backup failed",
  archive: "log archiving failed",
  check: "backup destination check failed",
};

/** Without it, a slightly early tick would delay a renewal by a second. */
const tickToleranceMs = 500;

export class Runner {
  /** Progress of the running backup; undefined when none is running. */
  running: { readonly done: number; readonly total: number } | undefined;
  archiver: Archiver | undefined;
  readonly #series: Series;
  readonly #checker: Checker;
  /** Checks share the queue of backups, so that retention removes nothing while they read. */
  readonly #backups = new Queue();
  /** An upload removes nothing and may take hours, so checks run beside it. */
  readonly #checksDuringUpload = new Queue();
  readonly #archives = new Queue();
  /** The queued and running backups. Checks are not counted, so that frequent checks cannot starve backups. */
  #pendingBackups = 0;
  readonly #backoffs = new Map<Work, { readonly failures: number; readonly notBeforeMs: number }>();
  #archivedAtMs = -Infinity;
  #checkedAtMs = -Infinity;
  /** Infinite during a renewal. */
  #renewalDueAtMs = -Infinity;
  /** Set if a check has found series that were copied from another destination and are not yet listed in a manifest. */
  #hasCopiedSeries = false;
  /** When this leader started, or last finished a check or a backup. */
  #confirmedAtMs: number;

  constructor(
    readonly leader: Leader,
    private readonly catalog: Catalog,
    private schedule: BackupSchedule,
  ) {
    this.#series = new Series(leader, catalog);
    this.#checker = new Checker(leader, catalog);
    this.#confirmedAtMs = leader.monotonicMs();
  }

  /** The time since a check or a backup last confirmed the files at the destination. */
  get uncheckedMs(): number {
    return this.leader.monotonicMs() - this.#confirmedAtMs;
  }

  /** Sets the schedule. A change cancels the backoff after a failure. */
  follow(schedule: BackupSchedule): void {
    if (Bun.deepEquals(schedule, this.schedule)) return;
    this.schedule = schedule;
    this.#backoffs.clear();
  }

  /** Starts the work that is due. Resolves when it has succeeded or failed. */
  async tick(): Promise<void> {
    const archiveIntervalMs = parseDurationMs(this.schedule.logInterval);
    if (archiveIntervalMs === undefined) this.archiver = undefined;
    const chosen = chooseWork(this.#workFacts(archiveIntervalMs));
    await Promise.allSettled(chosen.map((work) => this.#start(work)));
  }

  /** Tells copies of this cluster that they are not the original: by the voters' sites, and by the lease on the series. */
  async markAsRunning(): Promise<void> {
    const { leader } = this;
    const { series, newest } = this.#progress;
    await this.#series.update(series, sitesOf(this.#progress, leader.voters()));
    const nowMs = leader.monotonicMs();
    if (leader.featureLevel() < seriesLeaseLevel) return;
    if (newest === undefined || !this.#series.isVerified || nowMs < this.#renewalDueAtMs) return;
    const renewalMs = renewalMsOf(this.schedule);
    this.#renewalDueAtMs = Infinity;
    try {
      await leader.confirm();
      await this.#series.requireFolder();
      await renewLease(leader, this.catalog.store, series!, renewalMs);
    } finally {
      this.#renewalDueAtMs = nowMs + renewalMs - tickToleranceMs;
    }
  }

  #workFacts(archiveIntervalMs: number | undefined): WorkFacts {
    const nowMs = this.leader.monotonicMs();
    const progress = this.leader.progress();
    const isPending = (work: Work): boolean =>
      (work === "backup" ? this.#pendingBackups : this.#queueOf(work).waiting) > 0;
    const canStart = (work: Work): boolean =>
      !isPending(work) && nowMs >= (this.#backoffs.get(work)?.notBeforeMs ?? nowMs);
    return {
      nowMs,
      canStart: {
        backup: canStart("backup") && !this.leader.state.standby.lacksCopy,
        archive: canStart("archive"),
        check: canStart("check"),
      },
      needsBackup: progress === undefined || this.#needsBackup(progress),
      hasBackup: progress?.newest !== undefined,
      isUploading: this.running !== undefined,
      hasBackupFailed: this.#backoffs.has("backup"),
      hasCheckFailed: progress?.checkProblem !== undefined,
      checkedAtMs: this.#checkedAtMs,
      archiveIntervalMs,
      archivedAtMs: this.archiver?.series === progress?.series ? this.#archivedAtMs : -Infinity,
      mayHaveGap: this.#mayHaveGap,
    };
  }

  #start(work: Work): Promise<void> {
    switch (work) {
      case "check":
        return this.check(false);
      case "backup":
        return this.#queueBackup(() => this.#runDue());
      case "archive":
        return this.archive(false);
    }
  }

  /** Takes a backup outside the schedule. */
  backUp(): Promise<Backup> {
    return this.#queueBackup(async () => this.#take(await this.#series.survey(), undefined));
  }

  /** Archives the Raft log now, if the schedule enables archiving. See {@link Archiver.archive} for `always`. */
  async archive(always: boolean): Promise<void> {
    if (this.schedule.logInterval === "off" || this.#progress.newest === undefined) return;
    await this.#archives.run(() => this.#attempt("archive", () => this.#archiveLog(always)));
  }

  async #archiveLog(always: boolean): Promise<void> {
    const { leader } = this;
    const startedAtMs = leader.monotonicMs();
    const { series } = await this.#series.confirmedProgress();
    if (this.archiver?.series !== series) {
      this.archiver = undefined;
      if ((await this.#series.survey()).series !== series) return;
      this.archiver = new Archiver(leader, this.catalog, this.#series, series);
    }
    const outcome = await this.archiver.archive(always);
    if (outcome === "forked") return;
    if (outcome === "gap") {
      // The archive has a gap, so it must restart from a new backup. A queued or running backup will do.
      const isQueued = this.#pendingBackups > 0;
      await this.#series.update(series, { archiveProblem: gapProblem });
      if (isQueued || this.#pendingBackups > 0) return;
      leader.report("warn", gapProblem, {});
      await this.backUp();
    } else {
      this.#archivedAtMs = startedAtMs;
      leader.count("archive", "success");
    }
    await this.#series.update(series, { archiveProblem: undefined });
  }

  /** Checks that the newest state can be restored. If not, records why, which raises the alarm. */
  async check(isRequested: boolean): Promise<void> {
    // A failure is recorded in the status.
    if (isRequested && this.#mayHaveGap) await Promise.allSettled([this.archive(false)]);
    const queue = this.#queueOf("check");
    const run = () => this.#attempt("check", () => this.#checkFiles(isRequested));
    // A check continues after its client has timed out. On a slow destination, unshared requests would pile up.
    return isRequested ? queue.runShared(run) : queue.run(run);
  }

  async #checkFiles(isRequested: boolean): Promise<void> {
    const { leader } = this;
    const { series: archivedSeries, index: archivedIndex = 0 } = this.archiver ?? {};
    const { series, backups, problems, leftovers } = await this.#series.survey();
    await leader.rememberReplaced(recipientsIn(backups));
    const segments = await this.#series.segments(series);
    const progress = leader.progress()!;
    if (segments === undefined || progress.series !== series) return;
    if (progress.newest !== undefined) await this.#series.requireDestination();
    if (progress.newest !== undefined && lossOf(progress) === undefined) {
      const { name } = progress.newest;
      const reachedIndex = archivedSeries === series ? archivedIndex : 0;
      const files = { backups, segments, orphans: orphansOf(leftovers) };
      const problem = await this.#checker.findLoss(name, files, reachedIndex, isRequested);
      if (problem === undefined) {
        // Throws if the damaged manifest of another backup makes a restore refuse. A new backup would not fix that.
        if (problems.length > 0)
          planRestore(this.catalog.store.destination, { backups, segments, problems }, {});
      } else {
        // Files also seem to be missing if the folder was unmounted during the check.
        await this.#series.requireFolder();
        await this.#series.update(series, { lost: { name, problem } });
        leader.report(
          "warn",
          "the latest state cannot be restored from the existing backups: taking a new backup",
          { problem },
        );
      }
    }
    this.#hasCopiedSeries = (await this.#series.copiedSeries()).length > 0;
    const branches = await this.#series.branches(series);
    this.#checkedAtMs = leader.monotonicMs();
    // The destination works again, so the other work need not wait.
    if (progress.checkProblem !== undefined) this.#backoffs.clear();
    await this.#series.update(series, {
      checkProblem: undefined,
      branches: branches[0] === undefined ? undefined : branches,
    });
  }

  /** True until this leader has found the end of the archive, and until it has passed the last restore. */
  get #mayHaveGap(): boolean {
    const { index = -1, hasCaughtUp = false } = this.archiver ?? {};
    return !hasCaughtUp || index < this.leader.lastRestoreIndex();
  }

  #due(progress: Progress): number | undefined {
    const nowMs = this.leader.wallMs();
    const atMs = dueAtMs(this.schedule, progress, nowMs);
    return atMs <= nowMs ? atMs : undefined;
  }

  #needsBackup(progress: Progress): boolean {
    const facts = {
      predatesReset: this.#series.predatesReset,
      hasCopiedSeries: this.#hasCopiedSeries,
      isStandby: this.leader.state.standby.active !== undefined,
      recipients: this.leader.recipients(),
      recipientChanges: this.leader.recipientChanges(),
    };
    return needsNewBase(progress, facts) || isBackupOwed(progress, this.#due(progress));
  }

  async #runDue(): Promise<void> {
    // Check again whether a backup is due. A new leader may not yet have applied the entry in which the previous leader
    // recorded its last backup.
    if (!this.#needsBackup(await this.#series.confirmedProgress())) return;
    // Complete the old series first. If it grew after the new one has started, it would count as a branch.
    if (this.#series.predatesReset) await Promise.allSettled([this.archive(false)]);
    const survey = await this.#series.survey();
    await this.#take(survey, this.#due(this.leader.progress()!));
  }

  /** Stores a backup, records it, and applies the retention policy. Starts again if the series is replaced meanwhile. */
  async #take(before: OwnedSeries, dueMs: number | undefined): Promise<Backup> {
    const { leader } = this;
    const { series, mountPoint } = before;
    if ((await this.#series.segments(series)) === undefined) return this.#takeInNextSeries();
    await this.#series.requireDestination();
    await leader.rememberReplaced(recipientsIn(before.backups));
    const removals = planRemovals(before.leftovers, before.claims, this.#progress.newest?.name);
    const leftoverProblem = await this.#removeIncomplete(removals.beforeUpload);

    const run: RunFacts = {
      dueMs,
      startedAtMs: leader.wallMs(),
      hasLoss: this.#progress.lost !== undefined,
      isStandby: leader.state.standby.active !== undefined,
    };
    const adopted = backupToAdopt(before.backups, run);
    await leader.confirm();
    const backup = adopted ?? (await this.#upload(before, dueMs));
    const orphanProblem = await this.#removeIncomplete(removals.afterUpload);

    const { lost, newest: previous } = this.#progress;
    // A loss during the upload may include the log after this backup.
    if (lost !== undefined) this.#checkedAtMs = -Infinity;
    const after = await this.#series.survey(backup.name);
    const segments = after.series === series ? await this.#series.segments(series) : undefined;
    if (segments === undefined) return this.#takeInNextSeries();
    // The backup is recorded before retention runs. Otherwise the record could name a backup that was removed.
    await this.#series.update(series, {
      ...completedRun(backup, run, adopted !== undefined),
      mountPoint,
      oldIdentityBackups: undefined,
      lost: undefined,
      backupProblem: undefined,
      ...this.#problemWith(after, segments),
    });

    let removed: readonly string[] = [];
    const pruneProblem = await this.#cleanUp("old backups", async () => {
      // A damaged backup must not take the place of a good one.
      const good = after.backups.filter(({ name }) => name !== lost?.name);
      removed = await this.catalog.prune(good, segments, this.schedule.keep);
      if (removed.length > 0) leader.report("info", "old backups removed", { backups: removed });
    });
    const retained = after.backups.filter(({ name }) => !removed.includes(name));
    const inherited = await this.#ancestorBackups().catch(() => undefined);
    await this.#series.update(series, {
      cleanupProblem: pruneProblem ?? leftoverProblem ?? orphanProblem,
      ...countOtherEncryption(backup.encryption?.recipients, retained, inherited),
    });
    this.#reportStored(backup, previous);
    return backup;
  }

  async #takeInNextSeries(): Promise<Backup> {
    return this.#take(await this.#series.survey(), this.#due(this.leader.progress()!));
  }

  /** The current record, which may change during any `await`. It is empty if the destination has none. */
  get #progress(): Partial<Progress> {
    return this.leader.progress() ?? {};
  }

  #removeIncomplete(files: readonly string[]): Promise<string | undefined> {
    return this.#cleanUp("incomplete backups", () => this.catalog.remove(files));
  }

  #reportStored({ name, revision, bytes, tookMs, encryption }: Backup, previous: Progress["newest"]): void {
    const { leader } = this;
    const recipients = encryption?.recipients;
    const wasEncrypted = previous?.recipients !== undefined;
    if (wasEncrypted && recipients === undefined)
      leader.report("warn", "backups are no longer encrypted: the recipients were removed", { backup: name });
    leader.count("backup", "success");
    leader.report("info", "backup stored and verified", {
      backup: name,
      revision,
      bytes,
      tookMs,
      verification: verificationOf(recipients),
    });
  }

  /** Retention does not remove the backups of earlier series, so they keep needing their identities. */
  async #ancestorBackups(): Promise<Backup[]> {
    const earlier = this.#progress.ancestors?.map(({ series }) => series) ?? [];
    if (earlier.length === 0) return [];
    return (await this.catalog.contents()).backups.filter(({ series }) => earlier.includes(series));
  }

  /** A new backup does not end the alarm if other files still make a restore refuse. The next check examines them. */
  #problemWith(survey: OwnedSeries, segments: readonly Segment[]): Pick<Progress, "checkProblem"> {
    try {
      const contents = { ...survey, segments, orphans: orphansOf(survey.leftovers) };
      planRestore(this.catalog.store.destination, contents, {});
      return {};
    } catch (error) {
      this.#checkedAtMs = -Infinity;
      return { checkProblem: messageOf(error) };
    }
  }

  async #upload({ series, claims }: OwnedSeries, dueMs: number | undefined): Promise<Backup> {
    const { leader } = this;
    const progress: ReportProgress = (done, total) => void (this.running = { done, total });
    progress(0, 0);
    try {
      const { ancestors: known = [], newest } = this.#progress;
      const parents = newest === undefined ? await withLeases(known, this.catalog.store) : known;
      const earlier = [...parents, ...(await this.#series.copiedSeries())];
      const ancestors = await withEnds(mergeAncestors(earlier), this.catalog);
      this.#hasCopiedSeries = false;
      if (this.#progress.newest === undefined) {
        const found = lastRecipientsIn(await this.#ancestorBackups(), ancestors);
        const restored = leader.state.lineage?.lastRecipients;
        if (restored) await leader.inheritRecipients(restored, true);
        // Anyone who can write a manifest could otherwise make themselves the only recipient of later backups.
        if (found) await leader.inheritRecipients(found, false);
        // Without a lease, a recovery from this backup could not tell whether this cluster is lost.
        await renewLease(leader, this.catalog.store, series, renewalMsOf(this.schedule));
      }
      const lineage = ancestors.length > 0 && { ancestors };
      const run = { series, ...lineage, ...(dueMs !== undefined && { dueAtMs: dueMs }) };
      return await uploadBackup(leader, this.catalog.store, run, progress, async (claim) => {
        await this.#series.update(series, { claims: withClaim(claims, claim), ...lineage });
        if (this.#progress.series !== series || this.#series.predatesReset) throw refuse("recordChanged");
      });
    } finally {
      this.running = undefined;
      await this.#checksDuringUpload.run(async () => {});
    }
  }

  /** Backups continue when files cannot be removed, as in an immutable bucket. Returns the warning in that case. */
  async #cleanUp(what: string, remove: () => Promise<void>): Promise<string | undefined> {
    try {
      await remove();
      return undefined;
    } catch (error) {
      this.leader.report("warn", `cannot remove ${what}`, { error: messageOf(error) });
      return `cannot remove ${what}: ${messageOf(error)}`;
    }
  }

  #queueOf(work: Work): Queue {
    if (work === "check" && this.running !== undefined) return this.#checksDuringUpload;
    return work === "archive" ? this.#archives : this.#backups;
  }

  #queueBackup<Result>(run: () => Promise<Result>): Promise<Result> {
    this.#pendingBackups++;
    return this.#backups.run(() => this.#attempt("backup", run).finally(() => this.#pendingBackups--));
  }

  /** Calls `run`. If it fails, saves the error in the replicated `Progress` record and doubles the backoff. */
  async #attempt<Result>(work: Work, run: () => Promise<Result>): Promise<Result> {
    const { leader } = this;
    try {
      await leader.clockChecked();
      const result = await run();
      this.#backoffs.delete(work);
      if (work !== "archive") this.#confirmedAtMs = leader.monotonicMs();
      return result;
    } catch (error) {
      if (!leader.isCurrent() || isRefusal(error, "recordChanged")) throw error;
      const problem = messageOf(error);
      this.#noteFailure(work, problem);
      // An error of the cluster, such as a slow quorum, says nothing about the destination's files.
      if (work === "check" && error instanceof StoreError) throw error;
      // If the record cannot be saved, the next attempt saves it.
      await Promise.allSettled([this.#series.update(this.#progress.series, { [`${work}Problem`]: problem })]);
      throw error;
    }
  }

  #noteFailure(work: Work, problem: string): void {
    const { leader } = this;
    const failures = this.#backoffs.get(work)?.failures ?? 0;
    const retryInMs = retryDelayMs(work, failures);
    this.#backoffs.set(work, { failures: failures + 1, notBeforeMs: leader.monotonicMs() + retryInMs });
    // The cause of this failure may also prevent a restore, so a check is due immediately.
    if (failures === 0 || work === "check") this.#checkedAtMs = -Infinity;
    if (work !== "check") leader.count(work, "failure");
    leader.report("warn", failureTexts[work], { error: problem, retryInMs });
  }
}
