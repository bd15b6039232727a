/**
 * A disk that is full, and a disk whose sync fails. The first needs a small tmpfs (root), the second strace; where
 * neither may be had the tests fail and say so.
 */
import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { GrpcCode } from "../../src/base/errors";
import { KV, Maintenance } from "../../src/proto/gen/etcd/rpc_pb";
import { GrpcClient, type Reply } from "../tools/grpc-client";
import { ensureStrace, runToEnd } from "../tools/install";
import { scratchDir, startKeelson, type Server } from "../tools/server";
import { until } from "../tools/until";
import { refusedSyncs, SmallDisk } from "./disks";
import { Load } from "./load";
import { randomText } from "../tools/random-text";

const calibrating = process.env["KEELSON_TEST_SUBJECT"] === "etcd";
const utf8 = (text: string): Uint8Array => Buffer.from(text);
const noSpace = {
  ok: false,
  code: GrpcCode.resourceExhausted,
  text: "etcdserver: mvcc: database space exceeded",
} as const;

/** Puts large values under new keys, and adds those to `acknowledged`. Returns the first refusal below the limit. */
async function fill(
  client: GrpcClient,
  acknowledged: string[],
  limitBytes: number,
): Promise<Reply<typeof KV.method.put.output> | undefined> {
  const value = utf8(randomText(1_000_000));
  for (let index = acknowledged.length; index * value.length < limitBytes; index++) {
    const key = `fill/${String(index).padStart(5, "0")}`;
    const reply = await client.unary(KV.method.put, { key: utf8(key), value });
    if (!reply.ok) return reply;
    acknowledged.push(key);
  }
  return undefined;
}

async function keysOf(client: GrpcClient): Promise<string[]> {
  const range = await client.call(KV.method.range, {
    key: utf8("fill/"),
    rangeEnd: utf8("fill0"),
    keysOnly: true,
  });
  return range.kvs.map(({ key }) => Buffer.from(key).toString());
}

test.skipIf(calibrating)(
  "a full disk rejects writes like etcd's quota, allows reads and deletes, and loses no acknowledged write",
  async () => {
    const disk = SmallDisk.mount(join(scratchDir("disk"), "small"), 384);
    // Its output goes to a disk with room, or the test itself would fail to write.
    const logFile = `${disk.path}.log`;
    let server: Server = await startKeelson({ dataDir: join(disk.path, "data"), logFile });
    let client = new GrpcClient(server.url);
    const acknowledged: string[] = [];
    let alarms: number[] = [];
    // The member measures its disk every second, and ends the alarm if a smaller write would still fit.
    await until(
      "the alarm and the status report a refusal",
      async () => {
        expect(await fill(client, acknowledged, 500_000_000)).toEqual(noSpace);
        alarms = (await client.call(Maintenance.method.alarm, { action: 0 })).alarms.map(
          ({ alarm }) => alarm,
        );
        const { errors } = await client.call(Maintenance.method.status, {});
        return alarms.length > 0 && errors.join().includes("alarm:NOSPACE");
      },
      120_000,
    );
    expect(alarms).toEqual([1]);
    expect(acknowledged.length).toBeGreaterThan(10);
    expect(server.exited).toBeUndefined();

    expect(await keysOf(client)).toEqual(acknowledged);
    const deleted = await client.call(KV.method.deleteRange, {
      key: utf8("fill/"),
      rangeEnd: utf8("fill/00005"),
    });
    expect(deleted.deleted).toBe(5n);
    const left = acknowledged.slice(5);
    expect(await keysOf(client)).toEqual(left);
    client.close();

    await server.kill();
    server = await startKeelson({ dataDir: server.dataDir, logFile });
    client = new GrpcClient(server.url);
    expect(await keysOf(client)).toEqual(left);
    client.close();
    await server.stop();
    disk.unmount();
  },
);

/** Which disks of a member fill up: of all it has, of its log alone, of its data alone. */
const places = {
  "data and log": (disk: string) => ({ dataDir: join(disk, "data"), flags: [] }),
  "the log": (disk: string) => ({ dataDir: scratchDir("data"), flags: ["--wal-dir", join(disk, "log")] }),
  "the data": (disk: string) => ({ dataDir: join(disk, "data"), flags: ["--wal-dir", scratchDir("log")] }),
} as const;

