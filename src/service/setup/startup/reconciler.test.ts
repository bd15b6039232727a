/** When a member serves clients, and what it reports about a file that is not in effect. */
import { describe, expect, test } from "bun:test";
import { Cluster, type Node } from "../../../../test/sim/cluster";
import { newestLevel } from "../../../base/feature-level";
import { silentLogger } from "../../../base/log";
import { recordLimits } from "../../../state/database/named-records";
import { issuerWith, Scene, setupWith, validated } from "../test-support";
import { type FileOnDisk, Reconciler } from "./reconciler";
import {
  applied,
  expectCluster,
  expectInEffect,
  expectStatus,
  rollOut,
  singleMember,
  startedWith,
  statusOf,
  threeWith,
  unrelatedEdit,
} from "./test-support";

const file = setupWith("one");
const asFounder = { isFounder: true };
const notServing = "not applying the setup file yet; not serving clients until authentication is enabled";
const waits = "is not in effect";

describe("serving clients", () => {
  test("no founder serves before authentication is enabled", async () => {
    const scene = new Scene();
    const started = scene.cluster.running().map((member) => scene.start(member, file, asFounder));
    expect(await scene.settle(Promise.all(started))).toEqual([true, true, true]);
  });

  test("a new cluster does not serve without a leader, or if the applying member crashes", async () => {
    const scene = new Scene(new Cluster(3));
    const [first, ...others] = scene.cluster.nodes as [Node, ...Node[]];
    expect(await scene.settle(scene.start(scene.cluster.open(first), file), 20_000)).toBe("pending");
    for (const node of others) scene.cluster.open(node);
    await scene.settle(Promise.all(scene.cluster.running().map((member) => member.ready())));
    scene.cluster.until(() => others.every(({ member }) => member!.state.featureLevel === newestLevel));
    scene.cluster.crash(first);
    scene.cluster.leader();
    const started = others.map(({ member }) => scene.start(member!, file));
    expect(await scene.settle(Promise.all(started))).toEqual([true, true]);
    expect(scene.member.state.auth.revision).toBe(2n);
  });

  test("a member that missed the change waits for it, and one that has it serves without a leader", async () => {
    const scene = new Scene();
    const { cluster } = scene;
    const [first, second, stale] = cluster.nodes as [Node, Node, Node];
    cluster.until(() => stale.member!.state.featureLevel === newestLevel);
    cluster.crash(stale);
    cluster.leader();
    await scene.settle(Promise.all(cluster.running().map((member) => scene.start(member, file))));
    // The commit index reaches the disk with the next entry.
    await scene.settle(first.member!.publish([]));
    for (const node of [first, second]) cluster.crash(node);
    expect(await scene.settle(scene.start(cluster.open(first), file), 2_000)).toBe(true);
    cluster.crash(first);
    const started = scene.start(cluster.open(stale), file);
    expect(await scene.settle(started, 20_000)).toBe("pending");
    cluster.open(second);
    expect(await scene.settle(started)).toBe(true);
  });

  test("a member serves while its file waits, so that a rolling restart enables authentication", async () => {
    const [scene, m1, m2] = await threeWith(undefined);
    await scene.restart(m1, file);
    await expectStatus(scene, m1, waits);
    expect(m1.member!.state.auth.enabled).toBe(false);
    await scene.restart(m2, file);
    await expectInEffect(scene);
    await expectCluster(scene, file);
  });

  test("a founder waits for authentication even if another one serves", async () => {
    const scene = new Scene();
    const [m1, m2] = scene.cluster.nodes as [Node, Node];
    await scene.settle(scene.start(m2.member!, undefined));
    const started = scene.start(m1.member!, file, asFounder);
    await expectStatus(scene, m1, waits);
    expect(await scene.settle(started, 5_000)).toBe("pending");
    await scene.restart(m2, file);
    expect(await scene.settle(started)).toBe(true);
  });

  test("founders with different files do not serve, also after a restart, and each logs why once", async () => {
    const scene = new Scene();
    const started = scene.cluster
      .running()
      .map((member, at) => scene.start(member, setupWith(`password ${at}`), { isFounder: at > 0 }));
    await scene.until(() => scene.warnings.length >= 3);
    expect(await scene.settle(Promise.race(started), 5_000)).toBe("pending");
    expect(scene.warnings).toEqual(Array(3).fill(expect.stringContaining(notServing)));
    expect(scene.warnings).toContainEqual(expect.stringContaining("m2 and m3 differ or are unreachable"));
    await scene.restart(scene.cluster.nodes[0]!, setupWith("password 1"));
    expect(await scene.settle(Promise.all(started.slice(1)))).toEqual([true, true]);
  });

  test("founders with different files serve if none enables authentication", async () => {
    const scene = new Scene();
    const started = scene.cluster
      .running()
      .map((member, at) => scene.start(member, { protectedPrefixes: [`${at}/`] }, asFounder));
    expect(await scene.settle(Promise.all(started))).toEqual([false, false, false]);
    await expectCluster(scene, {});
  });
});

