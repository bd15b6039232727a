import { expect, test } from "bun:test";
import { join } from "node:path";
import { scratchDir } from "../../test/tools/server";
import { type ClockJump, clockJumpsKind, clockJumpsName } from "../state/history/clock-jumps";
import { buildDatabase } from "./replay";
import { planRestore } from "./restore-plan";
import { pathOf } from "./segment";
import { TestCluster } from "./test-support";

const folder = scratchDir("time-cut");
let restores = 0;

async function archiving() {
  const cluster = new TestCluster();
  const runner = cluster.elect({ logInterval: "1s" });
  await runner.tick();
  return {
    cluster,
    /** Archives with a clock that differs from log time by `offsetMs`. */
    async archive(offsetMs = 0) {
      cluster.nowMs += offsetMs;
      await runner.archive(true);
      cluster.nowMs -= offsetMs;
    },
    record(jumps: ClockJump[]) {
      const [kind, name] = [clockJumpsKind.id, clockJumpsName];
      cluster.apply({ operation: { case: "record", value: { kind, name, value: JSON.stringify(jumps) } } });
    },
    async revisionAt(timeMs: number) {
      const plan = planRestore("/memory", await cluster.contents(), { timeMs });
      return (await buildDatabase(cluster.store, plan, join(folder, String(restores++)), () => {})).revision;
    },
  };
}

test("a segment that was archived with the clock ahead does not end the replay", async () => {
  const { cluster, archive, revisionAt } = await archiving();
  cluster.put("before");
  await archive(30_000);
  cluster.put("after");
  await archive();
  expect(await revisionAt(cluster.nowMs)).toBe(3);
  await expect(revisionAt(cluster.nowMs + 10_000)).rejects.toThrow("after the end of the archived log");
});

test("if 0.2.0 left log time ahead after a clock jump, the restore fails and suggests revisions", async () => {
  const { cluster, archive, revisionAt } = await archiving();
  cluster.put("before");
  await archive();
  const wallMs = (cluster.nowMs += 3_000);
  cluster.nowMs += 30_000;
  for (let at = 0; at < 5; at++) cluster.put(`key-${at}`);
  await archive(-29_000);
  await expect(revisionAt(wallMs + 500)).rejects.toThrow("between revision 2 and revision 7");
});

test("timestamps that go back across the requested time are refused", async () => {
  const { cluster, archive, revisionAt } = await archiving();
  cluster.nowMs += 60_000;
  cluster.put("ahead");
  cluster.nowMs -= 50_000;
  cluster.put("right");
  const timeMs = cluster.nowMs;
  cluster.nowMs += 120_000;
  await archive();
  await expect(revisionAt(timeMs)).rejects.toThrow("between revision 1 and revision 3");
  expect(await revisionAt(cluster.nowMs)).toBe(3);
});

test("a clock jump recorded after the target time blocks the restore until the record is withdrawn", async () => {
  const { cluster, archive, record, revisionAt } = await archiving();
  const timeMs = (cluster.nowMs += 1_000);
  cluster.put("a");
  await archive();
  record([{ fromMs: timeMs - 500, fromRevision: 1, offsetMs: -30_000 }]);
  await archive();
  await expect(revisionAt(timeMs)).rejects.toThrow("specify a revision with --to-revision");
  expect(await revisionAt(timeMs - 501)).toBe(1);
  record([]);
  await archive();
  expect(await revisionAt(timeMs)).toBe(1);
});

test("a damaged segment names the newest revision before it, and does not block earlier times", async () => {
  const { cluster, archive, revisionAt } = await archiving();
  cluster.put("a");
  const timeMs = cluster.nowMs;
  await archive();
  cluster.put("b");
  await archive();
  cluster.files.set(pathOf((await cluster.contents()).segments.at(-1)!), Buffer.from("damaged"));
  expect(await revisionAt(timeMs)).toBe(2);
  await expect(revisionAt(cluster.nowMs)).rejects.toThrow("intact point, use --to-revision 2");
});

test("a restore that was dated by a clock that was ahead does not extend the log before it", async () => {
  const { cluster, archive, record, revisionAt } = await archiving();
  cluster.put("before");
  const fromMs = (cluster.nowMs += 2_000);
  cluster.nowMs += 30_000;
  cluster.apply({ operation: { case: "restore", value: { id: "a" } } });
  const end = { atMs: cluster.nowMs, revision: 2 };
  cluster.nowMs -= 30_000;
  record([{ fromMs, fromRevision: 2, offsetMs: -30_000, end }]);
  cluster.put("after");
  cluster.nowMs += 40_000;
  await archive();
  await expect(revisionAt(fromMs + 5_000)).rejects.toThrow("the archived log");
  expect(await revisionAt(fromMs - 1_000)).toBe(2);
});
