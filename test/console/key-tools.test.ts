/** Search, comparison, watch, leases, locks and transactions: without scripts, and in Chromium where they move. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { hex16 } from "../../src/base/ids";
import { Permission_Type as Permission } from "../../src/proto/gen/etcd/auth_pb";
import { KV, Lease } from "../../src/proto/gen/etcd/rpc_pb";
import { RestHarness } from "../rest/harness";
import { programFolder } from "../terminal/programs";
import { Etcdctl } from "../tools/etcdctl";
import { GrpcClient } from "../tools/grpc-client";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { enableUsers, passwordOf } from "../tools/users";
import { accessFindings, TestBrowser } from "./browser";
import { clickThrough, pressThrough, visit } from "./navigation";
import { fillRegistry, pod } from "./registry";
import { type Visited, Visitor } from "./visitor";

let server: RestHarness;
let client: GrpcClient;
let visitor: Visitor;
let etcdctl: Etcdctl;
let browser: TestBrowser;
let page: Page;
const folder = scratchDir("key-tools");

beforeAll(async () => {
  server = await RestHarness.start(["--bcrypt-cost=4"]);
  client = new GrpcClient(server.url);
  visitor = new Visitor(server.url);
  etcdctl = await Etcdctl.for(server.url);
  browser = await TestBrowser.launch();
  page = await browser.page([server.url]);
  await fillRegistry(client, 10_000);
});
afterAll(async () => {
  await browser.close();
  client.close();
  await server.stop();
});

const coded = (key: string): string => Buffer.from(key).toString("base64url");
const revision = (): number => server.server.member.state.revision;
const grant = async (): Promise<bigint> => (await client.call(Lease.method.leaseGrant, { TTL: 600n })).ID;
const remove = (key: string) => client.call(KV.method.deleteRange, { key: Buffer.from(key) });
const compact = () => client.call(KV.method.compact, { revision: BigInt(revision()), physical: true });
const link = ({ links }: Visited, part: string): string => links.find((href) => href.includes(part))!;
const listed = ({ links }: Visited): string[] =>
  links.filter((href) => href.startsWith("/ui/key?k=")).map((href) => decodeURIComponent(href.slice(10)));
const send = (from: Visited, action: string, fields: Record<string, string> = {}) =>
  visitor.submit(from.form(`/ui${action}`), fields);

async function put(pairs: Record<string, string | Uint8Array>, lease = 0n): Promise<number> {
  for (const [key, value] of Object.entries(pairs))
    await client.call(KV.method.put, { key: Buffer.from(key), value: Buffer.from(value), lease });
  return revision();
}

async function below(prefix: string): Promise<Record<string, string>> {
  const { kvs } = await client.call(KV.method.range, {
    key: Buffer.from(prefix),
    rangeEnd: Buffer.from(`${prefix}~`),
  });
  return Object.fromEntries(
    kvs.map(({ key, value }) => [
      Buffer.from(key).toString().slice(prefix.length),
      Buffer.from(value).toString(),
    ]),
  );
}

/** Runs one of the commands that a page shows. */
async function runShown({ commands }: Pick<Visited, "commands">, at: number): Promise<string> {
  const text = commands[at]!;
  const shell = Bun.spawn(["bash", "-c", text], {
    cwd: folder,
    env: { PATH: `${programFolder()}:${process.env["PATH"]}` },
    stderr: "pipe",
  });
  return (await shell.stdout.text()) + (await shell.stderr.text());
}

test("a search matches words in any case and order, phrases, and optionally values", async () => {
  await put({ "s/Äpfel-Token": "1", "s/b": "a ledger token", "/registry/secrets/a/b": "ledger hunter2" });
  const found = async (query: string) => listed(await visitor.finished(`/ui/keys?find=${query}`));
  expect(await found("TOKEN+äpfel")).toEqual(["s/Äpfel-Token"]);
  expect(await found("token&case")).toEqual([]);
  expect(await found("token&values")).toEqual(["s/b", "s/Äpfel-Token"]);
  expect(await found('"token+ledger"&values')).toEqual([]);
  expect(await found(".*(")).toEqual([]);
  const quoted = await visitor.finished("/ui/keys?find=ledger&values");
  expect(quoted.html).toContain('<mark><bdi class="bytes">ledger');
  expect(listed(quoted)).toHaveLength(2);
  expect(quoted.html).not.toContain("hunter2");
  expect(await runShown(await visitor.get("/ui/keys?find=token"), 0)).toBe("s/Äpfel-Token\n");
});

