import { expect, test } from "bun:test";
import { GrpcCode, type RefusalName } from "../../../base/errors";
import { causeOfRpc, type ErrorCause, factsOf } from "./error-causes";

test.each<[keyof typeof GrpcCode, RefusalName | undefined, number | undefined, ErrorCause]>([
  ["unavailable", "timeout", 7_000, "timeout"],
  ["canceled", undefined, 2_000, "timeout"],
  ["deadlineExceeded", undefined, 1, "other"],
  ["deadlineExceeded", undefined, undefined, "other"],
  ["unknown", undefined, 1, "internal"],
  ["internal", undefined, undefined, "other"],
  ["unknown", "memberNotEnoughStarted", 1, "other"],
  ["resourceExhausted", "noSpace", 1, "no-space"],
  ["resourceExhausted", "tooManyLogins", undefined, "bad-credentials"],
  ["failedPrecondition", "notSupportedForLearner", undefined, "learner"],
])("%s with error %p after %p ms is classified as %s", (code, refusal, waitedMs, cause) => {
  expect(causeOfRpc(GrpcCode[code], refusal, waitedMs)).toBe(cause);
});

test("an unknown cause from a newer release is attributed to the request", () => {
  expect(factsOf("constructor")).toEqual({ blame: "request", text: "constructor" });
});
