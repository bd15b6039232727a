import { expect, test } from "bun:test";
import { refuse } from "../base/errors";
import { Unreachable } from "./dial";
import { maySendAgain, needsNewLogin, retryDelayMs } from "./retry-rules";

const errors = {
  "was not sent": new Unreachable("connection refused", true),
  "was lost": new Unreachable("connection reset", false),
  "reached a learner": refuse("notSupportedForLearner"),
  "found no leader": refuse("noLeader"),
  "was denied": refuse("permissionDenied"),
};

test.each([
  ["put", "was not sent", "anywhere"],
  ["put", "was lost", "never"],
  ["txn", "was lost", "never"],
  ["range", "was lost", "anywhere"],
  ["put", "reached a learner", "elsewhere"],
  ["watch", "found no leader", "elsewhere"],
  ["range", "found no leader", "anywhere"],
  ["range", "was denied", "never"],
] as const)("a %s that %s is sent again: %s", (name, failure, where) => {
  const isSent = (waitsForServer: boolean, hasUntriedEndpoint: boolean) =>
    maySendAgain(name, errors[failure], { waitsForServer, hasUntriedEndpoint });
  expect([isSent(true, false), isSent(false, true), isSent(false, false)]).toEqual([
    where === "anywhere",
    where !== "never",
    false,
  ]);
});

test("a stale token is renewed three times, and retries slow down", () => {
  const renewals = [0, 2, 3].map((logins) => needsNewLogin(refuse("invalidAuthToken"), logins));
  expect([...renewals, needsNewLogin(refuse("authFailed"), 0)]).toEqual([true, true, false, false]);
  expect([0, 1, 4, 5, 60].map(retryDelayMs)).toEqual([25, 50, 400, 500, 500]);
});
