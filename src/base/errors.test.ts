import { expect, test } from "bun:test";
import { afterEffect, isRefusal, refuse, StoreError } from "./errors";

test("an error is identified by its name, regardless of its message and outcome", () => {
  const error = refuse("timeout", true);
  expect([error.message, error.definite, refuse("timeout").definite]).toEqual([
    "etcdserver: request timed out",
    true,
    false,
  ]);
  expect(isRefusal(error, "notLeader", "timeout")).toBe(true);
  expect(isRefusal(afterEffect(error), "timeout")).toBe(true);
  expect(isRefusal(error, "notLeader")).toBe(false);
  // The same text from another server is not a refusal of this process.
  expect(isRefusal(new StoreError(error.code, error.message), "timeout")).toBe(false);
});

test("the error that a standby of the previous release recognizes by its text is unchanged", () => {
  expect(refuse("movingIn").message).toBe(
    "keelson: this cluster is being filled by keelson migrate, and takes writes after the cut-over",
  );
});
