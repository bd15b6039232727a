/**
 * The short form of `bun run faults`: each fault once, for seconds, on compiled binaries. With
 * KEELSON_FAULT_SECONDS more of each; `bun run faults` has the rest.
 */
import { beforeAll, expect, test } from "bun:test";
import { buildExecutable } from "../tools/executable";
import { isFullLevel } from "../tools/level";
import { writeReport } from "./report";
import { ScenarioRun } from "./scenario-run";
import { scenarios } from "./scenarios";

const subject = process.env["KEELSON_TEST_SUBJECT"] === "etcd" ? "etcd" : "keelson";
const seconds = Number(process.env["KEELSON_FAULT_SECONDS"] ?? "3");
const seed = Number(process.env["KEELSON_FAULT_SEED"] ?? "1");
/** Those that show something within seconds; the slow disks and slow links need longer. */
const short = [
  "leader-kill",
  "pause-leader",
  "partition",
  "one-way",
  "bridge",
  "client-resets",
  "failing-disk",
  "flipped-log",
  "torn-log",
  "kill-all",
  "membership",
  "snapshot",
];
const inCi = ["partition", "kill-all"];

beforeAll(() => {
  if (subject === "keelson") process.env["KEELSON_BINARY"] ??= buildExecutable();
});

test.each(isFullLevel ? short : inCi)(
  "%s: three members lose no data and return no wrong results",
  async (name) => {
    const scenario = scenarios.find((one) => one.name === name)!;
    // On a slow machine, too few requests may succeed. In that case retry once, with a longer fault.
    for (let attempt = 1; ; attempt++) {
      const run = new ScenarioRun(scenario, { subject, seed, seconds: seconds * attempt ** 2 });
      const result = await run.run();
      const { problems, uninformative, counts } = result.judgement;
      console.log(
        `${scenario.name}: ${result.perSecond.toFixed(0)} successes/s, ${counts["changes"]} changes, ${counts["watchEvents"]} watch events; ${result.notes.join("; ").slice(0, 300)}`,
      );
      if (problems.length > 0)
        throw new Error(`${writeReport(run, result)}\n${problems.slice(0, 4).join("\n")}`);
      if (!uninformative) break;
      expect(attempt).toBeLessThan(2);
    }
  },
);
