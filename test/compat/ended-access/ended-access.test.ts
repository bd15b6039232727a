/**
 * Access does not come back unnoticed. Each ending has its own user, who holds every kind of credential. After each
 * event that could revive access, an ended credential must be refused unless the event has announced its return, and
 * the other credentials must still work.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { isFullLevel } from "../../tools/level";
import { logs, type SecureCluster } from "../../tools/secure-cluster";
import { until } from "../../tools/until";
import { signOut } from "./credentials";
import { type Kind, kinds, run, Scene } from "./scene";

const sessions: Kind[] = ["session", "provider session"];
const logins: Kind[] = ["login token", ...sessions];
const provided: Kind[] = ["provider token", "provider session"];
/** External credentials, whose validity is controlled by their issuer. */
const external: Kind[] = ["provider token", "certificate of another CA"];

interface Ending {
  run(scene: Scene, user: string): Promise<unknown>;
  readonly ends: readonly Kind[];
  /** What a restore with users revives, and the line of its preview that must name the user or the user's role. */
  readonly restored?: readonly [line: string, revives: readonly Kind[]];
}

const ofPassword = { ends: ["password", ...logins], restored: ["Passwords of", ["password"]] } as const;
const ofUser = { ends: kinds, restored: ["Users", ["password", ...external]] } as const;
const ofRule = { ends: provided, restored: ["Rules", ["provider token"]] } as const;

/** The ways to remove access, keyed by user name. Those that apply a setup run first, or they would undo the others. */
const endings: Record<string, Ending> = {
  untouched: { run: async () => {}, ends: [] },
  "rule-removed": { run: (scene, user) => scene.removeRule(user), ...ofRule },
  "issuer-removed": { run: (scene, user) => scene.removeRule(user), ...ofRule },
  pruned: { run: (scene, user) => scene.prune(user), ...ofUser },
  "new-password": {
    run: (scene, user) => scene.rest("PUT", `/users/${user}/password`, { password: "replaced" }),
    ...ofPassword,
  },
  root: {
    run: (scene) => scene.cluster.succeeds("credentials --reset-password", `--dir=${scene.path("reset")}`),
    ...ofPassword,
  },
  deleted: { run: (scene, user) => scene.rest("DELETE", `/users/${user}`), ...ofUser },
  "role-revoked": {
    run: (scene, user) => scene.rest("DELETE", `/users/${user}/roles/${user}`),
    ends: kinds,
    restored: ["Role grants", kinds],
  },
  "role-deleted": {
    run: (scene, user) => scene.rest("DELETE", `/roles/${user}`),
    ends: kinds,
    restored: ["Role grants", kinds],
  },
  "permission-revoked": {
    run: (scene, user) => scene.rest("DELETE", `/roles/${user}/permissions?prefix=app/`),
    ends: kinds,
    restored: ["Permissions of roles", kinds],
  },
  "signed-out": {
    async run({ member, held }) {
      for (const { user, kind, credential } of held)
        if (user.startsWith("signed-out") && sessions.includes(kind)) await signOut(member, credential);
    },
    ends: sessions,
  },
  revoked: {
    run: (scene, user) => scene.rest("POST", `/users/${user}/revoke-credentials`),
    ends: [...logins, "certificate", "certificate of 0.4.0"],
  },
};
/** The holders of an admin token. `Scene.start` replaces the first token, because that needs a restart. */
const adminEndings: Record<string, readonly Kind[]> = {
  admin: [],
  "signed-out-admin": sessions,
  "replaced-admin": kinds,
};

interface Expected {
  readonly on?: SecureCluster;
  /** Credentials that the event may end, even if nothing else has. */
  readonly mayEnd?: readonly Kind[];
  /** Whether the event has announced that this credential returns. */
  revives?(user: string, kind: Kind): boolean;
}

/** These events start another member, which first listens for an existing cluster. */
const fullLevelTest = (name: string, body: () => Promise<void>) => isFullLevel && test(name, body);

