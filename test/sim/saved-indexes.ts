/** Checks members that save their key index and scrub all the time. Crashes then often hit a rewrite or a scrub. */
import type { Member } from "../../src/member/member";
import type { MemberBounds } from "../../src/member/options";
import { describeIndex, describeRebuiltIndex } from "../../src/state/saved-index/test-support";
import { DatabaseDamagedError } from "../../src/storage/jobs/job-thread";
import { claim, Violation } from "./violation";

export const frequentSaves: Pick<MemberBounds, "savedIndex" | "scrub"> = {
  savedIndex: {
    databaseBytesMin: 0,
    rewriteChangesMin: 300,
    copyBlockBytes: 300,
    copyPauseMs: 40,
    retryMs: 1_000,
  },
  scrub: { startDelayMs: 500, intervalMs: 3_000, retryMs: 1_000 },
};

export class SavedIndexes {
  readonly counts = { "start with it": 0, "start without it": 0 };

  constructor(private readonly fail: (error: unknown) => void) {}

  /** Call this before the member has applied an entry. */
  started({ state, health: { damage }, options }: Member): void {
    const note = damage.note.bind(damage);
    damage.note = (error) => {
      if (error instanceof DatabaseDamagedError)
        this.fail(new Violation(`${options.name} found damage in an intact database: ${error.message}`));
      note(error);
    };
    if (state.appliedIndex === 0) return;
    if (state.replayedIndexChanges === undefined) return void this.counts["start without it"]++;
    this.counts["start with it"]++;
    const [loaded, rebuilt] = [describeIndex(state), describeRebuiltIndex(state)];
    const at = loaded.findIndex((line, number) => line !== rebuilt[number]);
    claim(at < 0, () => `the saved index of ${options.name} has ${loaded[at]}, its rows have ${rebuilt[at]}`);
  }
}
