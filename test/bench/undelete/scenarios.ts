/** How long `keelson undelete` takes in a large store, and with a week of backups. */
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { callOnce, storeRevision } from "../../../src/command/bench/client";
import { startProbe } from "../../../src/command/bench/probe";
import { KV } from "../../../src/proto/gen/etcd/rpc_pb";
import { untilArchived, untilBackedUp } from "../../tools/backups";
import { RestoreClient } from "../../tools/restores";
import type { Server } from "../../tools/server";
import { expectEqual } from "../large/calls";
import { deferredCost } from "../large/phases";
import { processCpuMs, runProcess, targetOf } from "../load";
import { sumOf } from "../process-cost";
import { type Bench, lower, type Outcome, outcomeOf, type Row, type Scenario } from "../scenario";
import { FamilyClient, sendEach } from "./family-client";
import { type Family, type RelatedObject, RelatedObjects } from "./related-objects";

const writesPerHour = 3_600;
const nodes = 9;

function rowsOf(key: string, title: string, ownGoal?: number): Row[] {
  return [
    { ...lower(key, title, "s"), ...(ownGoal !== undefined && { ownGoal }) },
    lower(`${key}-cpu`, "  CPU time of the member", "s"),
    { ...lower(`${key}-stall`, "  longest stall meanwhile", "ms"), ownGoal: 10 },
  ];
}

/** One member, its objects, and the figures that have been measured on it. */
class Run implements Disposable {
  readonly values: Record<string, number> = {};
  readonly api: RestoreClient;
  readonly #living: RelatedObject[] = [];
  readonly #leases: RelatedObject[];
  #writes = 0;

  private constructor(
    private readonly server: Server,
    readonly objects: RelatedObjects,
    readonly client: FamilyClient,
    readonly backupFolder: string,
  ) {
    this.api = new RestoreClient(server.url);
    this.#leases = Array.from({ length: nodes }, (_, at) =>
      objects.create("Lease", "kube-node-lease", `node-${at}`),
    );
  }

  static async start(bench: Bench): Promise<Run> {
    const server = await bench.start(["--quota-backend-bytes", String(16 * 1024 ** 3)]);
    const objects = new RelatedObjects();
    return new Run(server, objects, await FamilyClient.open(server, objects), join(bench.scratch, "backups"));
  }

  [Symbol.dispose](): void {
    this.client[Symbol.dispose]();
  }

  /** Creates `count` namespaces with about `objects` objects in all, including their pods. Returns their names. */
  async createBystanders(count: number, objects: number): Promise<string[]> {
    const names = Array.from({ length: count }, (_, at) => `team-${at}`);
    for (const name of names) {
      const family = this.objects.namespace(name, Math.ceil(objects / count / 1.1));
      await this.client.create(family);
      for (const object of family.contents) this.#living.push(object);
    }
    return names;
  }

  /** Nine of ten writes renew a node's lease. The tenth updates an object. */
  async write(count: number): Promise<void> {
    await sendEach(Array(count).keys(), () => {
      const at = this.#writes++;
      return this.client.put(
        this.#leases[at % (nodes + 1)] ?? this.#living[(at * 7_919) % this.#living.length]!,
        at + 1,
      );
    });
  }

  async compact(): Promise<void> {
    const { connection } = this.client;
    await callOnce(connection, KV.method.compact, {
      revision: await storeRevision(connection),
      physical: true,
    });
  }

  /** Takes the first backup. The scenario requests all later ones. */
  async startBackups(logInterval: string): Promise<void> {
    const schedule = { when: "365d", to: [this.backupFolder], keep: "last=200", logInterval };
    await this.api.ok("PUT", "/backups/schedule", schedule);
    await untilBackedUp(this.server.url);
  }

  untilArchived(): Promise<void> {
    return untilArchived(this.server.url);
  }

  /** The sizes of the files at the backup destination whose names end with `ending`. */
  fileBytes(ending: string): number[] {
    return readdirSync(this.backupFolder, { recursive: true, encoding: "utf8" })
      .filter((name) => name.endsWith(ending))
      .map((name) => statSync(join(this.backupFolder, name)).size);
  }

  /** Measures `keelson undelete` from its start to its exit. Its output must match `expected`. */
  async measure(key: string, words: readonly string[], expected: RegExp): Promise<void> {
    const { server } = this;
    await deferredCost([server], new AbortController().signal);
    const probe = await startProbe(targetOf(server));
    const cpuBeforeMs = processCpuMs(server.pid);
    const command = [server.command[0]!, "undelete", "--endpoints", server.url, ...words];
    const { output, errors, elapsedMs } = await runProcess(command);
    this.values[key] = elapsedMs / 1_000;
    this.values[`${key}-cpu`] = (processCpuMs(server.pid) - cpuBeforeMs) / 1_000;
    this.values[`${key}-stall`] = (await probe.stop()).longestStallMs;
    if (!expected.test(output + errors)) throw new Error(`undelete ${words.join(" ")}: ${output}${errors}`);
  }

  async measureUndelete(key: string, family: Family): Promise<void> {
    const { root } = family;
    expectEqual("objects after the deletion", (await this.client.existing(family)).size, 0);
    const target = root.kind === "Namespace" ? ["--namespace", root.name] : [root.key];
    await this.measure(key, [...target, "--yes", "--write-out", "json"], /"created"/);
    await this.client.requireReturned(family);
  }

  /** The search for a namespace that never existed reads all backups, and opens none of them a second time. */
  measureSearch(key: string): Promise<void> {
    return this.measure(key, ["--namespace", "unknown", "--dry-run"], /was found in .* or in the backups in/);
  }
}

