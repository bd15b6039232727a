/** Tests the upgrade from release 0.8.0, which recorded only hashes of its setup file and the flags it had used. */
import { describe, expect, test } from "bun:test";
import { Cluster, type Node } from "../../../../test/sim/cluster";
import { generateIdentity } from "../../../base/crypto/age/keys";
import { agreedSetupLevel, newestLevel } from "../../../base/feature-level";
import {
  backupScheduleKind,
  scheduleName,
  type StoredSchedule,
  storedSchedule,
} from "../../../state/backup-records";
import { appliedFilesKind, appliedFilesName, baselineKind } from "../../../state/setup";
import { scheduleOf } from "../sections/backup";
import type { Setup } from "../setup";
import { issuerWith, Scene, setupWith } from "../test-support";
import {
  changePassword,
  ctl,
  expectCluster,
  expectDiffering,
  expectStatus,
  flagsWith,
  rollOut,
  singleMember,
  startAll,
  unrelatedEdit,
  writeRecords,
} from "./test-support";

const file = setupWith("one", { issuers: [issuerWith("a:web")] });
const waits = "not-checked: Changes to the setup file are not applied during an upgrade.";

const belowTheLevel = (): Scene =>
  new Scene(new Cluster(1, 1, { newestLevel: agreedSetupLevel - 1 }).start());

/** Lets the feature level rise at the next restart. */
function allowRaise({ cluster }: Scene): void {
  for (const { options } of cluster.nodes) Object.assign(options, { newestLevel });
}

async function appliedByOldRelease(setup: Setup): Promise<[Scene, Node]> {
  const scene = belowTheLevel();
  await scene.apply(setup);
  await writeRecords(scene, (plan) => {
    plan.record(appliedFilesKind, appliedFilesName, { latest: "hash" });
    plan.record(baselineKind, "0", [{ id: "hash" }]);
  });
  return [scene, scene.cluster.nodes[0]!];
}

describe("the file", () => {
  test("waits below the level, and the member serves", async () => {
    const [scene, node] = await appliedByOldRelease(file);
    const before = scene.versions;
    await scene.restart(node, setupWith("two"));
    await expectStatus(scene, node, waits);
    expect(scene.versions).toBe(before);
  });

  test("is applied below the level if it is the first one, and its edit at the raise", async () => {
    const scene = belowTheLevel();
    const [node] = scene.cluster.nodes as [Node];
    await startAll(scene, file);
    await scene.restart(node, setupWith("two"));
    await expectStatus(scene, node, waits);
    await expectCluster(scene, file);
    allowRaise(scene);
    await rollOut(scene, setupWith("two"));
    await expectCluster(scene, setupWith("two"));
  });

  test("changes no access at the raise, and is the previous file from then on", async () => {
    const [scene] = await appliedByOldRelease(file);
    await changePassword(scene, "root", "manual");
    await ctl(scene, { case: "userRevokeRole", value: { name: "web", role: "web" } });
    const { auth } = scene.member.state;
    allowRaise(scene);
    const edited = { ...file, roles: [...file.roles!, { name: "new" }] };
    await rollOut(scene, edited);
    expect(scene.member.state.auth.revision).toBe(auth.revision);
    await expectDiffering(scene, 'role "new", the password of user "root" and user "web"');
    const { namedRecords } = scene.member.state;
    expect([namedRecords.count(appliedFilesKind), namedRecords.count(baselineKind)]).toEqual([0, 0]);

    const users = (root: string, roles: string[]) => [
      { name: "root", password: root },
      { name: "web", password: "two", roles },
    ];
    await rollOut(scene, setupWith("two", { users: users("two", ["web"]) }));
    await expectCluster(scene, setupWith("two", { users: users("manual", []) }));
  });

  test.each([true, false])(
    "with authentication: %p, leaves it enabled at the raise",
    async (authentication) => {
      const [scene] = await appliedByOldRelease({ ...file, authentication: !authentication });
      allowRaise(scene);
      await rollOut(scene, { ...file, authentication });
      expect(scene.member.state.auth.enabled).toBe(true);
    },
  );

  test("sets only the backups in a cluster that is recovered from a backup of that release", async () => {
    const [scene] = await appliedByOldRelease(file);
    await writeRecords(scene, (plan) => plan.record(appliedFilesKind, appliedFilesName, undefined));
    const backup = { schedule: "1h", to: ["/copy"] };
    await rollOut(scene, setupWith("two", { backup, ...unrelatedEdit }));
    await expectCluster(scene, { ...file, backup });
  });
});

describe("the flags", () => {
  const [first, second] = [generateIdentity().recipient, generateIdentity().recipient];
  const used = JSON.stringify(scheduleOf({ schedule: "1h", to: ["/backups"] }));

  test.each<[string, Partial<StoredSchedule>, string, string]>([
    ["undo no later change", { flags: used, recipientFlags: first }, "5h", second],
    ["undo no later flags", { otherFlags: [used], otherRecipientFlags: [first] }, "5h", second],
    ["set recipients that come with the upgrade", { flags: used }, "5h", first],
    ["set a schedule that comes with the upgrade", { flags: '"off"', recipientFlags: first }, "1h", second],
  ])("%s", async (_, recorded, when, recipient) => {
    const scene = singleMember();
    await scene.apply({ backup: { schedule: "5h", to: ["/backups"], recipients: [second] } });
    const stored = () => storedSchedule(scene.member.state.namedRecords)!;
    await writeRecords(scene, (plan) =>
      plan.record(backupScheduleKind, scheduleName, { ...stored(), ...recorded }),
    );
    await startAll(scene, undefined, flagsWith("1h", [first]));
    expect(stored()).toMatchObject({ schedule: { when }, recipients: [recipient] });
  });

  test("need no raise", async () => {
    const scene = belowTheLevel();
    for (const when of ["1h", "2h"]) {
      await rollOut(scene, undefined, flagsWith(when));
      expect(storedSchedule(scene.member.state.namedRecords)?.schedule?.when).toBe(when);
    }
  });
});
