import { expect, test } from "bun:test";
import { refusals } from "../../base/errors";
import { groupedByCause, refusalOf } from "./remote";

test("a cause that several endpoints share is stated once", () => {
  const lines = [
    "http://a:1: denied: log in",
    "http://b:1: connection refused",
    "http://c:1: denied: log in",
  ];
  expect(groupedByCause(lines)).toEqual([
    "http://a:1, http://c:1: denied: log in",
    "http://b:1: connection refused",
  ]);
});

test("a wrong password does not produce a hint to log in", () => {
  const refusal = (problem: object) => refusalOf({ status: 401, text: "", body: undefined, problem });
  const detail = "Invalid user name or password.";
  expect(refusal({ detail, etcd: { message: refusals.authFailed.text } })).toBe(detail);
  expect(refusal({ detail: "Authentication required." })).toContain("Log in with --user");
});
