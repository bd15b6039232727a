/**
 * `npm test`, and with a flag such as `--ci` the other test commands. Other arguments select the files whose path
 * contains one of them, or subjects, or parts of the full level. The last line is "N passed, N failed", after a list of
 * the failures.
 */
import { availableParallelism } from "node:os";
import { basename } from "node:path";
import { parseArgs } from "node:util";
import { shortRunSettings } from "./runtime/short-run";
import { buildExecutable } from "./tools/executable";
import { addTally, emptyTally, type Tally } from "./tools/junit";
import { testTimeoutMs } from "./tools/level";
import { installSystemTools, unitTestPath, systemPlan } from "./tools/requirements";
import { lanesMax, runInLanes } from "./tools/scheduler";
import { subjects } from "./tools/subjects";
import {
  exclusiveFiles,
  isPart,
  isSystemFile,
  partNames,
  processesOf,
  startsWithAny,
  type Suite,
  suiteCommands,
  suiteLevels,
  suiteOf,
  testFiles,
} from "./tools/suites";
import { runTestProcess } from "./tools/test-process";

const { values, positionals } = parseArgs({
  options: {
    system: { type: "boolean" },
    ci: { type: "boolean" },
    subject: { type: "boolean" },
    full: { type: "boolean" },
    conformance: { type: "boolean" },
    plan: { type: "boolean" },
  },
  allowPositionals: true,
});
// Shell completion and `bun test` both use paths that start with "./".
const filters = positionals.map((filter) => filter.replace(/^\.\//, ""));
const suite: Suite =
  (["conformance", "full", "subject", "ci", "system"] as const).find((name) => values[name]) ?? "quick";
const level = suiteLevels[suite];
// With this variable, a skipped test or a forgotten `only` fails here as it will in CI.
if (suite === "ci") process.env["CI"] = "true";
/** A few selected files should not wait for a build, or for tools that they do not need. */
const selectsPaths = filters.some((filter) => !isPart(suite, filter));

async function runUnit(files: readonly string[]): Promise<Tally> {
  return runTestProcess({
    name: "unit tests",
    files,
    flags: [
      "--dots",
      // One more process than cores, because many tests wait for timers or for the disk.
      `--parallel=${Math.min(availableParallelism() + 1, lanesMax)}`,
      // Otherwise each file would load and JIT-compile the product again.
      "--no-isolate",
      // The timeout that `tools/preload.ts` sets applies only to the first file of a process.
      `--timeout=${testTimeoutMs(level === "full")}`,
    ],
    env: { ...shortRunSettings, TEST_SUITE: "unit", TEST_LEVEL: level, PATH: unitTestPath() },
  });
}

async function runSystem(files: readonly string[]): Promise<Tally> {
  const total = emptyTally();
  const finished: { readonly cpuSeconds: number; readonly line: string }[] = [];
  let finishedFiles = 0;
  // Each process frees the disk when it ends. Together they write about 20 GB.
  const run = async (group: readonly string[], lane: number): Promise<void> => {
    const startMs = performance.now();
    const name = [group[0], ...group.slice(1).map((file) => basename(file))].join(" ");
    const env = { TEST_SUITE: "system", TEST_LEVEL: level, TEST_LANE: String(lane) };
    const flags = [`--timeout=${testTimeoutMs(level === "full")}`];
    const quiet = !exclusiveFiles.includes(name);
    const tally = await runTestProcess({ name, files: group, flags, env, quiet });
    const seconds = (performance.now() - startMs) / 1000;
    const line = `${seconds.toFixed(0).padStart(4)} s ${tally.cpuSeconds.toFixed(0).padStart(4)} s CPU  ${name}`;
    finished.push({ cpuSeconds: tally.cpuSeconds, line });
    addTally(total, tally);
    finishedFiles += group.length;
    const count = `${finishedFiles}/${files.length}`.padStart(7);
    console.log(`${count} ${tally.failed === 0 ? "ok    " : "FAILED"} ${line} (${tally.passed} passed)`);
  };
  await runInLanes(processesOf(files.filter((file) => !exclusiveFiles.includes(file))), run);
  for (const file of files) if (exclusiveFiles.includes(file)) await run([file], 0);

  console.log("\nThe files with the most CPU time:");
  for (const { line } of finished.toSorted((a, b) => b.cpuSeconds - a.cpuSeconds).slice(0, 10))
    console.log(line);
  return total;
}

/** Tells the user about selected files that this command does not run. */
function reportOtherSuites(filter: string): void {
  const isSelected = testFiles(suite, [filter]).length > 0;
  const matched = testFiles("full").filter((file) => file.includes(filter));
  if (!isSelected && matched.length === 0)
    console.log(
      `"${filter}" matches no test file${values.full ? ` and no part: ${partNames.join(", ")}` : ""}`,
    );
  if (level === "full" && isSelected) return;
  for (const other of new Set(matched.filter((file) => !files.includes(file)).map(suiteOf)))
    console.log(`"${filter}" matches tests of another command: ${suiteCommands[other]} ${filter}`);
}

function requireKnownSubjects(): void {
  const unknown = filters.find((filter) => !subjects.has(filter));
  if (filters.length > 0 && unknown === undefined) return;
  const problem = unknown === undefined ? "missing subject" : `unknown subject "${unknown}"`;
  console.log(`${problem}: use one or more of ${[...subjects.keys()].join(", ")}\n0 passed, 1 failed`);
  process.exit(1);
}

if (suite === "subject") requireKnownSubjects();
const files = testFiles(suite, filters);
// A filter that selects nothing must not look like a success.
const unmatched = filters.filter((filter) => testFiles(suite, [filter]).length === 0).length;
const { unit = [], system = [] } = Object.groupBy(files, (file) => (isSystemFile(file) ? "system" : "unit"));
// The tests of the simulator and the compiler need nothing, and the outside suites build their own programs.
const needsTools = system.some(
  (file) => !startsWithAny(file, ["test/sim/", "test/compiler/", "test/conformance/"]),
);
if (needsTools) console.log(`${systemPlan(system, level === "full")}\n`);
if (values.plan) {
  for (const file of files) console.log(file);
  for (const filter of filters) reportOtherSuites(filter);
  process.exit(unmatched === 0 ? 0 : 1);
}
if (needsTools && !selectsPaths) installSystemTools(system, level === "full");

// Without an executable, the tests start members from the sources.
const needsExecutable =
  system.some((file) => !file.startsWith("test/compiler/")) ||
  (unit.length > 0 && level !== "quick" && !selectsPaths);
if (needsExecutable) process.env["KEELSON_BINARY"] ??= buildExecutable();

const total = emptyTally();
if (unit.length > 0) addTally(total, await runUnit(unit));
if (system.length > 0) addTally(total, await runSystem(system));
for (const failure of total.failures) console.log(`\nFAILED ${failure}`);
console.log(`\n${files.length} files in ${process.uptime().toFixed(0)} s`);
for (const filter of filters) reportOtherSuites(filter);
total.failed += unmatched;
console.log(`${total.passed} passed, ${total.failed} failed`);
process.exit(total.failed === 0 ? 0 : 1);
