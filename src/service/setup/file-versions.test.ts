/** Which version of the setup file is in effect after edits, reverts and restarts of simulated members. */
import { create } from "@bufbuild/protobuf";
import { describe, expect, test } from "bun:test";
import { pick, shuffled } from "../../../test/faults/everything/draw";
import type { Node } from "../../../test/sim/cluster";
import { isFullLevel } from "../../../test/tools/level";
import { generateIdentity } from "../../base/crypto/age/keys";
import { type Caller, thisMember } from "../../api/caller";
import { PlainCall } from "../../api/plain-call";
import { hex16 } from "../../base/ids";
import { SeededRng } from "../../base/rng";
import { AuthChangeSchema } from "../../proto/gen/keelson/command_pb";
import { afterRemoval, forcedContext } from "../../state/lineage";
import { appliedFilesKind, appliedFilesName, replacedUsersKind, replacedUsersName } from "../../state/setup";
import { passwordLogin } from "../auth/access";
import { hashPassword } from "../auth/passwords";
import { type Setup, unknownPassword } from "./setup";
import { expectStatus, issuerWith, Scene, setupWith, startWithLineage, validated } from "./test-support";

async function startedWith(setup: Setup): Promise<[Scene, Node, Node, Node]> {
  const scene = new Scene();
  await scene.settle(Promise.all(scene.cluster.running().map((member) => scene.start(member, setup))));
  return [scene, ...(scene.cluster.nodes as [Node, Node, Node])];
}

const pending = (scene: Scene, setup: Setup) => scene.apply(setup, { dryRun: true });

describe("a member that is behind", () => {
  test("applies nothing, and names the member whose restart would", async () => {
    const [scene, m1, m2, m3] = await startedWith(setupWith("one"));
    await scene.restart(m1, setupWith("two"));
    await expectStatus(scene, m3, "warning: Another version of the setup file is in effect.");
    await expectStatus(scene, m3, "is that of m1.");
    const before = scene.versions;
    const edited = setupWith("three", { protectedPrefixes: ["new/"] });
    await scene.restart(m2, edited);
    await expectStatus(
      scene,
      m2,
      'user "root", protected prefix "new/". The version in effect is that of m1. ' +
        "If this file is older, replace it with that version. If it is newer, restart m1 with it, or run",
    );
    expect(scene.versions).toBe(before);
    await scene.restart(m1, edited);
    expect(await pending(scene, edited)).toEqual([]);
    await expectStatus(scene, m2, "verified");
  });

  test("has the version in effect after keelson apply", async () => {
    const [scene, m1, m2] = await startedWith(setupWith("one"));
    await scene.restart(m1, setupWith("two"));
    await scene.restart(m2, setupWith("three"));
    await scene.apply(setupWith("three"));
    await expectStatus(scene, m2, "verified");
    await scene.restart(m2, setupWith("four"));
    expect(await scene.hasRootPassword("four")).toBe(true);
  });

  test("stays behind when the version that it has edited is back", async () => {
    const [scene, m1, m2] = await startedWith(setupWith("one"));
    await scene.restart(m1, setupWith("two"));
    await scene.restart(m2, setupWith("three"));
    await scene.restart(m1, setupWith("one"));
    await expectStatus(scene, m2, "If it is newer, restart m1 or m3 with it");
    await scene.restart(m2, setupWith("three"));
    expect(await scene.hasRootPassword("one")).toBe(true);
    await scene.restart(m1, setupWith("three"));
    expect(await scene.hasRootPassword("three")).toBe(true);
    await expectStatus(scene, m2, "verified");
  });

  test("does not take over with a copy that only lacks newer users", async () => {
    const [root, web] = setupWith("one").users!;
    const [scene, m1, m2] = await startedWith(setupWith("one", { users: [root!] }));
    await scene.restart(m1, setupWith("one", { users: [root!, web!] }));
    await scene.restart(m2, setupWith("one", { users: [root!], protectedPrefixes: [] }));
    await expectStatus(scene, m2, "is that of m1.");
    await expectStatus(scene, m1, "verified");
  });

  test.each([
    ["keeps root's password", [{ name: "root", password: "two" }], "two"],
    ["creates root if there is none", [], "listed"],
  ])("enables authentication, and %s", async (_, users, password) => {
    const [scene, m1, m2] = await startedWith({ users: [] });
    await scene.restart(m1, { users, protectedPrefixes: ["new/"] });
    await scene.restart(m2, setupWith("listed"));
    const { auth } = m2.member!.state;
    expect([auth.enabled, auth.userNames()]).toEqual([true, ["root"]]);
    expect(await scene.hasRootPassword(password)).toBe(true);
  });
});

