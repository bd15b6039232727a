/** Members that are added, removed and replaced by name, with all checks of the simulator. */
import { expect, test } from "bun:test";
import type { NamedChange } from "../../../src/member/managed/protocol";
import { logDirectory, type Machine } from "./machine";
import { never, play, type Story } from "./story";

type Five = [Machine, Machine, Machine, Machine, Machine];

/** The leader's objection, if it has one. */
const request = (story: Story, change: NamedChange): string | undefined =>
  story.call(story.leader, ({ managed }) => managed.change(change))?.message;

/** Requests a change after which `voters` are the cluster. They are started if necessary. */
function changeTo(story: Story, voters: Machine[], change: NamedChange): void {
  story.simulation.chosen = voters;
  expect(request(story, change)).toBeUndefined();
}

function stop({ simulation }: Story, machine: Machine): void {
  simulation.restart(machine, false, never);
  simulation.pass(6_000);
}

test("a member that is removed by name stays out until it is added again", () => {
  play({}, (story, simulation, machines) => {
    const [m0, m1, m2] = machines as Five;
    changeTo(story, [m0, m2], { remove: "m1" });
    story.settles();
    const grow = () => story.call(m0, ({ managed }) => managed.scale(3));
    for (const event of [
      grow,
      () => story.start(m1),
      () => story.wipe(m1),
      () => story.start(story.leader),
    ]) {
      event();
      simulation.pass(8_000);
      story.waits(m1, "removed");
      expect(m1.node!.waiting!.message).toStartWith("m1 was removed by an operator");
    }
    changeTo(story, [m0, m1, m2], { add: "m1" });
  });
});

test("an added name has a reserved place, and repeating or canceling the request leaves the right size", () => {
  play({}, (story, simulation, machines) => {
    const [m0, m1, m2, m3, m4] = machines as Five;
    const sizes = [{ add: "typo" }, { remove: "typo" }, { remove: "typo" }, { add: "m4" }, { add: "m4" }].map(
      (change) => {
        changeTo(story, [m0, m1, m2, m3], change);
        return simulation.judge.record!.size;
      },
    );
    expect(sizes).toEqual([4, 3, 3, 4, 4]);
    story.waits(m3, "no-place");
    expect(m3.node!.waiting!.message).toContain("waiting for m4");
    simulation.chosen = [m0, m1, m2, m4];
  });
});

test("a removal that would lose quorum is refused, and a dead member is removed before it is replaced", () => {
  play({}, (story, simulation, machines) => {
    const [m0, m1, m2, m3] = machines as Five;
    stop(story, m1);
    expect(request(story, { remove: "m2" })).toEndWith(
      "lose quorum without m2; start or remove m1 first, or fix the network",
    );
    expect(story.steps).toEqual([]);
    changeTo(story, [m0, m2, m3], { add: "m3", remove: "m1" });
    story.settles();
    expect(story.steps.slice(1)).toEqual(["member-removed m1", "learner-added m3", "promoted m3"]);
    story.start(m1);
    story.waits(m1, "removed");
    expect(simulation.judge.record!.size).toBe(3);
  });
});

test("the leader votes until its replacement does, even if each step is taken by a new leader", () => {
  play({}, (story, simulation, machines) => {
    const { name } = story.leader;
    changeTo(story, [...story.followers, machines[3]!], { add: "m3", remove: name });
    while (!story.steps.includes(`member-removed ${name}`)) {
      const { length } = story.steps;
      simulation.restart(story.leader, true, 2_000);
      story.until(() => story.steps.length > length);
      expect(simulation.judge.voters).toBeGreaterThanOrEqual(3);
    }
  });
});

test("a removal waits if another member fails first, and adding the name cancels it", () => {
  play({}, (story, simulation, machines) => {
    const [leaving, failing] = story.followers as [Machine, Machine];
    simulation.setPaused(true);
    story.until(() => simulation.judge.record!.isPaused);
    changeTo(story, machines.slice(0, 3), { remove: leaving.name });
    stop(story, failing);
    simulation.setPaused(false);
    story.until(() => !simulation.judge.record!.isPaused);
    simulation.pass(2_000);
    expect(story.status(leaving)).toContain(`the removal of ${leaving.name} is blocked`);
    expect(request(story, { add: leaving.name })).toBeUndefined();
    story.start(failing);
    story.settles();
    expect(story.steps.join()).not.toContain("member-removed");
  });
});

test("a member restarts and is repaired although its --peers lists only removed members", () => {
  play({}, (story, simulation, machines) => {
    const [m0, m1, m2, m3, m4] = machines as Five;
    m0.flag = 3;
    simulation.network.dnsFaults.set(m0, (urls) => urls.slice(0, 3));
    changeTo(story, [m0, m2, m3], { add: "m3", remove: "m1" });
    story.settles();
    changeTo(story, [m0, m3, m4], { add: "m4", remove: "m2" });
    story.settles();
    stop(story, m1);
    story.start(m0);
    story.settles();
    story.wipe(m0);
    story.settles();
  });
});

