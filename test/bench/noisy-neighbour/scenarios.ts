/** The profile `noisy-neighbour`: what 50 light tenants notice while one more floods the cluster. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { spawn } from "node:child_process";
import { messageOf } from "../../../src/base/errors";
import { benchValue } from "../../../src/command/bench/requests";
import { Auth, KV } from "../../../src/proto/gen/etcd/rpc_pb";
import type { Cluster } from "../../tools/cluster";
import { runBench } from "../load";
import { median } from "../results";
import { type Bench, higher, lower, type Measure, type Outcome, type Row, type Scenario } from "../scenario";
import type { FloodPlan, FloodTotals } from "./flood";
import { Session } from "./session";
import { type TenantReport, Tenants } from "./tenants";

const p99GoalMs = 25;
const objectValueBytes = 256;
const historyValueBytes = 1_024;
const objectPrefix = "/noisy/objects/";
const tenantNames = Array.from({ length: 50 }, (_, at) => `tenant-${at}`);
const withoutScheduling = "--fair-scheduling=false";

/** Writes come last, because they leave a long history. */
const floods = [
  { kind: "lists", title: "(b) lists of 100,000 objects on 50 connections", unit: "MB/s" },
  { kind: "watches", title: "(c) 1,000 watches from an old revision", unit: "MB/s" },
  { kind: "writes", title: "(a) writes of 4 KB, 1,000 in flight", unit: "/s" },
] as const;

const cases = floods.flatMap((flood) => [
  { ...flood, name: flood.kind, title: `${flood.title}, separate users`, isOneUser: false },
  { ...flood, name: `${flood.kind}-one-user`, title: `${flood.title}, one user`, isOneUser: true },
]);
type Case = (typeof cases)[number];

interface CaseResult extends TenantReport {
  readonly floodRate: number;
  readonly floodErrors: number;
}

/** Runs `use` with a new cluster, and removes that afterwards. */
async function withCluster<Result>(
  starting: Promise<Cluster>,
  use: (cluster: Cluster) => Promise<Result>,
): Promise<Result> {
  const cluster = await starting;
  try {
    return await use(cluster);
  } finally {
    await cluster.kill();
    for (const { dataDir } of cluster.members) rmSync(dataDir, { recursive: true, force: true });
  }
}

async function writeObjects(session: Session, objects: number): Promise<void> {
  const values = Array.from({ length: 1_009 }, (_, seed) => benchValue(objectValueBytes, seed));
  const fill = async (lane: number): Promise<void> => {
    for (let first = lane * 100; first < objects; first += 400) {
      const success = Array.from({ length: Math.min(100, objects - first) }, (_, at) => {
        const key = Buffer.from(`${objectPrefix}${first + at}`);
        return {
          request: { case: "requestPut", value: { key, value: values[(first + at) % values.length]! } },
        } as const;
      });
      await session.ask(KV.method.txn, { success });
    }
  };
  await Promise.all([0, 1, 2, 3].map(fill));
}

/**
 * Each event has its own revision. etcd sends 1,000 revisions in one response, so 1,000 watches of the objects would
 * take more memory than the machine has.
 */
async function writeHistory(session: Session, events: number): Promise<FloodPlan["history"]> {
  const prefix = "/noisy/history/";
  const { header } = await session.ask(KV.method.range, { key: Buffer.from(prefix) });
  for (let first = 0; first < events; first += 500) {
    const puts = Array.from({ length: 500 }, (_, at) =>
      session.ask(KV.method.put, {
        key: Buffer.from(`${prefix}${at}`),
        value: benchValue(historyValueBytes, first + at),
      }),
    );
    await Promise.all(puts);
  }
  return { prefix, revision: Number(header!.revision), bytes: events * historyValueBytes };
}

/** Waits until each member commits a login quickly. etcd can take a while to recover from a flood. */
async function recover(ports: readonly number[]): Promise<void> {
  const untilMs = performance.now() + 20_000;
  for (const port of ports) {
    const session = await Session.open(port);
    for (let isQuick = false; !isQuick && performance.now() < untilMs;) {
      const sinceMs = performance.now();
      const [{ status }] = await Promise.allSettled([session.logIn("root")]);
      isQuick = status === "fulfilled" && performance.now() - sinceMs < 200;
      if (!isQuick) await Bun.sleep(100);
    }
    session.close();
  }
}

