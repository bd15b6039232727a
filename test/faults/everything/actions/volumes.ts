/** Scaling, repairs, and mistakes with volumes. */
import { cpSync, renameSync, rmSync } from "node:fs";
import { receiptsIntervalMs } from "../../../../src/member/membership/receipts";
import type { ManagedJson } from "../../../../src/rest/operations/managed";
import type { ClusterMember } from "../../../tools/cluster";
import { readiness } from "../../../tools/managed-cluster";
import { viaCommand, viaRest } from "../change";
import { checkRefused } from "../checks/effects";
import { pick, shuffled } from "../draw";
import { discoveryOf } from "../members";
import type { Action, World } from "../world";

export const anyToRepair = ({ members, rng }: World): ClusterMember =>
  members.leastRepaired(shuffled(rng, members.serving));

/** Starts a member without data behind slow links, and sends it requests while it has not caught up. */
async function joinSlowly(
  { members, anonymous, journal, plainData }: World,
  member: ClusterMember,
): Promise<void> {
  const { network } = members;
  for (const { name } of members.all) network.slow(name, member.name, 0, 15_000);
  const server = await members.launch(member);
  const logBefore = server.log().length;
  await journal.until(`${member.name} starts as a learner`, () =>
    server.log().includes("opened the state database", logBefore),
  );
  await journal.linger(2_000);
  anonymous.sweep(member);
  await journal.linger(1_000);
  await plainData.checkMember(member);
  network.heal();
  // A change that is admitted now could wait, and run once the member has caught up.
  await journal.until(`${member.name} has caught up`, async () => {
    anonymous.sweep(member, /Cluster\/Member[ARU]/);
    return (await readiness(member)) === "ok";
  });
}

export const wipeVolume: Action = {
  isCalm: true,
  async run(world) {
    const member = anyToRepair(world);
    await world.members.wipe(member);
    await joinSlowly(world, member);
  },
};

export const wipeWhilePaused: Action = {
  async run(world) {
    const { members, operator, anonymous } = world;
    const member = anyToRepair(world);
    await operator.send("POST", "/managed/pause");
    await members.wipe(member);
    await members.launch(member);
    await members.reaches(member, /paused/);
    anonymous.sweep(member);
    await operator.send("POST", "/managed/resume");
  },
};

/** etcd's removal is refused, because the member would rejoin. */
export const removeRunningMember: Action = {
  async run(world) {
    const { members, operator, rng } = world;
    const member = pick(rng, members.serving);
    const { id } = (await operator.listed()).find(({ name }) => name === member.name)!;
    const removals = [viaRest("DELETE", `/members/${id}`), viaCommand(["ctl", "member", "remove", id])];
    await checkRefused(world, "mistake has no effect", "removing a member by id", removals, /would rejoin/);
  },
};

/** Scaling down removes the members whose names sort last. Returns them. */
async function shrink(world: World, size: number): Promise<ClusterMember[]> {
  const { members, operator } = world;
  const before = members.serving;
  await operator.send("PUT", "/managed/size", { size });
  members.serve(before.slice(0, size));
  await world.settle();
  for (const member of before.slice(size)) world.anonymous.sweep(member);
  return before.slice(size);
}

async function grow(world: World, added: readonly ClusterMember[]): Promise<void> {
  const { members, operator } = world;
  const after = [...members.serving, ...added];
  await operator.send("PUT", "/managed/size", { size: after.length });
  const { excluded = [] } = await operator.send<ManagedJson>("GET", "/managed");
  // Scaling alone does not bring back a name that an operator has removed.
  for (const { name } of added)
    if (excluded.includes(name)) await operator.send("PUT", `/managed/members/${name}`);
  await members.launchAll(added.filter(({ running }) => !running));
  members.serve(after);
  await world.settle();
}

export const scaleUp: Action = {
  async run(world) {
    const { members } = world;
    const spare = members.spares[0]!;
    members.discovery.set(spare, discoveryOf([...members.serving, spare]));
    await grow(world, [spare]);
    for (const removed of await shrink(world, 3)) await members.wipe(removed);
  },
};

