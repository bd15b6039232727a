/** The profile `cloud-disk`: how background work delays a control plane's writes on disks with a cloud's limits. */
import { join } from "node:path";
import { Maintenance } from "../../../src/proto/gen/etcd/rpc_pb";
import { untilBackedUp } from "../../tools/backups";
import { ensureEtcd } from "../../tools/etcd";
import { runToEnd } from "../../tools/install";
import type { Server } from "../../tools/server";
import { ControlPlaneLoad, Latencies } from "../control-plane/load";
import { type Members, startMembers } from "../control-plane/members";
import { call } from "../large/calls";
import { backUp, encryptDataDirectory } from "../large/encryption";
import { compact } from "../large/phases";
import { runProcess } from "../load";
import { type Bench, higher, lower, outcomeOf, type Row, type Scenario } from "../scenario";
import { LimitedDisks } from "./limited-disk";

const full = {
  pods: 10_000,
  compactionMs: 15_000,
  // Until just before the third compaction. The first one has nothing to remove.
  settleMs: 44_000,
  pauseMs: 2_000,
  repetitions: 3,
};
// A member can be added only after the others have been connected for 5 s.
const quick: typeof full = { pods: 300, compactionMs: 500, settleMs: 6_000, pauseMs: 100, repetitions: 1 };
const pollMs = 50;
const timeoutMs = 120_000;

interface Run {
  readonly bench: Bench;
  readonly load: ControlPlaneLoad;
  readonly members: Members;
  readonly disks: LimitedDisks;
  readonly options: typeof full;
}

interface Phase {
  readonly name: string;
  readonly title: string;
  readonly ratioGoal?: number;
  /** Whether the work is repeated, because one run of it has too few writes for a p99. */
  readonly isRepeated?: true;
  prepare?(run: Run): Promise<unknown>;
  /** Write latency is recorded while this runs. */
  work(run: Run): Promise<unknown>;
}

async function runSuccessfully(command: readonly string[]): Promise<void> {
  const { exitCode, errors } = await runProcess(command);
  if (exitCode !== 0) throw new Error(`${command.join(" ")}: ${errors}`);
}

async function revisionOf(server: Server): Promise<bigint> {
  return (await call(server, AbortSignal.timeout(timeoutMs), Maintenance.method.status, {})).header!.revision;
}

async function runUntil(load: ControlPlaneLoad, what: string, holds: () => Promise<boolean>): Promise<void> {
  for (const endMs = performance.now() + timeoutMs; !(await holds()); await load.run(pollMs))
    if (performance.now() > endMs) throw new Error(`timed out waiting until ${what}`);
}

const compaction = (ratioGoal: number): Phase => ({
  name: "compaction",
  title: "in the 15 s after a compaction",
  ratioGoal,
  work: ({ load, options }) => load.run(options.repetitions * options.compactionMs),
});

/** Each side backs up as its manual says, to the member's own disk. Only Keelson also verifies the backup. */
const backup: Phase = {
  name: "backup",
  title: "during a backup",
  ratioGoal: 0.5,
  isRepeated: true,
  async work({ bench, members, disks }) {
    const server = members.servers[0]!;
    if (server.kind === "etcd") {
      const save = ["snapshot", "save", join(bench.scratch, `${crypto.randomUUID()}.db`)];
      const { etcdctl } = await ensureEtcd();
      return await runSuccessfully([...disks.wrapper("m1"), etcdctl, `--endpoints=${server.url}`, ...save]);
    }
    await backUp(server, AbortSignal.timeout(timeoutMs), await revisionOf(server));
  },
};

const defragment: Phase = {
  name: "defragment",
  title: "during a defragmentation",
  // Leaves free pages. The pause lets the watchers get past the revision.
  async prepare({ load, members, options }) {
    const revision = await revisionOf(members.servers[0]!);
    await load.run(options.pauseMs);
    await compact(members.servers[0]!, AbortSignal.timeout(timeoutMs), revision);
  },
  work: ({ members }) =>
    call(members.servers[0]!, AbortSignal.timeout(timeoutMs), Maintenance.method.defragment, {}),
};

