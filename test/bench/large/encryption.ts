/** The profile `encryption`: this build with encryption against itself without. */
import { join } from "node:path";
import { backupStatus } from "../../tools/backups";
import { runToEnd } from "../../tools/install";
import type { Server } from "../../tools/server";
import { runBench } from "../load";
import { type Bench, lower, type Scenario } from "../scenario";
import { largeQuota, list, load, objectClient, restart, sampled } from "./large-objects";

/** An age public key. The benchmark never decrypts a backup. */
export const recipient = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";
const objectCount = 100_000;

export function encryptDataDirectory(scratch: string, executable: string): string[] {
  const keyFile = join(scratch, "master.key");
  runToEnd([executable, "keygen", keyFile]);
  return ["--encryption-key-file", keyFile];
}

/** The server's CPU time per put in microseconds, with 1,000 requests in flight over 10,000 keys. */
async function smallPutCpu(bench: Bench, server: Server): Promise<number> {
  const total = bench.quick ? 2_000 : (bench.objects ?? 150_000);
  const keys = Math.min(total, 10_000);
  const argv = `put --sequential --no-probe --clients 100 --in-flight 10 --key-space ${keys} --total ${total}`;
  const result = await runBench(server, argv.split(" "));
  if (result.failures.length > 0) throw new Error(result.failures.join("; "));
  return result.serverCpuMicroseconds;
}

/** Waits until a verified backup has at least this revision. */
async function untilBackedUp(server: Server, signal: AbortSignal, revision: bigint): Promise<void> {
  for (;;) {
    const [destination] = (await backupStatus(server.url)).destinations;
    if (destination?.problem !== undefined) throw new Error(`the backup failed: ${destination.problem}`);
    if (destination?.newest !== undefined && BigInt(destination.newest.revision) >= revision) return;
    signal.throwIfAborted();
    await Bun.sleep(50);
  }
}

/** Starts a backup, and waits until a verified backup has at least this revision. */
export async function backUp(server: Server, signal: AbortSignal, revision: bigint): Promise<void> {
  const response = await fetch(`${server.url}/api/v1/backups`, { method: "POST", signal });
  if (!response.ok) throw new Error(`the backup was refused: ${await response.text()}`);
  await untilBackedUp(server, signal, revision);
}

export const encryptionScenarios: readonly Scenario[] = [
  {
    name: "encrypted-small",
    pairs: 3,
    against: "self",
    ownFlags: encryptDataDirectory,
    rows: [lower("put", "encrypted data directory: CPU per put of 256 B", "us", 1.15)],
    async run(bench) {
      const value = await smallPutCpu(bench, await bench.start());
      return { measures: { put: { value } }, stallMs: 0, failures: [] };
    },
  },
  {
    name: "encrypted-objects",
    pairs: 3,
    against: "self",
    ownFlags: encryptDataDirectory,
    phases: ["load", "list", "start"],
    rows: [
      lower("load-cpu", "encrypted data directory, 100,000 objects of 4 KB: CPU per write", "us", 1.15),
      lower("list-time", "two clients list everything: time", "ms", 1.25),
      lower("list-cpu", "the same, CPU", "ms", 1.25),
      lower("start", "startup after kill -9", "ms", 1.25),
    ],
    run: sampled(async (sample) => {
      const { bench } = sample;
      const client = objectClient(bench, { valueBytes: 4096 }, objectCount);
      const server = await bench.start(largeQuota);
      await load(sample, client, [server]);
      if (bench.runs("list")) await list(sample, client, server);
      if (bench.runs("start")) await restart(sample, client, server);
    }),
  },
  {
    name: "encrypted-backup",
    pairs: 3,
    against: "self",
    ownFlags: () => ["--backup-recipient", recipient],
    rows: [
      lower("backup-time", "encrypted backup of 100,000 objects to a folder, verified: time", "ms", 1.5),
      lower("backup-p99", "the same, write p99 meanwhile", "ms", 1.5),
    ],
    run: sampled(async (sample) => {
      const { bench, meter, signal, record } = sample;
      const client = objectClient(bench, { valueBytes: 4096 }, objectCount);
      const schedule = ["--backup-schedule", "@yearly", "--backup-to", join(bench.scratch, "backups")];
      const server = await bench.start([...largeQuota, ...schedule]);
      await untilBackedUp(server, signal, 0n);
      await load(sample, client, [server]);
      const revision = await client.revision(server, signal);
      const cost = await meter.measure([server], signal, () => backUp(server, signal, revision), "response");
      record("backup-time", cost.responseMs, (1_000 * cost.cpuMs) / client.count);
      record("backup-p99", cost.probeP99Ms);
    }),
  },
];
