import { expect, test } from "bun:test";
import { refusedAttempt } from "../rest-failure";
import { groupedByCause } from "../rest-request";
import { Remote } from "./remote";
import { survey } from "./survey";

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
  const refusal = (problem: object) =>
    refusedAttempt({ status: 401, text: "", body: undefined, problem }, false).reason;
  const detail = "Invalid user name or password.";
  expect(refusal({ detail, reason: "wrong-password" })).toBe(
    `${detail} Pass --user with the current password.`,
  );
  expect(refusal({ detail: "Authentication required.", reason: "no-credentials" })).toContain(
    "Log in with --user",
  );
});

test.each([
  [["a healthy", "a at-risk", "a slow"], "at-risk"],
  [["a isolated", "a healthy", "a no-quorum"], "healthy"],
  [["a healthy", "b degraded"], "healthy"],
  [["a no-quorum", "a isolated"], "no-quorum"],
])("a survey has the worst verdict of the cluster's members that can write: %j", async (views, expected) => {
  const servers = views.map((view) => {
    const [clusterId, kind] = view.split(" ");
    const fetch = () => Response.json({ clusterId, members: [], conditions: [], verdict: { kind } });
    return Bun.serve({ hostname: "127.0.0.1", port: 0, fetch });
  });
  try {
    const remote = new Remote({ endpoints: servers.map(({ url }) => url.origin) }, 5_000, true);
    expect<string>((await survey(remote)).overview.verdict.kind).toBe(expected);
  } finally {
    await Promise.all(servers.map((server) => server.stop(true)));
  }
});
