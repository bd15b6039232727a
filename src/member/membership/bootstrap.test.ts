import { describe, expect, test } from "bun:test";
import { memberDefaults, World } from "../../../test/sim/world";
import { changed } from "../../consensus/configuration";
import { decodeConfigurationChange, encodeConfigurationChange } from "../../consensus/configuration-change";
import type { Configuration, Entry } from "../../consensus/types";
import { createLog } from "../../storage/wal/open-log";
import { foundCluster, standAlone } from "./bootstrap";
import { type JoinPlan, readJoinPlan, writeJoinPlan } from "./join-plan";

const founders = [
  { name: "infra0", peerUrls: ["http://10.0.1.10:2380"] },
  { name: "infra1", peerUrls: ["http://10.0.1.11:2380"] },
  { name: "infra2", peerUrls: ["http://10.0.1.12:2380"] },
];

function forced(...args: Parameters<typeof standAlone>) {
  const result = standAlone(...args);
  if (result === "removed") throw new Error("not a member");
  return result;
}

test("all founding members bootstrap with the same entries", () => {
  const logs = founders.map(({ name }) => foundCluster(name, founders, "etcd-cluster-1"));
  for (const { first, identity } of logs) {
    expect(first).toEqual(logs[0]!.first);
    expect(identity.clusterId).toBe(logs[0]!.identity.clusterId);
  }
  expect(new Set(logs.map(({ identity }) => identity.memberId)).size).toBe(3);
  expect(logs[0]!.first.hardState).toEqual({ term: 1, vote: 0n, commit: 3 });
  expect(() => foundCluster("infra3", founders, "t")).toThrow(`this member's name, "infra3"`);
});

describe("a surviving member forms a single-member cluster", () => {
  const hardState = { term: 4, vote: 0n, commit: 7 };
  const change = (index: number, type: "add-voter" | "add-learner" | "remove", memberId: bigint): Entry => ({
    term: 4,
    index,
    kind: "configuration",
    data: encodeConfigurationChange({ type, memberId, context: new Uint8Array(0) }),
  });
  const after = (configuration: Configuration, entries: readonly Entry[]): Configuration =>
    entries.reduce((now, { data }) => {
      const next = changed(now, decodeConfigurationChange(data));
      if (next === undefined) throw new Error("not a legal single step");
      return next;
    }, configuration);
  const alone = { voters: [2n], learners: [] };

  test("as a voter of three with a learner", () => {
    const applied = { voters: [1n, 2n, 3n], learners: [9n] };
    const { entries, hardState: written } = forced(2n, applied, {
      hardState,
      lastIndex: 10,
      unapplied: [],
    })!;
    expect(after(applied, entries)).toEqual(alone);
    expect(entries.map(({ term, index }) => [term, index])).toEqual([
      [5, 11],
      [5, 12],
      [5, 13],
    ]);
    expect(written).toEqual({ term: 5, vote: 2n, commit: 13 });
  });

  test("as a learner, which becomes the voter first", () => {
    const applied = { voters: [1n], learners: [2n] };
    const { entries } = forced(2n, applied, { hardState, lastIndex: 10, unapplied: [] })!;
    expect(after(applied, entries)).toEqual(alone);
  });

  test("with changes in the log that were not applied, committed or not", () => {
    const applied = { voters: [1n], learners: [] };
    const unapplied = [change(9, "add-voter", 2n), change(10, "add-learner", 3n)];
    const { entries } = forced(2n, applied, { hardState, lastIndex: 10, unapplied })!;
    expect(after(after(applied, unapplied), entries)).toEqual(alone);
  });

  test("unless it is already the only member", () => {
    const { entries, wasAlone } = forced(2n, alone, { hardState, lastIndex: 10, unapplied: [] });
    expect(wasAlone).toBe(true);
    expect(entries.map(({ data }) => decodeConfigurationChange(data).memberId)).toEqual([0n]);
  });
});

test("an interrupted bootstrap resumes only with the same cluster", async () => {
  const world = new World();
  const { identity } = foundCluster("default", memberDefaults.initialCluster, memberDefaults.clusterToken);
  await (await createLog({ directory: "/data/log", disk: world.disk, identity })).close();
  // The member's id is the same in both, because it depends only on its URLs and the token.
  const other = { ...identity, clusterId: identity.clusterId + 1n };
  const foreign = new World();
  await (await createLog({ directory: "/data/log", disk: foreign.disk, identity: other })).close();
  expect(() => foreign.start()).toThrow("start with the original flags");
  expect(world.start().id).toBe(identity.memberId);
});

describe("a join plan", () => {
  const plan: JoinPlan = {
    clusterId: 0xcdf818194e3a8c32n,
    memberId: 0xffffffffffffffffn,
    name: "new",
    members: [{ id: 1n, peerUrls: ["http://a:2380", "http://b:2380"] }],
    promote: true,
  };

  test("is written atomically and survives a power failure", async () => {
    for (let seed = 1; seed <= 20; seed++) {
      const { disk } = new World(seed);
      await writeJoinPlan("/data", disk, plan);
      disk.cutPower();
      disk.restart();
      expect(readJoinPlan("/data", disk)).toEqual(plan);
      const second = writeJoinPlan("/data", disk, { ...plan, promote: false });
      // The power fails before the second plan is completely written.
      disk.cutPower();
      disk.restart();
      await second.catch(() => {});
      expect(readJoinPlan("/data", disk)?.memberId).toBe(plan.memberId);
    }
  });

  test("that is unreadable fails startup with a suggested fix", () => {
    const { disk } = new World();
    const file = disk.open("/data/join.json", "create");
    file.write(0, new TextEncoder().encode('{"format":2}'));
    file.close();
    expect(() => readJoinPlan("/data", disk)).toThrow(
      "cannot read /data/join.json (unknown format 2). If this member has served requests before, delete",
    );
  });
});

test("an interrupted bootstrap either is complete or starts over with the current flags", () => {
  const named = (url: string) => ({ name: "a", initialCluster: [{ name: "a", peerUrls: [url] }] });
  const outcomes = new Set<string>();
  for (let writes = 1; ; writes++) {
    const world = new World(writes);
    const { disk } = world;
    const open = disk.open.bind(disk);
    let left = writes;
    // The first `writes` operations on the disk take effect. All later ones do not.
    const counted = <Result>(act: () => Result, never: () => Result): Result =>
      left-- > 0 ? act() : never();
    const stopped = (): never => {
      throw new Error("the power goes");
    };
    disk.open = (path, mode) => {
      const file = counted(() => open(path, mode), stopped);
      const [write, sync] = [file.write.bind(file), file.sync.bind(file)];
      file.write = (offset, bytes) => counted(() => write(offset, bytes), stopped);
      file.sync = () => counted(sync, () => new Promise(() => {}));
      return file;
    };
    let isOver = true;
    try {
      world.open(named("http://before:1"));
    } catch {
      isOver = false;
    }
    disk.open = open;
    if (isOver) break;
    world.crash();
    const member = world.start(named("http://after:1"));
    outcomes.add(member.state.cluster.members()[0]!.peerURLs[0]!);
  }
  expect([...outcomes].sort()).toEqual(["http://after:1", "http://before:1"]);
});
