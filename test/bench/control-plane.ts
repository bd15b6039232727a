/** The rows of an ordinary day: a fixed rate of guarded writes and reads, idleness, a start. And the largest load. */
import type { Cluster } from "../tools/cluster";
import type { Server } from "../tools/server";
import { processCpuMs, runBench } from "./load";
import { meterThreads, proportionalBytes, sumOf, threadCosts } from "./process-cost";
import { type Bench, lower, type Measure, type Outcome, type Scenario } from "./scenario";

export const serversOf = (cluster: Cluster): Server[] => cluster.members.map(({ server }) => server!);
const megabytesOf = (servers: readonly Server[]): number =>
  sumOf(servers, ({ pid }) => proportionalBytes(pid)) / 1e6;

function offer(servers: readonly Server[], profile: string, more: string) {
  return runBench(servers, `--profile ${profile} --no-probe ${more}`.split(" "));
}

function steady(rate: number): Scenario {
  const phases = [
    { name: "first minute", seconds: 60, goals: { cpu: 0.8, p50: 0.9, p99: 1 } },
    { name: "after a minute", seconds: 20, goals: { cpu: 0.7, p50: 0.8, p99: 0.9 } },
  ];
  return {
    name: `steady-${rate}`,
    heavy: true,
    rows: [
      ...phases.flatMap(({ name, goals }) => [
        lower(`${name} cpu`, `${rate} ops/s, ${name}: CPU of three members per operation`, "us", goals.cpu),
        lower(`${name} p50`, "the same, txn p50", "ms", goals.p50),
        lower(`${name} p99`, "the same, txn p99", "ms", goals.p99),
      ]),
      lower("memory", `${rate} ops/s: Pss of three members`, "MB", 1),
    ],
    async run(bench) {
      const servers = serversOf(await bench.startCluster());
      const measures: Record<string, Measure> = {};
      const failures: string[] = [];
      for (const { name, seconds } of phases) {
        const result = await offer(
          servers,
          "control-plane",
          `--rate ${rate} --duration ${bench.quick ? 2 : seconds}s`,
        );
        failures.push(...result.failures);
        measures[`${name} cpu`] = { value: result.serverCpuMicroseconds };
        measures[`${name} p50`] = { value: result.latencyMs!.p50 };
        measures[`${name} p99`] = { value: result.latencyMs!.p99 };
      }
      measures["memory"] = { value: megabytesOf(servers) };
      return { measures, stallMs: 0, failures };
    },
  };
}

/** The memory of members soon after their start. */
export const lightLoadScenario: Scenario = {
  name: "light-load",
  pairs: 3,
  rows: [
    lower("resident", "three members after 8 s at 100 requests/s: resident memory", "MB", 2),
    lower("proportional", "the same, Pss", "MB"),
  ],
  async run(bench) {
    const servers = serversOf(await bench.startCluster());
    const { failures } = await offer(
      servers,
      "control-plane",
      `--rate 100 --duration ${bench.quick ? 1 : 8}s`,
    );
    const resident = { value: sumOf(servers, (server) => server.residentBytes()) / 1e6 };
    return { measures: { resident, proportional: { value: megabytesOf(servers) } }, stallMs: 0, failures };
  },
};

const warmRates = [500, 100];

/**
 * The steady rows without their first minute. Compilation is triggered by call counts, so the members get the requests
 * of a minute at 500 per second in ten seconds. Each measurement has at least 1,000 guarded writes.
 */
export const warmScenario: Scenario = {
  name: "warm",
  pairs: 3,
  rows: warmRates.flatMap((rate) => [
    lower(`${rate} p99`, `control plane, three warm members, ${rate} ops/s: txn p99`, "ms", 1),
    lower(`${rate} p50`, "the same, txn p50", "ms"),
  ]),
  async run(bench) {
    const servers = serversOf(await bench.startCluster());
    const warmUp = await offer(servers, "control-plane", `--rate 3000 --total ${bench.quick ? 300 : 30_000}`);
    const failures = [...warmUp.failures];
    const measures: Record<string, Measure> = {};
    for (const rate of warmRates.filter((one) => bench.runs(String(one)))) {
      const time = bench.quick ? "--duration 1s" : `--warm-up 2s --duration ${rate === 100 ? 20 : 10}s`;
      const result = await offer(servers, "control-plane", `--rate ${rate} ${time}`);
      failures.push(...result.failures);
      const { latencyMs, serverCpuMicroseconds } = result;
      measures[`${rate} p99`] = { value: latencyMs!.p99, serverCpuMicroseconds };
      measures[`${rate} p50`] = { value: latencyMs!.p50 };
    }
    return { measures, stallMs: 0, failures };
  },
  phases: warmRates.map(String),
};

async function idle(bench: Bench): Promise<Outcome> {
  const pids = serversOf(await bench.startCluster()).map(({ pid }) => pid);
  const seconds = bench.quick ? 1 : 15;
  await Bun.sleep(seconds * 1_000);
  const threads = meterThreads(pids);
  const beforeMs = sumOf(pids, processCpuMs);
  await Bun.sleep(seconds * 1_000);
  const measures = {
    cpu: { value: (sumOf(pids, processCpuMs) - beforeMs) / seconds },
    "wake-ups": { value: sumOf(threads(), ({ wakeUps }) => wakeUps) / seconds },
  };
  return { measures, stallMs: 0, failures: [] };
}

