/**
 * A running cluster is never below `floorLevel`, whether it is new, restored, or was left at a lower level by 0.8.0.
 */
import { expect, test } from "bun:test";
import { readdirSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { floorLevel, newestLevel } from "../../src/base/feature-level";
import { Cluster, type ClusterMember, type StartOptions } from "../tools/cluster";
import { runToEnd } from "../tools/install";
import { ensureReleased } from "../tools/released";
import { keelsonCommand, scratchDir } from "../tools/server";
import { until, untilAnswered } from "../tools/until";
import { overviewOf } from "./standby/support";

const released = (env = {}): StartOptions => ({ executable: ensureReleased(), env });
const holdOfEight = { KEELSON_HOLD_FEATURE_LEVEL: "8" };

const levelOf = async ({ server }: ClusterMember) => (await overviewOf(server!)).featureLevel;
const keelson = ({ clientUrl }: ClusterMember, words: string) =>
  runToEnd([...keelsonCommand(), ...words.split(" "), `--endpoints=${clientUrl}`]);

/** Creates three initial members without starting them. */
async function founders() {
  const cluster = new Cluster({ size: 0, kind: "keelson" });
  const members = [await cluster.newMember(), await cluster.newMember(), await cluster.newMember()] as const;
  cluster.founders = members;
  return { members, [Symbol.asyncDispose]: () => cluster.kill() };
}

/** Uses features of levels 3, 4, 5 and 10. */
async function expectAllFeatures(member: ClusterMember): Promise<void> {
  expect(await levelOf(member)).toBe(newestLevel);
  keelson(member, "ctl user add ann --no-password");
  keelson(member, "moment create first");
  keelson(member, "quota set --prefix /jobs/ --keys 10");
  const file = join(scratchDir("snapshot"), "before.db");
  keelson(member, `snapshot save ${file}`);
  const lock = await fetch(`${member.clientUrl}/api/v1/locks/job`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ ttl: 600 }),
  });
  expect(lock.ok, await lock.text()).toBeTrue();
  keelson(member, `restore --file ${file} --yes`);
  expect(keelson(member, "ctl get job/ --prefix --keys-only")).toContain("job/");
}

test("a new cluster has every feature with two of three members", async () => {
  await using cluster = await founders();
  const [first, second] = cluster.members;
  await Promise.all([first.start(), second.start()]);
  expect(await levelOf(second)).toBe(newestLevel);
  await expectAllFeatures(first);
});

test("a restored cluster has every feature with two of three members", async () => {
  const file = join(scratchDir("snapshot"), "source.db");
  await using cluster = await founders();
  const [first, second, third] = cluster.members;
  // Take a snapshot at the lower feature level, from a cluster with the same member names and addresses.
  await Promise.all(cluster.members.map((one) => one.start(released())));
  await until("0.8.0 has its level", async () => (await levelOf(first)) === floorLevel);
  keelson(first, "ctl put kept 1");
  keelson(first, `snapshot save ${file}`);
  for (const member of cluster.members) {
    await member.kill();
    rmSync(member.dataDir, { recursive: true });
    const flags = member.clusterFlags("new", cluster.members).toSpliced(6, 2);
    runToEnd([...keelsonCommand(), "snapshot", "restore", file, `--data-dir=${member.dataDir}`, ...flags]);
  }
  await Promise.all([first.start(), second.start()]);
  await expectAllFeatures(first);
  await third.start();
  expect(keelson(third, "ctl get kept --print-value-only").trim()).toBe("1");
});

test("a cluster that 0.8.0 has left at level 1 reaches the floor with one upgraded member, which can return", async () => {
  await using cluster = await founders();
  const [first, second] = cluster.members;
  await Promise.all([first.start(released()), second.start(released())]);
  expect(await levelOf(first)).toBe(1);
  await second.stop();
  // The long election timeout ensures that the member running 0.8.0 becomes the leader.
  const upgraded = await second.start({ flags: ["--election-timeout=20000"] });
  expect(await second.cluster.leader()).toBe(first);
  expect(upgraded.log()).not.toContain("an internal proposal failed");
  expect(await levelOf(second)).toBe(floorLevel);
  keelson(second, "ctl user add ann --no-password");
  await second.stop();
  await second.start(released());
  expect(keelson(second, "ctl user list")).toContain("ann");
});

test("a member of a cluster that holds level 8 refuses to start, or stays out, until 0.8.0 has finished that upgrade", async () => {
  await using cluster = await founders();
  const [member, ...others] = cluster.members;
  await Promise.all(cluster.members.map((one) => one.start(released(holdOfEight))));
  await until("the held level is reached", async () => (await levelOf(member)) === 8);
  const check = async () => {
    const command = [...(await member.command()), "--check"];
    const { exitCode, stdout, stderr } = Bun.spawnSync(command, { env: { ...process.env, ...holdOfEight } });
    return { exitCode, text: `${stdout}${stderr}` };
  };
  const advice = expect.stringContaining("finish that upgrade with release 0.8.0 first");
  expect(await check()).toEqual({ exitCode: 2, text: advice });

  await member.stop();
  const files = () =>
    readdirSync(member.dataDir, { recursive: true, encoding: "utf8" })
      .sort()
      .map((name) => [name, statSync(join(member.dataDir, name)).mtimeMs]);
  const before = files();
  expect(await member.refused({ env: holdOfEight })).toMatchObject({ log: advice });
  expect(files()).toEqual(before);

  // Without its own hold the member starts, but it must not raise the feature level beyond what the others allow.
  const premature = await member.launch();
  await untilAnswered("its status names the cause", async () => {
    const { conditions } = await overviewOf(premature);
    return conditions.some(({ name, text }) => name === "peers" && text.endsWith("feature level 9: m2, m3."));
  });
  expect(JSON.stringify((await overviewOf(premature)).verdict)).not.toMatch(
    /force-new-cluster|fix the network/,
  );
  keelson(others[0], "ctl put key 1");
  expect(await levelOf(others[0])).toBe(8);
  await member.stop();
  await member.start(released());
  for (const other of others) {
    await other.stop();
    await other.start(released());
  }
  await until("0.8.0 has raised the level", async () => (await levelOf(member)) === floorLevel);

  await member.stop();
  expect((await check()).exitCode).toBe(0);
  const late = await member.start({ env: holdOfEight });
  expect(late.log()).toContain("a rollback to a release of level 8 is no longer possible");
  expect(keelson(member, "ctl get key --print-value-only").trim()).toBe("1");
});