describe.each(isFullLevel ? ["simple", "jwt"] : ["simple"])("with %s tokens", (tokens) => {
  let scene: Scene;
  beforeAll(async () => {
    scene = new Scene(Object.keys(endings), tokens === "jwt");
    await scene.start();
  });
  afterAll(() => scene.stop());

  const isEnded = (user: string, kind: Kind): boolean =>
    (endings[user]?.ends ?? adminEndings[user]!).includes(kind);

  async function expectAccess({ on, mayEnd = [], revives }: Expected = {}): Promise<void> {
    const wrong = (await scene.probe(on)).flatMap(({ user, kind, works }) => {
      const mayWork = !isEnded(user, kind) || revives?.(user, kind) === true;
      if (works) return mayWork ? [] : `${user}: ${kind} is accepted`;
      return mayWork && !mayEnd.includes(kind) ? `${user}: ${kind} is refused` : [];
    });
    expect(wrong).toEqual([]);
  }

  async function expectWatches(isOpen: (user: string, kind: Kind) => boolean): Promise<void> {
    expect(
      (await scene.probeWatches()).filter(({ user, kind, works }) => works !== isOpen(user, kind)),
    ).toEqual([]);
  }

  /** A revocation also ends the streams of credentials that can log in again. */
  const keepsWatch = (user: string, kind: Kind): boolean => !isEnded(user, kind) && user !== "revoked";
  const inSnapshot = (user: string, kind: Kind): boolean => user in endings && !sessions.includes(kind);
  const byOwnRules = (user: string, kind: Kind): boolean =>
    endings[user]?.ends === provided && kind === "provider token";
  const lostRevocations = "access that was removed after the restored point is valid again";

  test("every credential works until its ending, and no longer", async () => {
    await expectAccess({ revives: (user) => user !== "replaced-admin" });
    await expectWatches(() => true);
    await scene.cluster.succeeds("snapshot save", scene.path("before.db"));
    if (isFullLevel) await scene.backUp("early-backups");
    for (const [user, ending] of Object.entries(endings)) await ending.run(scene, user);
    await expectAccess();
    await expectWatches(keepsWatch);
  });

  test("a reused name admits only external credentials, with a warning", async () => {
    const reused = ["deleted", "pruned"];
    for (const name of reused) {
      await scene.rest("POST", "/users", { name, password: "another" });
      await scene.rest("PUT", `/users/${name}/roles/${name}`);
      await until("it is logged", () =>
        new RegExp(`"${name}".*name of a deleted user`).test(scene.member.server!.log()),
      );
    }
    await expectAccess({ revives: (user, kind) => reused.includes(user) && external.includes(kind) });
    await expectWatches(keepsWatch);
    for (const name of reused) await scene.rest("DELETE", `/users/${name}`);
  });

  test("a restart revives nothing", async () => {
    await scene.restart();
    await expectAccess();
  });

  test("an unrelated edit of the setup file revives nothing", async () => {
    await scene.restartWithEdit();
    await expectAccess();
    expect(await scene.rest("GET", "/overview")).toContain("The cluster differs from the setup file");
  });

  fullLevelTest("the repair of a wiped member revives nothing", async () => {
    await scene.restartWithEdit(scene.cluster, { isWiped: true });
    await expectAccess();
  });

  fullLevelTest("a migration revives only the target's own rules, and says so", async () => {
    await using target = await scene.successor();
    const said = await scene.migrateTo(target);
    expect(said).toMatch(/the target's own rules admit[^]*copied the .* "revoked"/);
    await scene.restartWithEdit(target);
    await expectAccess({ on: target, mayEnd: logins, revives: byOwnRules });
  });

  fullLevelTest("a migration that cannot copy revocations says so", async () => {
    await using target = await scene.successor();
    await target.succeeds("ctl put own data");
    const said = await scene.migrateTo(target, "--overwrite");
    expect(said).toMatch(/"revoked".* were not migrated/);
    const revives = (user: string, kind: Kind) =>
      byOwnRules(user, kind) || (user === "revoked" && kind.startsWith("certificate"));
    await expectAccess({ on: target, mayEnd: logins, revives });
  });

  fullLevelTest("a recovery from total loss revives nothing that was backed up", async () => {
    await scene.backUp("late-backups");
    await using recovered = await scene.successor(async () => [
      `--restore-from=${scene.path("late-backups")}`,
    ]);
    await expectAccess({ on: recovered, mayEnd: logins });
  });

  fullLevelTest("a recovery to an earlier point warns", async () => {
    await using recovered = await scene.successor(async () => [
      `--restore-from=${scene.path("early-backups")}`,
    ]);
    await logs(recovered.members[0]!, lostRevocations);
    await expectAccess({ on: recovered, mayEnd: logins, revives: inSnapshot });
  });

  fullLevelTest("an offline restore warns", async () => {
    await using restored = await scene.successor(async ({ dataDir, peerUrl }) => {
      const member = [`--data-dir=${dataDir}`, "--name=m1", `--initial-cluster=m1=${peerUrl}`];
      const said = await run(["snapshot", "restore", scene.path("before.db"), ...member]);
      expect(said).toContain(lostRevocations);
      return [];
    });
    await expectAccess({ on: restored, mayEnd: logins, revives: inSnapshot });
  });

  test("an online restore without users revives nothing", async () => {
    await scene.cluster.succeeds("restore --yes", "--file", scene.path("before.db"));
    await expectAccess();
  });

  test("an online restore with users revives only what its preview lists", async () => {
    const previews = await scene.previews("before.db");
    previews.push(
      await scene.cluster.succeeds("restore --yes --with-users", "--file", scene.path("before.db")),
    );
    await expectAccess({ revives: (user, kind) => endings[user]?.restored?.[1].includes(kind) === true });
    for (const preview of previews) {
      expect(preview).toContain('Issuers: "issuer-removed"');
      for (const [user, { restored }] of Object.entries(endings)) {
        if (restored === undefined) expect(preview).not.toContain(`"${user}"`);
        else expect(preview).toMatch(new RegExp(`${restored[0]}: [^\n<]*"${user}"`));
      }
    }
  });
});
