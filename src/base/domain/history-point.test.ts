import { expect, test } from "bun:test";
import { type HistoryPoint, isExplicitPoint, parseHistoryPoint } from "./history-point";

const nowMs = Date.parse("2030-01-02T12:00Z");

test.each<[string, HistoryPoint | undefined]>([
  ["", { kind: "now" }],
  ["0", { kind: "now" }],
  ["Now", { kind: "now" }],
  [" 8,498 ", { kind: "revision", revision: 8_498 }],
  ["10m", { kind: "time", timeMs: nowMs - 600_000 }],
  ["before deploy 42", { kind: "moment", name: "before deploy 42" }],
  ["yesterday", undefined],
  ["-3", undefined],
  ["15 40", undefined],
  ["1,5", undefined],
  ["9".repeat(16), undefined],
])("%j is %j", (text, point) => expect(parseHistoryPoint(text, nowMs)).toEqual(point));

test("empty text and 0 are not explicit points", () => {
  expect(["", " ", "0", "0_0", "1x", "now", "10"].filter(isExplicitPoint)).toEqual(["now", "10"]);
});
