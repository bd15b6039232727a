/** What `--apply-file` does on a standby, and after a migration or a promotion has replaced the users. */
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { describe, expect, test } from "bun:test";
import type { Node } from "../../../test/sim/cluster";
import { StandbyChangeSchema } from "../../proto/gen/keelson/command_pb";
import { MoveBatch_AuthSchema, MoveBatchSchema, MoveInRequestSchema } from "../../proto/gen/keelson/move_pb";
import { hashPassword } from "../auth/passwords";
import { permissionOf } from "./sections/roles";
import type { Setup } from "./setup";
import { expectStatus, issuerWith, Scene, setupWith, startWithLineage } from "./test-support";

type Change = NonNullable<MessageInitShape<typeof StandbyChangeSchema>["change"]>;

const file = setupWith("one");
const withoutWeb = setupWith("one", { users: file.users!.slice(0, 1) });
const unrelatedEdit = { protectedPrefixes: ["edit/"] };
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
const letMembersCompare = (scene: Scene) => scene.settle(scene.member.pause(2_000));
const startAll = (scene: Scene, setup: Setup) =>
  scene.settle(Promise.all(scene.cluster.running().map((member) => scene.start(member, setup))));

async function rollOut(scene: Scene, setup: Setup): Promise<void> {
  for (const node of scene.cluster.nodes) await scene.restart(node, setup);
}

async function standbyOf(source: Setup, own: Setup): Promise<[Scene, Node]> {
  const scene = new Scene();
  await send(scene, { case: "begin", value: true });
  await startAll(scene, own);
  const access = {
    version: "1",
    revision: 1,
    isEnabled: source.authentication,
    hasUsers: true,
    verifiedUsers: [],
  };
  await send(scene, {
    case: "findings",
    value: { json: JSON.stringify({ access }), auth: await authOf(source) },
  });
  await send(scene, { case: "confirmedUntilMs", value: 1n });
  await letMembersCompare(scene);
  return [scene, scene.cluster.nodes[0]!];
}

async function promote(scene: Scene): Promise<void> {
  await send(scene, { case: "takeOver", value: { run: "a" } });
  await send(scene, { case: "release", value: { run: "a", revision: 100n } });
  expect(scene.member.state.standby.record?.role).toBe("promoted");
  await letMembersCompare(scene);
}

async function promotedFrom(source: Setup, own: Setup): Promise<[Scene, Node]> {
  const [scene, m1] = await standbyOf(source, own);
  for (const node of scene.cluster.nodes) await expectStatus(scene, node, "except for the users and roles");
  await promote(scene);
  return [scene, m1];
}

async function migratedFrom(source: Setup, own: Setup): Promise<[Scene, Node]> {
  const scene = new Scene();
  await startAll(scene, own);
  const batch = { fromRevision: 1n, revision: 1n, isLast: true, auth: await authOf(source) };
  const data = toBinary(MoveBatchSchema, create(MoveBatchSchema, batch));
  await scene.settle(
    scene.member.propose({ case: "moveIn", value: create(MoveInRequestSchema, { source: 7n, data }) }),
  );
  await letMembersCompare(scene);
  return [scene, scene.cluster.nodes[0]!];
}

