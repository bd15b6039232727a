/** The backup schedule and recipients, from the file or from the flags. */
import { describe, expect, test } from "bun:test";
import type { Node } from "../../../../test/sim/cluster";
import { generateIdentity } from "../../../base/crypto/age/keys";
import { checksumsOf, storedRecipients, storedSchedule } from "../../../state/backup-records";
import { comparedSetupKind } from "../../../state/setup";
import type { Setup } from "../setup";
import { type Scene, setupWith } from "../test-support";
import {
  expectCluster,
  expectInEffect,
  expectStatus,
  flagsWith,
  rollOut,
  startAll,
  startedWith,
  statusOf,
  threeWith,
  unrelatedEdit,
  writeRecords,
} from "./test-support";

const keys: Record<string, string> = Object.fromEntries(
  ["a", "b", "c"].map((name) => [name, generateIdentity().recipient]),
);
/** Each recipient is written as one letter. */
const recipientsOf = (names: string): string[] => names.split("").map((name) => keys[name]!);

function fileWith(schedule: string, names?: string): Setup {
  const recipients = names !== undefined && { recipients: recipientsOf(names) };
  return { backup: { schedule, ...(schedule !== "off" && { to: ["/backups"] }), ...recipients } };
}

function expectBackups({ member: { state } }: Scene, schedule: string, names: string): void {
  expect(storedSchedule(state.namedRecords)?.schedule?.when ?? "off").toBe(schedule);
  expect(storedRecipients(state.namedRecords).toSorted()).toEqual(recipientsOf(names).sort());
}

type Roll = (scene: Scene, schedule: string, names?: string) => Promise<void>;

describe.each<[string, string, Roll]>([
  ["file", "setup-file", (scene, schedule, names) => rollOut(scene, fileWith(schedule, names))],
  [
    "flags",
    "backup-flags",
    (scene, schedule, names) =>
      rollOut(scene, undefined, flagsWith(schedule, names === undefined ? undefined : recipientsOf(names))),
  ],
])("from the %s", (source, condition, roll) => {
  async function rolled(schedule: string, names?: string): Promise<[Scene, Node]> {
    const scene = await startedWith(undefined);
    await roll(scene, schedule, names);
    return [scene, scene.cluster.nodes[0]!];
  }

  test("edits take effect, and omitted recipients stay", async () => {
    const [scene] = await rolled("1h", "a");
    for (const [schedule, listed, expected] of [
      ["2h", undefined, "a"],
      ["2h", "ab", "ab"],
      ["off", undefined, "ab"],
      ["1h", "bc", "bc"],
    ] as const) {
      await roll(scene, schedule, listed);
      expectBackups(scene, schedule, expected);
    }
  });

  test.each([
    ["turns encryption off", ""],
    ["returns to a replaced recipient", "a"],
    ["adds a replaced recipient", "ac"],
  ])("a list that %s is ignored and named, and the next rotation is applied", async (_, listed) => {
    const [scene, node] = await rolled("1h", "a");
    await roll(scene, "1h", "b");
    await roll(scene, "2h", listed);
    expectBackups(scene, "2h", "b");
    await expectStatus(scene, node, ": the backup recipients.", condition);
    await roll(scene, "2h", "c");
    expectBackups(scene, "2h", "c");
  });

  test("the schedule and the recipients are left alone separately", async () => {
    const [scene, node] = await rolled("1h", "a");
    await scene.apply(fileWith("5h"));
    await roll(scene, "2h", "b");
    expectBackups(scene, "5h", "b");
    await expectStatus(scene, node, ": the backup schedule.", condition);
    await scene.apply(fileWith("2h", "c"));
    await roll(scene, "3h", "bc");
    expectBackups(scene, "3h", "c");
    await expectStatus(scene, node, ": the backup recipients.", condition);
  });

  test.each([
    ["another schedule replaces the restored one", "off", "off"],
    ["the agreed schedule replaces it only from the file", "1h", source === "file" ? "1h" : "5h"],
  ])("in a recovered cluster, %s", async (_, listed, expected) => {
    const [scene] = await rolled("1h");
    await scene.apply(fileWith("5h"));
    await rollOut(scene, undefined);
    await writeRecords(scene, (plan) => plan.record(comparedSetupKind, source, undefined));
    await roll(scene, listed);
    expectBackups(scene, expected, "");
    await scene.apply(fileWith("6h"));
    await roll(scene, "2h");
    expectBackups(scene, "6h", "");
  });
});

test.each([
  ["follow it", false, "2h", "c"],
  ["are left alone if a command has changed them", true, "5h", "b"],
])("backups that move from the flags to an edited file %s", async (_, isChanged, schedule, names) => {
  const scene = await startedWith({ protectedPrefixes: ["a/"] }, flagsWith("1h", recipientsOf("a")));
  if (isChanged) await scene.apply(fileWith("5h", "b"));
  await rollOut(scene, fileWith("2h", "c"));
  expectBackups(scene, schedule, names);
});

test("a file that omits the section changes no backups, and a later one does", async () => {
  const scene = await startedWith(fileWith("1h", "a"));
  await rollOut(scene, unrelatedEdit);
  expectBackups(scene, "1h", "a");
  await rollOut(scene, fileWith("2h", "b"));
  expectBackups(scene, "2h", "b");
});

test("a recipient that a later backup has replaced does not return after a recovery to an earlier point", async () => {
  const scene = await startedWith(fileWith("1h", "a"));
  const [node] = scene.cluster.nodes as [Node];
  scene.cluster.crash(node);
  scene.cluster.start();
  const lastRecipients = {
    recipients: recipientsOf("c"),
    recipientChanges: 3,
    takenAtMs: Number.MAX_SAFE_INTEGER,
    replacedRecipients: checksumsOf(recipientsOf("ab")),
  };
  Object.defineProperty(scene.member.state, "lineage", { value: { ancestors: [], lastRecipients } });
  await startAll(scene, fileWith("2h", "b"));
  expectBackups(scene, "2h", "a");
});

test("flags take effect when a majority runs with them", async () => {
  const [scene, m1, m2] = await threeWith(undefined);
  await scene.restart(m1, undefined, flagsWith("1h"));
  await expectStatus(scene, m1, "This member's backup flags are not in effect", "backup-flags");
  expectBackups(scene, "off", "");
  await scene.restart(m2, undefined, flagsWith("1h"));
  await expectInEffect(scene);
  expectBackups(scene, "1h", "");
  expect(statusOf(m1, "backup-flags")).toBe("");
});

test("dropping --apply-file and keeping a backup flag deletes nothing", async () => {
  const { backup: _, ...file } = setupWith("one");
  const scene = await startedWith(file, flagsWith("1h", recipientsOf("a")));
  await rollOut(scene, undefined, flagsWith("2h", recipientsOf("a")));
  await expectCluster(scene, file);
  expectBackups(scene, "2h", "a");
});

test("--backup-recipient joins a file with a schedule, and dropping that file deletes nothing", async () => {
  const flags = flagsWith(undefined, recipientsOf("a"));
  const scene = await startedWith(setupWith("one"), flags);
  const entries = scene.audited.filter(({ detail }) => detail!.includes("backup"));
  expect(entries.map(({ detail }) => detail)).toEqual([expect.stringMatching(/schedule.*recipients/)]);
  await rollOut(scene, undefined, flags);
  await expectCluster(scene, setupWith("one"));
  expectBackups(scene, "1h", "a");
});
