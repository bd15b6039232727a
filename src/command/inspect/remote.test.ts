import { expect, test } from "bun:test";
import { refusals } from "../../base/errors";
import { groupedByCause, refusalOf, Remote } from "./remote";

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

test.each([
  [["a healthy", "a at-risk", "a slow"], "at-risk"],
  [["a isolated", "a healthy", "a no-quorum"], "healthy"],
  [["a healthy", "b degraded"], "healthy"],
  [["a no-quorum", "a isolated"], "no-quorum"],
])("a survey has the worst verdict of the cluster's members that can write: %j", async (views, expected) => {
  const servers = views.map((view) => {
    const [clusterId, kind] = view.split(" ");
    const fetch = () => Response.json({ clusterId, members: [], verdict: { kind } });
    return Bun.serve({ hostname: "127.0.0.1", port: 0, fetch });
  });
  try {
    const remote = new Remote({ endpoints: servers.map(({ url }) => url.origin) }, 5_000, true);
    expect<string>((await remote.survey()).overview.verdict.kind).toBe(expected);
  } finally {
    await Promise.all(servers.map((server) => server.stop(true)));
  }
});
