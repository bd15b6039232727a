/** The service for scheduled backups, used by REST and the console. The backup code is loaded lazily. */
import type { Call } from "../../api/call";
import { BackupError, MissingIdentity } from "../../destination/backup-error";
import type { Site } from "../../backup/copies";
import type { Destinations, Listing } from "../../backup/destinations";
import type { Fetched } from "../../backup/fetch-worker";
import type { DestinationHealth } from "../../backup/health";
import { RecoveryPoints } from "../../backup/recovery-point";
import {
  backupProgressKind,
  backupScheduleKind,
  isPaused,
  lineOf,
  scheduleName,
  storedProgress,
  storedRecipients,
  type StoredSchedule,
  storedSchedule,
} from "../../state/backup-records";
import { endOf, pointText, type RestorePlan, type RestorePoint } from "../../backup/restore-plan";
import {
  BadSchedule,
  checkRecipients,
  checkSchedule,
  type ScheduleInput,
} from "../../config/backups/schedule";
import type { Verification } from "../../backup/verify";
import type { WorkerAccess } from "../../backup/worker-store";
import type { Identity } from "../../base/crypto/age/keys";
import { GrpcCode, messageOf, refuse, StoreError } from "../../base/errors";
import { systemRng } from "../../base/system";
import { shellQuoted } from "../../base/text/shell-words";
import type { ServerOptions } from "../../config/server-options";
import { parseDestination } from "../../destination/destination";
import type { BackupSchedule } from "../../destination/options";
import type { MemberWith } from "../../member/member";
import type { JobContext } from "../jobs";
import { RecordService } from "../records";
import { IdentityError } from "../restore/identities";
import type { FileSource } from "../restore/previews";
import { choiceProblem, lacksChoice, needsChoice } from "./encryption-choice";
import { watchBackupFlags } from "./flag-check";
import type { Flags } from "./flag-conflicts";
import { type Activity, answerAsLeader, askLeader } from "./leader-calls";
import { forcedAtIndexOf, siteOf } from "./origin";
import { pauseIfCopied, resume } from "./progress-writes";
import { type RecentListing, RecentListings } from "./recent-listings";
import { scheduleWrites } from "./schedule-writes";
import type { Scheduler, SchedulerParts } from "./scheduler";
import type { TrialParts } from "./trial-restores";
import { askVoters, type BackupFlags, backupFlagsMethod, sitesIn } from "./voter-flags";

export type { RestorePoint };

export const verifyJobKind = "verify backups";

const progressIntervalMs = 250;
/** How long a stopping server waits for the remaining Raft log to be archived. */
const stopTimeoutMs = 1_500;
/** How long `check` waits. `keelson doctor` gives the whole request 5 s. */
const checkTimeoutMs = 2_500;

const codes: Readonly<Record<BackupError["kind"], GrpcCode>> = {
  invalid: GrpcCode.invalidArgument,
  missing: GrpcCode.notFound,
  damaged: GrpcCode.failedPrecondition,
  unavailable: GrpcCode.unavailable,
};

export type DestinationStatus = DestinationHealth & Pick<Activity, "running" | "archivedUntilMs">;

export interface BackupStatus {
  readonly schedule: BackupSchedule | undefined;
  /** Empty if backups are not encrypted. */
  readonly recipients: readonly string[];
  /** The version of the schedule, which changes with each edit. */
  readonly version: number;
  readonly destinations: readonly DestinationStatus[];
  /** True if the leader did not respond, so that the status may be out of date. */
  readonly isStale?: true;
}

interface FoundPoint extends FileSource {
  readonly fetch: (path: string, job: JobContext) => Promise<Fetched>;
}

export class Backups {
  readonly #records: RecordService;
  readonly #listings: RecentListings;
  readonly #points: RecoveryPoints;
  #destinations: Destinations | undefined;
  #scheduler: Scheduler | undefined;
  #site: Site | undefined;

