/** Runs test files in one `bun test` process, and removes their temporary files if they pass. */
import { chmodSync, closeSync, existsSync, mkdtempSync, openSync, readFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { repositoryDir } from "./install";
import { emptyTally, type Tally, tallyOf } from "./junit";

export interface TestProcess {
  /** Names the process in failures that belong to no single test. */
  readonly name: string;
  readonly files: readonly string[];
  /** Further flags of `bun test`. */
  readonly flags: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  /** Prints the output at the end, and only if a test fails. */
  readonly quiet?: boolean;
}

interface TestResult extends Tally {
  /** CPU time of the test process and its reaped descendants. */
  readonly cpuSeconds: number;
}

export async function runTestProcess({ name, files, flags, env, quiet }: TestProcess): Promise<TestResult> {
  // A short name, because the path of a Unix socket has at most 104 bytes.
  const scratch = mkdtempSync(join(tmpdir(), "keelson-"));
  // Some tests run programs as another user.
  chmodSync(scratch, 0o711);
  const report = join(scratch, "report.xml");
  const paths = files.map((file) => resolve(repositoryDir, file));
  // Children of Bun.spawn inherit the environment from before `preload.ts` has changed it.
  const inherited = Object.entries(process.env).filter(([variable]) => !variable.startsWith("AWS_"));
  // A file, because a process that a test leaves behind would keep a pipe open.
  const log = join(scratch, "output.log");
  const output = quiet ? openSync(log, "a") : "inherit";
  const child = Bun.spawn(
    [process.execPath, "test", ...flags, "--reporter=junit", `--reporter-outfile=${report}`, ...paths],
    {
      cwd: repositoryDir,
      env: {
        ...Object.fromEntries(inherited),
        TMPDIR: scratch,
        AWS_EC2_METADATA_DISABLED: "true",
        ...env,
      },
      stdio: ["ignore", output, output],
    },
  );
  const code = await child.exited;
  if (output !== "inherit") closeSync(output);

  const tally = existsSync(report) ? tallyOf(readFileSync(report, "utf8")) : emptyTally();
  const refuse = (why: string, count = 1): void => {
    tally.failed += count;
    tally.failures.push(`${name}: ${why}`);
  };
  if (tally.passed + tally.failed + tally.skipped === 0) refuse(`no test ran (exit code ${code})`);
  else if (code !== 0 && tally.failed === 0) refuse(`ended with exit code ${code} although no test failed`);
  if (tally.skipped > 0 && process.env["CI"] === "true") {
    refuse(`${tally.skipped} tests were skipped, which CI does not allow`, tally.skipped);
  }

  if (quiet && tally.failed > 0) console.log(readFileSync(log, "utf8"));
  if (tally.failed > 0 || process.env["KEELSON_TEST_KEEP"] !== undefined) {
    console.log(`kept for inspection: ${scratch}`);
  } else {
    // A server that was just killed may still finish a write.
    await rm(scratch, { recursive: true, force: true, maxRetries: 5 }).catch((error: unknown) =>
      refuse(`left files that cannot be removed: ${String(error)}`),
    );
  }
  return { ...tally, cpuSeconds: Number(child.resourceUsage()?.cpuTime.total ?? 0) / 1e6 };
}
