/** Runs one scenario against fresh servers of one kind. */
import { chownSync, copyFileSync, linkSync, mkdirSync, mkdtempSync, realpathSync, rmSync } from "node:fs";
import { basename, join } from "node:path";
import { type Cluster, startCluster } from "../tools/cluster";
import { ensureEtcd } from "../tools/etcd";
import { repositoryDir } from "../tools/install";
import { startManagedCluster } from "../tools/managed-cluster";
import { type Server, startEtcd, startKeelson } from "../tools/server";
import type { Bench, Outcome, Scenario } from "./scenario";

/** What runs on a side: a reference etcd, or a build of Keelson. */
export interface Subject {
  readonly name: string;
  readonly kind: "keelson" | "etcd";
  readonly executable?: string;
  /** More flags for each of its servers. */
  readonly flags?: (scratch: string) => readonly string[];
}

export type SampleOptions = Pick<Bench, "quick" | "objects" | "runs">;

const nobody = 65_534;

/** Gives `scratch` to the user `nobody`. Returns the options that run `program` from there as that user. */
function asNobody(program: string, scratch: string): { executable: string; wrapper: string[] } {
  const executable = join(scratch, basename(program));
  try {
    // A copy would be written back to the disk during the measurement.
    linkSync(realpathSync(program), executable);
  } catch {
    copyFileSync(program, executable);
  }
  chownSync(scratch, nobody, nobody);
  const setpriv = `setpriv --reuid=${nobody} --regid=${nobody} --clear-groups`.split(" ");
  return { executable, wrapper: ["env", "-C", scratch, ...setpriv] };
}

/** The data is stored on the repository's disk, and removed afterwards. */
export async function sample(scenario: Scenario, subject: Subject, options: SampleOptions): Promise<Outcome> {
  const dropsRoot = scenario.runsAsService === true && process.getuid!() === 0;
  // Another user may have no access to the repository. Unlike /tmp, /var/tmp is on a disk.
  const parent = dropsRoot ? "/var/tmp" : join(repositoryDir, ".cache");
  mkdirSync(parent, { recursive: true });
  const scratch = mkdtempSync(join(parent, "bench-"));
  const removeScratch = () => rmSync(scratch, { recursive: true, force: true, maxRetries: 3 });
  const started: Server[] = [];
  const clusters: Cluster[] = [];
  let lastStartMs = 0;
  let subjectFlags: readonly string[] | undefined;
  const { kind, executable } = subject;
  const build = executable === undefined ? {} : { executable };
  const launch = dropsRoot
    ? asNobody(executable ?? (await ensureEtcd()).etcd, scratch)
    : { ...build, wrapper: [] };
  // With autogroups, Linux schedules each session as a group.
  if (scenario.runsAsService) launch.wrapper = ["setsid", ...launch.wrapper];
  const allFlags = (flags: readonly string[]) => [
    ...flags,
    ...(subjectFlags ??= [
      ...(executable === undefined ? [] : (scenario.keelsonFlags?.(scratch, executable) ?? [])),
      ...(subject.flags?.(scratch) ?? []),
    ]),
    ...(kind === "etcd" || flags.includes("--log-level") ? [] : ["--log-level", "warn"]),
  ];
  const bench: Bench = {
    ...options,
    scratch,
    get lastStartMs() {
      return lastStartMs;
    },
    async start(flags = [], port) {
      const server = {
        dataDir: join(scratch, "data"),
        flags: allFlags(flags),
        readyTimeoutMs: 120_000,
        ...(port && { port }),
        ...launch,
      };
      const beginMs = performance.now();
      started.push(await (kind === "etcd" ? startEtcd({ ...server, fsync: true }) : startKeelson(server)));
      lastStartMs = performance.now() - beginMs;
      return started.at(-1)!;
    },
    async startCluster(flags = [], size = 3, more = {}) {
      const directory = join(scratch, "cluster");
      const cluster = await startCluster({
        size,
        kind,
        ...build,
        fsync: true,
        directory,
        flags: allFlags(flags),
        ...more,
      });
      clusters.push(cluster);
      return cluster;
    },
    async startManagedCluster() {
      const cluster = await startManagedCluster({ size: 3, ...build, directory: join(scratch, "cluster") });
      clusters.push(cluster);
      return cluster;
    },
  };
  // An interrupted run must not leave gigabytes behind.
  process.on("exit", removeScratch);
  try {
    return await scenario.run(bench);
  } finally {
    for (const cluster of clusters) await cluster.kill();
    for (const server of started) await server.kill();
    process.off("exit", removeScratch);
    removeScratch();
  }
}
