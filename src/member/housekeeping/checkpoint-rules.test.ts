import { expect, test } from "bun:test";
import { InvariantError } from "../../base/assert";
import { SeededRng } from "../../base/rng";
import {
  type CheckpointEvent,
  type CheckpointFacts,
  type CheckpointState,
  initialState,
  mayPace,
  nextState,
} from "./checkpoint-rules";

const mebibyte = 1024 ** 2;
const quiet: CheckpointFacts = {
  nowMs: 0,
  loggedBytes: 0,
  flushedIndex: 0,
  isCommitRefused: false,
  isFlooded: false,
  checkpointEntries: 100,
  truncatePauseMs: undefined,
  isDiskTight: () => false,
};
const tight = { isDiskTight: () => true };

/** An event, and the facts that change before it. */
type Step = readonly [CheckpointEvent, Partial<CheckpointFacts>?];
const commit = (mebibytes: number, facts: Partial<CheckpointFacts> = {}): Step => [
  { kind: "commit" },
  { loggedBytes: mebibytes * mebibyte, ...facts },
];
const tick = (nowMs: number, facts: Partial<CheckpointFacts> = {}): Step => [
  { kind: "tick" },
  { nowMs, ...facts },
];
const rewrite = (mebibytes: number): Step => [{ kind: "rewrite", bytes: mebibytes * mebibyte }];
const success = (coveredIndex: number, flushedIndex = coveredIndex): Step => [
  { kind: "success", coveredIndex },
  { flushedIndex },
];
const request: Step = [{ kind: "truncation-request" }];
const hurry: Step = [{ kind: "hurry" }];
const diskFull: Step = [{ kind: "disk-full" }];
const end: Step = [{ kind: "end" }];

function after(steps: readonly Step[]): [CheckpointState, CheckpointFacts] {
  const facts = { ...quiet };
  let state = initialState(0);
  for (const [event, changes] of steps) {
    state = nextState(state, event, Object.assign(facts, changes));
  }
  return [state, facts];
}

// The expectation is the phase, and which checkpoint truncates the log.
test.each<[string, Step[], string]>([
  ["under 8 MiB soon after a checkpoint", [commit(7.9, { nowMs: 499 })], "idle none"],
  ["8 MiB", [commit(8)], "checkpointing none"],
  ["under 1 MiB after the pause", [commit(0.9, { nowMs: 500 })], "idle none"],
  ["1 MiB after the pause", [commit(1, { nowMs: 500 })], "checkpointing none"],
  ["1 MiB in a flood", [commit(1, { isFlooded: true })], "checkpointing none"],
  ["under 2 MiB rewritten", [rewrite(1.9), commit(0)], "idle none"],
  ["2 MiB rewritten, but not committed", [rewrite(2), tick(1_000)], "idle none"],
  ["2 MiB rewritten", [rewrite(1), rewrite(1), commit(0)], "checkpointing none"],
  ["64 MiB", [commit(64)], "checkpointing this"],
  ["64 MiB while no checkpoint is due", [commit(63), success(0), end, commit(64)], "idle next"],
  ["a small commit on a tight disk", [commit(1, tight)], "idle none"],
  ["a checkpoint on a tight disk", [commit(8, tight)], "checkpointing this"],
  ["an hour without entries", [tick(3_600_000, tight)], "idle none"],
  ["an entry, before the interval", [tick(59_999, { flushedIndex: 1 })], "idle none"],
  ["an entry, after the interval", [tick(60_000, { flushedIndex: 1 })], "checkpointing this"],
  ["an entry on a tight disk", [tick(3_000, { flushedIndex: 1, ...tight })], "checkpointing this"],
  ["a refused commit", [tick(3_000, { isCommitRefused: true, ...tight })], "checkpointing this"],
  ["too few entries", [tick(30_000, { flushedIndex: 99 })], "idle none"],
  ["many entries, before the pause", [tick(29_999, { flushedIndex: 100 })], "idle none"],
  ["many entries, after the pause", [tick(30_000, { flushedIndex: 100 })], "checkpointing this"],
  [
    "many entries, with a shorter pause",
    [tick(5, { flushedIndex: 100, truncatePauseMs: 5 })],
    "checkpointing this",
  ],
  ["a request", [request], "idle next"],
  ["a request and a tick", [request, tick(0)], "checkpointing this"],
  ["a request during a checkpoint", [commit(8), request, success(5)], "checkpointing next"],
  ["a request during a failed checkpoint", [commit(8), request, diskFull, end], "idle next"],
  ["a successful checkpoint", [commit(64), success(5)], "truncating this"],
  ["a finished truncation", [commit(64), success(5), end, tick(3_600_000)], "idle none"],
  ["a truncation that left entries", [commit(64), success(4, 5), end, tick(60_000)], "checkpointing this"],
  [
    "a full disk, at once",
    [tick(3_000, { flushedIndex: 1, ...tight }), diskFull, end, tick(5_999)],
    "idle none",
  ],
  [
    "a full disk, later",
    [tick(3_000, { flushedIndex: 1, ...tight }), diskFull, end, tick(6_000)],
    "checkpointing this",
  ],
  ["a new database", [commit(64), success(5), end, commit(128), success(0, 9)], "truncating this"],
])("the phase after %s", (_, steps, expected) => {
  const [{ phase }] = after(steps);
  expect(`${phase.kind} ${phase.truncation}`).toBe(expected);
});

