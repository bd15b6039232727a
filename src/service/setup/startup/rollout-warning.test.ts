import { expect, test } from "bun:test";
import { setupWith, validated } from "../test-support";
import { rolloutWarnings } from "./rollout-warning";
import { ctl, startedWith } from "./test-support";

test("a dry run names what a rollout would delete, also from omitted sections", async () => {
  const file = setupWith("one");
  const scene = await startedWith(file);
  const { state } = scene.member;
  expect(rolloutWarnings(validated(file), state)).toEqual([]);
  await ctl(scene, { case: "roleDelete", value: { role: "web" } });
  await ctl(scene, { case: "roleAdd", value: { name: "manual" } });
  expect(rolloutWarnings({}, state)).toEqual([
    'Rolling out this file with --apply-file would delete user "web" and protected prefix "web/".',
  ]);
});
