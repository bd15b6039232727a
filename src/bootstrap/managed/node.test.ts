/** Forming, and what stops it. `test/sim/managed` tests running clusters. */
import { expect, test } from "bun:test";
import { VirtualClock } from "../../../test/sim/clock";
import { SimulatedDisk } from "../../../test/sim/disk";
import { hexId } from "../../base/ids";
import { SeededRng } from "../../base/rng";
import { RemovedMemberError } from "../../member/data-directory";
import { encodeJson } from "../../member/requests/peer-json";
import { readLogIdentity } from "../../storage/wal/identity";
import { createLog, openLog } from "../../storage/wal/open-log";
import type { NodeOptions, RestoreHook } from "./io";
import type { Hello } from "./messages";
import { ManagedNode } from "./node";
import { clusterReport } from "./test-support";

const urlOf = (name: string) => `http://${name}:2380`;
const notePath = "/data/managed.json";

interface Peer {
  readonly node: ManagedNode;
  readonly disk: SimulatedDisk;
  readonly logged: string[];
}

interface StartOptions extends Partial<NodeOptions> {
  readonly disk?: SimulatedDisk;
  /** Whether the previous process found damage in the database. */
  readonly isDamaged?: boolean;
  readonly restore?: (disk: SimulatedDisk) => RestoreHook;
}

/** Processes that never start their members. */
class Site {
  readonly clock = new VirtualClock();
  readonly rng = new SeededRng(1);
  readonly answerers = new Map<string, (body: Uint8Array) => Promise<Uint8Array>>();
  /** What DNS answers to each name. */
  listed = (_name: string): string[] => ["a", "b", "c"];
  isCut = (_from: string, _url: string): boolean => false;
  readonly #nodes = new Map<string, ManagedNode>();

  start(
    host: string,
    { disk = new SimulatedDisk(this.rng), restore, isDamaged, ...options }: StartOptions = {},
  ): Peer {
    const logged: string[] = [];
    disk.makeDirectory("/data");
    this.#nodes.get(host)?.close();
    const node = new ManagedNode(
      {
        name: host,
        peerUrls: [urlOf(host)],
        size: 3,
        peers: "",
        settleMs: 0,
        dataDirectory: "/data",
        logSegmentBytes: 8_192,
        ...options,
      },
      {
        clock: this.clock,
        rng: this.rng,
        disk,
        restore: restore?.(disk),
        discover: async () => this.listed(host).map(urlOf),
        request: async (url, body) => {
          await new Promise<void>((resolve) => this.clock.after(1, resolve));
          const answer = this.isCut(host, url) ? undefined : this.answerers.get(url);
          if (answer === undefined) throw new Error("connection refused");
          return answer(body);
        },
        log: (_level, message) => logged.push(message),
      },
    );
    this.#nodes.set(host, node);
    this.answerers.set(urlOf(host), (body) => node.answer(body));
    if (isDamaged === true)
      void node.foundDamageEarlier(readLogIdentity("/data/log", disk)!, "damaged").then(() => node.prepare());
    else void node.prepare();
    return { node, disk, logged };
  }

  /** A peer that runs a member, and makes every applicant wait. */
  runCluster(host: string, id: string, voters: readonly string[]): void {
    const cluster = clusterReport({ id, isLeader: true, voterUrls: voters.map(urlOf) });
    const identity = { incarnation: id, volumeId: id.padStart(32, "0"), name: host, peerUrls: [urlOf(host)] };
    const hello: Hello = { ...identity, size: 3, volume: "used", cluster };
    const wait = { kind: "wait", waiting: { reason: "no-place", message: "no place" } };
    this.answerers.set(urlOf(host), async (body) =>
      encodeJson(Buffer.from(body).includes('"hello"') ? hello : wait),
    );
  }

  /** Lets time pass, and returns the number of different clusters that `peers` have logs of. */
  clusters(peers: readonly Peer[]): number {
    this.clock.run(15_000);
    return new Set(peers.flatMap(({ disk }) => readLogIdentity("/data/log", disk)?.clusterId ?? [])).size;
  }