test.each<[string, Step[], boolean]>([
  ["no write", [commit(0)], false],
  ["a recent write", [commit(1), tick(1_499)], true],
  ["an old write", [commit(1), commit(1, { nowMs: 1_500 })], false],
  ["a heavy load", [commit(4)], false],
  [
    "a recent flood",
    [commit(0.1, { isFlooded: true }), commit(0.2, { isFlooded: false, nowMs: 1_999 })],
    false,
  ],
  ["an old flood", [commit(0.1, { isFlooded: true }), commit(0.2, { isFlooded: false, nowMs: 2_000 })], true],
  ["a checkpoint that caught up", [commit(8), success(1), end, commit(8.1, { nowMs: 2_000 })], true],
  ["a checkpoint that failed", [commit(8), diskFull, end, commit(8.1, { nowMs: 2_000 })], false],
  ["a recent hurry", [commit(1), hurry, tick(249)], false],
  ["an old hurry", [commit(1), hurry, tick(250)], true],
  ["a refused commit", [commit(1, { isCommitRefused: true })], false],
  ["a write on a tight disk", [commit(1, tight)], false],
])("pacing after %s", (_, steps, expected) => {
  expect(mayPace(...after(steps))).toBe(expected);
});

test.each<[string, Step[]]>([
  ["a checkpoint covers an entry that is not committed", [commit(64), success(6, 5)]],
  ["a checkpoint succeeds that never started", [success(0)]],
  ["a checkpoint succeeds during its truncation", [commit(64), success(5), success(5)]],
  ["a checkpoint ends twice", [commit(8), end, end]],
])("an assertion fails if %s", (_, steps) => {
  expect(() => after(steps)).toThrow(InvariantError);
});

test("a commit that starts no checkpoint does not measure the disk", () => {
  expect(after([commit(1, { isDiskTight: () => expect.unreachable() })])[0].phase.kind).toBe("idle");
});

/** Simulates a member whose checkpoints may fail or be incomplete, and whose database may be replaced at any time. */
class Model {
  state = initialState(0);
  facts = quiet;
  /** The index that the jobs of the current database would report. */
  coveredIndex = 0;
  /** The highest index that is durable outside the log. */
  durableIndex = 0;
  truncatedIndex = 0;
  /** The outcome of the running checkpoint has been reported. */
  #isDone = false;

  constructor(readonly rng: SeededRng) {}

  note(event: CheckpointEvent, changes: Partial<CheckpointFacts> = {}): void {
    const before = this.state.phase;
    this.facts = { ...this.facts, ...changes };
    this.state = nextState(this.state, event, this.facts);
    const { phase } = this.state;
    if (before.kind !== "idle" && event.kind !== "end")
      expect(phase, "one checkpoint at a time").toMatchObject({ startedAtMs: before.startedAtMs });
    if (before.truncation === "next") expect(phase.truncation, "a due truncation stays due").not.toBe("none");
    if (phase.kind !== "truncating" || before.kind === "truncating") return;
    expect(event).toEqual({ kind: "success", coveredIndex: phase.index });
    expect(phase.index).toBeLessThanOrEqual(this.durableIndex);
    this.truncatedIndex = Math.max(this.truncatedIndex, phase.index);
  }

  /** Takes the next step of the running checkpoint. */
  advance(outcome: "complete" | "blocked by a reader" | "disk-full" | "fatal"): void {
    if (this.state.phase.kind === "idle") return;
    const ends = this.#isDone || outcome === "fatal";
    this.#isDone = !ends;
    if (ends) return this.note({ kind: "end" });
    if (outcome === "disk-full") return this.note({ kind: "disk-full" });
    if (outcome === "complete") this.coveredIndex = this.durableIndex = this.facts.flushedIndex;
    this.note({ kind: "success", coveredIndex: this.coveredIndex });
  }

  step(): void {
    const { rng } = this;
    const { nowMs, loggedBytes, flushedIndex } = this.facts;
    const isTight = rng.below(4) === 0;
    const replace = (): void => {
      this.durableIndex = flushedIndex + 1 + rng.below(100);
      this.facts = { ...this.facts, flushedIndex: this.durableIndex };
      // A checkpoint that is running belongs to the previous database, and reports its index.
      if (this.state.phase.kind === "idle") this.coveredIndex = 0;
    };
    const steps = [
      () =>
        this.note(
          { kind: "commit" },
          {
            loggedBytes: loggedBytes + rng.below(2 ** rng.below(26)),
            flushedIndex: flushedIndex + rng.below(50),
            isFlooded: rng.below(8) === 0,
            isCommitRefused: rng.below(8) === 0,
            isDiskTight: () => isTight,
          },
        ),
      () => this.note({ kind: "tick" }, { nowMs: nowMs + rng.below(2 ** rng.below(17)) }),
      () => this.note({ kind: "rewrite", bytes: rng.below(mebibyte) }),
      () => this.note({ kind: rng.below(2) === 0 ? "hurry" : "truncation-request" }),
      () => this.advance("complete"),
      () => this.advance((["blocked by a reader", "disk-full", "fatal"] as const)[rng.below(3)]!),
      replace,
    ];
    steps[rng.below(steps.length)]!();
  }
}

test("in any order of events, the log loses only durable entries, and all of them once the failures end", () => {
  for (let seed = 1; seed <= 100; seed++) {
    const model = new Model(new SeededRng(seed));
    try {
      for (let step = 0; step < 300; step++) model.step();
      const calm = { isCommitRefused: false, isDiskTight: () => false };
      for (let minute = 0; minute < 3; minute++) {
        model.note({ kind: "tick" }, { ...calm, nowMs: model.facts.nowMs + 60_000 });
        while (model.state.phase.kind !== "idle") model.advance("complete");
      }
      expect(model.truncatedIndex).toBe(model.facts.flushedIndex);
    } catch (cause) {
      throw new Error(`seed ${seed}`, { cause });
    }
  }
});