test.skipIf(calibrating).each(Object.entries(places))(
  "when the disk of %s is full, reads continue across restarts, and writes resume once space is freed",
  async (_name, place) => {
    const disk = SmallDisk.mount(join(scratchDir("disk"), "small"), 160);
    const { dataDir, flags } = place(disk.path);
    // Its output goes to a disk with room, or the test itself would fail to write.
    const options = { dataDir, flags, logFile: `${disk.path}.log` };
    let server = await startKeelson(options);
    let client = new GrpcClient(server.url);
    const put = (key: string) => client.unary(KV.method.put, { key: utf8(key), value: utf8("value") });
    const acknowledged: string[] = [];
    let tries = 0;
    const putUntil = async (wanted: boolean): Promise<void> => {
      const limitMs = performance.now() + 15_000;
      for (;;) {
        const key = `fill/${String(tries++).padStart(5, "0")}`;
        const answer = await put(key);
        if (answer.ok) acknowledged.push(key);
        else expect(answer).toEqual(noSpace);
        if (answer.ok === wanted) return;
        expect(performance.now()).toBeLessThan(limitMs);
        await Bun.sleep(20);
      }
    };
    try {
      await putUntil(true);
      disk.fill(0);
      await putUntil(false);
      expect((await fetch(`${server.url}/health`)).status).toBe(503);
      for (let start = 0; start < 4; start++) {
        expect(await keysOf(client)).toEqual(acknowledged);
        client.close();
        if (start % 2 === 0) await server.kill();
        else expect((await server.stop()).code).toBe(0);
        // What the stop gave back is taken as well.
        disk.fillMore();
        server = await startKeelson({ ...options, readyWhen: "serving" });
        client = new GrpcClient(server.url);
        await putUntil(false);
      }
      expect(await keysOf(client)).toEqual(acknowledged);
      expect((await client.call(KV.method.deleteRange, { key: utf8("fill/00000") })).deleted).toBe(1n);
      acknowledged.shift();
      disk.free();
      await putUntil(true);
      expect(await keysOf(client)).toEqual(acknowledged);
      expect((await fetch(`${server.url}/health`)).status).toBe(200);
      client.close();
      expect((await server.stop()).code).toBe(0);
    } finally {
      await server.kill();
      disk.unmount();
    }
  },
);

test.skipIf(calibrating)(
  "ENOSPC during a sync rewrites the entry elsewhere, without a crash or data loss",
  async () => {
    const dataDir = scratchDir("late");
    const wrapper = refusedSyncs(30, 40, `${dataDir}.strace`);
    const server = await startKeelson({ dataDir, wrapper, readyTimeoutMs: 30_000 });
    const load = new Load();
    const endMs = performance.now() + 8_000;
    await load.run(server.url, { writers: 4, seed: 1, stop: () => performance.now() > endMs });
    expect(server.exited).toBeUndefined();
    expect(server.log()).toContain("the Raft log disk has free space again");
    // strace stands in front: ending it would let the member live on.
    process.kill(Number(readFileSync(join(dataDir, "LOCK"), "utf8")), "SIGKILL");
    await server.exit();
    const again = await startKeelson({ dataDir });
    expect(await load.check(again.url)).toEqual([]);
    expect(load.acknowledged).toBeGreaterThan(50);
    expect((await again.stop()).code).toBe(0);
  },
);

test.skipIf(calibrating)(
  "ENOSPC during a sync of the database exits the process, because a retry could hide lost pages",
  async () => {
    const first = await startKeelson();
    await first.stop();
    const { dataDir } = first;
    const database = join(dataDir, "state-1", "state.db");
    // The member detects a full disk by allocating the scratch file, so that must fail too.
    const paths = [database, `${database}.scratch`].flatMap((path) => ["-P", path]);
    const calls = "fsync,fdatasync,fallocate";
    const inject = `-Dfqq --seccomp-bpf -o /dev/null --trace=${calls} --inject=${calls}:error=ENOSPC`;
    const server = await startKeelson({ dataDir, wrapper: [ensureStrace(), ...inject.split(" "), ...paths] });
    const body = randomText(200_000);
    let acknowledged = 0;
    await until("a checkpoint has failed", async () => {
      const put = fetch(`${server.url}/api/v1/kv/${acknowledged}`, { method: "PUT", body });
      if ((await put.catch(() => undefined))?.ok) acknowledged++;
      return server.exited !== undefined || server.log().includes("disk space for a database checkpoint");
    });
    expect(server.exited?.code).toBeGreaterThan(0);
    // The next start copies all pages from the WAL again.
    expect(statSync(`${database}-wal`).size).toBeGreaterThan(body.length);
    const again = await startKeelson({ dataDir });
    for (let key = 0; key < acknowledged; key++)
      expect(await (await fetch(`${again.url}/api/v1/kv/${key}`)).text()).toBe(body);
    await again.stop();
  },
);

