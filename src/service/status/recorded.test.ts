/** Programs read the JSON of the status and of doctor, so it stays as `testdata/recorded.json` has it. */
import { expect, test } from "bun:test";
import { examineCluster } from "./doctor";
import { assessed, situations } from "./test-support";
import recorded from "./testdata/recorded.json";

test.each(Object.keys(situations) as (keyof typeof situations)[])("%s", (name) => {
  const { report } = assessed(situations[name]);
  const findings = examineCluster({ overview: report, problems: [] });
  // The other situations list only what differs from the sound cluster.
  const changed = (list: readonly object[], sound: readonly object[]) =>
    list.filter((one) => name === "sound" || !sound.some((same) => Bun.deepEquals(one, same)));
  expect<unknown>({
    verdict: report.verdict,
    conditions: changed(report.conditions, recorded.sound.conditions),
    findings: changed(findings, recorded.sound.findings),
  }).toEqual(recorded[name]);
});
