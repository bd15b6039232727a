/** The command `keelson bench`: its flags, progress bar and exit code. */
import { constants } from "node:os";
import { nearestName } from "../../config/nearest";
import type { Target } from "../../client/connect";
import { readClientTls } from "../../client/tls";
import { ClientTlsSettings } from "../../config/client-tls";
import { clientTlsFlags, endpointDefault } from "../connection-flags";
import { BadUsage } from "../../config/bad-usage";
import { BadValue, boolean, custom, oneOf } from "../../config/flag-types";
import { inBytes, inSeconds } from "../../config/flag-units";
import { command } from "../framework/command-line";
import { flag, positiveDuration, textAs, type ValuesOf, wholeNumber } from "../framework/flag";
import { print } from "../framework/output";
import { type Report, withProgress } from "../framework/progress";
import { reportFlags } from "../framework/report";
import { type BenchOptions, type Workload, workloads } from "./options";
import { type ProfileName, profiles } from "./profiles";
import { jsonReport, passed, textReport } from "./report";
import { type Progress, runBenchmark, warmingUp } from "./run";

/** Either signal ends the benchmark early. The report is still printed. */
const endingSignals = ["SIGINT", "SIGTERM"] as const;
/** A second signal exits without a report, but only if it comes at least this long after the first. */
const secondSignalAfterMs = 500;

const count = wholeNumber(1, 1_000_000);

const rate = custom("number", (text) => {
  const value = Number(text);
  if (value > 0 && Number.isFinite(value)) return value;
  throw new BadValue(`"${text}" is not a positive number`);
});

const benchFlags = {
  profile: flag(
    oneOf(...(Object.keys(profiles) as ProfileName[])),
    "simulate the requests of a Kubernetes API server instead of running a workload",
    {
      conflicts: ["key-size", "value-size", "watchers"],
    },
  ),
  endpoints: flag(textAs("list"), "comma-separated endpoints to connect to", { fallback: endpointDefault }),
  clients: flag(count, "number of concurrent clients", { fallback: "100" }),
  connections: flag(
    wholeNumber(1, 10_000),
    "number of connections (default: one per client, or one per endpoint with --profile)",
  ),
  "in-flight": flag(wholeNumber(1, 10_000), "concurrent requests per client", { fallback: "1" }),
  total: flag(wholeNumber(1, 1e12), "number of operations (default: run for 10 seconds)"),
  duration: flag(positiveDuration(), "duration of the run"),
  "warm-up": flag(positiveDuration(), "run the workload for this long before measuring"),
  rate: flag(
    rate,
    "total operations per second; latency is then measured from each operation's scheduled start time",
  ),
  "key-space": flag(wholeNumber(1, 1e12), "number of distinct keys"),
  "key-size": flag(
    inBytes(wholeNumber(1, 65_536)),
    "key size in bytes (default: 24, or more for a long prefix)",
  ),
  "key-prefix": flag(textAs("text"), "prefix of the keys", { fallback: "bench/" }),
  "value-size": flag(inBytes(wholeNumber(0, 1024 ** 3)), "value size in bytes", { fallback: "256" }),
  sequential: flag(boolean, "use the keys in sequential order", { conflicts: ["random"] }),
  random: flag(boolean, "use the keys in random order (default)"),
  seed: flag(wholeNumber(0, 2 ** 32 - 1), "seed for the random order", { fallback: "1" }),
  "range-keys": flag(count, "range: keys per response", { fallback: "1" }),
  serializable: flag(boolean, "range: use serializable instead of linearizable reads"),
  "no-prepare": flag(boolean, "range: use existing keys instead of writing them first"),
  watchers: flag(count, "watch: total number of watchers", { fallback: "100" }),
  "lease-ttl": flag(inSeconds(wholeNumber(1, 9e9)), "lease-keepalive: TTL in seconds", {
    fallback: "60",
  }),
  "no-probe": flag(boolean, "disable the probe that detects stalls"),
  "no-revision-check": flag(boolean, "skip the final revision check; use this if other clients are writing"),
  json: flag(boolean, "same as --write-out json"),
  ...reportFlags,
  ...clientTlsFlags,
};

export const benchCommand = command({
  // A connection that is still being opened would keep the process alive for minutes.
  conventions: { exitsAtOnce: true },
  usage: "[workload]",
  offers: [workloads],
  details: `The workloads are ${workloads.join(", ")}. The exit code is 1 if the run or a check fails, and 2 for invalid usage.`,
  examples: ["% put --clients 100 --in-flight 10", "% --profile control-plane --rate 100 --duration 1m"],
  flags: benchFlags,
  run: ({ arguments: [word], flags, say }) =>
    bench(benchOptions(word === undefined ? undefined : workloadOf(word), flags, say)),
});

function workloadOf(word: string): Workload {
  const workload = workloads.find((one) => one === word);
  if (workload !== undefined) return workload;
  const nearest = nearestName(word, workloads);
  throw new BadUsage(
    `unknown workload "${word}"; ${nearest ? `did you mean ${nearest}?` : `the workloads are ${workloads.join(", ")}`}`,
  );
}

