/** A member's data says who it is and who the others are, even if its flags or its host name no longer do. */
import { expect } from "bun:test";
import { cpSync, renameSync } from "node:fs";
import { join } from "node:path";
import { isolatedTest } from "../containers/isolation";
import { ensureCurl, eventually, founders, ReadmeCluster, readmeCommand } from "./readme-cluster";

function machineTest(name: string, count: number, scenario: (cluster: ReadmeCluster) => Promise<void>): void {
  isolatedTest(import.meta.path, name, () => ReadmeCluster.run(count, scenario), ensureCurl);
}

/** Restarts one member with another command. It must continue with its id, and in its directory. */
async function expectSameMember(
  cluster: ReadmeCluster,
  members: readonly string[],
  name: string,
  command: string,
) {
  const machine = cluster.on(name);
  const state = async () => ({
    ids: await cluster.untilVoters(members),
    directories: await machine.run("ls -d *.keelson"),
  });
  const before = await state();
  await machine.stop();
  machine.start(command);
  expect(await state()).toEqual(before);
}

machineTest(
  "a member that was added with the displayed command keeps its data under the README's",
  4,
  async (cluster) => {
    await cluster.start();
    const displayed = await cluster.add("db-4");
    for (const command of [readmeCommand, displayed])
      await expectSameMember(cluster, [...founders, "db-4"], "db-4", command);
  },
);

const withName = `${readmeCommand} --name $HOSTNAME`;

for (const [change, first, later] of [
  ["added", readmeCommand, withName],
  ["dropped", withName, readmeCommand],
] as const)
  machineTest(`members keep their data if --name is ${change}`, 3, async (cluster) => {
    await cluster.start(founders, first);
    const before = await cluster.untilVoters(founders);
    // If all start empty, they form a healthy cluster without keys.
    for (const name of founders) await cluster.on(name).stop();
    for (const name of founders) cluster.on(name).start(later);
    const after = await cluster.untilVoters(founders);
    expect(await cluster.get("db-1", "/api/v1/kv/greeting")).toBe("hello");
    expect(after).toEqual(before);
    await expectSameMember(cluster, founders, "db-3", first);
  });

machineTest("adding and removing a member leaves no warning, and needs no restart", 4, async (cluster) => {
  await cluster.start();
  await cluster.add("db-4");
  await cluster.expectHealthyWithoutWarning();
  expect(await cluster.keelson("managed remove db-3")).toContain("safe to stop");
  await cluster.untilVoters(["db-1", "db-2", "db-4"]);
  await cluster.expectHealthyWithoutWarning();
});

machineTest(
  "members that reboot as localhost keep their names, URLs and certificates",
  3,
  async (cluster) => {
    await cluster.start();
    const listed = await cluster.keelson("ctl member list");
    for (const name of ["db-2", "db-3"]) {
      const machine = cluster.on(name);
      await machine.stop();
      await machine.setHostName("localhost");
      machine.start(readmeCommand);
      // This request verifies the certificate for the old name.
      await eventually(async () => expect(await cluster.get(name, "/api/v1/kv/greeting")).toBe("hello"));
      await cluster.untilVoters(founders);
      expect(await cluster.keelson("ctl member list")).toBe(listed);
    }
    await cluster.expectHealthyWithoutWarning();
    expect(await cluster.keelson("ctl member list")).toBe(listed);
  },
);

const directoryOf = (cluster: ReadmeCluster, name: string): string =>
  join(cluster.on(name).home, "default.keelson");

machineTest("swapped volumes are refused if the names come from host names", 3, async (cluster) => {
  await cluster.start();
  const before = await cluster.untilVoters(founders);
  const swapAndRestart = async (): Promise<void> => {
    const [second, third] = [directoryOf(cluster, "db-2"), directoryOf(cluster, "db-3")];
    for (const name of ["db-2", "db-3"]) await cluster.on(name).stop();
    renameSync(second, `${second}.aside`);
    renameSync(third, second);
    renameSync(`${second}.aside`, third);
    for (const name of ["db-2", "db-3"]) cluster.on(name).start(readmeCommand);
  };
  await swapAndRestart();
  await cluster.untilWaiting("db-2", "contains the data of db-3");
  await cluster.untilWaiting("db-3", "contains the data of db-2");
  await swapAndRestart();
  expect(await cluster.untilVoters(founders)).toEqual(before);
});

machineTest("a copied volume is refused if the names come from host names", 4, async (cluster) => {
  await cluster.start();
  const listed = await cluster.keelson("ctl member list");
  await cluster.on("db-3").stop();
  cpSync(cluster.on("db-3").home, cluster.on("db-4").home, { recursive: true });
  cluster.on("db-3").start(readmeCommand);
  const before = await cluster.untilVoters(founders);
  cluster.on("db-4").start(readmeCommand);
  await eventually(async () => expect(cluster.on("db-4").log()).toContain("was copied from db-3"));
  expect(await cluster.untilVoters(founders)).toEqual(before);
  expect(await cluster.keelson("ctl member list")).toBe(listed);
});

machineTest(
  "the machine with which a cluster began stays out after it is removed and wiped",
  4,
  async (cluster) => {
    const command = readmeCommand.replace(founders.join(), "db-1 --cluster-size 1");
    const members = ["db-2", "db-3", "db-4"];
    await cluster.start(["db-1"], command);
    for (const name of members) await cluster.add(name);
    // If no member can reach db-1, only its flags keep it from forming a cluster. So this list is worth a warning.
    const advice = await cluster.keelson("managed status");
    expect(await cluster.keelson("managed remove db-1")).toContain("safe to stop");
    await cluster.untilVoters(members);

    await cluster.wipe("db-1");
    cluster.on("db-1").start(command);
    const state = await eventually(async () => {
      const answer = await cluster.get("db-1", "/readyz");
      expect(answer).toMatch(/^ok$|was removed/m);
      return answer;
    });
    expect(state).toContain("was removed");
    await cluster.untilWaiting("db-1", "was removed by an operator");
    await cluster.expectHealthyWithoutWarning();
    expect(await cluster.get("db-1", "/api/v1/kv/greeting")).toContain("was removed from the cluster");
    expect(await cluster.get("db-2", "/api/v1/kv/greeting")).toBe("hello");
    expect(await cluster.on("db-1").run("ls ./*.keelson")).not.toContain("state-");
    expect(advice).toMatch(/second cluster.*--peers \S*db-1\S+db-2\S+db-3\S+db-4\S* --cluster-size 4/);
  },
);
