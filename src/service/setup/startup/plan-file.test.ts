/**
 * Rule 3 in `service/setup/README.md`: an object that no longer matches the previous file is left unchanged, and every
 * other object is set as listed.
 */
import { describe, expect, test } from "bun:test";
import type { Setup } from "../setup";
import { issuerWith, setupWith } from "../test-support";
import {
  ctl,
  expectCluster,
  expectDiffering,
  expectStatus,
  rollOut,
  rulesIn,
  singleMember,
  startAll,
  startedWith,
  unrelatedEdit,
} from "./test-support";

const root = { name: "root", password: "one" };
const file = setupWith("one");

/** Each kind of object, in as many versions as a test needs. */
const kinds: [label: string, version: (at: number) => Setup][] = [
  [
    'role "r"',
    (at) => ({ roles: [{ name: "r", permissions: [{ key: "k", access: "read" }, ...extra(at)] }] }),
  ],
  [
    'user "u"',
    (at) => ({
      roles: [1, 2, 3, 4].map((one) => ({ name: `r${one}` })),
      users: [{ name: "u", noPassword: true, roles: at === 1 ? [] : [`r${at}`] }],
    }),
  ],
  ['the password of user "root"', (at) => ({ users: [{ name: "root", password: `password ${at}` }] })],
  [
    'the settings of issuer "corp"',
    (at) => ({ users: [root], issuers: [{ ...issuerWith("a:root"), audience: `for-${at}` }] }),
  ],
  ['prefix quota "q/"', (at) => ({ quotas: [{ prefix: "q/", keys: at, requestsPerSecond: 5 }] })],
  ['user quota "u"', (at) => ({ quotas: [{ user: "u", requestsPerSecond: at }] })],
  ["the backup schedule", (at) => ({ backup: { schedule: `${at}h`, to: ["/backups"] } })],
];

function extra(at: number) {
  return at === 1 ? [] : [{ prefix: `${at}/`, access: "read" as const }];
}

describe.each(kinds)("%s", (label, version) => {
  test("is set by the first file, and follows edits and rollbacks", async () => {
    const scene = singleMember();
    await scene.apply(version(2));
    await startAll(scene, version(1));
    await expectCluster(scene, version(1));
    for (const at of [3, 1]) {
      await rollOut(scene, version(at));
      await expectCluster(scene, version(at));
      await expectDiffering(scene, "");
    }
  });

  test("is left alone after a change by other means, and is named until keelson apply", async () => {
    const scene = await startedWith(version(1));
    await scene.apply(version(2));
    await expectDiffering(scene, label);
    for (const at of [1, 3]) {
      await rollOut(scene, { ...version(at), ...unrelatedEdit });
      await expectCluster(scene, { ...version(2), ...unrelatedEdit });
      await expectDiffering(scene, label);
    }
    await scene.apply(version(3));
    await expectDiffering(scene, "");
    await rollOut(scene, version(4));
    await expectCluster(scene, version(4));
  });

  test("is left alone if it was created by other means", async () => {
    const scene = await startedWith(unrelatedEdit);
    await scene.apply(version(2));
    await rollOut(scene, version(3));
    await expectCluster(scene, version(2));
    await expectDiffering(scene, label);
  });

  test("follows a rollback if keelson apply came before the edit's rollout", async () => {
    const scene = await startedWith(version(1));
    await scene.apply(version(2));
    for (const at of [2, 1]) await rollOut(scene, version(at));
    await expectCluster(scene, version(1));
  });
});

test("what was deleted by other means stays deleted, and is named", async () => {
  const listed = { ...file, issuers: [issuerWith("a:root")], quotas: [{ prefix: "q/", keys: 1 }] };
  const scene = await startedWith(listed);
  await scene.apply(
    { roles: [], users: [], issuers: [], protectedPrefixes: [], quotas: [] },
    { prune: true },
  );
  await rollOut(scene, { ...listed, protectedPrefixes: ["web/", "new/"] });
  await expectCluster(scene, { users: [root], protectedPrefixes: ["new/"] });
  await expectDiffering(
    scene,
    'role "web", user "web", the password of user "web", issuer "corp", the settings of issuer "corp", protected prefix "web/" and prefix quota "q/"',
  );
  const { text, remedy } = scene.member.conditions.list().find(({ name }) => name === "setup-file")!;
  expect(`${text} ${remedy}`).not.toMatch(/web|corp/);
});

test("a deleted user stays deleted with a new password, and blocks no rule that names it", async () => {
  const scene = await startedWith(file);
  await ctl(scene, { case: "userDelete", value: { name: "web" } });
  const users = [root, { name: "web", password: "new", roles: ["root"] }];
  await rollOut(scene, { ...file, users, issuers: [issuerWith("a:web")] });
  expect([scene.member.state.auth.userNames(), rulesIn(scene)]).toEqual([["root"], "a:web"]);
});

