/** Snapshots for clients, in etcd's format. Each keeps compaction from removing rows until it is closed. */
import { GrpcCode, refuse, StoreError } from "../../errors";
import type { Clock, OnCancel } from "../../ports";
import type { StateMachine } from "../../state/state-machine";
import { beginSnapshot, type PinnedSnapshot } from "../../storage/jobs/pinned-snapshot";
import type { WorkObserver } from "../work-observer";

interface PinnedParts {
  readonly state: StateMachine;
  readonly clock: Clock;
  readonly databasePath: () => string;
  /** True while the database must not be written. */
  readonly holding: () => boolean;
  readonly observer: Pick<WorkObserver, "snapshotTaken"> | undefined;
  readonly fatal: (error: unknown) => void;
}

/** A pin below all revisions stops a compaction that is under way, too. */
const beforeAll = -1;

export class PinnedSnapshots {
  readonly #parts: PinnedParts;
  readonly #open = new Set<Pick<PinnedSnapshot, "close">>();
  #stopped = false;

  constructor(parts: PinnedParts) {
    this.#parts = parts;
  }

  /** A snapshot with everything that was applied before this call. The caller must close it. */
  async pin(onCancel?: OnCancel): Promise<PinnedSnapshot> {
    const { state, clock, databasePath, holding, observer } = this.#parts;
    const mustWait = () => !this.#stopped && !state.commitRefused && (state.pending || holding());
    while (mustWait()) await new Promise<void>((resolve) => void clock.after(1, resolve));
    this.#commit();
    const pin = state.pin(beforeAll);
    const startedAtMs = clock.monotonicMs();
    const snapshot = beginSnapshot(databasePath(), () => {
      pin.release();
      this.#open.delete(snapshot);
      observer?.snapshotTaken(clock.monotonicMs() - startedAtMs);
    });
    this.#open.add(snapshot);
    onCancel?.(() => snapshot.close());
    return snapshot.ready;
  }

  /** The Worker has a connection of its own, and sees only what is committed. */
  #commit(): void {
    const { state, fatal } = this.#parts;
    if (this.#stopped) throw refuse("stopped");
    try {
      if (!state.pending) state.flush();
    } catch (error) {
      // The transaction is lost, so the log must be applied again.
      fatal(error);
      throw error;
    }
    if (!state.commitRefused) return;
    throw new StoreError(GrpcCode.resourceExhausted, "no room for a snapshot: what was written last waits for room itself");
  }

  closeAll(reason: string): void {
    for (const snapshot of this.#open) snapshot.close(reason);
  }

  stop(): void {
    this.#stopped = true;
    this.closeAll("the member stops");
  }
}
