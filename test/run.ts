/**
 * What `npm test` runs: gets the tools, then the unit tests, then the tests against whole processes. The last line
 * is "N passed, N failed", summed over all, after a list of what failed; the exit code follows it.
 *
 * With arguments, only the test files whose path contains one of them are run.
 */
import { ensureEtcd } from "./tools/etcd";
import { ensureH2load, ensureStrace, progress, repositoryDir } from "./tools/install";
import { addTally, emptyTally, type Tally } from "./tools/junit";
import { runTestProcess } from "./tools/test-process";

interface Group {
  readonly name: string;
  readonly files: readonly string[];
  /** Files side by side; whole-system tests that measure memory or time get the machine for themselves. */
  readonly parallel: number;
  /** Timeout per test. It only detects hangs, so it is generous. */
  readonly timeoutMs: number;
}

/** Folders whose tests start processes of their own. */
const wholeSystemDirs = [
  "test/compat",
  "test/differential",
  "test/faults",
  "test/fuzz",
  "test/rest",
  "test/console",
  "test/terminal",
];

function testFiles(): string[] {
  const found: string[] = [];
  for (const dir of ["src", "test"]) {
    found.push(...new Bun.Glob(`${dir}/**/*.test.{ts,tsx}`).scanSync({ cwd: repositoryDir }));
  }
  const wanted = process.argv.slice(2);
  return found.filter((file) => wanted.length === 0 || wanted.some((part) => file.includes(part))).sort();
}

async function runGroup(group: Group): Promise<Tally> {
  const startedAt = performance.now();
  console.log(`\n--- ${group.name}: ${group.files.length} files`);
  const timeout = `--timeout=${group.timeoutMs}`;
  // A process for each file frees the disk after each file. Together they write about 20 GB.
  const processes =
    group.parallel === 1
      ? group.files.map((file) => ({ name: file, files: [file], flags: [timeout] }))
      : [{ name: group.name, files: group.files, flags: [timeout, `--parallel=${group.parallel}`] }];
  const tally = emptyTally();
  for (const each of processes) addTally(tally, await runTestProcess(each));
  const seconds = ((performance.now() - startedAt) / 1000).toFixed(1);
  console.log(`--- ${group.name}: ${tally.passed} passed, ${tally.failed} failed in ${seconds} s`);
  return tally;
}

async function main(): Promise<void> {
  const files = testFiles();
  const wholeSystem = (file: string): boolean => wholeSystemDirs.some((dir) => file.startsWith(`${dir}/`));
  const simulation = (file: string): boolean => file === "test/sim/batch.test.ts";
  const groups: Group[] = [
    {
      name: "unit tests",
      files: files.filter((file) => !wholeSystem(file) && !simulation(file)),
      parallel: 2,
      timeoutMs: 180_000,
    },
    { name: "the simulator", files: files.filter(simulation), parallel: 1, timeoutMs: 900_000 },
    ...wholeSystemDirs.map((dir) => ({
      name: dir,
      files: files.filter((file) => file.startsWith(`${dir}/`)),
      parallel: 1,
      timeoutMs: 300_000,
    })),
  ].filter((group) => group.files.length > 0);

  const total = emptyTally();
  if (groups.some((group) => wholeSystemDirs.includes(group.name))) {
    try {
      const tools = await ensureEtcd();
      progress(`reference etcd ${tools.version}: ${tools.etcd}`);
      progress(`h2load: ${ensureH2load()}`);
      progress(`strace: ${ensureStrace()}`);
    } catch (error) {
      // The tests that need the tool will fail and say so as well.
      progress(String(error));
    }
  }
  for (const group of groups) {
    addTally(total, await runGroup(group));
  }
  // Said once more at the end, where whoever reads only that finds it.
  for (const failure of total.failures) console.log(`\nFAILED ${failure}`);
  if (total.passed + total.failed === 0) total.failed++;
  console.log(`${total.passed} passed, ${total.failed} failed`);
  process.exit(total.failed === 0 ? 0 : 1);
}

await main();
