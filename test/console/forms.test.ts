/**
 * Tests the behavior common to all console forms and open pages, against the executable. The tests in `every-action/`
 * check the same behavior for each action.
 */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { KV } from "../../src/proto/gen/etcd/rpc_pb";
import { GrpcClient } from "../tools/grpc-client";
import { type Server, startKeelson } from "../tools/server";
import { enableUsers, loggedIn, passwordOf } from "../tools/users";
import { TestBrowser } from "./browser";
import { clickThrough, says, visit } from "./navigation";
import { send, signedIn, signIn } from "./signing-in";
import type { Visited, Visitor } from "./visitor";

const flags = ["--bcrypt-cost=4"];
let server: Server;
let browser: TestBrowser;
let root: Visitor;

beforeAll(async () => {
  [server, browser] = await Promise.all([startKeelson({ flags }), TestBrowser.launch()]);
  const client = new GrpcClient(server.url);
  await enableUsers(client, { ann: undefined, bob: undefined, eve: undefined });
  client.close();
  root = await signedIn(server.url, "root");
  for (const name of ["ann", "bob", "eve"])
    await root.submit((await root.get(`/ui/user?name=${name}`)).form("/ui/user/grant"), { role: "root" });
});
afterAll(() => Promise.all([browser.close(), server.kill()]));

const rest = (method: string, path: string, body?: string) =>
  fetch(`${server.url}/api/v1${path}`, {
    method,
    headers: { authorization: `Basic ${btoa(`root:${passwordOf("root")}`)}` },
    ...(body !== undefined && { body }),
  });

async function versionOf(key: string): Promise<number> {
  const client = new GrpcClient(server.url);
  const { kvs } = await client.call(
    KV.method.range,
    { key: Buffer.from(key) },
    await loggedIn(client, "root"),
  );
  client.close();
  return Number(kvs[0]?.version ?? 0);
}

const reviewTxn = async (visitor: Visitor, key: string): Promise<Visited> =>
  visitor.submit((await visitor.get("/ui/txn")).form("/ui/txn"), { "success-0-key": key });

async function changePassword(visitor: Visitor, name: string, password: string): Promise<Visited> {
  const form = (await visitor.get(`/ui/user?name=${name}`)).form("/ui/user/password");
  return visitor.submit(form, { password, repeated: password });
}

test("a form that is sent twice runs once, and shows its first result", async () => {
  const form = (await reviewTxn(root, "twice")).form("/ui/txn/run");
  const results = [...(await Promise.all([root.submit(form), root.submit(form)])), await root.submit(form)];
  expect(await versionOf("twice")).toBe(1);
  for (const { text } of results) expect(text).toContain("The “Then” branch ran");

  await root.submit((await reviewTxn(root, "twice")).form("/ui/txn/run"));
  expect(await versionOf("twice")).toBe(2);
});

test("a repeat shows the first result although that has ended the session", async () => {
  const eve = await signedIn(server.url, "eve");
  const form = (await eve.get("/ui/user/delete?name=eve")).form("/ui/user/delete");
  for (const _ of ["first", "repeat"]) {
    const { title, links } = await eve.submit(form);
    expect([title, links]).toEqual(["User eve deleted", expect.arrayContaining(["/ui/login"])]);
  }
});

test("a refused form returns with its input, and can be sent again when the cause is gone", async () => {
  await rest("PUT", "/kv/full/a", "1");
  await root.submit((await root.get("/ui/space/quota?prefix=full/")).form("/ui/space/quota/set"), {
    keys: "1",
  });
  const review = await reviewTxn(root, "full/b");
  const refused = await root.submit(review.form("/ui/txn/run"));
  expect(refused.text).not.toMatch(/Retry-After|\/docs/);
  expect([refused.status, refused.title]).toEqual([429, review.title]);
  expect(refused.text).toContain("Nothing was changed.");
  expect(refused.html).toContain('<a href="/ui/space/quotas">View quotas</a>');

  await rest("DELETE", "/kv/full/a");
  await root.submit(refused.form("/ui/txn/run"));
  // Submit the form again, as a user would after pressing Back.
  await root.submit((await root.get(refused.url)).form("/ui/txn/run"));
  expect(await versionOf("full/b")).toBe(1);
});

