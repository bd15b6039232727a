/** A backup and a recovery with MinIO, behind a proxy that cuts a tenth of the connections. */
import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { SeededRng } from "../../src/base/rng";
import { KV } from "../../src/proto/gen/etcd/rpc_pb";
import { backupStatus, put, setSchedule, untilArchived } from "../tools/backups";
import { GrpcClient } from "../tools/grpc-client";
import { startS3 } from "../tools/s3";
import { startS3Link } from "../tools/s3-link";
import { type Server, startKeelson } from "../tools/server";
import { until } from "../tools/until";

/** With much less, a phase could pass without a cut. */
const megabytes = Number(process.env["BAD_LINK_MB"] ?? 400);
const seed = Number(process.env["BAD_LINK_SEED"] ?? 1);
const timeoutMs = 120_000 + 500 * megabytes;
const destination = "s3://backups/bad-link";

test("a backup completes, and a recovery transfers at most 1.5 times its size", async () => {
  const s3 = await startS3();
  const rng = new SeededRng(seed);
  using link = await startS3Link(s3.access.endpoint, ({ bytes }) =>
    rng.below(10) === 0 ? rng.below(bytes) : undefined,
  );
  const flags = [
    `--s3-endpoint=${link.endpoint}`,
    `--s3-credentials-file=${s3.settings.credentialsFile}`,
    `--quota-backend-bytes=${4e6 * megabytes}`,
  ];
  const digests: string[] = [];
  let server: Server | undefined;
  let client: GrpcClient | undefined;
  try {
    server = await startKeelson({ flags });
    const { url } = server;
    client = new GrpcClient(url);
    for (let at = 0; at < megabytes; at++) {
      const value = randomBytes(1e6);
      digests.push(Bun.SHA256.hash(value, "hex"));
      await client.call(KV.method.put, { key: Buffer.from(`/${at}`), value });
    }
    client.close();
    expect((await setSchedule(url, { when: "24h", to: [destination], logInterval: "1s" })).status).toBe(200);
    const isBackedUp = async () => (
      await Bun.sleep(200),
      (await backupStatus(url)).destinations[0]?.newest !== undefined
    );
    await until("there is a backup", isBackedUp, timeoutMs);
    await put(url, "last", "in the log");
    await untilArchived(url);
    const bytes = Number(((await backupStatus(url)).destinations[0]!.newest as { bytes?: string }).bytes);
    await server.kill();
    expect(server.log()).not.toMatch(/backup failed|archiving failed|check failed/);
    const backup = link.takeCounts();

    server = await startKeelson({
      flags: [...flags, `--restore-from=${destination}`],
      readyTimeoutMs: timeoutMs,
    });
    const recovery = link.takeCounts();
    const ratio = recovery.download.bytes / bytes;
    console.log(JSON.stringify({ seed, bytes, backup, recovery, ratio }));
    for (const { cuts } of [backup.upload, backup.download, recovery.download])
      expect(cuts).toBeGreaterThan(0);
    expect(ratio).toBeWithin(1, 1.5);
    expect(server.log()).not.toMatch(/cannot restore|wrote no backup/);
    client = new GrpcClient(server.url);
    for (const [at, digest] of digests.entries()) {
      const { kvs } = await client.call(KV.method.range, { key: Buffer.from(`/${at}`) });
      expect(Bun.SHA256.hash(kvs[0]!.value, "hex")).toBe(digest);
    }
    expect((await fetch(`${server.url}/api/v1/kv/last`)).status).toBe(200);
  } finally {
    client?.close();
    await server?.kill();
    s3.stop();
  }
});
