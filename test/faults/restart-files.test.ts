/** Files that only the next start would miss are deleted or replaced while members run. */
import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import * as fs from "node:fs";
import { join } from "node:path";
import { TestCa } from "../../src/transport/tls/test-support";
import { startCluster } from "../tools/cluster";
import { untilCondition } from "../tools/conditions";
import { freePorts, keelsonCommand, scratchDir, startKeelson } from "../tools/server";
import { until } from "../tools/until";

const name = "restart-files";
const newKey = (): string => randomBytes(32).toHex();

function empty(directory: string): void {
  for (const file of fs.readdirSync(directory)) fs.rmSync(join(directory, file), { recursive: true });
}

async function status(url: string, ...flags: string[]) {
  const child = Bun.spawn([...keelsonCommand(), "status", `--endpoints=${url}`, ...flags], {
    stderr: "ignore",
  });
  return { out: (await child.stdout.text()).replaceAll(/\s+/g, " "), code: await child.exited };
}

function isAcknowledged(url: string, key: string, withinMs = 20_000): Promise<boolean> {
  const request = { method: "PUT", body: "1", signal: AbortSignal.timeout(withinMs) };
  return fetch(`${url}/api/v1/kv/${key}`, request).then(
    ({ ok }) => ok,
    () => false,
  );
}

test("members whose directories were emptied are reported and store no writes, and the last one is not safe to stop", async () => {
  const cluster = await startCluster({ size: 3 });
  try {
    const intact = await cluster.leader();
    const url = intact.clientUrl;
    const safeToStop = () => status(url, `--safe-to-stop=${intact.name}`);
    await until("the member is safe to stop", async () => (await safeToStop()).code === 0);
    const emptied = cluster.members.filter((member) => member !== intact);
    empty(emptied[0]!.dataDir);
    await until("the idle member is not in sync", async () => (await status(url)).out.includes("Stalled"));
    expect((await status(url)).out).not.toContain("waiting for an fsync");
    const stopEmptied = () => status(url, `--safe-to-stop=${emptied[0]!.name}`);
    await until("it can be stopped to replace it", async () => (await stopEmptied()).code === 0);
    empty(emptied[1]!.dataDir);
    // If a member is slow to check its files, the answer is "unknown".
    expect(await safeToStop()).not.toMatchObject({ code: 0 });
    for (const member of emptied) await untilCondition(url, name, `failed: ${member.dataDir}`);
    expect(await safeToStop()).toMatchObject({ code: 1, out: expect.stringContaining("restart") });
    const { out } = await status(url);
    expect(out).toContain("was deleted or replaced");
    expect(out).not.toContain("Healthy");
    expect(await isAcknowledged(url, "lost", 1_000)).toBe(false);
    for (const member of emptied) expect(await member.stop()).toMatchObject({ signal: null });
  } finally {
    await cluster.kill();
  }
});

test("a member that stops leaves an emptied directory empty, as kubeadm join requires after a reset", async () => {
  const server = await startKeelson();
  try {
    empty(server.dataDir);
    await server.stop();
    expect(fs.readdirSync(server.dataDir)).toEqual([]);
  } finally {
    await server.kill();
  }
});

test("a member waits for its database to come back, replaces a deleted log, and loses no write", async () => {
  const dataDir = scratchDir("restart-files");
  let server = await startKeelson({ dataDir });
  try {
    const [url, folder] = [server.url, join(dataDir, "state-1")];
    expect(await isAcknowledged(url, "before")).toBe(true);
    fs.renameSync(folder, `${folder}-away`);
    fs.cpSync(`${folder}-away`, folder, { recursive: true });
    await untilCondition(url, name, "state.db was deleted or replaced");
    expect(await isAcknowledged(url, "meanwhile", 300)).toBe(false);
    expect(await (await fetch(`${url}/api/v1/kv/before`)).text()).toBe("1");
    fs.rmSync(folder, { recursive: true });
    fs.renameSync(`${folder}-away`, folder);
    for (const file of fs.readdirSync(join(dataDir, "log"))) fs.rmSync(join(dataDir, "log", file));
    await untilCondition(url, name, "verified", {}, 30_000);
    expect(await isAcknowledged(url, "after")).toBe(true);
    fs.rmSync(join(folder, "state.db-wal"));
    await untilCondition(url, name, "state.db-wal was deleted");
    await server.kill();
    server = await startKeelson({ dataDir });
    for (const key of ["before", "after"])
      expect(await (await fetch(`${server.url}/api/v1/kv/${key}`)).text()).toBe("1");
  } finally {
    await server.kill();
  }
});