describe("a rejected file", () => {
  const rejected = setupWith("two", { issuers: [issuerWith("a:new")], ...unrelatedEdit });

  test("changes nothing, and the member serves and says why", async () => {
    const scene = await startedWith(file);
    const [node] = scene.cluster.nodes as [Node];
    const before = scene.versions;
    await scene.restart(node, rejected);
    await expectStatus(
      scene,
      node,
      'failed: The setup file is not applied: issuer "corp": user "new" does not',
    );
    expect(scene.versions).toBe(before);
    await rollOut(scene, file);
    expect(scene.versions).toBe(before);
  });

  test("adds nothing to the log if it exceeds a limit together with other objects", async () => {
    const scene = await startedWith({});
    const [node] = scene.cluster.nodes as [Node];
    await scene.apply({
      protectedPrefixes: Array.from({ length: recordLimits.perKind }, (_, at) => `${at}/`),
    });
    await scene.restart(node, unrelatedEdit);
    await expectStatus(scene, node, "failed: The setup file is not applied: the cluster would have too many");
    const { appliedIndex } = scene.member.state;
    await scene.settle(scene.member.pause(3_000));
    expect(scene.member.state.appliedIndex).toBe(appliedIndex);
  });

  test("does not overwrite the correction that unblocks it", async () => {
    const scene = await startedWith(file);
    await scene.restart(scene.cluster.nodes[0]!, rejected);
    const users = [
      { name: "root", password: "three" },
      { name: "new", noPassword: true },
    ];
    await scene.apply({ users });
    await expectInEffect(scene);
    await expectCluster(scene, { ...rejected, users: [...users, file.users![1]!] });
  });

  test("keeps a founder from serving without authentication, and the log says why", async () => {
    const scene = singleMember();
    const started = scene.start(scene.member, rejected, asFounder);
    await scene.until(() => scene.warnings.length > 0);
    expect(await scene.settle(started, 5_000)).toBe("pending");
    expect(scene.warnings).toEqual([expect.stringMatching(`^${notServing}.*"new" does not exist`)]);
  });
});

test("scheduled backups wait for the first vote, although clients are served without a leader", async () => {
  const scene = new Scene(new Cluster(3));
  const [first, ...others] = scene.cluster.nodes as [Node, ...Node[]];
  const member = scene.cluster.open(first);
  const parts = { member, service: scene.service(member), log: silentLogger, isFounder: false };
  const source = { name: "flags", file: { backup: { schedule: "off" } } } as const;
  const reconciler = new Reconciler({ ...parts, onDisk: () => undefined }, source);
  await scene.settle(reconciler.allowsClients(() => {}));
  const settled = reconciler.settled();
  expect(await scene.settle(settled, 10_000)).toBe("pending");
  for (const node of others) scene.cluster.open(node);
  await scene.settle(settled);
  await expectStatus(scene, first, "backup flags are not in effect", "backup-flags");
});

test("the status reports the file on disk, which is not applied before a restart", async () => {
  const scene = singleMember();
  const { member } = scene;
  const [node] = scene.cluster.nodes as [Node];
  let onDisk: FileOnDisk | undefined = { isEdited: false };
  const parts = { member, service: scene.service(member), log: silentLogger, isFounder: true };
  const source = { name: "file", file: validated(unrelatedEdit) } as const;
  await scene.settle(new Reconciler({ ...parts, onDisk: () => onDisk }, source).settled());
  await expectStatus(scene, node, applied);
  for (const [found, status] of [
    [{ isEdited: true }, "warning: The setup file has changed since this member started."],
    [{ isEdited: false, problem: "line 2" }, "failed: The setup file is missing or invalid: line 2."],
    [undefined, "not-checked: The setup file is applied, but has not been checked for changes recently."],
  ] as const) {
    onDisk = found;
    expect(statusOf(node)).toStartWith(status);
  }
});
