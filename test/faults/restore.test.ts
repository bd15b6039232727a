/** The store of three real members is replaced while they are written to, lag, lose their leader and crash. */
import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Cluster, type ClusterMember, startCluster } from "../tools/cluster";
import { RestoreClient } from "../tools/restores";
import { until, untilAnswered } from "../tools/until";
import { randomText } from "../tools/random-text";

let cluster: Cluster;
const apiOf = ({ clientUrl }: ClusterMember) => new RestoreClient(clientUrl);
const keysOnly = { withUsers: false };
const old = { "app/a": "old", "app/b": "old" };
const megabyte = randomText(1_000_000);

beforeAll(async () => {
  cluster = await startCluster({ size: 3, kind: "keelson" });
  const api = apiOf(cluster.members[0]!);
  for (let at = 0; at < 6; at++) await api.put({ [`large/${at}`]: megabyte });
  // The lease must outlast the start of the snapshot, and later the end of the first restore.
  await api.ok("POST", "/leases", { id: "5", ttl: 6 });
  await api.put({ ...old, "leased?lease=5": "1" });
  await api.run("/snapshots");
  await api.send("DELETE", "/leases/5");
});
// A test that fails may leave a member down, which would fail all later tests too.
beforeEach(() =>
  Promise.all(cluster.members.filter(({ running }) => !running).map((member) => member.start())),
);
afterAll(() => cluster.kill());

function filesOf({ dataDir }: ClusterMember, ending = ""): string[] {
  const folder = join(dataDir, "restores");
  return existsSync(folder) ? readdirSync(folder).filter((name) => name.endsWith(ending)) : [];
}
const generationOf = ({ dataDir }: ClusterMember) =>
  Math.max(...readdirSync(dataDir).map((name) => Number(/^state-(\d+)$/.exec(name)?.[1] ?? 0)));

async function expectEverywhere(values: Record<string, string>): Promise<void> {
  for (const member of cluster.running) {
    await untilAnswered(`${member.name} serves`, () => apiOf(member).values("app/").then(Boolean));
    expect(await apiOf(member).values("app/")).toEqual(values);
  }
  await untilAnswered("all hashes are equal", async () =>
    Boolean((await apiOf(cluster.running[0]!).run("/maintenance/hashes"))["equal"]),
  );
}

/** Changes a key, and opens the snapshot on a follower. */
async function prepared() {
  const leader = await cluster.leader();
  const [coordinator, other] = cluster.running.filter((member) => member !== leader) as [
    ClusterMember,
    ClusterMember,
  ];
  const api = apiOf(coordinator);
  await api.put({ "app/a": "new" });
  return { leader, coordinator, other, api, restore: `${await api.open()}/restore` };
}

test("a restore is atomic for acknowledged writes, notifies watchers, and can be undone", async () => {
  const { leader, other, api, restore } = await prepared();
  await other.kill();
  const watch = (await cluster.etcdctl([leader])).start(["watch", "--prefix", "w/"]);
  const acknowledged = new Map<string, number>();
  const stop = new AbortController();
  const writer = (async () => {
    for (let at = 0; !stop.signal.aborted; at++, await Bun.sleep(20)) {
      acknowledged.set(`w/${at}`, Number((await apiOf(leader).ok("PUT", `/kv/w/${at}`, "v"))["revision"]));
    }
  })();
  await watch.until((output) => output.includes("PUT"));
  await api.run(restore, keysOnly);
  expect(await api.values("leased")).toEqual({ leased: "1" });
  const count = acknowledged.size;
  await until("writes go on", () => acknowledged.size > count + 2);
  stop.abort();
  await writer;
  expect((await watch.done).stderr).toContain("required revision has been compacted");

  const { id, revision, revisionBefore } = (await api.restores())[0]!;
  const written = (fits: (at: number) => boolean) =>
    Object.fromEntries([...acknowledged].filter(([, at]) => fits(at)).map(([key]) => [key, "v"]));
  expect(await api.values("w/")).toEqual(written((at) => at > Number(revisionBefore)));
  await other.start();
  await expectEverywhere(old);
  await until("the restored lease expires", async () => (await api.send("GET", "/kv/leased")).status === 404);

  await apiOf(other).run(`${await apiOf(other).open({ before: id })}/restore`, keysOnly);
  await expectEverywhere({ ...old, "app/a": "new" });
  expect(await api.values("w/")).toEqual(written((at) => at < Number(revision)));
});