async function addUsers(session: Session): Promise<void> {
  await Promise.all([...tenantNames, "noisy"].map((name) => session.addUser(name, `/${name}/`)));
  await Promise.all(["root", "shared"].map((name) => session.addUser(name, "/")));
  await session.ask(Auth.method.authEnable, {});
}

/** Starts the flood. `totals` asks it what it has done so far. */
function startFlood(plan: FloodPlan) {
  const child = spawn(process.execPath, [join(import.meta.dir, "flood.ts")], {
    stdio: ["pipe", "pipe", "inherit"],
  });
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  return {
    async totals(): Promise<FloodTotals> {
      child.stdin.write(`${JSON.stringify(plan)}\n`);
      const { done, value } = await lines.next();
      if (done === true) throw new Error("the flooding client has exited");
      return JSON.parse(value) as FloodTotals;
    },
    stop: () => void child.kill("SIGKILL"),
  };
}

/** Without a case, the tenants run alone. */
async function runCase(
  { quick }: Bench,
  ports: readonly number[],
  history: FloodPlan["history"],
  flooding: Case | undefined,
): Promise<CaseResult> {
  await recover(ports);
  const session = await Session.open(ports[0]!);
  const tenants = new Tenants();
  let flood: ReturnType<typeof startFlood> | undefined;
  try {
    const logIn = (name: string) => session.logIn(flooding?.isOneUser === true ? "shared" : name);
    const logins = [];
    for (const [at, name] of tenantNames.entries())
      logins.push({ port: ports[at % ports.length]!, token: await logIn(name), prefix: `/${name}/pods/` });
    const token = await logIn("noisy");
    await tenants.start(logins);
    const eventPrefix = "/noisy/events/";
    flood = flooding && startFlood({ kind: flooding.kind, ports, token, objectPrefix, history, eventPrefix });
    await flood?.totals();
    await Bun.sleep(quick ? 200 : 3_000);
    const before = await flood?.totals();
    await tenants.measure(quick ? 700 : flood === undefined ? 2_000 : 6_000);
    const after = await flood?.totals();
    flood?.stop();
    const report = await tenants.report();
    if (before === undefined || after === undefined) return { ...report, floodRate: 0, floodErrors: 0 };
    const done = ({ writes, receivedBytes }: FloodTotals) =>
      flooding?.kind === "writes" ? writes : receivedBytes / 1e6;
    const floodRate = (1_000 * (done(after) - done(before))) / (after.atMs - before.atMs);
    return { ...report, floodRate, floodErrors: after.errors };
  } finally {
    flood?.stop();
    tenants.close();
    session.close();
  }
}

/** The results by the name of their case, and of the tenants alone as "calm". */
async function runCases(
  bench: Bench,
  cluster: Cluster,
  failures: string[],
): Promise<Map<string, CaseResult>> {
  const ports = cluster.members.map(({ clientPort }) => clientPort);
  const chosen = cases.filter(({ name }) => bench.runs(name));
  const has = (flood: Case["kind"]) => chosen.some(({ kind }) => kind === flood);
  const session = await Session.open(ports[0]!);
  if (has("lists")) await writeObjects(session, bench.objects ?? (bench.quick ? 5_000 : 100_000));
  const history = await writeHistory(session, has("watches") ? (bench.quick ? 1_000 : 10_000) : 0);
  await addUsers(session);
  session.close();
  const results = new Map<string, CaseResult>();
  if (bench.runs("calm")) results.set("calm", await runCase(bench, ports, history, undefined));
  for (const one of chosen) {
    try {
      const result = await runCase(bench, ports, history, one);
      if (result.errors.length > 0) process.stderr.write(` (${one.name}: ${result.errors[0]})`);
      results.set(one.name, result);
    } catch (error) {
      failures.push(`${one.name}: ${messageOf(error)}`);
    }
  }
  return results;
}

