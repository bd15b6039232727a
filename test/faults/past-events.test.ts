/** What members report about changes that they were not there for, and about planned ones. */
import { expect, onTestFinished, test } from "bun:test";
import { cpSync, renameSync } from "node:fs";
import { put } from "../tools/backups";
import { type ClusterMember, startCluster } from "../tools/cluster";
import { keelsonCommand } from "../tools/server";
import { until } from "../tools/until";

async function startThree() {
  const cluster = await startCluster({ size: 3, kind: "keelson", flags: ["--bcrypt-cost=4"] });
  onTestFinished(() => cluster.kill());
  const leader = await cluster.leader();
  const [first, second] = cluster.members.filter((one) => one !== leader) as [ClusterMember, ClusterMember];
  await until("the feature level is raised", () =>
    cluster.members.every(({ server }) => server!.log().includes("raised the feature level")),
  );
  return { cluster, leader, first, second };
}

async function run({ clientUrl }: ClusterMember, line: string): Promise<string> {
  const child = Bun.spawn([...keelsonCommand(), ...line.split(" "), `--endpoints=${clientUrl}`], {
    stderr: "pipe",
  });
  const output = (await Promise.all([child.stdout.text(), child.stderr.text()])).join("");
  expect(await child.exited, output).toBe(0);
  return output;
}

async function eventsAt({ clientUrl }: ClusterMember): Promise<string> {
  const overview = (await (await fetch(`${clientUrl}/api/v1/overview`)).json()) as {
    events?: { text: string }[];
  };
  return (overview.events ?? []).map(({ text }) => text).join("\n");
}

const idOf = async (member: ClusterMember): Promise<string> =>
  (await run(member, "ctl member list"))
    .split("\n")
    .find((line) => line.includes(`, ${member.name},`))!
    .split(",")[0]!;

test("a member that catches up does not report old changes as new", async () => {
  const { leader, first, second: absent } = await startThree();
  for (const line of ["user add --no-password kim", "user delete kim"]) await run(leader, `ctl ${line}`);
  await run(absent, "ctl get key");
  await absent.stop();
  await run(leader, "quota set --prefix app/ --keys 1");
  await put(leader.clientUrl, "app/key", "value");
  await run(leader, "ctl compaction 2");
  await run(leader, "ctl user add --no-password kim");
  await run(
    leader,
    `ctl member update ${await idOf(first)} --peer-urls=${first.listenPeerUrl},http://127.0.0.1:1`,
  );
  const changes = /peer URLs were updated|name of a deleted user/g;
  expect(leader.server!.log().match(changes)).toHaveLength(2);
  // A restart makes the others forget their events. The absent member is already serving when they return.
  await Promise.all([leader.kill(), first.kill()]);
  const logged = absent.server!.log().length;
  await absent.launch({ flags: ["--wait-cluster-ready-timeout=1s"] });
  await until("it serves without a leader", () => absent.server!.log().includes("ready to serve", logged));
  await Promise.all([leader.launch(), first.launch()]);
  await until("it has seen the quota", () => absent.server!.log().includes("quota exceeded", logged));
  await until("a leader is reported", async () => /leader/i.test(await eventsAt(absent)));

  await put(absent.clientUrl, "key", "value");
  await run(absent, "ctl compaction 3");
  await until("a current change is reported", async () => (await eventsAt(absent)).includes("revision 3"));
  const reported = [
    ...(absent.server!.log().slice(logged).match(changes) ?? []),
    ...((await eventsAt(absent)).match(/Compacted to revision 2|Quota on/g) ?? []),
  ];
  expect(reported).toEqual([]);
});

test("a planned transfer of leadership logs no warning, but a lost leader does", async () => {
  const { cluster, leader, first, second } = await startThree();
  const lengths = cluster.members.map(({ server }) => server!.log().length);
  const warned = () =>
    cluster.members.filter(({ server }, at) =>
      server!.log().includes("lost contact with the leader", lengths[at]),
    );
  await run(leader, `ctl move-leader ${await idOf(first)}`);
  await put(second.clientUrl, "key", "value");
  expect(warned().map(({ name }) => name)).toEqual([]);
  await first.kill();
  await until("the loss is logged", () => warned().length > 0);
});

test("an outdated copy of a static member names its remedy, and no bug", async () => {
  const { leader, first } = await startThree();
  await first.stop();
  cpSync(first.dataDir, `${first.dataDir}-copy`, { recursive: true });
  await first.start();
  await put(leader.clientUrl, "key", "value");
  await run(first, "ctl get key");
  await first.stop();
  renameSync(first.dataDir, `${first.dataDir}-current`);
  renameSync(`${first.dataDir}-copy`, first.dataDir);
  const { code, log } = await first.refused();
  expect(code).toBe(1);
  expect(log).toMatch(/"remedy":"[^"]*remove member \w+ from the cluster/);
  expect(log).not.toContain("this is a bug");
});
