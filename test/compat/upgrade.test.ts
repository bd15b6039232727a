/** An uninterrupted rolling upgrade from the last release to this build, under load. */
import { beforeAll, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { newestLevel } from "../../src/base/feature-level";
import { slowestWrite } from "../faults/hard-day";
import { writeReport } from "../faults/report";
import { type Scenario, ScenarioRun } from "../faults/scenario-run";
import { untilMembersAgree } from "../tools/agreement";
import type { ClusterMember } from "../tools/cluster";
import { buildExecutable } from "../tools/executable";
import { repositoryDir, runToEnd } from "../tools/install";
import { startKeelson } from "../tools/server";
import { ensureReleased, lastRelease, releasedLevel } from "../tools/released";
import { until } from "../tools/until";

/** Longer than by default: what waits for processors of a busy machine is not what is measured here. */
const electionTimeoutMs = 3_000;
/** A vote may be split once, and the request that met the election is sent again. */
const heldMsMax = 2 * electionTimeoutMs;

const builds = { release: "", own: process.env["KEELSON_BINARY"] ?? "" };

beforeAll(() => {
  builds.release = ensureReleased();
  builds.own ||= buildExecutable();
});

/** Members that are started from now on are of this build, or of the release. */
function startWith(build: keyof typeof builds): void {
  process.env["KEELSON_BINARY"] = builds[build];
}

/** The endpoint that step 3 of the manual's procedure waits for. */
function readinessPath(): string {
  const manual = readFileSync(join(repositoryDir, "web/docs/upgrades.md"), "utf8");
  return /^3\. Wait .*?`(\/\S+)`/m.exec(manual)![1]!;
}

/** Steps 2 and 3 of the manual's procedure. */
async function replace(run: ScenarioRun, member: ClusterMember, build: keyof typeof builds): Promise<void> {
  await run.stop(member);
  startWith(build);
  run.event(`${member.name} starts with ${build}`);
  await run.start(member, { begin: [] });
  const path = readinessPath();
  await until(`${member.name} answers ${path}`, async () => (await fetch(member.clientUrl + path)).ok);
  await run.sleep(1);
}

/** Step 4 of the manual's procedure. */
function untilSafeToStop(run: ScenarioRun, { name }: ClusterMember): Promise<void> {
  const command = [builds.own, "status", "--safe-to-stop", name, "--endpoints", run.cluster.endpoints];
  return until(`it is safe to stop ${name}`, async () => {
    await run.sleep(0.2);
    return (await Bun.spawn(command, { stdout: "ignore" }).exited) === 0;
  });
}

/** Once all are upgraded, the release refuses a member's data directory, and does no harm. */
async function refusedFromNowOn(run: ScenarioRun, member: ClusterMember): Promise<void> {
  const upgraded = new RegExp(`"featureLevel":${newestLevel},"msg":"raised the feature level`);
  while (!upgraded.test(member.server!.log())) await run.sleep(0.1);
  await run.stop(member);
  startWith("release");
  const { length } = member.server!.log();
  await member.launch({ begin: [] });
  const exit = await Promise.race([member.server!.exit(), run.sleep(20)]);
  const said = member.server!.log().slice(length);
  run.require(exit !== undefined && exit.code !== 0, `the release did not refuse the directory: ${said}`);
  run.require(/start the newer/.test(said), `the release gave no advice: ${said}`);
  await member.stop();
  startWith("own");
  await run.start(member, { begin: [] });
}

const upgrade: Scenario = {
  name: "upgrade",
  title: "three members upgrade from the release one at a time, with a complete rollback in between",
  flags: [`--election-timeout=${electionTimeoutMs}`, "--heartbeat-interval=300"],
  workloads: ["register", "lease", "kubernetes", "compactor"],
  async fault(run) {
    const leader = await run.leader();
    const [first, second] = await run.followers();
    const replacing = (async () => {
      await replace(run, first!, "own");
      const next = async (member: ClusterMember, build: keyof typeof builds): Promise<void> => {
        await untilSafeToStop(run, member);
        await replace(run, member, build);
      };
      await next(second!, "own");
      // As long as one member is of the release, the others can go back to it.
      await next(second!, "release");
      await next(first!, "release");
      await replace(run, first!, "own");
      await next(second!, "own");
      await next(leader, "own");
    })();
    const worst = await slowestWrite(run, run.members, replacing);
    // If the feature level is unchanged, a member can still be downgraded.
    if (releasedLevel >= newestLevel) await replace(run, first!, "release");
    else await refusedFromNowOn(run, first!);
    await untilMembersAgree(
      () => fetch(`${leader.clientUrl}/api/v1/overview`),
      () => run.members.map(({ server }) => server!.log()),
    );
    run.note(`the slowest write took ${worst.toFixed(0)} ms`);
    run.require(worst <= heldMsMax, `writes were held up for ${worst.toFixed(0)} ms`);
  },
};

test.each([lastRelease])(
  "a rolling upgrade from %s loses nothing and stalls no client for longer than an election",
  async () => {
    startWith("release");
    const run = new ScenarioRun(upgrade, { subject: "keelson", seed: 1, seconds: 1 });
    const result = await run.run();
    const { problems, counts } = result.judgement;
    console.log(
      `${result.perSecond.toFixed(0)} successes/s, ${counts["changes"]} changes; ${result.notes.join("; ")}`,
    );
    if (problems.length > 0)
      throw new Error(`${writeReport(run, result)}\n${problems.slice(0, 4).join("\n")}`);
    expect(counts["changes"]).toBeGreaterThan(200);
  },
);

// Until the database commits, the new feature level is only in the Raft log, and the last release fails while
// replaying that log.
test.each([
  { when: "after", batchInterval: "10ms" },
  { when: "before", batchInterval: "1h" },
])(
  "the last release refuses a directory of a newer feature level (killed $when the commit)",
  async ({ when, batchInterval }) => {
    startWith("own");
    const server = await startKeelson({ flags: [`--backend-batch-interval=${batchInterval}`] });
    const ctl = (words: string) =>
      runToEnd([builds.own, "ctl", "--endpoints", server.url, ...words.split(" ")]);
    const commits = () => server.metric(/^etcd_disk_backend_commit_duration_seconds_count/);
    for (const words of ["put k secret", "user add root:pw", "user grant-role root root"]) ctl(words);
    const earlierCommits = await commits();
    ctl("auth enable");
    if (when === "after") await until("the database commits", async () => (await commits()) > earlierCommits);
    await server.kill();
    if (releasedLevel < newestLevel) {
      const started = startKeelson({ executable: builds.release, dataDir: server.dataDir });
      await expect(started).rejects.toThrow("start the newer");
    }
    const again = await startKeelson({ dataDir: server.dataDir });
    const answer = await fetch(`${again.url}/api/v1/kv/k`, {
      headers: { authorization: `Basic ${btoa("root:pw")}` },
    });
    expect(await answer.text()).toBe("secret");
    await again.stop();
  },
);
