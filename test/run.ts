/**
 * What `npm test` runs: gets the tools, then the unit tests, then the tests against whole processes. The last line
 * is "N passed, N failed", summed over all, after a list of what failed; the exit code follows it.
 *
 * With arguments, only the test files whose path contains one of them are run.
 */
import { chmodSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ensureEtcd } from "./tools/etcd";
import { ensureH2load, ensureStrace, progress, repositoryDir, runToEnd } from "./tools/install";
import { addTally, emptyTally, type Tally } from "./tools/junit";
import { runTestProcess } from "./tools/test-process";

interface Group {
  readonly name: string;
  readonly files: readonly string[];
  /** "together": one `bun test` with two workers. Otherwise a process for each file, two at a time or one. */
  readonly mode: "together" | "two lanes" | "alone";
  /** Timeout per test. It only detects hangs, so it is generous. */
  readonly timeoutMs: number;
}

/** Folders whose tests start processes of their own. Those with the longest files come first. */
const sharingDirs = ["test/differential", "test/console", "test/terminal", "test/compat", "test/rest"];
/** The same, for tests that judge memory or real deadlines, and so get the machine for themselves. */
const exclusiveDirs = ["test/faults", "test/fuzz"];

/** How long each test process took. */
const durations: { readonly name: string; readonly seconds: number }[] = [];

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
  const queue =
    group.mode === "together"
      ? [{ name: group.name, files: group.files, flags: [timeout, "--parallel=2"] }]
      : group.files.map((file) => ({ name: file, files: [file], flags: [timeout] }));
  const tally = emptyTally();
  const work = async (lane: { lane?: 0 | 1 }): Promise<void> => {
    for (let next = queue.shift(); next !== undefined; next = queue.shift()) {
      const beganAtMs = performance.now();
      addTally(tally, await runTestProcess({ ...next, ...lane }));
      durations.push({ name: next.name, seconds: (performance.now() - beganAtMs) / 1000 });
    }
  };
  await Promise.all(group.mode === "two lanes" ? [work({ lane: 0 }), work({ lane: 1 })] : [work({})]);
  const seconds = ((performance.now() - startedAt) / 1000).toFixed(1);
  console.log(`--- ${group.name}: ${tally.passed} passed, ${tally.failed} failed in ${seconds} s`);
  return tally;
}

async function getTools(): Promise<void> {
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

/** Builds the executable once. It is what users run, and starts with a third of the CPU time that the sources need. */
function useExecutable(): void {
  if (process.env["KEELSON_BINARY"] !== undefined) return;
  const folder = mkdtempSync(join(tmpdir(), "keelson-build-"));
  process.on("exit", () => rmSync(folder, { recursive: true, force: true }));
  // Some tests run it as another user.
  chmodSync(folder, 0o755);
  const executable = join(folder, "keelson");
  progress(runToEnd([process.execPath, "src/build.ts", "--outfile", executable]).trim());
  process.env["KEELSON_BINARY"] = executable;
}

async function main(): Promise<void> {
  const files = testFiles();
  const below = (dirs: readonly string[]) =>
    dirs.flatMap((dir) => files.filter((file) => file.startsWith(`${dir}/`)));
  const [sharing, exclusive] = [below(sharingDirs), below(exclusiveDirs)];
  const simulation = files.filter((file) => file === "test/sim/batch.system.test.ts");
  const others = new Set([...sharing, ...exclusive, ...simulation]);

  const total = emptyTally();
  const run = async (group: Group): Promise<void> => {
    if (group.files.length > 0) addTally(total, await runGroup(group));
  };
  const startsProcesses = sharing.length + exclusive.length > 0;
  if (startsProcesses) await getTools();
  await run({
    name: "unit tests",
    files: files.filter((file) => !others.has(file)),
    mode: "together",
    timeoutMs: 180_000,
  });
  await run({ name: "the simulator", files: simulation, mode: "alone", timeoutMs: 900_000 });
  if (startsProcesses) useExecutable();
  await run({ name: "whole processes", files: sharing, mode: "two lanes", timeoutMs: 300_000 });
  await run({ name: "faults and fuzzing", files: exclusive, mode: "alone", timeoutMs: 300_000 });

  console.log("\n--- the slowest");
  for (const { name, seconds } of durations.toSorted((a, b) => b.seconds - a.seconds).slice(0, 10))
    console.log(`${seconds.toFixed(0).padStart(5)} s  ${name}`);
  // Said once more at the end, where whoever reads only that finds it.
  for (const failure of total.failures) console.log(`\nFAILED ${failure}`);
  if (total.passed + total.failed === 0) total.failed++;
  console.log(`${total.passed} passed, ${total.failed} failed`);
  process.exit(total.failed === 0 ? 0 : 1);
}

await main();
