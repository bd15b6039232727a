/** Runs `keelson apply` and `--apply-file` with real servers, and with the file of the manual. */
import { expect, test } from "bun:test";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fixtureLogin } from "../fixtures/exchange";
import { FolderCluster } from "../fixtures/folder-cluster";
import { applyFlag } from "../fixtures/scenarios/replaced-password";
import { Cluster } from "../tools/cluster";
import { manualBlock } from "../tools/manual";
import { untilCondition } from "../tools/conditions";
import { RestoreClient } from "../tools/restores";
import { freePorts, keelsonCommand, scratchDir, startKeelson } from "../tools/server";
import { until } from "../tools/until";

const env = { WEB_PASSWORD: "s3cret-web" };

const applyOutput = `+ role "web"
    + permission: read key "motd"
    + permission: readwrite prefix "web/"
+ role "root"
+ user "root"
    + role: root
+ user "web"
    + role: web
+ protected prefix "web/"
~ authentication
    ~ state: disabled -> enabled
Applied 6 changes.
`;

function newSetup(): string {
  const directory = scratchDir("apply");
  const withRoot = "authentication: true\nusers:\n  - { name: root, passwordFile: root.password }\n";
  writeFileSync(join(directory, "apply.yaml"), manualBlock("apply file").replace("users:\n", withRoot));
  writeFileSync(join(directory, "root.password"), "s3cret-one\r\n");
  return directory;
}

async function keelson(cwd: string, words: readonly string[], input = "") {
  const child = Bun.spawn([...keelsonCommand(), ...words], {
    cwd,
    env: { ...process.env, ...env },
    stdin: Buffer.from(input),
    stderr: "pipe",
  });
  const [out, error, code] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  expect(out + error).not.toContain("s3cret");
  return { out, error, code };
}

const asRootHeaders = { authorization: `Basic ${btoa("root:s3cret-one")}` };

/** The HTTP status of a write. */
async function put(url: string, login?: string): Promise<number> {
  const headers = login === undefined ? {} : { authorization: `Basic ${btoa(login)}` };
  return (await fetch(`${url}/api/v1/kv/web/a`, { method: "PUT", body: "1", headers })).status;
}