const newMember: Phase = {
  name: "new-member",
  title: "while a new member receives a snapshot",
  ratioGoal: 0.5,
  async work({ bench, load, members }) {
    const revision = await revisionOf(members.servers[0]!);
    const learner = await members.addLearner();
    const hasCaughtUp = async () => (await revisionOf(learner).catch(() => 0n)) >= revision;
    await runUntil(load, "the new member has caught up", hasCaughtUp);
    const metrics = await (await fetch(`${learner.url}/metrics`)).text();
    // In a quick run the log is not truncated yet, so no snapshot is needed.
    if (!bench.quick && !/^etcd_snap_db_save_total_duration_seconds_count [1-9]/m.test(metrics))
      throw new Error("the new member received no snapshot");
  },
};

const keyRotation: Phase = {
  name: "key-rotation",
  title: "during a key rotation",
  work({ members }) {
    const { url, pid } = members.servers[0]!;
    return runSuccessfully([`/proc/${pid}/exe`, "encryption", "rotate", `--endpoints=${url}`]);
  },
};

function rowsOf(title: string, { name, title: when, ratioGoal }: Phase): Row[] {
  return [
    lower(`${name} p99`, `${title}: write p99 ${when}`, "ms", ratioGoal),
    lower(`${name} p50`, "  p50", "ms"),
    lower(`${name} slowest`, "  slowest", "ms"),
    ...(name === "compaction" ? [] : [lower(`${name} time`, "  duration", "ms")]),
    // cgroup v1 does not limit the kernel's own writeback, so a server that left its writes to that would look good.
    { ...higher(`${name} limited`, "  share of the disk's writes that were limited", "x"), ownGoal: 0.9 },
  ];
}

async function measure(run: Run, phase: Phase): Promise<[string, number][]> {
  const { load, disks, options } = run;
  await phase.prepare?.(run);
  const latencies = new Latencies();
  const repetitions = phase.isRepeated ? options.repetitions : 1;
  const before = disks.writtenBytes();
  let workMs = 0;
  for (let done = 0; done < repetitions; done++) {
    // Let background work from the previous phase or repetition finish first.
    if (!load.isCompacting) await load.run(options.pauseMs);
    const startedAtMs = performance.now();
    load.latencies = latencies;
    await phase.work(run);
    workMs += performance.now() - startedAtMs;
    // Include the writes that were blocked and are still in flight.
    await load.runUntilCaughtUp();
    load.latencies = new Latencies();
  }
  const after = disks.writtenBytes();
  const figures = {
    p99: latencies.writes.percentileMs(99),
    p50: latencies.writes.percentileMs(50),
    slowest: latencies.writes.percentileMs(100),
    time: workMs / repetitions,
    limited: (after.limited - before.limited) / Math.max(1, after.all - before.all),
  };
  return Object.entries(figures).map(([key, value]) => [`${phase.name} ${key}`, value]);
}

function onCloudDisks(name: string, title: string, size: number, phases: readonly Phase[]): Scenario {
  return {
    name,
    pairs: 3,
    phases: phases.map((phase) => phase.name),
    rows: phases.flatMap((phase) => rowsOf(title, phase)),
    async run(bench) {
      const options = bench.quick ? quick : full;
      // Flush the previous sample's dirty pages, so that they are not counted in this sample.
      runToEnd(["sync"]);
      using disks = new LimitedDisks(bench.scratch);
      const members = await startMembers(bench, { size, wrapper: (member) => disks.wrapper(member) });
      const { kind, url } = members.servers[0]!;
      if (kind === "keelson" && phases.includes(backup)) await untilBackedUp(url);
      const pods = bench.objects ?? options.pods;
      using load = await ControlPlaneLoad.start(members, { ...options, pods, perSecond: 500 });
      await load.run(options.settleMs);
      const figures: [string, number][] = [];
      for (const phase of phases.filter((one) => bench.runs(one.name))) {
        load.isCompacting = phase.name === "compaction";
        figures.push(...(await measure({ bench, load, members, disks, options }, phase)));
      }
      await load.finish();
      return outcomeOf(Object.fromEntries(figures));
    },
  };
}

export const cloudDiskScenarios: readonly Scenario[] = [
  {
    ...onCloudDisks("cloud-disk", "cloud disk, one member", 1, [compaction(0.2), backup, defragment]),
    keelsonFlags: (scratch) => ["--backup-schedule=@yearly", `--backup-to=${join(scratch, "backups")}`],
  },
  onCloudDisks("cloud-disk-3", "cloud disks, three members", 3, [compaction(0.5), newMember]),
  {
    ...onCloudDisks("cloud-disk-encrypted", "cloud disk, one member", 1, [keyRotation]),
    isKeelsonOnly: true,
    keelsonFlags: encryptDataDirectory,
  },
];
