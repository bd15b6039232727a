/** The whole console and REST on three members with users, as each role sees them. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { actions, pages } from "../../src/console/pages";
import { Permission_Type as Type } from "../../src/proto/gen/etcd/auth_pb";
import { Auth, Cluster as Members, KV, Lease, Watch } from "../../src/proto/gen/etcd/rpc_pb";
import { operations } from "../../src/rest/operations/all";
import type { AuditEntry } from "../../src/service/audit/entry";
import type { Cluster } from "../tools/cluster";
import { GrpcClient } from "../tools/grpc-client";
import { keelsonCommand, scratchDir, Server } from "../tools/server";
import { until } from "../tools/until";
import { enableUsers, loggedIn, passwordOf } from "../tools/users";
import { TestBrowser } from "./browser";
import { reload, visit } from "./navigation";
import { follow, send, signedIn, signIn } from "./signing-in";
import { Visitor } from "./visitor";
import { startSteadyCluster } from "./steady-cluster";

const adminToken = "a-token-of-more-than-sixteen-characters";
/** In the keys and values that only root may see. It is not a word, so the manual cannot contain it. */
const secret = "classq7x";
const folder = scratchDir("console-roles");
const bytes = (text: string) => Buffer.from(text);
const basic = (user: string) => ({ authorization: `Basic ${btoa(`${user}:${passwordOf(user)}`)}` });

let cluster: Cluster;
let browser: TestBrowser;
let client: GrpcClient;
let url: string;
const asRoot = () => loggedIn(client, "root");

beforeAll(async () => {
  writeFileSync(join(folder, "token"), adminToken);
  const flags = ["--bcrypt-cost=4", `--admin-token-file=${join(folder, "token")}`];
  [cluster, browser] = await Promise.all([startSteadyCluster(flags), TestBrowser.launch()]);
  url = cluster.members[0]!.clientUrl;
  client = new GrpcClient(url);
  for (const [ID, prefix] of [
    [1n, "apps/web"],
    [2n, `vault/${secret}`],
  ] as const) {
    await client.call(Lease.method.leaseGrant, { ID, TTL: 3_600n });
    for (const value of ["one", prefix])
      await client.call(KV.method.put, { key: bytes(prefix), value: bytes(value) });
    await client.call(KV.method.put, { key: bytes(`${prefix}/lock/${ID}`), lease: ID });
  }
  await enableUsers(client, {
    reader: [Type.READ, "apps/"],
    editor: [Type.READWRITE, "apps/"],
    writer: [Type.WRITE, "apps/"],
    guest: undefined,
  });
  const watch = client.stream(Watch.method.watch, await asRoot());
  watch.send({ requestUnion: { case: "createRequest", value: { key: bytes(`vault/${secret}`) } } });
  await watch.next();
});

afterAll(async () => {
  client.close();
  await Promise.all([browser.close(), cluster.kill()]);
});

const auditFile = () => join(cluster.members[0]!.dataDir, "audit", "audit.log");
const audited = () =>
  readFileSync(auditFile(), "utf8")
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as AuditEntry);

/** Everything that a request could have changed. */
async function written(): Promise<unknown> {
  const root = await asRoot();
  const { authRevision, header } = await client.call(Auth.method.authStatus, {}, root);
  const { members } = await client.call(Members.method.memberList, {}, root);
  const { leases } = await client.call(Lease.method.leaseLeases, {}, root);
  const lists = ["snapshots", "jobs", "protected"].map(async (path) =>
    (await fetch(`${url}/api/v1/${path}`, { headers: basic("root") })).text(),
  );
  return [authRevision, header!.revision, members, leases, await Promise.all(lists)];
}

test.each([
  ["root", ["/key/edit", "/users", "/role/delete", "/audit", "/members/add"], []],
  ["editor", ["/key/edit", "/key/history"], ["/users", "/members/add"]],
  ["reader", ["/key", "/key/history"], ["/key/edit", "/key/delete", "/keys/import"]],
  ["writer", ["/account"], ["/key"]],
  ["guest", ["/members", "/account"], ["/key", "/key/edit"]],
])(
  "a crawl as %s finds no dead link, external resource or other user's key, and writes nothing",
  async (user, offered, hidden) => {
    const before = await written();
    const page = await browser.page([url]);
    await signIn(page, url, user);
    // Of links that differ by their values alone, the first one is followed. The browser loads each page once.
    const queue = new Map([["/ui/", { link: "/ui/", from: "" }]]);
    const loaded = new Set<string>();
    const visitor = await signedIn(url, user);
    const faults: string[] = [];
    for (const [kind, { link, from }] of queue) {
      const { status, html, links, headers } = await visitor.get(link);
      if (status !== 200) faults.push(`${link} on ${from}: ${status}`);
      if (user !== "root" && html.includes(secret)) faults.push(`${link} shows a key of others`);
      if (headers.has("content-disposition")) continue;
      const path = kind.split("?")[0]!.replace(/help\/.*/, "help/");
      if (!loaded.has(path)) await visit(page, url + link);
      loaded.add(path);
      for (const next of links.filter((one) => one.startsWith("/ui/")).map((one) => one.split("#")[0]!)) {
        const nextKind = next.replace(/(?<!prefix|name)=[^&]*/g, "=").replace(/[0-9a-f]{16}/g, "ID");
        if (!queue.has(nextKind)) queue.set(nextKind, { link: next, from: link });
      }
    }
    await page.context().close();
    expect([...faults, ...browser.incidents.found]).toEqual([]);
    expect([...offered, ...hidden].filter((path) => loaded.has(`/ui${path}`))).toEqual([...offered]);
    expect(await written()).toEqual(before);
  },
);