test("levels with one child are merged, and columns sort across all pages", async () => {
  expect((await visitor.get("/ui/keys")).text).toMatch(/ \/registry\/ 10,001 [\d.]+ MiB/);
  await put({ "z/large": "x".repeat(5_000) });
  const first = await visitor.finished("/ui/keys?sort=size");
  expect(listed(first)[0]).toBe("z/large");
  expect(new Set([...listed(first), ...listed(await visitor.finished(link(first, "rank=")))]).size).toBe(200);
  expect((await visitor.get("/ui/keys?prefix=/registry/&sort=keys")).text).toMatch(
    /pods\/ 3,000 .* events\/ 2,800/,
  );
});

test("actions on a search apply only to its matches", async () => {
  await put({ "act/old-1": "1", "act/old-2": "2", "act/kept": "3" });
  const hits = await visitor.finished("/ui/keys?find=act/old");
  const file = await visitor.get(link(await visitor.get(link(hits, "/export")), "format=yaml"));
  expect(Bun.YAML.parse(file.html)).toEqual({ "act/old-1": "1", "act/old-2": "2" });
  expect((await send(hits, "/keys/selected", { do: "delete", k64: coded("act/old-1") })).title).toBe(
    "Delete act/old-1?",
  );
  expect((await send(hits, "/keys/selected", { do: "delete" })).text).toContain("No keys selected");
  const stale = await visitor.finished(link(hits, "/delete"));
  expect(stale.html).not.toContain("all=true");
  await put({ "act/old-2": "newer" });
  expect((await send(stale, "/keys/delete")).status).toBe(409);
  const preview = await visitor.finished(link(hits, "/delete"));
  await put({ "act/old-3": "unseen" });
  await send(preview, "/keys/delete");
  expect(await below("act/")).toEqual({ kept: "3", "old-3": "unseen" });
});

test("deleting several selected keys under a protected prefix requires the prefix", async () => {
  await server.ask("PUT", "/protected/ticked/");
  await put({ "ticked/a": "1", "ticked/b": "1", "ticked/c": "1" });
  const preview = (...keys: string[]) =>
    visitor.get(`/ui/keys/delete?${keys.map((key) => `k64=${coded(key)}`).join("&")}`);
  const refused = await send(await preview("ticked/a", "ticked/b"), "/keys/delete");
  expect(Object.keys(await below("ticked/"))).toHaveLength(3);
  await send(refused, "/keys/delete", { "protected-0": "ticked/" });
  await send(await preview("ticked/c"), "/keys/delete");
  expect(await below("ticked/")).toEqual({});
});

test("a protected prefix must be typed to delete its range or matches in it", async () => {
  await server.ask("PUT", "/protected/safe/");
  for (const query of ["prefix=safe/", "find=safe/a"]) {
    await put({ "safe/a": "1" });
    const refused = await send(await visitor.finished(`/ui/keys/delete?${query}`), "/keys/delete", {
      "protected-0": "save/",
    });
    expect([refused.status, await below("safe/")]).toEqual([422, { a: "1" }]);
    await send(refused, "/keys/delete", { "protected-0": "safe/" });
    expect(await below("safe/")).toEqual({});
  }
  await put({ "safe/a": "1", "safe-too": "1" });
  await runShown(await visitor.get(`/ui/keys/delete?prefix64=${coded("safe/")}&k64=${coded("safe-too")}`), 0);
  expect(await below("safe")).toEqual({});
});

