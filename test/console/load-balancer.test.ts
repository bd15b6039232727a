/** The console of three members, behind a proxy that sends each request to the next one. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { Auth, KV } from "../../src/proto/gen/etcd/rpc_pb";
import { sessionKeyKind } from "../../src/state/auth/session-records";
import { ownerPrefixOf } from "../../src/service/relay";
import { RestHarness } from "../rest/harness";
import { GrpcClient } from "../tools/grpc-client";
import { freePorts } from "../tools/server";
import { until } from "../tools/until";
import { enableUsers, loggedIn, passwordOf } from "../tools/users";
import { pathOf, searchForm } from "./deleting";
import { TestBrowser } from "./browser";
import { signedIn, signIn } from "./signing-in";
import type { Visited, Visitor } from "./visitor";

let flags: string[][];
let members: RestHarness[];
const stopped = new Set<RestHarness>();
let proxy: Bun.Server<undefined>;
let origin: string;
let turn = 0;
/** The cookies of the last request. */
let lastCookie = "";

async function pass(request: Request): Promise<Response> {
  const running = members.filter((member) => !stopped.has(member));
  const member = running[turn++ % running.length]!;
  lastCookie = request.headers.get("cookie") ?? "";
  const { pathname, search } = new URL(request.url);
  const headers = new Headers(request.headers);
  headers.set("x-forwarded-for", "127.0.0.1");
  const body = request.method === "POST" ? await request.bytes() : null;
  const { method, signal } = request;
  return fetch(member.url + pathname + search, {
    method,
    headers,
    body,
    signal,
    redirect: "manual",
    decompress: false,
  });
}

/** The member that has the item with this id. */
const ownerOf = (id: string) => members.find(({ server }) => id.startsWith(ownerPrefixOf(server.member.id)))!;

async function asRoot(
  work: (client: GrpcClient, login: { metadata: { token: string } }) => Promise<unknown>,
) {
  const client = new GrpcClient(members[0]!.url);
  await work(client, await loggedIn(client, "root")).finally(() => client.close());
}

beforeAll(async () => {
  const urls = (await freePorts(3)).map((port) => `http://127.0.0.1:${port}`);
  flags = urls.map((url, at) => [
    `--name=m${at}`,
    `--initial-cluster=${urls.map((one, other) => `m${other}=${one}`).join(",")}`,
    `--initial-advertise-peer-urls=${url}`,
    `--listen-peer-urls=${url}`,
    "--bcrypt-cost=4",
  ]);
  members = await Promise.all(flags.map((own) => RestHarness.start(own)));
  await until("level 5", () => members.every(({ server }) => server.member.state.featureLevel >= 5));
  const client = new GrpcClient(members[0]!.url);
  await enableUsers(client, { alice: undefined, bob: undefined });
  client.close();
  await Promise.all(members.map(({ server }) => server.member.linearizable()));
  proxy = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: pass,
    error: () => new Response("", { status: 502 }),
  });
  origin = `http://127.0.0.1:${proxy.port}`;
});

afterAll(async () => {
  await proxy.stop(true);
  await Promise.all(members.filter((member) => !stopped.has(member)).map((member) => member.stop()));
});

/** Loads a page from each member. */
async function everywhere(visitor: Visitor, path: string): Promise<Visited[]> {
  return [await visitor.get(path), await visitor.get(path), await visitor.get(path)];
}

/** Sends this cookie to each member directly, and returns the HTTP status codes. */
function statusesOf(cookie: string): Promise<number[]> {
  const init = { headers: { cookie, host: new URL(origin).host }, redirect: "manual" } as const;
  return Promise.all(members.map(async ({ url }) => (await fetch(`${url}/ui/account`, init)).status));
}