  /** Checks that nothing forms, and that the first peer says why. */
  expectWaiting(peers: readonly Peer[], reason: string, text: string): void {
    expect(this.clusters(peers)).toBe(0);
    const { node, logged } = peers[0]!;
    expect(node.waiting).toMatchObject({ reason, message: expect.stringContaining(text) });
    expect(logged.filter((line) => line.includes(text))).toHaveLength(1);
  }

  expectOneCluster(peers: readonly Peer[]): void {
    expect(this.clusters(peers)).toBe(1);
    const ids = peers.map(({ disk }) => readLogIdentity("/data/log", disk)!.memberId);
    expect(new Set(ids).size).toBe(peers.length);
  }
}

test("a majority waits for the last member, and all form one cluster", () => {
  const site = new Site();
  const peers = [site.start("a"), site.start("b")];
  site.expectWaiting(peers, "unreachable", "no response from http://c:2380 (connection refused)");
  site.expectOneCluster([...peers, site.start("c")]);
});

test("two addresses of one process count once", () => {
  const site = new Site();
  const peers = ["a", "b", "c"].map((name) => site.start(name));
  site.answerers.set(urlOf("alias"), site.answerers.get(urlOf("a"))!);
  site.listed = () => ["a", "alias", "b", "c"];
  site.expectOneCluster(peers);
});

test.each<[string, StartOptions, string, string]>([
  ["another size", { size: 5 }, "size-mismatch", "--cluster-size is 3 on this member, but differs on c"],
  ["the same name", { name: "b" }, "duplicate", "two members are named b"],
  ["the same peer URL", { peerUrls: [urlOf("b")] }, "duplicate", "advertise the same peer URL"],
  ["an unreachable peer URL", { peerUrls: [urlOf("x")] }, "unreachable", "no response from http://x:2380"],
])("no cluster forms if one member has %s", (_what, options, reason, text) => {
  const site = new Site();
  const peers = [site.start("a"), site.start("b"), site.start("c", options)];
  expect(site.clusters(peers.slice(0, 2))).toBe(0);
  expect(peers[0]!.node.waiting).toMatchObject({ reason, message: expect.stringContaining(text) });
});

test.each([
  ["too few", ["a", "b"], "size-mismatch", "--peers resolves to 2 members (a, b)"],
  ["too many", ["a", "b", "c", "d"], "size-mismatch", "--peers resolves to 4 members"],
  ["a stale address", ["a", "b", "c", "gone"], "unreachable", "http://gone:2380"],
  ["nothing", [], "discovery", "--peers does not resolve to any address"],
])("no cluster forms while DNS returns %s", (_what, names, reason, text) => {
  const site = new Site();
  site.listed = () => names;
  const peers = ["a", "b", "c", "d"].map((name) => site.start(name));
  site.expectWaiting(peers, reason, text);
  site.listed = () => ["a", "b", "c"];
  site.expectOneCluster(peers.slice(0, 3));
  expect(peers[3]!.node.waiting!.reason).toBe("not-empty");
});

test("a copy of an empty volume is noticed", () => {
  const site = new Site();
  const peers = [site.start("a"), site.start("b")];
  site.clock.run(100);
  const copy = site.start("c", { disk: peers[1]!.disk.clone(site.rng) });
  site.expectWaiting([...peers, copy], "duplicate", "copies of the same volume");
});

test("a copy of a member's volume does not start under another name", () => {
  const site = new Site();
  const peers = ["a", "b", "c"].map((name) => site.start(name));
  site.expectOneCluster(peers);
  const copy = site.start("c", { disk: peers[1]!.disk.clone(site.rng) });
  site.clock.run(5_000);
  expect(copy.node.waiting!.message).toContain("was copied from b");
});

