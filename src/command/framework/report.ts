/** What `keelson snapshot` and `keelson migrate` print: progress, results and errors. */
import { SingleBar } from "cli-progress";
import { type Command, CommanderError, Option } from "commander";
import { messageOf } from "../../base/errors";
import type { Progress } from "../../storage/snapshot-file";
import { BadUsage } from "../../config/bad-usage";
import { humanBytes } from "./go-text";
import { withoutPasswords } from "../../config/passwords";

export interface OutputFlags {
  readonly writeOut: "text" | "json";
  readonly progress: boolean;
}

/** Interval between progress lines when stderr is not a terminal. Work that ends sooner prints none. */
const lineIntervalMs = 10_000;

export function withOutputFlags(command: Command, moreForms: readonly string[] = []): Command {
  return command
    .exitOverride()
    .addOption(
      new Option("-w, --write-out <form>", "output format")
        .choices(["text", "json", ...moreForms])
        .default("text"),
    )
    .option("--no-progress", "no progress bar");
}

/** Runs a command and returns its exit code. Prints an error as one line on stderr. */
export async function runProgram(program: Command, argv: readonly string[]): Promise<number> {
  try {
    await program.parseAsync([...argv], { from: "user" });
    return 0;
  } catch (error) {
    if (error instanceof CommanderError) {
      if (error.exitCode === 0) return 0;
      // No subcommand was given, and commander has printed the help text.
      if (error.code === "commander.help") return 2;
      tell(program.name(), error.message.replace(/^error: /, "").replaceAll(/\s+/g, " "));
      return 2;
    }
    tell(program.name(), messageOf(error));
    return error instanceof BadUsage ? 2 : 1;
  }
}

/** Prints a problem, or a warning, as one line. */
export function tell(program: string, line: string): void {
  process.stderr.write(`${program}: ${withoutPasswords(line)}\n`);
}

export function progressText(done: number, total: number, elapsedMs: number, unit: "bytes" | "keys"): string {
  const perSecond = (1_000 * done) / Math.max(1, elapsedMs);
  const rate = unit === "bytes" ? `${(perSecond / 1e6).toFixed(1)} MB/s` : `${Math.round(perSecond)} keys/s`;
  const seconds = Math.ceil((total - done) / Math.max(1, perSecond));
  const left = seconds < 120 ? `${seconds} s` : `${Math.round(seconds / 60)} min`;
  return `${Math.floor((100 * done) / Math.max(1, total))} % | ${rate} | ${left} left`;
}

/**
 * Runs `work` and shows its progress: as a bar on a terminal, otherwise as periodic lines. Shows nothing if the output
 * format is JSON.
 */
export async function withProgress<Result>(
  { progress, writeOut }: OutputFlags,
  work: (report: Progress) => Result | Promise<Result>,
  unit: "bytes" | "keys" = "bytes",
): Promise<Result> {
  if (!progress || writeOut === "json") return work(() => {});
  // Without `linewrap: true`, the bar turns off the terminal's line wrapping, which would stay off after Ctrl+C.
  const bar = new SingleBar({ format: "{bar} {text}", stream: process.stderr, linewrap: true });
  const startedAtMs = performance.now();
  let shownMs = 0;
  try {
    return await work((done, total) => {
      const elapsedMs = performance.now() - startedAtMs;
      const text = progressText(done, total, elapsedMs, unit);
      if (bar.isActive) bar.update(done, { text });
      else if (process.stderr.isTTY) bar.start(total, done, { text });
      else if (elapsedMs >= shownMs + lineIntervalMs) {
        shownMs = elapsedMs;
        process.stderr.write(`${text}\n`);
      }
    });
  } finally {
    bar.stop();
  }
}

export function print({ writeOut }: OutputFlags, facts: object): void {
  if (writeOut === "json") {
    process.stdout.write(`${JSON.stringify(facts)}\n`);
    return;
  }
  const width = Math.max(...Object.keys(facts).map((name) => name.length));
  for (const [name, value] of Object.entries(facts)) {
    if (value === "" || value === undefined) continue;
    const size = process.stdout.isTTY && name.endsWith("Bytes") ? ` (${humanBytes(Number(value))})` : "";
    process.stdout.write(
      `${name.padEnd(width)}  ${Array.isArray(value) ? value.join(", ") : String(value)}${size}\n`,
    );
  }
}