test("all members end up restored after being killed during apply with lost or corrupt staged files", async () => {
  const { leader, other, api, restore } = await prepared();
  const generation = generationOf(leader);
  await api.ok("POST", restore, keysOnly);
  await until("the entry is being applied", () => generationOf(leader) > generation);
  await cluster.kill();
  for (const name of filesOf(leader, ".db")) rmSync(join(leader.dataDir, "restores", name));
  for (const name of filesOf(other, ".db"))
    writeFileSync(join(other.dataDir, "restores", name), "damage", { flag: "r+" });
  await Promise.all(cluster.members.map((member) => member.start()));
  await expectEverywhere(old);
});

test.each(["leader", "coordinator"] as const)(
  "if the %s is killed during file distribution, all members agree with the reported outcome",
  async (role) => {
    const { api, restore, ...members } = await prepared();
    const [files, restores] = [filesOf(members.other), (await api.restores()).length];
    const job = api.run(restore, keysOnly).then(() => "replaced", String);
    await until("the file is being fetched", () =>
      filesOf(members.other).some((name) => !files.includes(name)),
    );
    await members[role].kill();
    await members[role].start();
    const told = await job;
    await untilAnswered("it has caught up", () => api.values("app/").then(Boolean));
    const isReplaced = (await api.restores()).length > restores;
    if (role === "leader") expect(told).toMatch(isReplaced ? /^replaced$/ : /the store was not replaced$/);
    await expectEverywhere(isReplaced ? old : { ...old, "app/a": "new" });
  },
);

test("after confirming, a new member still follows the log", async () => {
  const leader = await cluster.leader();
  const api = apiOf(leader);
  const values = await api.values("app/");
  for (const { id } of await api.restores()) await api.ok("POST", `/restores/${id}/confirm`);
  await until("old states are gone", () =>
    cluster.members.every((member) => filesOf(member, ".before").length === 0),
  );
  const joiner = await cluster.newMember();
  await joiner.start(
    {
      begin: [
        "--name",
        joiner.name,
        "--initial-advertise-peer-urls",
        joiner.peerUrl,
        "--join",
        leader.clientUrl,
      ],
    },
    60_000,
  );
  await expectEverywhere(values);
  expect(joiner.server!.log()).toContain("replaced the store with a snapshot");
});

test("a member that cannot apply a restore waits for the leader's snapshot; then no log needs the files", async () => {
  // Members cut their logs every minute. With this flag, that would make the earlier tests depend on their duration.
  const shortLog = { flags: ["--snapshot-catchup-entries=5"] };
  await cluster.kill();
  await Promise.all(cluster.members.map((member) => member.start(shortLog)));
  const { leader, other, api, restore } = await prepared();
  await other.kill();
  const id = String((await api.run(restore, keysOnly))["restore"]);
  await api.ok("POST", `/restores/${id}/confirm`);
  // A folder in the place of the file that it would fetch.
  mkdirSync(join(other.dataDir, "restores", `${id}.part`, "in-the-way"), { recursive: true });
  const before = other.server!.log().length;
  const server = await other.launch(shortLog);
  await until("it waits", () => server.log().slice(before).includes("could not apply a restore yet"));
  server.signal("SIGSTOP");
  // Enough for a checkpoint, after which the logs are cut.
  const segments = () => readdirSync(join(leader.dataDir, "log")).toSorted();
  const [oldest] = segments();
  // These fill the log, but not the database.
  const filler = { else: [{ put: { key: "never", value: megabyte } }] };
  for (let at = 0; at < 76; at++) await apiOf(leader).ok("POST", "/txn", filler);
  await until("the leader's log is cut", () => !segments().includes(oldest!), 90_000);
  expect(filesOf(leader)).toContain(`${id}.db`);
  server.signal("SIGCONT");
  await until(
    "all files are gone",
    () => cluster.members.every((member) => filesOf(member).length === 0),
    150_000,
  );
  expect(server.log().slice(before)).toContain("installed the leader's snapshot");
  await leader.kill();
  await leader.start();
  await expectEverywhere(old);
});
