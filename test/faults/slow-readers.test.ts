/** Clients' writes continue while a bucket, a download or a preview holds history or disk space. */
import { afterEach, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { statfsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { KV, Maintenance } from "../../src/proto/gen/etcd/rpc_pb";
import { setSchedule, untilArchived, untilBackedUp, untilEachDestination } from "../tools/backups";
import { frame, GrpcClient, methodPath } from "../tools/grpc-client";
import { isFullLevel } from "../tools/level";
import { RestoreClient } from "../tools/restores";
import { startS3Mock } from "../tools/s3-mock";
import { scratchDir, startKeelson } from "../tools/server";
import { until } from "../tools/until";
import { SmallDisk } from "./disks";

const mebibyte = 1024 ** 2;
const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanUp of cleanups.splice(0).toReversed()) await cleanUp();
});

/** A member with `keyMebibytes` of keys, and a bucket that holds up the uploads whose path matches `bucket.held`. */
async function start(keyMebibytes: number, quotaMebibytes: number, diskMebibytes?: number) {
  const disk = diskMebibytes && SmallDisk.mount(join(scratchDir("slow-readers"), "disk"), diskMebibytes);
  if (disk) cleanups.push(() => disk.unmount());
  const bucket = { held: undefined as RegExp | undefined, waiting: 0 };
  const s3 = startS3Mock({
    async intercept({ method }, { pathname }) {
      const isHeld = () => bucket.held?.test(`${method} ${pathname}`) === true;
      if (isHeld()) bucket.waiting++;
      while (isHeld()) await Bun.sleep(20);
      return undefined;
    },
  });
  cleanups.push(() => ((bucket.held = undefined), s3[Symbol.dispose]()));
  const server = await startKeelson({
    flags: [`--quota-backend-bytes=${quotaMebibytes * mebibyte}`, `--s3-endpoint=${s3.endpoint}`],
    env: { AWS_ACCESS_KEY_ID: "key", AWS_SECRET_ACCESS_KEY: "secret" },
    ...(disk && { dataDir: join(disk.path, "data") }),
  });
  const client = new GrpcClient(server.url);
  cleanups.push(() => (client.close(), server.kill()));
  const put = (key: string, bytes = mebibyte / 2) =>
    client.call(KV.method.put, { key: Buffer.from(key), value: randomBytes(bytes) });
  for (let at = 0; at < 2 * keyMebibytes; at++) await put(`key-${at}`);
  /** Overwrites one key and compacts, as Kubernetes does. Throws if a write is refused. */
  async function churn(mebibytes: number, valueBytes = mebibyte / 2): Promise<void> {
    const perRound = (2 * mebibyte) / valueBytes;
    for (let done = 0; done < mebibytes; done += 2) {
      const puts = await Promise.all(Array.from({ length: perRound }, () => put("churn", valueBytes)));
      await client.call(KV.method.compact, { revision: puts.at(-1)!.header!.revision });
      await Bun.sleep(60);
    }
  }
  const schedule = async (logInterval: string) =>
    expect((await setSchedule(server.url, { when: "24h", to: ["s3://backups/a"], logInterval })).ok).toBe(
      true,
    );
  const freeMebibytes = () => (disk ? (statfsSync(disk.path).bavail * 4096) / mebibyte : Infinity);
  const leave = (mebibytes: number) =>
    disk && writeFileSync(join(disk.path, "ballast"), Buffer.alloc((freeMebibytes() - mebibytes) * mebibyte));
  const api = new RestoreClient(server.url);
  return { server, client, api, bucket, put, churn, schedule, leave, freeMebibytes };
}

test("no write is refused while an upload and two downloads hang, and all of them complete", async () => {
  const { server, api, bucket, churn, schedule } = await start(24, 48);
  bucket.held = /^PUT .*\.db$/;
  await schedule("off");
  await until("the upload hangs", () => bucket.waiting > 0);
  const reader = new GrpcClient(server.url);
  cleanups.push(() => reader.close());
  const overGrpc = reader.open(methodPath(Maintenance.method.snapshot));
  overGrpc.end(frame(new Uint8Array(0)));
  await new Promise((resolve) => overGrpc.once("readable", resolve));
  const curl = Bun.spawn(["curl", "-fsS", "--noproxy", "*", `${server.url}/api/v1/snapshot`]);
  cleanups.push(() => curl.kill("SIGKILL"));
  const overRest = curl.stdout.getReader();
  const pieces = [(await overRest.read()).value!];
  curl.kill("SIGSTOP");

  await churn(120);

  bucket.held = undefined;
  curl.kill("SIGCONT");
  const trailers = new Promise((resolve) => overGrpc.once("trailers", resolve));
  overGrpc.resume();
  expect(await trailers).toMatchObject({ "grpc-status": "0" });
  for (let next = await overRest.read(); !next.done; next = await overRest.read()) pieces.push(next.value);
  const file = Buffer.concat(pieces);
  expect(file.length).toBeGreaterThan(24 * mebibyte);
  expect(Bun.SHA256.hash(file.subarray(0, -32), "hex")).toBe(file.subarray(-32).toHex());
  await untilBackedUp(server.url);
  expect(await api.run("/backups/verify")).toMatchObject({ sound: true, revision: "49" });
  expect(server.log()).not.toContain("backup failed");
});

if (isFullLevel)
  test("a slow backup gives way on a disk without space for a copy, and reports the cause", async () => {
    const { server, bucket, churn, schedule, leave } = await start(60, 1_000, 400);
    bucket.held = /^PUT .*\.db$/;
    await schedule("off");
    await until("the upload hangs", () => bucket.waiting > 0);
    // Small values, because the log keeps its last 5,000 entries.
    leave(170);
    await churn(120, 2_048);
    bucket.held = /^POST /;
    await untilEachDestination(server.url, "the backup fails", ({ problem = "" }) =>
      problem.includes("not enough disk space for a temporary copy"),
    );
  });

if (isFullLevel)
  test("the log that waits for a hanging archive is released before the disk is full", async () => {
    const { server, bucket, churn, schedule } = await start(1, 1_000, 256);
    await schedule("1s");
    await untilBackedUp(server.url);
    bucket.held = /^PUT /;
    await churn(200, 2_048);
  });

if (isFullLevel)
  test("an idle preview gives its disk space to writes", async () => {
    const { api, leave, freeMebibytes } = await start(40, 1_000, 800);
    await api.run("/snapshots", {});
    const preview = await api.open();
    leave(100);
    await until("the preview is removed", () => freeMebibytes() > 130);
    expect(await (await api.send("GET", preview)).text()).toContain("closed to free disk space");
  });

if (isFullLevel)
  test("a verification that waits for the bucket gives its disk space to writes", async () => {
    const { server, api, bucket, put, schedule, leave, freeMebibytes } = await start(40, 1_000, 800);
    await schedule("1s");
    await untilBackedUp(server.url);
    await put("archived");
    await untilArchived(server.url);
    // The search for the newest hash reads the log before the import, and the replay after it.
    const freeBefore = freeMebibytes();
    const verified = api.run("/backups/verify").catch(String);
    await until("the import has begun", () => freeMebibytes() < freeBefore - 2);
    bucket.held = /^GET .*\.gz$/;
    await until("the replay hangs", () => bucket.waiting > 0 && freeMebibytes() < freeBefore - 35);
    leave(100);
    await until("the files are removed", () => freeMebibytes() > 130, 10_000);
    bucket.held = undefined;
    expect(await verified).toContain("not enough free disk space");
  });
