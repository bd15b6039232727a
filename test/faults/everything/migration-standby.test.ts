/** Seeds with a standby, for the full level. Together they have every event, every ending and both sizes. */
import { expect, test } from "bun:test";
import { buildExecutable } from "../../tools/executable";
import { runSeed } from "./seed";

test.each([
  [1, "disturb-standby-source", "standby keeps its copy"],
  [1, "cut-over-to-standby", "state after a promotion"],
  [2, "release-after-restore", "standby keeps its copy"],
  [3, "abandon-cut-over", "mistake has no effect"],
  [6, "release-after-wipe", "standby keeps its copy"],
  [9, "release-after-loss", "state after a promotion"],
])("a standby equals its source and reports its age: seed %d, %s", async (seed, action, check) => {
  process.env["KEELSON_BINARY"] ??= buildExecutable();
  const { problems, counts } = await runSeed(seed, { actions: [action], seconds: 200, isOutsideCalm: true });
  expect(problems).toEqual([]);
  const checks = [check, "standby equals its source", "age of the standby is true"];
  expect(checks.filter((name) => !(counts[`check: ${name}`]! > 0))).toEqual([]);
});
