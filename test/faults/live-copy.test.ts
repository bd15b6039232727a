/** Copies that `cp -r` makes of a running member, as `kubeadm upgrade` does. `KEELSON_LIVE_COPIES` sets their number. */
import { expect, onTestFinished, test } from "bun:test";
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { shellQuoted } from "../../src/base/text/shell-words";
import { KV } from "../../src/proto/gen/etcd/rpc_pb";
import { GrpcClient } from "../tools/grpc-client";
import { manualBlock } from "../tools/manual";
import { keelsonCommand, scratchDir, type Server, startKeelson } from "../tools/server";
import { until } from "../tools/until";

const copyCount = Number(process.env["KEELSON_LIVE_COPIES"] ?? 4);
const everyKey = { key: Buffer.of(0), rangeEnd: Buffer.of(0) };

async function run(command: readonly string[], cwd?: string) {
  const child = Bun.spawn([...command], { stdout: "pipe", stderr: "pipe", ...(cwd && { cwd }) });
  const [code, stdout, stderr] = await Promise.all([child.exited, child.stdout.text(), child.stderr.text()]);
  return { code, stdout, stderr };
}

async function copy(from: string, to: string): Promise<void> {
  expect(await run(["cp", "-r", from, to])).toMatchObject({ code: 0 });
}

const restore = (from: string, to: string) =>
  run([...keelsonCommand(), "snapshot", "restore", from, "--data-dir", to, "--bump-revision=0"]);

async function start(dataDir?: string): Promise<Server> {
  const server = await startKeelson(dataDir === undefined ? {} : { dataDir });
  onTestFinished(() => server.kill());
  return server;
}

async function read(server: Server, revision = 0n) {
  const client = new GrpcClient(server.url);
  const { header, kvs } = await client.call(KV.method.range, { ...everyKey, revision });
  client.close();
  return { header: header!, kvs };
}

/** Overwrites 500 keys in turn. Returns the revision of the last write. */
async function write(server: Server, isDone: (count: number) => boolean, acknowledged = { revision: 0n }) {
  const client = new GrpcClient(server.url);
  for (let count = 0; !isDone(count); count++) {
    const value = crypto.getRandomValues(new Uint8Array(1_000));
    const { header } = await client.call(KV.method.put, { key: Buffer.from(`key-${count % 500}`), value });
    if (header!.revision > acknowledged.revision) acknowledged.revision = header!.revision;
  }
  client.close();
  return acknowledged.revision;
}

