import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { refuse } from "../base/errors";
import { foundCluster } from "../member/membership/bootstrap";
import { writeJoinPlan } from "../member/membership/join-plan";
import { systemDisk } from "../storage/disk";
import {
  BootstrapError,
  type BootstrapIo,
  type BootstrapOptions,
  chooseBootstrap,
  warnOfOtherCluster,
} from "./choose-bootstrap";
import type { KnownMember, PeerAnswer } from "./peer-pages";

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "keelson-beginning-"));
});
afterEach(() => rmSync(directory, { recursive: true }));

const peerUrls = (name: string) => [`http://${name}:2380`];
const initialCluster = ["a", "b", "c"].map((name) => ({ name, peerUrls: peerUrls(name) }));
const old = foundCluster("a", initialCluster, "old").identity.clusterId;
const founded = foundCluster("a", initialCluster, "new");

function optionsOf(changes: Partial<BootstrapOptions> = {}): BootstrapOptions {
  return {
    name: "a",
    dataDirectory: directory,
    walDirectory: undefined,
    initialCluster,
    initialClusterState: "new",
    initialClusterToken: "new",
    initialAdvertisePeerUrls: peerUrls("a"),
    joinEndpoints: [],
    listenClientEndpoints: [{ url: "http://10.0.0.1:2379" }],
    joinAsLearner: false,
    settingOrigins: { "data-dir": "--data-dir" },
    ...changes,
  };
}

/** Fake peers. Each element is what they answer to one request; the last one is repeated. */
class FakePeers implements BootstrapIo {
  readonly disk = systemDisk();
  readonly waits: { reason: string; fields: Readonly<Record<string, unknown>> }[] = [];
  pauses = 0;
  constructor(readonly looks: readonly (readonly PeerAnswer[])[]) {}

  async askPeers(urls: readonly string[]): Promise<readonly PeerAnswer[]> {
    const answers = this.looks[Math.min(this.pauses, this.looks.length - 1)]!;
    return answers.filter(({ peerUrl }) => urls.includes(peerUrl));
  }
  async addresses(host: string): Promise<readonly string[]> {
    if (host === "all") return ["10.0.0.1", "10.0.0.2"];
    return host === "10.0.0.1" ? [host] : host === "a" ? ["10.0.0.1"] : [];
  }
  call(): Promise<never> {
    return Promise.reject(refuse("noLeader"));
  }
  async pause(): Promise<void> {
    if (++this.pauses > 50) throw new Error("waits for ever");
  }
  waiting(reason: string, fields: Readonly<Record<string, unknown>>): void {
    this.waits.push({ reason, fields });
  }
  report(): void {}
}

const answer = (name: string, clusterId: bigint, members: readonly KnownMember[] = []): PeerAnswer => ({
  peerUrl: peerUrls(name)[0]!,
  clusterId,
  members,
});
const known = (clientUrls: readonly string[]): KnownMember[] => [
  { id: founded.identity.memberId, name: "a", peerUrls: peerUrls("a"), clientUrls, isLearner: false },
];

describe("a founding member", () => {
  test("bootstraps when no peer responds", async () => {
    const io = new FakePeers([[]]);
    expect(await chooseBootstrap(optionsOf(), io)).toBeUndefined();
    expect(io.pauses).toBe(0);
  });

  test("waits without writing while most peers still run the previous cluster", async () => {
    const both = [answer("b", old), answer("c", old)];
    const io = new FakePeers([both, both, [answer("c", old)]]);
    expect(await chooseBootstrap(optionsOf(), io)).toBeUndefined();
    expect(io.pauses).toBe(2);
    expect(io.waits.map(({ fields }) => fields["error"])).toEqual([
      "cluster ID mismatch",
      "cluster ID mismatch",
    ]);
    expect(readdirSync(directory)).toEqual([]);
  });

  test("waits while its peers still run etcd, regardless of their cluster id", async () => {
    const { clusterId } = founded.identity;
    const both = ["b", "c"].map((name) => ({
      ...answer(name, clusterId, known(["http://a:2379"])),
      isEtcd: true,
    }));
    const io = new FakePeers([both, [both[0]!]]);
    expect(await chooseBootstrap(optionsOf(), io)).toBeUndefined();
    expect(io.pauses).toBe(1);
  });

  test("is rejected if its peers know that it has run before or was removed", async () => {
    const { clusterId } = founded.identity;
    const lived = new FakePeers([[answer("b", clusterId, known(["http://a:2379"])), answer("c", old)]]);
    expect(await chooseBootstrap(optionsOf(), lived).catch(String)).toContain(
      "has already been bootstrapped",
    );
    const removed = new FakePeers([[answer("b", clusterId)]]);
    expect(await chooseBootstrap(optionsOf(), removed).catch(String)).toContain("has been removed");
  });

  test("is rejected with an explanation of its invalid flags", async () => {
    const options = optionsOf({ bootstrapProblem: "--initial-cluster: no" });
    const refused = await chooseBootstrap(options, new FakePeers([[]])).catch((error: unknown) => error);
    expect(refused).toBeInstanceOf(BootstrapError);
  });
});

const others = ["b", "c"].map((name, at) => ({
  id: BigInt(at + 1),
  name,
  peerUrls: peerUrls(name),
  clientUrls: [`http://${name}:2379`],
  isLearner: false,
}));

