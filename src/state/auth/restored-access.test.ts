import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { revocationLevel } from "../../base/feature-level";
import { SetupChangeSchema } from "../../proto/gen/keelson/command_pb";
import { openStateDatabase } from "../../storage/sqlite";
import { readAuth } from "../database/generation";
import type { AuthTable } from "./auth-table";
import { restoredAccess } from "./restored-access";

/** Each user has a rule, in this order. */
function tableOf(...names: string[]): AuthTable {
  const auth = readAuth(openStateDatabase(":memory:"));
  const users = names.map((name) => ({ name: Buffer.from(name) }));
  const rules = names.map((user) => ({ claim: "group", value: user, user }));
  auth.applySetup(create(SetupChangeSchema, { users, issuers: { list: [{ name: "corp", rules }] } }));
  return auth;
}

test("equal access lists nothing", () => {
  expect(restoredAccess(tableOf("a"), tableOf("a"))).toEqual({ issuers: 1, granted: [], ended: [] });
});

test("a rule that is no longer overridden is listed, and counts as new from feature level 7", () => {
  const now = tableOf("first", "blocked", "staff");
  expect(restoredAccess(now, tableOf("first", "staff"))).toMatchObject({
    granted: ['Rule precedence of issuers: "corp"'],
    ended: ['Users: "blocked"'],
  });
  for (const level of [revocationLevel - 1, revocationLevel]) {
    const restored = tableOf("first", "staff");
    restored.succeed(now, level);
    expect(restored.issuers[0]!.rules.map(({ addedAfter }) => addedAfter > 0n)).toEqual([
      false,
      level === revocationLevel,
    ]);
  }
});

test("another store's revocation is listed, and ends logins even if the password is the same", () => {
  const [now, other] = [tableOf("a"), tableOf("a")];
  other.generations.advance("a", 1_000);
  expect(restoredAccess(now, other).ended).toEqual(['Certificates of: "a"']);
  const before = now.passwordRevisionOf("a");
  now.replace({ enabled: false, revision: 9n, users: [now.user("a")!], roles: [] }, revocationLevel);
  expect(now.passwordRevisionOf("a")).toBe(before);
  now.addRevocations([...other.generations.all]);
  expect([now.generationOf("a"), now.passwordRevisionOf("a")]).toEqual([1_000, 9n]);
});
