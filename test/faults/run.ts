/**
 * `bun run faults`: real processes under fault, judged by their histories. Six scenarios by default; `--all` for
 * every one, `--subject etcd` for the same with a real etcd, which calibrates the judges. `--profile everything`
 * runs seeds of `everything/` instead.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { nearestName } from "../../src/config/nearest";
import { repositoryDir, runToEnd } from "../tools/install";
import { lanesMax } from "../tools/scheduler";
import { actionNames } from "./everything/actions/all";
import { runSeeds } from "./everything/seeds";
import { writeReport } from "./report";
import { type RunResult, ScenarioRun } from "./scenario-run";
import { scenarios } from "./scenarios";

const regular = ["leader-kill", "pause-leader", "partition", "slow-disk-leader", "kill-all", "snapshot"];
const names = scenarios.map(({ name }) => name);
const usage = `usage: bun run faults -- [--scenario ${names.join(",")}] [--all] [--seconds 12] [--seed 1]
  [--rounds 1] [--subject keelson|etcd] [--keep]
       bun run faults -- --profile everything [--seeds 1..60,75] [--jobs 1] [--seconds 20] [--keep]
  [--actions ${actionNames.join(",")}]`;

function fail(reason: string): never {
  process.stderr.write(`faults: ${reason}\n${usage}\n`);
  process.exit(2);
}

const { values } = parseArgs({
  options: {
    scenario: { type: "string" },
    all: { type: "boolean", default: false },
    profile: { type: "string" },
    seeds: { type: "string" },
    jobs: { type: "string", default: "1" },
    actions: { type: "string" },
    seconds: { type: "string" },
    seed: { type: "string", default: "1" },
    rounds: { type: "string", default: "1" },
    subject: { type: "string", default: "keelson" },
    keep: { type: "boolean", default: false },
    help: { type: "boolean", default: false },
  },
});
if (values.help) {
  process.stdout.write(`${usage}\n`);
  process.exit(0);
}
const { subject } = values;
if (subject !== "keelson" && subject !== "etcd") fail(`--subject: "${subject}" is neither keelson nor etcd`);
const { profile } = values;
if (profile !== undefined && profile !== "everything") fail(`--profile: "${profile}" is not "everything"`);
if (profile !== undefined && subject === "etcd") fail("--profile cannot be combined with --subject etcd");
const seconds = Number(values.seconds ?? (profile === undefined ? 12 : 20));
const [seed, rounds, jobs] = [Number(values.seed), Number(values.rounds), Number(values.jobs)];
if (!Number.isInteger(jobs) || jobs < 1 || jobs > lanesMax) fail(`--jobs must be between 1 and ${lanesMax}`);
const seeds = (values.seeds ?? values.seed).split(",").flatMap((part) => {
  const [, first, last = first] = /^(\d+)(?:\.\.(\d+))?$/.exec(part) ?? [];
  const length = Number(last) - Number(first) + 1;
  if (profile !== undefined && !(length > 0))
    fail(`--seeds: "${part}" is not a number or a range such as 1..60`);
  return Array.from({ length }, (_, index) => Number(first) + index);
});
const actions = values.actions?.split(",");
for (const name of actions ?? [])
  if (!actionNames.includes(name)) fail(`--actions: unknown action "${name}"`);
if (!(seconds > 0)) fail(`--seconds: "${values.seconds}" is no time`);
if (!Number.isInteger(seed)) fail(`--seed: "${values.seed}" is no whole number`);
if (!(rounds >= 1)) fail(`--rounds: "${values.rounds}" is no count`);
const wanted = values.all ? names : (values.scenario?.split(",") ?? regular);
const chosen = wanted.map(
  (name) =>
    scenarios.find((scenario) => scenario.name === name) ??
    fail(`there is no scenario "${name}"; did you mean ${nearestName(name, names) ?? names.join(", ")}?`),
);

// The compiled file is what users run; it is built when there is none, or when the caller does not name one.
if (subject === "keelson" && process.env["KEELSON_BINARY"] === undefined) {
  const binary = join(repositoryDir, "dist/keelson");
  process.stderr.write("faults: building dist/keelson\n");
  runToEnd([process.execPath, join(repositoryDir, "src/build.ts")]);
  if (!existsSync(binary)) fail("the build left no dist/keelson");
  process.env["KEELSON_BINARY"] = binary;
}

function summary({ judgement, perSecond, seconds: took }: RunResult): string {
  const { counts } = judgement;
  const count = (name: string): number => counts[name] ?? 0;
  return (
    `${took.toFixed(0)} s, ${perSecond.toFixed(0)} successes/s, ${count("operations")} operations, ` +
    `${count("changes")} changes, ${count("unknown")} of unknown outcome (${count("unknownThatHappened")} happened), ` +
    `${count("watchEvents")} watch events, ${count("leases")} leases (${count("expired")} expired), ${count("undecided")} undecided`
  );
}

// Ends what was started, too: the members are killed when this process ends.
for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => process.exit(130));

if (profile !== undefined) {
  if (values.keep) process.env["KEELSON_TEST_KEEP"] = "1";
  process.exit((await runSeeds(seeds, jobs, { seconds, actions })) ? 0 : 1);
}

let passed = 0;
let failed = 0;
const knownFailures: string[] = [];
for (let round = 0; round < rounds; round++) {
  for (const scenario of chosen) {
    if (subject === "etcd" && scenario.notForEtcd !== undefined) {
      console.log(`- ${scenario.name}: left out, ${scenario.notForEtcd}`);
      continue;
    }
    const run = new ScenarioRun(scenario, { subject, seed: seed + round, seconds });
    const result = await run.run();
    const { problems, uninformative } = result.judgement;
    const good = problems.length === 0 && !uninformative;
    const known = subject === "etcd" && !good ? scenario.etcdFails : undefined;
    if (good) passed++;
    else if (known === undefined) failed++;
    else knownFailures.push(`${scenario.name}: ${known}`);
    const verdict = good ? "ok" : problems.length > 0 ? "FAILED" : "UNINFORMATIVE";
    console.log(
      `${good ? "+" : "!"} ${scenario.name} (seed ${seed + round}): ${verdict}; ${summary(result)}`,
    );
    for (const note of result.notes) console.log(`    ${note}`);
    for (const problem of problems.slice(0, 4)) console.log(`  ! ${problem.slice(0, 3_000)}`);
    if (problems.length > 4) console.log(`  ! and ${problems.length - 4} more, see the report`);
    if (!good || values.keep) {
      console.log(`    timeline: ${writeReport(run, result)}; data and logs: ${result.directories.at(-1)}`);
    }
  }
}
for (const failure of knownFailures) console.log(`known of etcd 3.6.16: ${failure}`);
console.log(`${passed} passed, ${failed} failed`);
if (values.keep) process.env["KEELSON_TEST_KEEP"] = "1";
process.exit(failed === 0 ? 0 : 1);