test("an added member finds its entry by name or by address", async () => {
  const options = optionsOf({ initialClusterState: "existing" });
  const added = { id: 9n, name: "", peerUrls: ["http://10.0.0.1:2380"], clientUrls: [], isLearner: false };
  const plan = await chooseBootstrap(options, new FakePeers([[answer("b", old, [...others, added])]]));
  expect(plan).toMatchObject({ clusterId: old, memberId: 9n, members: others });
  // A second member was added with a mistyped URL. The only problem with it is
  // that the list does not have it.
  const mistyped = { ...added, id: 10n, peerUrls: ["http://10.0.0.256:2380"] };
  const beside = chooseBootstrap(options, new FakePeers([[answer("b", old, [...others, added, mistyped])]]));
  expect(await beside.catch(String)).toContain("--initial-cluster has no member at http://10.0.0.256:2380");
  const stranger = { ...added, peerUrls: ["http://10.0.0.2:2380"] };
  const refused = chooseBootstrap(options, new FakePeers([[answer("b", old, [...others, stranger])]]));
  expect(await refused.catch(String)).toContain("--initial-cluster has no member at http://10.0.0.2:2380");
});

test("an added member joins through any peer that knows it, unless one has seen it running", async () => {
  const options = optionsOf({ initialClusterState: "existing" });
  const added = { id: 9n, name: "", peerUrls: peerUrls("a"), clientUrls: [], isLearner: false };
  const late = answer("b", old, others);
  const fresh = answer("c", old, [...others, added]);
  expect(await chooseBootstrap(options, new FakePeers([[late, fresh]]))).toMatchObject({ memberId: 9n });
  const lived = answer("b", old, [...others, { ...added, clientUrls: ["http://a:2379"] }]);
  for (const answers of [
    [lived, fresh],
    [fresh, { ...lived, peerUrl: "http://b:2380" }],
  ]) {
    const refused = chooseBootstrap(options, new FakePeers([answers]));
    expect(await refused.catch(String)).toContain("has been started before");
  }
  const etcd = new FakePeers([[{ ...fresh, isEtcd: true }]]);
  expect(await chooseBootstrap(options, etcd).catch(String)).toContain("cannot be mixed");
});

test("a joined member does not bootstrap again if it has a database but its log is elsewhere", async () => {
  const plan = { clusterId: 7n, memberId: 9n, name: "a", members: [], promote: false };
  await writeJoinPlan(directory, systemDisk(), plan);
  const io = new FakePeers([[]]);
  // A start that was interrupted while joining has left only a plan.
  expect(await chooseBootstrap(optionsOf(), io)).toBeUndefined();
  mkdirSync(join(directory, "state-1"));
  writeFileSync(join(directory, "state-1/state.db"), "");
  expect(await chooseBootstrap(optionsOf(), io).catch(String)).toContain(
    "start it with its previous --wal-dir",
  );
});

test("a joining member contacts all peers except itself, and requires at least one", async () => {
  const io = new FakePeers([[]]);
  const asked: string[] = [];
  io.call = (...[url]: readonly unknown[]) => {
    asked.push(String(url));
    return Promise.reject(refuse("permissionDenied"));
  };
  // The host name "a" resolves to the address at which this member listens.
  const own = { url: "http://a:2379" };
  const others = [{ url: "http://b:2379" }, { url: "http://a:12379" }, { url: "http://all:2379" }];
  for (const other of others) {
    const options = optionsOf({ joinEndpoints: [own, other] });
    expect(await chooseBootstrap(options, io).catch(String)).toContain("permission denied");
    expect(asked.splice(0)).toEqual([other.url]);
  }
  const alone = optionsOf({ joinEndpoints: [own] });
  const refused = await chooseBootstrap(alone, io).catch((error: unknown) => error);
  expect(refused).toBeInstanceOf(BootstrapError);
  expect(String(refused)).toContain("--join only points to this member");
  expect(asked).toEqual([]);
});

test("a joining member contacts no peers while its disk is full", async () => {
  const disk = systemDisk();
  const full: typeof disk = {
    ...disk,
    open: (path, mode) =>
      Object.assign(disk.open(path, mode), {
        allocate() {
          throw new Error("ENOSPC: no space left on device");
        },
      }),
  };
  const io = new FakePeers([[]]);
  const asked: string[] = [];
  io.call = (...[url]: readonly unknown[]) => {
    asked.push(String(url));
    return Promise.reject(refuse("permissionDenied"));
  };
  const options = optionsOf({ joinEndpoints: [{ url: "http://b:2379" }] });
  const refused = chooseBootstrap(options, Object.assign(Object.create(io), { disk: full }));
  expect(await refused.catch(String)).toContain("does not have enough free space");
  expect(asked).toEqual([]);
  expect(await chooseBootstrap(options, io).catch(String)).toContain("permission denied");
  expect(asked).toEqual(["http://b:2379"]);
  expect(readdirSync(directory)).toEqual([]);
});

describe("a member with data", () => {
  const told = async (...answers: PeerAnswer[]): Promise<unknown[]> => {
    const io = new FakePeers([answers]);
    await warnOfOtherCluster(founded.identity.clusterId, optionsOf(), io);
    return io.waits.map(({ fields }) => fields["url"]);
  };

  test("is warned if its flags name another cluster, unless a member of its own cluster responds", async () => {
    expect(await told()).toEqual([]);
    expect(await told(answer("b", old), answer("c", old))).toEqual(["http://b:2380"]);
    expect(await told(answer("b", old), answer("c", founded.identity.clusterId))).toEqual([]);
  });
});
