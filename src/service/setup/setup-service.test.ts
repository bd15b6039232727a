/** Applies setups to simulated members. Only bcrypt runs in real time. */
import { describe, expect, test } from "bun:test";
import { type Caller, nobody, thisMember } from "../../api/caller";
import { PlainCall } from "../../api/plain-call";
import { BadSchedule } from "../../config/backups/schedule";
import { generateIdentity } from "../../base/crypto/age/keys";
import { storedRecipients, storedSchedule } from "../../state/backup-records";
import { recordLimits } from "../../state/database/named-records";
import { protectedKind } from "../../state/safeguards/protected-prefixes";
import { passwordLogin } from "../auth/access";
import type { Setup } from "./setup";
import { Scene, setupWith, validated } from "./test-support";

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
