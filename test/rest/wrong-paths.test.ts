/** A plausible wrong path is answered with a problem that names the right one. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { operations } from "../../src/rest/operations/all";
import { at, RestHarness } from "./harness";

let server: RestHarness;

beforeAll(async () => {
  server = await RestHarness.start(["--heartbeat-interval=10", "--election-timeout=100"]);
  await server.ask("PUT", "/kv/app/a", { body: "1" });
});
afterAll(() => server.stop());

async function send(request: string): Promise<{ status: number; type: string; fix: string; detail: string }> {
  const [method = "", target = ""] = request.split(" ");
  const response = await fetch(`${server.url}/api/v1${target}`, { method });
  const json: unknown = await response.json();
  const type = at(json, "type").replace("urn:keelson:problem:", "");
  return { status: response.status, type, fix: at(json, "fix"), detail: at(json, "detail") };
}

test.each([
  ["GET /kv?prefix=", "GET /api/v1/keys?prefix="],
  ["GET /kv?prefix=app/&keysOnly", "GET /api/v1/keys?prefix=app/&keysOnly"],
  ["GET /kv", "GET /api/v1/keys"],
  ["DELETE /kv?prefix=app/", "DELETE /api/v1/keys?prefix=app/"],
  ["PUT /kv?key=a+b%3F&ttl=5", "PUT /api/v1/kv/a%20b%3F?ttl=5"],
  ["PUT /kv?key=a/../b", "PUT /api/v1/kv/{key}"],
  ["GET /history?key=a", "GET /api/v1/history/a"],
  ["GET /watch/app/a", "GET /api/v1/watch?key=app/a"],
  ["GET /watch//a+b&c%ff", "GET /api/v1/watch?key=/a%2Bb%26c%FF"],
  ["GET /watch/app/?prev", "GET /api/v1/watch?prefix=app/&prev"],
  ["GET /watch/app?recursive=true", "GET /api/v1/watch?prefix=app"],
  ["GET /keys/app/", "GET /api/v1/keys?prefix=app/"],
  ["PUT /keys/app/a", "PUT /api/v1/kv/app/a"],
  ["DELETE /keys/app", "DELETE /api/v1/kv/app"],
  ["GET /export/app/", "GET /api/v1/export?prefix=app/"],
  ["GET /keys/serch?search=a", "GET /api/v1/keys/search?search=a"],
  ["GET /Members", "GET /api/v1/members"],
  ["POST /lock/a//b", "POST /api/v1/locks/a//b"],
  ["POST /lease/1/keep-alive", "POST /api/v1/leases/1/keepalive"],
  ["POST /compact", "POST /api/v1/maintenance/compact"],
  ["POST /transaction", "POST /api/v1/txn"],
  ["GET /api/v1/kv/a", "GET /api/v1/kv/a"],
  ["GET //keys", "GET /api/v1/keys"],
  ["GET /snapshots/a/download", "GET /api/v1/snapshots/{name}/content,"],
  ["GET /swagger.json", "/api/v1/openapi.json"],
  ["GET /health", "/readyz"],
])("the unknown path of %s points to %s", async (request, meant) => {
  expect(await send(request)).toEqual({
    status: 404,
    type: "not-found",
    // Released commands match on this text.
    detail: "API path not found.",
    fix: expect.stringContaining(` ${meant} `),
  });
});

test.each([
  ["GET /kv/app/", 404, "key-not-found", "GET /api/v1/keys?prefix=app/"],
  ["GET /kv/app/*", 404, "key-not-found", "GET /api/v1/keys?prefix=app/"],
  ["GET /kv/app/?revision=2", 404, "key-not-found", "GET /api/v1/keys?prefix=app/&revision=2"],
  ["GET /kv64/YXBwLw", 404, "key-not-found", "GET /api/v1/keys?prefix=app/"],
  ["GET /kv/app", 404, "key-not-found", "GET /api/v1/keys?prefix=PREFIX"],
  ["GET /kv/app/a/", 404, "key-not-found", "/api/v1/kv/app/a"],
  ["GET /kv/?prefix=app/", 400, "empty-key", "GET /api/v1/keys?prefix=app/"],
  ["GET /locks/", 400, "empty-key", "GET /api/v1/locks"],
  ["GET /kv/app?recurse", 400, "bad-parameter", "GET /api/v1/keys?prefix=app"],
  ["GET /kv/app/?limit=5", 400, "bad-parameter", "GET /api/v1/keys?prefix=app/&limit=5"],
  ["GET /kv/app/a?wait=true", 400, "bad-parameter", "GET /api/v1/watch?key=app/a"],
  ["GET /protected/", 405, "method-not-allowed", "GET /api/v1/protected"],
])("%s fails with %d %s and points to %s", async (request, status, type, meant) => {
  const problem = await send(request);
  expect(problem).toMatchObject({ status, type });
  expect(`${problem.fix} `).toContain(` ${meant} `);
});

test("every path with a trailing slash points to the one without", async () => {
  for (const { method, path } of operations) {
    if (path.includes("{")) continue;
    expect((await send(`${method} ${path}/`)).fix).toContain(`${method} /api/v1${path} `);
  }
});

test("other mistakes keep their advice", async () => {
  for (const path of ["/nonsense", "/ab", "/constructor", "/%"])
    expect((await send(`GET ${path}`)).fix).toBe("See the list of operations at /docs.");
  for (const path of ["/kv/app?limit=5", "/kv/app/?nonsense"])
    expect((await send(`GET ${path}`)).fix).toStartWith("Supported parameters:");
  expect((await send("GET /kv/app/?revision=x")).fix).not.toContain("/keys");
});
