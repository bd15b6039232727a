/** Clusters whose members differ in their encryption. `test/sim/encryption.ts` adds random crashes. */
import { expect, spyOn, test } from "bun:test";
import { Cluster, type Node } from "../../../test/sim/cluster";
import { installed, lines, outrun, put, sameState, shortLog } from "../../../test/sim/lagging";
import { marksIn } from "../../../test/tools/marks";
import { KeyRing, type MasterKeys } from "../../storage/encryption/key-ring";
import { testMasterKey } from "../../storage/encryption/test-support";
import type { Member, MemberOptions } from "../member";
import { pausedJobs } from "../test-support";

const mark = "secret-0123456789";

function open(cluster: Cluster, node: Node, keys: MasterKeys, more: Partial<MemberOptions> = {}): Member {
  if (node.member !== undefined) cluster.clock.settle(node.member.stop());
  const keyRing = cluster.clock.settle(KeyRing.open({ directory: "/data", disk: node.world.disk, ...keys }));
  return (node.member = node.world.open({ ...node.options, keyRing, ...more }));
}

const stateOf = (member: Member) => member.storage.encryption.status().state;
const logHasMark = ({ world: { disk } }: Node) =>
  disk.list("/data/log").some((name) => marksIn(disk.content(`/data/log/${name}`), [mark]).length > 0);

test.each([
  ["another key", 1, 2],
  ["no key", 1, undefined],
  ["a key, from a leader without one", undefined, 2],
])("a follower with %s installs a snapshot, and converts it", (_name, ofLeader, ofFollower) => {
  const cluster = new Cluster(3, 1, shortLog);
  const keysOf = (number: number | undefined) =>
    number === undefined ? {} : { masterKey: testMasterKey(number) };
  const [first, second, last] = cluster.nodes as [Node, Node, Node];
  for (const node of [first, second]) open(cluster, node, keysOf(ofLeader));
  open(cluster, last, keysOf(ofFollower));
  cluster.leader();
  cluster.crash(last);
  const leader = cluster.leader();
  outrun(cluster, leader, mark);
  const sentKey = leader.storage.encryption.keys.active;
  const follower = open(cluster, last, keysOf(ofFollower));
  cluster.until(() => lines(last, installed) === 1);
  expect(stateOf(follower)).toBe(ofFollower === undefined ? "decrypting" : "encrypting");
  cluster.until(() => follower.storage.encryption.status().progress === 1);
  expect(follower.storage.encryption.status()).toMatchObject(
    ofFollower === undefined ? { state: "off", dataKeyCount: 0 } : { state: "encrypted", dataKeyCount: 1 },
  );
  expect(lines(last, "the received snapshot was stored unencrypted")).toBe(Number(ofLeader === undefined));
  // A key that was stored without a master key must not encrypt new data.
  expect(leader.storage.encryption.keys.active !== sentKey).toBe(ofFollower === undefined);
  cluster.crash(last);
  const again = open(cluster, last, keysOf(ofFollower));
  cluster.until(() => again.state.appliedIndex === leader.state.appliedIndex);
  sameState(again, leader);
  expect(cluster.fatal()).toEqual([]);
});

test("after encryption is enabled, the status lists rows and log until they are converted", () => {
  const cluster = new Cluster(1, 1);
  const [node] = cluster.nodes as [Node];
  open(cluster, node, {});
  cluster.clock.settle(cluster.leader().write(put(mark)));
  cluster.clock.run(1_000);
  const member = open(cluster, node, { masterKey: testMasterKey(1) });
  cluster.until(() => stateOf(member) === "encrypting");
  expect(member.storage.encryption.status().pending).toEqual(expect.arrayContaining(["rows", "log"]));
  cluster.until(() => stateOf(member) === "encrypted");
  expect([member.storage.encryption.status().pending, logHasMark(node)]).toEqual([[], false]);
});

test("a new directory is encrypted from its first entry, and an existing one is converted", () => {
  const cluster = new Cluster(3, 1, { logSegmentBytes: 16 * 1024 });
  const [fresh, existing, third] = cluster.nodes as [Node, Node, Node];
  const keys = { masterKey: testMasterKey(1) };
  open(cluster, fresh, keys);
  for (const node of [existing, third]) open(cluster, node, {});
  cluster.clock.settle(cluster.leader().write(put(mark)));
  cluster.clock.run(1_000);
  expect([stateOf(fresh.member!), logHasMark(fresh)]).toEqual(["encrypted", false]);
  expect(logHasMark(existing)).toBe(true);

  const converted = open(cluster, existing, keys);
  cluster.until(() => stateOf(converted) === "encrypted");
  expect([logHasMark(existing), cluster.fatal()]).toEqual([false, []]);
});

