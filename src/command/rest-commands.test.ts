/** All commands call the REST API through `sendRequest`, so they fail over and report errors in the same way. */
import { describe, expect, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { scratchDir } from "../../test/tools/server";
import { plainRoutes } from "../client/test-support";
import { loadCommand } from "./commands";
import { runCaptured } from "./framework/test-support";
import { Remote } from "./inspect/remote";
import { sendRequest } from "./rest-request";

test.each([
  [/\.request\(/, ["rest-request.ts"]],
  [/new RestClient\(/, ["inspect/remote.ts"]],
  [/\bRestUnreachable\b/, ["rest-failure.ts", "rest-request.ts"]],
  // These three also work with etcd: they read /health, /metrics and /readyz.
  [/\bfetch(?:Member|Server)?\(/, ["ctl/check.ts", "health.ts", "init/service/running-member.ts"]],
])("only these modules of the commands use %p: %j", (pattern, expected) => {
  const sources = [...new Bun.Glob("**/*.ts").scanSync(import.meta.dir)].filter(
    (path) => !path.endsWith(".test.ts"),
  );
  const users = sources.filter((path) => pattern.test(readFileSync(join(import.meta.dir, path), "utf8")));
  expect(users.sort()).toEqual(expected);
});

const directory = scratchDir("rest-commands");
const setupFile = join(directory, "apply.yaml");
writeFileSync(setupFile, "roles: []");

async function run(line: string, ...endpoints: readonly string[]) {
  const [name, ...words] = line
    .replace("SETUP", setupFile)
    .replace("FILE", join(directory, "a.db"))
    .split(" ");
  const command = await loadCommand(name as Parameters<typeof loadCommand>[0]);
  return runCaptured(`keelson ${name}`, command, [...words, `--endpoints=${endpoints.join(",")}`]);
}

/** A server that gives one response to every request for the REST API. */
function serve(respond: () => Response | Promise<Response>, health?: () => Response | Promise<Response>) {
  const paths: string[] = [];
  const fetch = ({ url }: Request) => (paths.push(url), respond());
  const routes = { ...plainRoutes, ...(health && { "/health": health }) };
  const server = Bun.serve({ hostname: "127.0.0.1", port: 0, routes, fetch });
  return { url: server.url.origin, paths, [Symbol.dispose]: () => void server.stop(true) };
}

function deadUrl(): string {
  using server = serve(() => new Response());
  return server.url;
}

const problem =
  (status: number, kind: string, detail: string, more = {}) =>
  () =>
    Response.json(
      { type: `urn:keelson:problem:${kind}`, detail, fix: "See /docs.", outcome: "not-applied", ...more },
      { status },
    );

const unsupported =
  "the endpoint does not support this operation (HTTP 404); it may be etcd or an older Keelson release";
const wrongPassword = problem(401, "unauthorized", "Invalid password.", { reason: "wrong-password" });
const causes: [string, () => Response, string][] = [
  ["etcd", () => new Response("404 page not found\n", { status: 404 }), unsupported],
  ["a member that lacks the operation", problem(404, "not-found", "API path not found."), unsupported],
  ["a member without a leader", problem(503, "unavailable", "No leader."), "No leader."],
];

/** Each command with its exit code, and whether it asks all endpoints at once. */
describe.each([
  ["status", 2, true],
  ["doctor", 2, true],
  ["job list", 1, true],
  ["job wait j-1", 1, false],
  ["managed status", 1, false],
  ["apply -f SETUP", 1, false],
  ["rollback put key value", 1, false],
  ["snapshot save FILE --keep", 1, false],
  ["export", 1, false],
  ["undelete", 1, false],
  ["ctl lock --list", 1, false],
  ["ctl user revoke-credentials web", 1, false],
])("keelson %s", (line, code, asksAll) => {
  test("names each endpoint that refuses the connection", async () => {
    const dead = deadUrl();
    const other = dead.replace("127.0.0.1", "localhost");
    const error = expect.stringContaining(`${dead}, ${other}: connection refused`);
    expect(await run(line, dead, other)).toEqual({ code, out: "", error });
  });

  test.each(causes)("fails over past a dead endpoint and %s", async (_, respond, text) => {
    using second = serve(respond);
    using third = serve(respond);
    const ended = await run(line, deadUrl(), second.url, third.url);
    expect(ended).toEqual({ code, out: "", error: expect.stringContaining(`${third.url}: ${text}`) });
    expect(ended.error).not.toContain("may have been applied");
    expect([second.paths.length, third.paths.length]).toEqual([1, 1]);
  });

  test("does not repeat a wrong password", async () => {
    using first = serve(wrongPassword);
    using second = serve(wrongPassword);
    const error = expect.stringContaining(": Invalid password. Pass --user with the current password.\n");
    expect(await run(line, first.url, second.url)).toEqual({ code, out: "", error });
    expect([first.paths.length, second.paths.length]).toEqual([1, asksAll ? 1 : 0]);
  });
});

test.each([
  ["apply -f SETUP", { changes: [], unlisted: [] }],
  ["rollback put key value", { revision: "2" }],
  ["status --safe-to-stop m1", { answer: "safe", message: "Safe." }],
  ["ctl lock --list", { locks: [] }],
])("keelson %s succeeds although the first endpoint is dead", async (line, body) => {
  using member = serve(() => Response.json(body));
  expect(await run(line, deadUrl(), member.url)).toMatchObject({ code: 0 });
});

test.each([
  ["snapshot save FILE --keep", 0, "may have been applied; check with keelson snapshot list."],
  ["ctl user revoke-credentials web", 0, "may have been applied."],
  ["apply -f SETUP", 1, "may have been applied; it is safe to run the command again."],
])("after an unknown outcome, keelson %s is repeated %i times", async (line, repeats, text) => {
  const timeout = problem(504, "timeout", "Timed out.", { outcome: "unknown" });
  using first = serve(timeout);
  using second = serve(timeout);
  expect(await run(line, first.url, second.url)).toMatchObject({
    code: 1,
    error: expect.stringContaining(text),
  });
  expect(second.paths).toHaveLength(repeats);
});

const healthy = () => Response.json({ health: "true", reason: "" });
const leaderless = () => Response.json({ health: "false", reason: "RAFT NO LEADER" }, { status: 503 });
const hang = () => new Promise<Response>(() => {});

describe.each(["undelete", "backup now", "rollback put key value", "snapshot save FILE"])(
  "keelson %s",
  (line) => {
    test.each([
      ["hangs", hang],
      ["has no leader", leaderless],
    ])("sends nothing to a member that %s, if another is healthy", async (_, health) => {
      using first = serve(hang, health);
      using second = serve(wrongPassword, healthy);
      expect((await run(line, first.url, second.url)).error).toContain(`${second.url}: Invalid password.`);
      expect(first.paths).toEqual([]);
    });
  },
);

test.each([
  ["the command", hang],
  ["the member", problem(504, "timeout", "etcdserver: request timed out")],
])("if %s times out for lack of a leader, the error names the quorum", async (_, respond) => {
  using member = serve(respond, leaderless);
  const { error } = await run("moment list --command-timeout=1s", member.url);
  expect(error).toContain("The member has no leader, so the cluster may have lost its quorum");
});

test("a download whose connection is cut does not report a timeout", async () => {
  using listener = Bun.listen({
    hostname: "127.0.0.1",
    port: 0,
    socket: { data: (socket) => void socket.end("HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\npart") },
  });
  const remote = new Remote({ endpoints: [`http://127.0.0.1:${listener.port}`] }, 60_000, true);
  const { pieces } = await sendRequest(remote, { method: "GET", path: "/overview", downloadFrom: 0 });
  await expect(Array.fromAsync(pieces!)).rejects.toThrow("closed");
});

test.each(["status", "doctor", "top", "space"])(
  "keelson %s rejects a report that lacks its fields",
  async (line) => {
    using old = serve(() => Response.json({ members: [] }));
    expect((await run(line, old.url)).error).toContain("it may be etcd or an older Keelson release");
  },
);

test("a redirect is not followed, because the request may contain passwords", async () => {
  using target = serve(() => Response.json({ changes: [], unlisted: [] }));
  using proxy = serve(() => Response.redirect(`${target.url}/api/v1/apply`, 307));
  expect(await run("apply -f SETUP", proxy.url)).toMatchObject({
    code: 1,
    error: expect.stringContaining("HTTP 307"),
  });
  expect(target.paths).toEqual([]);
});
