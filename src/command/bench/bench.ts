/** The command `keelson bench`: its options, progress bar and exit code. */
import { constants } from "node:os";

import { SingleBar } from "cli-progress";
import { Argument, Command, CommanderError, InvalidArgumentError, Option } from "commander";

import { parseDurationMs } from "../../base/duration";
import { nearestName } from "../../config/nearest";
import type { Target } from "../../client/connect";
import { readClientTls } from "../../client/tls";
import { type ClientTlsFlags, ClientTlsSettings } from "../../config/client-tls";
import { clientTlsFlags } from "../connection-flags";
import { BadUsage } from "../../config/settings";
import { type BenchOptions, type Workload, workloads } from "./options";
import { type ProfileName, profiles } from "./profiles";
import { jsonReport, passed, textReport } from "./report";
import { type Progress, runBenchmark, warmingUp } from "./run";
import { startBackgroundThreads } from "../../storage/background-threads";
import { messageOf } from "../../base/errors";

/** Either signal ends the benchmark early. The report is still printed. */
const endingSignals = ["SIGINT", "SIGTERM"] as const;
/** A second signal exits without a report, but only if it comes at least this long after the first. */
const secondSignalAfterMs = 500;

const examples = `
Examples:
  keelson bench put --clients 100 --in-flight 10
  keelson bench --profile control-plane --rate 100 --duration 1m`;

/** Thrown for options that cannot be combined. */
class BadOptions extends Error {
  override readonly name = "BadOptions";
}

interface RawOptions extends ClientTlsFlags {
  readonly endpoints: string;
  readonly profile?: ProfileName;
  readonly clients: number;
  readonly connections?: number;
  readonly inFlight: number;
  readonly keyPrefix: string;
  readonly keySize?: number;
  readonly valueSize: number;
  readonly keySpace?: number;
  readonly random?: boolean;
  readonly sequential?: boolean;
  readonly seed: number;
  readonly total?: number;
  readonly duration?: number;
  readonly warmUp?: number;
  readonly rate?: number;
  readonly rangeKeys: number;
  readonly serializable?: boolean;
  readonly prepare: boolean;
  readonly watchers: number;
  readonly leaseTtl: number;
  readonly probe: boolean;
  readonly revisionCheck: boolean;
  readonly json?: boolean;
  readonly writeOut?: "text" | "json";
  readonly progress: boolean;
}

function wholeNumber(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (!/^\d+$/.test(text) || value < min || value > max) {
      throw new InvalidArgumentError(`It must be a whole number from ${min} to ${max}.`);
    }
    return value;
  };
}

function duration(text: string): number {
  const durationMs = parseDurationMs(text);
  if (durationMs === undefined || durationMs <= 0) {
    throw new InvalidArgumentError("It must be a duration such as 500ms, 10s or 1m30s.");
  }
  return durationMs;
}

function rate(text: string): number {
  const value = Number(text);
  if (!(value > 0) || !Number.isFinite(value))
    throw new InvalidArgumentError("It must be a number above zero.");
  return value;
}

function command(write: (text: string) => void): Command {
  const count = wholeNumber(1, 1_000_000);
  const bench = new Command("keelson bench")
    .description("Puts load on any etcd endpoint and measures what comes of it.")
    .usage("<workload> [options]\n       keelson bench --profile <name> [options]")
    .addArgument(new Argument("[workload]", "what to do").choices(workloads))
    .addOption(
      new Option("--profile <name>", "the requests of a Kubernetes API server, instead of a workload")
        .choices(Object.keys(profiles))
        .conflicts(["keySize", "valueSize", "watchers"]),
    )
    .option("--endpoints <list>", "where to connect, separated by commas", "127.0.0.1:2379")
    .option("--clients <number>", "concurrent callers", count, 100)
    .option(
      "--connections <number>",
      "connections that they share (default: one each; in a profile one per endpoint)",
      wholeNumber(1, 10_000),
    )
    .option("--in-flight <number>", "calls that each has open at once", wholeNumber(1, 10_000), 1)
    .option("--total <number>", "stop after so many operations (default: 10 seconds)", wholeNumber(1, 1e12))
    .option("--duration <duration>", "stop after this time", duration)
    .option("--warm-up <duration>", "the same load for this long first, which is not measured", duration)
    .option(
      "--rate <number>",
      "operations per second in all; latency then counts from when each was due",
      rate,
    )
    .option("--key-space <number>", "different keys; 1 is one key", wholeNumber(1, 1e12))
    .option(
      "--key-size <bytes>",
      "size of a key (default: 24, or what the prefix needs)",
      wholeNumber(1, 65_536),
    )
    .option("--key-prefix <text>", "how keys begin", "bench/")
    .option("--value-size <bytes>", "size of a value", wholeNumber(0, 1024 ** 3), 256)
    .addOption(new Option("--sequential", "take the keys in order").conflicts("random"))
    .option("--random", "take the keys at random (default)")
    .option("--seed <number>", "for the random choice", wholeNumber(0, 2 ** 32 - 1), 1)
    .option("--range-keys <number>", "range: keys in one answer", count, 1)
    .option("--serializable", "range: reads that need not be linearizable")
    .option("--no-prepare", "range: the keys are there already, do not write them first")
    .option("--watchers <number>", "watch: watchers in all", count, 100)
    .option("--lease-ttl <seconds>", "lease-keepalive: time to live", wholeNumber(1, 9e9), 60)
    .option("--no-probe", "do not look for stalls")
    .option("--no-revision-check", "do not check how far the revision advanced (others write too)")
    .option("--json", "print one JSON object")
    .addOption(
      new Option("-w, --write-out <form>", "the same as --json, as other commands say it").choices([
        "text",
        "json",
      ]),
    )
    .option("--no-progress", "no progress bar")
    .addHelpText("after", examples)
    .exitOverride()
    .showSuggestionAfterError(true)
    .configureOutput({ writeOut: write, writeErr: () => {} });
  for (const [flags, description] of clientTlsFlags) bench.option(flags, description);
  return bench;
}

