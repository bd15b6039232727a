/** The condition `setup-access`. `imported-users.test.ts` covers a standby. */
import { expect, test } from "bun:test";
import type { Node } from "../../../../test/sim/cluster";
import { appliedFilesKind, appliedFilesName } from "../../../state/setup";
import type { Setup } from "../setup";
import { issuerWith, type Scene, setupWith } from "../test-support";
import {
  expectCluster,
  expectStatus,
  rollOut,
  startedWith,
  statusOf,
  unrelatedEdit,
  writeRecords,
} from "./test-support";

const onlyRoot = { users: [{ name: "root", password: "one" }] };

const expectAccess = (scene: Scene, part: string) =>
  expectStatus(scene, scene.cluster.nodes[0]!, part, "setup-access");

/**
 * Simulates an upgrade from release 0.8.0, which applied `earlier` and never deleted objects. The upgraded member runs
 * with `later`.
 */
async function upgraded(earlier: Setup, later: Setup): Promise<Scene> {
  const scene = await startedWith(earlier);
  await rollOut(scene, undefined);
  await writeRecords(scene, (plan) => plan.record(appliedFilesKind, appliedFilesName, { latest: "hash" }));
  await rollOut(scene, later);
  await expectCluster(scene, earlier);
  return scene;
}

test("only access that came from the file is reported, until it is deleted or applied on purpose", async () => {
  const scene = await upgraded(setupWith("one"), onlyRoot);
  await scene.apply({ users: [{ name: "manual", noPassword: true }] });
  // Editing the file must neither delete the leftover access nor stop reporting it.
  await rollOut(scene, { ...onlyRoot, protectedPrefixes: ["web/"] });
  await expectAccess(
    scene,
    'in effect: user "web", role "web". To remove it, run: keelson ctl user delete web; keelson ctl role delete web',
  );
  const { text, remedy } = scene.member.conditions.list().find(({ name }) => name === "setup-access")!;
  expect(`${text} ${remedy}`).not.toContain("web");
  await scene.apply({ roles: [{ name: "web" }] });
  await expectAccess(
    scene,
    'failed: Access that was removed from the setup file is still in effect: user "web".',
  );
  await scene.apply({ users: [] }, { prune: true });
  await expectAccess(scene, "verified");
});

test("an issuer that an earlier release has left is reported", async () => {
  const scene = await upgraded({ ...onlyRoot, issuers: [issuerWith("a:root")] }, onlyRoot);
  await expectAccess(
    scene,
    `issuer "corp". To remove it, run: echo 'issuers: []' | keelson apply --prune -f -`,
  );
});

test("a quota or protected prefix that an earlier release has left is reported until it is removed or kept", async () => {
  const protectedPrefixes = ["-é "];
  const quotas = [
    { prefix: "é/", keys: 1 },
    { user: "web", requestsPerSecond: 1 },
  ];
  const scene = await upgraded({ protectedPrefixes, quotas }, unrelatedEdit);
  await expectAccess(
    scene,
    "warning: Settings that were removed from the setup file are still in effect: " +
      'protected prefix "-é ", user quota "web", prefix quota "é/". To remove them, run: ' +
      "keelson protect remove -- '-é '; keelson quota remove --for-user=web; keelson quota remove --prefix='é/'",
  );
  await scene.apply({ quotas: [] }, { prune: true });
  await expectAccess(scene, 'in effect: protected prefix "-é ".');
  await scene.apply({ protectedPrefixes });
  await expectAccess(scene, "verified");
});

test("a member without the flag advises no deletion, and keelson apply through it ends only the warning", async () => {
  const scene = await startedWith(setupWith("one"));
  const [node] = scene.cluster.nodes as [Node];
  await rollOut(scene, undefined);
  await expectAccess(scene, 'user "web", role "web". Restart this member with --apply-file.');
  expect(statusOf(node, "setup-access")).not.toMatch(/delete|prune/);
  await scene.apply(setupWith("one"));
  expect(statusOf(node, "setup-access")).toBe("");
  await rollOut(scene, onlyRoot);
  await expectCluster(scene, onlyRoot);
});
