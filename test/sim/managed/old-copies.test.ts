/** Old copies of a volume (R18), with all checks of the simulator. Each story must end with a complete cluster. */
import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { PutRequestSchema } from "../../../src/proto/gen/etcd/rpc_pb";
import { receiptsIntervalMs, type Machine, type VolumeImage } from "./machine";
import { never, play, type Story } from "./story";

/** Restarts the machine, and returns its volume as it was in between. */
function copyOf(story: Story, machine: Machine): VolumeImage {
  story.start(machine);
  return machine.image();
}

/** Waits until all running members have applied a receipt that the copy lacks. */
function untilOutdated(story: Story, { last }: VolumeImage): void {
  const knows = ({ member }: Machine) => (member?.receipts.of(last!.id)?.index ?? 0) > last!.lastIndex;
  story.until(() => story.simulation.machines.slice(0, 3).every(knows));
}

test("a rolled-back disk is detected by a heartbeat, and stays retired after a restart", () => {
  play({ usesDns: true }, (story, simulation) => {
    const [machine] = story.followers as [Machine];
    const image = copyOf(story, machine);
    simulation.setPaused(true);
    simulation.pass(5_000);
    story.harm(machine, () => machine.replaceVolume(image));
    story.until(() => machine.node?.waiting !== undefined);
    expect(simulation.counts["retired: rolled-back"]).toBe(1);
    for (const each of simulation.machines) story.start(each);
    story.waits(machine, "paused");
    expect(machine.node!.waiting!.message).toContain("its disk was rolled back: it acknowledged log entry");
  });
});

test("a disk that is rolled back to before its first entry is detected, although no peer connects to it", () => {
  play({ usesDns: true }, (story, simulation) => {
    const [machine] = story.followers as [Machine];
    story.wipe(machine);
    story.until(() => machine.member !== undefined);
    story.start(machine);
    const image = machine.image();
    expect(image.last!.lastIndex).toBe(0);
    story.settles();
    story.harm(machine, () => machine.replaceVolume(image));
    story.until(() => simulation.counts["retired: rolled-back"] === 1);
  });
});

test("a rolled-back log that ends with replaced entries applies none of them", () => {
  play({ usesDns: true }, (story, simulation) => {
    const machine = story.leader;
    simulation.network.isolate([machine]);
    const put = { case: "put", value: create(PutRequestSchema, { key: Buffer.from("never") }) } as const;
    for (let count = 0; count < 100; count++) simulation.ask(machine, (member) => member.write(put));
    story.until(() => story.leader !== machine);
    story.start(machine);
    const image = machine.image();
    simulation.network.heal();
    simulation.pass(3_000);
    simulation.network.muted.add(machine);
    story.harm(machine, () => machine.replaceVolume(image));
    story.waits(machine, "unreachable");
    expect(machine.node!.waiting!.message).toContain("but its log has an earlier entry at that index");
    simulation.network.muted.clear();
  });
});

test("an old copy forms no majority with a member that lost power right after it applied a receipt", () => {
  play({}, (story, simulation) => {
    const first = story.leader;
    const [restored, lagging] = story.followers as [Machine, Machine];
    const image = copyOf(story, restored);
    story.settles();
    // No write follows the record, so its commit index is not stored with a later entry.
    simulation.quietUntilMs = simulation.clock.monotonicMs() + 3 * receiptsIntervalMs;
    untilOutdated(story, image);
    simulation.pass(20);
    simulation.restart(lagging, true, never);
    simulation.quietUntilMs = 0;
    const { length } = simulation.acknowledged;
    story.until(() => simulation.acknowledged.length > length);
    simulation.restart(first, true, never);
    story.harm(restored, () => restored.replaceVolume(image));
    story.start(lagging);
    simulation.pass(20_000);
    expect(simulation.leader()).toBeUndefined();
    for (const { member } of [lagging, restored])
      expect(member!.raft.briefStatus().outdated).toEqual([image.last!.id]);
    story.start(first);
    story.settles();
    expect(story.steps).toContain(`repair-started ${restored.name}`);
  });
});

test("a member that got its receipts in a snapshot refuses an old copy", () => {
  play({ checkpointEntries: 30, putsPerSecond: 8 }, (story, simulation) => {
    const first = story.leader;
    const [restored, late] = story.followers as [Machine, Machine];
    simulation.restart(late, false, never);
    const image = copyOf(story, restored);
    simulation.pass(40_000);
    simulation.quietUntilMs = never;
    simulation.pass(2 * receiptsIntervalMs);
    story.start(late);
    story.until(
      () => late.member !== undefined && late.member.raft.briefStatus().startIndex > image.last!.lastIndex,
    );
    simulation.restart(first, true, 15_000);
    story.harm(restored, () => restored.replaceVolume(image));
    simulation.pass(14_000);
    expect(simulation.leader()).toBeUndefined();
    story.settles();
  });
});

