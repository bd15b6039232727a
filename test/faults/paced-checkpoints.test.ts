/** Power cuts, failed writes and saturation while checkpoints are written at a limited rate. Needs root and strace. */
import { expect, test } from "bun:test";
import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { KV } from "../../src/proto/gen/etcd/rpc_pb";
import { connect } from "../../src/storage/connection";
import { GrpcClient } from "../tools/grpc-client";
import { ensureStrace } from "../tools/install";
import { randomText } from "../tools/random-text";
import { scratchDir, type Server, startKeelson } from "../tools/server";
import { until } from "../tools/until";
import { FreezableDisk } from "./disks";

const calibrating = process.env["KEELSON_TEST_SUBJECT"] === "etcd";
const databaseOf = (dataDir: string): string => join(dataDir, "state-1", "state.db");
const keyCount = 64;

/** Overwrites a few keys and compacts, so that checkpoints change pages all over the file. */
class Writer {
  readonly #acknowledged = new Map<string, number>();
  #version = 0;

  /** Writes until `isDone` returns true, or the member has exited. */
  async run(server: Server, pace: { valueBytes: number; pauseMs: number }, isDone = () => false) {
    const client = new GrpcClient(server.url);
    const filler = randomText(pace.valueBytes);
    try {
      while (!isDone()) {
        const version = ++this.#version;
        const key = `k${version % keyCount}`;
        const put = { key: Buffer.from(key), value: Buffer.from(`${version} ${filler}`) };
        const { header } = await client.call(KV.method.put, put);
        this.#acknowledged.set(key, version);
        if (version % 100 === 0) await client.unary(KV.method.compact, { revision: header!.revision });
        await Bun.sleep(pace.pauseMs);
      }
    } catch (error) {
      await until(`the member has exited after ${String(error)}`, () => server.exited !== undefined);
    } finally {
      client.close();
    }
  }

  /** Starts the member again, and checks that it has every acknowledged write in a sound database. */
  async expectRecovery(dataDir: string, logFile: string): Promise<void> {
    const server = await startKeelson({ dataDir, logFile });
    for (const [key, version] of this.#acknowledged) {
      const stored = await (await fetch(`${server.url}/api/v1/kv/${key}`)).text();
      expect(Number.parseInt(stored)).toBeGreaterThanOrEqual(version);
    }
    expect(this.#acknowledged.size).toBeGreaterThan(10);
    expect((await server.stop()).code).toBe(0);
    using database = connect(databaseOf(dataDir), "immutable");
    expect(database.query("PRAGMA integrity_check").values()).toEqual([["ok"]]);
  }
}

/** About 2 MB per second, which is enough for paced checkpoints and too little to end the pacing. */
const moderate = { valueBytes: 40_000, pauseMs: 15 };

/** Writes until strace has injected `fault` into a paced write of `file`, and the member has exited. */
async function runUntilFault(writer: Writer, dataDir: string, logFile: string, file: string, fault: string) {
  const trace = `${logFile}.strace`;
  const options = `-Dfqq --trace=sync_file_range --inject=sync_file_range:${fault}`.split(" ");
  const wrapper = [ensureStrace(), ...options, "-o", trace, "-P", file];
  const server = await startKeelson({ dataDir, logFile, wrapper, readyTimeoutMs: 60_000 });
  const endMs = performance.now() + 90_000;
  await writer.run(server, moderate, () => performance.now() > endMs);
  const { exited } = server;
  await server.kill();
  return { exited, log: server.log(), trace: readFileSync(trace, "utf8") };
}

test.skipIf(calibrating)(
  "a power cut in the middle of a paced checkpoint loses no acknowledged write",
  async () => {
    await using disk = new FreezableDisk(join(scratchDir("power-cut"), "disk"), 2_048);
    const [dataDir, logFile] = [join(disk.path, "data"), `${disk.path}.log`];
    await (await startKeelson({ dataDir, logFile })).stop();
    const database = databaseOf(dataDir);
    const writer = new Writer();
    const cuts = [
      [database, 3],
      [`${database}-wal`, 4],
      [database, 20],
      [database, 70],
    ] as const;
    for (const [file, call] of cuts) {
      const { exited } = await runUntilFault(writer, dataDir, logFile, file, `signal=KILL:when=${call}`);
      expect(exited?.signal).toBe("SIGKILL");
      disk.cutPower();
      await writer.expectRecovery(dataDir, logFile);
    }
  },
);

test.skipIf(calibrating).each([
  ["state.db", "EIO"],
  ["state.db", "ENOSPC"],
  ["state.db-wal", "EIO"],
])("a paced write of %s that fails with %s exits the process like a failed sync", async (name, error) => {
  const first = await startKeelson();
  await first.stop();
  const { dataDir } = first;
  const [writer, logFile] = [new Writer(), `${dataDir}.log`];
  const file = join(dataDir, "state-1", name);
  const { exited, log, trace } = await runUntilFault(
    writer,
    dataDir,
    logFile,
    file,
    `error=${error}:when=3+`,
  );
  expect(exited?.code).toBe(1);
  expect(log).toContain(`${error}: sync_file_range failed for ${file}`);
  expect(trace.match(/INJECTED/g)).toHaveLength(1);
  // Another checkpoint would have removed the WAL, which may hold the only copy of a page.
  expect(statSync(`${databaseOf(dataDir)}-wal`).size).toBeGreaterThan(moderate.valueBytes);
  await writer.expectRecovery(dataDir, logFile);
});

test.skipIf(calibrating)(
  "SQLite's WAL stays bounded when a moderate load turns into saturation",
  async () => {
    const server = await startKeelson();
    const wal = `${databaseOf(server.dataDir)}-wal`;
    let largestBytes = 0;
    const sampler = setInterval(() => (largestBytes = Math.max(largestBytes, statSync(wal).size)), 10);
    const moderateUntilMs = performance.now() + 2_000;
    await new Writer().run(server, moderate, () => performance.now() > moderateUntilMs);
    // 600 MB in all
    let puts = 0;
    const saturate = () =>
      new Writer().run(server, { valueBytes: 100_000, pauseMs: 0 }, () => ++puts > 6_000);
    await Promise.all(Array.from({ length: 4 }, saturate));
    clearInterval(sampler);
    expect((await server.stop()).code).toBe(0);
    expect(largestBytes).toBeLessThan(150e6);
  },
);