test.skipIf(calibrating).each([
  // Checkpoints call fsync. Enabling encryption erases unused pages, which calls fdatasync.
  ["a checkpoint", "fsync"],
  ["an erasure", "fdatasync"],
])("a failed sync for %s exits the process without another checkpoint", async (job, call) => {
  const first = await startKeelson();
  await fetch(`${first.url}/api/v1/kv/key`, { method: "PUT", body: "plain text" });
  const { dataDir } = first;
  const database = join(dataDir, "state-1", "state.db");
  // Only a database that has had unencrypted rows needs an erasure.
  await until("the row is committed", () => readFileSync(`${database}-wal`).includes("plain text"));
  await first.kill();
  const scratch = scratchDir("failed-sync");
  const [trace, key] = [join(scratch, "trace"), join(scratch, "key")];
  writeFileSync(key, randomBytes(32), { mode: 0o600 });
  const flags = job === "an erasure" ? ["--encryption-key-file", key] : [];
  const inject = `-Dfqq --seccomp-bpf --trace=${call} --inject=${call}:error=ENOSPC`;
  const wrapper = [ensureStrace(), ...inject.split(" "), "-o", trace, "-P", database];
  const server = await startKeelson({ dataDir, flags, wrapper });
  const large = { method: "PUT", body: randomText(1_200_000) };
  await until("the member has exited", async () => {
    // These writes trigger the checkpoint. They are expected to fail once the member exits.
    if (job === "a checkpoint") await fetch(`${server.url}/api/v1/kv/large`, large).catch(() => {});
    // Let the member commit. An open transaction would prevent the checkpoint on exit, and hide the fault.
    await Bun.sleep(700);
    return server.exited !== undefined;
  });
  expect(server.exited?.code).toBe(1);
  expect(readFileSync(trace, "utf8").match(/INJECTED/g)).toHaveLength(1);
  expect(statSync(`${database}-wal`).size).toBeGreaterThan(0);
  const again = await startKeelson({ dataDir, flags });
  expect(await (await fetch(`${again.url}/api/v1/kv/key`)).text()).toBe("plain text");
  await again.stop();
});

function databaseDescriptorCount({ pid, dataDir }: Server): number {
  const { dev, ino } = statSync(join(dataDir, "state-1", "state.db"));
  return readdirSync(`/proc/${pid}/fd`)
    .map((descriptor) => statSync(`/proc/${pid}/fd/${descriptor}`, { throwIfNoEntry: false }))
    .filter((file) => file?.dev === dev && file.ino === ino).length;
}

test.skipIf(calibrating)(
  "a member without a free descriptor delays its next log file, and keeps running",
  async () => {
    const server = await startKeelson();
    const client = new GrpcClient(server.url);
    const put = (key: string, deadlineMs = 20_000) =>
      client.unary(KV.method.put, { key: utf8(key), value: utf8(randomText(1_000_000)) }, { deadlineMs });
    expect((await put("before")).ok).toBe(true);
    // A thread needs file descriptors to start. The database is open once in the main thread, and twice more when the
    // checkpoint thread has started.
    await until("the checkpoint thread has started", () => databaseDescriptorCount(server) >= 3);
    const pid = server.pid;
    const limit = (soft: number) => runToEnd(["prlimit", "--pid", String(pid), `--nofile=${soft}:`]);
    limit(1);
    const answers: boolean[] = [];
    // More than two files of the log.
    for (let n = 0; n < 45 && answers.at(-1) !== false; n++)
      answers.push((await put(`during-${n}`, 3_000)).ok);
    expect(answers.at(-1)).toBe(false);
    await Bun.sleep(2_000);
    expect(server.exited).toBeUndefined();
    limit(1_024);
    await Bun.sleep(1_500);
    expect((await put("after")).ok).toBe(true);
    client.close();
    expect((await server.stop()).code).toBe(0);
  },
);

test.skipIf(calibrating)(
  "the first failed sync exits the process, and a restart recovers every acknowledged write",
  async () => {
    const strace = ensureStrace();
    const load = new Load();
    // The load is on before the failure comes: sync calls are counted from the start of the process.
    for (const when of [8, 60, 250]) {
      const inject = `inject=fdatasync,fsync:error=EIO:when=${when}+`;
      const first = await startKeelson();
      const { dataDir } = first;
      await first.stop();
      const server = await startKeelson({
        dataDir,
        wrapper: [
          strace,
          "-f",
          "-qq",
          "--seccomp-bpf",
          "-o",
          `${dataDir}.strace`,
          "-e",
          "trace=fdatasync,fsync",
          "-e",
          inject,
        ],
        readyTimeoutMs: 30_000,
      }).catch((error: unknown) => {
        // So early that it never served: that is an end as well.
        if (when > 10) throw error;
        return undefined;
      });
      const own = new Load();
      if (server !== undefined) {
        const limit = performance.now() + 120_000;
        await own.run(server.url, {
          writers: 4,
          seed: when,
          stop: () => server.exited !== undefined || performance.now() > limit,
        });
        const gone = await Promise.race([server.exit(), Bun.sleep(5_000).then(() => undefined)]);
        if (gone === undefined) {
          await server.kill();
          throw new Error(`still running after a failed sync:\n${server.log().slice(-2000)}`);
        }
        expect(gone.code).not.toBe(0);
        expect(server.log()).toMatch(/sync/i);
      }
      const again = await startKeelson({ dataDir });
      expect(await own.check(again.url)).toEqual([]);
      await again.stop();
      load.operations.push(...own.operations);
    }
    expect(load.acknowledged).toBeGreaterThan(50);
  },
);
