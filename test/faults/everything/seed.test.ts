/** One short seed. `npm run faults -- --profile everything` runs the others. */
import { expect, test } from "bun:test";
import { buildExecutable } from "../../tools/executable";
import { ensureBuilds } from "./builds";
import { runSeed } from "./seed";

test("with every feature on, a cluster keeps its guarantees through a repair, new recipients, a restore and a year", async () => {
  process.env["KEELSON_BINARY"] ??= buildExecutable();
  const actions = ["wipe-volume", "change-recipients", "restore-store", "switch-build", "age"];
  const { problems, counts } = await runSeed(1, { actions, seconds: 400, isOutsideCalm: true });
  expect(problems).toEqual([]);
  const checks = [
    "linearizable history",
    "acknowledged writes kept",
    "state after a recovery",
    "no access without credentials",
    "provider tokens",
    "no plain data on members",
    "no plain data in backups",
    "healthy backups restore",
    "a year of log restores",
    "no false alarm",
    ...(ensureBuilds().length > 1 ? ["AOT and JIT members agree"] : []),
    "byte limit",
    "write rate limit",
    "age of the backups is true",
    "no outside text without a login",
  ];
  expect(checks.filter((name) => !(counts[`check: ${name}`]! > 0))).toEqual([]);
});
