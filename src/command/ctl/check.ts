/** `check perf` and `check datascale`, with the loads and limits of etcdctl. `keelson bench` measures more. */
import { fetchServer } from "../../client/direct-fetch";
import { GrpcClient } from "../../client/grpc-client";
import { bytesOf } from "../framework/byte-text";
import { complain, printLines } from "../framework/output";
import { withProgress } from "../framework/progress";
import { Failure } from "../framework/failure";
import { catchInterrupts } from "./child";
import { errorText, exit } from "./failure";
import { quote } from "../framework/go-text";
import { prefixRange } from "./keys";
import type { Session } from "./session";

const loads = [
  { names: ["s", "small"], clients: 50, writesPerSecond: 150, keys: 10_000 },
  { names: ["m", "medium"], clients: 200, writesPerSecond: 1000, keys: 100_000 },
  { names: ["l", "large"], clients: 500, writesPerSecond: 8000, keys: 1_000_000 },
  { names: ["xl", "xLarge"], clients: 1000, writesPerSecond: 15_000, keys: 3_000_000 },
];
const perfSeconds = 60;

interface Writes {
  readonly clients: number;
  readonly total: number;
  readonly keyBytes: number;
  readonly valueBytes: number;
  /** All writes start within this time, at even intervals. If this is absent, they run as fast as possible. */
  readonly durationMs?: number;
}

function say(session: Session, line: string): void {
  if (session.addsJson) complain(line);
  else printLines([line]);
}

/**
 * Returns the workload that --load selects. Throws if keys exist under --prefix, because the check ends by deleting
 * all keys there.
 */
async function prepare(session: Session, quotes: string) {
  const { line } = session;
  const load = loads.find(({ names }) => names.includes(line.text("load")));
  if (load === undefined) throw new Failure(exit.feature, `unknown load option ${line.text("load")}`);
  const prefix = line.text("prefix");
  const { count } = await session.call("range", { ...prefixRange(prefix), countOnly: true });
  const remedy = `${quotes}${session.isLink ? "etcdctl" : "keelson ctl"} del --prefix ${prefix}${quotes}`;
  if (count > 0n)
    throw new Failure(exit.input, `prefix ${quote(prefix)} has keys. Delete with ${remedy} first`);
  return load;
}

/** Runs the puts of a check. On Ctrl+C it returns early instead of exiting, so that the caller can delete the keys. */
async function write(session: Session, { clients, total, keyBytes, valueBytes, durationMs }: Writes) {
  const { options } = await session.client();
  const interrupted = catchInterrupts();
  const writers = Array.from({ length: clients }, (_, at) => {
    const first = at % options.endpoints.length;
    return new GrpcClient({
      ...options,
      endpoints: [...options.endpoints.slice(first), ...options.endpoints.slice(0, first)],
    });
  });
  for (const writer of writers) if (!interrupted.aborted) await writer.logIn(session.limited);
  const prefix = bytesOf(session.line.text("prefix"));
  const value = Buffer.alloc(valueBytes);
  const seconds: number[] = [];
  const errors = new Map<string, number>();
  const startMs = performance.now();
  let begun = 0;
  const work = async (writer: GrpcClient, report: (done: number, total: number) => void) => {
    while (begun < total && !interrupted.aborted && performance.now() - startMs < (durationMs ?? Infinity)) {
      const waitMs = startMs + (begun++ / total) * (durationMs ?? 0) - performance.now();
      if (waitMs > 0) await Bun.sleep(waitMs);
      const key = Buffer.concat(
        [prefix, crypto.getRandomValues(new Uint8Array(10))],
        prefix.length + keyBytes,
      );
      const sentMs = performance.now();
      await writer.call("put", { key, value }, session.noDeadline).then(
        () => seconds.push((performance.now() - sentMs) / 1000),
        (error: unknown) => errors.set(errorText(error), (errors.get(errorText(error)) ?? 0) + 1),
      );
      report(begun, total);
    }
  };
  await withProgress((report) => Promise.all(writers.map((writer) => work(writer, report))));
  const errorLines =
    errors.size === 0
      ? []
      : ["FAIL: too many errors", ...[...errors].map(([text, count]) => `FAIL: ERROR(${text}) -> ${count}`)];
  return {
    seconds,
    errorLines,
    interrupted,
    writesPerSecond: (seconds.length * 1000) / (performance.now() - startMs),
  };
}

