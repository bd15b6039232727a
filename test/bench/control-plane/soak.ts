/**
 * Soak test: runs the control-plane load for an hour with encryption, backups and short-lived clients, and reports the
 * growth of resource use and latency after the first 15 minutes.
 */
import { join } from "node:path";
import type { Target } from "../../../src/client/fast-socket";
import { Connection } from "../../../src/client/grpc-connection";
import { callOnce } from "../../../src/command/bench/client";
import { KV, Lease } from "../../../src/proto/gen/etcd/rpc_pb";
import { backupStatus, untilBackedUp } from "../../tools/backups";
import { expectEqual } from "../large/calls";
import { encryptDataDirectory, recipient } from "../large/encryption";
import { median, shown } from "../results";
import { lower, outcomeOf, type Scenario } from "../scenario";
import { ApiServer, rangeOf } from "./api-server";
import { type Interval, measureInterval } from "./interval";
import { ControlPlaneLoad } from "./load";
import { type Members, startMembers } from "./members";

const full = { pods: 10_000, intervalMs: 60_000, intervalsPerQuarter: 15, compactionMs: 10_000 };
const quick = { pods: 300, intervalMs: 1_000, intervalsPerQuarter: 1, compactionMs: 2_000 };
const visitMs = 1_000;

/** The goals allow for the noise of each figure. */
const figures = [
  { key: "resident", title: "resident memory per member", unit: "MB", ownGoal: 1.05 },
  { key: "descriptors", title: "file descriptors", unit: "count", ownGoal: 1.05 },
  { key: "disk", title: "data directory", unit: "MB", ownGoal: 1.05 },
  { key: "cpu", title: "CPU per write", unit: "us", ownGoal: 1.2 },
  { key: "p50", title: "write p50", unit: "ms", ownGoal: 1.2 },
  { key: "p99", title: "write p99", unit: "ms", ownGoal: 1.2 },
  // A control: the generator does the same work in every minute, so its cost changes with the speed of the machine.
  { key: "generator", title: "CPU of the load generator", unit: "cores", ownGoal: undefined },
] as const;

/** A client that writes a key of its own, lists and watches. It disconnects without ending its lease or its watch. */
async function visit(target: Target, number: number): Promise<void> {
  const connection = await Connection.open(target, { userAgent: `visitor-${number}` });
  try {
    const client = new ApiServer(connection);
    const { ID } = await callOnce(connection, Lease.method.leaseGrant, { TTL: 10n });
    const key = Buffer.from(`/visitors/${number}/name`);
    const revision = await client.write(key, key, 0, ID);
    const { kvs } = await callOnce(connection, KV.method.range, { ...rangeOf("pods"), limit: 50n });
    expectEqual("pods in a page", kvs.length, 50);
    await Promise.race([client.watch("leases", revision, () => {}), Bun.sleep(visitMs)]);
  } finally {
    connection.close();
  }
}

async function comeAndGo(load: ControlPlaneLoad, { targets }: Members): Promise<never> {
  for (let number = 0; ; number++) {
    load.add(visit(targets[number % targets.length]!, number));
    await load.run(visitMs / 2);
  }
}

/** Requests what a monitoring system would, and checks that backups keep up. */
async function monitor({ servers }: Members): Promise<void> {
  for (const { url } of servers) await (await fetch(`${url}/metrics`)).text();
  const { problem, overdue } = (await backupStatus(servers[0]!.url)).destinations[0]!;
  if (problem !== undefined || overdue) throw new Error(`backups: ${problem ?? "overdue"}`);
}

export const soakScenario: Scenario = {
  name: "soak",
  pairs: 1,
  isKeelsonOnly: true,
  ownFlags: (scratch, executable) => [
    ...encryptDataDirectory(scratch, executable),
    ..."--backup-schedule=3m --backup-keep=last=3 --backup-log-interval=10s".split(" "),
    `--backup-to=${join(scratch, "backups")}`,
    `--backup-recipient=${recipient}`,
  ],
  rows: figures.flatMap(({ key, title, unit, ownGoal }) => [
    lower(key, `minutes 45 to 60: ${title}`, unit),
    { ...lower(`${key} growth`, "  relative to minutes 15 to 30", "x"), ...(ownGoal && { ownGoal }) },
  ]),
  async run(bench) {
    const options = { ...(bench.quick ? quick : full), perSecond: 500 };
    const { intervalMs, intervalsPerQuarter } = options;
    const members = await startMembers(bench);
    await untilBackedUp(members.servers[0]!.url);
    using load = await ControlPlaneLoad.start(members, options);
    load.add(comeAndGo(load, members));
    const intervals: Interval[] = [];
    while (intervals.length < 4 * intervalsPerQuarter) {
      const interval = await measureInterval(load, members.servers, intervalMs);
      const said = figures.map(({ key, unit }) => `${key} ${shown(interval[key])} ${unit}`);
      process.stderr.write(`\nminute ${intervals.push(interval)}: ${said.join(", ")}`);
      await monitor(members);
    }
    await load.finish();
    const ofQuarter = (at: number, key: keyof Interval) =>
      median(
        intervals.slice(at * intervalsPerQuarter, (at + 1) * intervalsPerQuarter).map((one) => one[key]),
      );
    const entries = figures.flatMap(({ key }) => [
      [key, ofQuarter(3, key)],
      [`${key} growth`, ofQuarter(3, key) / ofQuarter(1, key)],
    ]);
    return outcomeOf(Object.fromEntries(entries));
  },
};