describe("after an edit and its revert", () => {
  const good = setupWith("one");
  const [root, web] = good.users!;
  const bad = setupWith("one", { users: [root!, { ...web!, roles: ["root", "web"] }] });

  test("a member that was down does not apply the reverted edit", async () => {
    const [scene, m1, m2, m3] = await startedWith(good);
    scene.cluster.crash(m2);
    for (const file of [bad, good]) await scene.restart(m1, file);
    await scene.restart(m3, good);
    await scene.restart(m2, bad);
    expect(await pending(scene, good)).toEqual([]);
    await expectStatus(scene, m2, "is that of m1, m3. If this file is older, replace it");
  });

  const withBob = setupWith("one", {
    users: [root!, web!, { name: "bob", password: "bob's", roles: ["root"] }],
  });
  const permissions = ["web/", "secret/"].map((prefix) => ({ prefix, access: "read" as const }));
  const withGrant = setupWith("one", { roles: [{ name: "web", permissions }] });

  async function revokeGrant(scene: Scene): Promise<void> {
    const value = { role: "web", key: Buffer.from("secret/"), rangeEnd: Buffer.from("secret0") };
    const change = create(AuthChangeSchema, { change: { case: "roleRevokePermission", value } });
    const caller = passwordLogin(scene.member.state, "root") as Caller;
    await scene.settle(scene.member.write({ case: "auth", value: change }, "auth", { caller }));
  }

  test.each([
    ["added a user", withBob, "keelson ctl user delete bob"],
    ["dropped a protected prefix", setupWith("one", { protectedPrefixes: [] }), "verified"],
    ["added a grant that was revoked outside the file", withGrant, "verified"],
  ])("a reverted edit that %s does not take effect, although its plan is empty", async (_, edit, access) => {
    const [scene, m1, m2, m3] = await startedWith(good);
    scene.cluster.crash(m3);
    await scene.restart(m1, edit);
    // The revert is later than this command, and takes precedence.
    await scene.apply(edit);
    if (edit === withGrant) await revokeGrant(scene);
    for (const node of [m1, m2]) await scene.restart(node, good);
    await scene.restart(m3, edit);
    await expectStatus(scene, m3, "is in effect. The version in effect is that of m1, m2.");
    await expectStatus(scene, m1, access, "setup-access");
  });

  test("keelson apply ends the version of a canary that is down, as the status advises", async () => {
    const [scene, m1, m2, m3] = await startedWith(good);
    await scene.restart(m3, withGrant);
    scene.cluster.crash(m3);
    await expectStatus(scene, m1, "run keelson apply with the file.");
    await scene.apply(good);
    for (const node of [m1, m2]) await expectStatus(scene, node, "verified");
    await scene.restart(m3, withGrant);
    await expectStatus(scene, m3, "is that of m1, m2.");
    expect(await pending(scene, good)).toEqual([]);
  });

  test("the status and a dry run say that a rollback can grant removed access again after keelson apply", async () => {
    const [scene, ...nodes] = await startedWith(withGrant);
    await revokeGrant(scene);
    const caveat = "an older file that lists the removed access can grant it again";
    await expectStatus(scene, nodes[0], caveat);
    for (const node of nodes) await scene.restart(node, good);
    await expectStatus(scene, nodes[0], `even if that shows no changes. After that, ${caveat}`);
    expect(await scene.warningsOf(good)).toEqual([expect.stringContaining(caveat)]);
    await scene.apply(good);
    await scene.restart(nodes[0], withGrant);
    expect(await pending(scene, withGrant)).toEqual([]);
  });

  test("a running member does not apply a reverted edit that it could not record, because of a new passwordEnv", async () => {
    const [scene, m1, m2] = await startedWith(good);
    const unread = { ...bad, users: [{ ...root!, password: unknownPassword }, bad.users![1]!] };
    scene.disks.set(m2.member!.id, validated(unread));
    await scene.restart(m1, bad);
    await expectStatus(scene, m2, "has a new passwordEnv");
    await scene.restart(m1, good);
    await expectStatus(scene, m2, "is that of m1, m3.");
    await scene.restart(m2, bad);
    expect(await pending(scene, good)).toEqual([]);
  });

  test.each(["running", "down"])(
    "a member that was %s with the same file applies the next edit",
    async (was) => {
      const [scene, m1, m2] = await startedWith(good);
      if (was === "down") scene.cluster.crash(m2);
      for (const file of [bad, good]) await scene.restart(m1, file);
      if (was === "down") await scene.restart(m2, good);
      await expectStatus(scene, m2, "verified");
      await scene.restart(m2, setupWith("two"));
      expect(await scene.hasRootPassword("two")).toBe(true);
    },
  );
});

