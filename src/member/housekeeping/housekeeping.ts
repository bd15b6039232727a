/**
 * Creates, starts and stops the background jobs on a member's database and log. It owns the {@link DatabaseJobs}, which
 * are replaced together with the database.
 */
import { join } from "node:path";
import { attempt } from "../../base/attempt";
import type { EntryCompressor } from "../../base/compression/entry-compressor";
import { GrpcCode, refuse, StoreError } from "../../base/errors";
import type { LogIndex, Term } from "../../base/ids";
import { activeDestinations, type Records, storedSchedule } from "../../state/backup-records";
import type { Uses } from "../parts";
import type { DatabaseImage, DatabaseJobs, GraftOutcome, RowReader, SnapshotFile } from "../../storage/ports";
import type { CancelTimer, ReportProgress } from "../../base/ports";
import { AlarmType } from "../../proto/gen/etcd/rpc_pb";
import type { RestoreEntry } from "../../state/restore/graft";
import type { StateMachine } from "../../state/state-machine";
import { isDiskFull } from "../../storage/disk-full";
import { DatabaseFullError, DatabaseJobError } from "../../storage/jobs/job-thread";
import type { DurableLog } from "../../storage/wal/types";
import { scratchName } from "../data-directory";
import type { MemberOptions } from "../options";
import type { SpaceGuard } from "../space/space-guard";
import { WriteDelay } from "../write-delay";
import {
  type CompactingMember,
  type CompactionTarget,
  compactionTargetOf,
  startAutoCompaction,
} from "./auto-compaction";
import { Checkpoints } from "./checkpoints";
import { CommitRetries } from "./commit-retries";
import { Commits } from "./commits";
import { Compaction } from "./compaction";
import { CompressionBudget } from "./compression-budget";
import { RowConversion } from "./conversion";
import { Defragmentation } from "./defragmentation";
import { FreePages } from "./free-pages";
import { diskIsFull } from "./pause";
import { WritePace } from "./write-pace";

/** What housekeeping needs from its member. */
interface HousekeepingHost extends CompactingMember {
  readonly state: StateMachine;
  readonly options: MemberOptions;
  readonly space: Pick<SpaceGuard, "isShort" | "hasSpareBytes" | "disks" | "usedBytes" | "measureDatabase">;
}

interface HousekeepingParts extends Uses<"ports" | "report" | "fatal"> {
  readonly scheduler: { readonly isFlooded: boolean };
  readonly member: HousekeepingHost;
  readonly log: DurableLog;
  /** Bytes written to the Raft log since the member started. Used to estimate how much SQLite has written. */
  readonly loggedBytes: () => number;
  readonly compressor: EntryCompressor;
  readonly jobs: DatabaseJobs;
  /** The log keeps all entries after this index, because a follower that installs a snapshot needs them. */
  readonly keepFrom: () => LogIndex | undefined;
  /** Called when entries may be applied again. */
  readonly wake: () => void;
  readonly logTruncated: (index: LogIndex, term: Term | undefined) => void;
}

const nearQuotaShare = 0.8;

export class Housekeeping {
  readonly checkpoints: Checkpoints;
  readonly compaction: Compaction;
  /** Undefined if automatic compaction is disabled. */
  autoCompaction: CompactionTarget | undefined;
  readonly compressionBudget: CompressionBudget;
  readonly conversion: RowConversion;
  readonly defragmentation: Defragmentation;
  /** The last entry that is known to be archived at every backup destination. */
  archivedIndex: LogIndex = 0;
  readonly #retries: CommitRetries;
  readonly #commits: Commits;
  readonly #freePages: FreePages;
  #jobs: DatabaseJobs;
  #wantedLogStart: LogIndex | undefined;
  #stopped = false;
  #stopAutoCompaction: CancelTimer | undefined;

