/** One history of the standby's source, with the time of each revision. A restore or a wipe starts another. */
import type { Revision } from "../../../src/base/ids";
import type { Clock } from "../../../src/base/ports";
import type { SourceSnapshot } from "../../../src/migration/target";
import { type KvModel, modelRecord } from "../../model/kv-model";
import { SimulatedSource, type SourceOptions } from "../migration/source";

export function keysOf(model: KvModel, revision = model.revision): string[] {
  return model.live("\0", "\0", revision).map((version) => modelRecord(version));
}

export class SourceHistory {
  readonly store: SimulatedSource;
  readonly model: KvModel;
  /** When another history replaced this one. All times are true wall-clock times. */
  endedAtMs = Infinity;
  /** The revision to which a restore has raised this history, or 0. */
  bump: Revision = 0;
  /** The revisions that existed at the start have no entry. */
  readonly writtenAtMs = new Map<Revision, number>();

  constructor(
    private readonly clock: Clock,
    options: SourceOptions,
  ) {
    this.store = new SimulatedSource({ ...options, compacts: false });
    this.model = this.store.model;
  }

  write(): void {
    const { revision } = this.model;
    this.store.write();
    if (this.model.revision > revision) this.writtenAtMs.set(this.model.revision, this.clock.wallMs());
  }

  /** Replaces the data with a backup of `other` at `revision`. */
  restore(other: KvModel, revision: Revision): void {
    const { model } = this;
    model.reset();
    for (const version of other.changes(1, revision)) model.adopt(version);
    model.revision = revision;
    for (const { lease } of model.live("\0", "\0", revision))
      if (lease !== 0n) model.leases.set(lease, { granted: 5, remaining: 5 });
  }

  snapshot(): SourceSnapshot {
    return { ...this.store.snapshot(), restoredRevision: () => this.bump };
  }

  revisionAt(timeMs: number): Revision {
    let { revision } = this.model;
    while ((this.writtenAtMs.get(revision) ?? -Infinity) > timeMs) revision--;
    return revision;
  }

  had(keys: readonly string[], revision: Revision): boolean {
    return revision <= this.model.revision && Bun.deepEquals(keys, keysOf(this.model, revision));
  }

  /** Whether the uncompacted part of this history still shows that it does not continue `copy` at `revision`. */
  contradicts(copy: KvModel, revision: Revision): boolean {
    const { model } = this;
    if (revision === 1) return false;
    if (this.bump > revision) return true;
    const keys = keysOf(copy, revision);
    if (model.compacted <= revision) return !this.had(keys, revision);
    return model
      .live("\0", "\0", model.compacted)
      .some((version) => version.main <= revision && !keys.includes(modelRecord(version)));
  }
}
