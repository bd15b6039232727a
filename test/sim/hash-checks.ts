/** Sends a compaction into each of the leader's periodic hash checks. A check may be skipped, but never finds a mismatch. */
import { nobody } from "../../src/api/caller";
import { StoreError } from "../../src/base/errors";
import type { Member } from "../../src/member/member";
import type { MemberOptions } from "../../src/member/options";
import type { Rng } from "../../src/base/rng";
import { Violation } from "./violation";

/** The options of members in runs with hash checks. */
export const frequentHashChecks: Partial<MemberOptions> = {
  corruptCheckIntervalMs: 3_100,
  compactHashCheckIntervalMs: 700,
};

export class HashChecks {
  readonly #rng: Rng;
  readonly #fail: (error: unknown) => void;
  #stopped = false;
  readonly counts = { started: 0, "overtaken by a compaction": 0 };

  constructor(rng: Rng, fail: (error: unknown) => void) {
    this.#rng = rng;
    this.#fail = fail;
  }

  disturb(member: Member): void {
    const { state } = member;
    const { consistency } = member.health;
    const compare = consistency.compare.bind(consistency);
    consistency.compare = async (revision) => {
      this.counts.started++;
      if (!this.#stopped) this.#compact(member).catch(this.#fail);
      // The delay decides whether the compaction is applied before, between or after the members' hashes.
      await member.pause(this.#rng.below(20));
      const isEqual = await compare(revision);
      if (revision !== undefined && revision < state.compactedRevision)
        this.counts["overtaken by a compaction"]++;
      if (consistency.mismatches > 0)
        this.#fail(new Violation(`P20: ${member.options.name} found a hash mismatch in undamaged data`));
      return isEqual;
    };
  }

  stop(): void {
    this.#stopped = true;
  }

  async #compact(member: Member): Promise<void> {
    const revision = BigInt(Math.max(1, member.state.revision - this.#rng.below(20)));
    const value = { $typeName: "etcdserverpb.CompactionRequest", revision, physical: false } as const;
    try {
      await member.write({ case: "compaction", value }, "compaction", { caller: nobody });
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
    }
  }
}
