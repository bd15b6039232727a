/**
 * `npm test`, and with `--system`, `npm run test:system`. Other arguments select the files whose path contains one of
 * them. The last line is "N passed, N failed", after a list of the failures.
 */
import { availableParallelism } from "node:os";
import { parseArgs } from "node:util";
import { buildExecutable } from "./tools/executable";
import { addTally, emptyTally, type Tally } from "./tools/junit";
import { installSystemTools, quickPath, systemPlan } from "./tools/requirements";
import { lanesMax, runInLanes } from "./tools/scheduler";
import { exclusiveFiles, longestFirst, type Suite, suiteCommands, testFiles } from "./tools/suites";
import { runTestProcess } from "./tools/test-process";

const { values, positionals: filters } = parseArgs({
  options: { system: { type: "boolean" }, plan: { type: "boolean" } },
  allowPositionals: true,
});
const suite: Suite = values.system ? "system" : "quick";

function useExecutable(): void {
  process.env["KEELSON_BINARY"] ??= buildExecutable();
}

async function runQuick(files: readonly string[]): Promise<Tally> {
  // A few selected files should not wait for a build.
  if (filters.length === 0) useExecutable();
  return runTestProcess({
    name: suiteCommands.quick,
    files,
    flags: ["--dots", `--parallel=${Math.min(availableParallelism(), lanesMax)}`],
    env: { TEST_SUITE: "quick", PATH: quickPath() },
  });
}

async function runSystem(files: readonly string[]): Promise<Tally> {
  if (filters.length === 0) installSystemTools();
  useExecutable();
  const total = emptyTally();
  const finished: { readonly seconds: number; readonly line: string }[] = [];
  // A process for each file frees the disk after each file. Together they write about 20 GB.
  const run = async (file: string, lane: number): Promise<void> => {
    const startMs = performance.now();
    const env = { TEST_SUITE: "system", TEST_LANE: String(lane) };
    const tally = await runTestProcess({ name: file, files: [file], flags: [], env, quiet: true });
    const seconds = (performance.now() - startMs) / 1000;
    const line = `${seconds.toFixed(0).padStart(4)} s  ${file}`;
    finished.push({ seconds, line });
    addTally(total, tally);
    const count = `${finished.length}/${files.length}`.padStart(7);
    console.log(`${count} ${tally.failed === 0 ? "ok    " : "FAILED"} ${line} (${tally.passed} passed)`);
  };
  await runInLanes(longestFirst(files.filter((file) => !exclusiveFiles.includes(file))), run);
  for (const file of files) if (exclusiveFiles.includes(file)) await run(file, 0);

  console.log("\nThe slowest files:");
  for (const { line } of finished.toSorted((a, b) => b.seconds - a.seconds).slice(0, 10)) console.log(line);
  return total;
}

/** Tells the user about selected files that this command does not run. */
function reportOtherSuite(): void {
  const other = suite === "quick" ? "system" : "quick";
  for (const filter of filters) {
    const [here, there] = [testFiles(suite, [filter]).length, testFiles(other, [filter]).length];
    const command = `${suiteCommands[other]} ${filter}`;
    if (there > 0)
      console.log(`"${filter}" matches ${here > 0 ? "also" : "only"} ${other} tests: ${command}`);
    else if (here === 0) console.log(`"${filter}" matches no test file`);
  }
}

if (suite === "system") console.log(`${systemPlan()}\n`);
if (values.plan) process.exit(0);

const files = testFiles(suite, filters);
const total = files.length === 0 ? emptyTally() : await (suite === "quick" ? runQuick : runSystem)(files);
for (const failure of total.failures) console.log(`\nFAILED ${failure}`);
console.log(`\n${files.length} files in ${process.uptime().toFixed(0)} s`);
reportOtherSuite();
// A filter that selects nothing must not look like a success.
total.failed += filters.filter((filter) => !files.some((file) => file.includes(filter))).length;
console.log(`${total.passed} passed, ${total.failed} failed`);
process.exit(total.failed === 0 ? 0 : 1);