describe.each([
  ["a migration", migratedFrom],
  ["a promotion", promotedFrom],
])("after %s", (_, replaced) => {
  test("a user or password that the source lacks is not brought back by an edit or a rollback", async () => {
    const [scene, m1] = await replaced({ ...file, users: [{ name: "root", password: "source" }] }, file);
    await expectStatus(
      scene,
      m1,
      'warning: The setup file lists access that was removed from the cluster: user "web"',
    );
    await expectStatus(scene, m1, 'it would bring back the password of user "root"');
    for (const version of [{ ...file, ...unrelatedEdit }, withoutWeb, file]) {
      await rollOut(scene, version);
      expect(scene.member.state.auth.userNames()).toEqual(["root"]);
      expect(await scene.hasRootPassword("source")).toBe(true);
    }
    await scene.apply(file);
    await expectStatus(scene, m1, "verified");
  });

  test("a file that would change a copied role waits for keelson apply, even if it is edited", async () => {
    const [scene, m1] = await replaced({ ...file, ...otherGrants }, file);
    await expectStatus(scene, m1, "The file would change restored or copied access");
    const edited = { ...file, ...unrelatedEdit };
    const before = scene.versions;
    // If the members had different files that both match the cluster, either could take effect.
    await rollOut(scene, edited);
    expect(scene.versions).toBe(before);
    await scene.apply(edited);
    await expectStatus(scene, m1, "verified");
  });

  test("new access in such a file also waits after a recovery", async () => {
    const [scene, m1] = await replaced({ ...file, ...otherGrants }, file);
    await scene.forgetVersions();
    const withNewUser = {
      ...withoutWeb,
      roles: [],
      users: [...withoutWeb.users!, { name: "new", noPassword: true }],
    };
    await startWithLineage(scene, m1, { ancestors: [{ series: "old" }] }, withNewUser);
    await expectStatus(scene, m1, 'user "new". The file would change restored or copied access');
  });

  test("a file that matches the source takes effect, and so does its next edit", async () => {
    const [scene, m1] = await replaced(file, file);
    await expectStatus(scene, m1, "verified: The setup file is applied. ");
    await scene.restart(m1, setupWith("two"));
    expect(await scene.apply(setupWith("two"), { dryRun: true })).toEqual([]);
  });

  test("the file does not disable the source's authentication", async () => {
    const open = { authentication: false };
    const [scene, m1] = await replaced(file, open);
    await rollOut(scene, { ...open, ...unrelatedEdit });
    await expectStatus(scene, m1, '"authentication: false"');
    expect(scene.member.state.auth.enabled).toBe(true);
  });
});

describe("on a standby", () => {
  const withRules = (rules: string) => ({ ...file, issuers: [issuerWith(rules)] });
  const rulesIn = ({ member }: Scene) =>
    member.state.auth.issuers.flatMap(({ rules }) => rules.map(({ value, user }) => `${value}:${user}`));

  test("issuers follow the file, because they are not copied", async () => {
    const [scene, m1] = await standbyOf(withoutWeb, withRules("a:root"));
    await rollOut(scene, withRules("b:web"));
    expect(rulesIn(scene)).toEqual(["b:web"]);
    await expectStatus(scene, m1, "verified");
    await promote(scene);
    expect(rulesIn(scene)).toEqual(["b:web"]);
    expect(scene.member.state.auth.userNames()).toEqual(["root"]);
  });

  test("after a promotion during a rollout, the status does not assume that a waiting file is the newer one", async () => {
    const [scene, m1] = await standbyOf(file, withRules("a:root"));
    await scene.restart(m1, withRules("b:web"));
    await promote(scene);
    const m2 = scene.cluster.nodes[1]!;
    await expectStatus(scene, m2, "that of m1. If this file is older, replace it with that version.");
    await scene.restart(m2, withRules("b:web"));
    await expectStatus(scene, m2, "verified");
    expect(rulesIn(scene)).toEqual(["b:web"]);
  });

  test("a rule may name a user that has not been copied yet", async () => {
    const [scene] = await standbyOf(file, { ...withoutWeb, issuers: [issuerWith("a:web")] });
    expect(rulesIn(scene)).toEqual(["a:web"]);
  });

  test("the file sets the password of the standby's own root, even without `authentication: true`", async () => {
    const [scene] = await standbyOf({ ...file, authentication: false }, file);
    await rollOut(scene, { users: [{ name: "root", password: "two" }] });
    expect(await scene.hasRootPassword("two")).toBe(true);
  });

  test("an edit changes no user or role, before or after the promotion", async () => {
    const [scene, m1] = await standbyOf(file, file);
    const edited = setupWith("two", { roles: [...file.roles!, { name: "new" }], ...unrelatedEdit });
    await rollOut(scene, edited);
    await expectStatus(scene, m1, "except for the users and roles");
    await promote(scene);
    await rollOut(scene, edited);
    await expectStatus(scene, m1, 'lists access that was removed from the cluster: role "new"');
    expect(await scene.apply(file, { dryRun: true })).toEqual([]);
  });

  test.each([
    ["a user", file, withoutWeb, "keelson ctl user delete web", " (on the source)"],
    ["an issuer", withRules("a:web"), file, "issuers: []", ""],
  ])(
    "%s that the file drops is reported, also after the promotion",
    async (_, earlier, later, remedy, where) => {
      const [scene, m1] = await standbyOf(file, earlier);
      await rollOut(scene, later);
      await expectStatus(scene, m1, remedy + where, "setup-access");
      await promote(scene);
      await expectStatus(scene, m1, remedy, "setup-access");
    },
  );
});