test("a rename is one revision, keeps leases, and rejects overlapping source and target names", async () => {
  const rename = async (prefix: string, to: string) =>
    send(await visitor.get(`/ui/keys/rename?prefix=${prefix}`), "/keys/rename/preview", { to });
  const lease = await grant();
  const before = await put({ "/registry/serviceaccounts/leased": "1", "n/a": "1", "n/n/a": "2" }, lease);
  expect((await rename("n/", "n/n/")).status).toBe(422);
  expect((await send(await rename("/registry/serviceaccounts/", "moved/"), "/keys/write")).text).toContain(
    "501 keys renamed",
  );
  expect([revision(), await below("/registry/serviceaccounts/")]).toEqual([before + 1, {}]);
  expect((await visitor.get("/ui/key?k=moved/leased")).text).toContain(hex16(lease));
  const one = await visitor.get(link(await visitor.get("/ui/key?k=n/a"), "/rename"));
  await put({ "n/ab": "3" });
  await runShown(await send(one, "/keys/rename/preview", { to: "n/c" }), 0);
  expect(await below("n/")).toEqual({ ab: "3", c: "1", "n/a": "2" });
});

test.each(["copy", "rename"])("the preview of a %s says that it skips the key of a lock", async (verb) => {
  const lease = await grant();
  await put({ [`held-${verb}/job/${lease.toString(16)}`]: "", [`held-${verb}/data`]: "1" }, lease);
  const form = await visitor.get(`/ui/keys/${verb}?prefix=held-${verb}/`);
  const preview = await send(form, `/keys/${verb}/preview`, { to: `free-${verb}/` });
  expect(preview.text).toContain("Skipped: 1 key that may belong to a lock");
  await send(preview, "/keys/write");
  expect(await below(`free-${verb}/`)).toEqual({ data: "1" });
});

test("invalid input stays in its field, pasted revisions parse, and stepping follows the prefix's changes", async () => {
  for (const [path, name] of [
    ["/ui/keys", "at"],
    ["/ui/watch", "since"],
    ["/ui/keys/compare", "from"],
  ] as const) {
    const shown = await visitor.get(`${path}?prefix=s/&${name}=teatime`);
    expect(shown.html).toContain(`id="${name}-problem"`);
    expect(Object.fromEntries(shown.form(path).fields)).toMatchObject({ prefix: "s/", [name]: "teatime" });
  }
  expect((await visitor.get("/ui/keys?at=%2050%20")).text).toContain("Revision 50 ");
  // The console of 0.2.0 groups digits with narrow spaces.
  expect((await visitor.get("/ui/keys?at=9\u{202f}000\u{202f}000")).text).toContain("Revision 9000000 ");
  const at = await put({ "step/a": "1" });
  expect((await visitor.get("/ui/keys?prefix=step/&rev=50&step=after")).text).toContain(`Revision ${at} `);
});

test("undo reverts some or all keys in one revision, and never overwrites changes that it has not shown", async () => {
  const lease = await grant();
  await put({ "u/leased": "1" }, lease);
  const from = await put({ "u/json": '{"a":1,"b":2}', "u/gone": "1", "u/same": "1", "u/busy": "1" });
  await put({ "u/json": '{"a":1,"b":3}', "u/new": "1", "u/same": "1", "u/busy": "2" });
  await remove("u/gone");
  await client.call(Lease.method.leaseRevoke, { ID: lease });
  const compared = await visitor.finished(`/ui/keys/compare?prefix=u/&from=${from}`);
  expect(compared.text).toMatch(/Added 1 Changed 2 Deleted 2 .* u\/json Changed b 2 → 3/);
  expect(await runShown(compared, 0)).toContain("added u/new");
  expect((await send(compared, "/keys/undo", { undo: "selected", k64: coded("u/new") })).title).toBe(
    "Undo changes to 1 key?",
  );
  const stale = await send(compared, "/keys/undo", { undo: "all" });
  const before = await put({ "u/busy": "3" });
  expect([(await send(stale, "/keys/write")).status, revision()]).toEqual([409, before]);
  const preview = await send(compared, "/keys/undo", { undo: "all" });
  expect(preview.text).toMatch(/Skipped: 1 key modified after .* 1 key with an expired/);
  await send(preview, "/keys/write");
  expect([revision(), await below("u/")]).toEqual([
    before + 1,
    { json: '{"a":1,"b":2}', gone: "1", same: "1", busy: "3" },
  ]);
});