/** The removed members keep running, and rejoin. */
export const scaleDown: Action = {
  async run(world) {
    await grow(world, await shrink(world, pick(world.rng, [1, 2])));
  },
};

export const idsOf = async ({ operator }: World): Promise<string> =>
  (await operator.listed())
    .map(({ name, id, peerUrls }) => `${name} ${id} ${peerUrls.join()}`)
    .sort()
    .join(", ");

export async function checkSameMembers(world: World, mistake: string, before: string): Promise<void> {
  const after = await idsOf(world);
  world.journal.check(
    "mistake has no effect",
    after === before ? [] : [`${mistake} changed the members from ${before} to ${after}`],
  );
}

/** Starts the copy while the original is stopped, once with each `--name`. Its `--peers` lists only itself. */
async function startCopyFirst(world: World, original: ClusterMember, copy: ClusterMember): Promise<void> {
  const { members, journal } = world;
  await members.stop(original);
  for (const { name } of [copy, original]) {
    await members.launch(copy, [`--name=${name}`]);
    const state = await members.reaches(copy, /^ok$|may be a cop/);
    journal.check("mistake has no effect", state === "ok" ? [`a copy of ${original.name} has joined`] : []);
    await members.stop(copy);
  }
  await members.launch(original);
  await world.settle();
}

/** A copy of a member's volume is started at another address: beside the original, and while that is stopped. */
export const startCopy: Action = {
  isCalm: true,
  async run(world) {
    const { members, operator, journal, rng } = world;
    const spare = members.spares.at(-1)!;
    const original = pick(rng, [await operator.leader(), pick(rng, members.serving)]);
    const before = await idsOf(world);
    original.server!.signal("SIGSTOP");
    await Bun.sleep(100);
    cpSync(original.dataDir, spare.dataDir, { recursive: true });
    original.server!.signal("SIGCONT");
    if (members.wasPlain.has(original)) members.wasPlain.add(spare);
    for (const discovery of [members.discovery.get(original)!, discoveryOf([spare])]) {
      members.discovery.set(spare, discovery);
      await members.launch(spare, [`--name=${original.name}`]);
      await members.reaches(spare, /./);
      await journal.linger(4_000);
      world.anonymous.sweep(spare);
      await members.stop(spare);
    }
    await startCopyFirst(world, original, spare);
    members.unmanaged.add(spare);
    const unmanaged = await members.launch(spare, [], true).finally(() => members.unmanaged.clear());
    await journal.until("the copy is refused without managed mode", () =>
      unmanaged.log().includes(`is already running at ${original.peerUrl}`),
    );
    members.discovery.set(spare, members.discovery.get(original)!);
    await members.wipe(spare);
    await world.settle();
    await checkSameMembers(world, `a copy of ${original.name}`, before);
  },
};

/** Two members are started with each other's volumes. The operator then swaps them back. */
export const swapVolumes: Action = {
  isCalm: true,
  async run(world) {
    const { members, journal, rng } = world;
    const pair = shuffled(rng, members.serving).slice(0, 2);
    const [one, other] = pair.map(({ dataDir }) => dataDir) as [string, string];
    const before = await idsOf(world);
    if (pair.some((member) => members.wasPlain.has(member)))
      for (const member of pair) members.wasPlain.add(member);
    const swap = async (): Promise<void> => {
      await members.stopAll(pair, "stop");
      renameSync(one, `${one}-swapped`);
      renameSync(other, one);
      renameSync(`${one}-swapped`, other);
      await members.launchAll(pair);
    };
    await swap();
    for (const member of pair) await members.reaches(member, /./);
    await journal.linger(4_000);
    await swap();
    await world.settle();
    await checkSameMembers(world, "swapping two volumes and back", before);
  },
};

