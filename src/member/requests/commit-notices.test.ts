import { describe, expect, test } from "bun:test";
import type { Message } from "../../consensus/types";
import { CommitNotices } from "./commit-notices";
import type { Clock } from "../../base/ports";

/** The clock only advances when the test says so. */
function setUp() {
  let nowMs = 0;
  let timers: { atMs: number; callback: () => void }[] = [];
  const clock: Clock = {
    monotonicMs: () => nowMs,
    wallMs: () => nowMs,
    defer: (callback) => callback(),
    after(delayMs, callback) {
      const timer = { atMs: nowMs + delayMs, callback };
      timers.push(timer);
      return () => void (timers = timers.filter((one) => one !== timer));
    },
  };
  const later: Message[] = [];
  const notices = new CommitNotices(clock, (messages) => void later.push(...messages));
  const pass = (ms: number): void => {
    nowMs += ms;
    const due = timers.filter(({ atMs }) => atMs <= nowMs);
    timers = timers.filter(({ atMs }) => atMs > nowMs);
    for (const { callback } of due) callback();
  };
  return { notices, later, pass };
}

function append(to: bigint, previousIndex: number, commit: number, entries = 0, term = 1): Message {
  const data = new Uint8Array();
  return {
    kind: "append",
    from: 1n,
    to,
    term,
    previousIndex,
    previousTerm: 1,
    commit,
    entries: Array.from({ length: entries }, (_, i) => ({
      term,
      index: previousIndex + 1 + i,
      kind: "command" as const,
      data,
    })),
  };
}

describe("commit notices", () => {
  test("are sent after a short delay if there is no other traffic", () => {
    const { notices, later, pass } = setUp();
    expect(notices.filter([append(2n, 5, 5), append(3n, 5, 5)])).toEqual([]);
    expect(later).toEqual([]);
    pass(1);
    expect(later).toEqual([append(2n, 5, 5), append(3n, 5, 5)]);
    pass(10);
    expect(later).toHaveLength(2);
  });

  test("are dropped only when the next append to the same follower covers them", () => {
    const { notices, later, pass } = setUp();
    notices.filter([append(2n, 5, 5), append(3n, 5, 5)]);
    const next = append(2n, 5, 5, 1);
    expect(notices.filter([next])).toEqual([next]);
    pass(1);
    expect(later).toEqual([append(3n, 5, 5)]);
  });

  test("wait the full delay even if another notice was just dropped", () => {
    const { notices, later, pass } = setUp();
    notices.filter([append(2n, 5, 5)]);
    pass(0.6);
    notices.filter([append(2n, 5, 5, 1)]);
    notices.filter([append(2n, 6, 6)]);
    pass(0.6);
    expect(later).toEqual([]);
    pass(0.6);
    expect(later).toEqual([append(2n, 6, 6)]);
  });

  test("replace an older notice without extending its delay", () => {
    const { notices, later, pass } = setUp();
    notices.filter([append(2n, 5, 5)]);
    pass(0.6);
    expect(notices.filter([append(2n, 6, 6)])).toEqual([]);
    pass(0.6);
    expect(later).toEqual([append(2n, 6, 6)]);
  });

  test.each([
    ["an earlier log index", append(2n, 3, 5, 1)],
    ["an older commit index", append(2n, 5, 4, 1)],
    ["another term", append(2n, 5, 5, 1, 2)],
  ])("are sent before an append with %s", (_, other) => {
    const { notices, later, pass } = setUp();
    notices.filter([append(2n, 5, 5)]);
    expect(notices.filter([other])).toEqual([append(2n, 5, 5), other]);
    pass(1);
    expect(later).toEqual([]);
  });

  test("are sent at once to a follower with recent requests", () => {
    const { notices, pass } = setUp();
    notices.requestedBy(2n);
    expect(notices.filter([append(2n, 5, 5), append(3n, 5, 5)])).toEqual([append(2n, 5, 5)]);
    pass(1_000);
    expect(notices.filter([append(2n, 6, 6)])).toEqual([]);
  });

  test("do not delay or reorder other messages", () => {
    const { notices } = setUp();
    const beat: Message = { kind: "heartbeat", from: 1n, to: 2n, term: 1, commit: 5, readRound: 0 };
    const first = append(2n, 4, 4, 1);
    expect(notices.filter([first, append(2n, 5, 5), beat])).toEqual([first, beat]);
  });

  test("are cancelled when the loop stops", () => {
    const { notices, later, pass } = setUp();
    notices.filter([append(2n, 5, 5)]);
    notices.stop();
    pass(1);
    expect(later).toEqual([]);
  });
});
