/** What `--apply-file` does on a standby, and after a migration or a promotion has replaced the users. */
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { describe, expect, test } from "bun:test";
import type { Node } from "../../../../test/sim/cluster";
import { StandbyChangeSchema } from "../../../proto/gen/keelson/command_pb";
import {
  MoveBatch_AuthSchema,
  MoveBatchSchema,
  MoveInRequestSchema,
} from "../../../proto/gen/keelson/move_pb";
import { hashPassword } from "../../auth/passwords";
import { permissionOf } from "../sections/roles";
import type { Setup } from "../setup";
import { issuerWith, type Scene, setupWith } from "../test-support";
import {
  applied,
  expectCluster,
  expectDiffering,
  expectInEffect,
  expectStatus,
  rollOut,
  rulesIn,
  singleMember,
  startAll,
  unrelatedEdit,
} from "./test-support";

type Change = NonNullable<MessageInitShape<typeof StandbyChangeSchema>["change"]>;

const file = setupWith("one");
const withoutWeb = setupWith("one", { users: file.users!.slice(0, 1) });
const otherGrants = { roles: [{ name: "web", permissions: [{ prefix: "shop/", access: "read" as const }] }] };

/** The users and roles of a source that matches this setup. The role root is not stored, which etcd allows. */
async function authOf({ users = [], roles = [] }: Setup) {
  return create(MoveBatch_AuthSchema, {
    enabled: true,
    users: await Promise.all(
      users.map(async ({ name, password, roles: granted = [name] }) => ({
        name: Buffer.from(name),
        password: Buffer.from(await hashPassword(password!, 4)),
        roles: granted,
      })),
    ),
    roles: roles.map(({ name, permissions = [] }) => ({
      name: Buffer.from(name),
      keyPermission: permissions.map(permissionOf),
    })),
  });
}

const send = (scene: Scene, change: Change) =>
  scene.settle(scene.member.propose({ case: "standby", value: create(StandbyChangeSchema, { change }) }));

async function standbyOf(source: Setup, own: Setup): Promise<[Scene, Node]> {
  const scene = singleMember();
  await send(scene, { case: "begin", value: true });
  await startAll(scene, own);
  const access = {
    version: "1",
    revision: 1,
    isEnabled: source.authentication,
    hasUsers: true,
    verifiedUsers: [],
  };
  const auth = await authOf(source);
  // The standby of a source without authentication keeps its own root.
  if (!source.authentication) auth.users[0] = scene.member.state.auth.user("root")!;
  await send(scene, { case: "findings", value: { json: JSON.stringify({ access }), auth } });
  await send(scene, { case: "confirmedUntilMs", value: 1n });
  return [scene, scene.cluster.nodes[0]!];
}

async function promote(scene: Scene): Promise<void> {
  await send(scene, { case: "takeOver", value: { run: "a" } });
  await send(scene, { case: "release", value: { run: "a", revision: 100n } });
  expect(scene.member.state.standby.record?.role).toBe("promoted");
}

async function promotedFrom(source: Setup, own: Setup): Promise<[Scene, Node]> {
  const [scene, m1] = await standbyOf(source, own);
  await expectStatus(scene, m1, "except for the users and roles");
  await promote(scene);
  return [scene, m1];
}

async function migratedFrom(source: Setup, own: Setup): Promise<[Scene, Node]> {
  const scene = singleMember();
  await startAll(scene, own);
  const batch = { fromRevision: 1n, revision: 1n, isLast: true, auth: await authOf(source) };
  const data = toBinary(MoveBatchSchema, create(MoveBatchSchema, batch));
  await scene.settle(
    scene.member.propose({ case: "moveIn", value: create(MoveInRequestSchema, { source: 7n, data }) }),
  );
  return [scene, scene.cluster.nodes[0]!];
}

