/** Machines get other addresses, are copied, and are reused. Only a move may take a member's place. */
import { expect } from "bun:test";
import { cpSync } from "node:fs";
import { join } from "node:path";
import { noteIn } from "../../../src/config/stored-member";
import { receiptsIntervalMs } from "../../../src/member/membership/receipts";
import { which } from "../../tools/install";
import { isFullLevel } from "../../tools/level";
import { isolatedTest } from "../containers/isolation";
import type { Machine } from "./machine";
import { ensureCurl, eventually, founders, ReadmeCluster, readmeCommand } from "./readme-cluster";

function machineTest(name: string, count: number, scenario: (cluster: ReadmeCluster) => Promise<void>): void {
  isolatedTest(import.meta.path, name, () => ReadmeCluster.run(count, scenario), ensureCurl);
}

/** CI runs only the scenarios that the manual's promises name. */
const fullLevelTest: typeof machineTest = isFullLevel ? machineTest : () => {};

const withPeers = (...peers: string[]): string => readmeCommand.replace(founders.join(), peers.join());
const movedCommand = withPeers("db-1", "db-2", "db-4");

function copy(cluster: ReadmeCluster, from: string, to: string): void {
  cpSync(cluster.on(from).home, cluster.on(to).home, { recursive: true });
}

/** A new member stores the member list, with its own name and address, within two seconds. */
function untilMembersStored({ home }: Machine): Promise<void> {
  return eventually(async () => expect(noteIn(join(home, "default.keelson")).members).toHaveLength(3));
}

const leftBehind =
  "db-3 is registered at https://db-4:2380, where the other members do not reach this process";
const decided = /lists no|admitted as a learner|opened the state database|cannot add/;

/** Waits until the machine has decided, and expects that it stays out with a message that contains `text`. */
async function expectStaysOut(cluster: ReadmeCluster, name: string, text: string): Promise<void> {
  await eventually(async () => expect(cluster.on(name).log()).toMatch(decided));
  expect(cluster.on(name).log()).toContain(text);
  await cluster.untilWaiting(name, text);
  expect(await cluster.get(name, "/readyz")).toContain("--peers lists no current member");
}

async function startCopyFirst(cluster: ReadmeCluster, flags = ""): Promise<void> {
  await cluster.start();
  const ids = await cluster.untilVoters(founders);
  const listed = await cluster.keelson("ctl member list");
  await untilMembersStored(cluster.on("db-3"));
  await cluster.on("db-3").stop();
  copy(cluster, "db-3", "db-4");
  cluster.on("db-4").start(withPeers("db-4", "db-5") + flags);
  await expectStaysOut(cluster, "db-4", "this data directory may be a copy of db-3");
  cluster.on("db-3").start(readmeCommand);
  expect(await cluster.untilVoters(founders)).toEqual(ids);
  expect(await cluster.keelson("ctl member list")).toBe(listed);

  for (const name of ["db-3", "db-4"]) await cluster.on(name).stop();
  await cluster.on("db-4").run("rm -r default.keelson");
  copy(cluster, "db-3", "db-4");
  cluster.on("db-4").start(withPeers("db-1", "db-2", "db-4") + flags);
  const moved = `${ids["db-3"]}, started, db-3, https://db-4:2380`;
  await eventually(async () => expect(await cluster.keelson("ctl member list")).toContain(moved));

  // The old machine must be refused as a duplicate. A repair would let it replace db-4 during an outage.
  cluster.on("db-3").start(readmeCommand);
  await cluster.untilWaiting("db-3", leftBehind);
}

machineTest("a copy that starts first waits until --peers lists a current member", 5, startCopyFirst);

fullLevelTest("a copy waits although --name is the same", 5, (cluster) =>
  startCopyFirst(cluster, " --name db-3"),
);

fullLevelTest(
  "a machine that its member has left waits, even if it boots without a network",
  4,
  async (cluster) => {
    await cluster.start();
    const old = cluster.on("db-3");
    await untilMembersStored(old);
    await old.stop();
    copy(cluster, "db-3", "db-4");
    cluster.on("db-4").start(withPeers("db-1", "db-2", "db-4"));
    await eventually(async () =>
      expect(await cluster.keelson("ctl member list")).toContain("https://db-4:2380"),
    );

    const setLink = (state: string) => old.run(`${which("ip")!} link set eth0 ${state}`);
    await setLink("down");
    const { length } = old.log();
    old.start(readmeCommand);
    await eventually(async () => expect(old.log().slice(length)).toContain("opened the state database"));
    await setLink("up");
    await cluster.untilWaiting("db-3", leftBehind);
    await eventually(async () => expect(await cluster.get("db-4", "/api/v1/kv/greeting")).toBe("hello"));
  },
);