  constructor(
    private readonly parts: Omit<SchedulerParts, "rng" | "askSites" | "pin"> &
      TrialParts & { readonly member: MemberWith<"conditions"> },
    private readonly options: Pick<ServerOptions, "backupRecipients" | "s3"> &
      Partial<Pick<ServerOptions, "restoreIdentityFile" | "standby" | "encryption">> &
      Flags & {
        /** The destinations whose backups would keep this member from starting empty. */
        readonly guarded?: () => readonly string[];
        /** Resolves when the member's setup file and backup flags are in effect, or are known to wait. */
        readonly settled: Promise<unknown>;
      },
  ) {
    const { member, log } = parts;
    this.#records = new RecordService(member);
    this.#points = new RecoveryPoints(member, (timeMs) => member.state.standby.completeUntilMs(timeMs));
    this.#listings = new RecentListings((destination) => this.list(destination), member);
    let version = 0;
    const follow = (): void => {
      if (version === this.#version) return;
      version = this.#version;
      this.#loadScheduler().then(
        (scheduler) => scheduler.tick(),
        (error: unknown) => log.error("cannot run the backup schedule", { error: messageOf(error) }),
      );
    };
    member.calls.answerLazily(backupFlagsMethod, () => this.#ownFlags());
    // A restored cluster inherits the old cluster's schedule, which must not run if the file or the flags replace it.
    answerAsLeader(member, async (ask, only) => {
      if (ask !== "activity") await options.settled;
      return (await this.#loadScheduler()).answer(ask, only);
    });
    void options.settled.then(() => {
      this.#records.onChange(follow);
      follow();
    });
  }

  /** The backup status from local state, without asking the leader. */
  local(activity = this.#scheduler?.activity() ?? []): BackupStatus {
    this.#points.note(activity);
    return {
      schedule: this.#stored?.schedule,
      recipients: this.recipients,
      version: this.#version,
      destinations: this.#points.health(this.parts.member.state.namedRecords).map((health) => ({
        ...health,
        ...(this.#isUnguarded(health.destination) && { isUnguarded: true }),
        ...activity.find(({ destination }) => destination === health.destination),
      })),
    };
  }

