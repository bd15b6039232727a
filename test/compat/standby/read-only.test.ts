/** A standby neither offers nor advises what it would refuse, or what would discard its history. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { scratchDir, type Server, startKeelson } from "../../tools/server";
import { until } from "../../tools/until";
import { bytes, enableAuth, put, Stage } from "../migration/support";
import { keelson, outcomeOf, patienceMs, startStandby, untilCaughtUp } from "./support";

const stage = new Stage();
const root = { name: "root", password: "secret" };
const folder = scratchDir("standby");
let [source, standby]: Server[] = [];
let leaseId = "";

function fileWith(name: string, text: string): string {
  writeFileSync(join(folder, name), text, { mode: 0o600 });
  return join(folder, name);
}

const loginTo = ({ url }: Server): string[] => [`--endpoints=${url}`, "--user=root:secret"];
const open = ({ url }: Server, path: string, login = "root:secret"): Promise<Response> =>
  fetch(url + path, { headers: { authorization: `Basic ${btoa(login)}` } });

beforeAll(async () => {
  source = await stage.own(startKeelson({ flags: ["--bcrypt-cost=4"] }));
  const client = stage.client(source.url, root);
  await client.call("roleAdd", { name: "reader" });
  await client.call("roleGrantPermission", { name: "reader", perm: { key: bytes("key") } });
  await client.call("userAdd", { name: "ann", password: "old" });
  await client.call("userGrantRole", { user: "ann", role: "reader" });
  await enableAuth(client, root.password);
  const { ID } = await client.call("leaseGrant", { TTL: 3_600n });
  leaseId = ID.toString(16).padStart(16, "0");
  await put(client, "key", "old");
  await put(client, "key", "new", ID);
  const password = `--standby-password-file=${fileWith("password", root.password)}`;
  standby = await startStandby(stage, source.url, ["--standby-user=root", password]);
  await untilCaughtUp(standby);
});
afterAll(() => stage.disposeAsync());

/** The paths of all links and forms on the pages about keys and users. */
async function offeredBy(server: Server): Promise<string[]> {
  const pages = ["/", "/keys", "/key?k=key", "/key/history?k=key", "/keys/compare?from=2", "/leases"];
  pages.push(`/leases/${leaseId}`, "/users", "/user?name=ann", "/roles", "/role?name=reader", "/palette");
  const offered = new Set<string>();
  for (const page of pages) {
    const response = await open(server, `/ui${page}`);
    expect([page, response.status]).toEqual([page, 200]);
    const markup = (await response.text()).replaceAll(/\b[\da-f]{16}\b/g, ":id");
    for (const [, path] of markup.matchAll(/(?:href|action)="\/ui([^"?#]*)/g)) offered.add(path!);
  }
  return [...offered];
}

test("the console offers the changes that a standby refuses only on the source", async () => {
  const refused = [
    "/key/new /key/edit /key/delete /key/restore /keys/delete /keys/import /keys/copy /keys/rename /keys/undo",
    "/leases/new /leases/:id/revoke /rollbacks/end",
    "/users/add /users/disable /user/grant /user/revoke /user/password /user/delete",
    "/role/grant /role/revoke /role/delete",
    "/user/grant/command /role/grant/command /roles/command",
  ].flatMap((line) => line.split(" "));
  const [onSource, onStandby] = await Promise.all([offeredBy(source!), offeredBy(standby!)]);
  expect(onSource.filter((path) => !onStandby.includes(path)).sort()).toEqual(refused.sort());
  expect(onStandby).toContainValues(["/keys/export", "/user/revoke-credentials", "/txn"]);
  for (const [page, text] of [
    ["/keys", "Delete selected"],
    ["/roles", "New role"],
    ["/role?name=reader", "New permission"],
  ]) {
    const has = async (server: Server) => (await (await open(server, `/ui${page}`)).text()).includes(text!);
    expect([text, await has(source!), await has(standby!)]).toEqual([text, true, false]);
  }
  const bookmarked = await open(standby!, "/ui/key/new");
  expect([bookmarked.status, await bookmarked.text()]).toEqual([
    409,
    expect.stringContaining("read-only standby"),
  ]);
});

test("a restore or an import is refused before it starts, so no keys are said to have been written", async () => {
  const restore = ["restore", "--to-revision=2", ...loginTo(standby!)];
  for (const flag of ["--yes", "--dry-run"])
    expect(await keelson(stage, ...restore, flag).refusal()).toEndWith("or into a new cluster");
  const file = fileWith("keys.json", '{"other":"1"}');
  expect(await keelson(stage, "import", file, "--yes", ...loginTo(standby!)).refusal()).toEndWith(
    "read-only standby, and its data may be stale. Write to the source cluster, or promote this one with keelson migrate.",
  );
});

test("a refused password gets the advice for suspended logins", async () => {
  const [client, copy] = [stage.client(source!.url, root), stage.client(standby!.url)];
  // The first change may be copied at once, but the next snapshot has to wait.
  await until(
    "password logins are suspended",
    async () => {
      await client.call("userChangePassword", { name: "ann", password: "new" });
      await Bun.sleep(500);
      return (await outcomeOf(copy.call("authenticate", { name: "ann", password: "new" }))).includes(
        "suspended",
      );
    },
    patienceMs,
  );
  expect(await (await open(standby!, "/api/v1/kv/key", "ann:new")).json()).toMatchObject({
    reason: "passwords-suspended",
    fix: expect.stringContaining("client certificate"),
  });
  const page = await fetch(`${standby!.url}/ui/login`);
  const formToken = /name="form-token" value="([^"]+)"/.exec(await page.text())![1]!;
  const signIn = await fetch(`${standby!.url}/ui/login`, {
    method: "POST",
    body: new URLSearchParams({ "form-token": formToken, user: "ann", token: "new" }),
    headers: { cookie: page.headers.get("set-cookie")!.split(";")[0]! },
  });
  expect(await signIn.text()).toMatch(/name="token"[^]*Password logins are suspended on this standby/);
});

test("doctor advises no retention for a running or a stopped standby", async () => {
  // The exit code depends on this machine's disk.
  const findings = (...flags: string[]) =>
    keelson(stage, "doctor", "-w", "json", ...flags)
      .output()
      .catch(String);
  expect(await findings(...loginTo(standby!))).toContain("A standby needs no automatic compaction");
  await standby!.stop();
  expect(await findings(`--data-dir=${standby!.dataDir}`)).toContain(
    "A standby needs no automatic compaction",
  );
});
