import { expect, test } from "bun:test";
import { effectOf, objectorsOf } from "./flag-rules";

const voters = [
  { id: 1n, name: "same", flags: { schedule: "new", isSuspended: false } },
  { id: 2n, name: "other", flags: { schedule: "old", isSuspended: false } },
  { id: 3n, name: "none", flags: { isSuspended: false } },
  { id: 4n, name: "down", flags: undefined },
];
const all = ["down", "none", "other"];

test.each([
  ["a first value needs no agreement", undefined, "new", []],
  ["the stored value needs no agreement", "new", "new", []],
  ["another value needs all voters", "old", "new", all],
  ["off needs all voters", "old", undefined, all],
  [
    "off needs all voters even without a schedule, or a later one would override it",
    undefined,
    undefined,
    all,
  ],
])("%s", (_, stored, wanted, objectors) => {
  expect(objectorsOf(effectOf(stored, wanted), "schedule", "new", voters)).toEqual(objectors);
});
