/**
 * A standby of an etcd that takes 500 writes per second for an hour. A second etcd without a standby takes the same
 * writes at the same time, so that noise on the machine affects both alike.
 */
import { join } from "node:path";
import { GrpcClient } from "../../src/client/grpc-client";
import { benchKey, benchValue } from "../../src/command/bench/requests";
import { hashOfKeys } from "../../src/migration/compare";
import { Store } from "../../src/migration/store";
import { type Server, startEtcd } from "../tools/server";
import { until } from "../tools/until";
import { processCpuMs } from "./load";
import { memoryBytes } from "./process-cost";
import { median } from "./results";
import { lower, outcomeOf, type Scenario } from "./scenario";

const writesPerSecond = 500;
const keys = 10_000;
const pollMs = 20;
/** The run has this many periods. After each, the sources are compacted as Kubernetes would do. */
const periods = 12;

/** Measures how long after its acknowledgement each write can be read on the standby, to within `pollMs`. */
class LagMeter {
  readonly lagsMs: number[] = [];
  #pending: { readonly revision: bigint; readonly atMs: number }[] = [];
  isRunning = true;

  acknowledged(revision: bigint): void {
    this.#pending.push({ revision, atMs: performance.now() });
  }

  async poll(standby: GrpcClient): Promise<void> {
    for (; this.isRunning; await Bun.sleep(pollMs)) {
      const { revision } = (await standby.call("range", { key: Buffer.from("none") })).header!;
      const nowMs = performance.now();
      for (const one of this.#pending) if (one.revision <= revision) this.lagsMs.push(nowMs - one.atMs);
      this.#pending = this.#pending.filter((one) => one.revision > revision);
    }
  }
}

async function hashOf({ url }: Server): Promise<string> {
  using store = new Store("--from", { endpoints: [url] }, new AbortController().signal);
  return await hashOfKeys(store, 0, true);
}

export const standbyScenario: Scenario = {
  name: "standby",
  heavy: true,
  isKeelsonOnly: true,
  rows: [
    {
      ...lower("standby-lag", "p99 lag of a standby, 500 writes/s of 1 KB for an hour", "ms"),
      ownGoal: 1_000,
    },
    { ...lower("standby-source-cpu", "additional processor time of its source", "%"), ownGoal: 15 },
    lower("standby-memory-early", "its memory in the second third of the run", "MB"),
    lower("standby-memory-late", "its memory in the last third", "MB"),
  ],
  async run(bench) {
    const periodSeconds = bench.quick ? 5 : 300;
    await using opened = new AsyncDisposableStack();
    const etcd = async (name: string) =>
      opened.adopt(
        await startEtcd({ dataDir: join(bench.scratch, name), fsync: true }),
        async (one) => void (await one.kill()),
      );
    const clientOf = ({ url }: Server) =>
      opened.adopt(new GrpcClient({ endpoints: [url] }), (one) => one.close());
    const [source, control] = [await etcd("source"), await etcd("control")];
    // The key index grows with the history, so the memory can be flat only once the retention is reached.
    const standby = await bench.start([
      `--standby-of=${source.url}`,
      `--auto-compaction-retention=${2 * periodSeconds}s`,
    ]);
    const clients = [source, control].map(clientOf);
    const meter = new LagMeter();
    opened.defer(() => void (meter.isRunning = false));
    const failures = new Set<string>();
    const failed = (error: unknown) => void failures.add(String(error));
    void meter.poll(clientOf(standby)).catch(failed);
    const values = Array.from({ length: 997 }, (_, seed) => benchValue(1_000, seed + 1));
    const cpuMs = () => [source, control].map(({ pid }) => processCpuMs(pid)) as [number, number];
    const extraPercent = (before: [number, number], now = cpuMs()) =>
      100 * ((now[0] - before[0]) / (now[1] - before[1]) - 1);
    const [startedAtMs, cpuAtStart] = [performance.now(), cpuMs()];
    const megabytes: number[] = [];
    let writes = 0;
    for (let period = 1; period <= periods; period++) {
      const [compacted, cpuBefore] = [writes, cpuMs()];
      for (; writes < period * periodSeconds * writesPerSecond; writes++) {
        const earlyMs = startedAtMs + (1_000 * writes) / writesPerSecond - performance.now();
        if (earlyMs > 0) await Bun.sleep(earlyMs);
        const put = {
          key: benchKey({ keyPrefix: "bench/", keyBytes: 24 }, writes % keys),
          value: values[writes % values.length]!,
        };
        for (const client of writes % 2 === 0 ? clients : clients.toReversed())
          client
            .call("put", put)
            .then(({ header }) => client === clients[0] && meter.acknowledged(header!.revision), failed);
        if (writes % writesPerSecond === 0) megabytes.push(memoryBytes(standby.pid, "RssAnon") / 1e6);
      }
      if (compacted > 0)
        for (const client of clients) client.call("compact", { revision: BigInt(compacted) }).catch(failed);
      process.stderr.write(
        ` [${extraPercent(cpuBefore).toFixed(0)} %, ${median(megabytes.slice(-periodSeconds)).toFixed(0)} MB]`,
      );
    }
    await until("the standby has every write", () => failures.size > 0 || meter.lagsMs.length === writes);
    const third = megabytes.length / 3;
    const outcome = outcomeOf({
      "standby-lag": Float64Array.from(meter.lagsMs).sort()[Math.floor(0.99 * meter.lagsMs.length)]!,
      "standby-source-cpu": extraPercent(cpuAtStart),
      "standby-memory-early": median(megabytes.slice(third, 2 * third)),
      "standby-memory-late": median(megabytes.slice(2 * third)),
    });
    if ((await hashOf(source)) !== (await hashOf(standby)))
      failures.add("the standby differs from its source");
    return { ...outcome, failures: [...failures] };
  },
};