test("the commands of copy, undo, deleting matches, leases and locks do what their pages show", async () => {
  const lease = await grant();
  await put({ [`cli-lock/${lease.toString(16)}`]: "" }, lease);
  expect(await runShown(await visitor.get("/ui/locks"), 0)).toStartWith(`cli-lock, lock, ${hex16(lease)}`);
  expect(await runShown(await visitor.get("/ui/leases?find=cli-lock"), 0)).toMatch(
    new RegExp(`^${hex16(lease)}, .*\n$`),
  );
  await client.call(Lease.method.leaseRevoke, { ID: lease });
  const from = await put({ "cli/a/it's": "1", "cli/a/b": "2", "cli/b/b": "old" });
  const form = await visitor.get("/ui/keys/copy?prefix=cli/a/");
  await runShown(await send(form, "/keys/copy/preview", { to: "cli/b/" }), 0);
  expect(await below("cli/b/")).toEqual({ "it's": "1", b: "old" });
  const confirmed = ({ commands }: Visited) => ({ commands: [`${commands[0]} --yes`] });
  const compared = await visitor.finished(`/ui/keys/compare?prefix=cli/&from=${from}`);
  await runShown(confirmed(await send(compared, "/keys/undo", { undo: "all" })), 0);
  await runShown(confirmed(await visitor.finished("/ui/keys/delete?prefix=cli/&find=old&values")), 0);
  expect(await below("cli/")).toEqual({ "a/it's": "1", "a/b": "2" });
});

test("the editor numbers its lines, and returns to a syntax error", async () => {
  const lines = Array.from({ length: 200 }, (_, at) => `name${at + 1}: 1`);
  await put({ "editor.yaml": lines.join("\n") });
  await visit(page, `${server.url}/ui/key/edit?k=editor.yaml`);
  expect(await page.textContent(".line-numbers")).toStartWith("1\n2\n");
  await page.fill("#value", lines.with(149, "name1: 2").join("\n"));
  await pressThrough(page, "Control+Enter");
  await pressThrough(page, "Control+Enter");
  await page.locator(".line-numbers", { hasText: "150" }).waitFor();
  expect(
    await page.evaluate<string>("value.value.slice(value.selectionStart, value.selectionStart + 8)"),
  ).toBe("name1: 2");
  expect(await accessFindings(page)).toEqual([]);
});

test("an undo that deletes many or protected keys requires the same confirmation as a delete", async () => {
  const from = revision();
  for (let at = 0; at < 11; at++) await put({ [`safe/${at}`]: "1" });
  let shown = await send(await visitor.finished(`/ui/keys/compare?from=${from}`), "/keys/undo", {
    undo: "all",
  });
  for (const [typed, prefix, left] of [
    ["11", "", 11],
    ["1", "safe/", 11],
    ["11", "safe/", 0],
  ] as const) {
    shown = await send(shown, "/keys/write", { typed, "protected-0": prefix });
    expect(Object.keys(await below("safe/"))).toHaveLength(left);
  }
});

test("the palette finds members, actions, and a deleted key by its name", async () => {
  const first = async (text: string): Promise<string> =>
    /data-href="([^"]*)"/.exec((await visitor.get(`/ui/palette?find=${text}`)).html)![1]!;
  expect(await first("default")).toStartWith("/ui/members/");
  expect([await first("grant"), await first("u/new")]).toEqual(["/ui/leases/new", "/ui/key/history?k=u/new"]);
});

test("a click in the palette works even if the server's response arrives during it", async () => {
  await visit(page, `${server.url}/ui/help`);
  const pressed = Promise.withResolvers<void>();
  await page.route(/palette/, (route) => pressed.promise.then(() => route.continue()));
  await page.keyboard.press("Control+k");
  await page.fill("#palette-input", "lease");
  await page.getByRole("option", { name: /^Leases/ }).hover();
  await page.mouse.down();
  pressed.resolve();
  await page.getByRole("option", { name: "Grant a lease" }).waitFor();
  await page.mouse.up();
  await page.waitForURL("**/ui/leases");
  await page.unrouteAll({ behavior: "ignoreErrors" });
});