test("the files that the settings name are checked afresh, and an atomic update of their volume is no alarm", async () => {
  const volume = scratchDir("volume");
  const file = (base: string): string => join(volume, "..data", base);
  const [port, peerPort] = await freePorts(2);
  const { certFile, keyFile } = new TestCa(volume, "ca").issue("peer");
  const contents: Record<string, string | undefined> = {
    master: newKey(),
    old: newKey(),
    jwt: newKey(),
    cert: fs.readFileSync(certFile, "utf8"),
    key: fs.readFileSync(keyFile, "utf8"),
    password: newKey(),
    setup: "users: [{name: root, passwordFile: password}]",
    config: JSON.stringify({
      name: "m1",
      "data-dir": scratchDir("data"),
      "listen-client-urls": `http://127.0.0.1:${port}`,
      "listen-peer-urls": `https://127.0.0.1:${peerPort}`,
      "peer-transport-security": { "cert-file": file("cert"), "key-file": file("key") },
      "encryption-key-file": file("master"),
      "encryption-old-key-file": file("old"),
      "auth-token": `jwt,sign-method=HS256,priv-key=${file("jwt")}`,
      "apply-file": file("setup"),
      "bcrypt-cost": 4,
    }),
  };
  let version = 0;
  const update = (changes: typeof contents): void => {
    const folder = join(volume, `${++version}`);
    fs.mkdirSync(folder);
    for (const [base, text] of Object.entries({ ...contents, ...changes }))
      if (text !== undefined) fs.writeFileSync(join(folder, base), text);
    fs.symlinkSync(folder, join(volume, "next"));
    fs.renameSync(join(volume, "next"), join(volume, "..data"));
    fs.rmSync(join(volume, `${version - 1}`), { recursive: true, force: true });
  };
  update({});
  const server = await startKeelson({ port: port!, flags: [`--config-file=${file("config")}`] });
  const expectAfter = async (changes: typeof contents, text: string): Promise<void> => {
    update(changes);
    await fetch(`${server.url}/api/v1/members/m1/safe-to-stop`);
    await untilCondition(server.url, name, text);
  };
  try {
    for (let round = 0; round < 5; round++) await expectAfter({}, "verified");
    expect(server.log()).not.toContain("unable to restart");
    await expectAfter({ master: undefined }, "failed: A restart could not use the master key file");
    await expectAfter({ master: newKey() }, "failed: No master key file contains");
    await expectAfter({ master: newKey(), old: contents["master"] }, "verified");
    await expectAfter({ old: undefined }, "no longer required");
    await expectAfter({ key: "" }, "peer TLS files");
    await expectAfter({ jwt: "" }, "token signing key");
    await expectAfter({ config: "name: [" }, "configuration file");
    await expectAfter({ password: undefined }, "users[0].passwordFile: no such file");
    await untilCondition(server.url, "setup-file", "is missing or invalid");
    expect((await fetch(`${server.url}/readyz`)).status).toBe(200);
    await expectAfter({ setup: "users: [{name: root, passwordEnv: OF_THE_NEXT_PROCESS}]" }, "verified");
    await untilCondition(server.url, "setup-file", "has changed since this member started");
  } finally {
    await server.kill();
  }
});
