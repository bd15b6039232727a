/** The previews on the key pages describe what a write will do, and the watch page misses no events. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { keelsonCommand, type Server, startKeelson } from "../tools/server";
import { until } from "../tools/until";
import { TestBrowser } from "./browser";
import { clickThrough, says, visit } from "./navigation";
import { unescaped, type Visited, Visitor } from "./visitor";

let server: Server;
let visitor: Visitor;
let browser: TestBrowser;
beforeAll(async () => {
  [server, browser] = await Promise.all([startKeelson(), TestBrowser.launch()]);
  visitor = new Visitor(server.url);
});
afterAll(() => Promise.all([browser.close(), server.stop()]));

async function rest(method: string, path: string, body?: string | object): Promise<Response> {
  const sent =
    typeof body === "object"
      ? { body: JSON.stringify(body), headers: { "content-type": "application/json" } }
      : { body: body ?? null };
  const response = await fetch(`${server.url}/api/v1${path}`, { method, ...sent });
  if (method !== "GET") expect([path, response.ok]).toEqual([path, true]);
  return response;
}
const put = (key: string, value: string) => rest("PUT", `/kv/${key}`, value);
async function get(key: string): Promise<string | undefined> {
  const response = await rest("GET", `/kv/${key}`);
  return response.ok ? response.text() : undefined;
}
const leaseOf = async (key: string) => (await rest("GET", `/kv/${key}`)).headers.get("keelson-lease");
const open = (path: string) => visitor.get(`/ui${path}`);

async function submit(
  from: Visited | string,
  action: string,
  fields: Parameters<Visitor["submit"]>[1] = {},
  to = action,
) {
  const page = typeof from === "string" ? await open(from) : from;
  return visitor.submit(page.form(`/ui${action}`), fields, `/ui${to}`);
}
const upload = (text: string) => ({ name: "keys.env", bytes: Buffer.from(text) });
const problemAt = ({ html }: Visited, field: string) =>
  unescaped(new RegExp(`id="${field}-problem"[^>]*>(.*?)</p>`, "s").exec(html)?.[1] ?? "");

test.each([
  ["an existing key", "old"],
  ["a new key", undefined],
])("the edit of %s is a conflict after Back", async (_what, before) => {
  const [page, key] = [await browser.page([server.url]), `back/${before}`];
  const review = () => clickThrough(page.locator("button", { hasText: "Review change" }));
  if (before !== undefined) await put(key, before);
  await visit(page, `${server.url}/ui/key/edit?k=${key}`);
  await page.fill("#value", "mine, with a tpyo");
  await review();
  await put(key, "theirs");
  await page.goBack();
  await page.fill("#value", "mine, with a typo");
  await review();
  expect(await page.locator("h1").textContent()).toBe("Edit conflict");
  expect(await page.locator("main").textContent()).toContain("theirs");
  expect(await get(key)).toBe("theirs");
});

test("after a conflict, the editor shows the other change, and the save says that it overwrites it", async () => {
  await put("shared", "a\nb\n");
  const editor = await open("/key/edit?k=shared");
  await put("shared", "a\ntheirs\n");
  const conflict = await submit(editor, "/key/preview", { value: "mine\nb\n" });
  const again = await submit(conflict, "/key/preview", {}, "/key/revise");
  expect(again.text).toMatch(/added: theirs .* mine/);
  const review = await submit(again, "/key/preview");
  expect(review.text).toMatch(/Saving overwrites a change .* removed: theirs .* Save and overwrite/);
  await submit(review, "/key/save");
  expect(await get("shared")).toBe("mine\nb\n");
});

test("an editor whose version was compacted still leads to the conflict", async () => {
  await put("compacted", "old");
  const { url } = await open("/key/edit?k=compacted");
  const { revision } = (await (await put("compacted", "theirs")).json()) as { revision: string };
  await rest("POST", "/maintenance/compact", { revision });
  expect((await submit(await visitor.get(url), "/key/preview", { value: "mine" })).title).toBe(
    "Edit conflict",
  );
});

test("an edit keeps a pending rollback by default", async () => {
  await put("route", "safe");
  await rest("POST", "/rollbacks", { key: "route", value: "risky" });
  const review = await submit("/key/edit?k=route", "/key/preview", { value: "riskier" });
  const saved = await submit(review, "/key/save");
  expect(saved.text).toContain("This change will be rolled back");
  expect(review.text).toContain("This key has a pending rollback");
  await submit(saved, "/rollbacks/end", {
    "roll-back": /name="roll-back" value="(\d+)"/.exec(saved.html)![1],
  });
  expect(await get("route")).toBe("safe");
});

test("the preview of every other write says that it cancels a pending rollback", async () => {
  const { lease, revision } = (await (await put("risky/a?ttl=1h", "safe")).json()) as Record<string, string>;
  await rest("POST", "/rollbacks", { key: "risky/a", value: "risky", lease });
  await put("calm/a", "1");
  const warns = async (page: Promise<Visited>) =>
    (await page).text.includes("cancels the pending rollback of risky/a");
  expect({
    key: await warns(open("/key/delete?k=risky/a")),
    prefix: await warns(open("/keys/delete?prefix=risky/")),
    matches: await warns(visitor.finished("/ui/keys/delete?find=risky&values")),
    rename: await warns(submit("/keys/rename?prefix=risky/", "/keys/rename/preview", { to: "moved/" })),
    copy: await warns(
      submit("/keys/copy?prefix=calm/", "/keys/copy/preview", { to: "risky/", overwrite: "on" }),
    ),
    restore: await warns(open(`/key/restore?k=risky/a&rev=${revision}`)),
    txn: await warns(submit("/txn", "/txn", { "success-0-key": "risky/a", "success-0-value": "1" })),
    revoke: await warns(open(`/leases/${lease}/revoke`)),
  }).toEqual({
    key: true,
    prefix: true,
    matches: true,
    rename: true,
    copy: true,
    restore: true,
    txn: true,
    revoke: true,
  });
  expect(await warns(visitor.finished("/ui/keys/delete?find=calm"))).toBe(false);
  expect(await warns(submit("/keys/copy?prefix=risky/", "/keys/copy/preview", { to: "copied/" }))).toBe(
    false,
  );
});

test("a space at the end of a prefix is shown, and a prefix without keys is pointed out", async () => {
  await put("pay/1", "1");
  const warning = 'The prefix "pay/⟨U+0020⟩" currently matches no keys. It ends with a space.';
  const added = await submit("/protected", "/protected/add", { prefix: "pay/ " });
  expect(added.text).toContain(`pay/⟨U+0020⟩ is now protected. ${warning}`);
  expect(added.text).toContain("pay/ U+0020");
  expect((await submit("/space/quota", "/space/quota/set", { name: "pay/ ", keys: "5" })).text).toContain(
    warning,
  );
  expect((await submit("/protected", "/protected/add", { prefix: "pay/" })).text).not.toContain(
    "matches no keys",
  );
});

test("the search for a deletion shows a space at the end of the prefix", async () => {
  const page = await submit("/restore?source=deletion", "/restore/find", { kind: "prefix", name: "pay/ " });
  expect(page.text).toContain("pay/⟨U+0020⟩");
});

test("the review refuses a value that is too large or exceeds a quota, and a used-up quota is not exceeded", async () => {
  const large = await submit("/key/new", "/key/preview", {
    key: "large",
    file: upload("x".repeat(2_000_000)),
  });
  expect(problemAt(large, "file")).toContain("too large");
  for (const name of ["a", "b", "c"]) await put(`three/${name}`, "1");
  await rest("PUT", "/quotas?prefix=three/", { keys: 3 });
  await until("the quota is used up", async () =>
    /3 of 3 keys Exhausted/.test((await open("/space/quotas")).text),
  );
  const fourth = await submit("/key/new", "/key/preview", { key: "three/d", value: "kept" });
  expect(problemAt(fourth, "value")).toContain("three/");
  expect(fourth.form("/ui/key/preview").fields).toContainEqual(["value", "kept"]);
  expect((await submit("/txn", "/txn", { "success-0-key": "three/d" })).text).toContain(
    "would exceed a quota",
  );
  expect((await submit("/key/edit?k=three/a", "/key/preview", { value: "2" })).title).toBe("Save a?");
});

test("a new key with an existing name is refused at its field", async () => {
  await put("taken", "1");
  expect(problemAt(await submit("/key/new", "/key/preview", { key: "taken" }), "key")).toContain(
    "already exists",
  );
});

test("a new key takes an upload and a TTL, and the lease page attaches a key", async () => {
  const review = await submit("/key/new", "/key/preview", {
    key: "expiring",
    file: upload("\0"),
    ttl: "10m",
  });
  expect(review.text).toContain("expire after 10 min");
  await submit(review, "/key/save");
  const lease = (await leaseOf("expiring"))!;
  const page = await open(`/leases/${lease}`);
  expect([await get("expiring"), page.html.includes(`data-copy="${lease}"`)]).toEqual(["\0", true]);
  await put("binary", "\0\x01");
  await submit(await submit(await submit(page, "/key/edit", { k: "binary" }), "/key/preview"), "/key/save");
  expect([await get("binary"), await leaseOf("binary")]).toEqual(["\0\x01", lease]);
  for (const [field, fields] of [
    ["lease", { lease: "abc" }],
    ["lease", { lease: "x" }],
    ["ttl", { ttl: "soon" }],
    ["ttl", { ttl: "5", lease }],
  ] as const)
    expect(problemAt(await submit("/key/new", "/key/preview", { key: "other", ...fields }), field)).not.toBe(
      "",
    );
});

test("a replayed command history uses the leases that it grants", async () => {
  visitor = new Visitor(server.url);
  const old = /[\da-f]{16}/.exec((await submit("/leases/new", "/leases/new")).title)![0];
  const row = { "success-0-key": "replay/txn", "success-0-value": old, "success-0-lease": old };
  await submit(await submit("/txn", "/txn", row), "/txn/run");
  await submit(await submit("/key/new", "/key/preview", { key: "replay/put", lease: old }), "/key/save");
  await submit(await submit("/key/new", "/key/preview", { key: "replay/ttl", ttl: "1h" }), "/key/save");
  const oldOfTtl = await leaseOf("replay/ttl");
  await rest("DELETE", `/leases/${old}`);
  const script = `keelson() { ${keelsonCommand().join(" ")} "$@"; }\n${(await open("/script?download")).html}`;
  expect(await Bun.spawn(["bash", "-c", script], { stdout: "ignore" }).exited).toBe(0);
  const [ofTxn, ofPut, ofTtl] = await Promise.all(
    ["txn", "put", "ttl"].map((name) => leaseOf(`replay/${name}`)),
  );
  expect([ofPut, await get("replay/txn")]).toEqual([ofTxn, old]);
  expect(new Set([old, oldOfTtl, ofTxn, ofTtl, null]).size).toBe(5);
});

test("a rename onto existing keys says what moves, what stays and why", async () => {
  for (const [key, value] of Object.entries({
    "a/1": "1",
    "a/2": "2",
    "a/3": "3",
    "b/2": "2",
    "b/3": "other",
  }))
    await put(key, value);
  const preview = () => submit("/keys/rename?prefix=a/", "/keys/rename/preview", { to: "b/" });
  const first = await preview();
  expect(first.title).toBe("Rename 2 keys?");
  expect(first.text).toMatch(
    /To move 2 .* To stay 1 .* a\/1 Move .* a\/3 Stay .* another value .* a\/2 Move .* already has this value/,
  );
  await submit(first, "/keys/write");
  const second = await preview();
  expect([second.title, second.text.includes("Overwrite existing keys")]).toEqual(["Nothing to write", true]);
});

test("an import ends under its own name, and a large rename names the source key that has changed", async () => {
  const file = upload(Array.from({ length: 2_500 }, (_, at) => `many_${at}=1`).join("\n"));
  const started = await submit(await submit("/keys/import", "/keys/import/preview", { file }), "/keys/write");
  const imported = await visitor.ended(started);
  expect([imported.title, imported.text.includes("Job started")]).toEqual(["Import", false]);
  const preview = await submit("/keys/rename?prefix=many_", "/keys/rename/preview", { to: "renamed_" });
  await put("many_7", "2");
  expect((await visitor.ended(await submit(preview, "/keys/write"))).text).toContain(
    "after the preview: many_7 ",
  );
});

test.each(["", "&sort=revision"])("Previous leads back through the pages of the list%s", async (order) => {
  const follow = ({ html }: Visited, text: string) =>
    visitor.finished(
      unescaped(new RegExp(`href="([^"]*)"><svg[^>]*><use[^>]*></use></svg>${text}<`).exec(html)![1]!),
    );
  const keysOf = ({ links }: Visited) => links.filter((href) => href.startsWith("/ui/key?"));
  await visitor.ended(
    await submit(
      await submit("/keys/import", "/keys/import/preview", {
        file: upload(Array.from({ length: 250 }, (_, at) => `paged${order.length}_${at}=1`).join("\n")),
      }),
      "/keys/write",
    ),
  );
  const first = await visitor.finished(`/ui/keys?prefix=paged${order.length}_${order}`);
  const second = await follow(first, "Next page");
  const back = await follow(await follow(second, "Next page"), "Previous");
  expect([keysOf(back), keysOf(await follow(back, "Previous"))]).toEqual([keysOf(second), keysOf(first)]);
  expect(first.text).not.toContain("Previous");
});

test("a search shows its excerpt as the value, and a phone shows a value on the first screen", async () => {
  await put("found/config.json", `{"text": "${"x".repeat(200)} needle"}`);
  const page = await browser.page([server.url], { width: 390 });
  await visit(page, `${server.url}/ui/keys?prefix=found/&find=needle&values`);
  expect(await page.locator("td mark").textContent()).toBe("needle");
  await visit(page, `${server.url}/ui/key?k=found/config.json`);
  expect((await page.locator(".value pre").first().boundingBox())!.y).toBeLessThan(600);
});

test("a watch keeps its events and its pause after Back and after a restart", async () => {
  const page = await browser.page([server.url]);
  const keys = () => page.locator("#events tbody th").allTextContents();
  await visit(page, `${server.url}/ui/watch?prefix=watched/`);
  await put("watched/a", "1");
  await says(page, "#events", "watched/a");
  await page.click("#pause");
  await put("watched/b", "1");
  await clickThrough(page.locator("#events a"));
  await page.goBack();
  expect(await keys()).toEqual(["watched/a"]);
  await says(page, "#watching", "Paused, 1 new");

  // Keep the page offline until after the write, as if the key had been written through another member.
  await page.context().setOffline(true);
  await server.stop();
  server = await startKeelson({ dataDir: server.dataDir, port: server.port });
  await put("watched/c", "1");
  await Promise.all([page.waitForEvent("load"), page.context().setOffline(false)]);
  await says(page, "#watching", "Paused, 2 new");
  await page.click("#pause");
  await says(page, "#events", "watched/c");
  expect(await keys()).toEqual(["watched/c", "watched/b", "watched/a"]);

  const { revision } = (await (await put("watched/d", "1")).json()) as { revision: string };
  await rest("POST", "/maintenance/compact", { revision });
  expect((await visitor.finished(page.url())).text).toContain("were compacted");
});

test("a save that finds its own value says that it is saved, as after a timeout", async () => {
  await put("retried", "old");
  const review = await submit("/key/edit?k=retried", "/key/preview", { value: "new" });
  await put("retried", "new");
  expect((await submit(review, "/key/save")).title).toBe("Already saved");
});

test("a rollback is not combined with a lease that could delete the key first", async () => {
  await put("expiring", "old");
  const review = await submit("/key/edit?k=expiring", "/key/preview", { value: "new", ttl: "5" });
  const refused = await submit(review, "/key/save", { "way-back": "on" });
  expect([problemAt(refused, "way-back"), await get("expiring")]).toEqual([
    expect.stringContaining("could expire"),
    "old",
  ]);
});

test("a lease is not revoked if it has other keys than its preview showed", async () => {
  await rest("PUT", "/kv/swapped/a?ttl=600", "1");
  const lease = await leaseOf("swapped/a");
  const preview = await open(`/leases/${lease}/revoke`);
  await put("swapped/a", "detached");
  await rest("PUT", `/kv/swapped/b?lease=${lease}`, "1");
  const again = await submit(preview, `/leases/${lease}/revoke`);
  expect([again.status, await get("swapped/b")]).toEqual([409, "1"]);
  await submit(again, `/leases/${lease}/revoke`);
  expect(await get("swapped/b")).toBeUndefined();
});

test("a quota's form writes only the limits that the user has changed", async () => {
  const shown = async () =>
    Object.fromEntries((await open("/space/quota?prefix=team/")).form("/ui/space/quota/set").fields);
  await rest("PUT", "/quotas?prefix=team/", { keys: 1, leases: 3, warnOnly: true });
  await submit("/space/quota", "/space/quota/set", { name: "team/", weight: "2" });
  const opened = await open("/space/quota?prefix=team/");
  await rest("PUT", "/quotas?prefix=team/&merge", { keys: 5, watches: 7 });
  await submit(opened, "/space/quota/set", { leases: "", weight: "3" });
  expect(await shown()).toMatchObject({ keys: "5", watches: "7", leases: "", weight: "3", warnOnly: "on" });
  await submit("/space/quota?prefix=team/", "/space/quota/set", { warnOnly: undefined });
  expect(await shown()).not.toContainKey("warnOnly");
});

test("the audit log names the file and the prefix of an import", async () => {
  await submit(
    await submit("/keys/import", "/keys/import/preview", { file: upload("A=1"), prefix: "audited/" }),
    "/keys/write",
  );
  expect((await open("/audit")).text).toContain("imported from keys.env to audited/");
});