test("transaction, rename, undo and watch work in Chromium without scripts", async () => {
  const plain = await browser.page([server.url], { scripts: false });
  const press = async (...names: string[]): Promise<void> => {
    for (const name of names) await clickThrough(plain.getByRole("button", { name }));
  };
  await visit(plain, `${server.url}/ui/txn`);
  await plain.fill("#success-0-key", "plain/a");
  await pressThrough(plain, "Enter");
  await press("Run the transaction");
  const from = revision();
  await visit(plain, `${server.url}/ui/keys?prefix=plain/`);
  await plain.getByLabel("Select plain/a").check();
  await press("Rename selected");
  await plain.fill("#to", "plain/new-");
  await press("Preview changes", "Rename 1 key");
  await visit(plain, `${server.url}/ui/keys/compare?prefix=plain/&from=${from}`);
  await plain.getByLabel("Select plain/a").check();
  await press("Undo selected", "Undo changes");
  expect(await below("plain/")).toEqual({ a: "", "new-a": "" });
  await visit(plain, `${server.url}/ui/watch?prefix=plain/`);
  await remove("plain/a");
  await clickThrough(plain.getByRole("link", { name: "Refresh", exact: true }));
  expect(await plain.textContent("tbody .tag")).toBe("Deleted");
  await plain.context().close();
});

test("history names the writer, and its command lists the same versions", async () => {
  const first = await put({ "/registry/pods/shop/web": pod("web", "web:1") });
  await put({ "/registry/pods/shop/web": pod("web", "web:2") });
  const history = await visitor.get("/ui/key/history?k=/registry/pods/shop/web");
  const { text } = history;
  expect(text).toMatch(/\d\d:\d\d:\d\d UTC 127\.0\.0\.1/);
  expect(text).toContain('spec.containers[0].image "web:1" → "web:2"');
  expect((await runShown(history, 0)).match(/^\d+(?=, PUT)/gm)).toEqual([`${first + 1}`, `${first}`]);
  const object = (await visitor.get("/ui/key?k=/registry/pods/shop/web")).text;
  expect(object).toMatch(/kind : Pod .* kubectl-edit Update .*UTC spec\.containers\[name=app\]\.image/);
  expect(object).not.toContain("generateName");
});

test("a large deletion is watched page by page, and undone from a moment after compaction", async () => {
  const [from, before] = [revision(), await below("/registry/events/")];
  expect((await server.ask("PUT", "/moments/before")).status).toBe(201);
  await server.ask("DELETE", "/keys?prefix=/registry/events/");
  const events = await visitor.finished(`/ui/watch?since=${from}`);
  const more = await visitor.finished(link(events, "until="));
  expect(new Set([...events.links, ...more.links].filter((href) => href.includes("/history"))).size).toBe(
    100,
  );
  await compact();
  expect((await visitor.finished(`/ui/watch?after=${from}`)).text).toContain("were compacted");
  expect((await visitor.get("/ui/keys/compare?from=before")).text).toMatch(/ [\d,]+ keys? compared so far/);
  const compared = await visitor.finished("/ui/keys/compare?from=before");
  expect(compared.text).toContain("Added 0 Changed 0 Deleted 2,800");
  const preview = await send(compared, "/keys/undo", {
    undo: "all",
  });
  expect(preview.text).toContain("in batches");
  const job = await send(preview, "/keys/write");
  await until("the job ends", async () => (await visitor.get(job.url)).text.includes("Keys written 2,800"));
  expect(await below("/registry/events/")).toEqual(before);
});

test("a version from before the compaction is still compared and restored", async () => {
  await put({ "s/b": "newer" });
  await send(
    await visitor.get(link(await visitor.get("/ui/key/history?k=s/b"), "/key/restore")),
    "/key/save",
  );
  expect(await below("s/b")).toEqual({ "": "a ledger token" });
});

test("the command that restores a version keeps the lease, and overwrites no later write", async () => {
  const [lease, old] = [await grant(), await put({ "back/a": "old\n" })];
  await put({ "back/a": "new" }, lease);
  const preview = await visitor.get(`/ui/key/restore?k=back/a&rev=${old}`);
  await runShown(preview, 0);
  expect(await below("back/")).toEqual({ a: "old\n" });
  expect((await visitor.get("/ui/key?k=back/a")).text).toContain(hex16(lease));
  await put({ "back/a": "later" });
  await runShown(preview, 0);
  expect(await below("back/")).toEqual({ a: "later" });
});

