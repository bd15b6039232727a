/**
 * `npm run bench`: this build beside a real etcd, or beside another build, on one machine in one run, all syncing
 * their logs. Samples are interleaved; the table shows medians and their ratio. After each run the store's revision
 * must have advanced by the number of successes; where a check fails or a generator saturates, the table says so.
 */
import { accessSync, constants, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";

import { nearestName } from "../../src/config/nearest";
import { ensureEtcd } from "../tools/etcd";
import { type Cluster, startCluster } from "../tools/cluster";
import { repositoryDir, runToEnd } from "../tools/install";
import { startManagedCluster } from "../tools/managed-cluster";
import { type Server, startEtcd, startKeelson } from "../tools/server";
import { accessScenarios } from "./access-scenarios";
import { controlPlaneScenarios } from "./control-plane";
import { ctlScenarios } from "./ctl-scenarios";
import { migrationScenario } from "./migration-scenario";
import { repairScenario } from "./repair-scenario";
import { againstBuild, compared, rowResult, type RowResult, shown, type Side, tableOf } from "./results";
import type { Bench, Outcome, Row, Scenario } from "./scenario";
import { basicScenarios } from "./scenarios";
import { snapshotScenarios } from "./snapshot-scenarios";
import { readCpuTicks, stealShare } from "./steal";
import { messageOf } from "../../src/base/errors";

const usualScenarios = [
  ...basicScenarios,
  ...accessScenarios,
  ...ctlScenarios,
  ...snapshotScenarios,
  migrationScenario,
  repairScenario,
];
const scenarios = [...usualScenarios, ...controlPlaneScenarios];
/** The rows of --profile control-plane. */
const controlPlaneRows = [...controlPlaneScenarios.map(({ name }) => name), "lone3", "failover"].join(",");

const usage = `usage: npm run bench -- [--rows ${scenarios.map(({ name }) => name).join(",")}]
  [--profile control-plane] [--pairs 5] [--quick] [--only keelson|etcd] [--against EXECUTABLE] [--json]`;

/** What runs on a side: a reference etcd, or a Keelson (this build where no executable is named). */
interface Subject {
  readonly name: string;
  readonly kind: "keelson" | "etcd";
  readonly executable?: string;
}

function fail(reason: string): never {
  process.stderr.write(`bench: ${reason}\n${usage}\n`);
  process.exit(2);
}

function readArguments() {
  try {
    return parseArgs({
      options: {
        rows: { type: "string" },
        profile: { type: "string" },
        pairs: { type: "string" },
        quick: { type: "boolean", default: false },
        only: { type: "string" },
        against: { type: "string" },
        json: { type: "boolean", default: false },
        help: { type: "boolean", default: false },
      },
    }).values;
  } catch (error) {
    return fail(messageOf(error));
  }
}

function chosenScenarios(rows: string | undefined): readonly Scenario[] {
  if (rows === undefined) return values.against === undefined ? usualScenarios : basicScenarios;
  return rows.split(",").map((name) => {
    const found = scenarios.find((scenario) => scenario.name === name);
    if (found !== undefined) return found;
    const nearest = nearestName(
      name,
      scenarios.map((scenario) => scenario.name),
    );
    return fail(`there is no row "${name}"${nearest === undefined ? "" : `; did you mean ${nearest}?`}`);
  });
}

/** Runs one scenario against one fresh server; its data lies on the repository's disk and is removed afterwards. */
async function sample(scenario: Scenario, subject: Subject, quick: boolean): Promise<Outcome> {
  const parent = join(repositoryDir, ".cache");
  mkdirSync(parent, { recursive: true });
  const scratch = mkdtempSync(join(parent, "bench-"));
  const started: Server[] = [];
  const clusters: Cluster[] = [];
  let lastStartMs = 0;
  const { kind, executable } = subject;
  const build = executable === undefined ? {} : { executable };
  const bench: Bench = {
    scratch,
    quick,
    get lastStartMs() {
      return lastStartMs;
    },
    async start(flags = [], port) {
      const options = {
        dataDir: join(scratch, "data"),
        flags,
        readyTimeoutMs: 120_000,
        ...(port && { port }),
      };
      const beginMs = performance.now();
      const server = await (kind === "etcd"
        ? startEtcd({ ...options, fsync: true })
        : startKeelson({ ...options, ...build, flags: [...flags, "--log-level", "warn"] }));
      lastStartMs = performance.now() - beginMs;
      started.push(server);
      return server;
    },
    async startCluster(flags = []) {
      const cluster = await startCluster({
        size: 3,
        kind,
        ...build,
        fsync: true,
        directory: join(scratch, "cluster"),
        flags: kind === "etcd" ? flags : [...flags, "--log-level", "warn"],
      });
      clusters.push(cluster);
      return cluster;
    },
    async startManagedCluster() {
      const cluster = await startManagedCluster({ size: 3, ...build, directory: join(scratch, "cluster") });
      clusters.push(cluster);
      return cluster;
    },
  };
  try {
    return await scenario.run(bench);
  } finally {
    for (const cluster of clusters) await cluster.stop();
    for (const server of started) if (server.exited === undefined) await server.stop();
    rmSync(scratch, { recursive: true, force: true });
  }
}

let etcdVersion = "";

async function referenceEtcd(): Promise<Subject> {
  etcdVersion = (await ensureEtcd()).version;
  return { name: `etcd ${etcdVersion}`, kind: "etcd" };
}

/** The executable is measured, because that is what users run. */
function compiledHere(): string {
  const named = process.env["KEELSON_BINARY"];
  if (named !== undefined && named !== "") return resolve(named);
  const outfile = join(repositoryDir, ".cache/bench-build/keelson");
  runToEnd([process.execPath, "src/build.ts", "--outfile", ".cache/bench-build/keelson"]);
  return outfile;
}

function otherBuild(path: string): Subject {
  const executable = resolve(path);
  try {
    accessSync(executable, constants.X_OK);
  } catch {
    return fail(`--against: ${path} is no executable; build one with "npm run build" in a checkout of it`);
  }
  return { name: path, kind: "keelson", executable };
}

const values = readArguments();
if (values.help) {
  process.stdout.write(`${usage}\n`);
  process.exit(0);
}
const pairs = values.pairs === undefined ? undefined : Number(values.pairs);
if (pairs !== undefined && !(Number.isInteger(pairs) && pairs > 0))
  fail(`--pairs: "${values.pairs}" is no count`);
if (values.only !== undefined && values.only !== "keelson" && values.only !== "etcd")
  fail(`--only: "${values.only}" is neither keelson nor etcd`);
if (values.only !== undefined && values.against !== undefined)
  fail("--only and --against exclude each other");
if (values.profile !== undefined && values.profile !== "control-plane")
  fail(`--profile: "${values.profile}" is not control-plane`);
const chosen = chosenScenarios(values.rows ?? (values.profile && controlPlaneRows));
// An exit ends the servers that were started; a signal alone would leave them running.
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
const subjects: Record<Side, Subject> =
  values.against === undefined
    ? {
        ours: { name: "keelson", kind: "keelson", executable: compiledHere() },
        theirs: await referenceEtcd(),
      }
    : {
        theirs: otherBuild(values.against),
        ours: { name: "this build", kind: "keelson", executable: compiledHere() },
      };
const sides = (["ours", "theirs"] as const).filter(
  (side) => values.only === undefined || subjects[side].kind === values.only,
);
const goalsOf = (row: Row): Row => (values.against === undefined ? row : againstBuild(row));

const results: RowResult[] = [];
const failures: string[] = [];
const stalls: Partial<Record<Side, number>> = {};
for (const scenario of chosen) {
  const outcomes: Record<Side, Outcome[]> = { ours: [], theirs: [] };
  // The noise between runs can exceed the difference between two builds, so one pair is not enough.
  const runsOnce = values.quick || (scenario.heavy && values.against === undefined);
  const repetitions = pairs ?? (runsOnce ? 1 : 5);
  for (let pair = 0; pair < repetitions; pair++) {
    // Whoever goes first meets a quieter disk; they take turns.
    for (const side of pair % 2 === 0 ? sides : sides.toReversed()) {
      const { name, kind } = subjects[side];
      if (scenario.isKeelsonOnly && kind !== "keelson") continue;
      process.stderr.write(`${scenario.name} ${pair + 1}/${repetitions}: ${name} ...`);
      try {
        const before = readCpuTicks();
        const outcome = await sample(scenario, subjects[side], values.quick);
        const stealPercent = Math.round(100 * stealShare(before, readCpuTicks()));
        outcomes[side].push(outcome);
        // Rows without a probe report 0.
        if (outcome.stallMs > 0) stalls[side] = Math.max(stalls[side] ?? 0, outcome.stallMs);
        for (const failure of outcome.failures) failures.push(`${scenario.name}, ${name}: ${failure}`);
        const said = Object.values(outcome.measures).map(({ value }) => shown(value));
        process.stderr.write(` ${said.join(" ")} (steal ${stealPercent} %)\n`);
      } catch (error) {
        failures.push(`${scenario.name}, ${name}: ${messageOf(error)}`);
        process.stderr.write(" failed\n");
      }
    }
  }
  for (const row of scenario.rows) results.push(rowResult(goalsOf(row), outcomes));
}
// The longest of all runs says nothing about a median, so it has no goal against another build.
const stallRow: Row = {
  key: "stall",
  title: "longest stall during any of these",
  unit: "ms",
  better: "lower",
  ...(values.against === undefined ? { ownGoal: 50 } : {}),
};
results.push(compared(stallRow, stalls.ours, stalls.theirs));

const names = { ours: subjects.ours.name, theirs: subjects.theirs.name };
if (values.json) {
  const compare = values.against === undefined ? { etcd: etcdVersion } : { against: names.theirs };
  process.stdout.write(`${JSON.stringify({ ...compare, quick: values.quick, results, failures })}\n`);
} else {
  process.stdout.write(`${tableOf(results, names)}\n`);
  if (values.quick) {
    process.stdout.write(
      "quick: shorter runs and fewer keys than the titles say; this shows that it works, no more\n",
    );
  }
  for (const failure of failures) process.stdout.write(`FAIL ${failure}\n`);
}
process.exit(failures.length === 0 ? 0 : 1);
