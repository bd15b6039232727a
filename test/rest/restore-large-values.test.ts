/** Stored values can be restored in every way after the request limit was lowered. Clients remain bound by it. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { Visitor } from "../console/visitor";
import { isFullLevel } from "../tools/level";
import { keelsonCommand, scratchDir, type Server, startKeelson } from "../tools/server";
import { until } from "../tools/until";

const limitBytes = 20_000;
/** Too large only with its condition; for the store; for the member's gRPC; for the client's gRPC and a console form. */
const sizes = {
  a: 1,
  b: limitBytes - 40,
  c: 2 * limitBytes,
  d: 600_000,
  e: isFullLevel ? 6_500_000 : 1,
  f: 1,
};
const names = Object.keys(sizes);
const folder = scratchDir("large-values");
let server: Server;
let revision: string;

const ask = (method: string, path: string, body?: string | object) =>
  fetch(`${server.url}/api/v1${path}`, {
    method,
    body: typeof body === "object" ? JSON.stringify(body) : (body ?? null),
    headers: typeof body === "object" ? { "content-type": "application/json" } : {},
  });

async function run(line: string, code = 0): Promise<string> {
  const command = [...keelsonCommand(), ...line.split(" "), `--endpoints=${server.url}`];
  const child = Bun.spawn(command, { cwd: folder, stderr: "pipe" });
  const output = (await Promise.all([child.stdout.text(), child.stderr.text()])).join("");
  expect(await child.exited, output).toBe(code);
  return output;
}

async function missing(): Promise<string[]> {
  const found: string[] = [];
  for (const [name, bytes] of Object.entries(sizes))
    if ((await (await ask("GET", `/kv/app/${name}`)).text()) !== name.repeat(bytes)) found.push(name);
  return found;
}

beforeAll(async () => {
  const start = (bytes: number) =>
    startKeelson({ dataDir: join(folder, "data"), flags: [`--max-request-bytes=${bytes}`] });
  server = await start(8_000_000);
  for (const [name, bytes] of Object.entries(sizes))
    ({ revision } = (await (await ask("PUT", `/kv/app/${name}`, name.repeat(bytes))).json()) as {
      revision: string;
    });
  mkdirSync(join(folder, "backups"));
  const schedule = `backup schedule set --when=daily --to=${join(folder, "backups")}`;
  if (isFullLevel)
    for (const line of [schedule, "backup now", "snapshot save all.db", "moment create before"])
      await run(line);
  await server.stop();
  server = await start(limitBytes);
});
afterAll(() => server.stop());

test("a rollback restores a value above the request limit", async () => {
  await ask("POST", "/rollbacks", { key: "app/c", value: "small" });
  expect(await missing()).toEqual(["c"]);
  await run("rollback now app/c");
  expect(await missing()).toEqual([]);
});

test("a client cannot send, import or copy such a value", async () => {
  const value = "x".repeat(sizes.c);
  expect((await ask("PUT", "/kv/new", value)).status).toBe(413);
  expect((await ask("POST", "/keys/copy", { key: "app/c", to: "new" })).status).toBe(413);
  expect(await run(`ctl put new ${value}`, 1)).toContain("too large");
  await Bun.write(join(folder, "keys.env"), `new=${value}`);
  expect(await run("import keys.env --yes", 1)).toContain("too large");
  const visitor = new Visitor(server.url);
  const form = (await visitor.get("/ui/key/new")).form("/ui/key/preview");
  expect((await visitor.submit(form, { key: "new", value })).text).toContain("too large");
  const preview = await visitor.submit(form, { key: "new", value: "small" });
  const value64 = Buffer.from(value).toString("base64url");
  expect((await visitor.submit(preview.form("/ui/key/save"), { value64 })).status).toBe(413);
  expect((await visitor.submit(preview.form("/ui/key/save"), { rev: revision })).status).toBeGreaterThan(399);
  expect((await ask("GET", "/kv/new")).status).toBe(404);
});

const ways: Record<string, () => Promise<unknown>> = {
  "restore from a revision": () => run(`restore --to-revision ${revision} --yes`),
  "restore from a snapshot": () => run("restore --file all.db --keys-only --yes"),
  "restore from a backup": () => run("restore --latest --prefix app/ --yes"),
  "moment restore": () => run("moment restore before --yes"),
  async "ctl restore of a prefix"() {
    expect(await run(`ctl restore --prefix app/ --rev ${revision} --yes`)).toContain("Restored 6 keys");
  },
  async "ctl restore of one key"() {
    for (const name of names) await run(`ctl restore app/${name} --rev ${revision}`);
  },
  async "undo in REST"() {
    expect((await ask("POST", "/keys/undo", { prefix: "app/", from: revision })).status).toBe(202);
    await until("the job has written the last key", async () => (await ask("GET", "/kv/app/f")).ok);
  },
  async "undo in the console"() {
    const visitor = new Visitor(server.url);
    const page = await visitor.get(`/ui/keys/compare?prefix=app/&from=${revision}`);
    const preview = await visitor.submit(page.form("/ui/keys/undo"), { undo: "all" });
    await visitor.ended(await visitor.submit(preview.form("/ui/keys/write")));
  },
  async "the history in the console"() {
    const visitor = new Visitor(server.url);
    for (const name of names)
      await visitor.submit(
        (await visitor.get(`/ui/key/restore?k=app/${name}&rev=${revision}`)).form("/ui/key/save"),
      );
  },
  async "ctl restore from a compacted moment"() {
    const now = (await (await ask("PUT", "/kv/other", "1")).json()) as { revision: string };
    await run(`ctl compaction ${now.revision}`);
    await run("ctl restore --prefix app/ --rev before --yes");
  },
  "restore of the whole store": () => run("restore --file all.db --yes"),
};

const tested = Object.keys(ways).filter((way) => isFullLevel || !/snapshot|backup|moment|whole/.test(way));

test.each(tested)("%s returns values above the request limit", async (way) => {
  await ask("DELETE", "/keys?prefix=app/");
  expect(await missing()).toEqual(names);
  await ways[way]!();
  expect(await missing()).toEqual([]);
});
