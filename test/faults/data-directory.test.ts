/** A data directory as it is found in the field: other people's files in it, moved, or below a folder that hides its names. */
import { expect, test } from "bun:test";
import { chmodSync, mkdirSync, readdirSync, renameSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { KV } from "../../src/proto/gen/etcd/rpc_pb";
import { GrpcClient } from "../tools/grpc-client";
import { scratchDir, startKeelson, type Server } from "../tools/server";
import { until } from "../tools/until";

const calibrating = process.env["KEELSON_TEST_SUBJECT"] === "etcd";

async function put(server: Server, key: string): Promise<void> {
  const client = new GrpcClient(server.url);
  await client.call(KV.method.put, { key: Buffer.from(key), value: Buffer.from("value") });
  client.close();
}

/** What mounts, etcd 2, its proxies, and people leave in a data directory. */
function strew(directory: string): string[] {
  for (const name of ["lost+found", "config"]) mkdirSync(join(directory, name), { recursive: true });
  for (const name of ["name", "tombstone", "snapshot.db"]) writeFileSync(join(directory, name), name);
  return ["lost+found", "config", "name", "tombstone", "snapshot.db"];
}

test.skipIf(calibrating)(
  "unrelated files in the data and log directories are ignored and preserved",
  async () => {
    const dataDir = scratchDir("strewn");
    const logDir = scratchDir("strewn-log");
    const names = [...strew(dataDir), ...strew(logDir)];
    for (let start = 0; start < 2; start++) {
      const server = await startKeelson({ dataDir, flags: ["--wal-dir", logDir] });
      await put(server, `key-${start}`);
      expect((await server.stop()).code).toBe(0);
    }
    expect([...readdirSync(dataDir), ...readdirSync(logDir)]).toEqual(expect.arrayContaining(names));
  },
);

test.skipIf(calibrating)("a member keeps running while its data directory is temporarily moved", async () => {
  const dataDir = join(scratchDir("moved"), "data");
  const server = await startKeelson({ dataDir, logFile: `${dataDir}.log` });
  renameSync(dataDir, `${dataDir}-away`);
  await until("the member notices", () => server.log().includes("cannot determine free disk space"));
  await put(server, "while-away");
  renameSync(`${dataDir}-away`, dataDir);
  await put(server, "back");
  expect((await server.stop()).code).toBe(0);
});

test.skipIf(calibrating)("the log directory may have a parent with only execute permission", async () => {
  const parent = scratchDir("hidden");
  const dataDir = scratchDir("hidden-data");
  const logDir = join(parent, "log");
  mkdirSync(logDir);
  // Root reads everything, so it becomes somebody else here.
  const isRoot = process.getuid?.() === 0;
  for (const path of [logDir, dataDir]) chmodSync(path, 0o777);
  chmodSync(parent, isRoot ? 0o711 : 0o311);
  const wrapper = isRoot ? ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"] : [];
  const server = await startKeelson({ dataDir, flags: ["--wal-dir", logDir], wrapper });
  await put(server, "key");
  expect((await server.stop()).code).toBe(0);
  // Only root can remove a folder that it cannot list.
  chmodSync(parent, 0o700);
});

test.skipIf(calibrating)(
  "in a directory with mode 0755, nothing that a member creates is open to others",
  async () => {
    const [dataDir, logDir] = [scratchDir("open"), scratchDir("open-log")];
    for (const directory of [dataDir, logDir]) chmodSync(directory, 0o755);
    const wrapper = ["sh", "-c", 'umask 022 && exec "$@"', "sh"];
    const server = await startKeelson({ dataDir, wrapper, flags: ["--wal-dir", logDir] });
    await put(server, "key");
    await server.kill();
    const paths = [dataDir, logDir].flatMap((directory) =>
      readdirSync(directory, { recursive: true, encoding: "utf8" }).map((name) => join(directory, name)),
    );
    expect(paths).toContain(join(dataDir, "state-1", "state.db-wal"));
    expect(paths.filter((path) => (statSync(path).mode & 0o077) !== 0)).toEqual([]);
    expect(statSync(dataDir).mode & 0o777).toBe(0o755);
  },
);
