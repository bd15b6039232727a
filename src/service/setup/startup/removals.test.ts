/** Rule 2 in `service/setup/README.md`: objects that the previous file listed and the new file omits are removed. */
import { describe, expect, test } from "bun:test";
import { storedSchedule } from "../../../state/backup-records";
import { ruleFor } from "../../auth/oidc/identity";
import type { Setup } from "../setup";
import { issuerWith, setupWith } from "../test-support";
import {
  ctl,
  expectCluster,
  expectDiffering,
  expectStatus,
  rollOut,
  rulesIn,
  startedWith,
  unrelatedEdit,
} from "./test-support";

const root = { name: "root", password: "one" };
const web = { name: "web", password: "web's" };
const [prefixQuota, userQuota] = [
  { prefix: "é/", keys: 1 },
  { user: "web", requestsPerSecond: 1 },
];
const full = setupWith("one", {
  issuers: [issuerWith("a:root")],
  protectedPrefixes: ["web/", "-é "],
  quotas: [prefixQuota, userQuota],
});

describe.each<[string, Setup, Setup]>([
  ["a user", { users: [root] }, { users: [{ name: "web", password: "other", roles: ["root"] }] }],
  ["a role", { roles: [], users: [root, web] }, { roles: [{ name: "web" }] }],
  ["an issuer", { issuers: [] }, { issuers: [issuerWith("b:root")] }],
  ["a prefix quota", { quotas: [userQuota] }, { quotas: [{ ...prefixQuota, keys: 2 }] }],
  ["a user quota", { quotas: [prefixQuota] }, { quotas: [{ ...userQuota, requestsPerSecond: 2 }] }],
  ["a protected prefix", { protectedPrefixes: ["web/"] }, {}],
])("%s that the file drops", (_, without, change) => {
  test("is removed even if it was changed by other means, and returns with a rollback", async () => {
    const scene = await startedWith(full);
    await scene.apply(change);
    await rollOut(scene, { ...full, ...without });
    await expectCluster(scene, { ...full, ...without });
    await expectStatus(scene, scene.cluster.nodes[0]!, "verified", "setup-access");
    await rollOut(scene, full);
    await expectCluster(scene, full);
    await expectDiffering(scene, "");
  });
});

test("omitting whole sections removes their objects, but not root, authentication or the backups", async () => {
  const scene = await startedWith(full);
  await rollOut(scene, {});
  await expectCluster(scene, { authentication: true, users: [root], backup: full.backup! });
  expect(storedSchedule(scene.member.state.namedRecords)?.schedule?.to).toEqual(["/backups"]);
  await rollOut(scene, full);
  await expectCluster(scene, full);
});

test("what no file has listed stays, also with the first file", async () => {
  const manual: Setup = {
    roles: [{ name: "manual" }],
    users: [{ name: "manual", noPassword: true, roles: ["manual"] }],
    issuers: [{ ...issuerWith("a:manual", "manual"), audience: "manual" }],
    protectedPrefixes: ["manual/"],
    quotas: [{ prefix: "manual/", keys: 1 }],
  };
  const scene = await startedWith(undefined);
  await scene.apply(manual);
  for (const file of [full, {}]) await rollOut(scene, file);
  await expectCluster(scene, manual);
});

test("only the previous file counts, so a name that is used again is not removed again", async () => {
  const scene = await startedWith(setupWith("one"));
  await rollOut(scene, { users: [root] });
  await ctl(scene, { case: "userAdd", value: { name: "web", options: { noPassword: true } } });
  await rollOut(scene, { users: [root], ...unrelatedEdit });
  expect(scene.member.state.auth.userNames()).toEqual(["root", "web"]);
  await expectStatus(scene, scene.cluster.nodes[0]!, "verified", "setup-access");
});

test("a rollback keeps the certificates of a removed user valid, and another use of the name does not", async () => {
  const scene = await startedWith(setupWith("one"));
  const generation = () => scene.member.state.auth.generationOf("web");
  for (const file of [{}, setupWith("one")]) await rollOut(scene, file);
  expect(generation()).toBe(0);
  await rollOut(scene, {});
  await scene.apply({ users: [web] });
  expect(generation()).toBeGreaterThan(0);
});

test("a renamed issuer replaces the old one", async () => {
  const scene = await startedWith(full);
  await rollOut(scene, { ...full, issuers: [issuerWith("a:root", "company")] });
  expect(scene.member.state.auth.issuers.map(({ name }) => name)).toEqual(["company"]);
});

test("a rule that still names a removed user does not block the removal", async () => {
  const issuers = [issuerWith("a:web")];
  const scene = await startedWith(setupWith("one", { issuers }));
  await rollOut(scene, setupWith("one", { issuers, users: [root] }));
  expect([scene.member.state.auth.userNames(), rulesIn(scene)]).toEqual([["root"], "a:web"]);
});

const words = (text: string): string[] => text.split(" ").filter(Boolean);

