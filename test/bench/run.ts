/**
 * `npm run bench`: this build beside a real etcd, or beside another build, on one machine in one run, all syncing
 * their logs. Samples are interleaved; the table shows medians and their ratio. After each run the store's revision
 * must have advanced by the number of successes; where a check fails or a generator saturates, the table says so.
 */
import { accessSync, constants } from "node:fs";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";

import { messageOf } from "../../src/base/errors";
import { nearestName } from "../../src/config/nearest";
import { ensureEtcd } from "../tools/etcd";
import { repositoryDir, runToEnd } from "../tools/install";
import { ensureReleased, lastRelease } from "../tools/released";
import { KubernetesObjects } from "./objects/objects";
import { profiles, scenarios } from "./profiles";
import { againstBuild, compared, rowResult, type RowResult, shown, type Side, tableOf } from "./results";
import { sample, type SampleOptions, type Subject } from "./sample";
import type { Outcome, Row, Scenario } from "./scenario";
import { readCpuTicks, stealShare } from "./steal";

const usage = `usage: npm run bench -- [--rows ${scenarios.map(({ name }) => name).join(",")}]
  [--profile ${Object.keys(profiles).join("|")}] [--objects N] [--phases NAMES] [--pairs N] [--quick]
  [--only keelson|etcd] [--against EXECUTABLE|RELEASE|self] [--flags="SERVER FLAGS"] [--json]`;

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
        flags: { type: "string" },
        objects: { type: "string" },
        phases: { type: "string" },
        json: { type: "boolean", default: false },
        help: { type: "boolean", default: false },
      },
    }).values;
  } catch (error) {
    return fail(messageOf(error));
  }
}

function readCount(option: "pairs" | "objects", max: number): number | undefined {
  if (values[option] === undefined) return undefined;
  const count = Number(values[option]);
  if (Number.isInteger(count) && count > 0 && count <= max) return count;
  return fail(`--${option}: "${values[option]}" is not a number from 1 to ${max}`);
}

function expectOneOf(what: string, name: string, known: readonly string[]): void {
  if (known.includes(name)) return;
  const nearest = nearestName(name, known);
  fail(`there is no ${what} "${name}"${nearest === undefined ? "" : `; did you mean ${nearest}?`}`);
}

function chosenScenarios(): readonly Scenario[] {
  const { rows, profile = "control-plane" } = values;
  expectOneOf("profile", profile, Object.keys(profiles));
  if (rows === undefined) return profiles[profile]!;
  const names = scenarios.map(({ name }) => name);
  return rows.split(",").map((name) => {
    expectOneOf("row", name, names);
    return scenarios[names.indexOf(name)]!;
  });
}

/** The executable is measured, because that is what users run. */
function compiledHere(): string {
  const named = process.env["KEELSON_BINARY"];
  if (named !== undefined && named !== "") return resolve(named);
  const outfile = join(repositoryDir, ".cache/bench-build/keelson");
  runToEnd([process.execPath, "src/build.ts", "--outfile", ".cache/bench-build/keelson"]);
  return outfile;
}

/**
 * Returns the server to compare with: etcd by default, or else this build, the last release, or the given executable.
 */
async function opponent(against: string | undefined): Promise<Subject> {
  if (against === undefined) return { name: `etcd ${(await ensureEtcd()).version}`, kind: "etcd" };
  if (against === "self") return { name: "without the flags", kind: "keelson", executable: ourExecutable() };
  if (against === lastRelease)
    return { name: `keelson ${lastRelease}`, kind: "keelson", executable: ensureReleased() };
  const executable = resolve(against);
  try {
    accessSync(executable, constants.X_OK);
  } catch {
    return fail(`--against: ${against} is no executable; build one with "npm run build" in a checkout of it`);
  }
  return { name: against, kind: "keelson", executable };
}

function ourSubject({ ownFlags }: Scenario): Subject {
  const executable = ourExecutable();
  const given = values.flags?.split(" ").filter(Boolean) ?? [];
  return {
    name: ours,
    kind: "keelson",
    executable,
    flags: (scratch) => [...given, ...(ownFlags?.(scratch, executable) ?? [])],
  };
}