test("a copy that has yielded keeps waiting if the original is damaged", () => {
  const site = new Site();
  const peers = ["a", "b", "c"].map((name) => site.start(name));
  site.expectOneCluster(peers);
  const copy = site.start("d", { name: "b", isRenamed: true, disk: peers[1]!.disk.clone(site.rng) });
  site.clock.run(5_000);
  expect(copy.node.waiting?.reason).toBe("duplicate");
  void peers[1]!.node.failed(new Error("damaged"), true);
  site.clock.run(5_000);
  expect(copy.node.waiting?.reason).toBe("duplicate");
});

test.each([
  ["a start", "runs at the stored address", "b", true, true],
  ["a start", "starts at the stored address", "b", false, true],
  ["a forced recovery", "runs at the stored address", "b", true, true],
  ["a repair", "runs at the stored address", "b", true, true],
  // The machine that a member has left must not keep the member from restarting.
  ["a start", "runs at another address", "c", true, false],
  ["a forced recovery", "runs at another address", "c", true, false],
  ["a repair", "runs at another address", "c", true, false],
])("%s while another copy of the member %s", (purpose, _, host, isRunning, isRefused) => {
  const site = new Site();
  const peers = ["a", "b", "c"].map((name) => site.start(name));
  site.expectOneCluster(peers);
  const { disk } = peers[1]!;
  const identity = readLogIdentity("/data/log", disk)!;
  const id = hexId(identity.clusterId);
  const hello: Hello = {
    incarnation: "1",
    volumeId: "1".repeat(32),
    name: "b",
    peerUrls: [urlOf(host)],
    size: 3,
    volume: "used",
    memberId: hexId(identity.memberId),
    ...(isRunning ? { cluster: clusterReport({ id }) } : { isStarting: true }),
  };
  site.answerers.delete(urlOf("b"));
  site.answerers.set(urlOf(host), async () => encodeJson(hello));
  const forceNewCluster = purpose === "a forced recovery";
  const { node } = site.start("d", {
    name: "b",
    isRenamed: true,
    disk,
    forceNewCluster,
    isDamaged: purpose === "a repair",
  });
  site.clock.run(5_000);
  expect(node.waiting?.reason === "duplicate").toBe(isRefused);
});

test.each<[string, (disk: SimulatedDisk) => void]>([
  ["data that was set aside", (disk) => disk.makeDirectory("/data/set-aside-1")],
  ["a damaged managed.json", (disk) => disk.open(notePath, "create").write(0, Buffer.from("{"))],
  [
    "a database without a log",
    (disk) => {
      disk.makeDirectory("/data/state-1");
      disk.open("/data/state-1/state.db", "create");
    },
  ],
])("a volume with %s is not empty", (_what, fill) => {
  const site = new Site();
  const disk = new SimulatedDisk(site.rng);
  fill(disk);
  site.expectWaiting(
    [site.start("a"), site.start("b"), site.start("c", { disk })],
    "not-empty",
    "c has data",
  );
});

test("a volume that has committed to one set of founding members does not join another", () => {
  const site = new Site();
  site.isCut = (from, url) => from !== "a" && url === urlOf("a") && peers.every(hasPromised);
  const hasPromised = ({ disk }: Peer) => Buffer.from(disk.content(notePath)).includes("founders");
  const peers = ["b", "c"].map((name) => site.start(name));
  // The last to start listens longest, so it promises last and finds the promises of the others.
  site.clock.run(2_000);
  peers.unshift(site.start("a"));
  expect(site.clusters(peers.slice(0, 1))).toBe(1);
  expect(site.clusters(peers.slice(1))).toBe(0);
  site.listed = () => ["b", "c", "d"];
  const spare = site.start("d");
  expect(site.clusters([...peers.slice(1), spare])).toBe(0);
  site.isCut = () => false;
  site.expectOneCluster(peers);
});

test("a volume that has asked to join forms a cluster only with all voters of the old one", () => {
  const site = new Site();
  site.runCluster("x", "1", ["a", "b", "x"]);
  site.listed = () => ["a", "x"];
  const { disk } = site.start("a");
  site.clock.run(1_000);
  site.listed = () => ["a", "b", "c"];
  const peers = [site.start("a", { disk }), site.start("b"), site.start("c")];
  site.expectWaiting(peers, "unreachable", "voting members at http://x:2380");
  site.listed = () => ["a", "b", "x"];
  site.expectOneCluster([...peers.slice(0, 2), site.start("x")]);
});