test("a copy under writes is restored to a state that the member had, or is refused", async () => {
  const [server, folder] = [await start(), scratchDir("copies")];
  const acknowledged = { revision: 0n };
  let isDone = false;
  const writers = Array.from({ length: 4 }, () => write(server, () => isDone, acknowledged));
  const copies: { path: string; before: bigint }[] = [];
  while (copies.length < copyCount) {
    const wanted = acknowledged.revision + 300n;
    await until("more keys are written", () => acknowledged.revision >= wanted);
    const made = { path: join(folder, `copy-${copies.length}`), before: acknowledged.revision };
    // `cp` fails if a file disappears after it was listed. kubeadm then aborts the upgrade.
    await run(["cp", "-r", server.dataDir, made.path]);
    copies.push(made);
  }
  isDone = true;
  await Promise.all(writers);

  const outcomes: string[] = [];
  for (const { path, before } of copies) {
    const { code, stderr } = await restore(path, `${path}-restored`);
    outcomes.push(code === 0 ? (/warning: ([^,(]*)/.exec(stderr)?.[1] ?? "replayed") : "refused");
    if (code !== 0) {
      expect(stderr).toMatch(/cannot restore .*database/);
      expect(existsSync(`${path}-restored`)).toBe(false);
      continue;
    }
    const restored = await start(`${path}-restored`);
    const { header, kvs } = await read(restored);
    await restored.kill();
    const original = await read(server, header.revision);
    expect(kvs).toEqual(original.kvs);
    expect(header.clusterId).not.toBe(original.header.clusterId);
    expect(header.memberId).not.toBe(original.header.memberId);
    if (!stderr.includes("log is damaged")) expect(header.revision).toBeGreaterThanOrEqual(before);
  }
  console.log(
    Object.entries(Object.groupBy(outcomes, String)).map(([name, all]) => `${all!.length} ${name}`),
  );
  expect(outcomes.some((outcome) => outcome !== "refused")).toBe(true);
});

test("a copy whose database is ahead of its log does not start, and the printed command restores it", async () => {
  const [server, folder] = [await start(), scratchDir("ahead")];
  const dataDir = join(folder, "the copy");
  mkdirSync(dataDir);
  for (const name of ["LOCK", "log"]) await copy(join(server.dataDir, name), dataDir);
  const revision = await write(server, (count) => count === 20);
  const original = await read(server);
  expect((await restore(server.dataDir, join(folder, "live"))).code).toBe(1);
  await server.stop();
  await copy(join(server.dataDir, "state-1"), dataDir);

  const failure = await start(dataDir).then(String, String);
  expect(failure).toContain("the log is damaged");
  const command = /`(keelson snapshot restore [^`]*)`/.exec(failure)?.[1];
  expect(command).toBeDefined();
  const program = keelsonCommand().map((word) => shellQuoted(word));
  expect(await run(["sh", "-c", command!.replace("keelson", program.join(" "))], folder)).toMatchObject({
    code: 0,
    stderr: expect.stringContaining(`the database ends at revision ${revision}`),
  });
  const { header, kvs } = await read(await start(join(folder, "NEW")));
  expect(kvs).toEqual(original.kvs);
  expect(header.revision).toBeGreaterThan(revision + 900_000_000n);
  expect(header.clusterId).not.toBe(original.header.clusterId);

  const documented = manualBlock("restore a copied directory")
    .replace("keelson", program.join(" "))
    .replace("COPY", shellQuoted(dataDir));
  expect(await run(["sh", "-c", documented], folder)).toMatchObject({ code: 0 });
  expect((await read(await start(join(folder, "restored")))).kvs).toEqual(original.kvs);

  // The members of a new cluster are restored separately, and must arrive at the same ID.
  const ids = [];
  for (const name of ["a", "b"])
    ids.push(/clusterId\W+(\w+)/.exec((await restore(dataDir, join(folder, name))).stdout)![1]);
  expect(ids[0]).toBe(ids[1]!);
});

test("a database that mixes two points in time is refused", async () => {
  const first = await start();
  const { dataDir } = first;
  const path = join(dataDir, "state-1", "state.db");
  await write(first, (count) => count === 100);
  await first.stop();
  const older = readFileSync(path);
  const second = await start(dataDir);
  await write(second, (count) => count === 100);
  await second.stop();
  const newer = readFileSync(path);

  const pageAt = (file: Buffer, at: number) => file.subarray(at, at + 4096);
  const changed = Array.from({ length: older.length / 4096 }, (_, page) => page * 4096).filter(
    (at) => !pageAt(older, at).equals(pageAt(newer, at)),
  );
  expect(changed.length).toBeGreaterThan(2);
  // `cp` has read the pages before `at` when a checkpoint rewrites the file.
  for (const at of changed.slice(1)) {
    writeFileSync(path, Buffer.concat([older.subarray(0, at), newer.subarray(at)]));
    expect(await restore(dataDir, `${dataDir}-restored`)).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/cannot restore .*database/),
    });
    expect(existsSync(`${dataDir}-restored`)).toBe(false);
  }
});

test("kubeadm's rollback leaves the member's data as it is", async () => {
  const server = await start();
  const backup = join(scratchDir("kubeadm"), "kubeadm-backup-etcd-2027-01-01-00-00-00");
  mkdirSync(backup);
  await copy(server.dataDir, backup);
  await write(server, (count) => count === 20);
  const before = await read(server);
  // Both directories exist, so `cp` puts the backup inside the data directory.
  await copy(backup, server.dataDir);
  await server.kill();
  const after = await read(await start(server.dataDir));
  expect(after.kvs).toEqual(before.kvs);
  expect(after.header.memberId).toBe(before.header.memberId);
  expect(readdirSync(server.dataDir)).toContain("kubeadm-backup-etcd-2027-01-01-00-00-00");
});