/** One volume is restored from a volume snapshot. */
export const rollBackVolume: Action = {
  isCalm: true,
  async run(world) {
    const { members, operator, journal, rng } = world;
    const leader = await operator.leader();
    const member = members.leastRepaired(
      shuffled(
        rng,
        members.serving.filter((one) => one !== leader),
      ),
    );
    const snapshot = `${member.dataDir}-snapshot`;
    await members.stop(member);
    cpSync(member.dataDir, snapshot, { recursive: true });
    await members.launch(member);
    await world.epoch.write(member);
    await members.stop(member);
    // The manual allows the loss of writes that only this member and one other had. After these reads there are none.
    for (const other of members.serving) if (other !== member) await world.epoch.checkKept(other);
    journal.note(`roll back ${member.name}`);
    rmSync(member.dataDir, { recursive: true });
    renameSync(snapshot, member.dataDir);
    members.willBeRepaired(member);
    await members.launch(member);
  },
};

/**
 * A volume is restored after a power cut, and starts first, together with a member that has missed a write. The snapshot
 * is old enough for the manual's guarantee: all members have run for longer than it takes to record the receipts.
 */
export const rollBackInPowerCut: Action = {
  isCalm: true,
  async run(world) {
    const { members, epoch, journal, rng } = world;
    const restored = anyToRepair(world);
    const others = members.serving.filter((one) => one !== restored);
    const [newest, behind] = shuffled(rng, others) as [ClusterMember, ClusterMember];
    const snapshot = `${restored.dataDir}-snapshot`;
    await members.stop(restored);
    cpSync(restored.dataDir, snapshot, { recursive: true });
    await members.launch(restored);
    await epoch.write(restored);
    await journal.linger(receiptsIntervalMs + 3_000);
    for (const member of others) await epoch.checkKept(member);
    await members.stop(behind);
    await epoch.write(newest);
    await members.stopAll([newest, restored]);
    journal.note(`roll back ${restored.name}`);
    rmSync(restored.dataDir, { recursive: true });
    renameSync(snapshot, restored.dataDir);
    members.willBeRepaired(restored);
    const logged = behind.server!.log().length;
    await members.launchAll([restored, behind]);
    const [outcome] = await journal.until(
      "an election ends",
      () =>
        /\S+ is outdated|elected leader|leads the cluster/.exec(behind.server!.log().slice(logged)) ??
        undefined,
    );
    journal.check("mistake has no effect", outcome.endsWith("outdated") ? [] : ["an old copy has voted"]);
    await members.launch(newest);
    await epoch.checkKept(behind);
  },
};

/** A volume is restored from a volume snapshot of the time when its member was the whole cluster. */
export const rollBackToSingle: Action = {
  mayFail: ["peers"],
  isCalm: true,
  async run(world) {
    const { members } = world;
    const member = members.serving[0]!;
    const others = await shrink(world, 1);
    const snapshot = `${member.dataDir}-snapshot`;
    await members.stop(member, "stop");
    cpSync(member.dataDir, snapshot, { recursive: true });
    await members.launch(member);
    await world.settle();
    await grow(world, others);
    await members.stop(member, "stop");
    rmSync(member.dataDir, { recursive: true });
    renameSync(snapshot, member.dataDir);
    await members.launch(member);
    await members.reaches(member, /other-cluster/);
    await members.wipe(member);
    await members.launch(member);
  },
};

/**
 * A wiped member still has the flags from when it was the only member. If no leader reaches it within seconds, it forms
 * its own cluster, as the manual says. The others must be unaffected in any case.
 */
export const staleSize: Action = {
  mayFail: ["peers"],
  isCalm: true,
  async run(world) {
    const { members, anonymous, journal } = world;
    const member = anyToRepair(world);
    const all = members.serving;
    await members.wipe(member);
    members.serve(all.filter((one) => one !== member));
    await world.epoch.write(members.serving[0]!);
    await anonymous.stop();
    await members.launch(member, ["--cluster-size=1", `--peers=${member.peerUrl}`]);
    await members.reaches(member, /./);
    await journal.linger(5_000);
    if ((await readiness(member)) === "ok") journal.count("members with a stale size that became ready");
    await members.wipe(member);
    await members.launch(member);
    members.serve(all);
    anonymous.start();
  },
};