test("a login is valid at every member until its user signs out, gets a new password or is deleted", async () => {
  const ends: readonly (readonly [string, (visitor: Visitor) => Promise<unknown>])[] = [
    ["alice", async (visitor) => visitor.submit((await visitor.get("/ui/account")).form("/ui/logout"))],
    [
      "alice",
      () =>
        asRoot((client, login) =>
          client.call(Auth.method.userChangePassword, { name: "alice", password: "new" }, login),
        ),
    ],
    ["bob", () => asRoot((client, login) => client.call(Auth.method.userDelete, { name: "bob" }, login))],
  ];
  for (const [user, end] of ends) {
    const visitor = await signedIn(origin, user);
    const copy = lastCookie;
    expect(await statusesOf(copy)).toEqual([200, 200, 200]);
    await end(visitor);
    expect(await statusesOf(copy)).toEqual([303, 303, 303]);
  }
});

test("notices, plans and the command history do not depend on the member", async () => {
  const root = await signedIn(origin, "root");
  for (const name of ["first", "second"]) {
    const done = await root.submit((await root.get("/ui/roles")).form("/ui/roles"), { name });
    for (const { text } of await everywhere(root, done.url)) expect(text).toContain(`Role ${name} added`);
    turn++;
  }
  for (const { text } of await everywhere(root, "/ui/script"))
    expect(text).toMatch(/role add first.*role add second/);

  const file = { name: "keys.yaml", bytes: Buffer.from("a: one\nb: two\n") };
  const plan = await root.submit((await root.get("/ui/keys/import")).form("/ui/keys/import/preview"), {
    file,
  });
  expect((await root.submit(plan.form("/ui/keys/write"), { "form-token": "wrong" })).status).toBe(403);
  const written = await root.ended(await root.submit(plan.form("/ui/keys/write")));
  expect(written.status).toBe(200);
  expect((await root.get("/ui/key?k=b")).text).toContain("two");
});

test("jobs and previews do not depend on the member, and a snapshot does not contain the session key", async () => {
  const root = await signedIn(origin, "root");
  const headers = { authorization: `Basic ${btoa(`root:${passwordOf("root")}`)}` };
  const snapshots = `${members[0]!.url}/api/v1/snapshots`;
  await fetch(snapshots, { method: "POST", headers });
  let name: string | undefined;
  await until("the snapshot is taken", async () => {
    const list = (await (await fetch(snapshots, { headers })).json()) as { snapshots: { name: string }[] };
    return (name = list.snapshots[0]?.name) !== undefined;
  });
  const bytes = await (await fetch(`${snapshots}/${name}/content`, { headers })).bytes();
  const [key] = members[0]!.server.member.state.namedRecords.list(sessionKeyKind);
  expect([key!.value, "sign-outs"].map((text) => Buffer.from(bytes).includes(text))).toEqual([false, true]);

  const upload = (await root.get("/ui/restore?source=file")).form("/ui/restore/upload");
  const opening = await root.submit(upload, { file: { name: "backup.db", bytes } });
  const owner = ownerOf(opening.url.split("/")[3]!);
  const preview = /^\/ui\/restore\/\w+/.exec(opening.url)![0];
  const listed = (await (await fetch(`${owner.url}/api/v1/jobs`, { headers })).json()) as {
    jobs: { id: string }[];
  };
  const job = `/jobs/${listed.jobs[0]!.id}`;
  await root.ended(await root.get(`/ui${job}`));
  for (const path of [`/ui${job}`, `/ui/live?once&page=/ui${job}`])
    for (const { html } of await everywhere(root, path)) expect(html).toContain('data-state="done"');
  for (const { status, text } of await everywhere(root, preview))
    expect([status, text]).toEqual([200, expect.stringContaining("backup.db")]);

  const alice = await signedIn(origin, "alice", "new");
  for (const path of [preview, `/ui${job}`])
    for (const { status } of await everywhere(alice, path)) expect(status).toBe(403);
  const other = members.find((member) => member !== owner)!;
  expect(await (await fetch(`${other.url}/api/v1${job}`, { headers })).text()).toContain(
    `started on member ${owner.server.name}`,
  );
});