function targetsOf(endpoints: string, settings: ClientTlsSettings, warn: (line: string) => void): Target[] {
  const targets = endpoints.split(",").map((text) => {
    const match = /^(?:(https?):\/\/)?(\[[0-9a-fA-F:.]+\]|[^:/[\]]+):(\d{1,5})\/?$/.exec(text.trim());
    const port = Number(match?.[3]);
    if (match === null || port > 65_535) {
      throw new BadOptions(`--endpoints: "${text}" is not of the form http://host:port`);
    }
    const secure = match[1] === undefined ? settings.prefersTls : match[1] === "https";
    return { host: match[2]!.replace(/^\[|\]$/g, ""), port, secure };
  });
  if (!targets.some(({ secure }) => secure)) return targets;
  const tls = readClientTls(settings.checked(warn));
  return targets.map((target) => (target.secure ? { ...target, tls } : target));
}

/** Checks the options against each other. Throws {@link BadOptions}. */
function benchOptions(
  named: Workload | undefined,
  raw: RawOptions,
  warn: (line: string) => void,
): BenchOptions {
  const workload = named ?? raw.profile;
  if (workload === undefined) throw new BadOptions("missing required argument 'workload', or --profile");
  if (named !== undefined && raw.profile !== undefined)
    throw new BadOptions("a workload and --profile exclude each other");
  const profile = raw.profile && profiles[raw.profile];
  if (raw.total !== undefined && raw.duration !== undefined) {
    throw new BadOptions("--total and --duration exclude each other");
  }
  const keySpace = raw.keySpace ?? profile?.keySpace ?? (workload === "watch" ? 1 : 10_000);
  const digits = String(keySpace).length;
  const prefixBytes = Buffer.byteLength(raw.keyPrefix);
  if (raw.keySize !== undefined && raw.keySize < prefixBytes + digits) {
    throw new BadOptions(
      `--key-size: ${raw.keySize} bytes do not hold the prefix "${raw.keyPrefix}" and ${digits} digits`,
    );
  }
  if (workload === "range" && raw.rangeKeys > keySpace) {
    throw new BadOptions(`--range-keys: ${raw.rangeKeys} is more than the ${keySpace} keys there are`);
  }
  if (workload === "watch" && raw.watchers % keySpace !== 0) {
    throw new BadOptions(`--watchers: ${raw.watchers} cannot be spread evenly over ${keySpace} keys`);
  }
  if (workload === "watch" && raw.warmUp !== undefined) {
    throw new BadOptions("--warm-up: watch counts every event, so it cannot leave some out");
  }
  const targets = targetsOf(raw.endpoints, new ClientTlsSettings(raw, process.env), warn);
  return {
    workload,
    targets,
    clients: raw.clients,
    connections: Math.min(raw.connections ?? (profile ? targets.length : raw.clients), 10_000),
    inFlight: raw.inFlight,
    keyPrefix: raw.keyPrefix,
    keyBytes: raw.keySize ?? Math.max(24, prefixBytes + digits),
    valueBytes: raw.valueSize,
    keySpace,
    order: raw.sequential === true ? "sequential" : "random",
    seed: raw.seed,
    total: raw.total,
    durationMs: raw.total === undefined ? (raw.duration ?? 10_000) : undefined,
    warmUpMs: raw.warmUp,
    ratePerSecond: raw.rate ?? profile?.ratePerSecond,
    rangeKeys: raw.rangeKeys,
    serializable: raw.serializable === true,
    prepare: raw.prepare,
    watchers: raw.watchers,
    leaseTtlSeconds: raw.leaseTtl,
    probe: raw.probe,
    revisionCheck: raw.revisionCheck,
    json: raw.json === true || raw.writeOut === "json",
    progress: raw.progress,
  };
}