/** Leaves db-2 and the old machine db-3 running. They would be a majority, and neither has the last write. */
async function moveAndCutPower(cluster: ReadmeCluster): Promise<void> {
  await cluster.start();
  await untilMembersStored(cluster.on("db-3"));
  await cluster.on("db-3").stop();
  copy(cluster, "db-3", "db-4");
  cluster.on("db-4").start(movedCommand);
  await eventually(async () =>
    expect(await cluster.keelson("ctl member list")).toContain("https://db-4:2380"),
  );
  await Bun.sleep(receiptsIntervalMs + 3_000);
  await eventually(async () => expect(await cluster.get("db-2", "/api/v1/kv/greeting")).toBe("hello"));
  await cluster.on("db-2").stop();
  await eventually(async () =>
    expect(await cluster.keelson("ctl put greeting acknowledged")).toContain("OK"),
  );
  for (const name of ["db-1", "db-4"]) await cluster.on(name).stop();
  for (const name of ["db-2", "db-3"]) cluster.on(name).start(readmeCommand);
}

async function expectRecovery(cluster: ReadmeCluster): Promise<void> {
  cluster.on("db-1").start(readmeCommand);
  cluster.on("db-4").start(movedCommand);
  for (const name of ["db-1", "db-2", "db-4"])
    await eventually(async () => expect(await cluster.get(name, "/api/v1/kv/greeting")).toBe("acknowledged"));
  await cluster.untilWaiting("db-3", leftBehind);

  // The old machine has the member's host name, but must not keep the member from restarting.
  await cluster.on("db-4").stop();
  cluster.on("db-4").start(movedCommand);
  await eventually(async () => expect(await cluster.get("db-4", "/readyz")).toBe("ok\n"));
}

fullLevelTest(
  "the data that a moved member left behind does not vote after a power cut",
  4,
  async (cluster) => {
    await moveAndCutPower(cluster);
    await cluster.untilWaiting("db-2", "db-3 is outdated");
    await expectRecovery(cluster);
  },
);

/** As on Debian, the machine resolves its host name to itself. */
async function rename(machine: Machine, hostName: string): Promise<void> {
  await machine.setHostName(hostName);
  await machine.run(`printf '127.0.0.1 localhost\\n127.0.1.1 ${hostName}\\n' > /etc/hosts`);
}

fullLevelTest(
  "a clone with the original's host name waits, but the original starts with the same flags",
  5,
  async (cluster) => {
    await cluster.start();
    const ids = await cluster.untilVoters(founders);
    await cluster.on("db-3").stop();
    copy(cluster, "db-3", "db-4");
    const clone = cluster.on("db-4");
    await rename(clone, "db-3");
    const command = withPeers("db-3", "db-5");
    clone.start(command);
    await eventually(async () => expect(clone.log()).toMatch(decided));
    // Run this on the clone: its certificate is for db-3, which resolves to the original everywhere else.
    const status = await clone.run(
      "keelson status --cluster-secret-file cluster.secret --endpoints https://db-3:2379 2>&1 || :",
    );
    expect(status).toContain("this data directory may be a copy of db-3");
    cluster.on("db-3").start(command);
    await eventually(async () => expect(await cluster.get("db-3", "/readyz")).toBe("ok\n"));
    expect(await cluster.untilVoters(founders)).toEqual(ids);
  },
);

machineTest(
  "a clone that resolves the host name to itself does not displace a running original",
  4,
  async (cluster) => {
    await cluster.start();
    const [original, clone] = [cluster.on("db-3"), cluster.on("db-4")];
    await untilMembersStored(original);
    await original.stop();
    copy(cluster, "db-3", "db-4");
    original.start(readmeCommand);
    await eventually(async () => expect(await cluster.get("db-3", "/readyz")).toBe("ok\n"));
    await rename(clone, "db-3");
    clone.start(readmeCommand);
    await eventually(async () => expect(clone.log()).toMatch(/was copied from|opened the state database/));
    expect(clone.log()).toContain("the data directory was copied from db-3, which is running");
    expect(await cluster.get("db-3", "/api/v1/kv/greeting")).toBe("hello");
  },
);