  /**
   * The backup status, with the leader's running backups. Falls back to local state if the leader does not
   * answer.
   */
  async status(): Promise<BackupStatus> {
    if (this.#stored?.schedule === undefined) return this.local();
    const activity = await askLeader(this.parts.member, "activity").catch(() => undefined);
    return { ...this.local(activity ?? []), ...(activity === undefined && { isStale: true }) };
  }

  /**
   * Has the leader check each destination now. The results then show in the status. Returns false if some check did not
   * finish in time. A check downloads files, so other users than root get the result of the last periodic one.
   */
  async check({ caller }: Call): Promise<boolean> {
    return this.parts.member.state.auth.refusalOfRoot(caller) !== undefined || this.checkNow();
  }

  /** Like {@link check}, for a caller whose permission has been checked. */
  async checkNow(timeoutMs = checkTimeoutMs): Promise<boolean> {
    const { member } = this.parts;
    if (this.#stored?.schedule === undefined) return true;
    return Promise.race([this.#checkAll().catch(() => false), member.pause(timeoutMs).then(() => false)]);
  }

  /**
   * Has the leader check all destinations. Returns false if a check has failed but the stored status does not show
   * that.
   */
  async #checkAll(): Promise<boolean> {
    const { member } = this.parts;
    const checks = await askLeader(member, "check");
    await member.linearizable();
    return this.local().destinations.every(({ destination, problem }) => {
      const check = checks.find((one) => one.destination === destination);
      return problem !== undefined || (check !== undefined && check.error === undefined);
    });
  }

  /** Reads the schedule with a linearizable read. */
  async schedule(): Promise<BackupSchedule | undefined> {
    await this.parts.member.linearizable();
    return this.#stored?.schedule;
  }

  /**
   * Stores the schedule after testing that each new destination is usable. With `ifVersion`, the stored
   * schedule must still have that version. Without `input.recipients`, the recipients stay as they are.
   * Backups to the schedule's destinations resume if they were paused.
   * @throws {BadSchedule}
   */
  async setSchedule(
    input: ScheduleInput & { readonly recipients?: readonly string[] | undefined },
    ifVersion: number | undefined,
    call: Call,
  ): Promise<{ readonly schedule: BackupSchedule; readonly warnings: string[] }> {
    const { member } = this.parts;
    const schedule = checkSchedule(input, await this.schedule());
    const recipients = input.recipients && checkRecipients(input.recipients);
    if (recipients === undefined && this.needsEncryptionChoice)
      throw new BadSchedule("recipients", choiceProblem("them (--recipient)", "to [] (--no-encryption)"));
    await this.probe(schedule);
    await this.#store({ schedule, ...(recipients && { recipients }) }, call, ifVersion);
    // Otherwise the leader of a copy that has just started would pause the backups afterward.
    await pauseIfCopied(member, systemRng, sitesIn(await askVoters(member)));
    await resume(member, systemRng, schedule.to);
    return { schedule, warnings: await this.emptyStartWarnings(schedule.to) };
  }

  /** The schedule is lost with the members' data, so only their flags can lead them to the backups. */
  async emptyStartWarnings(to: readonly string[]): Promise<string[]> {
    if (to.length === 0 || !to.every((one) => this.#isUnguarded(one))) return [];
    const voters = await askVoters(this.parts.member);
    if (voters.some(({ flags }) => flags?.guarded?.some((one) => to.includes(one)))) return [];
    const flag = `--prevent-empty-start=${shellQuoted(to[0]!)}`;
    return [
      `After a total loss, the members would start empty beside these backups. Start each of them with ${flag}.`,
    ];
  }

  /** Tests each destination that is not in the stored schedule. @throws {BadSchedule} */
  async probe(schedule: BackupSchedule): Promise<void> {
    const known = (await this.schedule())?.to ?? [];
    const destinations = await this.#loadDestinations();
    try {
      await Promise.all(schedule.to.filter((to) => !known.includes(to)).map((to) => destinations.probe(to)));
    } catch (error) {
      throw error instanceof BackupError ? new BadSchedule("to", error.message) : error;
    }
  }

  /** Removes the schedule. Existing backups are kept. */
  async removeSchedule(call: Call): Promise<void> {
    if ((await this.schedule()) !== undefined) await this.#store({ schedule: undefined }, call);
  }

  /** Asks the leader to back up to each destination now. Canceling the job does not stop the backups. */
  async backUp(job: JobContext): Promise<{ backups: Activity[] }> {
    const { member } = this.parts;
    const { term } = member.view;
    const asked = askLeader(member, "back-up");
    for (;;) {
      const backups = await Promise.race([asked, member.pause(progressIntervalMs)]);
      if (backups !== undefined) {
        const errors = backups.flatMap(({ error }) => error ?? []);
        if (errors.length > 0) throw new StoreError(GrpcCode.unavailable, errors.join("; "));
        if (backups.length === 0)
          throw new StoreError(GrpcCode.failedPrecondition, "no backups are scheduled");
        await member.linearizable();
        return { backups };
      }
      if (job.canceled) throw refuse("canceled");
      if (member.view.term !== term) throw refuse("leaderChanged");
      const running = (await this.status()).destinations.findLast((one) => one.running)?.running;
      if (running !== undefined) job.progress(running.done, running.total);
    }
  }

  /**
   * Lists the backups at a destination. The destination need not be in the schedule, so a new cluster can find an old
   * cluster's backups. If the newest backup is missing, the leader checks the destination, so that the status does not
   * contradict the list.
   */
  async list(given: string): Promise<Listing> {
    const destination = await this.#normalized(given);
    const { newest } = this.local().destinations.find((one) => one.destination === destination) ?? {};
    const listing = this.#using((destinations) => destinations.list(destination));
    const isMissing = await listing.then(
      ({ backups }) => !backups.some(({ name }) => name === newest?.name),
      (error: unknown) => error instanceof StoreError && error.code === GrpcCode.notFound,
    );
    if (newest !== undefined && isMissing) await this.checkNow();
    return listing;
  }

  /** Like {@link list}, but cached until the destination's status changes. See {@link RecentListings.get}. */
  recentList(status: DestinationStatus, waitMs?: number): Promise<RecentListing> {
    const { destination, newest, problem } = status;
    return this.#listings.get(destination, `${newest?.name} ${problem}`, waitMs);
  }

  /** The series that this cluster writes to a destination, if any. */
  seriesAt(destination: string): string | undefined {
    const progress = storedProgress(this.parts.member.state.namedRecords, destination);
    return isPaused(progress) ? undefined : progress?.series;
  }

  /** That series and its ancestors, nearest first. Empty if this cluster writes none there. */
  seriesLineAt(destination: string): string[] {
    const own = storedProgress(this.parts.member.state.namedRecords, destination);
    return own === undefined ? [] : lineOf(own).map(({ series }) => series);
  }

  /**
   * Looks up a restore point, after trying to archive the newest log entries. The result's `fetch` function writes the
   * state at that point to a file for a preview. Rejects if the point cannot be restored.
   */
  async find(given: string, point: RestorePoint, identities: readonly Identity[] = []): Promise<FoundPoint> {
    const { member } = this.parts;
    const destination = await this.#normalized(given);
    const plan = await this.#using(async (destinations) => {
      const original = await this.#originalOf(destinations, destination);
      const isCopy = original !== destination && !(await this.#isLink(destinations, destination, original));
      // A copy must stay usable while its original fails or hangs.
      if (isCopy && point.name === undefined)
        await Promise.any([askLeader(member, "archive", original), member.pause(member.requestTimeoutMs)]);
      const found = await this.#plan(destinations, isCopy ? destination : original, point);
      if ((point.series ?? point.name) === undefined) this.#requireOwn(original, found);
      const { requireIdentity } = await import("../../backup/encryption");
      requireIdentity({ destination, identities }, found.backup);
      return found;
    });
    const destinations = await this.#loadDestinations();
    const { series } = plan.backup;
    const isOther = point.name === undefined && series !== this.seriesAt(destination);
    return {
      label: `${destination}, ${pointText(point)}${isOther ? ` of series ${series}` : ""}`,
      origin: { kind: "backup", destination, point, needsIdentity: identities.length > 0 },
      fetch: (path, job) =>
        destinations.fetch(
          {
            destination,
            plan,
            identities,
            path,
            compression: member.options.compression !== false,
            dataKeys: member.storage.encryption.keys.shared,
            checkpointBytes: member.storage.housekeeping.checkpointBytes,
          },
          job,
        ),
    };
  }

  /**
   * Prepares a search through a destination in a Worker, after trying to archive the newest log entries. `ownSeries` are
   * this cluster's series and its ancestors, and is empty if it has none there.
   */
  async prepareSearch(
    given: string,
    identities: readonly Identity[],
  ): Promise<{ readonly access: WorkerAccess; readonly ownSeries: readonly string[] }> {
    const { member } = this.parts;
    const destination = await this.#normalized(given);
    const original = await this.#using((destinations) => this.#originalOf(destinations, destination));
    const ownSeries = this.seriesLineAt(original);
    if (ownSeries.length > 0)
      await Promise.any([askLeader(member, "archive", original), member.pause(member.requestTimeoutMs)]);
    const { encryption, housekeeping } = member.storage;
    const [dataKeys, { checkpointBytes }] = [encryption.keys.shared, housekeeping];
    return {
      access: { destination, s3: this.options.s3, identities, dataKeys, checkpointBytes },
      ownSeries,
    };
  }

  /** The form in which the schedule and the records name a destination. */
  #normalized(given: string): Promise<string> {
    return this.#using(async () => parseDestination(given).text);
  }

  /** The scheduled destination that `destination` is a link to or a copy of. Otherwise, `destination` itself. */
  async #originalOf(destinations: Destinations, destination: string): Promise<string> {
    const scheduled = this.#stored?.schedule?.to ?? [];
    if (scheduled.length === 0 || scheduled.includes(destination)) return destination;
    const present = await destinations.catalog(destination).presentSeries();
    return scheduled.find((to) => present.has(this.seriesAt(to) ?? "")) ?? destination;
  }

  /** `path` has just been listed, so an `original` that fails or hangs is another folder. */
  #isLink(destinations: Destinations, path: string, original: string): Promise<boolean | void> {
    const { member } = this.parts;
    const inodes = Promise.all(
      [path, original].map(async (one) => destinations.catalog(one).store.inode?.()),
    );
    const isSame = inodes.then(([a, b]) => a !== undefined && a === b);
    return Promise.race([isSame.catch(() => false), member.pause(member.requestTimeoutMs)]);
  }

  /** At a shared destination, another cluster's series may be the only one that covers a point. */
  #requireOwn(destination: string, { backup, point }: RestorePlan): void {
    const own = storedProgress(this.parts.member.state.namedRecords, destination);
    if (own?.newest === undefined || lineOf(own).some(({ series }) => series === backup.series)) return;
    throw new BackupError("missing", {
      problem: `cannot restore ${pointText(point)} from this cluster's backups in ${destination}`,
      advice: ["to restore another cluster's data, pass ", { flag: "series" }, ` ${backup.series}`],
    });
  }