/** Where the command writes its output. Tests replace it. */
export interface BenchOutput {
  readonly out: (text: string) => void;
  readonly error: (text: string) => void;
  readonly isTerminal: boolean;
}

const processOutput: BenchOutput = {
  out: (text) => void process.stdout.write(text),
  error: (text) => void process.stderr.write(text),
  isTerminal: process.stderr.isTTY,
};

/**
 * Reads the command line. Returns the exit code instead of options when help is
 * requested or the command line is wrong.
 */
function readOptions(argv: readonly string[], output: BenchOutput): BenchOptions | number {
  const program = command(output.out);
  try {
    program.parse([...argv], { from: "user" });
    return benchOptions(program.args[0] as Workload | undefined, program.opts<RawOptions>(), (line) =>
      output.error(`keelson bench: ${line}\n`),
    );
  } catch (error) {
    if (error instanceof CommanderError && error.exitCode === 0) return 0;
    if (!(error instanceof CommanderError || error instanceof BadOptions || error instanceof BadUsage))
      throw error;
    const message = error.message.replace(/^error: /, "").replaceAll(/\s+/g, " ");
    const unknown =
      argv[0] !== undefined && !argv[0].startsWith("-") ? nearestName(argv[0], workloads) : undefined;
    const wrongWorkload = unknown !== undefined && argv[0] !== unknown;
    const hint = wrongWorkload ? ` Did you mean ${unknown}?` : "";
    output.error(`keelson bench: ${message}${hint}\n`);
    return 2;
  }
}

/** A progress bar. Shows nothing when the output is not a terminal. */
function progressBar(options: BenchOptions, output: BenchOutput): { show: Progress; stop(): void } {
  if (!options.progress || options.json || !output.isTerminal) return { show: () => {}, stop: () => {} };
  const bar = new SingleBar({
    format: "{phase} [{bar}] {percentage} % | {finished} done | {perSecond} /s",
    hideCursor: true,
    clearOnComplete: true,
  });
  let begun = false;
  let shown: string | undefined;
  let startMs = 0;
  return {
    show(phase, finished, total, perSecond) {
      const payload = { phase, finished, perSecond: Math.round(perSecond) };
      const whole = total ?? (phase === warmingUp ? options.warmUpMs : options.durationMs) ?? 1;
      if (phase !== shown) startMs = performance.now();
      shown = phase;
      const part = total === undefined ? Math.min(performance.now() - startMs, whole) : finished;
      if (!begun) bar.start(whole, 0, payload);
      begun = true;
      bar.setTotal(whole);
      bar.update(part, payload);
    },
    stop() {
      if (begun) bar.stop();
    },
  };
}

/**
 * Runs `keelson bench`. Returns the exit code: 0 on success, 1 if a check or the run failed, and 2 for a wrong
 * command line.
 */
export async function runBench(
  argv: readonly string[],
  output: BenchOutput = processOutput,
): Promise<number> {
  const options = readOptions(argv, output);
  if (typeof options === "number") return options;
  const bar = progressBar(options, output);
  const interrupted = new AbortController();
  let firstAtMs: number | undefined;
  const interrupt = (signal: NodeJS.Signals): void => {
    interrupted.abort();
    firstAtMs ??= performance.now();
    // With npx, one Ctrl-C arrives twice: from the terminal and from the parent process of npm.
    if (performance.now() - firstAtMs < secondSignalAfterMs) return;
    bar.stop();
    process.exit(128 + constants.signals[signal]);
  };
  for (const signal of endingSignals) process.on(signal, interrupt);
  // Otherwise requests wait behind this process's compiler threads, and that counts as the server's latency.
  const stopBackgroundThreads = startBackgroundThreads();
  try {
    const result = await runBenchmark(options, bar.show, interrupted.signal);
    bar.stop();
    output.out(options.json ? `${JSON.stringify(jsonReport(result))}\n` : textReport(result));
    return passed(result) ? 0 : 1;
  } catch (error) {
    bar.stop();
    output.error(`keelson bench: ${messageOf(error)}\n`);
    return 1;
  } finally {
    stopBackgroundThreads();
    for (const signal of endingSignals) process.off(signal, interrupt);
  }
}
