import { expect, test } from "bun:test";
import { openStateDatabase } from "../../storage/sqlite";
import { StateMachine } from "../state-machine";
import { apply, bytes, bulkBytes, compactFully, put, reopened } from "../test-support";

function write(state: StateMachine, key: string, envelope: Parameters<typeof apply>[3]): number {
  return apply(state, { case: "put", value: { key: bytes(key) } }, 1, envelope).result.revision;
}

test("each revision has its own writer, across blocks and restarts, and none is guessed", () => {
  let state = StateMachine.open(openStateDatabase(":memory:"));
  const expected = new Map<number, unknown>();
  for (let n = 0; n < 1_300; n++) {
    const user = `u${n % 3}`;
    if (n % 7 === 0) expected.set(put(state, "old release").revision, undefined);
    else if (n % 7 === 1)
      expected.set(write(state, "k", { user, clientAddress: "::1", byAdminToken: true }), {
        user,
        address: "::1",
        by: "admin-token",
      });
    else
      expected.set(write(state, "k", { user, clientIpv4: 0xc0000200 + (n % 2) }), {
        user,
        address: `192.0.2.${n % 2}`,
        by: "client",
      });
    if (n % 300 === 0) state = reopened(state);
  }
  expect<unknown[]>([...expected.keys()].map((revision) => state.keys.writerOf(revision))).toEqual([
    ...expected.values(),
  ]);
  expect(state.keys.writerOf(state.revision + 1)).toBeUndefined();
});

test("an expired lease is recorded as the writer of its deletions", () => {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  apply(state, { case: "leaseGrant", value: { ID: 7n, TTL: 5n } });
  put(state, "k", "v", 7n);
  apply(state, { case: "leaseRevoke", value: { id: 7n, expiredInTerm: 1n } }, 1, { version: 4 });
  expect(state.keys.writerOf(3)).toEqual({ user: "", address: "", by: "lease-expiry" });
});

test("writers are compacted with their versions, and a current value keeps its writer", () => {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  const config = write(state, "config", { user: "a".repeat(100_000), clientIpv4: 1 });
  for (let n = 0; n < 5_000; n++) write(state, "hot", { clientIpv4: 2 + (n % 9) });
  expect(bulkBytes(state)).toBeWithin(5_000, 5 * 5_000);
  compactFully(state);
  expect(bulkBytes(state)).toBeLessThan(300);
  const again = reopened(state);
  expect(again.keys.writerOf(config)?.user).toBe(`${"a".repeat(128)}…`);
  expect([again.keys.writerOf(config + 1), again.keys.writerOf(again.revision)?.by]).toEqual([
    undefined,
    "client",
  ]);
});

test("the writer history of a single client takes almost no space", () => {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  for (let n = 0; n < 5_000; n++) write(state, `k${n}`, { clientIpv4: 1 });
  expect(bulkBytes(state)).toBeWithin(1, 5_000 / 5);
});
