/** From an open member to users and roles, by nothing but the console in a browser. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { RestHarness } from "../rest/harness";
import { shell } from "../terminal/programs";
import { backupStatus, untilBackedUp } from "../tools/backups";
import { Etcdctl } from "../tools/etcdctl";
import { scratchDir } from "../tools/server";
import { passwordOf } from "../tools/users";
import { accessFindings, TestBrowser } from "./browser";
import { clickRefused, clickThrough, visit } from "./navigation";
import { follow, send, signIn } from "./signing-in";

let browser: TestBrowser;
const servers: RestHarness[] = [];

async function start(): Promise<string> {
  servers.push(await RestHarness.start(["--bcrypt-cost=4"]));
  return servers.at(-1)!.url;
}

beforeAll(async () => {
  browser = await TestBrowser.launch();
});
afterAll(() => Promise.all([browser.close(), ...servers.map((server) => server.stop())]));

/** Runs the script against an empty member, which must then have the same users and roles. */
async function expectScriptDoesTheSame(script: string, url: string): Promise<void> {
  const other = await start();
  const tools = await Promise.all(
    [url, other].map((one) => Etcdctl.for(one, [`--user=root:${passwordOf("root")}`])),
  );
  const env = { PASSWORD_root: passwordOf("root"), PASSWORD_alice: passwordOf("alice") };
  expect(script).not.toContain(passwordOf(""));
  expect(script).not.toContain("etcdctl --");
  expect(await shell(script.replaceAll(url, other), env)).toMatchObject({ code: 0 });
  for (const command of ["auth status", "user list", "user get alice --detail"]) {
    const [clicked, scripted] = await Promise.all(tools.map((tool) => tool.ok(command.split(" "))));
    expect(scripted).toBe(clicked!);
  }
}

test.each([true, false])("roles, users, tester, wizard and sign-in, with scripts: %p", async (scripts) => {
  const url = await start();
  const page = await browser.page([url], { scripts });
  const refused = scripts ? clickRefused : clickThrough;
  const isAccessible = async () => expect(scripts ? await accessFindings(page) : []).toEqual([]);

  await visit(page, `${url}/ui/roles`);
  await send(page, "Add role", { Name: "viewer" });
  expect(await send(page, "Grant permission", { Key: "/registry/*" })).toContain(
    'Did you mean the prefix "/registry/"?',
  );
  await send(page, "Revoke keys with prefix /registry/*");
  expect(await send(page, "Grant permission", { Key: "/registry/" })).toContain("matches no keys");
  const range = { Access: "read and write", Scope: "Range", Key: "it's $HOME" };
  expect(await send(page, "Grant permission", { ...range, "Range end": "a" }, refused)).toContain(
    "sort after the key",
  );
  expect(await send(page, "Grant permission", { "Range end": "j" })).toContain(
    "can now read and write keys from it's $HOME to j (exclusive)",
  );
  await send(page, "Grant permission", { Scope: "All keys" });
  await send(page, "Revoke all keys");
  await isAccessible();

  await follow(page, "Access");
  await follow(page, "Add user");
  const password = passwordOf("alice");
  await page.getByLabel("viewer").check();
  await isAccessible();
  expect(
    await send(page, "Add user", { Name: "alice", Password: password, "Confirm password": "slip" }, refused),
  ).toContain("passwords do not match");
  expect(await send(page, "Add user", { Password: password, "Confirm password": password })).toContain(
    "added with role viewer",
  );
  await send(page, "Revoke viewer");
  await send(page, "Grant role", { "Role to grant": "viewer" });
  await isAccessible();

  await follow(page, "Test a permission");
  expect(await send(page, "Test", { Key: "/registry/secrets/x" })).toContain(
    "Can alice read /registry/secrets/x? Yes, granted by role viewer.",
  );
  expect(await send(page, "Test", { Scope: "Prefix", Key: "/reg" })).toContain("cover only some");
  await isAccessible();

  await follow(page, "Access");
  await follow(page, "Enable authentication");
  await page.getByLabel("Every client").check();
  const root = {
    "Password for the new root user": passwordOf("root"),
    "Confirm password": passwordOf("root"),
  };
  expect(await send(page, "Enable authentication", { ...root, "Confirm password": "slip" })).toContain(
    "passwords do not match",
  );
  expect((await fetch(`${url}/api/v1/status`)).status).toBe(200);
  expect(await send(page, "Enable authentication", root)).toContain("Authentication is enabled");
  expect((await fetch(`${url}/api/v1/status`)).status).toBe(401);

  await follow(page, "Command history");
  await expectScriptDoesTheSame(await (await page.request.get(`${url}/ui/script?download`)).text(), url);

  const alice = await browser.page([url], { scripts });
  expect(await signIn(alice, url, "alice", "wrong")).toContain("Invalid user name or password");
  expect(await alice.locator("main").innerText()).not.toContain("admin token");
  await send(alice, "Sign in", { Password: password });
  await follow(page, "Overview");
  expect(await page.locator(".credentials-hint").textContent()).toContain(". For curl, add -u NAME.");
  const rootOnly = { name: /^(?:Space|Access|Add member)$/ };
  expect(await page.getByRole("link", rootOnly).count()).toBe(3);
  expect(await alice.getByRole("link", rootOnly).allInnerTexts()).toEqual([]);
  if (scripts) {
    await visit(alice, `${url}/docs#listKeys`);
    const card = alice.locator("#listKeys");
    await card.getByLabel("keysOnly").selectOption("true");
    await card.getByRole("button", { name: "Send GET" }).click();
    await card.locator(".answer", { hasText: '"status": 403' }).waitFor();
    await card.getByLabel("prefix", { exact: true }).fill("/registry/");
    await card.getByRole("button", { name: "Send GET" }).click();
    await card.locator(".answer", { hasText: "200 OK" }).waitFor();
    expect(await card.locator(".curl").innerText()).toBe(
      `curl '${url}/api/v1/keys?prefix=%2Fregistry%2F&keysOnly=true' -u 'alice'`,
    );
    await alice.fill("#user", "root");
    await alice.fill("#token", passwordOf("root"));
    await alice.keyboard.press("Tab");
    await card.locator(".curl", { hasText: "-u 'root'" }).waitFor();
    await card.getByRole("button", { name: "Send GET" }).click();
    await card.locator(".answer", { hasText: "200 OK" }).waitFor();
    // The cookie alone does not open the API.
    expect((await alice.request.get(`${url}/ui/api/v1/status`)).status()).toBe(401);
  }

  await follow(page, "Access");
  await follow(page, "Audit log");
  expect(await send(page, "Filter", { Show: "Logins", Search: "ALICE" })).toMatch(
    /OK\s+alice[^]*Rejected\s+alice/,
  );
  await isAccessible();
  await visit(page, `${url}/ui/user?name=alice`);
  await follow(page, "Delete user");
  await send(page, "Delete alice");
  await visit(alice, `${url}/ui/account`);
  expect(await alice.locator("h1").innerText()).toBe("Sign in");

  await follow(page, "Disable authentication");
  await send(page, "Disable authentication", { "Type “off” to confirm": "off" });
  await follow(page, "Enable authentication");
  await page.getByLabel("Every client").check();
  expect(await send(page, "Enable authentication", { "Root password": "forgotten" })).toContain(
    "Incorrect root password",
  );
  await send(page, "Enable authentication", { "Root password": passwordOf("root") });
  expect(await send(page, "Sign out")).toContain("member default");
  expect(browser.incidents.found).toEqual([]);
  await Promise.all([page, alice].map((one) => one.context().close()));
});

