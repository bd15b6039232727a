/** The executable with a file as somebody saved it: it serves what stands there, and its health check finds it. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { freePorts, keelsonCommand, scratchDir, type Server, startKeelson } from "../tools/server";

const directory = scratchDir("settings");
const file = join(directory, "keelson.yml");
let server: Server;

beforeAll(async () => {
  const [port = 0, peerPort = 0] = await freePorts(2);
  const lines = [
    "# Saved by an editor on Windows, for an etcd of long ago",
    "name: 1.10",
    `data-dir: ${join(directory, "data")}`,
    `listen-client-urls: http://127.0.0.1:${port}`,
    `listen-peer-urls: http://127.0.0.1:${peerPort}`,
    "enable-v2: no",
    "proxy: 'off'",
  ];
  writeFileSync(file, `\ufeff${lines.join("\r\n")}\r\n`);
  server = await startKeelson({ port, flags: ["--config-file", file] });
});
afterAll(() => server.stop(3_000));

async function run(argv: readonly string[], environment: Readonly<Record<string, string>>) {
  const child = Bun.spawn([...keelsonCommand(), ...argv], {
    cwd: directory,
    env: { PATH: process.env["PATH"] ?? "", ...environment },
    stdout: "pipe",
    stderr: "pipe",
  });
  const [out, error] = await Promise.all([
    new Response(child.stdout).text(),
    new Response(child.stderr).text(),
  ]);
  return { code: await child.exited, out, error };
}

test("the member uses the name exactly as written in the file", async () => {
  const answer = await fetch(`${server.url}/v3/cluster/member/list`, { method: "POST", body: "{}" });
  expect(await answer.json()).toMatchObject({ members: [{ name: "1.10" }] });
  expect(server.log()).toContain("enable-v2 in");
});

test("health uses the address from the file, and bypasses the proxy", async () => {
  const environment = { ETCD_CONFIG_FILE: file, http_proxy: "http://127.0.0.1:9" };
  expect(await run(["health"], environment)).toEqual({
    code: 0,
    out: `${server.url} is healthy\n`,
    error: "",
  });
});

test("--check shows the same file, and creates nothing", async () => {
  const { code, out } = await run(["--check", "-w=json", `--wal-dir=${directory}/wal`], {
    ETCD_DATA_DIR: "new",
  });
  expect([code, existsSync(join(directory, "new")), existsSync(join(directory, "wal"))]).toEqual([
    0,
    false,
    false,
  ]);
  const { settings } = JSON.parse(out) as { settings: unknown[] };
  expect(settings).toContainEqual({ name: "data-dir", value: "new", from: "ETCD_DATA_DIR" });
});
