/** Large and deeply nested input is limited before it can block a member or exhaust its memory. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { request } from "node:http";
import { Permission_Type as Permission } from "../../src/proto/gen/etcd/auth_pb";
import { GrpcClient } from "../tools/grpc-client";
import { type Server, startKeelson } from "../tools/server";
import { enableUsers, passwordOf } from "../tools/users";
import { signedIn } from "./signing-in";
import type { Visited, Visitor } from "./visitor";

let server: Server;
let url: string;
let root: Visitor;
const basic = (user: string) => ({ authorization: `Basic ${btoa(`${user}:${passwordOf(user)}`)}` });

beforeAll(async () => {
  server = await startKeelson({ flags: ["--bcrypt-cost=4"] });
  url = server.url;
  const client = new GrpcClient(url);
  await enableUsers(client, {
    reader: [Permission.READ, "web/"],
    writer: [Permission.READWRITE, "web/"],
    guest: undefined,
  });
  client.close();
  root = await signedIn(url, "root");
});
afterAll(() => server.kill());

/** Announces a form of this size, and returns the status that arrives before any of it is sent. */
function statusBeforeBody(
  path: string,
  bytes: number,
  headers: object = {},
  signal?: AbortSignal,
): Promise<number | undefined> {
  return new Promise((resolve, reject) => {
    const form = { "content-type": "application/x-www-form-urlencoded", "content-length": bytes };
    const sent = request(
      url + path,
      { method: "POST", signal, headers: { ...form, ...headers } },
      (response) => {
        resolve(response.statusCode);
        sent.destroy();
      },
    );
    sent.on("error", reject).write("a");
  });
}

async function previewImport(entries: readonly object[]): Promise<Visited> {
  const form = (await root.get("/ui/keys/import")).form("/ui/keys/import/preview");
  return root.submit(form, { file: { name: "keys.json", bytes: Buffer.from(JSON.stringify(entries)) } });
}

test("a large form is rejected unread if its sender may not write", async () => {
  expect(await statusBeforeBody("/ui/login", 1_000_000)).toBe(413);
  for (const path of ["/ui/keys/import/preview", "/ui/key/preview", "/ui/key/revise"])
    for (const user of ["guest", "reader"])
      expect(await statusBeforeBody(path, 4_000_000, basic(user))).toBe(403);
});

test("slow uploads of large forms do not block another user, and are aborted while others wait", async () => {
  const stop = new AbortController();
  let disconnected = 0;
  // Together they exceed any member's budget.
  const slow = Array.from({ length: 80 }, () =>
    statusBeforeBody("/ui/key/preview", 8_000_000, basic("writer"), stop.signal).catch(() => disconnected++),
  );
  const preview = await previewImport([{ key: "import/large", value: "x".repeat(600_000) }]);
  expect(preview.status).toBe(200);
  await Promise.race(slow);
  expect(disconnected).toBeGreaterThan(0);
  stop.abort();
});

const put = (key: string, body: string) =>
  fetch(`${url}/api/v1/kv/${key}`, { method: "PUT", headers: basic("root"), body });

test("the YAML view formats long values, and rejects those that would exhaust the parser", async () => {
  for (const [value, expected] of [
    ["k1:   1\n".repeat(10_000), '<code class="bytes">k1: 1\nk1: 1\n'],
    ["[".repeat(250_000), "nested more than 64 levels"],
    ["- ".repeat(100_000), "nested more than 64 levels"],
    [`[${"1,".repeat(100_000)}]`, "more than 100,000 YAML tokens"],
  ] as const) {
    await put("yaml", value);
    expect((await root.get("/ui/key?k=yaml&view=yaml")).html.includes(expected)).toBe(true);
  }
});

test("pages stay small, whatever keys and values hold", async () => {
  await put("codes", "\n".repeat(1_000_000));
  await put("codes", `${"\x01".repeat(500)}\n`.repeat(2_000));
  await put(`long/${"x".repeat(40_000)}`, "1");
  const slashes = "/".repeat(5_000);
  for (const path of [
    "key?k=codes",
    "key/history?k=codes",
    `keys?prefix=${slashes}`,
    `space?prefix=${slashes}`,
  ]) {
    const { status, bytes } = await root.get(`/ui/${path}`);
    expect([status, bytes.length < 1_000_000]).toEqual([200, true]);
  }
  const link = (await root.get("/ui/keys?prefix=long/")).links.find((href) => href.startsWith("/ui/key?"))!;
  expect((await root.get(link)).text).toContain("longer than 8 KiB");
});

test("the import preview shows the decoded values of a Consul export, except secrets", async () => {
  const preview = await previewImport([
    { key: "web/port", flags: 0, value: btoa("8443") },
    { key: "/registry/secrets/web/token", flags: 0, value: btoa("classified") },
  ]);
  expect(preview.text).toMatch(/Format Consul export.*web\/port Create 4 B 8443/);
  expect(preview.html).not.toContain("classified");
  await root.ended(await root.submit(preview.form("/ui/keys/write")));
  const stored = await fetch(`${url}/api/v1/kv/web/port`, { headers: basic("root") });
  expect(await stored.text()).toBe("8443");
});

test("the import preview rejects a value that the job could not write", async () => {
  const rejected = await previewImport([
    { key: "import/small", value: "1" },
    { key: "import/huge", value: "x".repeat(2_000_000) },
  ]);
  expect(rejected.status).toBe(422);
  expect(rejected.text).toMatch(/import\/huge .* too large .*--max-request-bytes/);
  const fitting = await previewImport([{ key: "import/large", value: "x".repeat(1.5 * 1024 ** 2 - 200) }]);
  await root.ended(await root.submit(fitting.form("/ui/keys/write")));
  expect((await root.get("/ui/key?k=import/large")).status).toBe(200);
});
