/** Beginnings that cannot be right are refused with what is wrong and what to do, and change nothing. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { existsSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { Cluster, type ClusterMember, type StartOptions, startCluster } from "../tools/cluster";

const calibrating = process.env["KEELSON_TEST_SUBJECT"] === "etcd";
let cluster: Cluster;
let m1: ClusterMember;
let m2: ClusterMember;
let m3: ClusterMember;

async function memberList(): Promise<string> {
  const etcdctl = await cluster.etcdctl([m1]);
  return etcdctl.ok(["member", "list"]);
}

/** A start that has to be refused: the line that says why. */
async function refusedLine(member: ClusterMember, options: StartOptions): Promise<string> {
  const before = await memberList();
  const { code, signal, log } = await member.refused(options);
  expect({ signal, failed: code !== 0 }).toEqual({ signal: null, failed: true });
  expect(log).not.toMatch(/\n\s+at .*\.ts:\d+/);
  // Nothing was begun, neither here nor in the cluster.
  const left = existsSync(member.dataDir) ? readdirSync(member.dataDir) : [];
  expect(left.filter((name) => name !== "LOCK")).toEqual([]);
  expect(await memberList()).toBe(before);
  return log.trim().split("\n").at(-1)!;
}

/** Names and URLs as --initial-cluster takes them. */
const listed = (...members: ClusterMember[]): string =>
  members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join(",");

test.skipIf(calibrating)("a new cluster serves before its first election timeout", async () => {
  // `startCluster` fails after 20 s.
  const founded = await startCluster({ size: 3, flags: ["--election-timeout=50000"] });
  try {
    expect(founded.members).toContain(await founded.leader());
  } finally {
    await founded.kill();
  }
});

