import { expect, test } from "bun:test";
import { openStateDatabase } from "../../storage/sqlite";
import { StateMachine } from "../state-machine";
import { apply, bytes, type Operation, put } from "../test-support";

const state = StateMachine.open(openStateDatabase(":memory:"));
for (const name of ["app/", "app/db/", "z, 5%\xff"])
  apply(state, { case: "record", value: { kind: "protected", name, value: "" } });

function missing(operation: Operation, confirm = ""): string | undefined {
  const { result } = apply(state, operation, 1, { confirm });
  return result.kind === "refused" ? result.detail : undefined;
}

test.each([
  ["app/x", "", "", undefined],
  ["app/x", "app/x\0", "", undefined],
  ["a", "app/", "", undefined],
  ["app0", "b", "", undefined],
  ["app/y", "app/x", "", undefined],
  ["a", "app/\0", "", "app/"],
  ["app/x", "app/y", "", "app/"],
  ["app/x", "app/y", "app", "app/"],
  ["app/x", "app/y", "app/", undefined],
  ["app/", "app0", "app/", "app/,app/db/"],
  ["app/", "app0", "app/db/, app/", undefined],
  ["\0", "\0", "%,%zz,", "app/,app/db/,z%2C%205%25%FF"],
  ["\0", "\0", "app/,app/db/,z%2C%205%25%FF", undefined],
  ["z", "\0", "z, 5%\xff", undefined],
])("a delete from %j to %j with confirmation %j is missing %j", (key, end, confirm, expected) => {
  expect<unknown>(
    missing({ case: "deleteRange", value: { key: bytes(key), rangeEnd: bytes(end) } }, confirm),
  ).toBe(expected);
});

test("a nested delete rejects the whole transaction, and lease expiry is unaffected", () => {
  apply(state, { case: "leaseGrant", value: { ID: 7n, TTL: 5n } });
  put(state, "app/x", "v", 7n);
  const failure = [
    {
      request: {
        case: "requestDeleteRange" as const,
        value: { key: bytes("app/x"), rangeEnd: bytes("app/y") },
      },
    },
  ];
  const success = [
    { request: { case: "requestPut" as const, value: { key: bytes("k") } } },
    { request: { case: "requestTxn" as const, value: { failure } } },
  ];
  expect([missing({ case: "txn", value: { success } }), state.sizes().keys]).toEqual(["app/", 1]);
  expect([missing({ case: "leaseRevoke", value: { id: 7n } }), state.sizes().keys]).toEqual([undefined, 0]);
});
