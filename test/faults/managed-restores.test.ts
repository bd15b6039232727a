/** Managed members start on data directories that `snapshot restore` has created without `--initial-cluster`. */
import { afterEach, beforeAll, expect, test } from "bun:test";
import { cpSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { hexId } from "../../src/base/ids";
import { keysToRead } from "../../src/command/key-flags";
import { StateMachine } from "../../src/state/state-machine";
import { openStateDatabase } from "../../src/storage/sqlite";
import { unfinishedName } from "../../src/storage/wal/repair";
import { FolderCluster } from "../fixtures/folder-cluster";
import { restoredUrlFlag } from "../fixtures/scenarios/restored";
import { put } from "../tools/backups";
import type { ClusterMember } from "../tools/cluster";
import { runToEnd } from "../tools/install";
import { isFullLevel } from "../tools/level";
import { type ManagedCluster, newManagedCluster, readiness, waitsWith } from "../tools/managed-cluster";
import { keelsonCommand, scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { filesUnder } from "./disks";

const folder = scratchDir("restores");
const [older, newer, keyFile] = [join(folder, "older.db"), join(folder, "newer.db"), join(folder, "key")];
const keyFlag = `--encryption-key-file=${keyFile}`;
let cluster: ManagedCluster;
/** Replaces the default peer URL of a restore, which is the same on all machines too, with a port of this test. */
let urlFlag: string;

const keelson = (...args: string[]) => runToEnd([...keelsonCommand(), ...args]);
const get = async ({ clientUrl }: ClusterMember, key: string) =>
  (await fetch(`${clientUrl}/api/v1/kv/${key}`)).text();
const storageOf = ({ dataDir }: ClusterMember) => [`--wal-dir=${dataDir}-wal`, keyFlag];
const launchAll = () => Promise.all(cluster.members.map((member) => cluster.launch(member)));

function restore({ dataDir }: ClusterMember, file: string, ...flags: string[]): void {
  keelson(
    "snapshot",
    "restore",
    file,
    `--data-dir=${dataDir}`,
    "--bump-revision=1000",
    "--mark-compacted",
    urlFlag,
    ...flags,
  );
}

async function newMembers() {
  cluster = await newManagedCluster({ size: 3 });
  return cluster.members as [ClusterMember, ClusterMember, ClusterMember];
}

/** Waits until the member's condition has this state, and returns the whole status as text. */
async function conditionIs(member: ClusterMember, condition: string, wanted: string): Promise<string> {
  let text = "";
  await until(`the condition of ${member.name} is ${wanted}`, async () => {
    await Bun.sleep(100);
    text = await (await fetch(`${member.clientUrl}/api/v1/overview`)).text();
    const { conditions = [] } = JSON.parse(text) as { conditions?: Record<string, string>[] };
    return conditions.some(
      ({ name, memberName, state }) => name === condition && memberName === member.name && state === wanted,
    );
  });
  return text;
}

/** Restores the member, and lets it accept a write by itself. */
async function restoreAndWrite(member: ClusterMember): Promise<void> {
  restore(member, older);
  await member.start({ begin: [`--name=${member.name}`, `--initial-advertise-peer-urls=${member.peerUrl}`] });
  await put(member.clientUrl, "key", member.name);
  await member.stop();
}

beforeAll(async () => {
  keelson("keygen", keyFile);
  const [source] = await newMembers();
  urlFlag = `--initial-advertise-peer-urls=${source.peerUrl}`;
  await source.start({ begin: [] });
  for (const file of [older, newer]) {
    await put(source.clientUrl, "key", file);
    keelson("snapshot", "save", file, `--endpoints=${source.clientUrl}`);
  }
  await source.kill();
});
afterEach(() => cluster.kill());

test("identical restores form one cluster, and a later restore of one member waits beside it", async () => {
  const [m1, m2, m3] = await newMembers();
  for (const member of cluster.members) restore(member, older);
  await cluster.launch(m1);
  await until("m1 has looked for its peers", async () => /^ok$|no response/.test(await readiness(m1)));
  expect(await readiness(m1)).toContain("this member was restored from a snapshot");
  for (const member of [m2, m3]) await cluster.launch(member);
  await cluster.voters();
  await put(m1.clientUrl, "later", "write");
  expect([await get(m2, "key"), await get(m3, "later")]).toEqual([older, "write"]);
  await conditionIs(m1, "peers", "verified");

  await cluster.wipe(m3);
  restore(m3, older);
  await cluster.launch(m3);
  await waitsWith(m3, "there is data of another cluster on m1, m2");
  await conditionIs(m2, "peers", "failed");
  const status = await conditionIs(m1, "peers", "failed");
  expect(status).toContain("The data on m3 belongs to another cluster or history");
  expect(status).not.toMatch(/Start (m3|these)/);
  await put(m1.clientUrl, "still", "writable");
});

test("a restore with later writes does not serve beside another one, and keeps its data", async () => {
  const [m1, m2] = await newMembers();
  for (const member of [m1, m2]) await restoreAndWrite(member);
  await cluster.launch(m1);
  await cluster.voters([m1]);
  await cluster.launch(m2);
  await until("m2 has looked for its peers", async () => /^ok$|another/.test(await readiness(m2)));
  expect(await readiness(m2)).toContain("the data on m1 belongs to another cluster or history");
  await conditionIs(m1, "peers", "failed");

  // The two must not take turns.
  await cluster.kill();
  await cluster.launch(m2);
  await waitsWith(m2, "the data on m1 belongs");
  await cluster.wipe(m1);
  await cluster.launch(m1);
  await until("m2 serves", async () => (await readiness(m2)) === "ok");
  expect(await get(m2, "key")).toBe("m2");
});

if (isFullLevel) {
  test("different restores wait, and emptied members join the remaining one", async () => {
    const [m1, m2, m3] = await newMembers();
    restore(m1, newer);
    restore(m2, older);
    restore(m3, newer, "--bump-revision=5");
    await launchAll();
    await waitsWith(m1, "a different snapshot, or different flags, were used to restore m2, m3");
    for (const member of [m2, m3]) {
      await cluster.wipe(member);
      await cluster.launch(member);
    }
    await cluster.voters();
    expect(await get(m2, "key")).toBe(newer);
  });

  test("of lone leaders that find each other later, at most one continues", async () => {
    const [m1, m2, m3] = await newMembers();
    for (const member of [m1, m2]) await restoreAndWrite(member);
    await cluster.launch(m1);
    await cluster.voters([m1]);
    m1.server!.signal("SIGSTOP");
    await cluster.launch(m2);
    await cluster.voters([m2]);
    m1.server!.signal("SIGCONT");
    await until("one has stopped", async () =>
      ((await readiness(m1)) + (await readiness(m2))).includes("another cluster"),
    );
    await cluster.wipe(m2);
    for (const member of [m2, m3]) await cluster.launch(member);
    await cluster.voters();
    expect(await get(m3, "key")).toBe("m1");
    await conditionIs(m1, "peers", "verified");
  });

  test("restores of release 0.4.0 form one cluster, also after a crash while they are converted", async () => {
    const fixture = FolderCluster.unpack("scenarios/restored");
    const [m1, m2, m3] = await newMembers();
    for (const { name, dataDir } of [m1, m2]) renameSync(fixture.path(name), dataDir);
    fixture.run(
      "snapshot",
      "restore",
      "snapshot",
      `--data-dir=${m3.dataDir}`,
      "--bump-revision=0",
      restoredUrlFlag,
    );
    // This directory makes the last step fail, which creates the new log.
    const obstacle = join(m1.dataDir, "log", unfinishedName);
    mkdirSync(obstacle);
    await launchAll();
    await waitsWith(m1, `cannot use ${m1.dataDir}`);
    await m1.kill();
    rmSync(obstacle, { recursive: true });
    await cluster.launch(m1);
    await cluster.voters();
    expect(await get(m1, "key")).toBe("released");
    await conditionIs(m1, "stored-state", "verified");
  });

  test("a restored member can be forced to start without its peers", async () => {
    const [m1, m2] = await newMembers();
    restore(m1, older);
    await cluster.launch(m1, { flags: ["--force-new-cluster-on=m1"] });
    await cluster.voters([m1]);
    await until("m1 has its own peer URL", () =>
      m1.server!.log().includes("updated this member's peer URLs"),
    );
    await cluster.launch(m2);
    await cluster.voters();
    expect(await get(m2, "key")).toBe(older);
  });

  test("with --wal-dir and encryption, a member whose data directory was emptied is repaired", async () => {
    const [m1, , m3] = await newMembers();
    const launch = (member: ClusterMember) => cluster.launch(member, { flags: storageOf(member) });
    // Members that are founded without managed mode keep their whole log, from which a start would rebuild the database.
    await Promise.all(cluster.members.map((member) => member.launch({ flags: storageOf(member) })));
    await cluster.voters();
    await cluster.kill();
    await Promise.all(cluster.members.map(launch));
    await until("the cluster is managed", () =>
      cluster.members.some(({ server }) => server!.log().includes('"adopted"')),
    );
    await cluster.voters();
    await put(m1.clientUrl, "key", "a secret value");
    await cluster.wipe(m3);
    await launch(m3);
    await cluster.voters(cluster.members);
    expect(await get(m3, "key")).toBe("a secret value");
    expect(m3.server!.log()).toContain("has no database and no key ring");
    expect(m3.server!.log()).not.toContain("enabling encryption at rest");
  });

  test("with --wal-dir and encryption, the data that a repair has kept can be restored", async () => {
    const [m1, m2, m3] = await newMembers();
    const launch = (member: ClusterMember) => cluster.launch(member, { flags: storageOf(member) });
    for (const member of cluster.members) restore(member, older, ...storageOf(member));
    await Promise.all(cluster.members.map(launch));
    await cluster.voters();
    await m3.stop();
    const database = join(m3.dataDir, "state-1");
    cpSync(database, `${m3.dataDir}-state`, { recursive: true });
    await launch(m3);
    await cluster.voters();
    await put(m3.clientUrl, "key", "only in the log");
    await m3.stop();
    rmSync(database, { recursive: true });
    renameSync(`${m3.dataDir}-state`, database);
    {
      const key = { kind: "file", flag: "", value: keyFile } as const;
      using opened = openStateDatabase(join(database, "state.db"), await keysToRead(m3.dataDir, { key }));
      const state = StateMachine.open(opened);
      const { ID } = state.cluster.members().find(({ name }) => name === "m3")!;
      state.saveFence({ member: hexId(ID), reason: "a planted difference" });
      state.close();
    }
    await launch(m3);
    await cluster.voters();
    await cluster.kill();

    const kept = join(m3.dataDir, "set-aside-1-kept");
    const contents = () => filesUnder(kept).map(({ path }) => [path, Bun.hash(readFileSync(path))]);
    const before = contents();
    for (const member of [m1, m2]) {
      await cluster.wipe(member);
      if (member === m1) expect(() => restore(member, kept)).toThrow("--encryption-key-file");
      restore(member, kept, keyFlag);
    }
    expect(contents()).toEqual(before);
    expect(readdirSync(join(m1.dataDir, "state-1")).filter((name) => !/^state\.db(-|$)/.test(name))).toEqual(
      [],
    );
    await cluster.wipe(m3);
    for (const member of cluster.members) await cluster.launch(member, { flags: [keyFlag] });
    await cluster.voters();
    expect(await get(m3, "key")).toBe("only in the log");
  });
}