async function forgetMember(scene: Scene, node: Node): Promise<void> {
  const { id } = node.member!;
  const stored = scene.member.state.namedRecords.get(appliedFilesKind, appliedFilesName)!.value;
  await scene.rewriteVersions(
    Object.fromEntries(Object.entries(stored).filter(([key]) => key !== hex16(id))),
  );
  scene.cluster.crash(node);
}

test("an unchanged file does not undo the version of a member that has been removed", async () => {
  const keeping = (keep: string) => setupWith("one", { backup: { schedule: "1h", to: ["/backups"], keep } });
  const [scene, m1, m2] = await startedWith(keeping("last=2"));
  await scene.restart(m1, keeping("last=30"));
  await forgetMember(scene, m1);
  await scene.restart(m2, keeping("last=2"));
  expect(await pending(scene, keeping("last=30"))).toEqual([]);
  await expectStatus(scene, m2, "No member has that version.");
});

test("an unchanged file with an empty plan replaces the version of a removed member only after keelson apply", async () => {
  const old = setupWith("one", { users: setupWith("one").users!.slice(0, 1) });
  const [scene, m1, m2] = await startedWith(old);
  await scene.restart(m1, setupWith("one"));
  await forgetMember(scene, m1);
  await scene.restart(m2, old);
  await expectStatus(scene, m2, "No member has that version.");
  await scene.apply(old);
  await expectStatus(scene, m2, "keelson ctl user delete web", "setup-access");
});

test("the version of a removed member can be rolled out after keelson apply has undone it", async () => {
  const [scene, m1, m2] = await startedWith(setupWith("one"));
  await scene.restart(m1, setupWith("two"));
  await forgetMember(scene, m1);
  await scene.restart(m2, setupWith("one"));
  await scene.apply(setupWith("one"));
  await expectStatus(scene, m2, "verified");
  await scene.restart(m2, setupWith("two"));
  expect(await pending(scene, setupWith("two"))).toEqual([]);
});

test.each([
  ["keelson apply has gone back to the file's", (scene: Scene) => scene.apply(setupWith("one"))],
  ["an edit has replaced it", (scene: Scene, node: Node) => scene.restart(node, setupWith("three"))],
])("the file can set a password that keelson apply has tried, once %s", async (_, undo) => {
  const [scene, m1] = await startedWith(setupWith("one"));
  await scene.apply(setupWith("two"));
  await undo(scene, m1);
  await scene.restart(m1, setupWith("two"));
  expect(await pending(scene, setupWith("two"))).toEqual([]);
});

test("an edit revokes access if release 0.5.0, which named no version in effect, has applied the file", async () => {
  const [scene, m1] = await startedWith(setupWith("one"));
  const { latest: _, ...ofMembers } = scene.member.state.namedRecords.get(
    appliedFilesKind,
    appliedFilesName,
  )!.value;
  await scene.rewriteVersions(ofMembers);
  const edited = setupWith("one", { roles: [{ name: "web" }] });
  await scene.restart(m1, edited);
  expect(await pending(scene, edited)).toEqual([]);
});

test("files that release 0.6.0 has recorded with different hashes count as equal on running members", async () => {
  const [scene, m1, m2, m3] = await startedWith(setupWith("one"));
  const stored = scene.member.state.namedRecords.get(appliedFilesKind, appliedFilesName)!.value;
  const digest = Bun.SHA256.hash(JSON.stringify(validated(setupWith("one"))), "base64");
  const latest = await hashPassword(digest, 4);
  scene.cluster.crash(m3);
  await scene.rewriteVersions({ ...stored, latest, [hex16(m1.member!.id)]: latest });
  await expectStatus(scene, m2, "verified");
  await scene.restart(m3, setupWith("two"));
  expect(await scene.hasRootPassword("one")).toBe(true);
  await scene.restart(m2, setupWith("two"));
  expect(await scene.hasRootPassword("two")).toBe(true);
});