/** Runs the pairs of one scenario. A sample that fails a check does not count. */
async function measure(scenario: Scenario, theirs: Subject): Promise<Record<Side, Outcome[]>> {
  const sides = (["ours", "theirs"] as const).filter((side) =>
    side === "ours"
      ? values.only !== "etcd"
      : values.only !== "keelson" &&
        (theirs.kind === "etcd" ? !scenario.isKeelsonOnly : values.only === undefined),
  );
  const outcomes: Record<Side, Outcome[]> = { ours: [], theirs: [] };
  // The noise between runs can exceed the difference between two builds, so one pair is not enough.
  const runsOnce = values.quick || (scenario.heavy && values.against === undefined);
  const repetitions = pairs ?? (runsOnce ? 1 : (scenario.pairs ?? 5));
  for (let pair = 0; pair < repetitions; pair++) {
    // Whoever goes first meets a quieter disk; they take turns.
    for (const side of pair % 2 === 0 ? sides : sides.toReversed()) {
      const subject = side === "ours" ? ourSubject(scenario) : theirs;
      const failed = (failure: string) => failures.push(`${scenario.name}, ${subject.name}: ${failure}`);
      process.stderr.write(`${scenario.name} ${pair + 1}/${repetitions}: ${subject.name} ...`);
      try {
        const before = readCpuTicks();
        const outcome = await sample(scenario, subject, sampleOptions);
        const stealPercent = Math.round(100 * stealShare(before, readCpuTicks()));
        if (outcome.failures.length === 0 || scenario.reportsPartialResults) outcomes[side].push(outcome);
        // Rows without a probe report 0.
        if (outcome.stallMs > 0) stalls[side] = Math.max(stalls[side] ?? 0, outcome.stallMs);
        outcome.failures.forEach(failed);
        const said = Object.values(outcome.measures).map(({ value }) => shown(value));
        process.stderr.write(` ${said.join(" ")} (steal ${stealPercent} %)\n`);
      } catch (error) {
        failed(messageOf(error));
        process.stderr.write(` failed: ${messageOf(error)}\n`);
      }
    }
  }
  return outcomes;
}

const values = readArguments();
if (values.help) {
  process.stdout.write(`${usage}\n`);
  process.exit(0);
}
const pairs = readCount("pairs", 1_000);
if (values.only !== undefined && values.only !== "keelson" && values.only !== "etcd")
  fail(`--only: "${values.only}" is neither keelson nor etcd`);
if (values.only !== undefined && values.against !== undefined)
  fail("--only and --against exclude each other");
if (values.against === "self" && values.flags === undefined) fail("--against self requires --flags");
const chosen = chosenScenarios();
const phases = values.phases?.split(",");
for (const phase of phases ?? [])
  expectOneOf(
    "phase",
    phase,
    chosen.flatMap((scenario) => scenario.phases ?? []),
  );
const sampleOptions: SampleOptions = {
  quick: values.quick,
  objects: readCount("objects", KubernetesObjects.countMax),
  runs: (phase) => phases?.includes(phase) ?? true,
};
// An exit ends the servers that were started; a signal alone would leave them running.
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
let compiled: string | undefined;
const ourExecutable = (): string => (compiled ??= compiledHere());

/** One table for each subject that this build is compared with, by its name. */
const tables = new Map<string, RowResult[]>();
const failures: string[] = [];
const stalls: Partial<Record<Side, number>> = {};
const ours = values.against === undefined ? "keelson" : "this build";
const usual = await opponent(values.against);
const addTo = ({ name }: Subject, results: RowResult[]) =>
  tables.set(name, [...(tables.get(name) ?? []), ...results]);
for (const scenario of chosen) {
  const theirs = scenario.against === undefined ? usual : await opponent(scenario.against);
  const goalsOf = (row: Row): Row => (theirs === usual && theirs.kind !== "etcd" ? againstBuild(row) : row);
  const outcomes = await measure(scenario, theirs);
  const results = scenario.rows
    .map((row) => rowResult(goalsOf(row), outcomes))
    .filter((result) => phases === undefined || (result.ours ?? result.theirs) !== undefined);
  addTo(theirs, results);
  // A long run may be interrupted before it prints the whole table.
  if (chosen.length > 1) process.stderr.write(`${tableOf(results, { ours, theirs: theirs.name })}\n`);
}
// The longest of all runs says nothing about a median, so it has no goal against another build.
const stallRow: Row = {
  key: "stall",
  title: "longest stall during any of these",
  unit: "ms",
  better: "lower",
  ...(values.against === undefined ? { ownGoal: 50 } : {}),
};
if ((stalls.ours ?? stalls.theirs) !== undefined)
  addTo(usual, [compared(stallRow, stalls.ours, stalls.theirs)]);

if (values.json) {
  const compare =
    values.against === undefined ? { etcd: (await ensureEtcd()).version } : { against: usual.name };
  const results = [...tables].flatMap(([against, rows]) => rows.map((row) => ({ ...row, against })));
  const { quick, objects } = sampleOptions;
  process.stdout.write(`${JSON.stringify({ ...compare, quick, objects, results, failures })}\n`);
} else {
  for (const [theirs, results] of tables) process.stdout.write(`${tableOf(results, { ours, theirs })}\n`);
  if (values.quick) {
    process.stdout.write(
      "quick: shorter runs and fewer keys than the titles say; this shows that it works, no more\n",
    );
  }
  if (values.objects !== undefined)
    process.stdout.write(`--objects ${values.objects}: not the sizes in the titles\n`);
  for (const failure of failures) process.stdout.write(`FAIL ${failure}\n`);
}
process.exit(failures.length === 0 ? 0 : 1);
