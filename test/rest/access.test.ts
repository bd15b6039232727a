/** Users, roles, the permission test and the audit log, through REST and through their commands. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import type { AuditPageJson } from "../../src/rest/operations/access/audit";
import { keelsonCommand } from "../tools/server";
import { at, RestHarness } from "./harness";

let server: RestHarness;
const passwords: Record<string, string> = { root: "secret-of-root", "a/lice": "secret-öf-alice" };
const [alice, root, rootRole] = ["/users/a%2Flice", "/users/root", "/roles/root"];
let isEnabled = false;

async function send(method: string, path: string, body?: unknown, user = "root") {
  const authorization = `Basic ${Buffer.from(`${user}:${passwords[user]}`).toBase64()}`;
  const response = await fetch(`${server.url}/api/v1${path}`, {
    method,
    headers: { "content-type": "application/json", ...(isEnabled && { authorization }) },
    body: body === undefined ? null : JSON.stringify(body),
  });
  const text = await response.text();
  expect(text).not.toMatch(/\$2[aby]\$|JDJ[hi5]J|secret-/);
  return { status: response.status, json: text === "" ? undefined : (JSON.parse(text) as unknown) };
}

async function ok(method: string, path: string, body?: unknown, user?: string): Promise<unknown> {
  const { status, json } = await send(method, path, body, user);
  expect([path, status < 300 || json]).toEqual([path, true]);
  return json;
}

async function keelson(...words: string[]) {
  const child = Bun.spawn([...keelsonCommand(), ...words], {
    env: { ETCDCTL_ENDPOINTS: server.url, ETCDCTL_USER: "root", ETCDCTL_PASSWORD: passwords["root"] },
    stderr: "pipe",
  });
  const [code, out, error] = await Promise.all([child.exited, child.stdout.text(), child.stderr.text()]);
  return { code, out, error };
}

beforeAll(async () => {
  server = await RestHarness.start(["--bcrypt-cost=4"]);
  await ok("PUT", "/kv/apps/x", 1);
  await ok("POST", "/roles", { name: "editors" });
  await ok("POST", "/roles/editors/permissions", { access: "readwrite", prefix: "apps/" });
  await ok("POST", "/users", { name: "a/lice", password: passwords["a/lice"], roles: ["editors"] });
  await ok("POST", "/users", { name: "robot", noPassword: true });
  expect((await send("POST", "/auth/enable")).json).toMatchObject({ status: 409, outcome: "not-applied" });
  await ok("POST", "/users", { name: "root", password: passwords["root"], roles: ["root"] });
  await ok("POST", "/auth/enable");
  isEnabled = true;
});
afterAll(() => server.stop());

test("users and roles are listed and enforced", async () => {
  expect(await ok("GET", "/users")).toEqual({
    users: [
      { name: "a/lice", roles: ["editors"], hasPassword: true },
      { name: "robot", roles: [], hasPassword: false },
      { name: "root", roles: ["root"], hasPassword: true },
    ],
  });
  const builtIn = { name: "root", permissions: [{ access: "readwrite", prefix: "" }] };
  const editors = { name: "editors", permissions: [{ access: "readwrite", prefix: "apps/" }] };
  expect(await ok("GET", "/roles")).toEqual({ roles: [editors, builtIn] });
  expect(await ok("GET", rootRole)).toEqual(builtIn);
  await ok("PUT", "/kv/apps/y", 1, "a/lice");
  await ok("DELETE", `${alice}/roles/editors`);
  expect((await send("PUT", "/kv/apps/y", 1, "a/lice")).status).toBe(403);
  await ok("PUT", `${alice}/roles/editors`);
});

test("users without the root role can read only themselves, and change nothing", async () => {
  const asAlice = (method: string, path: string, body?: unknown) => send(method, path, body, "a/lice");
  expect((await asAlice("GET", "/auth")).json).toMatchObject({ enabled: true, user: "a/lice" });
  expect(at((await asAlice("GET", alice)).json, "permissions", 0, "role")).toBe("editors");
  expect((await asAlice("GET", "/roles/editors")).status).toBe(200);
  expect((await asAlice("GET", `${alice}/access?key=apps/x`)).json).toMatchObject({ allowed: true });
  const hashes = spyOn(Bun.password, "hash");
  for (const [method, path, body] of [
    ["GET", root],
    ["GET", "/users/unknown"],
    ["GET", rootRole],
    ["GET", "/users/robot/access?key=a"],
    ["PUT", `${alice}/roles/root`],
    ["PUT", `${alice}/password`, { password: "other" }],
    ["POST", "/users", { name: "eve", password: "other" }],
    ["POST", "/roles/editors/permissions", { access: "read", prefix: "" }],
  ] as const)
    expect([path, (await asAlice(method, path, body)).status]).toEqual([path, 403]);
  expect(hashes).not.toHaveBeenCalled();
  hashes.mockRestore();
});

test("every form of permission is returned as it was granted, and can be revoked in that form", async () => {
  await ok("POST", "/roles", { name: "forms" });
  const forms = [{ key: "k" }, { prefix: "" }, { prefix64: "_wE" }, { from: "f" }, { from: "a", to: "c" }];
  for (const keys of forms) {
    const permission = { access: "write", ...keys };
    expect(await ok("POST", "/roles/forms/permissions", permission)).toMatchObject({ permission });
    expect(await ok("GET", "/roles/forms")).toEqual({ name: "forms", permissions: [permission] });
    const query = Object.entries(keys).map((pair) => pair.join("="));
    await ok("DELETE", `/roles/forms/permissions?${query.join("&")}`);
  }
  await ok("DELETE", "/roles/forms");
});

test("bad input is explained and changes nothing", async () => {
  const before = await ok("GET", "/auth");
  for (const [method, path, body, status, detail] of [
    ["POST", "/users", { name: "b" }, 400, '"password" or "noPassword"'],
    ["POST", "/users", { name: "b", password: "p", noPassword: true }, 400, "exactly one"],
    ["POST", "/users", { name: "b:c", password: "p" }, 400, "/name: The name must not contain a colon"],
    ["POST", "/users", { name: "b\n", password: "p" }, 400, "control"],
    [
      "POST",
      "/users",
      { name: "b", password: "é".repeat(37) },
      400,
      "/password: The password must not exceed 72",
    ],
    ["POST", "/users", { name: "b", password: "p", roles: ["editors", "x"] }, 404, 'Role "x" not found'],
    ["POST", "/users", { name: "robot", password: "p" }, 409, 'User "robot" already exists'],
    ["PUT", "/users/robot/password", { password: "p" }, 409, "client certificate"],
    ["PUT", "/users/robot/password", "secret-in-the-wrong-place", 400, "Expected object"],
    ["PUT", "/users/x/password", { password: "p" }, 404, 'User "x" not found'],
    ["DELETE", root, undefined, 409, "while authentication is enabled"],
    ["DELETE", "/users/robot/roles/editors", undefined, 404, "does not have the role"],
    ["POST", "/roles", { name: ".." }, 400, "/name"],
    ["POST", "/roles/editors/permissions", { access: "read" }, 400, "exactly one of key"],
    ["POST", "/roles/editors/permissions", { access: "read", from: "b", to: "a" }, 400, "range is empty"],
    ["POST", `${rootRole}/permissions`, { access: "read", key: "a" }, 409, "built in"],
    ["DELETE", "/roles/editors/permissions?key=apps/", undefined, 404, "exactly these keys"],
  ] as const) {
    expect([path, (await send(method, path, body)).json]).toMatchObject([
      path,
      { status, detail: expect.stringContaining(detail), outcome: "not-applied" },
    ]);
  }
  expect(await ok("GET", "/auth")).toEqual(before);
});

test("a prefix that ends in a star or matches no keys is granted with a warning", async () => {
  await ok("POST", "/roles", { name: "hinted" });
  const warning = async (keys: object) =>
    at(await ok("POST", "/roles/hinted/permissions", { access: "read", ...keys }), "warning");
  expect(await warning({ prefix: "apps/*" })).toContain('Did you mean the prefix "apps/"?');
  expect(await warning({ key: "*" })).toContain("Did you mean all keys?");
  expect(await warning({ prefix: "none/" })).toContain("matches no keys");
  expect(await warning({ prefix: "apps/" })).toBe("undefined");
  expect(await warning({ key: "none" })).toBe("undefined");
  expect(
    await keelson("ctl", "role", "grant-permission", "hinted", "read", "none/", "--prefix"),
  ).toMatchObject({
    code: 0,
    out: "Role hinted updated\n",
    error: expect.stringContaining('Warning: The prefix "none/" currently matches no keys.'),
  });
});

test("the permission test and auth can-i agree", async () => {
  for (const [query, words, allowed, reason] of [
    ["access=write&prefix=apps/a", ["write", "apps/a", "--prefix"], true, "yes (granted by role editors)"],
    ["from=a&to=b", ["read", "a", "b"], false, "no (only some of these keys"],
  ] as const) {
    expect(await ok("GET", `${alice}/access?${query}`)).toEqual({
      allowed,
      roles: allowed ? ["editors"] : [],
      permissions: [{ role: "editors", access: "readwrite", prefix: "apps/" }],
    });
    expect(await keelson("ctl", "auth", "can-i", "--as", "a/lice", ...words)).toEqual({
      code: allowed ? 0 : 1,
      out: expect.stringContaining(reason),
      error: "",
    });
  }
  const own = await keelson("ctl", "auth", "can-i", "write", "x", "-w", "json");
  expect(JSON.parse(own.out)).toEqual({ user: "root", access: "write", allowed: true, roles: ["root"] });
});

test("root can change its own password, which invalidates the old one", async () => {
  await ok("PUT", `${root}/password`, { password: "secret-new" });
  expect((await send("GET", "/auth")).status).toBe(401);
  passwords["root"] = "secret-new";
  await ok("GET", "/auth");
});

test("the audit log has changes and rejections without passwords, filtered and in pages", async () => {
  const read = async (query: string) => (await ok("GET", `/audit?${query}`)) as AuditPageJson;
  await ok("POST", "/users", { name: "audited", password: "secret-audited", roles: ["editors"] });
  expect((await read("search=AUDITED&kind=change&user=root&since=1+h+ago")).entries).toMatchObject([
    { action: "POST /api/v1/users", detail: '{"name":"audited","roles":["editors"]}', result: "ok" },
  ]);
  await send("DELETE", "/users/audited", undefined, "a/lice");
  expect((await read("user=a/lice&result=refused&search=audited")).entries).toMatchObject([
    { kind: "refusal" },
  ]);
  expect(await read("before=1+h+ago")).toEqual({ entries: [], unreachable: [] });
  expect((await read("since=2999-01-01")).entries).toEqual([]);
  expect((await send("GET", "/audit?since=soon")).status).toBe(400);

  for (let i = 0; i < 110; i++) await ok("PUT", "/users/audited/roles/editors");
  const paged: AuditPageJson["entries"] = [];
  for (let before: string | undefined = "2999-01-01"; before !== undefined;) {
    const page = await read(`search=audited/roles&limit=30&before=${before}`);
    paged.push(...page.entries);
    before = page.before;
  }
  expect(paged).toHaveLength(110);
  const listed = await keelson(
    "audit",
    "--find",
    "audited/roles",
    "--since",
    "1 h ago",
    "--limit=105",
    "-w",
    "json",
  );
  expect(JSON.parse(listed.out)).toMatchObject({ entries: paged.slice(0, 105), more: true });
  const table = await keelson("audit", "--for-user", "a/lice", "--find", "audited");
  expect(table.out).toMatch(
    /^TIME .*\n.* UTC +refused +a\/lice .* DELETE \/api\/v1\/users\/audited \(.*permission denied\)\n$/,
  );
  // `send` checks that these entries contain no password, even of a request with a malformed body.
  await send("PUT", "/users/audited/password", ["secret-in-an-array"]);
  expect((await read("search=audited/password")).entries).toMatchObject([{ detail: "" }]);
  await read("search=password");
});

test("a password in an invalid request does not reach the audit log", async () => {
  const headers = {
    "content-type": "application/json",
    authorization: `Basic ${btoa(`root:${passwords["root"]}`)}`,
  };
  const requests = [
    ["PUT", "/users/robot/password", "hunter2"],
    ["POST", "/users", '{"name":"bob","password":hunter2}'],
    ["POST", "/users", '{"name":"bob:hunter2"}'],
    ["POST", "/import", '{"db/password": hunter2}'],
    ["PUT", "/backups/schedule", '{"when":"daily","to":["s3://id:a/hunter2@bucket"]}'],
    ["POST", "/backups/verify?destination=s3://id:hunter2@bucket", null],
    ["POST", "/backups/previews?destination=s3%3A%2F%2Fid%3Ahunter2%40bucket", null],
    ["POST", "/roles?passwordOfBob=hunter2", "{}"],
  ] as const;
  for (const [method, path, body] of requests)
    expect((await fetch(`${server.url}/api/v1${path}`, { method, headers, body })).status).toBe(400);
  const { entries } = (await ok("GET", "/audit?kind=change&result=refused")) as AuditPageJson;
  expect(entries.map(({ action }) => action)).toContainValues(
    requests.map(([method, path]) => `${method} /api/v1${path.split("?")[0]}`),
  );
  expect(JSON.stringify(entries)).not.toContain("hunter2");
});