async function noisyNeighbour(bench: Bench): Promise<Outcome> {
  const flags = ["--bcrypt-cost", "4", "--quota-backend-bytes", String(8 * 1024 ** 3)];
  const failures: string[] = [];
  const run = (starting: Promise<Cluster>) =>
    withCluster(starting, (cluster) => runCases(bench, cluster, failures));
  const first = bench.startCluster(flags);
  const results = await run(first);
  const hasSwitch = (await first).kind === "keelson" && bench.runs("off");
  const unscheduled = hasSwitch ? await run(bench.startCluster([...flags, withoutScheduling])) : undefined;
  const measures: Record<string, Measure> = {};
  for (const [name, { p99Ms, eventP99Ms, errors, lostLeases, floodRate, floodErrors }] of results) {
    const off = unscheduled?.get(name);
    const isHarmless = off !== undefined && off.p99Ms <= p99GoalMs && off.errors.length === 0;
    measures[`${name} p99`] = { value: p99Ms, doesNotCount: name !== "calm" && isHarmless };
    if (name === "calm") continue;
    const values = {
      events: eventP99Ms,
      errors: errors.length,
      leases: lostLeases,
      rate: floodRate,
      refused: floodErrors,
    };
    const offValues = off && {
      "off p99": off.p99Ms,
      "off rate": off.floodRate,
      share: floodRate / off.floodRate,
    };
    for (const [key, value] of Object.entries({ ...values, ...offValues }))
      measures[`${name} ${key}`] = { value };
  }
  return { measures, stallMs: 0, failures };
}

function rowsOf({ name, title, unit }: Case): Row[] {
  return [
    { ...lower(`${name} p99`, `${title}: tenants' p99`, "ms", 0.2), ownGoal: p99GoalMs },
    lower(`${name} off p99`, "  the same with scheduling off", "ms"),
    lower(`${name} events`, "  tenants' watch events, p99", "ms"),
    { ...lower(`${name} errors`, "  tenants' errors", "count"), ownGoal: 0 },
    { ...lower(`${name} leases`, "  tenants' lost leases", "count"), ownGoal: 0 },
    higher(`${name} rate`, "  the flood's rate", unit),
    higher(`${name} off rate`, "  the same with scheduling off", unit),
    lower(`${name} refused`, "  the flood's errors", "count"),
  ];
}

const uncontendedLoads = {
  put: "put --key-space 1000 --value-size 256",
  get: "range --key-space 1000 --value-size 256",
};

/** One flow saturates one member. Runs with and without scheduling alternate, and the median ratio counts. */
async function uncontendedCost(bench: Bench): Promise<Outcome> {
  const time = bench.quick ? "--duration 200ms" : "--duration 7s";
  const failures: string[] = [];
  const cpuOf = (flags: readonly string[]) =>
    withCluster(bench.startCluster(flags, 1), async ({ members }) => {
      const costs = [];
      for (const load of Object.values(uncontendedLoads)) {
        const options = `${load} --key-prefix /registry/pods/ --key-size 32 --clients 8 --in-flight 32 --no-probe ${time}`;
        const result = await runBench(members[0]!.server!, options.split(" "));
        failures.push(...result.failures);
        costs.push(result.serverCpuMicroseconds);
      }
      return costs;
    });
  const pairs: { on: number[]; off: number[] }[] = [];
  while (pairs.length < (bench.quick ? 1 : 3))
    pairs.push({ on: await cpuOf([]), off: await cpuOf([withoutScheduling]) });
  const measures = Object.keys(uncontendedLoads).map((name, at): [string, Measure] => [
    name,
    {
      value: median(pairs.map(({ on, off }) => (100 * on[at]!) / off[at]!)),
      serverCpuMicroseconds: median(pairs.map(({ on }) => on[at]!)),
    },
  ]);
  return { measures: Object.fromEntries(measures), stallMs: 0, failures };
}

export const noisyNeighbourScenarios: readonly Scenario[] = [
  {
    name: "noisy-neighbour",
    heavy: true,
    reportsPartialResults: true,
    phases: ["calm", ...cases.map(({ name }) => name), "off"],
    rows: [
      lower("calm p99", "50 tenants, 300 requests/s in all, no flood: p99", "ms"),
      ...cases.toSorted((a, b) => a.title.slice(0, 3).localeCompare(b.title.slice(0, 3))).flatMap(rowsOf),
    ],
    run: noisyNeighbour,
  },
  {
    name: "scheduling-cost",
    heavy: true,
    isKeelsonOnly: true,
    rows: Object.keys(uncontendedLoads).map((name) => ({
      ...lower(name, `no contention: CPU per ${name}, of that with scheduling off`, "%"),
      ownGoal: 105,
    })),
    run: uncontendedCost,
  },
];