describe.skipIf(calibrating)("a member that starts next to a running cluster", () => {
  let stranger: ClusterMember;

  beforeAll(async () => {
    cluster = await startCluster({ size: 3 });
    [m1, m2, m3] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    stranger = await cluster.newMember();
  });
  afterAll(async () => {
    await cluster.kill();
  });

  const own = (): string[] => ["--name", "m4", "--initial-advertise-peer-urls", stranger.peerUrl];

  test("fails if its name is not in --initial-cluster", async () => {
    const line = await refusedLine(stranger, { begin: [...own(), "--initial-cluster", listed(m1, m2)] });
    expect(line).toContain(`this member's name, "m4", is not in the list`);
  });

  test("fails if its advertised URLs differ from its entry", async () => {
    const line = await refusedLine(stranger, {
      begin: [...own(), "--initial-cluster", `${listed(m1, m2)},m4=http://127.0.0.1:1`],
    });
    expect(line).toContain("differ from --initial-advertise-peer-urls");
  });

  test("fails in state existing if it was never added", async () => {
    const line = await refusedLine(stranger, {
      begin: [
        ...own(),
        "--initial-cluster",
        listed(m1, m2, m3, stranger),
        "--initial-cluster-state=existing",
      ],
    });
    expect(line).toContain(
      "which is not a member of the running cluster (add it first: keelson ctl member add m4",
    );
    expect(line).toContain(m2.peerUrl);
  });

  test("fails in state existing if --initial-cluster omits a member", async () => {
    const line = await refusedLine(stranger, {
      begin: [...own(), "--initial-cluster", listed(m1, m2, stranger), "--initial-cluster-state=existing"],
    });
    expect(line).toContain(`--initial-cluster has no member at ${m3.peerUrl}`);
  });

  test("fails in state existing if no peer responds", async () => {
    const line = await refusedLine(stranger, {
      begin: [
        ...own(),
        "--initial-cluster",
        `${listed(stranger)},other=http://127.0.0.1:1`,
        "--initial-cluster-state=existing",
      ],
    });
    expect(line).toContain("no member responds at http://127.0.0.1:1");
  });

  test("fails in state existing if no peer is listed", async () => {
    const line = await refusedLine(stranger, { begin: [...own(), "--initial-cluster-state=existing"] });
    expect(line).toContain("lists no other member");
  });

  test("waits without writing while the other founding members run another cluster", async () => {
    const waitsFor = async (lost: ClusterMember, begin: string[]): Promise<void> => {
      await lost.launch({ begin });
      const deadline = performance.now() + 10_000;
      while (!lost.server!.log().includes(`"error":"cluster ID mismatch"`)) {
        if (performance.now() > deadline) throw new Error(lost.server!.log());
        await Bun.sleep(50);
      }
      expect(lost.server!.log()).toContain("--initial-cluster-token");
      expect(readdirSync(lost.dataDir).filter((name) => name !== "LOCK")).toEqual([]);
      await lost.kill();
    };
    await waitsFor(stranger, [...own(), "--initial-cluster", listed(m1, m2, m3, stranger)]);
    await m3.stop();
    const lost = await new Cluster({ size: 0 }).newMember();
    await waitsFor(lost, [
      "--name=m3",
      `--initial-advertise-peer-urls=${m3.peerUrl}`,
      `--initial-cluster=${listed(m1, m2, m3)}`,
      "--initial-cluster-token=another",
    ]);
    await m3.start({ begin: [] });
  });

  test("fails as a founding member that has lost its data", async () => {
    await m3.stop();
    const other = new Cluster({ size: 0 });
    const lost = await other.newMember();
    const begin = ["--name", "m3", "--initial-advertise-peer-urls", m3.peerUrl];
    const founding = await refusedLine(lost, { begin: [...begin, "--initial-cluster", listed(m1, m2, m3)] });
    expect(founding).toContain("has already been bootstrapped");
    expect(founding).toContain("keelson ctl member remove");
    const existing = await refusedLine(lost, {
      begin: [...begin, "--initial-cluster", listed(m1, m2, m3), "--initial-cluster-state=existing"],
    });
    expect(existing).toContain("has been started before");
    const joining = await refusedLine(lost, { begin: [...begin, "--join", m1.clientUrl] });
    expect(joining).toContain("has been started before");
    await m3.start({ begin: [] });
  });

  test("fails as a founding member that has lost its data, once its peers become reachable", async () => {
    await m3.stop();
    const other = new Cluster({ size: 0 });
    const lost = await other.newMember();
    const asM3 = ["--name=m3", `--initial-advertise-peer-urls=${m3.peerUrl}`];
    const begin = [
      ...asM3,
      `--listen-peer-urls=${m3.peerUrl}`,
      `--initial-cluster=${listed(m1, m2, m3)}`,
      "--initial-cluster-token=etcd-cluster",
    ];
    for (const { server } of [m1, m2]) server!.signal("SIGSTOP");
    const server = await lost.launch({ begin });
    while (!server.log().includes("initialized a new member")) await Bun.sleep(50);
    for (const { server: peer } of [m1, m2]) peer!.signal("SIGCONT");
    const { code } = await server.exit();
    expect(code).not.toBe(0);
    expect(server.log()).toContain("has already been bootstrapped");
    await m3.start({ begin: [] });
    expect(await memberList()).toContain("m3");
  });

  test("--join waits for an unreachable cluster, and logs it", async () => {
    await stranger.launch({ begin: [...own(), "--join", "http://127.0.0.1:1"] });
    const deadline = performance.now() + 10_000;
    while (!stranger.server!.log().includes("waiting to join the cluster")) {
      if (performance.now() > deadline) throw new Error(stranger.server!.log());
      await Bun.sleep(50);
    }
    expect(readdirSync(stranger.dataDir).filter((name) => name !== "LOCK")).toEqual([]);
    await stranger.kill();
  });

  test("--join replaces a member that was added manually and never started", async () => {
    const etcdctl = await cluster.etcdctl([m1]);
    const deadline = performance.now() + 15_000;
    for (;;) {
      const { code, stderr } = await etcdctl.run([
        "member",
        "add",
        "m4",
        "--learner",
        `--peer-urls=${stranger.peerUrl}`,
      ]);
      if (code === 0) break;
      if (!stderr.includes("unhealthy") || performance.now() > deadline) throw new Error(stderr);
      await Bun.sleep(200);
    }
    await stranger.start({ begin: [...own(), "--join", m2.clientUrl] }, 30_000);
    while ((await memberList()).includes(", true")) await Bun.sleep(50);
    expect((await memberList()).trim().split("\n").length).toBe(4);
  });

  test("joins after being added manually as a voter, with the flags that etcdctl printed", async () => {
    const added = await cluster.newMember();
    const etcdctl = await cluster.etcdctl([m1]);
    const deadline = performance.now() + 15_000;
    let printed: string;
    for (;;) {
      const { code, stdout, stderr } = await etcdctl.run([
        "member",
        "add",
        "m5",
        `--peer-urls=${added.peerUrl}`,
      ]);
      printed = stdout;
      if (code === 0) break;
      if (!stderr.includes("unhealthy") || performance.now() > deadline) throw new Error(stderr);
      await Bun.sleep(200);
    }
    const env = Object.fromEntries(
      [...printed.matchAll(/^(ETCD_\w+)="(.*)"$/gm)].map(([, name, value]) => [name, value!]),
    );
    expect(Object.keys(env).length).toBe(4);
    await added.start({ begin: [], env });
    expect(await memberList()).toMatch(/, started, m5, .*, false$/m);
    await added.stop();
    await added.start({ begin: [] });
    const id = (await memberList())
      .split("\n")
      .find((line) => line.includes(", m5,"))!
      .split(",")[0]!;
    for (;;) {
      const { code, stderr } = await etcdctl.run(["member", "remove", id]);
      if (code === 0) break;
      if (!stderr.includes("unhealthy") || performance.now() > deadline + 15_000) throw new Error(stderr);
      await Bun.sleep(200);
    }
    expect(await added.server!.exit()).toEqual({ code: 0, signal: null });
  });

  test("uses its data and warns if the flags name another cluster", async () => {
    const other = new Cluster({ size: 0 });
    const alone = await other.newMember();
    other.founders = [alone];
    await alone.start();
    await (await other.etcdctl()).ok(["put", "whose", "its own"]);
    for (const begin of [
      ["--join", m1.clientUrl],
      ["--name=m3", `--initial-cluster=${listed(m1, m2, m3)}`],
    ]) {
      await alone.stop();
      const server = await alone.start({ begin });
      expect(await (await other.etcdctl()).ok(["get", "whose", "--print-value-only"])).toBe("its own\n");
      while (!server.log().includes("the flags specify a different cluster")) await Bun.sleep(20);
    }
    await alone.kill();
    expect(await memberList()).not.toContain(alone.peerUrl);
  });

  test("fails with the data of a removed member", async () => {
    const etcdctl = await cluster.etcdctl([m1]);
    const id = (await memberList())
      .split("\n")
      .find((line) => line.includes(", m4,"))!
      .split(",")[0]!;
    await stranger.stop();
    const deadline = performance.now() + 15_000;
    for (;;) {
      const { code, stderr } = await etcdctl.run(["member", "remove", id]);
      if (code === 0) break;
      if (!stderr.includes("unhealthy") || performance.now() > deadline) throw new Error(stderr);
      await Bun.sleep(200);
    }
    // It was not there to hear of it; the others tell it.
    const { log } = await stranger.refused({ begin: [] });
    expect(log.split("\n").slice(-4).join("\n")).toContain("removed from the cluster");
  });
});