test("the command secures a server, can be repeated, and changes its own password", async () => {
  const directory = newSetup();
  const auditFile = join(directory, "audit.log");
  const server = await startKeelson({ flags: ["--bcrypt-cost=4", `--audit-log=${auditFile}`] });
  const url = `http://127.0.0.1:${server.port}`;
  const apply = (more: readonly string[], input?: string) =>
    keelson(directory, ["apply", `--endpoints=${url}`, ...more], input);
  try {
    const [dryRun, real] = manualBlock("apply commands")
      .split("\n")
      .map((line) => line.split(" ").slice(2));
    expect((await apply(dryRun!)).out).toEndWith("Dry run: 6 changes not applied.\n");
    expect(await apply(real!)).toEqual({ code: 0, out: applyOutput, error: "" });
    expect(await apply(["-f", "apply.yaml"])).toMatchObject({ code: 0, out: "No changes.\n" });
    expect([await put(url), await put(url, "web:s3cret-web")]).toEqual([401, 201]);

    writeFileSync(join(directory, "root.password"), "s3cret-two");
    expect(await apply(["-f", "apply.yaml"])).toMatchObject({
      code: 1,
      error: expect.stringContaining("Pass --user"),
    });
    const asRoot = ["-f", "apply.yaml", "--user=root:s3cret-one", "-w", "json"];
    const password = { action: "update", kind: "user", name: "root", details: [{ field: "password" }] };
    expect(JSON.parse((await apply(asRoot)).out)).toEqual({
      dryRun: false,
      changes: [password],
      unlisted: [],
    });
    expect(JSON.parse((await apply(asRoot)).out).changes).toEqual([]);

    const fromInput = ["-f", "-", "--user=root:s3cret-two"];
    expect((await apply(fromInput, "users: []")).out).toContain('(use --prune to delete): user "web"');
    const unusable = await apply(
      [...fromInput, "--prune"],
      `users: []\nbackup: {schedule: 1h, to: [${auditFile}/below]}`,
    );
    expect(unusable).toMatchObject({ code: 1, error: expect.stringContaining("backup.to: ") });
    expect(await apply(fromInput, "\nuser: []")).toMatchObject({
      code: 2,
      error: expect.stringContaining("stdin:2: "),
    });
    const backups = join(directory, "backups");
    expect(
      (await apply([...fromInput, "--prune"], `users: []\nbackup: {schedule: 1h, to: [${backups}]}`)).out,
    ).toContain('- user "web"');
    await until(
      "the first backup",
      async () => (await Array.fromAsync(new Bun.Glob("**/*.json").scan(backups))).length > 0,
    );
  } finally {
    await server.stop();
  }
  const logs = readFileSync(auditFile, "utf8") + readFileSync(server.logFile, "utf8");
  expect(logs).toMatch(/"user":"root".*"action":"Apply","detail":"delete user/);
  expect(logs).not.toContain("s3cret");
});

test("a new cluster answers no client before its file is applied, and restarts without a leader", async () => {
  const directory = newSetup();
  const flags = [
    `--apply-file=${join(directory, "apply.yaml")}`,
    "--bcrypt-cost=4",
    "--wait-cluster-ready-timeout=100ms",
  ];
  const cluster = new Cluster({ size: 3, flags, env });
  for (let count = 0; count < 3; count++) await cluster.newMember();
  cluster.founders = [...cluster.members];
  const [first, second, third] = cluster.members;
  const metricsUrl = `http://127.0.0.1:${(await freePorts(1))[0]}`;
  try {
    await first!.launch({ flags: [`--listen-metrics-urls=${metricsUrl}`] });
    const hasLogged = (text: string) =>
      existsSync(first!.logFile) && readFileSync(first!.logFile, "utf8").includes(text);
    const readiness = () => fetch(`${metricsUrl}/readyz`).then((response) => response.text(), String);
    await until(
      "the reason for waiting",
      async () => (await readiness()).includes("--apply-file has not been applied yet"),
      60_000,
    );
    const early = put(first!.clientUrl);
    await second!.launch();
    expect(await early).toBe(401);
    await third!.launch();
    await cluster.ready();
    expect(await put(third!.clientUrl, "web:s3cret-web")).toBe(201);
    const headers = { authorization: `Basic ${btoa("web:s3cret-web")}` };
    const read = async (query: string) =>
      (await fetch(`${first!.clientUrl}/api/v1/kv/web/a${query}`, { headers })).text();
    // A linearizable read ensures that the first member has applied the write before it loses its leader.
    expect(await read("")).toBe("1");
    await cluster.stop();
    expect(hasLogged("s3cret")).toBe(false);
    rmSync(first!.logFile);
    await (await first!.launch()).ready(60_000, "serving");
    expect(await put(first!.clientUrl)).toBe(401);
    expect(await read("?serializable=true")).toBe("1");
    expect(hasLogged("s3cret")).toBe(false);
  } finally {
    await cluster.kill();
  }
});

test("an invalid file stops the start before any data is written", async () => {
  const directory = newSetup();
  writeFileSync(join(directory, "apply.yaml"), "users:\n  - {name: a, passwordFile: gone}");
  for (const check of [[], ["--check"]]) {
    const { code, error } = await keelson(directory, ["--apply-file=apply.yaml", ...check]);
    expect([code, error]).toEqual([
      2,
      expect.stringContaining("--apply-file: apply.yaml:2: users[0].passwordFile"),
    ]);
  }
  expect(existsSync(join(directory, "default.keelson", "log"))).toBe(false);
});

test("a password that was replaced under 0.4.0 stays replaced after the upgrade and an edit", async () => {
  await using cluster = FolderCluster.unpack("scenarios/replaced-password");
  const upgraded = await cluster.start("m1", [applyFlag]);
  await untilCondition(upgraded.url, "setup-access", "verified", fixtureLogin("root"));
  await upgraded.stop();
  cluster.write("apply.yaml", `${cluster.read("apply.yaml")}\nissuers: []`);
  const server = await cluster.start("m1", [applyFlag]);
  await untilCondition(server.url, "setup-file", 'the password of user "web"', fixtureLogin("root"));
  expect(server.log()).toContain("applied the setup file");
  for (const [password, status] of [
    ["web-password", 401],
    ["replaced", 200],
  ] as const) {
    const client = new RestoreClient(server.url, { authorization: `Basic ${btoa(`web:${password}`)}` });
    expect((await client.send("GET", "/members")).status).toBe(status);
  }
});

/** Starts a member with an issuer whose rule grants root, and restarts it after `edit` has changed the file. */
async function restartedAfter(edit: (issuers: string) => string, hasFlag = true) {
  const directory = newSetup();
  const path = join(directory, "apply.yaml");
  const base = readFileSync(path, "utf8");
  const url = `http://127.0.0.1:${(await freePorts(1))[0]}`;
  const issuers = `\nissuers: [{name: corp, url: "${url}", audience: a, rules: [{group: admins, user: root}]}]`;
  const options = {
    dataDir: join(directory, "data"),
    flags: [`--apply-file=${path}`, "--bcrypt-cost=4"],
    env,
  };
  writeFileSync(path, base + issuers);
  const first = await startKeelson(options);
  const login = [`--endpoints=${first.url}`, "--user=root:s3cret-one"];
  expect((await keelson(directory, ["ctl", "snapshot", "save", "before.db", ...login])).code).toBe(0);
  await first.stop();
  writeFileSync(path, base + edit(issuers));
  const server = await startKeelson({ ...options, flags: options.flags.slice(hasFlag ? 0 : 1) });
  const asRoot = async (words: readonly string[], input?: string): Promise<string> => {
    const { out } = await keelson(
      directory,
      [...words, `--endpoints=${server.url}`, "--user=root:s3cret-one"],
      input,
    );
    return out.replaceAll(/\s+/g, " ");
  };
  return {
    directory,
    url: server.url,
    asRoot,
    [Symbol.asyncDispose]: async () => void (await server.kill()),
  };
}

test("a file that cannot be applied is reported everywhere, but fails no probe", async () => {
  await using member = await restartedAfter((issuers) => issuers.replace("user: root", "user: wbe"));
  for (const command of ["status", "doctor"])
    expect(await member.asRoot([command])).toContain(
      'is not applied: issuer "corp": user "wbe" does not exist',
    );
  const headers = { authorization: `Basic ${btoa("web:s3cret-web")}` };
  const page = (path: string) => fetch(member.url + path, { headers });
  expect(await (await page("/metrics")).text()).toContain(
    'keelson_condition{name="setup-file",state="failed"} 1',
  );
  expect(await (await page("/api/v1/overview")).text()).not.toContain("wbe");
  for (const probe of ["/livez", "/readyz", "/health"]) expect((await page(probe)).status).toBe(200);
  const { error } = await keelson(member.directory, ["--apply-file=apply.yaml", "--check"]);
  expect(error).toContain('user "wbe" is not in "users"');
});

test("an issuer that was deleted from the file is removed", async () => {
  await using member = await restartedAfter(() => "");
  await untilCondition(member.url, "setup-access", "verified", asRootHeaders);
  expect(await member.asRoot(["apply", "--prune", "--dry-run", "-f", "-"], "issuers: []")).toContain(
    "No changes.",
  );
});

test.each([
  ["rule", (issuers) => issuers.replace("admins", "others"), /differs from the setup file: issuer "corp"/],
  ["issuer", () => "", /still in effect: issuer "corp".*echo 'issuers: \[\]' \| keelson apply --prune -f -/],
] as [string, (issuers: string) => string, RegExp][])(
  "a removed %s that a restore brings back is reported",
  async (what, edit, report) => {
    await using member = await restartedAfter(edit);
    const isReported = async (command = "status") => report.test(await member.asRoot([command]));
    expect(await isReported()).toBe(false);
    const api = new RestoreClient(member.url, asRootHeaders);
    const preview = await api.open(Bun.file(join(member.directory, "before.db")));
    await api.run(`${preview}/restore`, { withUsers: true });
    await until("it is reported", isReported);
    expect(await isReported("doctor")).toBe(true);
    if (what === "issuer") await member.asRoot(["apply", "--prune", "-f", "-"], "issuers: []");
    else await member.asRoot(["apply", "-f", "apply.yaml"]);
    await until("the report ends", async () => !(await isReported()));
  },
);

test("the status names a role whose edit is not applied after a revocation, until keelson apply", async () => {
  const directory = newSetup();
  const path = join(directory, "apply.yaml");
  const write = (...prefixes: string[]) => {
    const permissions = prefixes.map((prefix) => ({ prefix, access: "read" }));
    writeFileSync(path, JSON.stringify({ roles: [{ name: "web", permissions }] }));
  };
  const options = { dataDir: join(directory, "data"), flags: [`--apply-file=${path}`] };
  write("a/", "b/");
  let server = await startKeelson(options);
  const run = (...words: string[]) => keelson(directory, [...words, `--endpoints=${server.url}`]);
  const granted = async () => (await run("ctl", "role", "get", "web")).out.match(/(?<=prefix )\w\//g);
  const restartWith = async (...prefixes: string[]) => {
    await server.stop();
    write(...prefixes);
    server = await startKeelson(options);
  };
  try {
    await untilCondition(server.url, "setup-access", "verified");
    await run("ctl", "role", "revoke-permission", "web", "b/", "--prefix");
    await restartWith("a/", "b/", "c/");
    await untilCondition(
      server.url,
      "setup-file",
      'failed: The cluster differs from the setup file: role "web"',
    );
    expect(await granted()).toEqual(["a/"]);
    expect(await run("apply", "-f", path)).toMatchObject({ code: 0, error: "" });
    await untilCondition(server.url, "setup-file", "verified");
    await restartWith("a/", "d/");
    await untilCondition(server.url, "setup-file", "verified");
    expect(await granted()).toEqual(["a/", "d/"]);
  } finally {
    await server.kill();
  }
});

test("without the flag, what the file granted is listed until keelson apply lists it", async () => {
  await using member = await restartedAfter((issuers) => issuers, false);
  expect(await member.asRoot(["doctor"])).toMatch(/--apply-file is not set, .* in effect: issuer "corp"/);
  await member.asRoot(["apply", "-f", "apply.yaml"]);
  expect(await member.asRoot(["doctor"])).not.toContain("still in effect");
});
