/** A password is tracked separately from its user, and is compared with the previous file by its hash. */
import { expect, test } from "bun:test";
import { silentLogger } from "../../../base/log";
import { RequiredAuthentication } from "../required-authentication";
import type { Setup } from "../setup";
import { type Scene, setupWith } from "../test-support";
import {
  changePassword,
  ctl,
  expectCluster,
  expectDiffering,
  rollOut,
  singleMember,
  startAll,
  startedWith,
  unrelatedEdit,
} from "./test-support";

const rootPassword = 'the password of user "root"';

test("a replaced password stays replaced through edits, omissions and rollbacks", async () => {
  const scene = await startedWith(setupWith("one"));
  await changePassword(scene, "root", "manual");
  for (const file of [setupWith("one", unrelatedEdit), {}, setupWith("one"), setupWith("two")]) {
    await rollOut(scene, file);
    expect(await scene.hasRootPassword("manual")).toBe(true);
  }
  await expectDiffering(scene, rootPassword);
});

test("a file with the current password ends the difference", async () => {
  const scene = await startedWith(setupWith("one"));
  await changePassword(scene, "root", "manual");
  await rollOut(scene, setupWith("manual"));
  await expectDiffering(scene, "");
  await rollOut(scene, setupWith("two"));
  expect(await scene.hasRootPassword("two")).toBe(true);
});

test("a user's password and roles are left alone separately", async () => {
  const withUsers = (a: [string, ...string[]], b: [string, ...string[]]): Setup => ({
    roles: [{ name: "old" }, { name: "new" }],
    users: Object.entries({ a, b }).map(([name, [password, ...roles]]) => ({ name, password, roles })),
  });
  const scene = await startedWith(withUsers(["one", "old"], ["one", "old"]));
  await changePassword(scene, "a", "manual");
  await ctl(scene, { case: "userRevokeRole", value: { name: "b", role: "old" } });
  await rollOut(scene, withUsers(["two", "new"], ["two", "new"]));
  await expectCluster(scene, withUsers(["manual", "new"], ["two"]));
  await expectDiffering(scene, 'the password of user "a" and user "b"');
});

test("an edit keeps the hashes of unchanged passwords, so that nobody is logged out", async () => {
  const scene = await startedWith(setupWith("one"));
  const hashes = () => ["root", "web"].map((name) => scene.member.state.auth.user(name)!.password.toHex());
  const before = hashes();
  await rollOut(
    scene,
    setupWith("one", { users: setupWith("one").users!.map((one) => ({ ...one, roles: [] })) }),
  );
  expect(hashes()).toEqual(before);
});

test.each<[string, (scene: Scene) => Promise<unknown>, string]>([
  ["a member that runs with the file", (scene) => rollOut(scene, setupWith("one")), "two"],
  ["keelson apply", (scene) => scene.apply(setupWith("one")), "two"],
  ["a dry run", (scene) => scene.apply(setupWith("one"), { dryRun: true }), "one"],
])("the same password is set again, and %s sees it", async (_, compare, afterEdit) => {
  const scene = await startedWith(setupWith("one"));
  await rollOut(scene, undefined);
  await changePassword(scene, "root", "one");
  await compare(scene);
  await rollOut(scene, setupWith("two"));
  expect(await scene.hasRootPassword(afterEdit)).toBe(true);
});

test("keelson apply that goes back to the file's password lets the next edit set it", async () => {
  const scene = await startedWith(setupWith("one"));
  await rollOut(scene, undefined);
  for (const password of ["tried", "one"]) await scene.apply(setupWith(password));
  await rollOut(scene, setupWith("tried"));
  expect(await scene.hasRootPassword("tried")).toBe(true);
});

test("root's password follows a file that lists it again", async () => {
  const scene = await startedWith(setupWith("one"));
  for (const file of [unrelatedEdit, {}, setupWith("two")]) await rollOut(scene, file);
  expect(await scene.hasRootPassword("two")).toBe(true);
});

const passwordless = setupWith("one", { users: [{ name: "root", noPassword: true }] });

test("noPassword follows the file in both directions", async () => {
  const scene = await startedWith(passwordless);
  for (const file of [setupWith("one"), passwordless]) {
    await rollOut(scene, file);
    await expectCluster(scene, file);
    await expectDiffering(scene, "");
  }
});

test.each([
  ["a password that was set", passwordless, setupWith("reset")],
  ["a password that was removed", setupWith("one"), passwordless],
])("%s by other means is left alone", async (_, file, { users }) => {
  const scene = await startedWith(file);
  const root = { users: users!.slice(0, 1) };
  await scene.apply(root);
  await rollOut(scene, { ...file, ...unrelatedEdit });
  expect(await scene.apply(root, { dryRun: true })).toEqual([]);
  await expectDiffering(scene, rootPassword);
});

test.each([
  ["the first file", setupWith("one")],
  ["a later file", unrelatedEdit],
])("%s gives a password to the root user that --secure has created", async (_, first) => {
  const scene = singleMember();
  const required = new RequiredAuthentication(scene.member, scene.service(scene.member), silentLogger);
  await scene.settle(required.enabled(() => {}));
  await startAll(scene, first);
  await rollOut(scene, setupWith("one"));
  await expectCluster(scene, setupWith("one"));
  await expectDiffering(scene, "");
});