test.skipIf(calibrating)("a cluster is replaced in place, one machine at a time", async () => {
  cluster = await startCluster({ size: 3 });
  const founders = cluster.members;
  const before = await cluster.etcdctl();
  await before.ok(["put", "old", "1"]);
  for (const member of founders) {
    await member.kill();
    rmSync(member.dataDir, { recursive: true });
    const begin = member.clusterFlags("new", founders);
    await member.launch({ begin: [...begin.slice(0, -1), "another-token"] });
  }
  await cluster.ready();
  const etcdctl = await cluster.etcdctl();
  expect((await etcdctl.ok(["member", "list"])).match(/started/g)?.length).toBe(3);
  expect(await etcdctl.ok(["get", "old"])).toBe("");
  await cluster.kill();
});

test.skipIf(calibrating)("a member does not add itself to an etcd cluster", async () => {
  const etcd = await startCluster({ size: 1, kind: "etcd" });
  const stranger = await new Cluster({ size: 0 }).newMember();
  const through = etcd.members[0]!.clientUrl;
  const { code, log } = await stranger.refused({ begin: ["--name=m2", `--join=${through}`] });
  expect(code).toBe(1);
  expect(log).toContain("etcd and Keelson members cannot be mixed");
  expect((await (await etcd.etcdctl()).ok(["member", "list"])).trim().split("\n").length).toBe(1);
  await etcd.kill();
});