test("unlinked pages, actions and REST operations are denied too", async () => {
  const before = await written();
  const visitor = await signedIn(url, "reader");
  const form = (await visitor.get("/ui/")).form("/ui/logout");
  const faults: string[] = [];
  const check = (what: string, isForbidden: boolean, status: number, text: string): void => {
    if ((isForbidden && status !== 403) || status >= 500 || text.includes(secret))
      faults.push(`${what}: ${status}`);
  };
  for (const { path, permission } of pages) {
    const target = `/ui${path.replace(/:\w+/g, "0000000000000002")}?prefix=vault/&find=class&q=class&from=2`;
    for (const asked of [target, `/ui/live?once&page=${encodeURIComponent(target)}`]) {
      const { status, html } = await visitor.get(asked);
      check(asked, permission === "root" && asked === target, status, html);
    }
    const anonymous = await fetch(url + target, { redirect: "manual" });
    if (path !== "/login" && anonymous.status !== 303) faults.push(`${path} is open`);
  }
  for (const { path, permission } of actions.filter((action) => action.permission !== "open")) {
    const { status, html } = await visitor.submit(
      form,
      {},
      `/ui${path.replace(/:\w+/g, "0000000000000002")}`,
    );
    check(`POST ${path}`, permission === "root" || permission === "write", status, html);
  }
  for (const { method, path, rules } of operations) {
    const target = `${url}/api/v1${path.replace(/\{.*?\}/g, "0000000000000002")}`;
    if ((await fetch(target, { method })).status !== 401) faults.push(`${method} ${path} is open`);
    const answer = await fetch(target, { method, headers: basic("reader") });
    check(`${method} ${path}`, rules.permission === "root", answer.status, await answer.text());
  }
  expect(faults).toEqual([]);
  expect(await written()).toEqual(before);
});

test("a changed password ends sessions and open pages on all members", async () => {
  const visitors = await Promise.all(cluster.members.map(({ clientUrl }) => signedIn(clientUrl, "guest")));
  const live = await visitors[1]!.stream("/ui/live?page=/ui/members");
  const root = await signedIn(url, "root");
  const form = (await root.get("/ui/user?name=guest")).form("/ui/user/password");
  expect((await root.submit(form, { password: "new", repeated: "new" })).text).toContain(
    "Password changed for guest",
  );
  for (const visitor of visitors)
    await until("the session ends", async () => (await visitor.get("/ui/")).title === "Sign in");
  expect([live.status, await live.text()]).toEqual([200, expect.stringContaining("event: boot")]);
});

