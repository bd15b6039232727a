import { afterEach, expect, mock, spyOn, test } from "bun:test";
import * as output from "./output";
import { withProgress } from "./progress";

afterEach(() => mock.restore());

/** Reports one percentage every 20 seconds, and returns the lines that a pipe receives. */
async function linesOf(percentages: readonly number[]): Promise<string[]> {
  const lines: string[] = [];
  let nowMs = 0;
  spyOn(performance, "now").mockImplementation(() => nowMs);
  spyOn(output, "isTerminal").mockReturnValue(false);
  spyOn(output, "complain").mockImplementation((line) => void lines.push(line));
  await withProgress(
    (report) => {
      for (const done of percentages) {
        nowMs += 20_000;
        report(done, 100);
      }
    },
    { logsLines: true, ifStalled: "check keelson status" },
  );
  return lines;
}

test("work that has stalled shows no remaining time until it continues", async () => {
  expect(await linesOf([95, 95, 95, 96])).toEqual([
    "95 % | 2 s left",
    "95 % | unchanged for 20 s; check keelson status",
    "95 % | unchanged for 40 s; check keelson status",
    "96 % | 4 s left",
  ]);
});

test("the remaining time is also right below one step per second", async () => {
  expect(await linesOf([1])).toEqual(["1 % | 33 min left"]);
});
