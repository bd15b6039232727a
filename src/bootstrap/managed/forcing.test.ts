import { expect, test } from "bun:test";
import { forceDelay, forceRefusal } from "./forcing";
import type { Hello } from "./messages";
import { running, surveyOf, urlOf } from "./test-support";

const voterUrls = ["a", "b", "c", "d", "e"].map(urlOf);

/** "a" is forced, after a long wait, while three of the five voters run without a leader. */
function obstacleBeside(more: Partial<NonNullable<Hello["cluster"]>>): string | undefined {
  const others = [
    running("b", { voterUrls, ...more }),
    running("c", { voterUrls }),
    running("d", { voterUrls }),
  ];
  const found = surveyOf(others);
  return (forceRefusal("ours", { index: 9, term: 2 }, found, "a") ?? forceDelay(found, others, 60_000))
    ?.message;
}

test("a running majority prevents a forced recovery, unless it needs an outdated member", () => {
  expect(obstacleBeside({})).toContain("would split the cluster, which had a quorum (b, c, d)");
  expect(obstacleBeside({ isOutdated: true })).toBeUndefined();
});

test("a forced member waits for a majority that does not know yet whether it is outdated", () => {
  expect(obstacleBeside({ isElecting: true })).toContain("is checking b, c, d");
});
