/** The npm package: packed, installed into an empty folder, started with npx, and nothing else. */
import { expect, test } from "bun:test";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { deploymentFiles, deploymentKinds } from "../../src/deploy/files";
import { Etcdctl } from "../tools/etcdctl";
import { repositoryDir, runToEnd } from "../tools/install";
import { freePorts, scratchDir } from "../tools/server";

/** Whoever installs it has none of the variables that npm sets for its own scripts. */
const env = Object.fromEntries(
  Object.entries(process.env).filter(([name]) => !/^(npm|KEELSON|ETCD)_|^INIT_CWD$/i.test(name)),
) as Record<string, string>;

function npm(folder: string, ...args: string[]): string {
  // With -u, so that nothing of this process' environment is left over.
  const unset = Object.keys(process.env).filter((name) => !(name in env));
  const clean = ["env", ...unset.flatMap((name) => ["-u", name])];
  return runToEnd([...clean, "npm", ...args, "--no-audit", "--no-fund", "--loglevel=error"], { cwd: folder });
}

test("a package without an installed Bun prints a one-line error", () => {
  const folder = scratchDir("no-bun");
  cpSync(join(repositoryDir, "bin"), join(folder, "bin"), { recursive: true });
  writeFileSync(join(folder, "package.json"), '{"type":"module"}');
  const { status, stderr } = spawnSync("node", ["bin/keelson.js"], { cwd: folder, encoding: "utf8" });
  expect(stderr).toMatch(/^keelson: cannot find the Bun runtime for this platform [^\n]*\n$/);
  expect(status).toBe(1);
});

test("after npm pack and npm install, npx keelson serves curl and etcdctl", async () => {
  const folder = scratchDir("package");
  npm(repositoryDir, "pack", "--pack-destination", folder);
  const installed = join(folder, "empty");
  mkdirSync(installed);
  // Install scripts may be off; what lies where it is started is neither run nor read.
  const { version } = JSON.parse(readFileSync(join(repositoryDir, "package.json"), "utf8")) as {
    version: string;
  };
  npm(installed, "install", "--ignore-scripts", "--prefer-offline", join(folder, `keelson-${version}.tgz`));
  writeFileSync(join(installed, "bunfig.toml"), 'preload = ["./x.js"]\n');
  writeFileSync(join(installed, "x.js"), 'console.error("ran what lies here");\n');
  writeFileSync(join(installed, ".env"), "ETCD_NAME=from-a-file\n");

  for (const kind of deploymentKinds) {
    runToEnd(["npx", "keelson", "init", kind, kind], { cwd: installed });
    for (const [path, text] of deploymentFiles(kind, undefined, join(installed, kind)))
      expect(readFileSync(join(installed, kind, path), "utf8")).toBe(text);
  }

  const [port = 0, peerPort = 0] = await freePorts(2);
  const url = `http://127.0.0.1:${port}`;
  const peerUrl = `http://127.0.0.1:${peerPort}`;
  const flags = [
    `--listen-client-urls=${url}`,
    `--advertise-client-urls=${url}`,
    `--listen-peer-urls=${peerUrl}`,
  ];
  const child = spawn("npx", ["keelson", ...flags], {
    cwd: installed,
    env,
    stdio: ["ignore", "pipe", "pipe"],
  });
  let log = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream.on("data", (chunk: Buffer) => (log += chunk.toString()));
  }
  const closed = once(child, "close");
  try {
    for (let waits = 0; waits < 1_000 && child.exitCode === null; waits++) {
      if (log.includes("ready to serve client requests")) break;
      await Bun.sleep(30);
    }
    expect(log).toContain('"name":"default"');
    expect(log).not.toContain("ran what lies here");
    expect(runToEnd(["curl", "-s", `${url}/health`])).toContain('"health":"true"');
    const etcdctl = await Etcdctl.for(url);
    expect((await etcdctl.run(["put", "greeting", "hello"])).stdout).toBe("OK\n");
  } finally {
    child.kill("SIGTERM");
  }
  // Its output closes when the last process that has it is gone: npm's shell does not pass the signal on.
  await closed;
  expect(log).toContain('"msg":"stopped"');
});