test("the cluster recovers with the newest data if all volumes are restored, from different times", () => {
  play({}, (story, simulation, machines) => {
    const [oldest, older, newest] = machines as [Machine, Machine, Machine];
    const images = [oldest, older].map((machine) => {
      const image = copyOf(story, machine);
      untilOutdated(story, image);
      simulation.pass(200);
      return { machine, image };
    });
    // The newest volume must have all writes, because the simulator accepts no loss.
    simulation.quietUntilMs = never;
    simulation.pass(2 * receiptsIntervalMs);
    simulation.restart(newest, true, 10_000);
    for (const { machine, image } of images) story.harm(machine, () => machine.replaceVolume(image));
    simulation.pass(9_000);
    expect(simulation.leader()).toBeUndefined();
    story.settles();
    expect(story.steps).toEqual([]);
  });
});

test("a member that was down gets a receipt as soon as it has caught up", () => {
  play({ putsPerSecond: 8 }, (story, simulation) => {
    const [machine, other] = story.followers as [Machine, Machine];
    simulation.restart(machine, false, never);
    const { last } = machine.image();
    const recorded = (id: bigint) => other.member!.receipts.of(id)?.index ?? 0;
    simulation.pass(2 * receiptsIntervalMs);
    // It returns right after a record, so the next regular one is a whole interval away.
    const before = recorded(other.member!.id);
    story.until(() => recorded(other.member!.id) > before);
    story.start(machine);
    story.until(() => recorded(last!.id) > last!.lastIndex, receiptsIntervalMs - 500);
  });
});

test("an idle cluster records no receipts", () => {
  play({}, (story, simulation) => {
    simulation.quietUntilMs = never;
    simulation.pass(4 * receiptsIntervalMs);
    const { member } = story.leader;
    const { lastIndex, configuration } = member!.raft.briefStatus();
    // The last entry is the record, and covers the entry before it.
    for (const id of configuration.voters) expect(member!.receipts.of(id)?.index).toBe(lastIndex - 1);
    simulation.pass(60_000);
    expect(member!.raft.briefStatus().lastIndex).toBe(lastIndex);
  });
});

/** Registers another address for `moved`, and returns its volume from before that. */
function move(story: Story, moved: Machine, role: string): VolumeImage {
  const { id } = moved.member!;
  const leftBehind = copyOf(story, moved);
  story.settles();
  if (role === "leader") {
    story.until(() => moved.member !== undefined);
    story.call(story.leader, (member) => member.priority.moveForOperator(id));
  }
  expect(story.leader === moved).toBe(role === "leader");
  // The simulator keeps each id on one machine, so only the registered address changes.
  story.call(story.leader, (member) => member.updateMember(id, ["http://elsewhere:2380"]));
  story.simulation.pass(15_000);
  return leftBehind;
}

test.each(["leader", "follower"])(
  "the data that a moved %s left behind does not vote, even if no leader remembers the member",
  (role) => {
    const script = (story: Story): void => {
      const { simulation, leader: first } = story;
      const [moved, lagging] = story.followers as [Machine, Machine];
      const leftBehind = move(story, moved, role);
      simulation.restart(lagging, false, 3_000);
      simulation.pass(2_000);
      // Only `first` and the moved member have the writes since `lagging` stopped.
      simulation.restart(first, false, 30_000);
      story.harm(moved, () => moved.replaceVolume(leftBehind));
      simulation.pass(20_000);
      expect(simulation.leader()).toBeUndefined();
      expect(lagging.member!.raft.briefStatus().outdated).toEqual([leftBehind.last!.id]);
      story.wipe(moved);
      story.settles(120_000);
    };
    play({}, script);
  },
);

test("the data that a moved member left behind does not replace it during an outage", () => {
  const script = (story: Story): void => {
    const moved = story.followers[0]!;
    const leftBehind = move(story, moved, "follower");
    story.harm(moved, () => moved.replaceVolume(leftBehind));
    // Wait longer than the one minute after which an empty volume may replace a member at another address.
    story.simulation.pass(90_000);
    expect(story.steps).toEqual([]);
    expect(moved.node!.waiting!.message).toContain(
      "is registered at http://elsewhere:2380, where the other members",
    );
    story.wipe(moved);
    story.settles();
  };
  play({}, script);
});
