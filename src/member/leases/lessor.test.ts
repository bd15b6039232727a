import { describe, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { slowTest } from "../../../test/tools/slow-test";
import type { LeaseId } from "../../base/ids";
import { SeededRng } from "../../base/rng";
import type { LessorOptions, LeaseCheckpoint, LeaseSource, LeaseTiming } from "./lessor";
import { Lessor } from "./lessor";
import type { CancelTimer, Clock } from "../../base/ports";

/**
 * A clock that only advances when the test says so. Its wall clock jumps at random,
 * because nothing may depend on it.
 */
class FakeClock implements Clock {
  nowMs = 1_000_000;
  #timers: { atMs: number; callback: () => void }[] = [];

  monotonicMs(): number {
    return this.nowMs;
  }

  wallMs(): number {
    throw new Error("leases must not read the wall clock");
  }

  after(delayMs: number, callback: () => void): CancelTimer {
    const timer = { atMs: this.nowMs + delayMs, callback };
    this.#timers.push(timer);
    return () => {
      this.#timers = this.#timers.filter((other) => other !== timer);
    };
  }

  defer(callback: () => void): void {
    this.after(0, callback);
  }

  get timers(): number {
    return this.#timers.length;
  }

  /** Advances the time by `ms`, and runs the timers that become due, in their order. */
  pass(ms: number): void {
    const untilMs = this.nowMs + ms;
    for (;;) {
      let first = this.#timers[0];
      for (const timer of this.#timers) if (timer.atMs < first!.atMs) first = timer;
      if (first === undefined || first.atMs > untilMs) break;
      this.#timers = this.#timers.filter((timer) => timer !== first);
      this.nowMs = Math.max(this.nowMs, first.atMs);
      first.callback();
    }
    this.nowMs = untilMs;
  }
}

/** Returns a state with these leases. The test can change them later through `map`. */
function found(leases: readonly LeaseTiming[], map = new Map<LeaseId, LeaseTiming>()): LeaseSource {
  for (const lease of leases) map.set(lease.id, lease);
  return { get: (id) => map.get(id), all: () => map.values() };
}

function setUp(options: Partial<LessorOptions> & { answer?: boolean } = {}) {
  const clock = new FakeClock();
  const asked: { id: LeaseId; atMs: number; term: number }[] = [];
  const checkpoints: LeaseCheckpoint[][] = [];
  const lessor: Lessor = new Lessor({
    clock,
    electionTimeoutMs: 1_000,
    checkpoint: (batch) => checkpoints.push([...batch]),
    ...options,
    expired: (ids, term) => {
      for (const id of ids) {
        asked.push({ id, atMs: clock.nowMs, term });
        if (options.answer !== false) clock.after(1, () => lessor.revoked(id));
      }
    },
  });
  return { clock, lessor, asked, checkpoints };
}

describe("expiry", () => {
  test("L1 L2 a lease is revoked after its TTL, at most one scan later", () => {
    const { clock, lessor, asked } = setUp();
    lessor.promote(5, found([]));
    clock.pass(137);
    lessor.granted(1n, 10);
    const grantedAtMs = clock.nowMs;
    clock.pass(9_999);
    expect(asked).toEqual([]);
    expect(lessor.remainingMs(1n)).toBe(1);
    clock.pass(501);
    expect(asked).toHaveLength(1);
    expect(asked[0]).toMatchObject({ id: 1n, term: 5 });
    expect(asked[0]!.atMs - grantedAtMs).toBeGreaterThanOrEqual(10_000);
    expect(asked[0]!.atMs - grantedAtMs).toBeLessThanOrEqual(10_500);
    clock.pass(60_000);
    expect(asked).toHaveLength(1);
    expect(lessor.remainingMs(1n)).toBeUndefined();
  });

  test("L3 a renewal restores the full TTL", () => {
    const { clock, lessor, asked } = setUp();
    lessor.promote(1, found([]));
    lessor.granted(1n, 10);
    for (let i = 0; i < 20; i++) {
      clock.pass(9_900);
      expect(lessor.renew(1n)).toBe(10);
      expect(lessor.remainingMs(1n)).toBe(10_000);
    }
    expect(asked).toEqual([]);
    clock.pass(10_500);
    expect(asked).toHaveLength(1);
  });

  test("L4 an expired lease is never renewed, even before the scan (#20615)", async () => {
    const { clock, lessor, asked } = setUp({ answer: false });
    lessor.promote(1, found([]));
    lessor.granted(1n, 2);
    clock.pass(2_000);
    expect(lessor.renew(1n)).toBe("expired");
    expect(lessor.remainingMs(1n)).toBe(0);
    let outcome = "";
    void lessor.whenRevoked(1n).then((how) => (outcome = how));
    clock.pass(600);
    expect(asked).toHaveLength(1);
    expect(lessor.renew(1n)).toBe("expired");
    await Promise.resolve();
    expect(outcome).toBe("");
    lessor.revoked(1n);
    await Promise.resolve();
    expect(outcome).toBe("revoked");
    expect(lessor.renew(1n)).toBe("unknown");
    expect(await lessor.whenRevoked(1n)).toBe("revoked");
  });

  test("L5 at most 16 revokes are in flight", () => {
    const { clock, lessor, asked } = setUp({ answer: false });
    lessor.promote(1, found([]));
    for (let id = 1n; id <= 100n; id++) {
      lessor.granted(id, 5);
      clock.pass(1);
    }
    clock.pass(5_600);
    expect(asked.map(({ id }) => id)).toEqual(Array.from({ length: 16 }, (_, i) => BigInt(i + 1)));
    lessor.revoked(1n);
    lessor.revoked(2n);
    clock.pass(1);
    expect(asked.slice(16).map(({ id }) => id)).toEqual([17n, 18n]);
  });

  slowTest("L5 revokes are limited to 1,000 per second", () => {
    const { clock, lessor, asked } = setUp();
    lessor.promote(1, found([]));
    for (let id = 1n; id <= 5_000n; id++) lessor.granted(id, 5);
    clock.pass(5_500);
    const startMs = asked[0]!.atMs;
    clock.pass(20_000);
    expect(asked).toHaveLength(5_000);
    expect(new Set(asked.map(({ id }) => id)).size).toBe(5_000);
    for (const { atMs } of asked) {
      const within = asked.filter((other) => other.atMs > atMs - 1_000 && other.atMs <= atMs).length;
      expect(within).toBeLessThanOrEqual(1_500);
    }
    const lastMs = asked[asked.length - 1]!.atMs;
    expect(lastMs - startMs).toBeGreaterThanOrEqual(4_400);
    expect(lastMs - startMs).toBeLessThanOrEqual(6_000);
  });

  test("L6 a revoke is retried every 3 s until it is applied", () => {
    const { clock, lessor, asked } = setUp({ answer: false });
    lessor.promote(1, found([]));
    lessor.granted(1n, 2);
    clock.pass(12_100);
    const gaps = asked.slice(1).map(({ atMs }, i) => atMs - asked[i]!.atMs);
    expect(gaps).toEqual([3_000, 3_000, 3_000]);
    lessor.revoked(1n);
    clock.pass(10_000);
    expect(asked).toHaveLength(4);
  });

  test("L11 a client's revoke stops the timer immediately, and the id can be reused", () => {
    const { clock, lessor, asked } = setUp();
    lessor.promote(1, found([]));
    lessor.granted(1n, 2);
    clock.pass(1_500);
    lessor.revoked(1n);
    expect(lessor.renew(1n)).toBe("unknown");
    lessor.granted(1n, 10);
    clock.pass(9_900);
    expect(asked).toEqual([]);
    clock.pass(600);
    expect(asked).toHaveLength(1);
  });

  test("L11 a lease that a client revokes while it is queued for expiry is not revoked again", () => {
    const { clock, lessor, asked } = setUp({ answer: false });
    lessor.promote(1, found([]));
    for (let id = 1n; id <= 17n; id++) {
      lessor.granted(id, 2);
      clock.pass(1);
    }
    clock.pass(2_600);
    lessor.revoked(17n);
    lessor.revoked(1n);
    clock.pass(1_000);
    expect(asked).toHaveLength(16);
  });
});

describe("leadership", () => {
  test("L7 a new leader grants the full or checkpointed TTL, plus the election timeout", () => {
    const { clock, lessor, asked } = setUp({ checkpoint: () => {} });
    lessor.promote(
      2,
      found([
        { id: 1n, ttlSeconds: 10 },
        { id: 2n, ttlSeconds: 600, remainingTtlSeconds: 20 },
        { id: 3n, ttlSeconds: 30, remainingTtlSeconds: 0 },
      ]),
    );
    expect([1n, 2n, 3n].map((id) => lessor.remainingMs(id))).toEqual([11_000, 21_000, 31_000]);
    clock.pass(10_900);
    expect(asked).toEqual([]);
    clock.pass(20_700);
    expect(asked.map(({ id }) => id)).toEqual([1n, 2n, 3n]);
  });

  test("L7 leases that would expire together are spread out, and none is shortened", () => {
    const { lessor } = setUp();
    const leases = Array.from({ length: 3_000 }, (_, i) => ({ id: BigInt(i + 1), ttlSeconds: 10 + (i % 2) }));
    lessor.promote(2, found(leases));
    const ends = leases.map(({ id, ttlSeconds }) => {
      const remainingMs = lessor.remainingMs(id)!;
      expect(remainingMs).toBeGreaterThanOrEqual(ttlSeconds * 1_000 + 1_000);
      return remainingMs;
    });
    ends.sort((a, b) => a - b);
    for (let i = 1_000; i < ends.length; i++)
      expect(ends[i]! - ends[i - 1_000]!).toBeGreaterThanOrEqual(1_000);
  });

  test("L1 L3 a renewal after spreading resets the TTL, and the lease still expires", () => {
    const { clock, lessor, asked } = setUp({ answer: false });
    lessor.promote(
      2,
      found(Array.from({ length: 20_000 }, (_, i) => ({ id: BigInt(i + 1), ttlSeconds: 2 }))),
    );
    const [last] = [...Array(20_000).keys()]
      .map((i) => BigInt(i + 1))
      .sort((a, b) => {
        return lessor.remainingMs(b)! - lessor.remainingMs(a)!;
      });
    expect(lessor.remainingMs(last!)).toBeGreaterThan(20_000);
    expect(lessor.renew(last!)).toBe(2);
    expect(lessor.remainingMs(last!)).toBe(2_000);
    clock.pass(1_999);
    expect(asked).toEqual([]);
    clock.pass(502);
    expect(asked.map(({ id }) => id)).toContain(last!);
  });

  test("L7 leases are loaded in slices, and one that is not loaded yet has its full TTL", async () => {
    const { clock, lessor, asked } = setUp({ answer: false });
    const count = 50_000;
    const state = new Map<LeaseId, LeaseTiming>();
    const source = found(
      Array.from({ length: count }, (_, i) => ({ id: BigInt(i + 1), ttlSeconds: 100 })),
      state,
    );
    lessor.promote(3, source);
    // Only the first slice has been recovered yet.
    expect(lessor.size).toBeLessThanOrEqual(1_024);
    const [renewed, looked, awaited, ended, regranted, recorded] = [
      49_999n,
      49_998n,
      49_997n,
      49_996n,
      49_995n,
      3n,
    ];
    clock.nowMs += 5_000;
    expect(lessor.renew(renewed)).toBe(100);
    expect(lessor.remainingMs(renewed)).toBe(100_000);
    // The lease has its full TTL since the promotion, plus up to two seconds, because deadlines are spread.
    expect(lessor.remainingMs(looked)).toBeGreaterThanOrEqual(101_000 - 5_000);
    expect(lessor.remainingMs(looked)).toBeLessThanOrEqual(103_000 - 5_000);
    expect(lessor.ttlSeconds(looked)).toBe(100);
    let outcome = "";
    void lessor.whenRevoked(awaited).then((how) => (outcome = how));
    // These leases were revoked before they were recovered.
    for (const id of [ended, regranted, awaited]) {
      state.delete(id);
      lessor.revoked(id);
    }
    state.set(regranted, { id: regranted, ttlSeconds: 7 });
    lessor.granted(regranted, 7);
    state.set(777_777n, { id: 777_777n, ttlSeconds: 9 });
    lessor.granted(777_777n, 9);
    expect(lessor.renew(ended)).toBe("unknown");
    expect(lessor.renew(60_000n)).toBe("unknown");
    await Promise.resolve();
    expect(outcome).toBe("revoked");
    clock.pass(0);
    expect(lessor.size).toBe(count - 1);
    expect(lessor.remainingMs(renewed)).toBe(100_000);
    expect([lessor.remainingMs(regranted), lessor.remainingMs(777_777n)]).toEqual([7_000, 9_000]);
    expect(lessor.remainingMs(recorded)).toBeGreaterThanOrEqual(101_000 - 5_000);
    clock.pass(90_000);
    expect(new Set(asked.map(({ id }) => id))).toEqual(new Set([regranted, 777_777n]));
  });

  test("L7 L8 loading stops when leadership is lost, and restarts in the next term", () => {
    const { clock, lessor, asked } = setUp();
    const source = found(Array.from({ length: 5_000 }, (_, i) => ({ id: BigInt(i + 1), ttlSeconds: 10 })));
    lessor.promote(1, source);
    lessor.demote();
    expect(lessor.remainingMs(4_000n)).toBeUndefined();
    clock.pass(3_000);
    expect([lessor.size, clock.timers]).toEqual([0, 0]);
    lessor.promote(2, source);
    clock.nowMs += 1;
    lessor.promote(3, source);
    clock.pass(10_900);
    expect(lessor.size).toBe(5_000);
    expect(asked).toEqual([]);
    clock.pass(20_000);
    expect(new Set(asked.map(({ id }) => id)).size).toBe(5_000);
    expect(asked.every(({ term }) => term === 3)).toBe(true);
  });

  test("L8 a non-leader neither expires nor renews leases, and releases waiting callers", async () => {
    const { clock, lessor, asked } = setUp({ answer: false });
    expect(lessor.leading).toBe(false);
    lessor.granted(1n, 2);
    expect(lessor.renew(1n)).toBe("notLeader");
    expect(await lessor.whenRevoked(1n)).toBe("notLeader");
    lessor.promote(1, found([{ id: 1n, ttlSeconds: 2 }]));
    expect(lessor.leading).toBe(true);
    clock.pass(3_600);
    expect(asked).toHaveLength(1);
    const waiting = lessor.whenRevoked(1n);
    lessor.demote();
    lessor.demote();
    expect(await waiting).toBe("notLeader");
    expect(lessor.remainingMs(1n)).toBeUndefined();
    clock.pass(60_000);
    expect(asked).toHaveLength(1);
    expect([clock.timers, lessor.size, lessor.entries]).toEqual([0, 0, 0]);
  });

  test("L8 L7 a re-elected leader resets its lease timers in the new term (#12528)", () => {
    const { clock, lessor, asked } = setUp({ answer: false });
    lessor.promote(1, found([{ id: 1n, ttlSeconds: 2 }]));
    clock.pass(2_900);
    lessor.demote();
    clock.pass(60_000);
    lessor.promote(7, found([{ id: 1n, ttlSeconds: 2 }]));
    clock.pass(2_900);
    expect(asked).toEqual([]);
    expect(lessor.renew(1n)).toBe(2);
    clock.pass(2_600);
    expect(asked).toMatchObject([{ id: 1n, term: 7 }]);
    expect(clock.timers).toBe(1);
  });
});

describe("checkpoints", () => {
  test("L9 the remaining TTL of a long lease is checkpointed each interval, rounded up", () => {
    const { clock, lessor, checkpoints } = setUp();
    lessor.promote(1, found([]));
    lessor.granted(1n, 1_000);
    lessor.granted(2n, 300);
    clock.pass(299_000);
    expect(checkpoints).toEqual([]);
    clock.pass(1_500);
    expect(checkpoints).toEqual([[{ id: 1n, remainingTtlSeconds: 700 }]]);
    lessor.checkpointed(1n, 700);
    clock.pass(301_000);
    expect(checkpoints.slice(1)).toEqual([[{ id: 1n, remainingTtlSeconds: 400 }]]);
    lessor.checkpointed(1n, 400);
    clock.pass(301_000);
    expect(checkpoints.slice(2)).toEqual([[{ id: 1n, remainingTtlSeconds: 100 }]]);
  });

  test("L9 without the callback nothing is recorded", () => {
    const clock = new FakeClock();
    const lessor = new Lessor({ clock, electionTimeoutMs: 1_000, expired: () => {} });
    lessor.promote(1, found([]));
    lessor.granted(1n, 10_000);
    clock.pass(3_600_000);
    expect(lessor.renew(1n)).toBe(10_000);
    expect(lessor.entries).toBe(1);
  });

  test("L10 a checkpoint must be cleared before a renewal, also while it is only proposed", () => {
    const { clock, lessor, checkpoints } = setUp();
    lessor.promote(1, found([]));
    lessor.granted(1n, 1_000);
    clock.pass(300_500);
    expect(checkpoints).toHaveLength(1);
    expect(lessor.renew(1n)).toBe("checkpointed");
    lessor.checkpointed(1n, 700);
    expect(lessor.renew(1n)).toBe("checkpointed");
    lessor.checkpointed(1n, 0);
    expect(lessor.renew(1n)).toBe(1_000);
    lessor.promote(2, found([{ id: 1n, ttlSeconds: 1_000, remainingTtlSeconds: 700 }]));
    expect(lessor.renew(1n)).toBe("checkpointed");
  });

  test("L10 no checkpoint is proposed while one is being cleared, however long that takes", () => {
    const { clock, lessor, checkpoints } = setUp();
    lessor.promote(1, found([{ id: 1n, ttlSeconds: 2_000 }]));
    clock.pass(301_000);
    expect(checkpoints).toHaveLength(1);
    lessor.checkpointed(1n, checkpoints[0]![0]!.remainingTtlSeconds);
    lessor.clearingCheckpoint(1n);
    lessor.clearingCheckpoint(1n);
    clock.pass(300_000);
    lessor.checkpointed(1n, 0);
    expect(lessor.renew(1n)).toBe(2_000);
    clock.pass(301_000);
    expect(checkpoints).toHaveLength(1);
    lessor.checkpointed(1n, 0);
    clock.pass(301_000);
    expect(checkpoints).toHaveLength(2);
  });

  test("L9 L10 timely renewals prevent checkpoints", () => {
    const { clock, lessor, checkpoints } = setUp();
    lessor.promote(1, found([]));
    lessor.granted(1n, 1_000);
    for (let i = 0; i < 20; i++) {
      clock.pass(200_000);
      expect(lessor.renew(1n)).toBe(1_000);
    }
    expect(checkpoints).toEqual([]);
  });
});

describe("scale", () => {
  test("L12 checkpoints that are due together are proposed in small batches, each in a turn of its own", () => {
    const batches: { atMs: number; size: number }[] = [];
    const { clock, lessor } = setUp({
      checkpoint: ({ length }) => batches.push({ atMs: clock.nowMs, size: length }),
    });
    lessor.promote(
      1,
      found(Array.from({ length: 3_000 }, (_, at) => ({ id: BigInt(at + 1), ttlSeconds: 3_600 }))),
    );
    clock.pass(302_000);
    expect(batches.map(({ size }) => size)).toEqual(Array.from({ length: 12 }, () => 250));
    expect(new Set(batches.map(({ atMs }) => atMs)).size).toBe(12);
  });

  test("L12 entries of revoked leases do not pile up", () => {
    const { clock, lessor } = setUp();
    lessor.promote(1, found([]));
    for (let id = 1n; id <= 20_000n; id++) {
      lessor.granted(id, 3_600);
      lessor.revoked(id);
    }
    expect(lessor.size).toBe(0);
    expect(lessor.entries).toBeLessThan(2_500);
    clock.pass(1_000);
  });

  slowTest("L12 renewing 100,000 leases adds no entries, and an idle scan visits none", () => {
    const { clock, lessor, asked } = setUp({ checkpoint: () => {} });
    lessor.promote(1, found([]));
    for (let id = 1n; id <= 100_000n; id++) lessor.granted(id, 60);
    for (let round = 0; round < 4; round++) {
      clock.pass(20_000);
      for (let id = 1n; id <= 100_000n; id++) expect(lessor.renew(id) === 60).toBe(true);
      expect(lessor.entries).toBe(100_000);
    }
    expect(asked).toEqual([]);
  });

  test("L1 L2 L3 L6 random leases never expire early, or later than the rate limit allows", () => {
    for (let seed = 1; seed <= 100; seed++) {
      const rng = new SeededRng(seed);
      const { clock, lessor, asked } = setUp({ answer: false, checkpoint: () => {} });
      lessor.promote(1, found([]));
      const dueAtMs = new Map<LeaseId, number>();
      let nextId = 1n;
      let checked = 0;
      for (let step = 0; step < 400; step++) {
        clock.pass(rng.below(700));
        for (const { id, atMs } of asked.splice(0)) {
          expect(atMs).toBeGreaterThanOrEqual(dueAtMs.get(id)!);
          checked++;
          if (rng.below(3) > 0) {
            lessor.revoked(id);
            dueAtMs.delete(id);
          }
        }
        if (rng.below(3) === 0) {
          const ttlSeconds = 1 + rng.below(20);
          lessor.granted(nextId, ttlSeconds);
          dueAtMs.set(nextId++, clock.nowMs + ttlSeconds * 1_000);
        }
        for (const id of dueAtMs.keys()) {
          if (rng.below(8) > 0) continue;
          const outcome = lessor.renew(id);
          if (clock.nowMs >= dueAtMs.get(id)!) expect(outcome).toBe("expired");
          else dueAtMs.set(id, clock.nowMs + (outcome as number) * 1_000);
        }
      }
      expect(checked).toBeGreaterThan(0);
      for (let i = 0; i < 200 && dueAtMs.size > 0; i++) {
        clock.pass(500);
        for (const { id } of asked.splice(0)) {
          lessor.revoked(id);
          dueAtMs.delete(id);
        }
      }
      expect(dueAtMs.size).toBe(0);
    }
  });
});

test("every rule of lease expiry is named by a test, and every named rule exists", () => {
  const rules = readFileSync(join(import.meta.dir, "rules.md"), "utf8");
  const source = ["lessor.test.ts", "lease-renewals.test.ts"]
    .map((name) => readFileSync(join(import.meta.dir, name), "utf8"))
    .join("");
  const declared = [...rules.matchAll(/^- (L\d+)\./gm)].map((match) => match[1]!);
  const titles = [...source.matchAll(/\btest\(\s*"([^"]+)/g)].map((match) => match[1]!).join(" ");
  const named = new Set([...titles.matchAll(/\bL\d+\b/g)].map(([id]) => id));
  expect(declared).toHaveLength(16);
  expect([...named].sort()).toEqual([...declared].sort());
});
