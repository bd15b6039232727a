/** Lists and snapshots of a store that a bulk load has filled. */
import { expect, test } from "bun:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { KV, Maintenance, RangeRequestSchema } from "../../src/proto/gen/etcd/rpc_pb";
import { grpcHeaders, message, session } from "../../src/transport/grpc/test-support";
import { call } from "../bench/large/calls";
import { largeQuota, objectClient } from "../bench/large/large-objects";
import { compact } from "../bench/large/phases";
import { memoryBytes } from "../bench/process-cost";
import { type ClusterMember, startCluster } from "../tools/cluster";
import { methodPath } from "../tools/grpc-client";
import { isFullLevel } from "../tools/level";
import { ensureReleased } from "../tools/released";
import { type Server, startKeelson } from "../tools/server";
import { until } from "../tools/until";

const { signal } = new AbortController();
const objectsOf = (objects: number) => objectClient({ objects }, { valueBytes: 4096 });

/** Requests all objects on a new connection, and reads nothing until `read` is called. */
function startList({ url }: Server) {
  const client = session(url);
  const stream = client.request(grpcHeaders(methodPath(KV.method.range)));
  const request = create(RangeRequestSchema, {
    key: Buffer.from("/registry/"),
    rangeEnd: Buffer.from("/registry0"),
  });
  stream.end(message(toBinary(RangeRequestSchema, request)));
  const outcome = { status: "", bytes: 0, checksum: 0 };
  stream.on("trailers", (trailers) => (outcome.status = String(trailers["grpc-status"])));
  const closed = new Promise((resolve) => stream.on("close", resolve));
  return async function read() {
    stream.on("data", (chunk: Buffer) => {
      outcome.bytes += chunk.length;
      outcome.checksum = Bun.hash.crc32(chunk, outcome.checksum);
    });
    await closed;
    client.destroy();
    return outcome;
  };
}

test("twenty lists of the whole store, half of them stalled, take less than 100 MB and do not block compaction", async () => {
  await using held = new AsyncDisposableStack();
  const server = held.adopt(
    await startKeelson({ flags: largeQuota }),
    async (one) => void (await one.kill()),
  );
  const client = objectsOf(isFullLevel ? 250_000 : 15_000);
  await client.write([server], signal, 0);
  const anonymousBytes = () => memoryBytes(server.pid, "RssAnon");
  const samples = [anonymousBytes()];
  held.adopt(
    setInterval(() => samples.push(anonymousBytes()), 20),
    clearInterval,
  );

  const stalled = Array.from({ length: 10 }, () => startList(server));
  const complete = await Promise.all(Array.from({ length: 10 }, () => startList(server)()));
  expect(complete[0]!.bytes).toBeGreaterThan(4_000 * client.count);
  for (const outcome of complete) expect(outcome).toEqual({ ...complete[0]!, status: "0" });
  const grownBytes = Math.max(...samples) - samples[0]!;
  console.log(`anonymous memory grew by ${Math.round(grownBytes / 1e6)} MB`);
  expect(grownBytes).toBeLessThan(100e6);
  await client.list(server, signal);

  await client.write([server], signal, 1, 100);
  await compact(server, signal, await client.revision(server, signal));
  for (const read of stalled) expect((await read()).status).toMatch(/^[1-9]/);
  expect(server.log()).toContain("aborted a partially sent range response");
});

if (isFullLevel)
  test("an upgrade from the last release and a rollback work after bulk loads, with a snapshot in each direction", async () => {
    const release = { executable: ensureReleased() };
    await using held = new AsyncDisposableStack();
    const cluster = await startCluster({
      size: 3,
      flags: ["--snapshot-catchup-entries=5", "--election-timeout=5000"],
      firstStart: () => release,
    });
    held.defer(() => cluster.kill());
    const [first, second, third] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    // Enough objects to trigger log truncation, so that a stopped member needs a snapshot.
    const client = objectsOf(25_000);
    const restart = async (member: ClusterMember, build = {}) => {
      await member.stop();
      await member.start(build);
    };
    async function catchUp(member: ClusterMember, version: number, build = {}): Promise<void> {
      await member.stop();
      await client.write([(await cluster.leader()).server!], signal, version);
      const { length } = member.server!.log();
      const server = await member.start(build, 60_000);
      await until("a snapshot is installed", () =>
        server.log().includes("installed the leader's snapshot", length),
      );
      await client.list(server, signal);
    }

    await catchUp(first, 0);
    await restart(second);
    await catchUp(third, 1, release);
    // Keep at least one member on the last release. Otherwise the feature level rises, which prevents a rollback.
    await restart(first, release);
    await restart(third);
    for (const member of [second, third]) await restart(member, release);

    const hashes = new Set<number>();
    for (const { server } of cluster.members) {
      await client.verify(server!, signal);
      hashes.add((await call(server!, signal, Maintenance.method.hashKV, {})).hash);
    }
    expect(hashes.size).toBe(1);
  });