test("a wrong field is marked, and neither passwords nor another user's input come back", async () => {
  const typed = { name: 'a"<b>&', role: "root", password: "first-secret", repeated: "second-secret" };
  const refused = await root.submit((await root.get("/ui/users/add")).form("/ui/users/add"), typed);
  expect(refused.status).toBe(422);
  expect(refused.html).toContain('<p class="problem" id="repeated-problem">The passwords do not match.');
  const shown = Object.fromEntries(refused.form("/ui/users/add").fields);
  expect(shown).toMatchObject({ ...typed, password: "", repeated: "" });
  const ofOther = await (await signedIn(server.url, "bob")).get(refused.url);
  expect(Object.fromEntries(ofOther.form("/ui/users/add").fields)["name"]).toBe("");
});

test("a preview is shown only to its user", async () => {
  const review = await reviewTxn(root, "private-key");
  expect((await root.get(review.url)).text).toContain("private-key");
  expect((await (await signedIn(server.url, "bob")).get(review.url)).html).not.toContain("private-key");
});

test("revoking one's own root role must be confirmed", async () => {
  const bob = await signedIn(server.url, "bob");
  const refused = await bob.submit((await bob.get("/ui/user?name=bob")).form("/ui/user/revoke"));
  expect([refused.status, (await bob.get("/ui/users")).status]).toEqual([422, 200]);
  await bob.submit(refused.form("/ui/user/revoke"), { "own-access": "on" });
  expect((await bob.get("/ui/users")).status).toBe(403);
  await root.submit((await root.get("/ui/user?name=bob")).form("/ui/user/grant"), { role: "root" });
});

test("an ended session is no outage, and the sign-in leads back to the form with its input", async () => {
  const page = await browser.page([server.url]);
  await signIn(page, server.url, "ann");
  await visit(page, `${server.url}/ui/key/new?prefix=draft/`);
  await page.getByLabel("Key", { exact: true }).fill("draft/a");
  await page.getByLabel("Value", { exact: true }).fill("\nline\n");
  await changePassword(root, "ann", "changed");
  await page.locator("#stale").waitFor();
  expect(await page.locator("#stale").innerText()).toContain("Your session has ended.");
  let polls = 0;
  page.on("request", (request) => void (request.url().includes("/ui/live") && polls++));
  // Wait longer than the longest polling interval.
  await Bun.sleep(2_500);
  expect(polls).toBe(0);

  await clickThrough(page.locator("main button.primary"));
  await says(page, "main", "Your session has ended");
  await send(page, "Sign in", { User: "ann", Password: "wrong" });
  expect(await send(page, "Sign in", { Password: "changed" })).toContain("Your change was not saved");
  expect(await page.getByLabel("Value", { exact: true }).inputValue()).toBe("\nline\n");
  await page.goBack();
  await says(page, "h1", "Sign in");
  await page.goForward();
  await clickThrough(page.locator("main button.primary"));
  await clickThrough(page.locator("main button.primary"));
  expect(await versionOf("draft/a")).toBe(1);
  await page.goBack();
  await clickThrough(page.locator("main button.primary"));
  await says(page, "main", "Created at revision");
  await page.context().close();
});

test("after a restart, a form runs only when the user has sent it again", async () => {
  const [sent, unsent] = [await reviewTxn(root, "before"), await reviewTxn(root, "after")];
  await root.submit(sent.form("/ui/txn/run"));
  await server.kill();
  server = await startKeelson({ flags, dataDir: server.dataDir, port: server.port });
  expect((await root.submit(sent.form("/ui/txn/run"))).text).toContain("has restarted");
  expect(await versionOf("before")).toBe(1);

  expect((await root.get(unsent.url)).text).toContain("Start again from this page");
  const returned = await root.submit(unsent.form("/ui/txn/run"));
  expect([returned.text, await versionOf("after")]).toEqual([expect.stringContaining("put after"), 0]);
  await root.submit(returned.form("/ui/txn/run"));
  expect(await versionOf("after")).toBe(1);
});
