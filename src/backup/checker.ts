/** Checks that the destination still has what a restore of the newest state reads: a backup and the log after it. */
import { refuse } from "../base/errors";
import { askAgain } from "../destination/ask-again";
import { BackupError } from "../destination/backup-error";
import { type Catalog, type Contents, parallelRequests } from "./catalog";
import { checkSegment } from "./encryption";
import type { Leader } from "./leader";
import { planRestore, type RestorePlan } from "./restore-plan";
import { checkFile, checkSize } from "../destination/checked";

export const checkIntervalMs = 2 * 60_000;
/**
 * Each check may read about this much of the snapshot and of the log. Downloads cost money, so a larger snapshot is
 * read less often, and a longer log in turns.
 */
const bytesPerCheck = 8 * 1024 ** 2;
const segmentsPerCheck = 100;
/** A check that a user asks for may read this many times more. */
const requestedFactor = 8;
/** Up to this size, the time to read a segment depends on latency rather than bandwidth. */
const smallSegmentBytesMax = 128 * 1024;
const rereadIntervalMsMax = 24 * 3_600_000;

export class Checker {
  #snapshotReadAtMs = -Infinity;
  /** The next check reads the segments from this log index on. */
  #nextIndex = 0;

  constructor(
    private readonly leader: Leader,
    private readonly catalog: Catalog,
  ) {}

  /**
   * Returns what is missing or damaged, which a new backup fixes. Throws if the destination fails. `archivedIndex` is
   * the last entry that was archived before the files were listed.
   */
  async findLoss(
    newest: string,
    files: Omit<Contents, "problems">,
    archivedIndex: number,
    isRequested: boolean,
  ): Promise<string | undefined> {
    const { catalog } = this;
    const { destination } = catalog.store;
    const series = files.backups.find(({ name }) => name === newest)?.series;
    if (series === undefined)
      return `backup ${newest} is missing from ${destination}, or its manifest is damaged`;
    try {
      const plan = await askAgain(catalog.store, `log after ${newest}`, async (isRepeat) => {
        const segments = isRepeat ? await catalog.segments(series) : files.segments;
        const found = planRestore(destination, { ...files, segments, problems: [] }, {});
        if ((found.segments.at(-1)?.lastIndex ?? found.backup.appliedIndex) >= archivedIndex) return found;
        throw new BackupError("missing", `the end of the archived log is missing from ${destination}`);
      });
      const factor = isRequested ? requestedFactor : 1;
      await this.#readBackup(plan, factor);
      await this.#readSegments(plan, factor);
      return undefined;
    } catch (error) {
      if (error instanceof BackupError && error.kind !== "unavailable") return error.message;
      throw error;
    }
  }

  async #readBackup({ backup }: RestorePlan, factor: number): Promise<void> {
    const { leader, catalog } = this;
    await catalog.readManifest(`${backup.name}.json`);
    const intervalMs = Math.min(rereadIntervalMsMax, (backup.bytes / bytesPerCheck) * checkIntervalMs);
    // It was read after its upload. A new leader does not know of any later read.
    const unreadMs = Math.min(
      Math.abs(leader.wallMs() - backup.takenAtMs),
      leader.monotonicMs() - this.#snapshotReadAtMs,
    );
    const path = `${backup.name}.db`;
    if (unreadMs < intervalMs && backup.bytes > factor * bytesPerCheck)
      return checkSize(catalog.store, path, backup.bytes);
    await checkFile(catalog.store, path, backup, () => {
      if (!leader.isCurrent()) throw refuse("leaderChanged");
    });
    this.#snapshotReadAtMs = leader.monotonicMs();
  }

  async #readSegments({ segments }: RestorePlan, factor: number): Promise<void> {
    const from = Math.max(
      0,
      segments.findIndex(({ firstIndex }) => firstIndex >= this.#nextIndex),
    );
    const unread = [...segments.slice(from), ...segments.slice(0, from)].slice(0, factor * segmentsPerCheck);
    let bytes = 0;
    // Sizes are unknown before the download. Concurrent reads start only after small segments, to stay near the limit.
    let wereSmall = false;
    while (unread.length > 0 && bytes < factor * bytesPerCheck) {
      const batch = unread.splice(0, wereSmall ? parallelRequests : 1);
      const sizes: number[] = await Promise.all(batch.map((one) => checkSegment(this.catalog.store, one)));
      bytes += sizes.reduce((sum, size) => sum + size);
      wereSmall = sizes.every((size) => size <= smallSegmentBytesMax);
      this.#nextIndex = batch.at(-1)!.firstIndex + 1;
    }
  }
}