test("a deleted role is not given to a new user", async () => {
  const scene = await startedWith(file);
  await ctl(scene, { case: "roleDelete", value: { role: "web" } });
  await rollOut(scene, {
    ...file,
    users: [...file.users!, { name: "new", noPassword: true, roles: ["web"] }],
  });
  expect(scene.member.state.auth.user("new")!.roles).toEqual([]);
  await expectDiffering(scene, 'role "web", user "web" and user "new"');
});

test("a rollout does not undo the revocation of what keelson apply has granted ahead of it", async () => {
  const scene = await startedWith(file);
  const users = [
    root,
    { name: "web", password: "web's", roles: ["root", "web"] },
    { name: "new", password: "new" },
  ];
  await scene.apply({ ...file, users });
  await ctl(scene, { case: "userRevokeRole", value: { name: "web", role: "root" } });
  await ctl(scene, { case: "userDelete", value: { name: "new" } });
  await rollOut(scene, { ...file, users });
  await expectCluster(scene, file);
  await expectDiffering(scene, 'user "web", user "new" and the password of user "new"');
});

test("an object that is changed back matches again", async () => {
  const scene = await startedWith(file);
  await ctl(scene, { case: "userRevokeRole", value: { name: "web", role: "web" } });
  await expectDiffering(scene, 'user "web"');
  await ctl(scene, { case: "userGrantRole", value: { user: "web", role: "web" } });
  await expectDiffering(scene, "");
});

test("an issuer still follows the file after its scopes are reordered", async () => {
  const withScopes = (rules: string, ...scopes: string[]): Setup => ({
    ...file,
    issuers: [{ ...issuerWith(rules), clientId: "console", scopes }],
  });
  const scene = await startedWith(withScopes("a:web", "email", "groups"));
  await rollOut(scene, withScopes("a:web", "groups", "email"));
  await rollOut(scene, withScopes("a:web b:web", "groups", "email"));
  expect(rulesIn(scene)).toBe("a:web b:web");
  await expectDiffering(scene, "");
});

test("an issuer's settings and rules follow the file separately", async () => {
  const withIssuer = (rules: string, audience: string): Setup => ({
    ...file,
    issuers: [{ ...issuerWith(rules), audience }],
  });
  const scene = await startedWith(withIssuer("a:web b:root", "old"));
  const issuer = () => `${rulesIn(scene)} for ${scene.member.state.auth.issuers[0]!.audience}`;
  await scene.apply(withIssuer("a:web", "old"));
  await rollOut(scene, withIssuer("a:web b:root", "new"));
  expect(issuer()).toBe("a:web for new");
  await scene.apply(withIssuer("a:web b:root", "replaced"));
  await rollOut(scene, withIssuer("c:web", "new"));
  expect(issuer()).toBe("c:web for replaced");
  await expectDiffering(scene, 'the settings of issuer "corp"');
});

describe("authentication", () => {
  const open = setupWith("one", { authentication: false });

  test("stays on if it was enabled again between keelson apply and the rollout of a file that disables it", async () => {
    const { authentication: _omitted, ...silent } = file;
    const scene = await startedWith(file);
    await rollOut(scene, silent);
    await scene.apply(open);
    await ctl(scene, { case: "enable", value: {} });
    await rollOut(scene, open);
    await expectDiffering(scene, "authentication");
  });

  test("follows the file, also after a file that omits it", async () => {
    const scene = await startedWith(open);
    for (const [next, isEnabled] of [
      [file, true],
      [{}, true],
      [open, false],
    ] as const) {
      await rollOut(scene, next);
      expect(scene.member.state.auth.enabled).toBe(isEnabled);
    }
  });

  test("is not disabled after it was enabled by other means", async () => {
    const scene = await startedWith(open);
    await ctl(scene, { case: "enable", value: {} });
    for (const next of [{ ...open, ...unrelatedEdit }, {}, open]) {
      await rollOut(scene, next);
      expect(scene.member.state.auth.enabled).toBe(true);
    }
    await expectDiffering(scene, "authentication");
  });

  test("fails the status after it was disabled by other means", async () => {
    const scene = await startedWith(file);
    await ctl(scene, { case: "disable", value: {} });
    await rollOut(scene, { ...file, ...unrelatedEdit });
    expect(scene.member.state.auth.enabled).toBe(false);
    const status = "failed: The cluster differs from the setup file, and authentication is disabled";
    await expectStatus(scene, scene.cluster.nodes[0]!, status);
  });

  test("is enabled by a file that lists it anew", async () => {
    const scene = await startedWith(file);
    await ctl(scene, { case: "disable", value: {} });
    for (const next of [{}, file]) await rollOut(scene, next);
    expect(scene.member.state.auth.enabled).toBe(true);
  });

  test.each([
    ["was deleted", { case: "userDelete", value: { name: "root" } }],
    ["has lost its role", { case: "userRevokeRole", value: { name: "root", role: "root" } }],
  ] as const)("is enabled even if root %s", async (_, change) => {
    const scene = await startedWith(open);
    await ctl(scene, change);
    await rollOut(scene, file);
    await expectCluster(scene, file);
    await expectDiffering(scene, "");
  });
});