async function cleanUp(session: Session): Promise<void> {
  const { line, noDeadline } = session;
  const client = await session.client();
  const { revision } = (await client.call("deleteRange", prefixRange(line.text("prefix")), noDeadline))
    .header!;
  if (line.isOn("auto-compact")) {
    say(session, `Compacting with revision ${revision}`);
    await client.call("compact", { revision, physical: true }, noDeadline);
    say(session, `Compacted with revision ${revision}`);
  }
  if (!line.isOn("auto-defrag")) return;
  for (const [at, name] of session.endpointNames.entries()) {
    say(session, `Defragmenting ${quote(name)}`);
    await client.at(client.options.endpoints[at]!).call("defragment", {}, noDeadline);
    say(session, `Defragmented ${quote(name)}`);
  }
}

export async function perf(session: Session): Promise<void> {
  const { clients, writesPerSecond: wanted } = await prepare(session, "'");
  const { seconds, errorLines, writesPerSecond } = await write(session, {
    clients,
    total: wanted * perfSeconds,
    keyBytes: 256,
    valueBytes: 1024,
    durationMs: perfSeconds * 1000,
  });
  await cleanUp(session);
  const meanOf = (values: number[]) => values.reduce((sum, one) => sum + one, 0) / (values.length || 1);
  const mean = meanOf(seconds);
  const deviationSeconds = Math.sqrt(meanOf(seconds.map((one) => (one - mean) ** 2)));
  const slowestSeconds = seconds.reduce((most, one) => Math.max(most, one), 0);
  const lines = [
    ...errorLines,
    `${writesPerSecond > 0.9 * wanted ? "PASS: Throughput is" : "FAIL: Throughput too low:"} ${Math.ceil(writesPerSecond)} writes/s`,
    `${slowestSeconds <= 0.5 ? "PASS: Slowest request took" : "Slowest request took too long:"} ${slowestSeconds.toFixed(6)}s`,
    `${deviationSeconds <= 0.1 ? "PASS: Stddev is" : "Stddev too high:"} ${deviationSeconds.toFixed(6)}s`,
  ];
  const pass = lines.every((one) => one.startsWith("PASS"));
  session.tell([...lines, pass ? "PASS" : "FAIL"], {
    pass,
    writesPerSecond,
    slowestSeconds,
    deviationSeconds,
    errors: errorLines.slice(1),
  });
  if (!pass) throw new Failure(exit.error, "");
}

/** The memory of the first endpoint's process. */
async function residentBytes(session: Session, when: string): Promise<number> {
  const { endpoints, tls } = (await session.client()).options;
  const signal = AbortSignal.timeout(session.line.durationMs("command-timeout"));
  const metrics = await fetchServer(endpoints[0]!, "/metrics", { signal }, tls).then(
    (answer) => answer.text(),
    () => "",
  );
  const bytes = Number(/^process_resident_memory_bytes (\S+)/m.exec(metrics)?.[1]);
  if (bytes > 0) return bytes;
  say(session, `FAIL: Could not read process_resident_memory_bytes ${when} the put operations.`);
  throw new Failure(exit.error, "");
}

export async function dataScale(session: Session): Promise<void> {
  const { clients, keys } = await prepare(session, "");
  const before = await residentBytes(session, "before");
  say(
    session,
    `Start data scale check for work load [${keys} key-value pairs, 1024 bytes per key-value, ${clients} concurrent clients].`,
  );
  const { errorLines, interrupted } = await write(session, {
    clients,
    total: keys,
    keyBytes: 512,
    valueBytes: 512,
  });
  const usedBytes = (await residentBytes(session, "after").finally(() => cleanUp(session))) - before;
  interrupted.throwIfAborted();
  const pass = errorLines.length === 0;
  session.tell(
    pass ? [`PASS: Approximate system memory used : ${(usedBytes / 1024 ** 2).toFixed(2)} MB.`] : errorLines,
    { pass, usedBytes, errors: errorLines.slice(1) },
  );
  if (!pass) throw new Failure(exit.error, "");
}
