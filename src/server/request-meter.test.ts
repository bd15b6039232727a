import { expect, test } from "bun:test";
import { quantileMs } from "../service/status/series";
import { latencyHistogram } from "./request-meter";

test.each([15, 55, 85, 5_000])("requests of %d ms have a p99 close to that", (ms) => {
  const latency = latencyHistogram();
  latency.observe(ms / 1_000);
  expect(quantileMs(latency.bounds, latency.counts, 0.99)).toBeWithin(0.99 * ms, 1.13 * ms);
});