async function largeStore(bench: Bench): Promise<Outcome> {
  const count = bench.objects ?? (bench.quick ? 2_000 : 100_000);
  using run = await Run.start(bench);
  const { client, objects } = run;
  const shop = objects.namespace("shop", Math.ceil(count / 20));
  const definition = objects.definition(
    await run.createBystanders(19, count - shop.contents.length),
    Math.ceil(count / 100),
  );
  for (const family of [shop, definition]) await client.create(family);
  if (bench.runs("history")) {
    await run.write(count / 5);
    for (const family of [shop, definition]) await client.delete(family);
    await run.write(count / 5);
    await run.measure("list", [], /databases\.example\.com[^]*--namespace shop/);
    await run.measureUndelete("namespace", shop);
    await run.measureUndelete("definition", definition);
  }
  if (bench.runs("backup")) {
    await run.compact();
    await run.startBackups("1s");
    run.values["backup-size"] = sumOf(run.fileBytes(".db"), Number) / 1e6;
    await run.write(1);
    await run.compact();
    await run.measureSearch("backup");
    await client.delete(shop);
    await run.write(count);
    await run.compact();
    await run.untilArchived();
    await run.measureSearch("backup-log");
    await run.measureUndelete("backup-namespace", shop);
  }
  return outcomeOf(run.values);
}

/** The hours pass without waiting: each consists of its writes, a compaction and a backup. */
async function week(bench: Bench, key: string, logInterval: string): Promise<Outcome> {
  const [hours, count] = [bench.quick ? 4 : 168, bench.objects ?? (bench.quick ? 200 : 2_000)];
  using run = await Run.start(bench);
  const shop = run.objects.namespace("shop", Math.ceil(count / 20));
  await run.createBystanders(19, count - shop.contents.length);
  await run.client.create(shop);
  await run.startBackups(logInterval);
  await run.client.delete(shop);
  for (let hour = 1; hour < hours; hour++) {
    await run.write(writesPerHour);
    await run.compact();
    await run.api.run("/backups");
  }
  if (logInterval !== "off") await run.untilArchived();
  const sizes = run.fileBytes(".db");
  expectEqual("backups", sizes.length, hours);
  run.values[`${key}-size`] = sumOf(sizes, Number) / hours / 1e6;
  await run.measureUndelete(key, shop);
  return outcomeOf(run.values);
}

const weekScenario = (name: string, title: string, logInterval: string): Scenario => ({
  name,
  heavy: true,
  isKeelsonOnly: true,
  rows: [
    ...rowsOf(name, `undelete from 168 backups, ${title}`),
    lower(`${name}-size`, "  size of a backup", "MB"),
  ],
  run: (bench) => week(bench, name, logInterval),
});

export const undeleteScenarios: readonly Scenario[] = [
  {
    name: "undelete",
    heavy: true,
    isKeelsonOnly: true,
    phases: ["history", "backup"],
    rows: [
      ...rowsOf("list", "list of deletions in 100,000 objects", 5),
      ...rowsOf("namespace", "undelete of a namespace of 5,000 objects", 10),
      ...rowsOf("definition", "undelete of a definition with 1,000 resources"),
      ...rowsOf("backup", "search of one backup"),
      lower("backup-size", "  size of the backup", "MB"),
      ...rowsOf("backup-log", "search of that backup and 100,000 archived writes"),
      ...rowsOf("backup-namespace", "undelete of the namespace from these"),
    ],
    run: largeStore,
  },
  weekScenario("undelete-week", "without a log archive", "off"),
  weekScenario("undelete-week-log", "with the log archive", "1s"),
];