test("the audit log records user, address, action and result for every API, also after a restart", async () => {
  // The refusals of the tests before have used up this minute's lines.
  await cluster.members[0]!.stop();
  await cluster.members[0]!.start();
  client.close();
  client = new GrpcClient(url);
  const earlier = audited().length;
  const reader = await loggedIn(client, "reader");
  await client.unary(KV.method.put, { key: bytes("x"), value: bytes(secret) }, reader);
  await client.unary(Auth.method.authenticate, { name: "editor", password: secret });
  await client.unary(Auth.method.authenticate, { name: secret });
  await fetch(`${url}/v3/auth/user/add`, {
    method: "POST",
    body: JSON.stringify({ name: "eve", password: secret }),
  });
  await fetch(`${url}/api/v1/kv/x`, { headers: basic("reader") });
  const headers = { authorization: `Bearer ${adminToken}`, "content-type": "application/json" };
  await fetch(`${url}/api/v1/maintenance/compact`, { method: "POST", headers, body: '{"revision":"2"}' });
  const admin = await signedIn(url, "", adminToken);
  await admin.submit((await admin.get("/ui/roles")).form("/ui/roles"), { name: "<b>" });
  const entries = audited().slice(earlier);
  expect(
    entries.map(({ kind, as, user, action, detail, result }) =>
      [kind, as, user, action, detail, result].join("|"),
    ),
  ).toEqual([
    "login|user|reader|Auth/Authenticate||ok",
    'refusal|user|reader|KV/Put|key="x"|refused',
    "login|anonymous|editor|Auth/Authenticate||refused",
    "login|anonymous||Auth/Authenticate|no such user|refused",
    'refusal|anonymous||Auth/UserAdd|name="eve"|refused',
    "refusal|user|reader|GET /api/v1/kv/x||refused",
    "login|admin token|root|Admin token||ok",
    'change|admin token|root|POST /api/v1/maintenance/compact|{"revision":"2"}|started',
    "change|admin token|root|Job/compact|revision=2|ok",
    "login|admin token|root|Console sign-in||ok",
    "change|admin token|root|POST /ui/roles|Role <b> added|ok",
  ]);
  for (const { remote } of entries) expect(remote).toMatch(/^127\.0\.0\.1:\d+$/);
  expect(JSON.stringify(entries)).not.toContain(secret);
  for (const text of [adminToken, passwordOf(""), reader.metadata.token])
    expect(readFileSync(auditFile(), "utf8")).not.toContain(text);
  expect(statSync(auditFile()).mode & 0o777).toBe(0o600);
  const other = await signedIn(cluster.members[1]!.clientUrl, "root");
  let text = "";
  // The restarted member is healthy once it reaches the leader, even if it is not yet connected to the other follower.
  await until("all members respond", async () => {
    ({ text } = await other.get("/ui/audit?kind=change"));
    return !text.includes("are missing: no response");
  });
  expect(text).toMatch(/admin token Add a role Role <b> added .* name="reader" permType=READ key="apps\/"/);
  await fetch(`${url}/api/v1/kv/a/b`, { method: "DELETE" });
  const { text: all } = await other.get("/ui/audit");
  expect(all).toContain("Delete a key: a/b");
  expect(all.match(/[A-Z]+ \/(?:ui|api)\/\S*/g)).toBeNull();
  expect((await other.get("/ui/audit?find=add+a+role")).text).toContain("Role <b> added");
});

test("a dead member is replaced on one page, by its command with root's password, and open lists follow", async () => {
  const dead = cluster.members[2]!;
  await dead.kill();
  // The stopped member may have been the leader. A preview can predict the rejection only when there is a leader.
  await cluster.ready();
  const [page, list] = [await browser.page([url]), await browser.page([url])];
  for (const one of [page, list]) await signIn(one, url, "root");
  await follow(list, "Members");
  await follow(page, "Replace m3");
  await until("the leader would agree", async () => {
    await reload(page);
    return (await page.getByText("would reject").count()) === 0;
  });
  expect(
    await send(page, "Remove m3 and continue", { "New name": "m2", "Type m3 to confirm": "m3" }),
  ).toContain("named m2 already exists");
  await send(page, "Remove m3 and continue", { "New name": "m4", "Type m3 to confirm": "m3" });
  const shown = (await page.locator("#live-steps pre").innerText()).replace(
    /^keelson/,
    keelsonCommand().join(" "),
  );
  const run = (password: string): Server => {
    writeFileSync(join(folder, "root.password"), `${password}\n`);
    return new Server(
      "keelson",
      ["sh", "-c", `cd ${folder} && exec ${shown}`],
      dead.clientPort,
      folder,
      dead.logFile,
      {},
    );
  };
  const refused = run("wrong");
  expect((await refused.exit()).code).not.toBe(0);
  expect(refused.log()).toContain("invalid user ID or password");
  dead.server = run(passwordOf("root"));
  await page.getByText("m4 has caught up and was promoted. 3 of 3 voting members are reachable.").waitFor();
  await list.locator(".members tbody th", { hasText: "m4" }).waitFor();
  expect(await list.locator(".members tbody th").allInnerTexts()).toEqual(["m1", "m2", "m4"]);
  expect(dead.server.log()).not.toContain(passwordOf("root"));
  await follow(list, "m4");
  await list.getByText("is a voting member of the cluster").waitFor();
});

test("root can sign in while there is no quorum", async () => {
  await Promise.all(cluster.members.slice(1).map((member) => member.kill()));
  const { text } = await (await signedIn(url, "root")).get("/ui/audit");
  expect(text).toContain("are missing: no response");
});

test("without a quorum, a visitor without credentials learns only that no leader is reachable", async () => {
  const visitor = new Visitor(url);
  await until("the leader is lost", async () => (await visitor.get("/ui/")).text.includes("cannot reach"));
  expect((await visitor.get("/readyz")).status).toBe(503);
  for (const path of ["/ui/", "/ui/members", "/ui/doctor"]) {
    const { html } = await visitor.get(path);
    expect(html.replace(/(?:<[^>]*>)+/g, "|")).toBe(
      "|Sign in · Keelson|Skip to content|Keelson|Sign in|This member cannot reach a leader|Sign in to see what " +
        "is known and what to do.|User|Leave empty to sign in with the admin token.|Password|Sign in|",
    );
  }
  expect((await visitor.get("/ui/live?page=/ui/&once")).status).toBe(401);
});