test("an undelete, and the form of a failed search, do not depend on the member", async () => {
  const root = await signedIn(origin, "root");
  await asRoot(async (client, login) => {
    await client.call(KV.method.put, { key: Buffer.from("gone"), value: Buffer.from("back again") }, login);
    await client.call(KV.method.deleteRange, { key: Buffer.from("gone") }, login);
  });
  const form = searchForm(await root.get("/ui/restore?source=deletion"));
  const search = async (name: string) => {
    const { links } = await root.ended(await root.submit(form, { kind: "key", name, since: "7d" }));
    return everywhere(
      root,
      links.find((link) => link.includes("/undelete?"))!,
    );
  };
  for (const failed of await search("never"))
    expect(Object.fromEntries(failed.form("/ui/restore/find").fields)).toMatchObject({
      name: "never",
      since: "7d",
    });
  for (const [at, preview] of (await search("gone")).entries()) {
    turn = at;
    const { text } = await root.ended(await root.submit(preview.form(pathOf(preview))));
    expect(text).toContain(at === 0 ? "1 key recreated" : "0 keys recreated");
  }
  expect((await root.get("/ui/key?k=gone")).text).toContain("back again");
});

test("a page does not reload when its updates come from another member", async () => {
  const browser = await TestBrowser.launch();
  try {
    const page = await browser.page([origin], { scripts: true });
    await signIn(page, origin, "root");
    // The stream goes to another member than the page.
    await page.route("**/ui/live*", async (route) => {
      const own = (await page.locator("html").getAttribute("data-boot"))!.split("-")[0];
      turn = members.findIndex(({ server }) => server.member.id.toString(16) !== own);
      await route.continue();
    });
    await page.goto(`${origin}/ui/members`);
    let loads = 0;
    page.on("load", () => loads++);
    for (const key of ["x", "y"]) {
      const before = await page.locator("#live-strip-revision").innerText();
      await fetch(`${origin}/api/v1/kv/${key}`, {
        method: "PUT",
        body: "1",
        headers: { authorization: `Basic ${btoa(`root:${passwordOf("root")}`)}` },
      });
      await until(
        "the update arrives",
        async () => (await page.locator("#live-strip-revision").innerText()) !== before,
      );
    }
    expect(loads).toBe(0);
  } finally {
    await browser.close();
  }
});

test("a form that is sent to each member runs once, and its preview can be reloaded at each", async () => {
  const root = await signedIn(origin, "root");
  const review = await root.submit((await root.get("/ui/txn")).form("/ui/txn"), { "success-0-key": "once" });
  for (const _ of members) expect((await root.get(review.url)).title).toBe("Run the transaction?");
  const results = await Promise.all(members.map(() => root.submit(review.form("/ui/txn/run"))));
  expect(new Set(results.map(({ url }) => url)).size).toBe(1);
  await asRoot(async (client, login) => {
    const { kvs } = await client.call(KV.method.range, { key: Buffer.from("once") }, login);
    expect(kvs[0]!.version).toBe(1n);
  });
});

test("a session survives the restart of a member; what was lost with that member is reported", async () => {
  const root = await signedIn(origin, "root");
  const done = await root.submit((await root.get("/ui/roles")).form("/ui/roles"), { name: "third" });
  const actor = ownerOf(done.url.split("done=")[1]!);
  const job = `/ui/jobs/${actor.server.member.id.toString(16).padStart(16, "0")}-a-1`;
  stopped.add(actor);
  await actor.stop();
  await until("the others notice", () =>
    members.every(
      (one) => one === actor || one.server.member.newestLevelOf(actor.server.member.id) === undefined,
    ),
  );
  expect((await root.get(done.url)).text).toContain("The result of the last action is not available");
  expect((await root.get(job)).text).toContain(
    `started on member ${actor.server.name}, which is unreachable`,
  );
  expect((await root.get("/ui/script")).text).toContain(
    `may be incomplete: no response from ${actor.server.name}`,
  );

  const at = members.indexOf(actor);
  members[at] = await RestHarness.start(flags[at], actor.directory);
  expect(await statusesOf(lastCookie)).toEqual([200, 200, 200]);
});
