/** Applies setups to simulated members. Only bcrypt runs in real time. */
import { create } from "@bufbuild/protobuf";
import { describe, expect, test } from "bun:test";
import { Cluster, type Node } from "../../../test/sim/cluster";
import { type Caller, nobody, thisMember } from "../../api/caller";
import { PlainCall } from "../../api/plain-call";
import { BadSchedule } from "../../config/backups/schedule";
import { generateIdentity } from "../../base/crypto/age/keys";
import { setupBaselineLevel, setupLevel } from "../../base/feature-level";
import type { Member } from "../../member/member";
import { AuthChangeSchema } from "../../proto/gen/keelson/command_pb";
import { storedRecipients, storedSchedule } from "../../state/backup-records";
import { recordLimits } from "../../state/database/named-records";
import { protectedKind } from "../../state/safeguards/protected-prefixes";
import { type BaselineEntry, baselineKind } from "../../state/setup";
import { passwordLogin } from "../auth/access";
import { type Setup, unknownPassword } from "./setup";
import { expectStatus, Scene, setupWith, validated } from "./test-support";

describe("apply", () => {
  test("a dry run shows what a real run applies and audits, and a second run writes nothing", async () => {
    const scene = new Scene();
    const before = scene.versions;
    const planned = await scene.apply(setupWith("one"), { dryRun: true });
    expect(scene.versions).toBe(before);
    expect(await scene.apply(setupWith("one"), { caller: nobody })).toEqual(planned);
    expect(scene.audited.map(({ detail }) => detail)).toEqual(planned);
    expect(planned).toContain('create role "web" (+ permission: read prefix "web/")');
    for (const { state } of scene.cluster.running()) {
      expect(state.auth.enabled).toBe(true);
      expect(
        (["read", "write"] as const).map((access) => state.auth.permits("web", Buffer.from("web/a"), access)),
      ).toEqual([true, false]);
      expect(state.namedRecords.count(protectedKind)).toBe(1);
      expect(storedSchedule(state.namedRecords)?.schedule?.to).toEqual(["/backups"]);
    }
    const { appliedIndex } = scene.member.state;
    expect(await scene.apply(setupWith("one"), { prune: true })).toEqual([]);
    expect(scene.member.state.appliedIndex).toBe(appliedIndex);
  });

  test("a long change is audited in several entries, so that no grant is truncated", async () => {
    const scene = new Scene();
    const permissions = Array.from({ length: 30 }, (_, at) => ({
      prefix: `app-${at}/`,
      access: "read" as const,
    }));
    await scene.apply({ roles: [{ name: "big", permissions }] });
    const logged = scene.audited.map(({ detail }) => detail!.slice(0, 300)).join();
    for (const { prefix } of permissions) expect(logged).toContain(prefix);
  });

  test("requires root, may change the caller's password, and logs out only users with a new password", async () => {
    const scene = new Scene();
    await scene.apply(setupWith("one"));
    const [root, web] = ["root", "web"].map((name) => passwordLogin(scene.member.state, name)) as [
      Caller,
      Caller,
    ];
    const denied = await scene.apply(setupWith("two"), { caller: web, dryRun: true }).catch(String);
    expect(denied).toContain("permission denied");
    const roles: Setup["roles"] = [{ name: "web", permissions: [{ prefix: "web/", access: "readwrite" }] }];
    expect(await scene.apply(setupWith("two", { roles }), { caller: root })).toEqual([
      'update role "web" (- permission: read prefix "web/"; + permission: readwrite prefix "web/")',
      'update user "root" (~ password)',
    ]);
    expect([root.hasBadToken, web.hasBadToken, await scene.hasRootPassword("two")]).toEqual([
      true,
      false,
      true,
    ]);
  });

  test("deletes only with prune, only in the given sections, and never root", async () => {
    const scene = new Scene();
    await scene.apply(setupWith("one"));
    expect(await scene.apply({ users: [], roles: [], protectedPrefixes: [] })).toEqual([]);
    expect(await scene.apply({ roles: [] }, { prune: true })).toEqual(['delete role "web"']);
    const { auth, namedRecords } = scene.member.state;
    expect(auth.user("web")!.roles).toEqual([]);
    await scene.apply({ users: [], protectedPrefixes: [] }, { prune: true });
    expect([auth.userNames(), auth.roleNames(), namedRecords.count(protectedKind)]).toEqual([
      ["root"],
      ["root"],
      0,
    ]);
    await scene.apply({ authentication: false, backup: { schedule: "off" } });
    expect([auth.enabled, storedSchedule(namedRecords)?.schedule]).toEqual([false, undefined]);
  });

  test("backup recipients stay until an empty list removes them", async () => {
    const scene = new Scene();
    const recipients = [generateIdentity().recipient];
    await scene.apply({ backup: { schedule: "1h", to: ["/backups"], recipients } });
    await scene.apply({ backup: { schedule: "off" } });
    expect(storedRecipients(scene.member.state.namedRecords)).toEqual(recipients);
    await scene.apply({ backup: { schedule: "off", recipients: [] } });
    expect(storedRecipients(scene.member.state.namedRecords)).toEqual([]);
    expect(() => validated({ backup: { schedule: "off", recipients: ["age1"] } })).toThrow("public key");
  });

  test("nothing is applied if any part is rejected", async () => {
    const scene = new Scene();
    const full = Array.from({ length: recordLimits.perKind }, (_, index) => `${index}/`);
    await scene.apply({ protectedPrefixes: full });
    const before = scene.versions;
    const probe = () => Promise.reject(new BadSchedule("to", "not writable"));
    expect(
      await scene.apply(setupWith("one"), { prune: true, probe }).catch((error: Error) => error.name),
    ).toBe("BadSchedule");
    expect(await scene.apply(setupWith("one")).catch(String)).toContain("maximum number of records");
    expect(scene.versions).toBe(before);
    expect(await scene.apply(setupWith("one"), { prune: true })).toContain('create protected prefix "web/"');
  });

  test("a change between planning and writing is not silently overwritten", async () => {
    const scene = new Scene();
    await scene.apply(setupWith("one"));
    const options = { dryRun: false, prune: false };
    const call = new PlainCall(thisMember);
    const both = scene.cluster
      .running()
      .slice(0, 2)
      .map((member) =>
        scene
          .service(member)
          .apply(validated({ roles: [{ name: "new" }] }), { ...options, probe: async () => {} }, call),
      );
    await scene.settle(Promise.all(both));
    expect((await Promise.all(both)).flatMap(({ changes }) => changes)).toHaveLength(1);
  });
});

