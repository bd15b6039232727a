import { afterAll, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { keelsonVersion } from "../../base/version";
import { deploymentKinds } from "../../deploy/files";
import { runCaptured } from "../framework/test-support";
import type { FileResult } from "./directory";
import { initCommand } from "./init";

const scratch = fs.mkdtempSync(join(tmpdir(), "keelson-init-"));
afterAll(() => fs.rmSync(scratch, { recursive: true }));

const newPath = (): string => join(fs.mkdtempSync(join(scratch, "d")), "out");
const run = (...words: string[]) => runCaptured("keelson init", initCommand, words);
const textOf = (...path: string[]): string => fs.readFileSync(join(...path), "utf8");
const modeOf = (...path: string[]): string => (fs.statSync(join(...path)).mode & 0o777).toString(8);

/** Returns the status of each file that is not "unchanged". */
async function init(...words: string[]): Promise<Record<string, string>> {
  const { code, out, error } = await run(...words, "-w", "json");
  expect([code, error]).toEqual([0, ""]);
  const { files } = JSON.parse(out) as { files: FileResult[] };
  const changed = files.filter(({ status }) => status !== "unchanged");
  return Object.fromEntries(changed.map(({ path, status }) => [path, status]));
}

function snapshotOf(directory: string): [path: string, inode: number, text: string][] {
  return [...new Bun.Glob("**").scanSync({ cwd: directory, dot: true })]
    .sort()
    .map((path) => [path, fs.statSync(join(directory, path)).ino, textOf(directory, path)]);
}

test.each([...deploymentKinds])("%s: a second run changes nothing", async (kind) => {
  const directory = newPath();
  expect(new Set(Object.values(await init(kind, directory)))).toEqual(new Set(["created"]));
  const before = snapshotOf(directory);
  expect(await init(kind, directory)).toEqual({});
  expect(snapshotOf(directory)).toEqual(before);
  expect((await run(kind, directory)).out).toContain("\nNext steps:\n1. ");
});

test("edited files and links are kept, and deleted files are recreated", async () => {
  const directory = newPath();
  await init("monitoring", directory);
  fs.writeFileSync(join(directory, "alerts.yaml"), "mine");
  fs.rmSync(join(directory, "dashboard.json"));
  fs.rmSync(join(directory, "prometheus.yml"));
  fs.symlinkSync("elsewhere", join(directory, "prometheus.yml"));
  const kept = { "alerts.yaml": "kept", "prometheus.yml": "kept" };
  expect(await init("monitoring", directory)).toEqual({ ...kept, "dashboard.json": "created" });
  expect(await init("monitoring", directory)).toEqual(kept);
  fs.rmSync(join(directory, ".keelson-init.json"));
  expect(await init("monitoring", directory)).toEqual(kept);
  expect(textOf(directory, "alerts.yaml")).toBe("mine");
  expect(fs.existsSync(join(directory, "elsewhere"))).toBe(false);
});

test("an earlier release's files are updated unless they were edited, and none is deleted", async () => {
  const directory = newPath();
  fs.mkdirSync(directory);
  const names = ["alerts.yaml", "dashboard.json", "gone.yaml"];
  const files = Object.fromEntries(names.map((name) => [name, Bun.SHA256.hash("old", "hex")]));
  fs.writeFileSync(join(directory, ".keelson-init.json"), JSON.stringify({ kind: "monitoring", files }));
  for (const name of names)
    fs.writeFileSync(join(directory, name), name === "alerts.yaml" ? "edited" : "old");
  expect(await init("monitoring", directory)).toEqual({
    "alerts.yaml": "kept",
    "dashboard.json": "updated",
    "gone.yaml": "obsolete",
    "prometheus.yml": "created",
  });
  expect(names.map((name) => textOf(directory, name)[0])).toEqual(["e", "{", "o"]);
});

test("--console-url changes the links of all alerts, and is remembered", async () => {
  const directory = newPath();
  await init("monitoring", directory);
  const updated = await init("monitoring", directory, "--console-url=https://kv.example.com/");
  expect(updated).toEqual({ "alerts.yaml": "updated" });
  expect(await init("monitoring", directory)).toEqual({});
  const links = textOf(directory, "alerts.yaml").match(/(?<=runbook_url: )[^#]*/g);
  expect(new Set(links)).toEqual(new Set(["https://kv.example.com/ui/help/alerts"]));
});

test.each([0o000, 0o077])(
  "compose: only the owner and containers can read secrets, umask %d",
  async (umask) => {
    const directory = newPath();
    const previous = process.umask(umask);
    const { out } = await run("compose", directory).finally(() => process.umask(previous));
    const modes = {
      secrets: "700",
      "secrets/certs/ca.key": "600",
      "secrets/certs/peer-ca.key": "600",
      "secrets/certs/keelson-3": "755",
      "secrets/certs/keelson-3/peer.key": "644",
      "secrets/shared": "755",
      "secrets/shared/root-password": "644",
      monitoring: "755",
      "apply.yaml": "644",
    };
    expect(Object.keys(modes).map((path) => modeOf(directory, path))).toEqual(Object.values(modes));
    const secrets = ["shared/root-password", "shared/cluster-secret", "grafana/admin-password"].map((path) =>
      textOf(directory, "secrets", path).trim(),
    );
    expect(new Set(secrets).size).toBe(3);
    expect(secrets.filter((secret) => secret.length < 32 || out.includes(secret))).toEqual([]);
    expect(textOf(directory, "secrets/.gitignore")).toBe("*\n");
    expect(textOf(directory, "compose.yaml")).toContain(`keelson:${keelsonVersion}}`);
  },
);

test("compose: a second run replaces only missing secrets, and fixes the modes", async () => {
  const directory = newPath();
  await init("compose", directory);
  const ca = textOf(directory, "secrets/certs/ca.crt");
  fs.rmSync(join(directory, "secrets/certs/keelson-2"), { recursive: true });
  fs.writeFileSync(join(directory, "secrets/shared/app-password"), "mine", { mode: 0o600 });
  fs.chmodSync(join(directory, "secrets"), 0o755);
  expect(await init("compose", directory)).toEqual({ "secrets/certs/keelson-2/": "created" });
  expect(textOf(directory, "secrets/certs/keelson-2/ca.crt")).toBe(ca);
  expect([modeOf(directory, "secrets"), modeOf(directory, "secrets/shared/app-password")]).toEqual([
    "700",
    "644",
  ]);
});

test.each([
  ["systemd", "keelson.env", "secrets/ca.crt"],
  ["local", "m1.yaml", "secrets/certs/ca.crt"],
] as const)(
  "%s: a new directory uses --secure, and an existing one keeps its certificates",
  async (kind, file, ca) => {
    const usesSecure = (directory: string) =>
      /^(?:secure: |KEELSON_SECURE=)true$/m.test(textOf(directory, file));
    const fresh = newPath();
    await init(kind, fresh);
    expect(usesSecure(fresh)).toBe(true);
    expect(textOf(fresh, file)).not.toMatch(/certs.dir/i);
    fs.rmSync(join(fresh, ".keelson-init.json"));
    expect(await init(kind, fresh)).toEqual({});
    fs.appendFileSync(join(fresh, "secrets/cluster-secret"), `${randomBytes(32).toHex()}\n`);
    expect(await init(kind, fresh)).toEqual({ [ca]: "updated" });

    const existing = newPath();
    fs.mkdirSync(existing);
    fs.writeFileSync(join(existing, file), "old");
    const files = { [file]: Bun.SHA256.hash("old", "hex") };
    fs.writeFileSync(join(existing, ".keelson-init.json"), JSON.stringify({ kind, files }));
    expect(await init(kind, existing)).toMatchObject({ [file]: "updated" });
    expect(usesSecure(existing)).toBe(false);
    expect(textOf(existing, file)).toMatch(/certs.dir/i);
    fs.rmSync(join(existing, ".keelson-init.json"));
    expect(await init(kind, existing)).toEqual({});
  },
);

test("kubeadm: the script is executable, and names its release", async () => {
  const directory = newPath();
  expect(await init("kubeadm", directory)).toEqual({ "migrate.sh": "created" });
  expect(modeOf(directory, "migrate.sh")).toBe("755");
  expect(textOf(directory, "migrate.sh")).toContain(`Written by Keelson ${keelsonVersion}.`);
});

test("the next steps quote the directory for a shell", async () => {
  const parent = newPath();
  expect((await run("compose", `${parent}/it's $x`)).out).toContain(`cd '${parent}/it'\\''s $x' && `);
});

test("bad input is refused, and nothing is written", async () => {
  const [unused, used, damaged] = [newPath(), newPath(), newPath()];
  await init("systemd", used);
  fs.mkdirSync(damaged);
  fs.writeFileSync(join(damaged, ".keelson-init.json"), "null");
  const before = [used, damaged].map(snapshotOf);
  for (const [words, code, message] of [
    [["swarm", unused], 2, "is not one of helm, compose, systemd, local, monitoring, kubeadm"],
    [["local", join(unused, "a,b")], 2, "contains a comma"],
    [["compose"], 2, "missing argument <directory>"],
    [["compose", ""], 2, "the directory name is empty"],
    [["compose", used], 2, 'was created by "keelson init systemd"'],
    [["compose", join(used, "keelson.env")], 2, "is not a directory"],
    [["compose", damaged], 1, ".keelson-init.json is not valid"],
    [["monitoring", unused, "--console-url=https://a/{{.}}"], 2, "--console-url: expected a URL"],
    [["systemd", unused, "--console-url=https://a"], 2, "systemd has no alert rules"],
    [["kubeadm", unused, "--console-url=https://a"], 2, "kubeadm has no alert rules"],
  ] as const) {
    expect(await run(...words)).toEqual({ code, out: "", error: expect.stringContaining(message) });
  }
  expect(fs.existsSync(unused)).toBe(false);
  expect([used, damaged].map(snapshotOf)).toEqual(before);
});
