import { expect, test } from "bun:test";
import { membersCalled } from "./member-names";

const members = [
  { ID: 0xabn, name: "m1" },
  { ID: 2n, name: "ab" },
  { ID: 3n, name: "cafe" },
  { ID: 4n, name: "twin" },
  { ID: 5n, name: "twin" },
  { ID: 6n, name: "" },
];

test.each([
  ["m1", [0xabn]],
  ["00000000000000AB", [0xabn]],
  ["ab", [0xabn]],
  ["cafe", [3n]],
  ["twin", [4n, 5n]],
  ["M1", []],
  ["", []],
])("%j means the members %p", (text, ids) =>
  expect(membersCalled(members, text).map(({ ID }) => ID)).toEqual(ids),
);
