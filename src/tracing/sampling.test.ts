import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { forcedPerSecondMax, Sampling, strangersPerSecondMax } from "./sampling";
import { parseTraceparent, parseTracestate } from "./trace-context";

const [traceId, spanId] = ["4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"];
const none = { traceparent: undefined, tracestate: undefined };
const marked = { traceparent: `00-${traceId}-${spanId}-01`, tracestate: "a=1" };

test.each([0, 1, 10_000, 1_000_000])(
  "the rate %d samples that many of a million evenly spread draws",
  (rate) => {
    const isSampled = (draw: number) =>
      new Sampling(rate, () => (draw + 0.5) / 1e6).decide(none) !== undefined;
    if (rate > 0) expect([isSampled(0), isSampled(rate - 1)]).toEqual([true, true]);
    if (rate < 1e6) expect([isSampled(rate), isSampled(1e6 - 1)]).toEqual([false, false]);
  },
);

test("every new trace has its own ID", () => {
  const sampling = new Sampling(1e6);
  const ids = new Set(Array.from({ length: 2_000 }, () => sampling.decide(none)!.traceId));
  expect(ids.size).toBe(2_000);
  expect([...ids].filter((id) => !/^[\da-f]{32}$/.test(id))).toEqual([]);
});

function admitted(sampling: Sampling, isStranger: boolean, nowMs: number): number {
  const admits = () => sampling.admits(sampling.decide(marked)!, isStranger, nowMs);
  return Array.from({ length: 2 * forcedPerSecondMax }, admits).filter(Boolean).length;
}

test("strangers and other callers have separate limits, which are renewed each second", () => {
  const sampling = new Sampling(0);
  for (const nowMs of [0, 1_000]) {
    expect(admitted(sampling, true, nowMs)).toBe(strangersPerSecondMax);
    expect(admitted(sampling, false, nowMs)).toBe(forcedPerSecondMax);
    expect(admitted(sampling, true, nowMs + 999) + admitted(sampling, false, nowMs + 999)).toBe(0);
  }
});

test("what the sampling rate asks for is limited only for strangers", () => {
  expect(admitted(new Sampling(1e6), false, 0)).toBe(2 * forcedPerSecondMax);
  expect(admitted(new Sampling(1e6), true, 0)).toBe(strangersPerSecondMax);
});

test.each([
  ["a=1 ,\tb@c=x y,,", "a=1,b@c=x y"],
  ["a=1,B=2", ""],
  ["a=\n", ""],
  ["a=é", ""],
  [`a=${"x".repeat(511)}`, ""],
])("tracestate %j is passed on as %j", (header, expected) => {
  expect(parseTracestate(header)).toBe(expected);
});

test("a damaged traceparent is ignored, or has IDs of the right form", async () => {
  const edit = fc.record({ at: fc.nat(55), removed: fc.nat(2), text: fc.string({ maxLength: 2 }) });
  await fc.assert(
    fc.property(edit, ({ at, removed, text }) => {
      const header = marked.traceparent.slice(0, at) + text + marked.traceparent.slice(at + removed);
      const parent = parseTraceparent(header);
      if (parent !== undefined)
        expect(`${parent.traceId} ${parent.spanId}`).toMatch(/^[\da-f]{32} [\da-f]{16}$/);
    }),
  );
});
