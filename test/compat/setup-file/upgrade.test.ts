/** Rolling upgrade from the last release, of a cluster whose users and roles differ from its setup file. */
import { expect, test } from "bun:test";
import { newestLevel } from "../../../src/base/feature-level";
import type { OverviewJson } from "../../../src/rest/operations/overview";
import type { ClusterMember, StartOptions } from "../../tools/cluster";
import { isFullLevel } from "../../tools/level";
import { ensureReleased, releasedLevel } from "../../tools/released";
import { untilAnswered } from "../../tools/until";
import {
  type Access,
  change,
  clientOf,
  completeMajority,
  expectAccess,
  found,
  reader,
  restart,
  type Setup,
  untilDecided,
  untilOwnCondition,
} from "./support";

const usersOf = (role: string, ...names: string[]) => names.map((name) => ({ name, roles: [role] }));
const staying = usersOf("web", "web", "deleted", "rotated");
const file: Setup = {
  roles: [reader("web", "a/", "b/")],
  users: [...staying, ...usersOf("root", "leaving")],
};
/** The edited file. Its new permission is not granted, because the role was changed outside the file. */
const edited: Setup = {
  roles: [reader("web", "a/", "b/", "c/")],
  users: [...staying, ...usersOf("web", "new")],
};

const access: Access = {
  web: "a/",
  deleted: "rejected",
  rotated: "rejected",
  "rotated:replaced": "a/",
  left: "root",
  leaving: "root",
  new: "rejected",
};
const differences =
  /differs from the setup file: role "web", user "deleted", .*the password of user "rotated"/;
const leftBehind = 'failed: Access that was removed from the setup file is still in effect: user "left".';

const released = (): StartOptions => ({ executable: ensureReleased() });
const holding: StartOptions = { flags: [`--hold-feature-level=${releasedLevel}`] };

/**
 * Starts a cluster on the last release. Then removes the user "left" from the setup file, and revokes a permission, a
 * user and a password through the API.
 */
async function releasedCluster() {
  const first = { ...file, users: [...file.users, ...usersOf("root", "left")] };
  const cluster = await found(3, first, released());
  const [m1] = cluster.members;
  try {
    for (const member of cluster.members) await untilDecided(member);
    for (const member of cluster.members) await restart(member, file, released());
    await change(m1, "DELETE", "/roles/web/permissions?prefix=b/");
    await change(m1, "DELETE", "/users/deleted");
    await change(m1, "PUT", "/users/rotated/password", { password: "replaced" });
    await expectAccess(m1, access);
    await untilOwnCondition(m1, "setup-access", leftBehind);
  } catch (error) {
    await cluster[Symbol.asyncDispose]();
    throw error;
  }
  return cluster;
}

/** The auth revision detects every change of a user or role, even one that is undone before the next probe. */
async function authRevision(member: ClusterMember): Promise<string> {
  const { authRevision: revision } = await clientOf(member).ok<{ authRevision: string }>("GET", "/auth");
  expect(revision).toBeDefined();
  return revision;
}

async function levelOf(member: ClusterMember): Promise<number | undefined> {
  return (await clientOf(member).ok<OverviewJson>("GET", "/overview")).featureLevel;
}

async function rollWithoutChange(members: readonly ClusterMember[], setup: Setup, options?: StartOptions) {
  const revision = await authRevision(members[0]!);
  for (const member of members) {
    await restart(member, setup, options);
    await expectAccess(member, access);
    await untilOwnCondition(member, "setup-access", '"left"');
    expect(await authRevision(member)).toBe(revision);
  }
}

async function finishUpgrade(members: readonly ClusterMember[], setup: Setup): Promise<void> {
  const revision = await authRevision(members[0]!);
  await rollWithoutChange(members, setup);
  await untilAnswered("the level rises", async () => (await levelOf(members[0]!)) === newestLevel);
  for (const member of members) {
    await untilOwnCondition(member, "setup-file", differences);
    await expectAccess(member, access);
    expect(await authRevision(member)).toBe(revision);
  }
}

test("an upgrade changes no access, and a later edit and its rollback follow the rules", async () => {
  await using cluster = await releasedCluster();
  const [m1, m2, m3] = cluster.members;
  await finishUpgrade(cluster.members, file);
  await untilOwnCondition(m1, "setup-access", leftBehind);

  await restart(m1, edited);
  await expectAccess(m1, access);
  await completeMajority(m2, edited);
  await expectAccess(m3, { ...access, leaving: "rejected", new: "a/" });
  await untilOwnCondition(m2, "setup-access", leftBehind);

  await completeMajority(m1, file);
  await expectAccess(m2, access);
  await untilOwnCondition(m1, "setup-file", differences);
  await untilOwnCondition(m1, "setup-access", leftBehind);
});

if (isFullLevel)
  test("an edit during a held upgrade changes no access, and the last release can take over again", async () => {
    await using cluster = await releasedCluster();
    const { members } = cluster;
    const [m1] = members;
    await rollWithoutChange(members, file, holding);
    await rollWithoutChange(members, edited, holding);
    await untilOwnCondition(m1, "setup-file", "not applied during an upgrade");
    expect(await levelOf(m1)).toBe(releasedLevel);

    await rollWithoutChange(members, file, released());
    await untilOwnCondition(m1, "setup-access", leftBehind);

    // The edited file is recorded as the previous file without being applied, so the status must list every edit.
    await finishUpgrade(members, edited);
    await untilOwnCondition(m1, "setup-file", 'user "new"');
    await untilOwnCondition(m1, "setup-access", /still in effect: user "leaving", user "left"/);
  });