  /**
   * Restores the newest point of a destination into a temporary folder of the data directory, in a Worker. `series`
   * defaults to this cluster's. Damage is part of the result. Rejects if the destination cannot be read.
   */
  verify(
    given: string,
    series: string | undefined,
    job: JobContext,
    identities: readonly Identity[] = [],
  ): Promise<Verification> {
    const { member } = this.parts;
    return this.#using(async (destinations) => {
      const { Verifier } = await import("./verifier");
      const destination = parseDestination(given).text;
      const isScheduled = this.#stored?.schedule?.to.includes(destination) === true;
      // If archiving fails, what the destination has is verified. The result says how far that reaches.
      if (isScheduled) await Promise.allSettled([askLeader(member, "archive", destination)]);
      const own = isScheduled ? this.seriesAt(destination) : undefined;
      const order = { destination, series: series ?? own, identities, isBackground: false };
      return new Verifier(member, destinations).verify(order, job);
    });
  }

  /**
   * Asks the leader to archive the newest writes, and then plans the restore. If archiving fails, for example without a
   * leader, the archive may lack writes. Restoring the newest state is then refused, but the user can still restore to
   * an explicit revision or time.
   */
  async #plan(destinations: Destinations, destination: string, point: RestorePoint): Promise<RestorePlan> {
    const { member } = this.parts;
    const schedule = this.#stored?.schedule;
    if (point.name !== undefined || !schedule?.to.includes(destination) || schedule.logInterval === "off")
      return destinations.plan(destination, point);
    const { revision } = member.state;
    const failure = await askLeader(member, "archive", destination).then(
      (all) => all.find((one) => one.destination === destination)?.error,
      messageOf,
    );
    const problem =
      failure === undefined
        ? "the latest writes are not archived yet"
        : `the latest writes could not be archived (${failure})`;
    const plan = await destinations.plan(destination, point).catch((error: unknown) => {
      if (failure === undefined || !(error instanceof BackupError) || error.kind !== "missing") throw error;
      throw new BackupError("missing", `${problem}; ${error.message}`);
    });
    const wantsNewest = point.revision === undefined && point.timeMs === undefined;
    const isOwn = plan.backup.series === this.seriesAt(destination);
    const end = endOf(plan);
    // The archive can lack the newest writes even if the leader reported no failure, so compare the revisions too. This
    // happens after a gap in the archive: a new backup is then needed, and the leader answers before that backup is
    // done.
    if (wantsNewest && isOwn && (failure !== undefined || end.revision < revision)) {
      throw new StoreError(
        GrpcCode.failedPrecondition,
        `${problem}; try again, or restore to ${end.time}, the latest point in ${destination}`,
      );
    }
    return plan;
  }

  /** Asks the leader to archive all entries that this member has applied. Returns the reason if that is not confirmed. */
  async archiveNow(): Promise<string | undefined> {
    const { member } = this.parts;
    const schedule = this.#stored?.schedule;
    if (schedule === undefined) return "no backups are scheduled";
    if (schedule.logInterval === "off") return 'the log is not archived; run "keelson backup now"';
    const late = member.pause(checkTimeoutMs).then(() => "archiving the log has not finished");
    return Promise.race([this.#archiveUpTo(member.state.appliedIndex).catch(messageOf), late]);
  }

  async #archiveUpTo(index: number): Promise<string | undefined> {
    const { member } = this.parts;
    const failure = (await askLeader(member, "archive")).find(({ error }) => error !== undefined);
    if (failure !== undefined) return failure.error;
    // The archived log is of no use if the backup or a segment before it has been lost.
    if (!(await this.#checkAll())) return "the backup destinations could not be checked";
    const activity = await askLeader(member, "activity");
    for (const { destination, newest, problem } of this.local().destinations) {
      const { archivedIndex = 0 } = activity.find((one) => one.destination === destination) ?? {};
      if (problem !== undefined) return problem;
      if (newest === undefined || archivedIndex < index) return `a backup to ${destination} has not finished`;
    }
    return undefined;
  }

  /**
   * On the leader, archives the rest of the log before the member stops. It also records the voters' sites, because
   * this member may be the last one that has not moved.
   */
  async stop(): Promise<void> {
    if (this.#scheduler === undefined) return;
    const done = Promise.allSettled([this.#scheduler.answer("archive"), this.#scheduler.recordSites()]);
    await Promise.race([done, this.parts.member.pause(stopTimeoutMs)]);
  }

  get recipients(): readonly string[] {
    return storedRecipients(this.parts.member.state.namedRecords);
  }

  /** Whether a schedule would be refused without recipients or an empty list of them. */
  get needsEncryptionChoice(): boolean {
    return needsChoice(this.options) && lacksChoice(this.parts.member.state.namedRecords);
  }

  get #guarded(): string[] {
    const { guarded, restoreFrom } = this.options;
    return (guarded?.() ?? []).concat(restoreFrom?.destination ?? []);
  }

  #isUnguarded(destination: string): boolean {
    const { preventEmptyStart, standby } = this.options;
    return preventEmptyStart?.length !== 0 && standby === undefined && !this.#guarded.includes(destination);
  }

  async #ownFlags(): Promise<BackupFlags> {
    const site = (this.#site ??= await siteOf(this.parts.member.options.dataDirectory));
    return { isSuspended: false, site, guarded: this.#guarded };
  }

  get #stored(): StoredSchedule | undefined {
    return storedSchedule(this.parts.member.state.namedRecords);
  }

  get #version(): number {
    return this.parts.member.state.namedRecords.versionOf(backupScheduleKind, scheduleName);
  }

  async #store(
    change: Partial<StoredSchedule>,
    call: Pick<Call, "caller">,
    // The whole record is replaced, so an unconditional write could drop recipients that were set meanwhile.
    ifVersion = this.#version,
  ): Promise<void> {
    const { member } = this.parts;
    const { stored, restarts } = scheduleWrites(member.state.namedRecords, change, member.logTimeMs());
    for (const { name, value, version } of restarts)
      await this.#records.put(backupProgressKind, name, value, call, version);
    await this.#records.put(backupScheduleKind, scheduleName, stored, call, ifVersion);
  }

  async #using<Result>(work: (destinations: Destinations) => Promise<Result>): Promise<Result> {
    try {
      return await work(await this.#loadDestinations());
    } catch (error) {
      if (error instanceof MissingIdentity) throw new IdentityError(error.problem);
      throw error instanceof BackupError ? new StoreError(codes[error.kind], error.message) : error;
    }
  }

  async #loadDestinations(): Promise<Destinations> {
    const loaded = await import("../../backup/destinations");
    return (this.#destinations ??= new loaded.Destinations(this.options.s3));
  }

  async #loadScheduler(): Promise<Scheduler> {
    if (this.#scheduler !== undefined) return this.#scheduler;
    const { member } = this.parts;
    const [loaded, trials, destinations, forcedAtIndex] = await Promise.all([
      import("./scheduler"),
      import("./trial-restores"),
      this.#loadDestinations(),
      forcedAtIndexOf(member.options.dataDirectory),
    ]);
    if (this.#scheduler !== undefined) return this.#scheduler;
    new trials.TrialRestores(this.parts, destinations, this.options.restoreIdentityFile).start();
    void watchBackupFlags(member, this.options);
    const parts = {
      ...this.parts,
      rng: systemRng,
      forcedAtIndex,
      askSites: async () => sitesIn(await askVoters(member)),
      pin: () => member.storage.snapshots.pin(undefined, "sequential"),
    };
    return (this.#scheduler = new loaded.Scheduler(parts, destinations, this.#points));
  }
}