  constructor(private readonly parts: HousekeepingParts) {
    const { member, ports, wake, report } = parts;
    const { state, options } = member;
    const { clock } = ports;
    const shared = { state, options, clock, jobs: () => this.#jobs, wake, report };
    this.#jobs = parts.jobs;
    this.#retries = new CommitRetries({
      ...shared,
      ports,
      diskIsFull: () => isDiskFull(ports.disk, join(options.dataDirectory, scratchName)),
      defer: (work) => clock.defer(() => this.#run(work)),
    });
    const checkpoints = new Checkpoints({
      ...shared,
      isDiskTight: () => member.space.isShort || !member.space.hasSpareBytes(),
      scheduler: parts.scheduler,
      loggedBytes: parts.loggedBytes,
      truncateLog: (coveredIndex) => this.#truncateLog(coveredIndex),
      warn: (message, fields) => report("warn", message, fields),
      fatal: parts.fatal,
    });
    const commits = new Commits({
      ...shared,
      retries: this.#retries,
      committed: () => {
        member.space.measureDatabase();
        checkpoints.committed();
        this.conversion.startIfPending();
      },
      run: (work) => this.#run(work),
    });
    this.checkpoints = checkpoints;
    this.#commits = commits;
    const isNearQuota = () =>
      options.quotaBytes >= 0 && member.space.usedBytes >= nearQuotaShare * options.quotaBytes;
    const paced = () => {
      const delay = new WriteDelay({
        clock,
        lastIndex: () => parts.log.lastIndex,
        appliedIndex: () => state.appliedIndex,
      });
      const pace = new WritePace({ state, clock, commits, checkpoints, delay, isNearQuota });
      return {
        ...shared,
        pace,
        isSpaceShort: () => member.space.isShort || state.cluster.isRaised(AlarmType.NOSPACE),
      };
    };
    this.defragmentation = new Defragmentation(paced());
    this.#freePages = new FreePages({
      ...shared,
      space: () => member.space,
      defragmentation: this.defragmentation,
    });
    this.compaction = new Compaction({
      ...paced(),
      usedBytes: () => member.space.usedBytes,
      finished: () => this.#freePages.check(),
    });
    this.compressionBudget = new CompressionBudget({
      ...shared,
      compressor: parts.compressor,
      lastIndex: () => parts.log.lastIndex,
      loggedBytes: parts.loggedBytes,
      logSizeBytes: () => parts.log.sizeBytes,
      hasSpareBytes: (bytes) => member.space.hasSpareBytes(bytes),
    });
    this.conversion = new RowConversion({
      ...shared,
      commits,
      checkpoints,
      space: () => member.space,
      freedPages: () => this.defragmentation.runInBackground(),
    });
  }

  start(): void {
    const { member, ports, report } = this.parts;
    this.#everySecond(() => this.checkpoints.tick());
    this.#everySecond(() => this.#commits.tick());
    this.#everySecond(() => this.#run(() => this.#freePages.check()));
    this.#everySecond(() => this.conversion.startIfPending());
    this.conversion.startIfPending();
    this.compaction.startIfPending();
    // A moment is a named revision whose key versions survive compaction. Once a moment is deleted, compaction must run
    // again to remove those versions. Moments are stored as named records, so this listener sees the deletion.
    member.state.onRecordChange(() => this.compaction.startIfPending());
    const { autoCompaction } = member.options;
    if (autoCompaction === undefined) return;
    this.autoCompaction = compactionTargetOf(member, report);
    this.#stopAutoCompaction = startAutoCompaction(autoCompaction, ports.clock, this.autoCompaction);
  }

  /** True while applying entries is paused because the disk is too full to commit the database. */
  get waitsForSpace(): boolean {
    return this.#retries.areFull;
  }

  /** True while no entry may be applied, see {@link Commits.holding}. */
  get holding(): boolean {
    return this.#commits.holding;
  }

  /** How much the database file may grow when the next checkpoint copies SQLite's WAL into it. */
  get checkpointBytes(): number {
    return this.#jobs.coveredIndex < this.parts.member.state.journal.flushedIndex ? this.#jobs.walBytes : 0;
  }

  /** Called when entries were applied. */
  applied(): void {
    this.#commits.applied();
  }

  /**
   * Opens a point-in-time view of the database file without copying it, see {@link DatabaseJobs.holdImage}. The
   * caller must close it.
   */
  async holdImage(behindAllowed = false): Promise<DatabaseImage> {
    const { fatal } = this.parts;
    const jobs = this.#jobs;
    try {
      return await jobs.holdImage(behindAllowed);
    } catch (error) {
      if (jobs.isBroken) fatal(error);
      if (this.#stopped) throw refuse("stopped");
      if (error instanceof DatabaseFullError) {
        throw new StoreError(
          GrpcCode.resourceExhausted,
          `not enough disk space for a snapshot: ${error.message}`,
        );
      }
      // An error other than DatabaseJobError means that a commit failed and its transaction is lost. The
      // process must end and apply the log again.
      if (!(error instanceof DatabaseJobError)) fatal(error);
      throw error;
    }
  }

  /** See {@link DatabaseJobs.completeCheckpoint}. */
  completeCheckpoint(): Promise<void> {
    return this.#committing((jobs) => jobs.completeCheckpoint());
  }

  /** See {@link DatabaseJobs.eraseUnusedSpace}. */
  eraseUnusedSpace(progress: ReportProgress): Promise<void> {
    return this.#committing((jobs) => jobs.eraseUnusedSpace(progress, () => this.checkpoints.mayPace()));
  }

  /**
   * Runs a job that commits the database. Any error other than a `DatabaseJobError` is fatal, because it means that a
   * transaction was lost.
   */
  async #committing(job: (jobs: DatabaseJobs) => Promise<void>): Promise<void> {
    try {
      await job(this.#jobs);
    } catch (error) {
      if (this.#jobs.isBroken || (!this.#stopped && !(error instanceof DatabaseJobError)))
        this.parts.fatal(error);
      throw error;
    }
  }

  /** Runs `write` as soon as the database may be written, and has it committed. */
  whenWritable(write: () => void): void {
    this.#commits.whenWritable(0, 1, () => {
      write();
      this.#commits.schedule();
    });
  }

  /** The log keeps all entries after this index, because they are not archived yet. */
  get keepForArchive(): LogIndex | undefined {
    const { member, log } = this.parts;
    const holds = holdsLogForArchive(member.state.namedRecords, log.sizeBytes, !member.space.hasSpareBytes());
    return holds ? this.archivedIndex : undefined;
  }

  /** Truncates the log up to `index` soon, without the usual margin for followers that are behind. */
  truncateLogTo(index: LogIndex): void {
    this.#wantedLogStart = index;
    if (index <= this.parts.member.state.appliedIndex) this.checkpoints.requestTruncation();
  }

  /** Why the log cannot be truncated up to `index`. Undefined if that is only a matter of the next checkpoint. */
  whyLogIsKept(index: LogIndex): string | undefined {
    const { member, keepFrom } = this.parts;
    if (member.state.journal.commitRefused) return diskIsFull;
    if ((this.keepForArchive ?? Infinity) < index)
      return "the log has entries that are not archived yet; run keelson backup status";
    if ((keepFrom() ?? Infinity) < index) return "a member that is catching up still needs the log";
    return index > member.state.appliedIndex ? "the log has entries that are not applied yet" : undefined;
  }

  /** Checks a snapshot that was received from another member. */
  examineSnapshotFile(path: string): Promise<SnapshotFile> {
    return this.#jobs.examineSnapshotFile(path);
  }

  /** See {@link DatabaseJobs.coveredIndex}. */
  get coveredIndex(): LogIndex {
    return this.#jobs.coveredIndex;
  }

  openRowReader(): RowReader {
    return this.#jobs.openRowReader();
  }

  /** Builds the state after a restore, see {@link DatabaseJobs.graft}. */
  graft(entry: RestoreEntry, staged: string, to: string): Promise<GraftOutcome> {
    return this.#jobs.graft(entry, staged, to);
  }

  /** Ends all work on the database files. Called before a snapshot replaces the state. */
  async releaseJobs(reason: string): Promise<void> {
    await Promise.all([this.checkpoints.running, this.#jobs.close(reason)]);
  }

  /** Called when a snapshot has replaced the state. Switches the background work to the new database. */
  useJobs(jobs: DatabaseJobs): void {
    this.#jobs = jobs;
    this.compaction.startIfPending();
  }

  /**
   * Removes the entries from the Raft log that neither a restart, a follower nor the archive needs. `coveredIndex` is the
   * last entry that the synced database file contains.
   */
  async #truncateLog(coveredIndex: LogIndex): Promise<void> {
    if (this.#stopped) return;
    const { log, member, keepFrom, logTruncated } = this.parts;
    // The log keeps all entries after each of these indexes.
    const retained = [keepFrom(), this.keepForArchive].filter((at) => at !== undefined);
    // The entries up to this index are removed even if that leaves fewer than `catchupEntries`.
    const wantedStart = this.#wantedLogStart ?? Infinity;
    this.#wantedLogStart = undefined;
    const isWanted = wantedStart <= Math.min(coveredIndex, ...retained);
    const usual = Math.min(coveredIndex - member.options.catchupEntries, ...retained);
    if (usual <= log.firstIndex && !isWanted) return;
    const index = isWanted ? Math.max(usual, wantedStart) : usual;
    const term = log.term(index);
    await log.cut(index);
    logTruncated(index, term);
  }

  #everySecond(work: () => void): void {
    this.parts.ports.clock.after(1_000, () => {
      if (this.#stopped) return;
      work();
      this.#everySecond(work);
    });
  }

  #run(work: () => void): void {
    if (this.#stopped) return;
    try {
      work();
    } catch (error) {
      this.parts.fatal(error);
    }
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    this.#commits.stop();
    this.#stopAutoCompaction?.();
    this.compaction.stop();
    this.defragmentation.stop();
    await Promise.all([this.checkpoints.running, this.#jobs.close()]);
  }
}

/** If the log reaches this size while a backup destination is failing, that destination's archive gets a gap. */
const heldLogBytesMax = 1024 ** 3;

/**
 * Whether the Raft log keeps the entries that are not archived yet. This depends only on stored state, because the log
 * can be truncated before a starting member runs its scheduler.
 */
function holdsLogForArchive(records: Records, logBytes: number, isDiskTight: boolean): boolean {
  if (isDiskTight || logBytes >= heldLogBytesMax) return false;
  // Nothing is archived under a schedule that cannot be read. The backup status reports it.
  const isArchiving = (): boolean =>
    activeDestinations(records).length > 0 && storedSchedule(records)?.schedule?.logInterval !== "off";
  return attempt(isArchiving) ?? false;
}
