import { afterAll, expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { makeCertificate } from "../base/crypto/certificate";
import { runCaptured } from "./framework/test-support";
import { healthCommand } from "./health";
import { parseCommandLine } from "../config/parse";
import { findRunningServer, type RunningServer } from "./running-server";

const directory = mkdtempSync(join(tmpdir(), "keelson-health-"));
const answer =
  (body: string, status = 200) =>
  (request: Request) =>
    new Response(new URL(request.url).pathname === "/health" ? body : "", { status });
const healthy = answer(`{"health":"true","reason":""}`);
const server = Bun.serve({ port: 0, hostname: "127.0.0.1", fetch: healthy });
const socket = Bun.serve({ unix: join(directory, "k.sock"), fetch: healthy });
afterAll(async () => {
  await Promise.all([server.stop(true), socket.stop(true)]);
  rmSync(directory, { recursive: true });
});

async function check(
  argv: readonly string[],
  environment: Record<string, string> = {},
  running?: RunningServer,
): Promise<{ code: number; text: string }> {
  const { code, out, error } = await runCaptured(
    "keelson health",
    healthCommand(() => running),
    argv,
    environment,
  );
  return { code, text: error + out };
}

const address = `127.0.0.1:${server.port}`;
const listens = (host: string): string => `http://${host}:${server.port}`;

test("exits with 0 for a healthy member, with or without a URL scheme", async () => {
  expect(await check([`http://${address}`])).toEqual({ code: 0, text: `http://${address} is healthy\n` });
  expect((await check([address])).code).toBe(0);
  expect((await check(["--endpoints", `unix://${directory}/k.sock,${address}`])).code).toBe(0);
});

test.each([
  [`{"health":"false","reason":"ALARM NOSPACE"}`, 503, "ALARM NOSPACE"],
  [`{"health":"true"}`, 500, "HTTP status 500"],
  [`{}`, 200, "HTTP status 200"],
  ["<html>", 200, "is not healthy"],
])("%s with status %d exits with 1 and prints the reason", async (body, status, reason) => {
  using sick = Bun.serve({ port: 0, hostname: "127.0.0.1", fetch: answer(body, status) });
  const { code, text } = await check([`http://127.0.0.1:${sick.port}`]);
  expect(code).toBe(1);
  expect(text).toContain(reason);
});

test("exits with 1 if one of several members is unreachable, with optional JSON output", async () => {
  const { code, text } = await check(["--endpoints", `${address},127.0.0.1:1`, "-w", "json"]);
  expect(code).toBe(1);
  expect(JSON.parse(text)).toMatchObject([
    { endpoint: `http://${address}`, health: true },
    { endpoint: "http://127.0.0.1:1", health: false, reason: "connection refused" },
  ]);
});

test("a URL may follow the command's options", async () => {
  const { code, text } = await check(["-w", "json", address]);
  expect([code, JSON.parse(text)]).toEqual([
    0,
    [{ endpoint: `http://${address}`, health: true, reason: "" }],
  ]);
});

test("a password in a URL is not printed", async () => {
  const url = (host: string): string => `http://admin:s3cret@${host}`;
  for (const argv of [[url(address)], [url("127.0.0.1:1")], [`--listen-client-urls=${url(address)}`]])
    expect((await check(argv)).text).not.toContain("s3cret");
  expect((await check([url(address)])).code).toBe(0);
});

test("without a URL, the local member's listen address is used", async () => {
  const file = join(directory, "config.yaml");
  writeFileSync(file, `listen-client-urls: ${listens("127.0.0.1")}`);
  const advertised = { ETCD_ADVERTISE_CLIENT_URLS: "http://store.example:2379" };
  const variables = { ...advertised, ETCD_LISTEN_CLIENT_URLS: listens("0.0.0.0") };
  const flag = `--listen-client-urls=${listens("127.0.0.1")}`;
  for (const found of [
    check([], variables),
    check([], { KEELSON_CONFIG_FILE: file }),
    check(["--config-file", file]),
    check([flag]),
    check([], {}, { argv: ["server", flag], environment: {} }),
    check([], {}, { argv: [], environment: variables }),
    check([`--listen-client-http-urls=${listens("127.0.0.1")}`, "--listen-client-urls=http://127.0.0.1:1"]),
  ]) {
    expect(await found).toEqual({ code: 0, text: `http://${address} is healthy\n` });
  }
});

test("a TLS member is checked with its own certificate, or on a plaintext port", async () => {
  const from = new Date(Date.now() - 1000);
  const until = new Date(Date.now() + 86_400_000);
  const { certificate: cert, key } = makeCertificate({
    commonName: "m1",
    uses: ["server", "client"],
    from,
    until,
  });
  const [certFile, keyFile] = [join(directory, "m1.crt"), join(directory, "m1.key")];
  writeFileSync(certFile, cert);
  writeFileSync(keyFile, key);
  const tls = { cert, key, ca: cert, requestCert: true, rejectUnauthorized: true };
  using secure = Bun.serve({ port: 0, hostname: "127.0.0.1", fetch: healthy, tls });
  const url = `https://127.0.0.1:${secure.port}`;
  const flags = [`--cert-file=${certFile}`, `--key-file=${keyFile}`, `--trusted-ca-file=${certFile}`];
  const argv = [`--listen-client-urls=${url}`, ...flags];
  expect(await check([], {}, { argv, environment: {} })).toEqual({ code: 0, text: `${url} is healthy\n` });
  const away = ["--listen-client-urls=https://127.0.0.1:1", ...flags];
  expect((await check([...away, `--listen-metrics-urls=${listens("127.0.0.1")}`])).code).toBe(0);
});

test.each([
  [["--help"], 0, "Usage: keelson health"],
  [["http://127.0.0.1:1", "--help"], 0, "Usage: keelson health"],
  [["-help"], 0, "Usage: keelson health"],
  [["-endpoints", address, "--w", "json"], 0, `"health":true`],
  [["--endpoints", address, "h:1"], 2, `"h:1" cannot be combined with a URL`],
  [["127.0.0.1:1", "--endpoints", address], 0, "is healthy"],
  [["ftp://h"], 2, "the scheme must be http, https or unix"],
  [["h:1", "more"], 2, `"more" cannot be combined with a URL`],
  [["--name", "m1", "h:1"], 2, `unexpected argument "h:1"`],
  [["--endpoints"], 2, "flag needs an argument: --endpoints"],
  [["--write-out=xml"], 2, `"xml" is not one of text, json`],
  [["--listen-client-urls=http://127.0.0.1:0"], 2, "dynamically assigned port"],
  [["--listn-client-urls=x"], 2, "did you mean --listen-client-urls?"],
])("%j exits with code %d", async (argv, code, text) => {
  const ended = await check(argv);
  expect(ended.code).toBe(code);
  expect(ended.text).toContain(text);
});

/** A fake /proc directory with these processes. Process 1 is the parent of the others. */
function processes(
  ...programs: readonly { readonly executable: string; readonly argv: readonly string[] }[]
): string {
  const proc = mkdtempSync(join(directory, "proc-"));
  programs.forEach(({ executable, argv }, at) => {
    const own = join(proc, String(at + 1));
    mkdirSync(join(own, "task", "1"), { recursive: true });
    writeFileSync(join(own, "cmdline"), `${["keelson", ...argv].join("\0")}\0`);
    writeFileSync(join(own, "environ"), "ETCD_NAME=a=b\0PATH=/bin\0");
    symlinkSync(executable, join(own, "exe"));
  });
  writeFileSync(join(proc, "1", "task", "1", "children"), programs.map((_, at) => `${at + 2} `).join(""));
  return proc;
}

test("the running member is process 1, or the one child of it that runs this program", () => {
  const program = join(directory, "keelson");
  const other = join(directory, "init");
  for (const file of [program, other]) writeFileSync(file, "");
  const [init, member] = [
    { executable: other, argv: [] },
    { executable: program, argv: ["--name", "m1"] },
  ];
  const found = { argv: ["--name", "m1"], environment: { ETCD_NAME: "a=b", PATH: "/bin" } };
  expect(findRunningServer(program, processes(member))).toEqual(found);
  expect(findRunningServer(program, processes(init, init, member))).toEqual(found);
  expect(findRunningServer(program, processes(init, member, member))).toBeUndefined();
  expect(findRunningServer(program, processes(init))).toBeUndefined();
  expect(findRunningServer(program, join(directory, "no-proc"))).toBeUndefined();
});

test("for a member run from source, only its own flags are parsed", () => {
  const bun = join(directory, "bun");
  writeFileSync(bun, "");
  const proc = processes({ executable: bun, argv: ["--no-install", "/k/src/main.ts", "--name", "m1"] });
  expect(findRunningServer(bun, proc, "/k/src/main.ts")?.argv).toEqual(["--name", "m1"]);
});

test("KEELSON_ENDPOINTS selects the target, except next to a member, which does not warn about it", async () => {
  const environment = { KEELSON_ENDPOINTS: `unix://${directory}/k.sock` };
  expect((await check([], environment)).text).toStartWith("unix://");
  const argv = ["--listen-client-urls", listens("127.0.0.1")];
  expect((await check([], environment, { argv, environment })).text).toStartWith(`http://${address}`);
  expect(parseCommandLine([], environment)).toMatchObject({ kind: "server", warnings: [] });
});

test("a cluster secret in the environment is a client's credential, unless a member's settings come with it", async () => {
  const secretFile = join(directory, "missing.secret");
  const environment = { KEELSON_SECURE: "true", KEELSON_CLUSTER_SECRET_FILE: secretFile };
  // The file is read before the default endpoint is dialed.
  expect((await check([], environment)).text).toContain(`--cluster-secret-file ${secretFile}: ENOENT`);
  const ofMember = { KEELSON_PEERS: "127.0.0.1", KEELSON_LISTEN_METRICS_URLS: listens("127.0.0.1") };
  expect((await check([], { ...environment, ...ofMember })).text).toBe(`http://${address} is healthy\n`);
});
