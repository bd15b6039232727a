/** A setting that is meant to protect something does so, or stops the start. */
import { afterEach, expect, test } from "bun:test";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import {
  freePorts,
  keelsonCommand,
  keelsonFlags,
  scratchDir,
  type Server,
  startKeelson,
} from "../tools/server";

type Variables = Readonly<Record<string, string>>;

const cwd = scratchDir("unprotected");
const [port = 0, peerPort = 0] = await freePorts(2);
const url = `http://127.0.0.1:${port}`;
const open = [`--listen-client-urls=http://0.0.0.0:${port}`, `--advertise-client-urls=${url}`];
const password = { ETCD_ROOT_PASSWORD: "the-password-of-root" };
const passwordRefusal = "ETCD_ROOT_PASSWORD does not enable authentication, so anyone";

let server: Server | undefined;
afterEach(() => server?.stop());

function written(name: string, content: string): string {
  writeFileSync(join(cwd, name), content);
  return join(cwd, name);
}

/** A member that is not refused is stopped by the timeout. */
function run(flags: readonly string[], env: Variables): { code: number | null; error: string } {
  const options = { cwd, env: { ...process.env, ...env }, timeout: 10_000 };
  const { exitCode, stderr } = Bun.spawnSync([...keelsonCommand(), ...flags], options);
  return { code: exitCode, error: stderr.toString() };
}

function expectRefused(dataDir: string, flags: readonly string[], env: Variables, text: string): void {
  for (const mode of [["--check"], []]) {
    const result = run([...mode, ...keelsonFlags(dataDir, port, peerPort), ...flags], env);
    expect(result).toEqual({ code: 2, error: expect.stringContaining(text) });
    expect(result.error).not.toContain(password.ETCD_ROOT_PASSWORD);
  }
}

const refusedDir = join(cwd, "refused");
const config = {
  "data-dir": refusedDir,
  "listen-client-urls": url,
  "listen-peer-urls": `http://127.0.0.1:${peerPort}`,
};
const configFile = `--config-file=${written("config.json", JSON.stringify(config))}`;

test.each<[string, readonly string[], Variables]>([
  ["--client-cert-auth: requires client TLS", ["--client-cert-auth"], {}],
  [
    "requires --trusted-ca-file",
    [`--listen-client-urls=https://127.0.0.1:${port}`, "--cert-file=c", "--key-file=k", "--client-cert-auth"],
    {},
  ],
  ["set KEELSON_ENCRYPTION_KEY_FILE instead", [], { KEELSON_ENCRYPTION_KEYFILE: "master.key" }],
  ["set client-cert-auth in that file", [configFile, "--client-cert-auth"], {}],
  [passwordRefusal, open, password],
])("the start and --check say %j, and write nothing", (text, flags, env) => {
  expectRefused(refusedDir, flags, env, text);
  expect(existsSync(refusedDir)).toBe(false);
});

test("ETCD_ROOT_PASSWORD is accepted on loopback, and under the scripts that enable authentication with it", () => {
  const check = ["--check", ...keelsonFlags(refusedDir, port, peerPort)];
  expect(run(check, password).code).toBe(0);
  expect(run([...check, ...open], { ...password, ETCD_DAEMON_USER: "etcd" }).code).toBe(0);
});

test("a member with data and ETCD_ROOT_PASSWORD serves other machines only with authentication", async () => {
  const dataDir = join(cwd, "data");
  await (await startKeelson({ dataDir, port })).stop();
  expectRefused(dataDir, open, password, passwordRefusal);

  const passwordFile = written("root.password", password.ETCD_ROOT_PASSWORD);
  const setup = written(
    "setup.json",
    JSON.stringify({ users: [{ name: "root", passwordFile }], authentication: true }),
  );
  for (const flags of [[...open, `--apply-file=${setup}`], open]) {
    expect(run(["--check", ...keelsonFlags(dataDir, port, peerPort), ...flags], password).code).toBe(0);
    server = await startKeelson({ dataDir, port, flags, env: password });
    const response = await fetch(`${url}/v3/kv/range`, { method: "POST", body: '{"key":"YQ=="}' });
    expect(await response.text()).toContain("user name is empty");
    await server.stop();
  }
});

test("a managed member with ETCD_ROOT_PASSWORD exits if its cluster has no authentication", () => {
  const flags = [`--data-dir=${join(cwd, "managed")}`, `--peers=127.0.0.1:${peerPort}`, ...open];
  expect(run(flags, password)).toEqual({ code: 2, error: expect.stringContaining(passwordRefusal) });
});

test("with an empty --cors and --host-whitelist, another website cannot write", async () => {
  server = await startKeelson({ port, flags: ["--cors=", "--host-whitelist="] });
  const put = async (headers: Variables): Promise<number> =>
    (await fetch(`${url}/v3/kv/put`, { method: "POST", body: '{"key":"YQ=="}', headers })).status;
  expect(await put({ origin: "https://other.example" })).toBe(403);
  expect(await put({ host: "other.example", origin: "http://other.example" })).toBe(421);
  expect(await put({})).toBe(200);
});
