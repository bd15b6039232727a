/** Each cause of a refused login has its own advice, in REST, in commands and on the sign-in page. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { enableAuth, Stage } from "../compat/migration/support";
import { keelsonCommand, scratchDir, type Server, startKeelson } from "../tools/server";

const stage = new Stage();
const folder = scratchDir("logins");
const staleToken = "a-token-that-is-no-longer-valid";
let [withUsers, withToken]: Server[] = [];

function fileWith(name: string, text: string): string {
  writeFileSync(join(folder, name), text, { mode: 0o600 });
  return join(folder, name);
}

beforeAll(async () => {
  const tokenFlag = `--admin-token-file=${fileWith("token", "a-token-of-more-than-sixteen-characters")}`;
  withToken = await stage.own(startKeelson({ flags: [tokenFlag] }));
  withUsers = await stage.own(startKeelson({ flags: ["--bcrypt-cost=4"] }));
  const client = stage.client(withUsers.url);
  await client.call("userAdd", { name: "app", options: { noPassword: true } });
  await client.call("userAdd", { name: "ann", password: "right" });
  await enableAuth(client, "secret");
});
afterAll(() => stage.disposeAsync());

const basic = (login: string): string => `Basic ${btoa(login)}`;
async function failureOf({ url }: Pick<Server, "url">, ...words: string[]): Promise<string> {
  const command = stage.start([...keelsonCommand(), ...words, `--endpoints=${url}`]);
  await expect(command.output()).rejects.toThrow("ended with");
  return command.said();
}

test.each([
  ["no-credentials", undefined, "Send a user name and password"],
  ["wrong-password", basic("ann:wrong"), "current password"],
  ["no-password", basic("app:any"), "client certificate"],
  ["invalid-token", `Bearer ${staleToken}`, "Get a new token"],
  ["admin-token", basic("root:secret"), "authentication is disabled"],
])("REST advises on %s", async (reason, authorization, fix) => {
  const { url } = reason === "admin-token" ? withToken! : withUsers!;
  const response = await fetch(`${url}/api/v1/members`, { headers: authorization ? { authorization } : {} });
  expect(await response.json()).toMatchObject({ status: 401, reason, fix: expect.stringContaining(fix) });
});

test.each([
  ["status", []],
  ["backup", ["list"]],
  ["snapshot", ["save", join(folder, "saved.db")]],
  ["apply", ["-f", fileWith("setup.yaml", "roles: []\n")]],
])("%s advises on the cause", async (name, rest) => {
  const words = [name, ...rest];
  const failures = await Promise.all([
    failureOf(withUsers!, ...words, "--user=app:any"),
    failureOf(withUsers!, ...words, `--token-file=${fileWith("stale", staleToken)}`),
    failureOf(withToken!, ...words, "--user=root:secret"),
  ]);
  expect(failures).toEqual([
    expect.stringContaining("This user has no password. Pass the user's certificate"),
    expect.stringContaining("has expired. Put the current admin token"),
    expect.stringContaining("--user does not work while authentication is disabled"),
  ]);
});

test("a command does not advise a login to a member that serves only local clients", async () => {
  const { url } = await stage.own(startKeelson());
  const proxy = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: (request) => fetch(url + new URL(request.url).pathname, { headers: { via: "1.1 proxy" } }),
  });
  stage.defer(() => proxy.stop(true));
  expect(await failureOf({ url: proxy.url.origin }, "status")).toEndWith(
    "start the member with --admin-token-file.\n",
  );
});

test("ctl and the sign-in page tell a user without a password to use a certificate", async () => {
  const { url } = withUsers!;
  const get = stage.start([...keelsonCommand(), "ctl", "get", "a", "--user=app:any", `--endpoints=${url}`]);
  await get.says("pass the user's certificate");
  const page = await fetch(`${url}/ui/login`);
  const formToken = /name="form-token" value="([^"]+)"/.exec(await page.text())![1]!;
  const signIn = await fetch(`${url}/ui/login`, {
    method: "POST",
    body: new URLSearchParams({ "form-token": formToken, user: "app", token: "any" }),
    headers: { cookie: page.headers.get("set-cookie")!.split(";")[0]! },
  });
  expect([signIn.status, await signIn.text()]).toEqual([401, expect.stringContaining("client certificate")]);
});
