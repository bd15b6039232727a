/** What the command palette and the menu offer to root and to a limited user. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { places } from "../../src/console/search/places";
import { Permission_Type } from "../../src/proto/gen/etcd/auth_pb";
import { RestHarness } from "../rest/harness";
import { GrpcClient } from "../tools/grpc-client";
import { enableUsers } from "../tools/users";
import { signedIn } from "./signing-in";
import { unescaped, type Visitor } from "./visitor";

let store: RestHarness;
let root: Visitor;
let reader: Visitor;
beforeAll(async () => {
  store = await RestHarness.start(["--bcrypt-cost=4"]);
  const client = new GrpcClient(store.url);
  await enableUsers(client, { reader: [Permission_Type.READ, "apps/"] });
  client.close();
  [root, reader] = [await signedIn(store.url, "root"), await signedIn(store.url, "reader")];
});
afterAll(() => store.stop());

async function offered(visitor: Visitor, find: string) {
  const { html } = await visitor.get(`/ui/palette?find=${encodeURIComponent(find)}`);
  return Array.from(html.matchAll(/data-href="([^"]*)">([^<]*)<small>([^<]*)/g), ([, href, text, note]) => ({
    href: unescaped(href!),
    text: unescaped(text!),
    note,
  }));
}

test.each([
  ["rollback", "/ui/rollbacks"],
  ["certificate", "/ui/doctor"],
  ["alarms", "/ui/"],
  ["logs", expect.stringMatching(/^\/ui\/members\/\w{16}$/)],
  ["transfer leader", "/ui/members"],
  ["backup now", "/ui/backups"],
  ["Compact", "/ui/space/compact"],
  ["point in time", "/ui/restore?source=point"],
  ["undelete", "/ui/restore?source=deletion"],
])("%s finds its page first", async (find, href) => {
  expect((await offered(root, find))[0]?.href).toEqual(href);
});

test("every entry is found first by its name, and leads to a page", async () => {
  const faults: string[] = [];
  for (const { text, href } of places.filter(({ applies }) => applies === undefined)) {
    if ((await offered(root, text))[0]?.text !== text) faults.push(`${text} is not found`);
    if ((await root.get(href)).status !== 200) faults.push(`${href} fails`);
  }
  expect(faults).toEqual([]);
});

test("the manual is searched too", async () => {
  const hit = (await offered(reader, "RBAC")).find(({ note }) => note === "Manual")!;
  expect((await reader.get(hit.href)).title).toBe(hit.text);
});

test.each([
  ["RBAC", "Users and access control"],
  ["point-in-time", "Restore"],
  ["failover", "Members"],
  ["encryption", "Encryption at rest"],
  ["Grafana", "Monitoring"],
  ["Helm", "Helm chart"],
  ["quorum", "Members"],
  ["troubleshooting", "Troubleshooting"],
])("the first result of a search of the help for %s opens %s", async (find, title) => {
  const { html } = await reader.get(`/ui/help?find=${find}`);
  const [, href] = /<ol class="topics ranked"><li><a href="([^"]*)"/.exec(html)!;
  expect((await reader.get(href!)).title).toBe(title);
});

test("a limited user is offered only what they may use", async () => {
  const all = await offered(reader, "");
  const texts = all.map(({ text }) => text);
  expect(texts).toEqual(expect.arrayContaining(["Keys", "Moments", "Pending rollbacks"]));
  for (const text of ["Users", "Create a moment", "Edit a key", "Remove a member", "Back up now"])
    expect(texts).not.toContain(text);
  for (const { href } of all) expect([href, (await reader.get(href)).status]).toEqual([href, 200]);
  expect((await offered(reader, "remove default")).filter(({ note }) => note === "Action")).toEqual([]);
});

test("menu entries lead to the first permitted tab", async () => {
  const linksIn = async (visitor: Visitor, nav: string): Promise<string[]> => {
    const markup = new RegExp(`<nav class="${nav}".*?</nav>`, "s").exec(
      (await visitor.get("/ui/moments")).html,
    );
    return Array.from(markup?.[0].matchAll(/ href="\/ui\/(\w*)"/g) ?? [], ([, name]) => name!);
  };
  expect(await linksIn(root, "page-tabs")).toEqual(["backups", "moments"]);
  expect(await linksIn(reader, "page-tabs")).toEqual([]);
  expect((await linksIn(root, "rail")).slice(8)).toEqual([
    "space",
    "backups",
    "snapshots",
    "restore",
    "protected",
    "users",
    "help",
    "account",
  ]);
  expect((await linksIn(reader, "rail")).slice(8)).toEqual(["moments", "rollbacks", "help", "account"]);
});

test("an unknown manual page is not found", async () => {
  expect((await root.get("/ui/help/unknown")).status).toBe(404);
});
