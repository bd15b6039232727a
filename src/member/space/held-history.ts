/**
 * Measures how much the database grows because a reader delays physical compaction. That growth does not count against
 * the quota, since the clients that write cannot prevent it. `../waiting.md` has the design.
 */
import type { Revision } from "../../base/ids";
import type { StateMachine } from "../../state/state-machine";

/** Readers must release the history once the file has this share of the quota, or has grown by `urgentBytes`. */
const urgentShare = 0.7;
const urgentBytes = 256 * 1024 ** 2;
/** At this share, readers that still need it are aborted. The rest, up to twice the quota, lets compaction catch up. */
const abortShare = 1.5;

export class HeldHistory {
  /** The part of the file that does not count. At most one quota, so that readers cannot disable the quota. */
  bytes = 0;
  readonly #quotaBytes: number;
  #fileBytes = 0;
  /** The last compaction that had to wait, until its rows are removed. */
  #delayed: Revision | undefined;

  constructor(
    private readonly state: Pick<StateMachine, "compactionPending" | "sizes" | "store">,
    quotaBytes: number,
  ) {
    this.#quotaBytes = quotaBytes < 0 ? Infinity : quotaBytes;
  }

  update(fileBytes: number): void {
    const { state } = this;
    const { compactedRevision, sweptRevision } = state.store.journal.position;
    if (this.#delayed !== undefined)
      this.bytes = Math.max(0, Math.min(this.#quotaBytes, this.bytes + fileBytes - this.#fileBytes));
    this.#fileBytes = fileBytes;
    if (state.compactionPending) {
      if (state.store.pins.oldest < compactedRevision) this.#delayed = compactedRevision;
      else if (sweptRevision >= (this.#delayed ?? 0)) this.#delayed = undefined;
      return;
    }
    this.#delayed = undefined;
    if (this.bytes === 0) return;
    // The held rows are now free pages, which stay exempt until they are reused or returned to the file system.
    const { totalBytes, inUseBytes } = state.sizes();
    this.bytes = Math.min(this.bytes, totalBytes - inUseBytes);
  }

  /** True while a compaction that frees needed space is waiting, or is catching up after a wait. */
  get isUrgent(): boolean {
    const isLarge = this.#fileBytes >= urgentShare * this.#quotaBytes || this.bytes >= urgentBytes;
    return this.#delayed !== undefined && isLarge;
  }

  get isAtLimit(): boolean {
    return this.bytes > 0 && this.#fileBytes >= abortShare * this.#quotaBytes;
  }
}