function targetsOf(endpoints: string, settings: ClientTlsSettings, warn: (line: string) => void): Target[] {
  const targets = endpoints.split(",").map((text) => {
    const match = /^(?:(https?):\/\/)?(\[[0-9a-fA-F:.]+\]|[^:/[\]]+):(\d{1,5})\/?$/.exec(text.trim());
    const port = Number(match?.[3]);
    if (match === null || port > 65_535) {
      throw new BadUsage(`--endpoints: "${text}" is not of the form http://host:port`);
    }
    const secure = match[1] === undefined ? settings.prefersTls : match[1] === "https";
    return { host: match[2]!.replace(/^\[|\]$/g, ""), port, secure };
  });
  if (!targets.some(({ secure }) => secure)) return targets;
  const tls = readClientTls(settings.checked(warn));
  return targets.map((target) => (target.secure ? { ...target, tls } : target));
}

/** Checks the options against each other. Throws {@link BadUsage}. */
function benchOptions(
  named: Workload | undefined,
  flags: ValuesOf<typeof benchFlags>,
  warn: (line: string) => void,
): BenchOptions {
  const workload = named ?? flags.profile;
  if (workload === undefined) throw new BadUsage("specify a workload or --profile");
  if (named !== undefined && flags.profile !== undefined)
    throw new BadUsage("a workload cannot be used with --profile");
  const profile = flags.profile && profiles[flags.profile];
  if (flags.total !== undefined && flags.duration !== undefined) {
    throw new BadUsage("--total cannot be used with --duration");
  }
  const keySpace = flags.keySpace ?? profile?.keySpace ?? (workload === "watch" ? 1 : 10_000);
  const digits = String(keySpace).length;
  const prefixBytes = Buffer.byteLength(flags.keyPrefix);
  if (flags.keySize !== undefined && flags.keySize < prefixBytes + digits) {
    throw new BadUsage(
      `--key-size: ${flags.keySize} bytes is too small for the prefix "${flags.keyPrefix}" and ${digits} digits`,
    );
  }
  if (workload === "range" && flags.rangeKeys > keySpace) {
    throw new BadUsage(`--range-keys: ${flags.rangeKeys} exceeds the number of keys (${keySpace})`);
  }
  if (workload === "watch" && flags.watchers % keySpace !== 0) {
    throw new BadUsage(`--watchers: ${flags.watchers} cannot be spread evenly over ${keySpace} keys`);
  }
  if (workload === "watch" && flags.warmUp !== undefined) {
    throw new BadUsage("--warm-up cannot be used with the watch workload, which counts every event");
  }
  const targets = targetsOf(flags.endpoints, new ClientTlsSettings(flags, process.env), warn);
  return {
    workload,
    targets,
    clients: flags.clients,
    connections: Math.min(flags.connections ?? (profile ? targets.length : flags.clients), 10_000),
    inFlight: flags.inFlight,
    keyPrefix: flags.keyPrefix,
    keyBytes: flags.keySize ?? Math.max(24, prefixBytes + digits),
    valueBytes: flags.valueSize,
    keySpace,
    order: flags.sequential === true ? "sequential" : "random",
    seed: flags.seed,
    total: flags.total,
    durationMs: flags.total === undefined ? (flags.duration ?? 10_000) : undefined,
    warmUpMs: flags.warmUp,
    ratePerSecond: flags.rate ?? profile?.ratePerSecond,
    rangeKeys: flags.rangeKeys,
    serializable: flags.serializable === true,
    prepare: flags.noPrepare !== true,
    watchers: flags.watchers,
    leaseTtlSeconds: flags.leaseTtl,
    probe: flags.noProbe !== true,
    revisionCheck: flags.noRevisionCheck !== true,
    json: flags.json === true || flags.writeOut === "json",
    progress: flags.noProgress !== true,
  };
}

/** Without --total, the progress of a phase is measured by time. */
function progressTo(report: Report, options: BenchOptions): Progress {
  let shown: string | undefined;
  let startMs = 0;
  return (phase, finished, total, perSecond) => {
    const whole = total ?? (phase === warmingUp ? options.warmUpMs : options.durationMs) ?? 1;
    if (phase !== shown) startMs = performance.now();
    shown = phase;
    const part = total === undefined ? Math.min(performance.now() - startMs, whole) : finished;
    const percent = Math.floor((100 * part) / whole);
    report(part, whole, `${percent} % | ${phase} | ${finished} done | ${Math.round(perSecond)} /s`);
  };
}

/** Returns the exit code. */
async function bench(options: BenchOptions): Promise<number> {
  const interrupted = new AbortController();
  let firstAtMs: number | undefined;
  const interrupt = (signal: NodeJS.Signals): void => {
    interrupted.abort();
    firstAtMs ??= performance.now();
    // With npx, one Ctrl-C arrives twice: from the terminal and from the parent process of npm.
    if (performance.now() - firstAtMs < secondSignalAfterMs) return;
    process.exit(128 + constants.signals[signal]);
  };
  for (const signal of endingSignals) process.on(signal, interrupt);
  try {
    const result = await withProgress(
      (report) => runBenchmark(options, progressTo(report, options), interrupted.signal),
      { isHidden: !options.progress || options.json },
    );
    print(options.json ? `${JSON.stringify(jsonReport(result))}\n` : textReport(result));
    return passed(result) ? 0 : 1;
  } finally {
    for (const signal of endingSignals) process.off(signal, interrupt);
  }
}
