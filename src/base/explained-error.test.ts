import { expect, test } from "bun:test";
import { adviceText, ExplainedError, explanationOf, withoutAdvice } from "./explained-error";

test.each([
  ["the file is missing", "the file is missing"],
  [{ problem: "the file is missing", advice: "mount it" }, "the file is missing; mount it"],
  [
    { problem: "the file is missing", advice: "Mount it. Then retry" },
    "the file is missing. Mount it. Then retry",
  ],
])("the message joins the problem and the advice: %j", (explanation, message) => {
  expect(new ExplainedError(explanation).message).toBe(message);
});

test("a problem is kept whole, whatever a path in it contains", () => {
  const problem = "/srv/St. Louis; --series/log is damaged";
  const error = new ExplainedError({ problem, advice: ["choose ", [{ flag: "series" }, " 1a"]] });
  expect(withoutAdvice(error)).toBe(problem);
  expect(explanationOf(error)).toEqual({ problem, advice: "choose --series 1a" });
  expect(adviceText(error.advice!, (flag) => `--restore-${flag}`)).toBe("choose --restore-series 1a");
  expect(withoutAdvice(new Error("a; b. C"))).toBe("a; b. C");
});
