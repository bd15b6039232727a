import { expect, test } from "bun:test";
import { SharedPool } from "./shared-pool";

test("one user may fill the pool, and eight more each get their share", () => {
  const pool = new SharedPool("rollbacks", 80);
  let total = 0;
  const takeAll = (): number => {
    let own = 0;
    for (; pool.admits({ total, own }); own++) total++;
    return own;
  };
  expect(Array.from({ length: 10 }, takeAll)).toEqual([80, 10, 10, 10, 10, 10, 10, 10, 10, 0]);
});

test("a user is reported only when over their share under contention", () => {
  const pool = new SharedPool("jobs", 4, 1_000);
  expect(pool.breachOf("alice", { total: 4, own: 4 })).toBeUndefined();
  expect(pool.breachOf("alice", { total: 8, own: 0 })).toBeUndefined();
  expect(pool.breachOf("alice", { total: 5, own: 4 })).toEqual({
    target: { kind: "user", name: "alice" },
    limit: "jobs",
    figures: { max: 1, usage: 4, requested: 1 },
    retryAfterMs: 1_000,
  });
});