describe("at member startup", () => {
  async function secured(): Promise<Scene> {
    const scene = new Scene();
    const started = scene.cluster.running().map((member) => scene.start(member, setupWith("one")));
    expect(await scene.settle(Promise.all(started))).toEqual([true, true, true]);
    return scene;
  }

  test("three members apply the file once, and none serves before that", async () => {
    const scene = await secured();
    expect(scene.member.state.auth.revision).toBe(2n);
    expect(scene.audited.filter(({ detail }) => detail!.startsWith("create user"))).toHaveLength(2);
  });

  test("a new cluster does not serve without a leader, or if the applying member crashes", async () => {
    const scene = new Scene(new Cluster(3));
    const [first, ...others] = scene.cluster.nodes as [Node, ...Node[]];
    expect(await scene.settle(scene.start(scene.cluster.open(first), setupWith("one")), 20_000)).toBe(
      "pending",
    );
    for (const node of others) scene.cluster.open(node);
    await scene.settle(Promise.all(scene.cluster.running().map((member) => member.ready())));
    scene.cluster.until(() => others.every(({ member }) => member!.state.featureLevel >= setupLevel));
    scene.cluster.crash(first);
    scene.cluster.leader();
    const started = others.map(({ member }) => scene.start(member!, setupWith("one")));
    expect(await scene.settle(Promise.all(started))).toEqual([true, true]);
    expect(scene.member.state.auth.revision).toBe(2n);
  });

  test("a member that missed the change waits for it, and one that has it serves without a leader", async () => {
    const scene = new Scene();
    const { cluster } = scene;
    const [first, second, stale] = cluster.nodes as [Node, Node, Node];
    cluster.until(() => stale.member!.state.featureLevel >= setupLevel);
    cluster.crash(stale);
    cluster.leader();
    expect(await scene.settle(scene.start(first.member!, setupWith("one")))).toBe(true);
    // The commit index reaches the disk with the next entry.
    await scene.settle(first.member!.publish([]));
    for (const node of [first, second]) cluster.crash(node);
    expect(await scene.settle(scene.start(cluster.open(first), setupWith("one")), 2_000)).toBe(true);
    cluster.crash(first);
    const started = scene.start(cluster.open(stale), setupWith("one"));
    expect(await scene.settle(started, 20_000)).toBe("pending");
    cluster.open(second);
    expect(await scene.settle(started)).toBe(true);
  });

  test("a changed file takes effect, also when it is rolled back, and an unchanged one does not", async () => {
    const scene = await secured();
    const [, upgraded, old] = scene.cluster.nodes as [Node, Node, Node];
    await scene.restart(upgraded, setupWith("two"));
    expect(await scene.hasRootPassword("two")).toBe(true);
    const before = scene.versions;
    await scene.restart(old, setupWith("one"));
    expect(scene.versions).toBe(before);
    await scene.restart(upgraded, setupWith("one"));
    expect(await scene.hasRootPassword("one")).toBe(true);
  });

  test("a new member does not undo later changes, but disabled authentication is enabled again", async () => {
    const scene = new Scene();
    const [first, newcomer] = scene.cluster.running() as [Member, Member];
    await scene.settle(scene.start(first, setupWith("one")));
    await scene.apply(setupWith("manual"));
    await scene.settle(scene.start(newcomer, setupWith("one")));
    expect(await scene.hasRootPassword("manual")).toBe(true);
    await scene.apply({ authentication: false });
    expect(await scene.settle(scene.start(newcomer, setupWith("one")))).toBe(true);
  });

  const issuer = (name: string, user = "web") => ({
    name,
    url: "https://login.example.com",
    audience: "keelson",
    rules: [{ group: "staff", user }],
  });

  /** Waits until a condition has this state, and resolves with what root sees. */
  async function reported(scene: Scene, name: string, state: string): Promise<string> {
    for (let step = 0; step < 2_000; step++) {
      await scene.settle(Bun.sleep(1));
      const found = scene.member.conditions.list().find((one) => one.name === name)!;
      if (found.state !== state) continue;
      expect(`${found.text} ${found.remedy}`).not.toMatch(/web|corp/);
      return `${found.forRoot?.text} ${found.forRoot?.remedy}`;
    }
    return expect.unreachable(`${name} is not ${state}`);
  }

  test("an edited file is reported until another member has applied it", async () => {
    const scene = await secured();
    scene.onDisk = validated(setupWith("two"));
    expect(await reported(scene, "setup-file", "failed")).toContain('not applied: user "root"');
    expect(await scene.hasRootPassword("one")).toBe(true);
    await scene.restart(scene.cluster.nodes[2]!, setupWith("two"));
    await reported(scene, "setup-file", "verified");
  });

  test("a blocked file is given up once it is reverted on disk", async () => {
    const scene = await secured();
    await scene.restart(scene.cluster.nodes[0]!, setupWith("two", { issuers: [issuer("corp", "wbe")] }));
    expect(await reported(scene, "setup-file", "failed")).toContain('"wbe" does not exist');
    scene.onDisk = validated(setupWith("one"));
    await reported(scene, "setup-file", "verified");
    await scene.apply({ users: [{ name: "wbe", noPassword: true }] });
    await scene.settle(scene.member.pause(3_000));
    expect(await scene.hasRootPassword("one")).toBe(true);
  });

  test("a blocked file does not overwrite the correction that unblocks it", async () => {
    const scene = await secured();
    await scene.restart(scene.cluster.nodes[0]!, setupWith("two", { issuers: [issuer("corp", "new")] }));
    await reported(scene, "setup-file", "failed");
    const corrected = {
      users: [
        { name: "root", password: "three" },
        { name: "new", noPassword: true },
      ],
    };
    scene.onDisk = validated(corrected);
    await scene.settle(scene.member.pause(3_000));
    await scene.apply(corrected);
    await reported(scene, "setup-file", "verified");
    expect(await scene.hasRootPassword("three")).toBe(true);
    expect(scene.member.state.auth.issuers).toEqual([]);
  });

  const edit: Setup = { protectedPrefixes: ["unrelated/"] };

  async function tracking(setup: Setup, scene = new Scene()): Promise<Scene> {
    await scene.settle(scene.start(scene.member, setup));
    await reported(scene, "setup-access", "verified");
    return scene;
  }

  test("a replaced password stays replaced until the file's own password changes", async () => {
    const scene = await tracking(setupWith("one"));
    await scene.apply(setupWith("manual"));
    for (const setup of [setupWith("one", edit), edit, setupWith("one")]) {
      await scene.restart(scene.cluster.nodes[0]!, setup);
      expect(await scene.hasRootPassword("manual")).toBe(true);
    }
    await scene.restart(scene.cluster.nodes[0]!, setupWith("two"));
    expect(await scene.hasRootPassword("two")).toBe(true);
  });

  test("a listed password that is not in effect is reported until the file has the current one", async () => {
    const scene = await tracking(setupWith("one"));
    for (const password of ["two", "manual"]) await scene.apply(setupWith(password));
    await scene.restart(scene.cluster.nodes[0]!, setupWith("two"));
    expect(await reported(scene, "setup-file", "failed")).toContain('changed outside the file: user "root".');
    scene.onDisk = validated(setupWith("manual"));
    await reported(scene, "setup-file", "verified");
  });

  test("noPassword removes a password only when the file's own value changes", async () => {
    const file = setupWith("one", { users: [{ name: "root", noPassword: true }] });
    const scene = await tracking(file);
    await scene.apply({ users: [{ name: "root", password: "reset" }] });
    await scene.restart(scene.cluster.nodes[0]!, { ...file, ...edit });
    expect(await scene.hasRootPassword("reset")).toBe(true);
    expect(await reported(scene, "setup-file", "failed")).toContain('user "root"');
    for (const setup of [setupWith("two"), file]) await scene.restart(scene.cluster.nodes[0]!, setup);
    expect(scene.member.state.auth.user("root")!.password).toHaveLength(0);
    await reported(scene, "setup-file", "verified");
  });

  test("removed access stays removed and is reported, and its narrower replacement stays", async () => {
    const setup = setupWith("one", { issuers: [issuer("corp", "root")] });
    const scene = await tracking(setup);
    const narrowed: Setup = {
      roles: [{ name: "web", permissions: [{ prefix: "web/public/", access: "read" }] }],
      users: [{ name: "web", noPassword: true }],
      issuers: [issuer("corp")],
    };
    await scene.apply(narrowed);
    await scene.restart(scene.cluster.nodes[0]!, { ...setup, ...edit });
    expect(await scene.apply({ ...narrowed, ...edit })).toEqual([]);
    expect(await reported(scene, "setup-file", "failed")).toContain(
      'permission read prefix "web/" of role "web", role "web" of user "web", rule group "staff" as "root" of issuer "corp".',
    );
    const empty = { roles: [], users: [], issuers: [] };
    await scene.apply(empty, { prune: true });
    await scene.restart(scene.cluster.nodes[0]!, setup);
    expect(await scene.apply(empty, { prune: true })).toEqual([]);
    expect(await reported(scene, "setup-file", "failed")).toContain('role "web", user "web", issuer "corp".');
    await scene.apply(setup);
    await reported(scene, "setup-file", "verified");
  });

  const onlyRoot = setupWith("one", { roles: [], users: [{ name: "root", password: "one" }] });

  test("what was applied with the command and then removed stays removed when the file arrives", async () => {
    const scene = await tracking(onlyRoot);
    const added = setupWith("two", { issuers: [issuer("corp", "root")] });
    await scene.apply(added);
    const before = scene.versions;
    await scene.apply(added);
    expect(scene.versions).toBe(before);
    const removed = {
      users: [{ name: "root", password: "three" }],
      roles: [{ name: "web" }],
      issuers: [{ ...issuer("corp"), rules: [] }],
    };
    await scene.apply(removed, { prune: true });
    for (const setup of [{ ...onlyRoot, ...edit }, added])
      await scene.restart(scene.cluster.nodes[0]!, setup);
    expect(await scene.apply(removed, { prune: true })).toEqual([]);
  });

  test("a password from a new variable is neither reported as a change nor applied", async () => {
    const scene = await tracking(onlyRoot);
    scene.onDisk = validated(setupWith(unknownPassword));
    await reported(scene, "setup-file", "failed");
    await scene.apply(setupWith("two"));
    await reported(scene, "setup-file", "not-checked");
    expect(await scene.hasRootPassword("two")).toBe(true);
  });

  test("an outdated copy restores nothing, whether it is edited or on a new member", async () => {
    const scene = await tracking(setupWith("leaked"));
    const [first, second, newcomer] = scene.cluster.nodes as [Node, Node, Node];
    await scene.restart(second, setupWith("leaked"));
    const { users } = onlyRoot;
    const current: Setup = {
      users: users!,
      roles: [{ name: "web", permissions: [{ key: "web/a", access: "read" }] }],
    };
    await scene.restart(first, current);
    await scene.apply(current, { prune: true });
    for (const [at, node] of [second, second, first, newcomer].entries()) {
      await scene.restart(node, {
        ...(node === first ? current : setupWith("leaked")),
        protectedPrefixes: [`${at}/`],
      });
      expect(await scene.apply(current, { prune: true, dryRun: true })).toEqual([]);
    }
  });

  const rewrite = (scene: Scene, name: string, entries: readonly BaselineEntry[] | undefined) =>
    scene.settle(
      scene
        .service(scene.member)
        .commit({ dryRun: false, prune: false }, new PlainCall(thisMember), async (plan) =>
          plan.record(baselineKind, name, entries),
        ),
    );

  test.each(["file", "command"])(
    "what the %s granted is remembered after release 0.5.0 has applied a file",
    async (by) => {
      const scene = await tracking(onlyRoot);
      const [first, second] = scene.cluster.nodes as [Node, Node];
      const ofOldRelease = scene.member.state.namedRecords.get(baselineKind, "0")!.value;
      await (by === "file" ? scene.restart(first, setupWith("leaked")) : scene.apply(setupWith("leaked")));
      await scene.apply(onlyRoot, { prune: true });
      await rewrite(scene, "0", ofOldRelease);
      for (const isRecovered of [false, true]) {
        if (isRecovered) await scene.forgetVersions();
        await scene.restart(second, setupWith("leaked", edit));
        expect(scene.member.state.auth.userNames()).toEqual(["root"]);
        expect(await scene.hasRootPassword("one")).toBe(true);
      }
    },
  );

  test("a copy that became outdated under release 0.5.0 is recognized after the upgrade", async () => {
    const scene = await tracking(setupWith("leaked"));
    const [first, second] = scene.cluster.nodes as [Node, Node];
    for (const password of ["leaked", "two"]) await scene.restart(second, setupWith(password));
    const stored = () => scene.member.state.namedRecords.list(baselineKind).flatMap(({ value }) => value);
    await rewrite(scene, "-1", undefined);
    expect(stored().some(({ former }) => former)).toBe(false);
    await scene.restart(first, setupWith("leaked"));
    await scene.restart(first, setupWith("leaked", edit));
    expect(await scene.hasRootPassword("two")).toBe(true);
  });

  test("the file disables authentication only when its own value changes", async () => {
    const scene = await tracking({ authentication: false });
    await scene.apply(onlyRoot);
    await scene.restart(scene.cluster.nodes[0]!, { authentication: false, ...edit });
    expect(scene.member.state.auth.enabled).toBe(true);
    expect(await reported(scene, "setup-file", "failed")).toContain("authentication: false");
    for (const setup of [onlyRoot, { authentication: false }])
      await scene.restart(scene.cluster.nodes[0]!, setup);
    expect(scene.member.state.auth.enabled).toBe(false);
  });

  test("an edit undoes a replacement that is not narrower, until keelson apply sets it with the file", async () => {
    const setup = setupWith("one", { issuers: [issuer("corp")] });
    const scene = await tracking(setup);
    const wider: Setup = {
      roles: [
        {
          name: "web",
          permissions: [
            { prefix: "web/a", access: "readwrite" },
            { key: "other", access: "read" },
          ],
        },
      ],
      users: [{ name: "web", password: "web's", roles: ["root"] }],
      issuers: [
        {
          ...issuer("corp"),
          rules: [
            { group: "staff", user: "root" },
            { subject: "temp", user: "web" },
          ],
        },
      ],
    };
    await scene.apply(wider);
    await scene.restart(scene.cluster.nodes[0]!, { ...setup, ...edit });
    const { auth } = scene.member.state;
    expect([auth.permissionsOf("web"), auth.user("web")!.roles, auth.issuers[0]!.rules]).toEqual([
      [],
      ["web"],
      [expect.objectContaining({ value: "staff", user: "web" })],
    ]);
    // The role now lacks a grant that was removed outside the file, so a file that adds to it waits.
    await scene.restart(scene.cluster.nodes[0]!, wider);
    expect(await reported(scene, "setup-file", "failed")).toContain('removed from role "web"');
    expect(await scene.apply(wider)).toHaveLength(3);
    await reported(scene, "setup-file", "verified");
  });

  test("an edit takes a widened permission back to the listed one", async () => {
    const scene = await tracking(setupWith("one"));
    await scene.apply({ roles: [{ name: "web", permissions: [{ prefix: "web/", access: "readwrite" }] }] });
    await scene.restart(scene.cluster.nodes[0]!, setupWith("one", edit));
    expect(await scene.apply(setupWith("one"))).toEqual([]);
  });

  /** Each rule is written as GROUP:USER. */
  const withRules = (text: string): Setup => {
    const rules = text.split(" ").map((one) => ({ group: one[0]!, user: one.slice(2) }));
    const users = [...setupWith("one").users!, { name: "none", noPassword: true }];
    return setupWith("one", { users, issuers: [{ ...issuer("corp"), rules }] });
  };

  test.each([
    ["a:root b:root c:web", "a:root b:none c:web", "b:root c:web", "b:none c:web"],
    ["b:root", "b:web", "a:none b:root", "a:none b:web"],
    ["c:web", "a:root b:none c:web d:none", "c:web", "b:none c:web"],
    ["c:root", "a:none b:web c:root", "d:none c:root", "d:none a:none b:web c:root"],
    ["a:root b:web", "b:web a:root", "a:root b:web", "b:web a:root"],
    ["b:web a:root", "a:root b:web", "b:web a:root", "b:web a:root"],
    ["a:root c:web", "c:web", "a:web c:web", "c:web"],
    ["a:root b:web c:root", "b:web c:root", "d:web c:root", "b:web c:root"],
    ["c:none b:web a:root", "c:none b:web a:root", "a:root b:web", "a:root b:web"],
  ])("rules %p, changed to %p, and then edited to %p, become %p", async (file, manual, edited, expected) => {
    const scene = await tracking(withRules(file));
    await scene.apply(withRules(manual));
    for (const prefix of ["first/", "second/"]) {
      await scene.restart(scene.cluster.nodes[0]!, { ...withRules(edited), protectedPrefixes: [prefix] });
      const { rules } = scene.member.state.auth.issuers[0]!;
      expect(rules.map(({ value, user }) => `${value}:${user}`).join(" ")).toBe(expected);
    }
    await reported(scene, "setup-file", edited === expected ? "verified" : "failed");
  });

  test.each(["a:root", "a:root b:none"])(
    "an outdated file with %p keeps a newer restriction",
    async (old) => {
      const scene = await tracking(withRules(old));
      const [first, second] = scene.cluster.nodes as [Node, Node];
      await scene.restart(second, withRules(old));
      await scene.restart(first, withRules("b:none a:root"));
      for (const prefix of ["first/", "second/"]) {
        await scene.restart(second, { ...withRules(old), protectedPrefixes: [prefix] });
        expect(scene.member.state.auth.issuers[0]!.rules.map(({ user }) => user)).toEqual(["none", "root"]);
      }
    },
  );

  test.each(["before", "after"])("a rollback restores nothing that was removed %s the edit", async (when) => {
    const scene = await tracking(setupWith("one"));
    const removed = { ...onlyRoot, roles: [{ name: "web" }] };
    if (when === "before") await scene.apply(removed, { prune: true });
    await scene.restart(scene.cluster.nodes[0]!, onlyRoot);
    await scene.apply(removed, { prune: true });
    await scene.restart(scene.cluster.nodes[0]!, setupWith("one"));
    expect(await scene.apply(removed, { prune: true })).toEqual([]);
  });

  test("a rollback restores what only the file has removed", async () => {
    const scene = await tracking(withRules("a:web"));
    for (const setup of [{ ...withRules("b:web"), roles: [{ name: "web" }] }, withRules("a:web")])
      await scene.restart(scene.cluster.nodes[0]!, setup);
    expect(await scene.apply(withRules("a:web"))).toEqual([]);
  });

  /** Each permission is written as PREFIX:ACCESS. */
  const withPermissions = (...texts: string[]): Setup => {
    const permissions = texts.map((text) => {
      const [prefix, access] = text.split(":") as [string, "read" | "readwrite"];
      return { prefix, access };
    });
    return setupWith("one", { roles: [{ name: "web", permissions }] });
  };

  test.each([
    ["a wider one", [withPermissions("web/:readwrite")]],
    ["another prefix", [withPermissions("web:read")]],
    [
      "a variant after dropping it",
      [setupWith("one", { ...edit, roles: [{ name: "web" }] }), withPermissions("web/a:read")],
    ],
  ])("a removed permission stays removed until keelson apply if the file lists %s", async (_, files) => {
    const scene = await tracking(withPermissions("web/:read"));
    const revoke = { role: "web", key: Buffer.from("web/"), rangeEnd: Buffer.from("web0") };
    const change = create(AuthChangeSchema, { change: { case: "roleRevokePermission", value: revoke } });
    const caller = passwordLogin(scene.member.state, "root") as Caller;
    await scene.settle(scene.member.write({ case: "auth", value: change }, "auth", { caller }));
    for (const file of files) await scene.restart(scene.cluster.nodes[0]!, file);
    expect(scene.member.state.auth.permissionsOf("web")).toEqual([]);
    expect(await reported(scene, "setup-file", "failed")).toContain('removed from role "web"');
    await scene.apply(files.at(-1)!);
    await reported(scene, "setup-file", "verified");
    await scene.restart(scene.cluster.nodes[0]!, withPermissions("new/:read"));
    expect(await scene.apply(withPermissions("new/:read"))).toEqual([]);
  });

  const withoutRole = setupWith("one", {
    users: [
      { name: "root", password: "one" },
      { name: "web", password: "web's" },
    ],
  });

  test.each([
    [
      'role "web"',
      withPermissions("a/:read", "b/:read"),
      withPermissions("a/:read"),
      withPermissions("a/:read", "c/:read"),
    ],
    ['user "web"', setupWith("one"), withoutRole, setupWith("one")],
    ['issuer "corp"', withRules("a:web b:web"), withRules("a:web"), withRules("a:web c:web")],
  ])(
    "a removal from %s that can make an edit wait is shown until keelson apply",
    async (name, first, removed, later) => {
      const scene = await tracking(first);
      const [node] = scene.cluster.nodes as [Node];
      await scene.apply(removed);
      await expectStatus(scene, node, `may wait as a whole if it adds access to ${name},`);
      await expectStatus(scene, node, "Then run keelson apply with the file.");
      // After another edit, the command above is a removal like any other, not the start of this file's rollout.
      await scene.restart(node, { ...first, ...edit });
      await scene.restart(node, removed);
      await expectStatus(scene, node, "warning: An edit of the setup file may wait");
      expect(await reported(scene, "setup-file", "failed")).toMatch(
        new RegExp(`${name},.* run keelson apply`),
      );
      expect(await scene.warningsOf(removed)).toEqual([expect.stringContaining(`${name},`)]);
      expect(await scene.apply(removed)).toEqual([]);
      await reported(scene, "setup-file", "verified");
      expect(await scene.warningsOf(removed)).toEqual([]);
      await scene.restart(node, later);
      expect(await scene.apply(later, { dryRun: true })).toEqual([]);
    },
  );

  test("a permission that was replaced by a wider prefix is shown, because an edit that drops it waits", async () => {
    const scene = await tracking(withPermissions("web/a:read"));
    await scene.apply(withPermissions("web/:read"));
    expect(await reported(scene, "setup-file", "failed")).toContain('adds access to role "web"');
    await scene.restart(scene.cluster.nodes[0]!, withPermissions("web/:read", "new/:read"));
    expect(await reported(scene, "setup-file", "failed")).toContain('removed from role "web"');
  });

  test("a role that only keelson apply manages is shown only for a file that would wait", async () => {
    const scene = await tracking(onlyRoot);
    for (const prefix of ["a/", "b/"]) await scene.apply(withPermissions(`${prefix}:read`));
    expect(await scene.warningsOf(withPermissions("b/:read"))).toEqual([]);
    expect(await scene.warningsOf(withPermissions("c/:read"))).toHaveLength(1);
    await reported(scene, "setup-file", "verified");
  });

  test("an edit that replaces a permission after a removal waits as a whole", async () => {
    const scene = await tracking(withPermissions("web/:read", "motd/:read"));
    await scene.apply(withPermissions("web/:read"));
    const before = scene.versions;
    await scene.restart(scene.cluster.nodes[0]!, { ...withPermissions("site/:read"), ...edit });
    expect(await reported(scene, "setup-file", "failed")).toContain('removed from role "web"');
    expect(scene.versions).toBe(before);
  });

  test("a permission that was widened and then listed does not count as removed", async () => {
    const scene = await tracking(withPermissions("web/:read"));
    await scene.apply(withPermissions("web/:readwrite", "tried/:read"));
    for (const file of [withPermissions("web/:readwrite", "a/:read"), withPermissions("b/:read")]) {
      await scene.restart(scene.cluster.nodes[0]!, file);
      expect(await scene.apply(file, { dryRun: true })).toEqual([]);
    }
  });

  test("a rollback restores what keelson apply has revoked with a file that then took effect", async () => {
    const [first, second] = [withPermissions("web/:read"), withPermissions("site/:read")];
    const scene = await tracking(first);
    await scene.apply(second);
    for (const file of [second, first]) await scene.restart(scene.cluster.nodes[0]!, file);
    expect(await scene.apply(first)).toEqual([]);
  });

  test("a deleted issuer stays deleted when the file renames it", async () => {
    const scene = await tracking(setupWith("one", { issuers: [issuer("corp")] }));
    await scene.apply({ issuers: [] }, { prune: true });
    await scene.restart(scene.cluster.nodes[0]!, setupWith("one", { issuers: [issuer("company")] }));
    expect(scene.member.state.auth.issuers).toEqual([]);
  });

  test("an issuer's replaced setting stays replaced until the file's own value changes", async () => {
    const file = (settings: object) => setupWith("one", { issuers: [{ ...issuer("corp"), ...settings }] });
    const scene = await tracking(file({ caFile: "/leaked" }));
    await scene.apply(file({ audience: "manual" }));
    await scene.restart(scene.cluster.nodes[0]!, file({ caFile: "/leaked", groupsClaim: "roles" }));
    expect(await scene.apply(file({ audience: "manual", groupsClaim: "roles" }))).toEqual([]);
    expect(await reported(scene, "setup-file", "failed")).toContain('caFile of issuer "corp"');
    await scene.restart(scene.cluster.nodes[0]!, file({ caFile: "/new" }));
    expect(await scene.apply(file({ audience: "manual", caFile: "/new" }))).toEqual([]);
  });

  test("the baseline of a file with the most users and role grants is stored", async () => {
    const names = Array.from({ length: 100 }, (_, at) => `role-${at}`);
    const roles = names.map((name) => ({ name }));
    const users = Array.from({ length: 1_000 }, (_, at) => ({
      name: `u${at}`,
      noPassword: true,
      roles: names,
    }));
    const scene = await secured();
    await scene.restart(scene.cluster.nodes[0]!, { roles, users });
    await scene.apply({ users: [{ name: "u999", noPassword: true }] });
    expect(await reported(scene, "setup-file", "failed")).toContain('role "role-0" of user "u999"');
  });

  test("a renamed issuer replaces the old one", async () => {
    const scene = await secured();
    for (const name of ["corp", "company"])
      await scene.restart(scene.cluster.nodes[0]!, setupWith("one", { issuers: [issuer(name)] }));
    expect(scene.member.state.auth.issuers.map(({ name }) => name)).toEqual(["company"]);
    await reported(scene, "setup-access", "verified");
  });

  test("only access that came from the file is reported, until it is deleted or applied on purpose", async () => {
    const scene = await secured();
    await scene.apply({ users: [{ name: "manual", noPassword: true }] });
    // The second edit must not make the cluster forget the first.
    for (const password of ["one", "two"])
      await scene.restart(scene.cluster.nodes[1]!, {
        users: [{ name: "root", password }],
        protectedPrefixes: ["web/"],
      });
    expect(await reported(scene, "setup-access", "failed")).toEndWith(
      'in effect: user "web", role "web". To remove it, run: keelson ctl user delete web; keelson ctl role delete web',
    );
    await scene.apply({ roles: [{ name: "web" }] });
    expect(await reported(scene, "setup-access", "failed")).toContain('in effect: user "web".');
    await scene.apply({ users: [] }, { prune: true });
    await reported(scene, "setup-access", "verified");
  });

  const limited = setupWith("one", {
    protectedPrefixes: ["web/", "-é "],
    quotas: [
      { prefix: "é/", keys: 1 },
      { user: "web", requestsPerSecond: 1 },
    ],
  });

  test("a quota or protected prefix that a rollback leaves is reported until it is removed or kept", async () => {
    const scene = await tracking(setupWith("one"));
    const [node] = scene.cluster.nodes as [Node];
    const manual = { prefix: "manual/", keys: 1 };
    await scene.apply({ quotas: [manual] });
    for (const file of [limited, setupWith("one")]) await scene.restart(node, file);
    await expectStatus(scene, node, "warning: Settings that were removed", "setup-access");
    expect(await reported(scene, "setup-access", "failed")).toEndWith(
      'in effect: protected prefix "-é ", user quota "web", prefix quota "é/". To remove them, run: ' +
        "keelson protect remove -- '-é '; keelson quota remove --for-user=web; keelson quota remove --prefix='é/'",
    );
    await scene.apply({ quotas: [manual] }, { prune: true });
    await expectStatus(scene, node, 'in effect: protected prefix "-é ".', "setup-access");
    await scene.apply({ protectedPrefixes: limited.protectedPrefixes! });
    await reported(scene, "setup-access", "verified");
  });

  test("a file with more quotas than the record holds is applied, and none counts as removed", async () => {
    const quotas = Array.from({ length: 6_000 }, (_, at) => ({ prefix: `${at}/`, keys: 1 }));
    const scene = await tracking({ quotas });
    await scene.restart(scene.cluster.nodes[0]!, { quotas: quotas.toReversed() });
    await reported(scene, "setup-file", "verified");
    await reported(scene, "setup-access", "verified");
  });

  test("a member without the flag advises no deletion, and keelson apply through it ends no tracking", async () => {
    const scene = await secured();
    const [first, second] = scene.cluster.nodes as [Node, Node];
    scene.cluster.crash(first);
    const withoutFlag = scene.cluster.open(first);
    await scene.settle(withoutFlag.ready());
    scene.service(withoutFlag);
    const report = await reported(scene, "setup-access", "failed");
    expect(report).toContain('user "web", role "web". Restart this member with --apply-file.');
    expect(report).not.toMatch(/delete|prune/);
    await scene.apply(setupWith("one"));
    await scene.settle(withoutFlag.pause(3_000));
    await scene.restart(second, onlyRoot);
    await expectStatus(scene, second, "keelson ctl user delete web", "setup-access");
  });

  test("access is tracked from the end of an upgrade on, without another restart", async () => {
    const cluster = new Cluster(3);
    const old = cluster.nodes[2]!;
    Object.assign(old.options, { newestLevel: setupBaselineLevel - 1 });
    const scene = new Scene(cluster.start());
    await scene.settle(scene.start(scene.member, setupWith("one")));
    await reported(scene, "setup-access", "not-checked");
    await scene.apply(setupWith("manual"));
    Object.assign(old.options, { newestLevel: setupBaselineLevel });
    await scene.restart(old, setupWith("one"));
    await reported(scene, "setup-access", "verified");
    await scene.restart(old, setupWith("one", edit));
    expect(await scene.hasRootPassword("manual")).toBe(true);
  });

  test("members of an older release do not stop a rolling upgrade", async () => {
    const cluster = new Cluster(3);
    const old = cluster.nodes[2]!;
    Object.assign(old.options, { newestLevel: setupLevel - 1 });
    const scene = new Scene(cluster.start());
    expect(await scene.settle(scene.start(scene.member, setupWith("one")))).toBe(false);
    Object.assign(old.options, { newestLevel: setupLevel });
    await scene.restart(old, setupWith("one"));
    expect(scene.member.state.auth.enabled).toBe(true);
  });
});
