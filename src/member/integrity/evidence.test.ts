import { expect, test } from "bun:test";
import { Evidence } from "./evidence";

const hourMs = 3_600_000;

test("evidence expires a day after the check was due, also if the check never starts or never ends", () => {
  let nowMs = 0;
  const evidence = new Evidence({ monotonicMs: () => nowMs }, 24 * hourMs);
  const after = (hours: number, error?: string): string => {
    nowMs += hours * hourMs;
    const { state, overdue, advisory } = evidence.condition("scrub", "The database", error);
    return overdue ? "overdue" : advisory ? "warning" : state;
  };
  expect([after(23), after(2)]).toEqual(["not-checked", "overdue"]);
  evidence.passed();
  expect([after(47), after(0, "EIO"), after(2)]).toEqual(["verified", "warning", "overdue"]);
  evidence.attempted();
  expect([after(0), after(2)]).toEqual(["not-checked", "overdue"]);
  evidence.attempted();
  expect(after(0, "EIO")).toBe("overdue");
});
