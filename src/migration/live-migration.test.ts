import { expect, test } from "bun:test";
import { systemClock } from "../base/system";
import { LiveMigration } from "./live-migration";
import type { Store } from "./store";
import type { Display, Target } from "./target";

const nothing = async () => {};

test("a user added to a frozen source during hash comparison is migrated", async () => {
  const users: string[] = [];
  const copied: unknown[] = [];
  const store = {
    clock: systemClock,
    signal: AbortSignal.abort(),
    client: { options: {}, stream: () => new Promise(() => {}) },
    isFrozen: async () => true,
    requireIntact: nothing,
    hasWeakFreeze: async () => false,
    authRevision: async () => 0,
    revision: async () => 1,
    count: async () => 0,
    keys: () => [],
    leaseIds: async () => new Set(),
    call: async () => ({ users, roles: [] }),
    callIfKnown: async () => ({}),
  } as unknown as Store;
  const target: Target = {
    revision: 1,
    isExact: false,
    begin: nothing,
    copy: nothing,
    apply: nothing,
    grant: nothing,
    keepLeases: nothing,
    compact: nothing,
    finish: nothing,
    isSuperseded: async () => false,
    replaceAuth: async (auth) => void copied.push(...auth.users),
    [Symbol.dispose]() {},
  };
  const snapshot = {
    auth: () => ({ users: [...users], roles: [] }),
    generations: () => new Map(),
    [Symbol.dispose]() {},
  };
  const display: Display = {
    say() {},
    async during(line, work) {
      if (line.startsWith("comparing")) users.push("alice");
      return work(() => {});
    },
  };
  const options = {
    takeSnapshot: async () => snapshot as never,
    freezesSource: true,
    display,
    following() {},
    isToldToCutOver: () => true,
  };
  await new LiveMigration(store, store, target, options).run();
  expect(copied).toEqual(["alice"]);
});