test("the data key rotates by use and by age while the source of master keys hangs, and old keys are retired", () => {
  const cluster = new Cluster(1, 1, { logSegmentBytes: 16 * 1024 });
  const source = testMasterKey(1);
  let hangs = false;
  const masterKey = {
    ...source,
    currentId: () => (hangs ? new Promise<string>(() => {}) : source.currentId()),
  };
  const member = open(
    cluster,
    cluster.nodes[0]!,
    { masterKey },
    { bounds: { dataKeyUsesMax: 200 }, dataKeyRotationMs: 100_000 },
  );
  const current = () => member.storage.encryption.status().dataKey!.fingerprint;
  const settled = (before: string) => () => current() !== before && stateOf(member) === "encrypted";
  cluster.leader();
  hangs = true;
  const first = current();
  for (let at = 0; at < 100; at++) cluster.clock.settle(member.write(put("key")));
  cluster.until(settled(first), 20_000);
  const second = current();
  cluster.clock.run(80_000);
  expect(current()).toBe(second);
  cluster.until(settled(second));
  expect(member.storage.encryption.status()).toMatchObject({ dataKeyCount: 1, dataKey: { id: 130 } });
  cluster.clock.settle(member.stop());
});

function single(more: Partial<MemberOptions> = {}) {
  const cluster = new Cluster(1, 1, { logSegmentBytes: 16 * 1024 });
  const [node] = cluster.nodes as [Node];
  const keys = { masterKey: testMasterKey(1) };
  const member = open(cluster, node, keys, more);
  cluster.clock.settle(cluster.leader().write(put(mark)));
  return { cluster, node, keys, member };
}

test.each<[string, (disk: Node["world"]["disk"], path: string) => void]>([
  ["emptied", (disk, path) => disk.damage(path, () => new Uint8Array(0))],
  ["altered", (disk, path) => disk.flipBit(path, 200, 0)],
  ["deleted", (disk, path) => disk.remove(path)],
])("a key ring that was %s is rewritten within seconds, and at a stop", (_name, damage) => {
  const { cluster, node, keys } = single();
  damage(node.world.disk, "/data/keyring.json");
  cluster.clock.run(10_000);
  cluster.crash(node);
  open(cluster, node, keys);
  cluster.leader();
  damage(node.world.disk, "/data/keyring.json");
  open(cluster, node, keys);
  expect(cluster.leader().state.sizes().keys).toBe(1);
});

test("a short rotation period waits until the previous data key is gone", () => {
  const { cluster, member } = single({ dataKeyRotationMs: 1_000 });
  const completed = new Set<string>();
  let encryptedSteps = 0;
  for (let step = 0; step < 900; step++) {
    cluster.clock.run(100);
    const { state, dataKey, dataKeyCount } = member.storage.encryption.status();
    expect(dataKeyCount).toBeLessThanOrEqual(2);
    if (state === "encrypted") encryptedSteps++;
    if (state === "encrypted") completed.add(dataKey!.fingerprint);
  }
  expect(completed.size).toBeGreaterThan(2);
  expect(encryptedSteps).toBeGreaterThan(600);
});

test("the status reports why an old data key is still in use", () => {
  const { cluster, node, member } = single();
  node.world.disk.makeDirectory("/data/previews/open");
  cluster.clock.settle(member.storage.encryption.rotate());
  cluster.clock.run(15_000);
  expect(pausedJobs(member)).toEqual([expect.stringContaining("snapshots are open")]);
  node.world.disk.removeDirectory("/data/previews/open");
  cluster.until(() => stateOf(member) === "encrypted");
  expect(pausedJobs(member)).toEqual([]);
});

test("the status reports a step that hangs without an error", () => {
  const { cluster, member } = single();
  cluster.until(() => stateOf(member) === "encrypted");
  spyOn(member.storage.housekeeping, "completeCheckpoint").mockReturnValue(new Promise(() => {}));
  cluster.clock.settle(member.storage.encryption.rotate());
  cluster.clock.run(60_000);
  expect(pausedJobs(member)).toEqual([]);
  const realMs = cluster.clock.monotonicMs.bind(cluster.clock);
  spyOn(cluster.clock, "monotonicMs").mockImplementation(() => realMs() + 3_600_000);
  cluster.clock.run(10_000);
  expect(pausedJobs(member)).toEqual([expect.stringContaining("has been running for over an hour")]);
});