describe("if no member has the version in effect, as after a recovery", () => {
  const withRules = (rules: string) => setupWith("one", { issuers: [issuerWith(rules)] });
  const withRecipients = (...recipients: string[]) =>
    setupWith("one", { backup: { schedule: "1h", to: ["/backups"], recipients } });
  const [first, second] = [generateIdentity().recipient, generateIdentity().recipient];
  const edit = { protectedPrefixes: ["edit/"] };

  test.each([
    ["a replaced password", setupWith("one"), setupWith("two")],
    ["a removed permission", setupWith("one"), setupWith("one", { roles: [{ name: "web" }] })],
    ["disabled authentication", setupWith("one", { authentication: false }), setupWith("one")],
    ["a rule that was narrowed", withRules("a:root"), withRules("b:web a:root")],
    ["rules that were reordered", withRules("a:root b:web"), withRules("b:web a:root")],
    ["fewer backup recipients", withRecipients(first), withRecipients(first, second)],
  ])("a file with %s waits for keelson apply", async (_, earlier, later) => {
    const [scene, m1, m2] = await startedWith(earlier);
    await scene.restart(m1, later);
    await scene.forgetVersions();
    const before = scene.versions;
    await scene.restart(m2, { ...earlier, ...edit });
    await expectStatus(scene, m2, "The file would undo a later version.");
    expect(scene.versions).toBe(before);
    await scene.apply({ ...earlier, ...edit });
    await expectStatus(scene, m2, "verified");
  });

  const withKeys = (keys: number) => setupWith("one", { quotas: [{ prefix: "web/", keys }] });
  const permissions = ["web/", "shop/"].map((prefix) => ({ prefix, access: "read" as const }));
  const withShop = setupWith("one", { roles: [{ name: "web", permissions }] });

  describe.each(["file", "command"])("and the %s has changed the cluster before the backup", (by) => {
    test.each([
      ["a permission less", setupWith("one"), withShop],
      ["a lower quota", withKeys(1), withKeys(1_000)],
      ["one wide rule less", withRules("b:web"), withRules("a:root b:web")],
    ])("a file with %s waits for keelson apply", async (_, file, restored) => {
      const [scene, m1, m2] = await startedWith(file);
      await (by === "file" ? scene.restart(m1, restored) : scene.apply(restored));
      await scene.forgetVersions();
      await scene.restart(m2, file);
      expect(await pending(scene, restored)).toEqual([]);
      await expectStatus(scene, m2, "Update it, or run keelson apply with it.");
      await scene.apply(file);
      await expectStatus(scene, m2, "verified");
    });
  });

  test("after a restore with users, a file that adds a user waits", async () => {
    const users = setupWith("one").users!.slice(0, 1);
    const [scene, , m2] = await startedWith(setupWith("one", { users }));
    await scene.forgetVersions();
    await scene.settle(
      scene
        .service(scene.member)
        .commit({ dryRun: false, prune: false }, new PlainCall(thisMember), async (plan) =>
          plan.record(replacedUsersKind, replacedUsersName, {}),
        ),
    );
    await scene.restart(m2, setupWith("one"));
    await expectStatus(scene, m2, 'user "web". The file would change restored or copied access');
  });

  test("a waiting file sets its backup destination, and names what keelson apply would bring back", async () => {
    const [scene, , m2] = await startedWith(setupWith("leaked"));
    await scene.apply({ ...withShop, users: withShop.users!.slice(0, 1) }, { prune: true });
    await scene.forgetVersions();
    const backup = { schedule: "1h", to: ["/copy"] };
    await scene.restart(m2, setupWith("leaked", { backup }));
    expect(await pending(scene, { roles: withShop.roles!, backup })).toEqual([]);
    await expectStatus(scene, m2, "Use --dry-run first");
    await expectStatus(scene, m2, 'it would bring back user "web", the password of user "root".');
  });

  test.each([
    ["a new password", setupWith("two"), setupWith("three")],
    ["a password that was reverted before", setupWith("two"), setupWith("one")],
    ["one more rule", withRules("b:web"), withRules("b:web c:web")],
    [
      "another backup destination",
      setupWith("two"),
      setupWith("two", { backup: { schedule: "1h", to: ["/new"] } }),
    ],
  ])("a file with %s is applied", async (_, earlier, later) => {
    const [scene, m1, m2] = await startedWith(setupWith("one"));
    await scene.restart(m1, earlier);
    if (Bun.deepEquals(later, setupWith("one"))) await scene.restart(m1, later);
    await scene.forgetVersions();
    await scene.restart(m2, { ...later, ...edit });
    expect(await pending(scene, { ...later, ...edit })).toEqual([]);
  });
});

