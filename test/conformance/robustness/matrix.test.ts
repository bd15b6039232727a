/** Runs every combination of traffic type and fault. */
import { test } from "bun:test";
import { type FaultName, faults } from "./faults";
import { expectSuccess, record, trafficNames, validate } from "./history";

const runs = (Object.keys(faults) as FaultName[]).flatMap((fault) =>
  trafficNames.map((traffic) => [traffic, fault] as const),
);

test.each(runs)("%s traffic with %s passes all three validations", async (traffic, fault) => {
  const validation = await validate(await record(traffic, fault));
  console.log(JSON.stringify(validation.counts));
  expectSuccess(validation);
});
