/** Quotas in the console: the form, usage, throttled and delayed clients, and what a tenant sees. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { Permission_Type } from "../../src/proto/gen/etcd/auth_pb";
import { at, RestHarness } from "../rest/harness";
import { GrpcClient } from "../tools/grpc-client";
import { until } from "../tools/until";
import { enableUsers } from "../tools/users";
import { findingsInEveryLook, TestBrowser } from "./browser";
import { clickThrough, visit } from "./navigation";
import { signedIn } from "./signing-in";
import { Visitor } from "./visitor";

let store: RestHarness;
let visitor: Visitor;
beforeAll(async () => {
  store = await RestHarness.start(["--bcrypt-cost=4"]);
  visitor = new Visitor(store.url);
});
afterAll(() => store.stop());

const submit = async (query: string, changes: Record<string, string | undefined>, action = "set") =>
  visitor.submit((await visitor.get(`/ui/space/quota${query}`)).form(`/ui/space/quota/${action}`), changes);
const limitsOf = (kind: "prefix" | "user", name: string) =>
  store.server.member.state.quotas.get({ kind, name })?.limits;

test("the form creates, changes and removes a quota, and marks an invalid field", async () => {
  const bad = await submit("", { name: "f/", bytes: "5 megs" });
  expect([bad.status, limitsOf("prefix", "f/")]).toEqual([422, undefined]);
  expect(bad.html).toMatch(/id="bytes-problem">Bytes must be a size/);
  await submit("", { name: "f/", bytes: "500MB", warnOnly: "on" });
  await submit("", { name: "f/", keys: "3", warnOnly: "on" });
  expect(limitsOf("prefix", "f/")).toEqual({ bytes: 5e8, keys: 3, warnOnly: true });
  expect((await submit("?prefix=f/", { keys: "" })).text).toContain("0 B of 500 MB");
  expect(limitsOf("prefix", "f/")).toEqual({ bytes: 5e8, warnOnly: true });
  await submit("", { name: "f/", keys: "4" });
  expect(limitsOf("prefix", "f/")).toEqual({ bytes: 5e8, keys: 4, warnOnly: true });
  await submit("?prefix=f/", { warnOnly: undefined });
  expect(limitsOf("prefix", "f/")).toEqual({ bytes: 5e8, keys: 4 });
  expect((await visitor.get("/ui/script")).commands.join()).toMatch(/--keys 4 .*--warn-only=false/);
  await submit("?prefix=f/", {}, "remove");
  expect(limitsOf("prefix", "f/")).toBeUndefined();
  await submit("?prefix64=_wA", { keys: "1" });
  await submit("?user=ann&rate=20", {});
  expect([limitsOf("prefix", "\xff\0"), limitsOf("user", "ann")]).toEqual([
    { keys: 1 },
    { requestsPerSecond: 20 },
  ]);
});

test("an import waits for a rate limit instead of failing", async () => {
  await submit("?prefix=import/", { requestsPerSecond: "1" });
  const lines = Array.from({ length: 150 }, (_, n) => JSON.stringify({ key: `import/${n}`, value: "v" }));
  const file = { name: "keys.jsonl", bytes: Buffer.from(lines.join("\n")) };
  const plan = await visitor.submit((await visitor.get("/ui/keys/import")).form("/ui/keys/import/preview"), {
    file,
  });
  await visitor.ended(await visitor.submit(plan.form("/ui/keys/write")));
  const { json } = await store.ask("GET", "/quotas");
  expect([at(json, "quotas", 1, "prefix64"), at(json, "quotas", 0, "usage", "keys")]).toEqual(["_wA", "150"]);
  expect(Number(at(json, "quotas", 0, "exceeded"))).toBeGreaterThan(0);
});

test("the preview of an import reports an exceeded quota", async () => {
  await submit("", { name: "small/", keys: "1" });
  const file = { name: "keys.env", bytes: Buffer.from("small/a=1\nsmall/b=2") };
  const { text, forms } = await visitor.submit(
    (await visitor.get("/ui/keys/import")).form("/ui/keys/import/preview"),
    { file },
  );
  expect(text).toContain("(limit 1, usage 0, requested 2)");
  expect(forms.map(({ action }) => action)).not.toContain("/ui/keys/write");
  await submit("?prefix=small/", {}, "remove");
});

test("Space and Activity show usage, throttled and delayed clients, and are accessible", async () => {
  await submit("", { name: "<b>/", keys: "0" });
  await fetch(`${store.url}/api/v1/kv/%3Cb%3E/1`, { method: "PUT", body: "" });
  const flow = { user: "ann", client: "", prefix: "pods/", kind: "list", weight: 1 } as const;
  store.server.member.scheduler.delays.record(flow, 40);
  for (const row of [/ann list pods\/ … default 1 40/, /127\.0\.0\.1 <b>\/ keys default Rejected 1/])
    await until(`${row} is shown`, async () => row.test((await visitor.get("/ui/activity")).text));
  expect((await store.ask("GET", "/activity")).text).toContain('{"user":"ann","prefix":"pods/"');
  const browser = await TestBrowser.launch();
  try {
    const page = await browser.page([store.url]);
    for (const path of ["/activity", "/space"]) {
      await visit(page, `${store.url}/ui${path}`);
      expect(await findingsInEveryLook(page)).toEqual([]);
    }
    await clickThrough(page.locator("#quotas").getByRole("link", { name: "<b>/" }));
    await page.getByLabel("Bytes", { exact: true }).fill("1M");
    await page.getByRole("button", { name: "Set quota" }).click();
    await page.getByText("Bytes must be a size").waitFor();
    expect(await findingsInEveryLook(page)).toEqual([]);
    await page.getByLabel("Bytes", { exact: true }).fill("1MB");
    await page.getByRole("button", { name: "Set quota" }).click();
    await page.getByText("0 B of 1 MB").waitFor();
  } finally {
    await browser.close();
  }
});

test("a tenant sees only its own quotas, and no limit keeps root from removing one", async () => {
  await submit("?user=root", { requestsPerSecond: "1", watches: "0", leases: "0" });
  await submit("?prefix=bob/", { keys: "7" });
  const client = new GrpcClient(store.url);
  await enableUsers(client, { bob: [Permission_Type.READWRITE, "bob/"] });
  client.close();
  const bob = await signedIn(store.url, "bob");
  for (const path of ["/ui/activity", "/ui/space/quotas"]) {
    const { text, links } = await bob.get(path);
    expect(text).toContain("0 of 7 keys");
    expect(text).not.toMatch(/\bann\b|<b>|pods/);
    expect(links.filter((link) => /quota(?:\?|$)/.test(link))).toEqual([]);
  }
  expect((await bob.get("/ui/space/quota?prefix=bob/")).status).toBe(403);
  visitor = await signedIn(store.url, "root");
  await submit("?user=root", {}, "remove");
  expect(limitsOf("user", "root")).toBeUndefined();
});