test.each([
  ["is applied after a forced recovery", undefined, "verified"],
  ["waits if that followed a restore", { ancestors: [], starts: [{ revision: 1, atMs: 1 }] }, "failed"],
])("the first file %s", async (_, before, status) => {
  const scene = new Scene();
  const m1 = scene.cluster.nodes[0]!;
  await scene.apply({ users: [{ name: "old", noPassword: true }] });
  await startWithLineage(scene, m1, afterRemoval(before, forcedContext(2), 2), setupWith("one"));
  await expectStatus(scene, m1, status);
});

/** Draws from few values, so that different files often share some, and values come back. */
function drawSetup(rng: SeededRng): Setup {
  const some = <Item>(...items: Item[]): Item[] => items.filter(() => rng.below(3) > 0);
  const password = (): string => pick(rng, ["one", "two", "three"]);
  const permission = (prefix: string) => ({ prefix, access: pick(rng, ["read", "readwrite"] as const) });
  const roles = some("web", "jobs").map((name) => ({
    name,
    permissions: some(permission("a/"), permission("a/b/")),
  }));
  const users = some("web", "jobs").map((name) => ({
    name,
    ...(rng.below(4) === 0 ? { noPassword: true } : { password: password() }),
    roles: some(...roles.map((role) => role.name)),
  }));
  const names = ["root", ...users.map(({ name }) => name)];
  const rules = shuffled(rng, ["a", ...some("b", "c")]).map((group) => `${group}:${pick(rng, names)}`);
  const issuer = issuerWith(rules.join(" "), pick(rng, ["corp", "company"]));
  return {
    authentication: true,
    roles,
    users: [{ name: "root", password: password() }, ...users],
    issuers: some({ ...issuer, groupsClaim: pick(rng, ["groups", "roles"]) }),
    protectedPrefixes: some("a/", "b/"),
    backup: { schedule: pick(rng, ["1h", "2h"]), to: ["/backups"] },
  };
}

// Seed 8 drops an issuer and lists it again. Seed 37 renames one, and renames it back.
const seeds = isFullLevel ? Array.from({ length: 100 }, (_, at) => at + 1) : [1, 2, 3, 4, 8, 37];

test.each(seeds)("once all members have restarted with one file, it is applied (seed %i)", async (seed) => {
  const rng = new SeededRng(seed);
  const files = Array.from({ length: 4 }, () => drawSetup(rng));
  const [scene, ...nodes] = await startedWith(files[0]!);
  /** The index of each member's file, and whether the member has restarted since that was written. */
  const machines = nodes.map((node) => ({ node, file: 0, hasRestarted: true }));
  type Machine = (typeof machines)[number];
  const steps: string[] = [];

  async function write(machine: Machine, file: number): Promise<void> {
    steps.push(`${machine.node.name} gets file ${file}`);
    Object.assign(machine, { file, hasRestarted: false });
    scene.disks.set(machine.node.member!.id, validated(files[file]!));
    // The running member may or may not notice the edit before the next step.
    if (rng.below(3) === 0) await scene.settle(scene.member.pause(600));
  }

  async function restart(machine: Machine): Promise<void> {
    steps.push(`${machine.node.name} restarts`);
    await scene.restart(machine.node, files[machine.file]!);
    machine.hasRestarted = true;
    if (machines.every(({ file, hasRestarted }) => hasRestarted && file === machine.file))
      expect(await pending(scene, files[machine.file]!), steps.join("\n")).toEqual([]);
  }

  for (let round = 0; round < 4; round++) {
    for (let trials = rng.below(4); trials > 0; trials--) {
      const machine = pick(rng, machines);
      const original = machine.file;
      await write(machine, rng.below(files.length));
      if (rng.below(4) > 0) await restart(machine);
      if (rng.below(2) === 0) await write(machine, original);
      await restart(pick(rng, [machine, ...machines]));
    }
    const file = rng.below(files.length);
    const isShared = rng.below(2) === 0;
    for (const machine of isShared ? machines : []) await write(machine, file);
    for (const machine of shuffled(rng, machines)) {
      if (!isShared) await write(machine, file);
      await restart(machine);
    }
  }
  for (const node of nodes) await expectStatus(scene, node, "verified");
});
