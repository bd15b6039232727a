/** Measures one phase of work, including what the servers still do in the background after their last response. */
import { messageOf } from "../../../src/base/errors";
import { KV, Maintenance } from "../../../src/proto/gen/etcd/rpc_pb";
import type { Server } from "../../tools/server";
import { processCpuMs } from "../load";
import { bytesWritten, sumOf } from "../process-cost";
import { call } from "./calls";
import type { WriteProbe } from "./write-probe";

export interface PhaseCost {
  /** Until the last response. */
  readonly responseMs: number;
  /** Until the background work is over too. The figures below cover this time. */
  readonly totalMs: number;
  readonly cpuMs: number;
  readonly writtenBytes: number;
  readonly probeP99Ms: number;
  readonly probeErrors: number;
}

/** The servers are idle if they stay below these rates for a whole window. */
interface IdleLimits {
  readonly windowMs: number;
  readonly cpuShare: number;
  readonly bytesPerSecond: number;
}

/** The probe alone needs about half of each rate. */
const idleWithProbe: IdleLimits = { windowMs: 400, cpuShare: 0.3, bytesPerSecond: 8e6 };
const idleWithoutRequests: IdleLimits = { windowMs: 1_200, cpuShare: 0.05, bytesPerSecond: 1e6 };

export async function databaseBytes(server: Server, signal: AbortSignal): Promise<number> {
  return Number((await call(server, signal, Maintenance.method.status, {})).dbSize);
}

function readCounters(servers: readonly Server[]) {
  return {
    atMs: performance.timeOrigin + performance.now(),
    cpuMs: sumOf(servers, ({ pid }) => processCpuMs(pid)),
    writtenBytes: sumOf(servers, ({ pid }) => bytesWritten(pid)),
  };
}

/** Waits until the servers are idle and no database shrinks. Returns the counters from when that began. */
async function untilIdle(servers: readonly Server[], signal: AbortSignal, idle: IdleLimits) {
  const sizes = async () =>
    sumOf(await Promise.all(servers.map((one) => databaseBytes(one, signal))), Number);
  for (;;) {
    const before = readCounters(servers);
    const sizeBefore = await sizes();
    await Bun.sleep(idle.windowMs);
    const after = readCounters(servers);
    const serverMs = servers.length * (after.atMs - before.atMs);
    const isIdle =
      after.cpuMs - before.cpuMs <= idle.cpuShare * serverMs &&
      after.writtenBytes - before.writtenBytes <= (idle.bytesPerSecond * serverMs) / 1_000 &&
      (await sizes()) >= sizeBefore;
    if (isIdle) return before;
  }
}

/** Measures what the servers do without requests until they are idle, such as a checkpoint. */
export async function deferredCost(
  servers: readonly Server[],
  signal: AbortSignal,
): Promise<Pick<PhaseCost, "totalMs" | "cpuMs" | "writtenBytes">> {
  const start = readCounters(servers);
  const end = await untilIdle(servers, signal, idleWithoutRequests);
  return {
    totalMs: end.atMs - start.atMs,
    cpuMs: end.cpuMs - start.cpuMs,
    writtenBytes: end.writtenBytes - start.writtenBytes,
  };
}

export class PhaseMeter {
  readonly failures: string[] = [];

  constructor(private readonly probe: WriteProbe) {}

  /** Runs `work` while the probe writes to the first server. With "response", background work is not waited for. */
  async measure<Result>(
    servers: readonly Server[],
    signal: AbortSignal,
    work: () => Promise<Result>,
    until: "idle" | "response" = "idle",
  ): Promise<PhaseCost & { readonly result: Result }> {
    const stopProbe = await this.probe.start(servers[0]!);
    try {
      const start = readCounters(servers);
      const result = await work();
      const responded = readCounters(servers);
      const end = until === "idle" ? await untilIdle(servers, signal, idleWithProbe) : responded;
      const { writes, errors } = await stopProbe();
      if (errors.length > 0) this.failures.push(`${errors.length} writes of the probe failed: ${errors[0]}`);
      const latencies = Float64Array.from(
        writes.filter(({ dueAtMs }, at) => at === 0 || dueAtMs <= end.atMs),
        ({ latencyMs }) => latencyMs,
      ).toSorted();
      return {
        result,
        responseMs: responded.atMs - start.atMs,
        totalMs: end.atMs - start.atMs,
        cpuMs: end.cpuMs - start.cpuMs,
        writtenBytes: end.writtenBytes - start.writtenBytes,
        probeP99Ms: latencies[Math.ceil(0.99 * latencies.length) - 1] ?? Number.NaN,
        probeErrors: errors.length,
      };
    } catch (error) {
      await stopProbe();
      throw error;
    }
  }
}

/** Compacts to `revision`, waits until the rows are removed, and checks that older revisions are gone. */
export async function compact(server: Server, signal: AbortSignal, revision: bigint): Promise<void> {
  await call(server, signal, KV.method.compact, { revision, physical: true });
  const read = call(server, signal, KV.method.range, { key: Buffer.from("/"), revision: revision - 1n });
  const outcome = await read.then(() => "it succeeded", messageOf);
  if (!outcome.includes("has been compacted")) throw new Error(`read of a compacted revision: ${outcome}`);
}