test("the commands of the export and import pages work as shown", async () => {
  await put({ "i/a": 'a "b"\\\n', "i/b": Uint8Array.of(0, 255) });
  const before = await below("i/");
  const confirmed = ({ commands }: Visited) => runShown({ commands: [`${commands[0]} --yes`] }, 0);
  await runShown(await visitor.get("/ui/keys/export?prefix=i/"), 0);
  await server.ask("DELETE", "/keys?prefix=i/");
  const page = await visitor.get("/ui/keys/import");
  expect(JSON.parse(await runShown({ commands: [`${page.commands[1]} -s`] }, 0))).toMatchObject({
    dryRun: true,
    added: 2,
  });
  await confirmed(page);
  expect(await below("i/")).toEqual(before);

  const file = { name: "my keys.txt", bytes: Buffer.from("hosts: [\xc4]\ncolor: #fff\n", "latin1") };
  await Bun.write(join(folder, file.name), file.bytes);
  const form = page.form("/ui/keys/import/preview");
  const fields = { file, prefix: "it's/", format: "yaml", encoding: "windows-1251" };
  expect((await visitor.submit(form, fields)).text).toMatch(/"hosts" is a list.*Supported formats/);
  const preview = await visitor.submit(form, { ...fields, "index-lists": "on" });
  expect(preview.text).toMatch(
    /Line 2: the text after #.*Format YAML WINDOWS-1251.*it's\/hosts\/0 .* B \u0414/,
  );
  await confirmed(preview);
  expect(await below("it's/")).toEqual({ color: "", "hosts/0": "\u0414" });
});

test("a transaction dry run writes nothing, and its button and commands are equivalent", async () => {
  const value = 'it\'s "new"\nhere';
  const typed = {
    "if-0-kind": "version",
    "if-0-key": "t/a b",
    "if-0-value": "none",
    "success-0-key": "t/a b",
    "success-0-value": value,
  };
  const longer = await send(await visitor.get("/ui/txn"), "/txn", { ...typed, add: "failure" });
  const slip = await send(longer, "/txn", { "failure-0-kind": "delete prefix", "failure-0-key": "t/" });
  expect([slip.status, slip.html.includes('id="if-0-value-problem"')]).toEqual([422, true]);
  const before = revision();
  const tried = await send(slip, "/txn", { "if-0-value": "0" });
  expect(tried.text).toMatch(/“Then” branch would run.* True .* Creates the key/);
  expect(revision()).toBe(before);
  // A form runs only once, so each run needs its own dry run.
  const press = async () => send(await send(slip, "/txn", { "if-0-value": "0" }), "/txn/run");
  for (const run of [press, () => runShown(tried, 0), () => runShown(tried, 1)]) {
    await run();
    expect(await below("t/")).toEqual({ "a b": value });
    expect((await send(slip, "/txn", { "if-0-value": "0" })).text).toMatch(
      /“Else” branch would run.* False : actual value is 1 .* Deletes all keys that match .* matches 1 key/,
    );
    await run();
    expect(await below("t/")).toEqual({});
  }
  const twice = await send(slip, "/txn", {
    "if-0-value": "0",
    "success-1-kind": "put",
    "success-1-key": "t/a b",
  });
  expect(twice.text).toContain("cannot put a key twice");
});

test("the queue of a real lock is live, and revoking its holder passes it on", async () => {
  await visit(page, `${server.url}/ui/locks`);
  const holder = etcdctl.start(["lock", "--ttl=600", "deploy"]);
  await holder.until((text) => text.includes("deploy/"));
  const fence = revision();
  const waiter = etcdctl.start(["lock", "--ttl=600", "deploy"]);
  const leader = etcdctl.start(["elect", "scheduler", "node-1"]);
  try {
    await page.waitForSelector("text=Waiter 1");
    await page.waitForSelector("tr:has-text('Leader'):has-text('node-1')");
    expect(await page.textContent("tr:has-text('Holder') .numeric")).toBe(String(fence));
    expect(await accessFindings(page)).toEqual([]);
    await clickThrough(page.locator("tr:has-text('Holder') >> text=Revoke").first());
    await clickThrough(page.locator("button:has-text('Revoke lease')").first());
    await waiter.until((text) => text.includes("deploy/"));
  } finally {
    await Promise.all([holder, waiter, leader].map((one) => one.interrupt()));
  }
});