test.each([true, false])(
  "the command below a form reflects the input, and has the same effect (scripts %p)",
  async (scripts) => {
    const url = await start();
    const page = await browser.page([url], { scripts });
    const etcdctl = await Etcdctl.for(url);
    const env = {
      PASSWORD_alice: "a",
      PASSWORD_root: "r",
    };
    const open = (path: string) => visit(page, `${url}/ui${path}`);
    const state = async () => [await etcdctl.ok(["auth", "status"]), (await backupStatus(url)).destinations];
    const run = async (hasText: string | RegExp): Promise<void> => {
      const command = (await page.locator(".command code", { hasText }).textContent())!;
      expect(command).not.toContain("typed secret");
      expect(await shell(command, env)).toMatchObject({ code: 0 });
    };
    const typeAndRun = async (type: () => Promise<unknown>, hasText: string | RegExp): Promise<void> => {
      const before = await state();
      await type();
      if (scripts) await page.locator("[data-command-of] details:not([open]) summary").click();
      else await send(page, "Update command");
      await page.locator(".command code", { hasText }).waitFor();
      expect(await state()).toEqual(before);
      await run(hasText);
    };
    const role = "-it's $HOME";
    const rolePath = `/role?name=${encodeURIComponent(role)}`;
    const rights = () => etcdctl.ok(["user", "get", "alice", "--detail"]);

    await open("/roles");
    await typeAndRun(() => page.fill("#name", role), "$HOME");
    await open(rolePath);
    await page.selectOption("#access", "write");
    await typeAndRun(() => page.fill("#key", "a b/"), /write 'a b/);
    await open("/users/add");
    await page.fill("#password", "typed secret");
    await typeAndRun(() => page.fill("#name", "alice"), "alice");
    await open("/user?name=alice");
    expect(await page.textContent("main")).toContain("user passwd alice");
    await typeAndRun(() => page.selectOption("#role", role), "$HOME");
    expect(await rights()).toMatch(/-it's \$HOME\s+KV Read:\s+KV Write:\s+\[a b\/, a b0\)/);
    await open(rolePath);
    await run("revoke-permission");
    expect(await rights()).not.toContain("a b/");
    await open("/user?name=alice");
    await run("revoke-role");
    expect(await rights()).not.toContain(role);
    await open("/users/add");
    await page.fill("#name", "root");
    await typeAndRun(() => page.getByLabel("full access").check(), "grant-role");
    await open("/users/test?user=root&scope=prefix&key=-a");
    await run("can-i");
    await open("/audit?kind=change&find=-it's");
    await run("keelson audit");

    const folder = scratchDir("backups");
    await open("/backups/schedule");
    await page.selectOption("#timing", "Custom");
    await page.fill("#when", "30 2 * * *");
    await typeAndRun(() => page.fill("#to", folder), `--to ${folder}`);
    expect(await backupStatus(url)).toMatchObject({ schedule: { when: "30 2 * * *", to: [folder] } });
    await untilBackedUp(url);

    await open("/users/enable");
    await run("auth enable");
    expect(await etcdctl.ok(["--user=root:r", "auth", "status"])).toContain("Status: true");
    expect(browser.incidents.found).toEqual([]);
    await page.context().close();
  },
);

test("the manual can be searched", async () => {
  const url = await start();
  const page = await browser.page([url], { scripts: false });
  await visit(page, `${url}/ui/help`);
  expect(await send(page, "Search", { "Search the manual": "no (such* walrus" })).toContain("No results");
  await send(page, "Search", { "Search the manual": "corrupt disarm" });
  await follow(page, "Troubleshooting: CORRUPT alarm");
  expect(await page.locator(":target").innerText()).toBe("CORRUPT alarm");
});