test.each([
  [["a", "x", "y"], "other-cluster", "--peers resolves to different clusters"],
  [["x"], "discovery", "--peers does not include this member"],
])("an empty member does not join through the peers %j", (names, reason, text) => {
  const site = new Site();
  site.runCluster("x", "1", ["x"]);
  site.runCluster("y", "2", ["y"]);
  site.listed = () => names;
  site.expectWaiting([site.start("a")], reason, text);
});

test("damaged data of another cluster is not set aside", () => {
  const site = new Site();
  site.listed = () => ["a"];
  const { node, disk } = site.start("a", { size: 1 });
  site.clock.run(5_000);
  site.runCluster("x", "1", ["x"]);
  site.listed = () => ["a", "x"];
  expect(site.clock.settle(node.failed(new Error("permission denied"), false))).toBe(false);
  expect(site.clock.settle(node.failed(new Error("bad checksum"), true))).toBe(true);
  void node.prepare();
  site.clock.run(5_000);
  expect(node.waiting).toMatchObject({ reason: "other-cluster" });
  expect(disk.list("/data")).toEqual(["log", "managed.json"]);
});

test("--force-new-cluster-on is refused while the cluster has a leader, and for damaged data", () => {
  const site = new Site();
  const peers = ["a", "b", "c"].map((name) => site.start(name));
  site.expectOneCluster(peers);
  const { disk } = peers[0]!;
  site.runCluster("b", hexId(readLogIdentity("/data/log", disk)!.clusterId), ["a", "b", "c"]);
  const refused = site.start("a", { disk, forceNewCluster: true }).node;
  site.clock.run(2_000);
  site.answerers.delete(urlOf("b"));
  site.clock.run(10_000);
  expect(refused.waiting?.message).toContain("would split the cluster");

  site.answerers.delete(urlOf("c"));
  const { node } = site.start("a", { disk, forceNewCluster: true });
  site.clock.run(15_000);
  expect(node.waiting).toBeUndefined();
  site.clock.settle(node.failed(new Error("bad checksum"), true));
  void node.prepare();
  site.clock.run(5_000);
  expect(node.waiting?.message).toContain("requires an intact member, but its data is damaged: bad checksum");
});

test("a member waits while its disk is full", () => {
  const site = new Site();
  const disk = new SimulatedDisk(site.rng, { budgetBytes: 0 });
  const peers = [site.start("a", { disk }), site.start("b"), site.start("c")];
  site.expectWaiting(peers, "disk", "no space left");
  disk.budgetBytes = Number.POSITIVE_INFINITY;
  site.expectOneCluster(peers);
});

test("all founding members restore the same point, and none starts empty", () => {
  const site = new Site();
  const built: string[] = [];
  let isReachable = false;
  const restore = (disk: SimulatedDisk): RestoreHook => ({
    source: "s3://backups",
    choose: async () =>
      isReachable ? String(site.rng.bits64()) : Promise.reject(new Error("no such bucket")),
    async build(point, { identity, first }) {
      built.push(point);
      await createLog({ directory: "/data/log", disk, identity, first, segmentBytes: 8_192 });
      disk.makeDirectory("/data/state-1");
      disk.open("/data/state-1/state.db", "create");
    },
  });
  const peers = [site.start("a", { restore }), site.start("b", { restore }), site.start("c")];
  site.expectWaiting(peers, "restore", "--restore-from differs on c");
  peers[2] = site.start("c", { restore });
  expect(site.clusters(peers)).toBe(0);
  expect(peers.map(({ node }) => node.waiting!.message)).toContain(
    "cannot restore from s3://backups: no such bucket",
  );
  isReachable = true;
  site.expectOneCluster(peers);
  expect(built).toEqual([built[0]!, built[0]!, built[0]!]);
});

