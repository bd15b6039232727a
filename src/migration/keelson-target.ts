/** A Keelson cluster as a migration target. The source's revisions and history are preserved. */
import type { ClusterId, Revision } from "../base/ids";
import type { MoveInResponse } from "../proto/gen/keelson/move_pb";
import type { AuthContents } from "../state/auth/auth-table";
import { type BatchLimits, Importer, type ImportStore } from "./importer";
import type { Store } from "./store";
import type { Display, Target } from "./target";

export class KeelsonTarget extends Importer implements Target {
  readonly isExact = true;

  constructor(
    readonly store: Store,
    source: ClusterId,
    found: Pick<MoveInResponse, "revision" | "step">,
    display: Display,
    limits?: BatchLimits,
  ) {
    super(importStoreOf(store), source, found, display, limits);
  }

  [Symbol.dispose](): void {}

  begin(): Promise<void> {
    return this.send({});
  }

  /** See `MoveInRequest.reset_from_revision`. Returns the target for the migration from `source` that starts with it. */
  async reset(source: ClusterId): Promise<KeelsonTarget> {
    const request = { source, step: this.step, resetFromRevision: BigInt(this.revision) };
    return new KeelsonTarget(
      this.store,
      source,
      await this.store.call("moveIn", request),
      this.display,
      this.limits,
    );
  }

  async replaceAuth(auth: AuthContents, byUser: ReadonlyMap<string, number>): Promise<boolean> {
    const generations = Array.from(byUser, ([user, generation]) => ({
      user,
      generation: BigInt(generation),
    }));
    await this.send({ auth: { ...auth, generations } });
    return this.keepsGenerations;
  }

  compact(revision: Revision): Promise<void> {
    return this.send({ compactedRevision: BigInt(revision) });
  }

  finish(): Promise<void> {
    return this.send({ isLast: true });
  }

  async isSuperseded(): Promise<boolean> {
    const { source, step } = await this.store.call("moveIn", {});
    // The outcome of this run's last step may be unknown.
    return step > this.step + (source === this.source ? 1n : 0n);
  }
}

function importStoreOf(store: Store): ImportStore {
  return {
    step: (request) => store.call("moveIn", request),
    keys: (revision) => store.keys(revision, true),
    leaseIds: () => store.leaseIds(),
  };
}
