/** What a standby costs an etcd when it is idle, nearly full, being defragmented, or far ahead. */
import { join } from "node:path";
import { put, Stage } from "../compat/migration/support";
import {
  fill,
  fourMbitPerSecond,
  mebibyte,
  putLarge,
  snapshotsRequested,
  SourceLink,
  Writer,
} from "../compat/standby/slow-source";
import { untilCaughtUp } from "../compat/standby/support";
import { type Server, startEtcd, startKeelson } from "../tools/server";
import { until } from "../tools/until";
import { processCpuMs } from "./load";
import { memoryBytes } from "./process-cost";
import { type Bench, lower, outcomeOf, type Scenario } from "./scenario";

const quotaBytes = 64 * mebibyte;

class Scene extends Stage {
  static #count = 0;

  constructor(private readonly bench: Bench) {
    super();
  }

  #directory(): string {
    return join(this.bench.scratch, `standby-cost-${Scene.#count++}`);
  }

  etcd(flags: string[] = []): Promise<Server> {
    return this.own(startEtcd({ dataDir: this.#directory(), flags }));
  }

  standby(source: string, dataDir = this.#directory()): Promise<Server> {
    return this.own(startKeelson({ dataDir, flags: [`--standby-of=${source}`], readyWhen: "serving" }));
  }

  /** Resolves when a standby has begun to download an etcd at 70 % of its quota. */
  async slowDownload() {
    const etcd = await this.etcd([`--quota-backend-bytes=${quotaBytes}`]);
    const client = this.client(etcd.url);
    await fill(client, 0.7 * quotaBytes);
    await this.standby((await SourceLink.open(this, etcd.url, fourMbitPerSecond)).url);
    await until("the download starts", async () => (await snapshotsRequested(etcd)) > 0);
    return client;
  }
}

async function idleCpuMsPerSecond(bench: Bench, seconds: number): Promise<number> {
  await using scene = new Scene(bench);
  const [source, control] = [await scene.etcd(), await scene.etcd()];
  await untilCaughtUp(await scene.standby(source.url));
  const extraMs = () => processCpuMs(source.pid) - processCpuMs(control.pid);
  const beforeMs = extraMs();
  await Bun.sleep(1_000 * seconds);
  return (extraMs() - beforeMs) / seconds;
}

async function quotaPercentAfter(bench: Bench, seconds: number): Promise<number> {
  await using scene = new Scene(bench);
  const client = await scene.slowDownload();
  scene.use(new Writer(client));
  await Bun.sleep(1_000 * seconds);
  return (100 * Number((await client.call("status", {})).dbSize)) / quotaBytes;
}

async function defragmentationSeconds(bench: Bench): Promise<number> {
  await using scene = new Scene(bench);
  const client = await scene.slowDownload();
  const startedAtMs = performance.now();
  await client.call("defragment", {});
  return (performance.now() - startedAtMs) / 1_000;
}

async function catchUpMegabytes(bench: Bench, backlogMegabytes: number): Promise<number> {
  await using scene = new Scene(bench);
  const etcd = await scene.etcd();
  const client = scene.client(etcd.url);
  for (let at = 0; at < 20; at++) await put(client, "small");
  const standby = await scene.standby(etcd.url);
  await untilCaughtUp(standby);
  await standby.kill();
  await putLarge(client, "large/", 10 * backlogMegabytes, 100_000);
  const beforeBytes = memoryBytes(etcd.pid, "RssAnon");
  let peakBytes = beforeBytes;
  const timer = setInterval(() => (peakBytes = Math.max(peakBytes, memoryBytes(etcd.pid, "RssAnon"))), 50);
  scene.defer(() => clearInterval(timer));
  await untilCaughtUp(await scene.standby(etcd.url, standby.dataDir));
  return (peakBytes - beforeBytes) / 1e6;
}

export const standbyCostScenario: Scenario = {
  name: "standby-cost",
  heavy: true,
  isKeelsonOnly: true,
  rows: [
    lower("standby-idle-cpu", "additional processor time of an idle source", "ms/s"),
    lower("standby-quota", "a busy source's database after two minutes behind a slow link", "% of quota"),
    lower("standby-defrag", "a defragmentation of the source during a slow download", "s"),
    lower("standby-backlog-50", "additional memory of the source for a backlog of 50 MB", "MB"),
    lower("standby-backlog-200", "the same for 200 MB", "MB"),
  ],
  async run(bench) {
    return outcomeOf({
      "standby-idle-cpu": await idleCpuMsPerSecond(bench, bench.quick ? 5 : 60),
      "standby-quota": await quotaPercentAfter(bench, bench.quick ? 5 : 120),
      "standby-defrag": await defragmentationSeconds(bench),
      "standby-backlog-50": await catchUpMegabytes(bench, 50),
      "standby-backlog-200": await catchUpMegabytes(bench, 200),
    });
  },
};