test("--force-new-cluster without data bootstraps a new cluster", async () => {
  cluster = new Cluster({ size: 0 });
  const first = await cluster.newMember();
  cluster.founders = [first];
  const begin = [...first.clusterFlags("new", [first]), "--force-new-cluster"];
  for (const count of [1, 2]) {
    await first.start({ begin });
    const etcdctl = await cluster.etcdctl([first]);
    await etcdctl.ok(["put", `k${count}`, ""]);
    expect((await etcdctl.ok(["get", "k", "--prefix", "--keys-only"])).match(/k\d/g)?.length).toBe(count);
    await first.stop();
  }
});

describe.skipIf(calibrating)("--force-new-cluster", () => {
  test("makes a survivor the only member, once, and keeps its data", async () => {
    cluster = await startCluster({ size: 3 });
    [m1, m2, m3] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    const before = await cluster.etcdctl();
    for (let count = 1; count <= 20; count++) await before.ok(["put", `k${count}`, String(count)]);
    // The others are a majority without it: a survivor may lack what they acknowledged last.
    await (await cluster.etcdctl([m2])).ok(["get", "k20"]);
    await cluster.kill();

    await m2.start({ begin: ["--force-new-cluster"] });
    const etcdctl = await cluster.etcdctl([m2]);
    expect((await etcdctl.ok(["member", "list"])).trim().split("\n").length).toBe(1);
    expect((await etcdctl.ok(["get", "k", "--prefix", "--keys-only"])).match(/k\d+/g)?.length).toBe(20);
    await etcdctl.ok(["put", "after", "1"]);
    expect(m2.server!.log()).toContain("removed all other members");
    await m2.stop();

    // The flag stays in a unit file: nothing happens while it is alone, nor when it is not.
    await m2.start({ begin: ["--force-new-cluster"] });
    expect(m2.server!.log()).toContain("this is the only member");
    const joiner = await cluster.newMember();
    await joiner.start({ begin: ["--name", joiner.name, "--join", m2.clientUrl] }, 30_000);
    while ((await etcdctl.ok(["member", "list"])).includes(", true")) await Bun.sleep(50);
    await m2.stop();
    await m2.start({ begin: ["--force-new-cluster"] });
    expect(m2.server!.log()).toContain("--force-new-cluster is ignored");
    expect((await etcdctl.ok(["member", "list"])).trim().split("\n").length).toBe(2);
    expect((await etcdctl.ok(["get", "after", "--print-value-only"])).trim()).toBe("1");

    // Those that were left out are told so, and cannot disturb.
    await m1.launch({ begin: [] });
    const status = await m1.server!.exit();
    expect(status.signal).toBeNull();
    expect(m1.server!.log()).toContain("permanently removed");
    expect(existsSync(join(m2.dataDir, "forced-new-cluster"))).toBe(true);
    await cluster.kill();
  });
});
