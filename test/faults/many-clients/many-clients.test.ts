/** Floods a member that has 512 MiB with each REST operation, console page and action that can be large. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { KV } from "../../../src/proto/gen/etcd/rpc_pb";
import { GrpcClient } from "../../tools/grpc-client";
import { isFullLevel } from "../../tools/level";
import { scratchDir, type Server } from "../../tools/server";
import { entries, entryOf } from "./entries";
import { flood, type Load, requestsOf, titleOf } from "./flood";
import { limitBytes, LimitedMember } from "./limited-member";
import { lastLoads, loadGroups, mixedLoads } from "./loads";
import { plainLoadOf } from "./plain-loads";
import { Scene } from "./scene";
import { fillStore, type Revisions } from "./store";

let member: LimitedMember;
let revisions: Revisions;
const scenes = new WeakMap<Server, Scene>();

beforeAll(async () => {
  member = new LimitedMember(join(scratchDir("many-clients"), "data"));
  revisions = await fillStore((await member.running()).url);
});

afterAll(() => member.remove());

async function check(title: string, ...together: Load[]): Promise<void> {
  const scene = scenes.getOrInsertComputed(await member.running(), ({ url }) => new Scene(url, revisions));
  const { faults, statuses, startBytes, peakBytes, durationMs, slowestReadMs } = await flood(
    member,
    scene,
    together,
  );
  const [start, peak] = [startBytes, peakBytes].map((bytes) => Math.round(bytes / 1024 ** 2));
  const counts = Object.entries(statuses).map(([status, count]) => `${count} x ${status}`);
  console.log(
    `${title}: ${start} to ${peak} MiB, ${counts.join(", ")}, ${Math.round(durationMs)} ms, ` +
      `slowest small read ${Math.round(slowestReadMs)} ms`,
  );
  expect(faults).toEqual([]);
}

function declare(some: readonly Load[]): void {
  for (const load of some)
    if (isFullLevel || load.isFullOnly !== true) test(titleOf(load), () => check(titleOf(load), load));
}

const flooded = new Set([...Object.values(loadGroups).flat(), ...lastLoads].flatMap(requestsOf).map(entryOf));
const others = entries.filter(({ name }) => !flooded.has(name));

const { plain = [], unflooded = [] } = Object.groupBy(others, ({ name }) =>
  name.startsWith("GET ") ? "plain" : "unflooded",
);

test("each write and action has a load or is small", () => {
  expect(unflooded.filter(({ isSmall }) => !isSmall).map(({ name }) => name)).toEqual([]);
});

test("the runtime reports the limit of the cgroup", () => {
  expect(member.reportedLimitBytes()).toBe(limitBytes);
});

declare(plain.map(plainLoadOf));
for (const [name, loads] of Object.entries(loadGroups))
  describe(name, () => {
    afterAll(() => member.stop());
    declare(loads);
  });
test("large puts over gRPC succeed or are refused", async () => {
  const { url } = await member.running();
  const put = { key: Buffer.from("/written"), value: Buffer.alloc(1_000_000, "v") };
  const clients = Array.from({ length: 300 }, () => new GrpcClient(url));
  const outcomes = await Promise.all(
    clients.map((client) => client.call(KV.method.put, put, { timeoutMs: 120_000 }).then(() => "ok", String)),
  );
  for (const client of clients) client.close();
  expect(outcomes).toContain("ok");
  expect(outcomes.filter((outcome) => !/^ok$|too many requests/.test(outcome))).toEqual([]);
});
test("all kinds of loads at once", () => check("all kinds of loads at once", ...mixedLoads));
declare(lastLoads);
