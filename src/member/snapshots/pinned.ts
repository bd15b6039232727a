/**
 * Makes snapshots for clients, in etcd's format. Compaction removes no database rows until a snapshot is closed, or
 * `give-way.ts` has copied it.
 */
import { GrpcCode, refuse, StoreError } from "../../base/errors";
import type { Ports } from "../ports";
import type { PinnedSnapshot, SnapshotUse } from "../../storage/ports";
import type { OnCancel } from "../../base/ports";
import type { Pin } from "../../state/mvcc/pins";
import type { StateMachine } from "../../state/state-machine";
import type { WorkObserver } from "../work-observer";
import { giveWay, type GiveWayParts } from "./give-way";

interface PinnedParts extends GiveWayParts {
  readonly state: StateMachine;
  readonly beginSnapshot: Ports["beginSnapshot"];
  readonly databasePath: () => string;
  /** True while the database must not be written. */
  readonly holding: () => boolean;
  readonly observer: Pick<WorkObserver, "snapshotTaken"> | undefined;
  readonly onDamage?: (error: Error) => void;
  readonly fatal: (error: unknown) => void;
}

/** A revision below all real ones. While it is pinned, no rows are removed, not even by a compaction in progress. */
const beforeAll = -1;

export class PinnedSnapshots {
  readonly #open = new Set<Pick<PinnedSnapshot, "close">>();
  #stopped = false;

  constructor(private readonly parts: PinnedParts) {}

  /** A snapshot with everything that was applied before this call. The caller must close it. */
  async pin(onCancel?: OnCancel, use: SnapshotUse = "random"): Promise<PinnedSnapshot> {
    const { clock, beginSnapshot, databasePath, observer, space } = this.parts;
    // Otherwise overlapping snapshots could block compaction forever, however short each one is.
    while (this.#mustWait(space().held.isUrgent)) await this.#pause();
    if (this.parts.state.standby.lacksCopy) throw refuse("standbyCopying");
    const pin = this.#commitAndPin();
    const startedAtMs = clock.monotonicMs();
    const snapshot = beginSnapshot(
      databasePath(),
      () => {
        pin.release();
        this.#open.delete(snapshot);
        observer?.snapshotTaken(clock.monotonicMs() - startedAtMs);
      },
      this.parts.onDamage,
    );
    this.#open.add(snapshot);
    giveWay(this.parts, snapshot, pin, use, () => this.#open.has(snapshot));
    onCancel?.(() => snapshot.close());
    return snapshot.ready;
  }

  /**
   * Commits the open SQLite transaction, so that another connection sees all applied entries. Then calls `read` with
   * the database's path. Compaction removes no rows until `read` has finished.
   */
  async whilePinned<Outcome>(read: (path: string) => Promise<Outcome>): Promise<Outcome> {
    while (this.#mustWait(false)) await this.#pause();
    const pin = this.#commitAndPin();
    try {
      return await read(this.parts.databasePath());
    } finally {
      pin.release();
    }
  }

  #mustWait(forCompaction: boolean): boolean {
    const { state, holding } = this.parts;
    return !this.#stopped && !state.journal.commitRefused && (forCompaction || state.pending || holding());
  }

  #pause(): Promise<void> {
    return new Promise((resolve) => void this.parts.clock.after(1, resolve));
  }

  /**
   * Commits the open transaction, and keeps compaction from removing rows. The commit is needed because
   * snapshots are read through another SQLite connection, which sees only committed rows.
   */
  #commitAndPin(): Pin {
    const { state, fatal } = this.parts;
    if (this.#stopped) throw refuse("stopped");
    try {
      if (!state.pending) state.flush();
    } catch (error) {
      // The failed commit has lost applied entries. The process must end, so that a restart replays them from
      // the log.
      fatal(error);
      throw error;
    }
    if (!state.journal.commitRefused) return state.keys.pin(beforeAll);
    throw new StoreError(
      GrpcCode.resourceExhausted,
      "not enough disk space for a snapshot: the last commit is waiting for disk space",
    );
  }

  closeAll(reason: string): void {
    for (const snapshot of this.#open) snapshot.close(reason);
  }

  stop(): void {
    this.#stopped = true;
    this.closeAll("the member is shutting down");
  }
}