fullLevelTest(
  "copies of all members wait beside their cluster, and continue it once it is gone",
  6,
  async (cluster) => {
    const copies = ["db-4", "db-5", "db-6"];
    await cluster.start();
    for (const name of founders) await untilMembersStored(cluster.on(name));
    for (const name of founders) await cluster.on(name).stop();
    for (const [at, name] of founders.entries()) copy(cluster, name, copies[at]!);
    for (const name of ["db-1", "db-2"]) cluster.on(name).start(readmeCommand);
    await eventually(async () => expect(await cluster.get("db-1", "/readyz")).toBe("ok\n"));
    for (const name of copies) cluster.on(name).start(withPeers(...copies));
    await expectStaysOut(cluster, "db-6", "this data directory may be a copy of db-3");

    for (const name of [...copies, "db-1", "db-2"]) await cluster.on(name).stop();
    // Alone, it cannot tell a renumbered cluster from one that is cut off.
    cluster.on("db-6").start(withPeers(...copies));
    await cluster.untilWaiting("db-6", "If all members have moved");
    for (const name of ["db-4", "db-5"]) cluster.on(name).start(withPeers(...copies));
    for (const name of copies)
      await eventually(async () => expect(await cluster.get(name, "/api/v1/kv/greeting")).toBe("hello"));

    // If the originals return, their status must identify the copies by address, because the names are the same.
    await eventually(async () =>
      expect(await cluster.get("db-4", "/api/v1/members")).not.toMatch(/db-[123]:2380/),
    );
    for (const name of founders) cluster.on(name).start(readmeCommand);
    await eventually(async () =>
      expect(await cluster.keelson("status")).toMatch(/The data on db-\d at https:\/\/db-[456]:2380/),
    );
  },
);

fullLevelTest(
  "a reused machine does not take a free place in the cluster that it has left",
  5,
  async (cluster) => {
    await cluster.start();
    await cluster.keelson("managed remove db-3");
    await cluster.untilVoters(["db-1", "db-2"]);
    await cluster.wipe("db-3");
    await cluster.keelson("scale 3");
    const reused = cluster.on("db-3");
    await reused.setHostName("test-1");
    const { length } = reused.log();
    reused.start(withPeers("db-3", "db-4", "db-5"));
    await eventually(async () =>
      expect(reused.log().slice(length)).toMatch(/lists none|admitted as a learner/),
    );
    expect(reused.log().slice(length)).toContain("once had another member at this address");
    expect(await cluster.keelson("managed status")).not.toContain("test-1");

    await reused.stop();
    reused.start(withPeers("db-1", "db-2", "db-3"));
    await eventually(async () =>
      expect(await cluster.keelson("ctl member list")).toContain("started, test-1"),
    );
  },
);

async function changeAddress(machine: Machine, address: string): Promise<void> {
  const ip = which("ip")!;
  await machine.run(`${ip} address flush dev eth0; ${ip} address add ${address}/16 dev eth0`);
}

fullLevelTest(
  "a moved member is repaired after a wipe, although its name and --peers do not match",
  3,
  async (cluster) => {
    const command = withPeers(...founders.map((name) => cluster.on(name).host.address));
    await cluster.start(founders, command);
    const machine = cluster.on("db-3");
    await untilMembersStored(machine);
    await machine.stop();
    await changeAddress(machine, "10.88.9.3");
    await rename(machine, "new-db-3");
    machine.start(command);
    await eventually(async () => expect(machine.log()).toContain("updated this member's peer URLs"));
    await cluster.wipe("db-3");
    machine.start(command);
    await eventually(async () =>
      expect(await cluster.keelson("ctl member list")).toMatch(
        /started, new-db-3, https:\/\/10\.88\.9\.3:2380, .*, false/,
      ),
    );
  },
);

async function moveTwoMembers(cluster: ReadmeCluster, isByAddress: boolean): Promise<void> {
  const command = withPeers(...founders.map((name) => (isByAddress ? cluster.on(name).host.address : name)));
  await cluster.start(founders, command);
  for (const [name, address] of [
    ["db-3", "10.88.9.3"],
    ["db-2", "10.88.9.2"],
  ] as const) {
    const machine = cluster.on(name);
    await untilMembersStored(machine);
    await machine.stop();
    await changeAddress(machine, address);
    // DNS has only the old address, and does not know the new name.
    await rename(machine, isByAddress ? name : `new-${name}`);
    machine.start(command);
    await eventually(async () => expect(machine.log()).toContain("updated this member's peer URLs"));
    const listed = await cluster.get("db-1", "/api/v1/members");
    expect(listed).toContain(`https://${address}:2380`);
    if (isByAddress) expect(listed).toContain(`https://${address}:2379`);
  }
}

machineTest("moved members register addresses at which the others reach them", 3, (cluster) =>
  moveTwoMembers(cluster, true),
);

fullLevelTest(
  "moved members register IP addresses if the others cannot resolve their new names",
  3,
  (cluster) => moveTwoMembers(cluster, false),
);
