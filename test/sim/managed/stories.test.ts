/** Single cases of managed mode, with all checks of the simulator. Each story must end with a complete cluster. */
import { expect, spyOn, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { newestLevel } from "../../../src/base/feature-level";
import { hexId } from "../../../src/base/ids";
import type { JoinAnswer, JoinRequest } from "../../../src/member/managed/protocol";
import { encodeJson } from "../../../src/member/requests/peer-json";
import { PutRequestSchema } from "../../../src/proto/gen/etcd/rpc_pb";
import type { Hello } from "../../../src/bootstrap/managed/messages";
import { clusterReport } from "../../../src/bootstrap/managed/test-support";
import { DatabaseDamagedError } from "../../../src/storage/jobs/job-thread";
import { dataDirectory, type Machine } from "./machine";
import { flipLogBit, never, play } from "./story";

const filesOf = (machine: Machine) => machine.host.disk.list(dataDirectory);

test("a damaged member gets a new id, and keeps its old files until it is a voter", () => {
  play({}, (story, simulation) => {
    const [machine] = story.followers as [Machine];
    const reported: string[] = [];
    story.leader.member!.managed.onStep(({ kind }) => reported.push(kind));
    const before = machine.host.id;
    story.damageLog(machine);
    story.until(() => machine.member !== undefined);
    expect(machine.member!.id).not.toBe(before!);
    expect(machine.host.disk.list(`${dataDirectory}/set-aside-1`)).toEqual(["log", "state-1"]);
    story.settles();
    const kinds = ["repair-started", "member-removed", "learner-added", "promoted", "files-deleted"];
    expect(story.steps).toEqual(kinds.map((kind) => `${kind} ${machine.name}`));
    expect(reported).toEqual(["formed", ...kinds]);
    expect(simulation.judge.record!.steps[1]!.reason).toStartWith("its data is damaged: the log is damaged");
  });
});

test("nothing is repaired or moved while the others have no quorum", () => {
  play({}, (story, simulation) => {
    const [damaged, down] = story.followers as [Machine, Machine];
    simulation.restart(down, false, never);
    story.damageLog(damaged);
    simulation.pass(20_000);
    expect(damaged.node!.waiting).toMatchObject({ reason: "no-quorum" });
    expect(filesOf(damaged)).toContain("log");
    expect(story.steps).toEqual([]);
  });
});

test("the second repair of a name waits, also with another volume and another leader", () => {
  play({}, (story, simulation) => {
    const [machine, other] = story.followers as [Machine, Machine];
    story.wipe(machine);
    story.settles();
    story.call(story.leader, (member) => member.priority.moveForOperator(other.host.id!));
    story.wipe(machine);
    story.waits(machine, "back-off");
    story.settles();
    const [first, second] = simulation.judge.record!.steps.filter(({ kind }) => kind === "repair-started");
    expect(second!.atMs - first!.atMs).toBeGreaterThanOrEqual(15_000);
  });
});

test("a pause suspends repairs, promotions and shrinking", () => {
  play({}, (story, simulation, machines) => {
    const { judge } = simulation;
    const pause = (isPaused: boolean) => {
      simulation.setPaused(isPaused);
      story.until(() => judge.record!.isPaused === isPaused);
    };
    pause(true);
    story.wipe(machines[0]!);
    story.waits(machines[0]!, "paused");
    simulation.setPaused(false);
    story.until(() => judge.voters === 2 && judge.members.size === 3);
    simulation.restart(machines[0]!, false, 2_000);
    pause(true);
    simulation.scale(1);
    simulation.pass(10_000);
    expect([judge.voters, judge.members.size, judge.record!.size]).toEqual([2, 3, 1]);
  });
});

test("an abandoned repair stops blocking others, and its learner is not removed", () => {
  play({ size: 5 }, (story, simulation) => {
    const [first, second] = story.followers as [Machine, Machine];
    story.wipe(first);
    story.until(() => first.member !== undefined);
    simulation.restart(first, false, never);
    story.wipe(second);
    story.waits(second, "busy");
    story.until(() => simulation.judge.isVoter(second), 90_000);
    expect(story.steps).toContain(`join-suspended ${first.name}`);
    expect(simulation.judge.idAt(first)).toBe(first.host.id!);
  });
});

test("an unreachable member is reported but not removed, and a surplus machine does not replace it", () => {
  play({}, (story, simulation) => {
    const [down, follower] = story.followers as [Machine, Machine];
    simulation.restart(down, false, never);
    simulation.pass(90_000);
    const request = { name: "a", peerUrls: ["http://a:2380"], memberId: "1", reason: "", newestLevel };
    expect(story.call(follower, ({ managed }) => managed.join(request))).toMatchObject({
      waiting: { reason: "no-place" },
    });
    expect(story.call(follower, ({ managed }) => managed.waitingInCluster())).toMatchObject([
      { reason: "unreachable", message: expect.stringContaining(down.name) },
      { reason: "no-place", member: "a" },
    ]);
    expect(story.steps).toEqual([]);
  });
});

test("requests that are late, or come from a second machine, remove no member", () => {
  play({}, (story, simulation) => {
    const [machine, other] = story.followers as [Machine, Machine];
    const oldId = hexId(machine.host.id!);
    const join = (changes: Partial<JoinRequest>): JoinAnswer | Error => {
      const request = { name: machine.name, peerUrls: [machine.url], memberId: "1", reason: "", ...changes };
      return story.call(other, ({ managed }) => managed.join({ replaces: oldId, newestLevel, ...request }));
    };
    expect(join({})).toMatchObject({ waiting: { reason: "duplicate" } });
    expect(join({ clusterId: "1" })).toMatchObject({ waiting: { reason: "other-cluster" } });
    expect(join({ peerUrls: [other.url] })).toMatchObject({ waiting: { reason: "duplicate" } });
    simulation.restart(machine, false, never);
    expect(join({ peerUrls: ["http://elsewhere:2380"] })).toMatchObject({ waiting: { reason: "duplicate" } });
    const ofRelease070 = {
      name: machine.name,
      peerUrls: [machine.url],
      memberId: "1",
      reason: "",
      replaces: oldId,
    };
    expect(story.call(other, ({ managed }) => managed.join(ofRelease070))).toMatchObject({
      waiting: { message: expect.stringContaining(`a release that supports feature level ${newestLevel}`) },
    });
    expect(story.steps).toEqual([]);
    story.wipe(machine);
    story.settles();
    simulation.restart(machine, false, never);
    expect(join({})).toEqual({ kind: "replaces", id: hexId(machine.host.id!), peerUrl: machine.url });
    expect(join({ memberId: oldId })).toEqual({ kind: "id-used" });
  });
});

test("a member that finds damage keeps voting until the others have a quorum without it", () => {
  play({}, (story, simulation) => {
    const [machine, down] = story.followers as [Machine, Machine];
    const member = machine.member!;
    simulation.restart(down, false, never);
    simulation.judge.faulty.set(machine, member.id);
    machine.latentDamage = member.id;
    member.health.damage.note(new DatabaseDamagedError("a page is damaged"));
    simulation.pass(10_000);
    expect(machine.member).toBe(member);
    expect(member.managed.waiting).toMatchObject([{ reason: "no-quorum" }]);
    story.start(down);
    story.settles();
    expect(machine.member!.id).not.toBe(member.id);
  });
});

test("a damaged leader reports no lost quorum while it hands over", () => {
  play({}, (story, simulation) => {
    const machine = story.leader;
    const member = machine.member!;
    const reasons = new Set<string>();
    simulation.judge.faulty.set(machine, member.id);
    machine.latentDamage = member.id;
    member.health.damage.note(new DatabaseDamagedError("a page is damaged"));
    story.until(() => {
      for (const { reason } of member.managed.waiting) reasons.add(reason);
      return member.stopping;
    });
    expect([...reasons]).toEqual(["busy"]);
  });
});

test("a member whose peers all run another cluster reports that, not a lost quorum", () => {
  play({}, (story, simulation) => {
    const [machine] = story.followers as [Machine];
    const { network } = simulation;
    simulation.mayHaveForeignPeers = true;
    const cluster = clusterReport({ id: "f00", isLeader: true });
    const identity = { incarnation: "1", volumeId: "0".repeat(32), name: "x", peerUrls: ["http://x:2380"] };
    const hello: Hello = { ...identity, size: 3, volume: "used", cluster };
    const request = network.request.bind(network);
    const misled = spyOn(network, "request").mockImplementation((from, url, body) =>
      from === machine && url !== machine.url ? Promise.resolve(encodeJson(hello)) : request(from, url, body),
    );
    network.isolate([machine]);
    simulation.pass(15_000);
    expect(machine.member!.managed.waiting).toMatchObject([
      { reason: "other-cluster", message: expect.stringContaining("resolves to cluster f00") },
    ]);
    misled.mockRestore();
    network.heal();
  });
});

test("a member that was created in managed mode knows that after a restart", () => {
  for (const converts of [false, true]) {
    play({ converts }, (story, simulation) => {
      const [repaired, other] = story.followers as [Machine, Machine];
      story.wipe(repaired);
      story.settles();
      for (const machine of [repaired, other]) story.start(machine);
      simulation.pass(3_000);
      expect([repaired, other].map(({ node }) => node!.hasCreatedMember)).toEqual([true, !converts]);
    });
  }
});

test("shrinking moves leadership first, and removed members rejoin only when the size grows", () => {
  play({}, (story, simulation, [, second, third]) => {
    story.call(story.leader, (member) => member.priority.moveForOperator(third!.host.id!));
    simulation.scale(1);
    story.settles();
    expect(story.steps).toEqual([
      "size-changed",
      "leader-moved m0",
      "member-removed m2",
      "member-removed m1",
    ]);
    story.start(second!);
    story.waits(second!, "removed");
    expect(filesOf(second!)).toContain("log");
    simulation.scale(2);
    story.settles();
    expect(story.steps.slice(4)).toEqual([
      "size-changed",
      "learner-added m1",
      "promoted m1",
      "files-deleted m1",
    ]);
  });
});

test("the last voter leads again after a power failure, without help from the removed one", () => {
  play({ size: 2, syncMeanMs: 50 }, (story, simulation, [first, second]) => {
    story.call(story.leader, (member) => member.priority.moveForOperator(first!.host.id!));
    const leaving = second!.member!;
    simulation.scale(1);
    for (let waitedMs = 0; waitedMs < 30_000 && !leaving.view.isRemoved; waitedMs++) simulation.pass(1);
    simulation.restart(first!, true, 2_000);
    simulation.restart(second!, false, never);
    story.settles();
    expect(first!.member!.state.cluster.members().length).toBe(1);
  });
});

test("shrinking waits if it would cost the quorum", () => {
  play({}, (story, simulation, [first, second]) => {
    story.call(story.leader, (member) => member.priority.moveForOperator(first!.host.id!));
    simulation.restart(second!, false, never);
    simulation.scale(2);
    simulation.pass(10_000);
    expect(simulation.judge.voters).toBe(3);
    expect(first!.member!.managed.waiting[0]!.message).toContain("the cluster would lose quorum without m2");
    expect(story.call(first!, ({ managed }) => managed.scale(0))).toMatchObject({
      refusal: "badClusterSize",
    });
  });
});

test("scaling down removes the highest ordinal, also if a lower one has not joined yet", () => {
  play({ size: 2 }, (story, simulation, [, , third, fourth]) => {
    simulation.network.isolate([third!]);
    simulation.scale(4);
    story.until(() => simulation.judge.isVoter(fourth!));
    simulation.scale(3);
    story.until(() => story.steps.includes("member-removed m3"));
  });
});

test("a cluster becomes managed with its last member", () => {
  play({ converts: true }, (_story, { judge }) => {
    expect(judge.record).toMatchObject({ size: 3, steps: [{ kind: "adopted" }] });
  });
});

test("a member that loses its data during the conversion is told how to continue", () => {
  play({ converts: true }, (story) => {
    const { leader } = story;
    const [machine] = story.followers as [Machine];
    const oldId = hexId(machine.host.id!);
    const unmanaged = spyOn(leader.member!.state.namedRecords, "versionOf").mockReturnValue(0);
    const hidden = spyOn(leader.member!.state.namedRecords, "get").mockReturnValue(undefined);
    story.wipe(machine);
    story.waits(machine, "not-managed");
    expect(machine.node!.waiting!.message).toContain(`keelson ctl member remove ${oldId}`);
    for (const spy of [unmanaged, hidden]) spy.mockRestore();
  });
});

test("a wiped member that finds only itself forms no cluster of one", () => {
  play({ usesDns: true }, (story, simulation) => {
    const [machine] = story.followers as [Machine];
    machine.flag = 1;
    simulation.network.dnsFaults.set(machine, () => [machine.url]);
    story.wipe(machine);
    story.settles();
    expect(story.steps).toContain(`promoted ${machine.name}`);
  });
});

test("a size flag below the number of voters removes no member when the cluster becomes managed", () => {
  play({ converts: true, flag: 1 }, (_story, { judge }) => {
    expect([judge.record!.size, judge.voters]).toEqual([3, 3]);
  });
});

const setAsideOf = (machine: Machine) => filesOf(machine).filter((name) => name.startsWith("set-aside"));

test("a forced recovery is refused if an intact majority starts a few seconds later", () => {
  play({}, (story, simulation) => {
    const { leader } = story;
    const [behind, other] = story.followers as [Machine, Machine];
    simulation.restart(behind, false, never);
    simulation.pass(3_000);
    for (const machine of [leader, other]) simulation.restart(machine, false, 4_000);
    story.force(behind);
    story.waits(behind, "configuration");
    expect(behind.node!.waiting!.message).toContain("would split the cluster");
    behind.isForced = false;
    story.start(behind);
  });
});

test("a forced recovery is refused while a peer without a quorum has a newer log", () => {
  play({}, (story, simulation) => {
    const { leader } = story;
    const [behind, newer] = story.followers as [Machine, Machine];
    simulation.restart(behind, false, never);
    simulation.pass(3_000);
    simulation.restart(leader, false, never);
    simulation.pass(3_000);
    story.force(behind);
    story.waits(behind, "configuration");
    expect(behind.node!.waiting!.message).toContain(`with --force-new-cluster-on=${newer.name}`);
    behind.isForced = false;
    story.start(behind);
  });
});

test("a working majority does not follow a member that was forced during a partition", () => {
  play({}, (story, simulation) => {
    const { leader } = story;
    const [forced, other] = story.followers as [Machine, Machine];
    const ids = [leader.host.id, other.host.id];
    simulation.mayHaveForeignPeers = true;
    simulation.network.isolate([forced]);
    simulation.pass(2_000);
    simulation.forked.add(forced);
    story.force(forced);
    story.regroups([forced]);
    simulation.network.heal();
    simulation.pass(10_000);
    expect(story.status(other)).toContain(`${forced.name} runs as a separate cluster`);
    for (const { member } of [leader, forced])
      expect(member!.conditions.list()).toContainEqual(
        expect.objectContaining({ name: "peers", state: "failed" }),
      );
    // Unlike real followers, simulated ones do not contact each other, so only a leader notices.
    story.call(leader, (member) => member.priority.moveForOperator(other.host.id!));
    simulation.pass(5_000);
    // Neither a restart nor a long time without a leader changes that.
    simulation.restart(leader, false, 15_000);
    story.start(other);
    simulation.pass(25_000);
    expect([leader.member?.id, other.member?.id]).toEqual(ids);
    forced.isForced = false;
    story.wipe(forced);
    simulation.forked.clear();
  });
});

test("after a forced recovery, old files are deleted only if the forced member had all their writes", () => {
  play({}, (story, simulation, machines) => {
    const newer = story.leader;
    const [forced, older] = story.followers as [Machine, Machine];
    simulation.restart(older, false, never);
    simulation.pass(3_000);
    simulation.restart(forced, false, never);
    const put = { case: "put", value: create(PutRequestSchema, { key: Buffer.from("late") }) } as const;
    simulation.ask(newer, (member) => member.write(put));
    simulation.pass(500);
    simulation.restart(newer, false, never);
    for (const machine of machines) simulation.forked.add(machine);
    story.force(forced);
    story.regroups([forced]);
    for (const machine of [newer, older]) story.start(machine);
    story.regroups([forced, newer, older]);
    simulation.pass(15_000);
    expect([newer, older].map(setAsideOf)).toEqual([["set-aside-1-kept"], []]);
    expect(story.status(older)).toContain(`${newer.name} retains /data/set-aside-1-kept`);

    // A later repair deletes its own files, and only those.
    story.damageLog(newer);
    story.until(() => setAsideOf(newer).length === 2);
    story.until(() => setAsideOf(newer).length === 1);
    expect(setAsideOf(newer)).toEqual(["set-aside-1-kept"]);
    void newer.host.disk.removeTree(`${dataDirectory}/set-aside-1-kept`);
    story.until(() => story.status(older) === "");
  });
});

test("fenced members are repaired one at a time, and keep their data", () => {
  play({ size: 5 }, (story, simulation) => {
    const fenced = [story.leader, story.followers[0]!];
    for (const machine of fenced) story.fence(machine);
    story.until(() => story.steps.length === 8);
    simulation.pass(20_000);
    const repair = ["repair-started", "member-removed", "learner-added", "promoted"];
    expect(story.steps.map((step) => step.split(" ")[0])).toEqual([...repair, ...repair]);
    for (const machine of fenced) {
      const folder = `${dataDirectory}/set-aside-1-kept`;
      expect(machine.host.disk.list(folder)).toEqual(["log", "state-1"]);
      expect(story.status(story.leader)).toContain(`${machine.name} retains ${folder}`);
      void machine.host.disk.removeTree(folder);
    }
  });
});

test("a member that is fenced again waits until the data of its last repair is removed", () => {
  play({}, (story, simulation) => {
    const [machine] = story.followers as [Machine];
    story.fence(machine);
    story.until(() => story.steps.length === 4);
    story.fence(machine);
    story.waits(machine, "back-off");
    // Neither a restart nor damage turns this into an ordinary repair.
    story.damageLog(machine);
    simulation.pass(40_000);
    expect(story.steps).toHaveLength(4);
    expect(story.status(story.leader)).toContain(`a planted difference): ${machine.name} has diverged again`);
    const folder = `${dataDirectory}/set-aside-1-kept`;
    void machine.host.disk.removeTree(folder);
    story.until(() => story.steps.length === 8);
    expect(setAsideOf(machine)).toEqual(["set-aside-1-kept"]);
    void machine.host.disk.removeTree(folder);
  });
});

test("a recovery can be forced on a fenced member", () => {
  play({}, (story, simulation, machines) => {
    const { leader } = story;
    const [fenced, other] = story.followers as [Machine, Machine];
    for (const machine of [leader, other]) simulation.restart(machine, false, never);
    story.fence(fenced);
    simulation.pass(2_000);
    for (const machine of machines) simulation.forked.add(machine);
    story.force(fenced);
    story.regroups([fenced]);
    for (const machine of [leader, other]) story.start(machine);
    story.regroups([fenced, leader, other]);
  });
});

test("data that cannot be attributed to the cluster is not deleted after a repair", () => {
  play({}, (story, simulation) => {
    const [machine] = story.followers as [Machine];
    story.damageLog(machine);
    machine.host.disk.remove(`${dataDirectory}/managed.json`);
    story.settles();
    simulation.pass(10_000);
    expect(setAsideOf(machine)).toEqual(["set-aside-1-kept"]);
  });
});

test("without a quorum, only the members that are down are to be started", () => {
  play({}, (story, simulation, machines) => {
    const [survivor, empty, late] = machines.slice(0, 3) as [Machine, Machine, Machine];
    for (const machine of machines) simulation.forked.add(machine);
    simulation.restart(late, false, never);
    story.wipe(empty);
    simulation.pass(10_000);
    expect(story.status(survivor)).toMatch(/start the members that are down\. m1 is running without data/);
    story.wipe(late);
    simulation.pass(10_000);
    for (const waiting of [survivor.member!.managed.waiting[0]!, empty.node!.waiting!]) {
      expect(waiting.cause).toBe("members-idle");
      expect(waiting.message).toContain("m1 and m2 are running without data");
      expect(waiting.message).not.toContain("that are down");
    }
    story.force(survivor);
    story.regroups([survivor, empty, late]);
  });
});

test("a second forced recovery works after a start without the flag, and the status says so", () => {
  play({}, (story, simulation, machines) => {
    const [survivor, ...lost] = machines.slice(0, 3) as [Machine, Machine, Machine];
    for (const machine of machines) simulation.forked.add(machine);
    for (const machine of lost) story.wipe(machine);
    story.force(survivor);
    story.regroups([survivor, ...lost]);
    for (const machine of lost) story.wipe(machine);
    story.start(survivor);
    simulation.pass(10_000);
    for (const message of [story.status(survivor), lost[0].node!.waiting!.message])
      expect(message).toContain("start m0 once without the flag");
    survivor.isForced = false;
    story.start(survivor);
    story.until(() => survivor.member !== undefined);
    story.force(survivor);
    story.regroups([survivor, ...lost]);
  });
});

test.each([2, 3])(
  "a wiped leader with the flags of a single member forms no cluster beside one of %d",
  (size) => {
    play({ size: 1 }, (story, simulation, [first]) => {
      first!.flag = 1;
      simulation.scale(size);
      story.settles();
      simulation.pass(3_000);
      expect(story.status(story.followers[0]!)).toContain(
        `--cluster-size is below the intended size of ${size} on m0;`,
      );
      const urls = simulation.machines.slice(0, size).map(({ url }) => url);
      expect(story.status(story.leader)).toEndWith(`\`--peers ${urls.join()} --cluster-size ${size}\``);
      simulation.network.dnsFaults.set(first!, () => [first!.url]);
      story.wipe(first!);
      simulation.pass(20_000);
      // One member of two cannot be repaired.
      expect(first!.node!.waiting?.reason).toBe(size === 2 ? "no-quorum" : undefined);
      if (size === 2) simulation.forked.add(first!);
    });
  },
);

test.each(["leader", "follower"])(
  "a copy of the %s's volume waits, also while the original restarts",
  (role) => {
    play({}, (story, simulation, [, , , spare]) => {
      const original = role === "leader" ? story.leader : story.followers[0]!;
      story.start(original);
      spare!.replaceVolume(original.image());
      story.until(() => original.member !== undefined);
      if (role === "leader")
        story.call(story.leader, (member) => member.priority.moveForOperator(original.host.id!));
      spare!.nameFlag = original.name;
      spare!.host.start();
      story.waits(spare!, "duplicate");
      simulation.restart(original, false, 5_000);
      simulation.pass(10_000);
      expect(spare!.node!.waiting!.message).toContain(`copied from ${original.name}, which is running at`);
      expect(story.steps).toEqual([]);
    });
  },
);

test("a copy waits although its --peers does not list the original", () => {
  play({}, (story, _simulation, [original, , , spare]) => {
    story.start(original!);
    spare!.replaceVolume(original!.image());
    story.until(() => original!.member !== undefined);
    spare!.nameFlag = original!.name;
    spare!.firstFlags = { peers: [spare!], size: 1 };
    spare!.host.start();
    story.waits(spare!, "duplicate");
  });
});

test("a copy that starts before its peers answer is not repaired in place of the original", () => {
  play({}, (story, simulation, [, , , spare]) => {
    const original = story.followers[0]!;
    story.start(original);
    spare!.replaceVolume(original.image());
    story.until(() => original.member !== undefined);
    // Corrupt the copy's log, so that it requests a repair instead of starting the member.
    flipLogBit(spare!);
    spare!.nameFlag = original.name;
    simulation.network.muted.add(spare!);
    spare!.host.start();
    story.waits(spare!, "unreachable");
    simulation.network.muted.delete(spare!);
    story.waits(spare!, "duplicate");
    // Stop the original for more than a minute, after which the leader would allow a replacement at another address.
    simulation.restart(original, false, 80_000);
    simulation.pass(90_000);
    expect(story.steps).toEqual([]);
    expect(spare!.node!.waiting!.message).toContain(`copied from ${original.name}, which is running at`);
  });
});

test("members with swapped volumes wait, and can be repaired after the volumes are swapped back", () => {
  play({}, (story, simulation) => {
    const pair = story.followers as [Machine, Machine];
    const swap = () => {
      for (const machine of pair) story.start(machine);
      const images = pair.map((machine) => machine.image());
      for (const machine of pair) machine.replaceVolume(images.pop());
    };
    swap();
    for (const machine of pair) simulation.forked.add(machine);
    for (const machine of pair) story.waits(machine, "duplicate");
    expect(pair[0].node!.waiting!.message).toContain(`contains the data of ${pair[1].name}`);
    swap();
    simulation.forked.clear();
    story.settles();
    story.wipe(pair[0]);
  });
});

test("a repair does not start until the disk has space for a second copy", () => {
  play({}, (story, simulation) => {
    const [machine, other] = story.followers as [Machine, Machine];
    story.damageLog(machine);
    machine.host.databases.full = true;
    story.waits(machine, "disk");
    expect(story.status(other)).toMatch(/the repair of m\d requires .* of free disk space in \/data/);
    expect([story.steps, simulation.judge.voters]).toEqual([[], 3]);
    machine.host.databases.full = false;
  });
});

test("a learner without space for the snapshot is not reported as catching up", () => {
  play({ checkpointEntries: 30, putsPerSecond: 40 }, (story, simulation) => {
    const [machine, other] = story.followers as [Machine, Machine];
    story.until(() => story.leader.member!.log.firstIndex > 1, 120_000);
    story.wipe(machine);
    machine.host.databases.full = true;
    simulation.pass(12_000);
    expect(story.status(other)).toMatch(/^the learner m\d requires .* free disk space in \/data[^\n]*$/);
    machine.host.databases.full = false;
  });
});

test("a voter that has died is reported at once", () => {
  play({}, (story, simulation) => {
    const [down, other] = story.followers as [Machine, Machine];
    expect(story.status(other)).toBe("");
    simulation.restart(down, false, never);
    expect(story.status(other)).toContain(`unreachable: ${down.name}`);
  });
});