test("a number is copied as plain digits, and a value verbatim", async () => {
  await visit(page, `${server.url}/ui/keys?prefix=/registry/events/`);
  await page.click(".key-search summary");
  await page.locator(".list-state [role=status]").selectText();
  await page.keyboard.press("Control+c");
  await page.press("#at", "Control+v");
  expect(await page.inputValue("#at")).toBe("2800 keys");
  await put({ figure: "2,800" });
  await visit(page, `${server.url}/ui/key?k=figure`);
  await page.locator("pre.content code").selectText();
  await page.keyboard.press("Control+c");
  await page.keyboard.press("Control+k");
  await page.keyboard.press("Control+v");
  expect(await page.inputValue("#palette-input")).toBe("2,800");
});

test("a pasted number with thousands separators is accepted", async () => {
  const preview = await visitor.get("/ui/keys/delete?prefix=/registry/events/");
  expect(preview.title).toBe("Delete 2,800 keys?");
  // A write after the preview makes the accepted deletion a conflict, so the keys remain.
  await put({ "/registry/events/late": "1" });
  expect((await send(preview, "/keys/delete", { typed: "2,801" })).status).toBe(422);
  expect((await send(preview, "/keys/delete", { typed: "2,800" })).status).toBe(409);
  expect((await visitor.get("/ui/keys?at=9,000,000")).text).toContain("Revision 9000000 ");
});

test("a granted lease counts down, and its row stays selected", async () => {
  const slip = await send(await visitor.get("/ui/leases/new"), "/leases/new", { ttl: "soon" });
  expect(slip.status).toBe(422);
  await visit(page, server.url + (await send(slip, "/leases/new", { ttl: "600" })).url);
  await visit(page, `${server.url}/ui/leases`);
  await page.keyboard.press("j");
  const left = await page.textContent(".countdown");
  await until("it counts", async () => (await page.textContent(".countdown")) !== left);
  expect(await page.locator("tr.chosen").count()).toBe(1);
});

test("the key and list pages update live, but pause while rows are selected", async () => {
  await put({ "live/a": "first" });
  await page.mouse.move(0, 0);
  await visit(page, `${server.url}/ui/key?k=live/a`);
  await put({ "live/a": "second" });
  await page.waitForSelector(".content >> text=second");
  await visit(page, `${server.url}/ui/keys?prefix=live/`);
  await put({ "live/b": "1" });
  await page.getByLabel("Select live/b").check();
  await remove("live/a");
  await page.waitForSelector("text=out of date");
  expect(await page.locator("tbody tr").count()).toBe(2);
  await page.getByLabel("Select live/b").uncheck();
  await page.mouse.move(0, 0);
  await page.getByLabel("Select live/a").waitFor({ state: "detached" });
});

test("the watch filters, shows differences, and loses nothing in a pause", async () => {
  await visit(page, `${server.url}/ui/watch?prefix=w/&only=put`);
  await put({ "w/a": '{"n":1}', other: "1" });
  await page.waitForSelector("tbody >> text=Added");
  await page.click("#pause");
  await put({ "w/a": '{"n":2}' });
  await remove("w/a");
  await put({ "w/b": "x" });
  await page.waitForSelector("text=Paused, 2 new");
  expect(await page.locator("tbody tr").count()).toBe(1);
  await page.click("#pause");
  await page.waitForSelector("tbody >> text=w/b");
  expect(await page.locator("tbody ins").allTextContents()).toEqual(["x", "2", '{"n":1}']);
});

test("a value saved with automatic rollback can be rolled back from its page", async () => {
  const preview = await send(await visitor.get("/ui/key/edit?k=w/b"), "/key/preview", { value: "risky" });
  await visit(page, server.url + (await send(preview, "/key/save", { "way-back": "on" })).url);
  const other = { "way-back": "on", value64: Buffer.from("other").toString("base64url") };
  expect((await send(preview, "/key/save", other)).status).toBe(409);
  await clickThrough(page.locator("text=Roll back now").first());
  expect(await below("w/")).toEqual({ b: "x" });
});

