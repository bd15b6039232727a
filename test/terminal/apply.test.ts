/** Runs `keelson apply` and `--apply-file` with real servers, and with the file of the manual. */
import { expect, test } from "bun:test";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Cluster } from "../tools/cluster";
import { manualBlock } from "../tools/manual";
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
  writeFileSync(join(directory, "setup.yaml"), manualBlock("apply file").replace("users:\n", withRoot));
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
    expect(await apply(["-f", "setup.yaml"])).toMatchObject({ code: 0, out: "No changes.\n" });
    expect([await put(url), await put(url, "web:s3cret-web")]).toEqual([401, 201]);

    writeFileSync(join(directory, "root.password"), "s3cret-two");
    expect(await apply(["-f", "setup.yaml"])).toMatchObject({
      code: 1,
      error: expect.stringContaining("Pass --user"),
    });
    const asRoot = ["-f", "setup.yaml", "--user=root:s3cret-one", "-w", "json"];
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
    `--apply-file=${join(directory, "setup.yaml")}`,
    "--bcrypt-cost=4",
    "--wait-cluster-ready-timeout=100ms",
  ];
  const cluster = new Cluster({ size: 3, flags, env });
  for (let count = 0; count < 3; count++) await cluster.newMember();
  cluster.founders = [...cluster.members];
  const [first, second, third] = cluster.members;
  const metricsUrl = `http://127.0.0.1:${(await freePorts(1))[0]}`;
  try {
    await Promise.all([first!.launch({ flags: [`--listen-metrics-urls=${metricsUrl}`] }), second!.launch()]);
    const hasLogged = (text: string) =>
      existsSync(first!.logFile) && readFileSync(first!.logFile, "utf8").includes(text);
    await until(
      "the reason for waiting",
      () => hasLogged("all members must have connected at least once"),
      60_000,
    );
    expect(await (await fetch(`${metricsUrl}/readyz`)).text()).toContain(
      "--apply-file has not been applied yet",
    );
    const early = put(first!.clientUrl);
    await third!.launch();
    expect(await early).toBe(401);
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
    await first!.launch();
    await until(
      "the start without a leader",
      () => hasLogged("serving clients before the setup file is applied"),
      60_000,
    );
    expect(await put(first!.clientUrl)).toBe(401);
    expect(await read("?serializable=true")).toBe("1");
    expect(hasLogged("s3cret")).toBe(false);
  } finally {
    await cluster.kill();
  }
});

test("an invalid file stops the start before any data is written", async () => {
  const directory = newSetup();
  writeFileSync(join(directory, "setup.yaml"), "users:\n  - {name: a, passwordFile: gone}");
  for (const check of [[], ["--check"]]) {
    const { code, error } = await keelson(directory, ["--apply-file=setup.yaml", ...check]);
    expect([code, error]).toEqual([
      2,
      expect.stringContaining("--apply-file: setup.yaml:2: users[0].passwordFile"),
    ]);
  }
  expect(existsSync(join(directory, "default.keelson", "log"))).toBe(false);
});