test("a point is not used if its source changes while it is chosen, and progress is shown", () => {
  const site = new Site();
  site.listed = () => ["a"];
  let source = "/old";
  const built: string[] = [];
  const restore = (): RestoreHook => ({
    get source() {
      return source;
    },
    async choose(progress) {
      const point = `newest in ${source}`;
      source = "/new";
      progress("verifying: 50 %");
      return point;
    },
    async build(point) {
      built.push(point);
      throw new Error("stop here");
    },
  });
  const { logged } = site.start("a", { size: 1, restore });
  site.clock.run(6_000);
  expect(built).toEqual(["newest in /new"]);
  expect(logged).toContain("managed mode: verifying: 50 %");
});

test("bad options, a newer managed.json and malformed requests are refused", () => {
  const site = new Site();
  expect(() => site.start("a", { size: 16 })).toThrow("--cluster-size must be between 1 and 15");
  expect(() => site.start("a", { name: "a\nb" })).toThrow("--name");
  const disk = new SimulatedDisk(site.rng);
  disk.open(notePath, "create").write(0, encodeJson({ format: 2 }));
  expect(() => site.start("a", { disk })).toThrow("start the newer release");
  const { node } = site.start("a");
  for (const body of [Buffer.from("{"), encodeJson({ kind: "join", request: { name: "b" } })])
    expect(() => site.clock.settle(node.answer(body))).toThrow("peer message");
});

test("no cluster forms while --force-new-cluster-on names a member that is not in --peers", () => {
  const site = new Site();
  const peers = ["a", "b", "c"].map((host) => site.start(host, { isRecovering: true }));
  site.clock.run(20_000);
  for (const { node } of peers) expect(node.waiting?.message).toContain("--force-new-cluster-on");
});

test.each([
  ["equal logs", "b", "a is being forced too"],
  ["a newer log on b", "a", "the Raft log of b"],
])("of two members that are both forced with %s, %s is refused", (_, refused, text) => {
  const site = new Site();
  const peers = ["a", "b", "c"].map((name) => site.start(name));
  site.expectOneCluster(peers);
  site.answerers.delete(urlOf("c"));
  if (refused === "a") {
    const options = {
      directory: "/data/log",
      disk: peers[1]!.disk,
      segmentBytes: 8_192,
      tailBytesMax: 8_192,
    };
    const { log } = site.clock.settle(openLog({ ...options, appliedIndex: () => 0 }));
    site.clock.settle(
      log.append({ entries: [{ term: 1, index: 4, kind: "command", data: new Uint8Array(0) }] }),
    );
    site.clock.settle(log.close());
  }
  const nodes = ["a", "b"].map(
    (name, at) => site.start(name, { disk: peers[at]!.disk, forceNewCluster: true }).node,
  );
  site.clock.run(15_000);
  const [loser, winner] = refused === "a" ? nodes : nodes.toReversed();
  expect(loser!.waiting?.message).toContain(text);
  expect(winner!.waiting).toBeUndefined();
});

test("a repair keeps data from before the conversion, if the cluster no longer lists its member", () => {
  const site = new Site();
  const disk = new SimulatedDisk(site.rng);
  const identity = { clusterId: 1n, memberId: 2n };
  const log = site.clock.settle(createLog({ directory: "/data/log", disk, identity, segmentBytes: 8_192 }));
  site.clock.settle(log.close());
  const { node } = site.start("a", { disk });
  site.clock.run(2_000);
  site.runCluster("b", "1", ["b"]);
  const hello = site.answerers.get(urlOf("b"))!;
  const admitted = encodeJson({
    kind: "admitted",
    clusterId: "1",
    members: [{ id: "3", peerUrls: [urlOf("b")] }],
  });
  site.answerers.set(urlOf("b"), async (body) =>
    Buffer.from(body).includes('"join"') ? admitted : hello(body),
  );
  site.clock.settle(node.failed(new RemovedMemberError(), false));
  site.clock.settle(node.prepare());
  expect(disk.list("/data")).toContain("set-aside-1-kept");
});