test("hostile keys are escaped, axe finds no serious violations, and no page scrolls horizontally", async () => {
  const [from, lease] = [revision(), await grant()];
  const evil = `evil<img src=x>\u{202e}\0${"w".repeat(300)}`;
  await put({ [`${evil}/${lease.toString(16)}`]: evil, "/registry/pods/shop/web": pod(evil, evil) }, lease);
  const paths = [
    "keys?find=evil&values",
    `watch?since=${from}`,
    `keys/compare?from=${from}`,
    "leases",
    `leases/${hex16(lease)}`,
    "locks",
    "txn",
    "key?k=/registry/pods/shop/web",
    "key/history?k=/registry/pods/shop/web",
  ];
  for (const path of paths) {
    expect((await visitor.finished(`/ui/${path}`)).html).not.toMatch(/<img|[\u202e\0]/);
    for (const [colorScheme, width] of [
      ["light", 1_440],
      ["dark", 390],
    ] as const) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize({ width, height: 900 });
      expect((await visit(page, `${server.url}/ui/${path}`)).status()).toBe(200);
      expect(await accessFindings(page)).toEqual([]);
      expect([path, await page.evaluate("document.documentElement.scrollWidth - innerWidth")]).toEqual([
        path,
        0,
      ]);
    }
  }
  expect(browser.incidents.found).toEqual([]);
});

test("users see and are offered only what their roles permit", async () => {
  const [from, lease] = [revision(), await grant()];
  await put({ "mine/needle": "1", "private/needle": "1" });
  await put({ [`private/needle/${lease.toString(16)}`]: "1" }, lease);
  for (const prefix of ["private/", "mine/", "mine/unused/"]) await server.ask("PUT", `/protected/${prefix}`);
  await enableUsers(client, { reader: [Permission.READ, "mine/"], writer: [Permission.READWRITE, "mine/"] });
  const signIn = async (user: string): Promise<void> => {
    visitor = new Visitor(server.url);
    await send(await visitor.get("/ui/login"), "/login", { user, token: passwordOf(user) });
  };
  await signIn("writer");
  const deletion = await visitor.finished("/ui/keys/delete?find=needle");
  expect([deletion.html.includes("private/"), deletion.commands.join(" ").match(/--confirm=\S+/g)]).toEqual([
    false,
    ["--confirm=mine/"],
  ]);
  const lists = [
    "keys?find=needle",
    "palette?find=needle&scan",
    `watch?since=${from}`,
    "keys/export?find=needle&format=yaml",
    "leases",
    "locks",
    "live?page=/ui/locks&once",
  ];
  for (const user of ["root", "reader"]) {
    await signIn(user);
    for (const path of lists) {
      const { status, html } = await visitor.finished(`/ui/${path}`);
      expect([user, path, status, html.includes("private/")]).toEqual([user, path, 200, user === "root"]);
    }
  }
  expect(listed(await visitor.finished("/ui/keys"))).toEqual(["mine/needle"]);
  for (const path of [
    "keys?prefix=private/",
    "keys/compare",
    `leases/${hex16(lease)}`,
    "key/edit?k=mine/needle",
  ]) {
    expect([path, (await visitor.get(`/ui/${path}`)).status]).toEqual([path, 403]);
  }
  for (const path of ["keys?prefix=mine/", "key?k=mine/needle", "keys/compare?prefix=mine/"]) {
    const { status, text } = await visitor.get(`/ui/${path}`);
    expect([path, status]).toEqual([path, 200]);
    expect(text).not.toMatch(/\b(?:Delete|Rename|Edit|Undo|Import)\b/);
  }
  await signIn("writer");
  const form = await visitor.get("/ui/keys/copy?prefix=mine/");
  expect((await send(form, "/keys/copy/preview", { to: "private/" })).status).toBe(422);
  const job = await send(await send(form, "/keys/copy/preview", { to: "mine/copy/" }), "/keys/write");
  expect(job.status).toBe(200);
  await signIn("root");
  const tried = await send(await visitor.get("/ui/txn"), "/txn", {
    "success-0-kind": "get",
    "success-0-key": "s/b",
  });
  const result = await send(tried, "/txn/run");
  expect(result.text).toContain("a ledger token");
  await signIn("reader");
  expect((await visitor.get(result.url)).text).not.toContain("a ledger token");
  expect((await visitor.get(job.url)).status).toBe(403);
});