test("a removed member that finds no current member suggests no recovery, and cannot be forced", () => {
  play({ size: 1 }, (story, simulation, machines) => {
    const [m0, m1] = machines as Five;
    changeTo(story, [m1], { add: "m1", remove: "m0" });
    story.settles();
    story.waits(m0, "removed");
    simulation.network.dnsFaults.set(m0, (urls) => urls.slice(0, 1));
    simulation.restart(m1, false, never);
    story.start(m0);
    simulation.pass(8_000);
    expect(m0.node!.waiting!.message).toContain("this member was removed, and cannot find a current member");
    story.start(m1);
    m0.isForced = true;
    story.start(m0);
    story.waits(m0, "configuration");
  });
});

test("a single member cannot be removed, but can be replaced", () => {
  play({ size: 1 }, (story, _simulation, machines) => {
    expect(request(story, { remove: "m0" })).toEndWith("add another member first");
    changeTo(story, [machines[1]!], { add: "m1", remove: "m0" });
  });
});

test("a cluster that has shrunk to one member explains how to recover from a lost log", () => {
  play({}, (story, simulation, machines) => {
    const [m0, m1, m2] = machines as Five;
    m0.flag = 3;
    changeTo(story, [m0, m1], { remove: "m2" });
    story.settles();
    changeTo(story, [m0], { remove: "m1" });
    story.settles();
    simulation.pass(3_000);
    for (const machine of [m0, m1, m2]) simulation.forked.add(machine);
    story.harm(m0, () => {
      const image = m0.image();
      const files = [...image.files].filter(([path]) => !path.startsWith(logDirectory));
      m0.replaceVolume({ ...image, files: new Map(files) });
    });
    story.until(() => m0.node?.waiting !== undefined);
    expect(m0.node!.waiting!.message).toContain("keelson snapshot restore /data --data-dir NEW --name m0");
  });
});

test("no member is removed while only its vote keeps a quorum beside a hung disk", () => {
  play({}, (story, simulation) => {
    const [hung, other] = story.followers as [Machine, Machine];
    simulation.quietUntilMs = simulation.clock.monotonicMs() + 20_000;
    simulation.pass(3_000);
    hung.stall = { fromMs: simulation.clock.monotonicMs(), untilMs: simulation.quietUntilMs };
    expect(request(story, { remove: other.name })).toContain(`because ${hung.name} is lagging`);
    const removal = story.call(story.leader, ({ membership }) => membership.remove(other.member!.id));
    expect(removal).toMatchObject({ refusal: "unhealthy" });
    expect(story.steps).toEqual([]);
  });
});

test("the leader is not removed while its followers cannot reach each other", () => {
  play({}, (story, simulation) => {
    const [one, other] = story.followers as [Machine, Machine];
    simulation.network.cut(one, other);
    expect(request(story, { remove: story.leader.name })).toContain(
      `${one.name} has no connection to ${other.name}`,
    );
    changeTo(story, [story.leader, one], { remove: other.name });
  });
});

test("scaling does not move the leader if the remaining members cannot reach each other", () => {
  play({}, (story, simulation, machines) => {
    const [m0, m1, m2] = machines as Five;
    story.call(story.leader, ({ priority }) => priority.moveForOperator(m2.member!.id));
    simulation.network.cut(m0, m1);
    simulation.scale(2);
    simulation.pass(10_000);
    expect(story.status(m2)).toContain("m0 has no connection to m1");
    expect(story.steps).toEqual(["size-changed"]);
  });
});

/** Grows a cluster of two to three, and leaves the founders with their first flags. */
function growWithoutFlags(story: Story, [m0, m1, m2]: Five): void {
  m0.firstFlags = m1.firstFlags = { peers: [m0, m1], size: 2 };
  changeTo(story, [m0, m1, m2], { add: "m2" });
  story.settles();
  story.simulation.pass(3_000);
}

test("wiped founders form no cluster while the last member with data is being forced", () => {
  play({ size: 2 }, (story, simulation, machines) => {
    const [m0, m1, m2] = machines as Five;
    growWithoutFlags(story, machines as Five);
    for (const machine of machines) simulation.forked.add(machine);
    story.force(m2);
    for (const machine of [m0, m1]) story.wipe(machine);
    story.regroups([m2, m0, m1]);
  });
});

test("a wiped member rejoins under another name, and although its --peers does not list it", () => {
  play({ size: 2 }, (story, _simulation, machines) => {
    const [m0, m1, m2] = machines as Five;
    growWithoutFlags(story, machines as Five);
    m2.firstFlags = { peers: [m0, m1], size: 2 };
    story.wipe(m2);
    story.settles();
    m0.firstFlags = { peers: [m0], size: 1 };
    m0.nameFlag = "renamed";
    story.wipe(m0);
    story.settles();
    expect(story.steps).toContain("promoted renamed");
  });
});

test("adding a member that is being replaced keeps it", () => {
  play({}, (story, simulation, machines) => {
    changeTo(story, machines.slice(0, 3), { add: "m3", remove: "m2" });
    changeTo(story, machines.slice(0, 4), { add: "m2" });
    story.settles();
    simulation.pass(5_000);
    expect(story.steps).not.toContain("removal-requested m2");
  });
});