/** Each permission is written as PREFIX:ACCESS. */
function withPermissions(text: string): Setup {
  const permissions = words(text).map((one) => {
    const [prefix, access] = one.split(":") as [string, "read" | "write" | "readwrite"];
    return { prefix, access };
  });
  return { roles: [{ name: "web", permissions }] };
}

test.each([
  // previous file, cluster, file, result
  ["a dropped one is revoked", "a:read b:read", "a:read b:read x:read", "a:read", "a:read x:read"],
  ["a dropped one is revoked although it was widened", "a:read", "a:readwrite", "", ""],
  ["narrowing revokes the difference", "a:readwrite", "a:readwrite x:read", "a:read", "a:read x:read"],
  ["narrowing grants nothing", "a:readwrite", "a:write", "a:read", ""],
  ["widening neither revokes nor grants", "a:read", "a:read x:read", "a:readwrite", "a:read x:read"],
  ["swapping only revokes", "a:read", "a:read x:read", "a:write", "x:read"],
  ["access from other means stays", "a:read", "a:readwrite", "a:read b:read", "a:readwrite"],
  ["a revoked one stays revoked", "a:read b:read", "a:read", "a:read b:readwrite", "a:read"],
  ["a narrower replacement stays", "a:read", "ab:read", "a:read c:read", "ab:read"],
])("permissions of a changed role: %s", async (_, previous, cluster, file, result) => {
  const scene = await startedWith(withPermissions(previous));
  await scene.apply(withPermissions(cluster));
  await rollOut(scene, withPermissions(file));
  await expectCluster(scene, withPermissions(result));
  await expectDiffering(scene, result === file ? "" : 'role "web"');
});

const withRoles = (text: string): Setup => ({
  roles: words("a b c x").map((name) => ({ name })),
  users: [{ ...web, roles: words(text) }],
});

test.each([
  // previous file, cluster, file, result
  ["a dropped one is revoked", "a root", "a root x", "a", "a x"],
  ["a new one waits", "a b", "a b x", "a c", "a x"],
  ["a revoked one stays revoked", "a root", "a", "a b root", "a"],
  ["dropping the revoked one ends the difference", "a root", "a", "a", "a"],
])("roles of a changed user: %s", async (_, previous, cluster, file, result) => {
  const scene = await startedWith(withRoles(previous));
  await scene.apply(withRoles(cluster));
  await rollOut(scene, withRoles(file));
  await expectCluster(scene, withRoles(result));
  await expectDiffering(scene, result === file ? "" : 'user "web"');
});

const withRules = (rules: string): Setup => ({
  users: [root, web, { name: "none", noPassword: true }],
  issuers: [issuerWith(rules)],
});

test.each([
  // previous file, cluster, file, result
  ["a dropped one admits nobody", "a:web b:web", "a:web b:web x:root", "b:web", "a: b:web x:root"],
  [
    "a dropped one admits nobody although it was changed",
    "a:web b:web",
    "a:root b:web x:web",
    "b:web",
    "a: b:web x:web",
  ],
  ["one with another user is dropped", "a:root", "a:root x:web", "a:web", "a: x:web"],
  ["one that already has the listed user stays", "a:root", "a:web x:web", "a:web", "a:web x:web"],
  ["a new one waits", "a:web", "x:none a:web", "b:root a:web", "x:none a:web"],
  ["a restriction stays", "a:root b:root c:web", "a:root b:none c:web", "b:root c:web", "a: b:none c:web"],
  ["a changed order stays", "a:root b:web", "b:web a:root", "a:root b:web c:web", "b:web a:root"],
  ["a deleted one stays deleted", "a:root c:web", "c:web", "a:web c:web", "c:web"],
  ["a demotion is not undone", "a:root b:web", "b:web a:root", "a:root", "b: a:root"],
])("rules of a changed issuer: %s", async (_, previous, cluster, file, result) => {
  const scene = await startedWith(withRules(previous));
  await scene.apply(withRules(cluster));
  await rollOut(scene, withRules(file));
  expect(rulesIn(scene)).toBe(result);
  await expectDiffering(scene, result === file ? "" : 'issuer "corp"');
});

test("a removed rule does not hand its clients to a later rule, until keelson apply", async () => {
  const scene = await startedWith(withRules("a:web b:web"));
  await scene.apply(withRules("a:web b:web x:root"));
  const userOf = (...groups: string[]) =>
    ruleFor(scene.member.state.auth.issuers[0]!, { issuer: "corp", sub: "alice", groups })?.user;
  const edited = withRules("b:web");
  for (const file of [edited, { ...edited, ...unrelatedEdit }]) {
    await rollOut(scene, file);
    expect([userOf("a", "x"), userOf("b"), userOf("x")]).toEqual(["", "web", "root"]);
  }
  await scene.apply(edited);
  expect(rulesIn(scene)).toBe("b:web");
  await expectDiffering(scene, "");
});