async function start(bench: Bench): Promise<Outcome> {
  const beginMs = performance.now();
  const pids = serversOf(await bench.startCluster()).map(({ pid }) => pid);
  const time = { value: performance.now() - beginMs };
  const cpu = { value: sumOf(threadCosts(pids).values(), ({ cpuMs }) => cpuMs) };
  return { measures: { cpu, time }, stallMs: 0, failures: [] };
}

function guarded(name: string, members: string, serve: (bench: Bench) => Promise<Server[]>): Scenario {
  const title = `guarded writes, ${members}, 400 in flight, 512 B`;
  return {
    name,
    rows: [{ key: name, title, unit: "/s", better: "higher", ratioGoal: 2.5 }],
    async run(bench) {
      const time = bench.quick ? "--duration 1s" : "--warm-up 3s --duration 5s";
      const { perSecond, serverCpuMicroseconds, saturated, failures } = await offer(
        await serve(bench),
        "guarded-writes",
        `--clients 400 ${time}`,
      );
      return {
        measures: { [name]: { value: perSecond, serverCpuMicroseconds, saturated } },
        stallMs: 0,
        failures,
      };
    },
  };
}

const largeRates = [2_000, 4_000, 7_000, 10_000, 14_000];
const heldP99Ms = 100;

/** Raises the rate until it is no longer held. The figures are those of the last rate that was. */
async function largeCluster(bench: Bench): Promise<Outcome> {
  const cluster = await bench.startCluster(["--quota-backend-bytes", String(8 * 1024 ** 3)]);
  const servers = serversOf(cluster);
  const failures: string[] = [];
  for (const [prefix, objects] of [
    ["bench/others/", 870_000],
    ["bench/leases/", 130_000],
  ] as const) {
    const keys = bench.quick ? objects / 100 : objects;
    const fill = `put --sequential --clients 9 --in-flight 100 --no-probe --value-size 500 --key-prefix ${prefix} --key-size 29 --key-space ${keys} --total ${keys}`;
    failures.push(...(await runBench(servers, fill.split(" "))).failures);
  }
  let measures: Record<string, Measure> = { rate: { value: 0 } };
  for (const rate of largeRates) {
    const threads = meterThreads([(await cluster.leader()).server!.pid]);
    const time = bench.quick ? "--duration 1s" : "--warm-up 3s --duration 10s";
    const result = await offer(servers, "large-cluster", `--rate ${rate} --clients 2000 ${time}`);
    if (result.failures.length > 0 || result.latencyMs!.p99 > heldP99Ms) {
      process.stderr.write(
        ` (${rate}/s not held: ${result.failures[0] ?? `p99 ${result.latencyMs!.p99} ms`})`,
      );
      break;
    }
    const costs = threads();
    const writes = result.operations + (result.warmUpOperations ?? 0);
    const perWrite = (names: RegExp): Measure => ({
      value: (1_000 * sumOf(costs, ({ name, cpuMs }) => (names.test(name) ? cpuMs : 0))) / writes,
    });
    measures = {
      rate: { value: rate, serverCpuMicroseconds: result.serverCpuMicroseconds },
      p99: { value: result.latencyMs!.p99 },
      memory: { value: megabytesOf(servers) },
      leader: perWrite(/./),
      // Go's threads have no jobs of their own.
      ...(cluster.kind === "keelson" && {
        loop: perWrite(/^main$/),
        disk: perWrite(/^(Bun Pool|Worker)/),
        compilers: perWrite(/^JIT/),
      }),
    };
  }
  return { measures, stallMs: 0, failures };
}

export const controlPlaneScenarios: readonly Scenario[] = [
  steady(100),
  steady(500),
  {
    name: "idle",
    heavy: true,
    rows: [
      lower("cpu", "three idle members: CPU", "ms/s", 1),
      lower("wake-ups", "the same, wake-ups", "/s", 1),
    ],
    run: idle,
  },
  {
    name: "start",
    rows: [
      lower("cpu", "start of three empty members: CPU", "ms", 2),
      lower("time", "the same, time", "ms", 1.5),
    ],
    run: start,
  },
  guarded("guarded", "one member", async (bench) => [await bench.start()]),
  guarded("guarded3", "three members", async (bench) => serversOf(await bench.startCluster())),
  {
    name: "large-cluster",
    heavy: true,
    rows: [
      {
        key: "rate",
        title: "writes of 130,000 nodes: of 14,000 held at p99 <= 100 ms",
        unit: "/s",
        better: "higher",
      },
      lower("p99", "at that rate: p99", "ms"),
      lower("memory", "Pss of three members", "MB"),
      lower("leader", "the leader's CPU per write", "us"),
      lower("loop", "of that, event loop", "us"),
      lower("disk", "of that, syncs and checkpoints", "us"),
      lower("compilers", "of that, compilers (the rest is memory management)", "us"),
    ],
    run: largeCluster,
  },
];