describe.each([
  ["a migration", migratedFrom],
  ["a promotion", promotedFrom],
])("after %s", (_, replaced) => {
  test("a user or password that the source lacks is not brought back by an edit or a rollback", async () => {
    const [scene] = await replaced({ ...file, users: [{ name: "root", password: "source" }] }, file);
    await expectDiffering(scene, 'the password of user "root", user "web" and the password of user "web"');
    for (const version of [{ ...file, ...unrelatedEdit }, file]) {
      await rollOut(scene, version);
      expect(scene.member.state.auth.userNames()).toEqual(["root"]);
      expect(await scene.hasRootPassword("source")).toBe(true);
    }
    await scene.apply(file);
    await expectDiffering(scene, "");
  });

  test("a role that differs at the source is left alone until keelson apply", async () => {
    const [scene] = await replaced({ ...file, ...otherGrants }, file);
    const edited = { ...file, ...unrelatedEdit };
    await rollOut(scene, edited);
    await expectCluster(scene, { ...edited, ...otherGrants });
    await expectDiffering(scene, 'role "web"');
    await scene.apply(edited);
    await expectDiffering(scene, "");
  });

  test("a file that matches the source takes effect, and so does its next edit", async () => {
    const [scene, m1] = await replaced(file, file);
    await expectStatus(scene, m1, applied);
    await rollOut(scene, setupWith("two"));
    await expectCluster(scene, setupWith("two"));
  });

  test("the file does not disable the source's authentication", async () => {
    const open = { authentication: false };
    const [scene] = await replaced(file, open);
    await rollOut(scene, { ...open, ...unrelatedEdit });
    await expectDiffering(scene, "authentication");
    expect(scene.member.state.auth.enabled).toBe(true);
  });
});

describe("on a standby", () => {
  const withRules = (rules: string) => ({ ...file, issuers: [issuerWith(rules)] });

  test("issuers follow the file, because they are not copied", async () => {
    const [scene, m1] = await standbyOf(withoutWeb, withRules("a:root"));
    await rollOut(scene, withRules("b:web"));
    expect(rulesIn(scene)).toBe("b:web");
    await expectStatus(scene, m1, "verified");
    await promote(scene);
    expect(rulesIn(scene)).toBe("b:web");
    expect(scene.member.state.auth.userNames()).toEqual(["root"]);
    await rollOut(scene, file);
    expect(rulesIn(scene)).toBe("");
  });

  test("a rule may name a user that has not been copied yet", async () => {
    const scene = singleMember();
    await send(scene, { case: "begin", value: true });
    void scene.start(scene.member, { ...withoutWeb, issuers: [issuerWith("a:web")] });
    await expectInEffect(scene);
    expect(rulesIn(scene)).toBe("a:web");
  });

  test("the file sets the password of the standby's own root, even without `authentication: true`", async () => {
    const [scene] = await standbyOf({ ...file, authentication: false }, file);
    await rollOut(scene, { users: [{ name: "root", password: "two" }] });
    expect(await scene.hasRootPassword("two")).toBe(true);
  });

  test("an edit changes no user or role, before or after the promotion", async () => {
    const [scene, m1] = await standbyOf(file, file);
    const edited = setupWith("two", { roles: [{ name: "web" }, { name: "new" }] });
    await rollOut(scene, edited);
    await expectStatus(scene, m1, "except for the users and roles");
    await promote(scene);
    await rollOut(scene, edited);
    await expectDiffering(scene, 'role "web", role "new" and the password of user "root"');
    expect(await scene.apply(file, { dryRun: true })).toEqual(['create role "root"']);
  });

  test("a user that the file drops is reported, also after the promotion", async () => {
    const [scene, m1] = await standbyOf(file, file);
    await rollOut(scene, withoutWeb);
    await expectStatus(scene, m1, "keelson ctl user delete web (on the source)", "setup-access");
    await promote(scene);
    await expectStatus(scene, m1, "keelson ctl user delete web", "setup-access");
    expect(await scene.apply(file, { dryRun: true })).toEqual(['create role "root"']);
  });
});
