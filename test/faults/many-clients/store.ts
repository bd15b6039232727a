/** Fills a store with everything that makes a request large. */
import type { MessageInitShape } from "@bufbuild/protobuf";
import { KV, Lease, type RequestOpSchema } from "../../../src/proto/gen/etcd/rpc_pb";
import { fillRegistry, pod } from "../../console/registry";
import { GrpcClient } from "../../tools/grpc-client";
import { byLevel } from "../../tools/level";
import { rest } from "./requests";

type Op = MessageInitShape<typeof RequestOpSchema>;

/** The revisions that the loads refer to. */
export interface Revisions {
  /** The objects exist, and have not been updated. This is also the moment "filled". */
  readonly filled: number;
  /** The last revision before the changes below /feed/. */
  readonly feed: number;
  /** The revision that deleted all keys below /bulk/. */
  readonly huge: number;
  /** The first version of /versions. */
  readonly versions: number;
  /** The only version of /editable. */
  readonly editable: number;
}

/** The changes below /feed/, of 10 KB each. Every resuming watcher reads them all. */
export const feedEvents = byLevel({ quick: 300, ci: 300, full: 3_000 });
export const leaseId = "00000000000f0000";

/** A JSON document of many short lines, which is costly to escape, to highlight and to compare. */
export function document(bytes: number, version = 0): string {
  const line = (at: number): string =>
    `  "setting-${1e6 + at}": "<value ${1e6 + ((at * version) % 997)}>",\n`;
  const count = Math.floor(bytes / line(0).length);
  return `{\n${Array.from({ length: count }, (_, at) => line(at)).join("")}  "version": ${version}\n}`;
}

function put(key: string, value: Uint8Array | string, lease = 0n): Op {
  return {
    request: { case: "requestPut", value: { key: Buffer.from(key), value: Buffer.from(value), lease } },
  };
}

/** Runs `step` for each number below `count`, with `workers` at a time. */
async function repeat(count: number, workers: number, step: (at: number) => Promise<unknown>): Promise<void> {
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < count) await step(next++);
  };
  await Promise.all(Array.from({ length: workers }, work));
}

class Writer {
  constructor(readonly client: GrpcClient) {}

  async txn(...success: Op[]): Promise<number> {
    return Number((await this.client.call(KV.method.txn, { success })).header!.revision);
  }

  /** `count` must be a multiple of 100. */
  inBatches(count: number, opOf: (at: number) => Op): Promise<void> {
    return repeat(count / 100, 8, (batch) =>
      this.txn(...Array.from({ length: 100 }, (_, at) => opOf(batch * 100 + at))),
    );
  }

  async delete(key: string, rangeEnd = ""): Promise<number> {
    const range = { key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd) };
    return Number((await this.client.call(KV.method.deleteRange, range)).header!.revision);
  }
}

async function writeLargeValues(writer: Writer): Promise<number> {
  const [medium, largest] = [document(200_000), document(1_400_000)];
  await repeat(60, 4, (at) => writer.txn(put(`/large/medium/${at}`, medium)));
  await repeat(12, 2, (at) => writer.txn(put(`/large/largest/${at}`, largest)));
  const first = await writer.txn(put("/versions", largest));
  for (let version = 1; version < 20; version++)
    await writer.txn(put("/versions", document(1_400_000, version)));
  return first;
}

async function writeLeases(writer: Writer): Promise<void> {
  const first = BigInt(`0x${leaseId}`);
  await repeat(5_000, 200, (at) =>
    writer.client.call(Lease.method.leaseGrant, { ID: first + BigInt(at), TTL: 86_400n }),
  );
  await writer.inBatches(2_000, (at) => put(`/leased/${"segment/".repeat(20)}${at}`, "up", first));
  // These are the keys of 500 locks, each with a holder and seven waiters.
  await writer.inBatches(4_000, (at) => {
    const lease = first + BigInt(at + 1);
    return put(`lock-${at % 500}/${lease.toString(16)}`, "", lease);
  });
}

/** The largest setup that can be applied. */
export function largestSetup(): object {
  const each = <Item>(count: number, item: (at: number) => Item): Item[] =>
    Array.from({ length: count }, (_, at) => item(at));
  return {
    roles: each(1_000, (role) => ({
      name: `role-${role}`,
      permissions: each(5, (at) => ({ prefix: `/registry/kind-${at}/team-${role}/`, access: "read" })),
    })),
    users: each(1_000, (user) => ({ name: `user-${user}`, noPassword: true, roles: [`role-${user}`] })),
  };
}

export async function fillStore(url: string): Promise<Revisions> {
  const writer = new Writer(new GrpcClient(url));
  await fillRegistry(writer.client, 100_000);
  const versions = await writeLargeValues(writer);
  const editable = await writer.txn(put("/editable", document(1_000_000)));
  await writeLeases(writer);
  const object = pod("web", "web:1.9");
  await writer.inBatches(20_000, (at) => put(`/bulk/team-${at % 20}/web-${at}`, object));
  const filled = await writer.txn(put("/small", "small"));
  await rest(url, "PUT", "/moments/filled");

  await writer.inBatches(30_000, (at) =>
    put(`/registry/pods/team-${Math.floor(at / 100) % 20}/web-${at}`, object),
  );
  const deleted = (at: number): string => `/registry/jobs/team-${at % 20}/job-${at}`;
  await writer.inBatches(100_000, (at) => put(deleted(at), "done"));
  await repeat(100_000, 500, (at) => writer.delete(deleted(at)));
  const huge = await writer.delete("/bulk/", "/bulk0");

  await rest(url, "POST", "/apply", { setup: largestSetup() });
  await repeat(1_000, 50, (at) => rest(url, "PUT", `/quotas?prefix=/tenants/${at}/`, { keys: 1_000_000 }));
  await repeat(10, 1, (at) =>
    rest(url, "POST", "/rollbacks", {
      key: `/large/medium/${at}`,
      value: document(200_000, 1),
      seconds: 86_400,
    }),
  );

  const feed = await writer.txn(put("/small", "small"));
  const event = "x".repeat(10_000);
  await repeat(feedEvents, 50, (at) => writer.txn(put(`/feed/${at % 100}`, event)));
  writer.client.close();
  return { filled, feed, huge, versions, editable };
}
