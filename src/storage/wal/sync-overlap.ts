/**
 * Decides whether the log may start a sync while others are running. That saves a write the wait for the previous sync,
 * but only if the disk serves syncs in parallel. No interface says whether it does, so this class compares durations.
 */

/** The most syncs that run at a time. Each one occupies a thread of the runtime's pool. */
export const syncsMax = 4;
/** On a faster disk, the saved wait is not worth the additional syncs. */
const slowSyncMs = 2;
/** Overlap pauses above this much unsynced data, because fewer, larger syncs give more throughput. */
const unsyncedBytesMax = 128 * 1024;
/** The usual duration is the median of this many syncs that started alone. */
const sampleSize = 16;
/** Without overlap, a write waits for 1.5 syncs on average. An overlapping sync must be clearly faster than that. */
const usefulFactor = 1.35;
/**
 * No overlap once a sync has taken this many times the usual duration: the disk may be hung, and a write could block.
 */
const overdueFactor = 4;
/** A slow overlapping sync adds one to the penalty, and a fast one subtracts one. At this penalty, overlap pauses. */
const penaltyMax = 16;
const blockedWritePenalty = 4;
/** If overlap pauses before this many syncs, the pause is four times as long as the previous one. */
const provenSyncs = 1024;
/** The longest pause, and the longest period of overlap before the usual duration is measured again, in syncs. */
const periodSyncsMax = 16_384;

export class SyncOverlap {
  #sample: number[] = [];
  #usualMs = 0;
  #isSlowDisk = false;
  #penalty = 0;
  /** The number of overlapping syncs since the last pause. */
  #overlapped = 0;
  #pauseSyncs = sampleSize / 4;
  #pauseLeft = 0;

  /** `oldestMs` is the age of the oldest running sync. `unsyncedBytes` includes the frame that waits. */
  allows(oldestMs: number, unsyncedBytes: number): boolean {
    if (unsyncedBytes > unsyncedBytesMax) this.#pauseLeft = Math.max(this.#pauseLeft, sampleSize);
    return this.#isSlowDisk && this.#pauseLeft === 0 && oldestMs <= overdueFactor * this.#usualMs;
  }

  /** Records a sync. `isOverlapping` says that another one was running when it started. */
  synced(durationMs: number, isOverlapping: boolean): void {
    if (isOverlapping) {
      this.#overlapped++;
      return this.#penalize(durationMs > usefulFactor * this.#usualMs ? 1 : -1);
    }
    if (this.#pauseLeft > 0) this.#pauseLeft--;
    if (this.#sample.push(durationMs) < sampleSize) return;
    const sorted = this.#sample.sort((a, b) => a - b);
    // Durations include the wait for the event loop, so the shortest one says most about the disk.
    this.#isSlowDisk = sorted[0]! >= slowSyncMs;
    this.#usualMs = sorted[sampleSize / 2]!;
    this.#sample = [];
  }

  /** Records a write during a sync. Some file systems block it until the sync has written the same page. */
  written(durationMs: number): void {
    if (durationMs > this.#usualMs / 4) this.#penalize(blockedWritePenalty);
  }

  #penalize(amount: number): void {
    if (this.#pauseLeft > 0) return;
    this.#penalty = Math.max(0, this.#penalty + amount);
    if (this.#penalty < penaltyMax && this.#overlapped < periodSyncsMax) return;
    this.#pauseSyncs =
      this.#overlapped >= provenSyncs ? sampleSize : Math.min(4 * this.#pauseSyncs, periodSyncsMax);
    this.#pauseLeft = this.#pauseSyncs;
    this.#penalty = 0;
    this.#overlapped = 0;
    this.#sample = [];
  }
}
