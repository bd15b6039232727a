/** No recovery uses a revision again, so a watcher that resumes after one is told to read its keys again. */
import { afterEach, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { SmallDisk } from "../faults/disks";
import { untilMembersAgree } from "../tools/agreement";
import { Cluster, type ClusterMember, listed, startCluster } from "../tools/cluster";
import { runToEnd } from "../tools/install";
import { startManagedCluster } from "../tools/managed-cluster";
import { ensureReleased, releasedLevel } from "../tools/released";
import { keelsonCommand, scratchDir } from "../tools/server";
import { untilAnswered } from "../tools/until";

type Three = [ClusterMember, ClusterMember, ClusterMember];

let cluster: Cluster;
afterEach(() => cluster.kill());

const keelson = (...words: string[]): string => runToEnd([...keelsonCommand(), ...words]);
const ask = (member: ClusterMember, ...words: string[]): string =>
  keelson(...words, `--endpoints=${member.clientUrl}`);
const restore = (source: string, dataDir: string, ...flags: string[]): { revision: number } =>
  JSON.parse(keelson("snapshot", "restore", source, `--data-dir=${dataDir}`, "-w", "json", ...flags));

const call = ({ clientUrl }: ClusterMember, path: string, body: object): Promise<Response> =>
  fetch(`${clientUrl}/v3/${path}`, { method: "POST", body: JSON.stringify(body) });

/** Returns the revision of the write. */
async function put(member: ClusterMember, value: string): Promise<number> {
  const response = await call(member, "kv/put", { key: btoa("key"), value: btoa(value) });
  return Number(((await response.json()) as { header: { revision: string } }).header.revision);
}

/** Returns the value, or the error message. */
async function get(member: ClusterMember, revision = 0): Promise<string> {
  const response = await call(member, "kv/range", { key: btoa("key"), revision });
  const { kvs, message } = (await response.json()) as { kvs?: { value: string }[]; message: string };
  return kvs === undefined ? message : atob(kvs[0]!.value);
}

/** Resumes a watch after the revision `seen`, and returns what it gets first. */
async function resume(member: ClusterMember, seen: number): Promise<"compacted" | "events"> {
  // With these writes, a store that uses revisions again has an event for the watcher.
  for (let count = 0; count < 5; count++) await put(member, "new");
  const response = await call(member, "watch", {
    create_request: { key: btoa("key"), start_revision: seen + 1 },
  });
  let text = "";
  for await (const piece of response.body!) {
    text += Buffer.from(piece).toString();
    if (text.includes('"compact_revision"')) return "compacted";
    if (text.includes('"events"')) return "events";
  }
  throw new Error(`the watch ended with ${text}`);
}

/** Starts one member, and leaves it running at revision 4. `keep` saves it at revision 3, with the value "kept". */
async function loseWrite(
  keep: (member: ClusterMember) => unknown,
  flags: readonly string[] = [],
): Promise<{ member: ClusterMember; seen: number }> {
  cluster = await startCluster({ size: 1, kind: "keelson", flags });
  const member = cluster.members[0]!;
  for (const value of ["first", "kept"]) await put(member, value);
  await keep(member);
  return { member, seen: await put(member, "lost") };
}

async function wipe(member: ClusterMember): Promise<void> {
  await member.kill();
  rmSync(member.dataDir, { recursive: true });
}

async function copyTo(folder: string, member: ClusterMember): Promise<void> {
  await member.stop();
  cpSync(member.dataDir, folder, { recursive: true });
  await member.start();
}

const storedNames = (member: ClusterMember): string[] => [
  ...new Set(ask(member, "snapshot", "list").match(/[0-9a-f]{16}-\d{8}T\d{6}Z-r\d+/g)),
];

test("a forced recovery cancels a resumed watch, stores the history, and takes effect once", async () => {
  const managed = (cluster = await startManagedCluster({ size: 3 }));
  const [m1, m2, m3] = managed.members as Three;
  for (const value of ["first", "kept"]) await put(m1, value);
  await m1.stop();
  const seen = await put(m2, "lost");
  await m2.kill();
  await managed.wipe(m3);
  const flags = ["--force-new-cluster-on=m1"];
  for (const member of [m1, m3]) await managed.launch(member, { flags });
  await managed.voters([m1, m3]);
  // This member returns with the lost write.
  await managed.launch(m2);
  await managed.voters();
  for (const member of [m1, m2, m3]) expect(await get(member)).toBe("kept");
  for (const member of [m1, m2, m3]) expect(await resume(member, seen)).toBe("compacted");

  const last = await put(m1, "last");
  await m1.stop();
  await managed.launch(m1, { flags });
  await managed.voters();
  expect(await put(m1, "next")).toBe(last + 1);

  const [name, ...others] = storedNames(m2);
  expect([name, others]).toEqual([expect.stringMatching(/-r3$/), []]);
  const [file, old] = [join(scratchDir("history"), "history.db"), await managed.newMember()];
  ask(m2, "snapshot", "download", name!, file);
  expect(restore(file, old.dataDir, "--bump-revision=0").revision).toBe(3);
  await old.start({ begin: [] });
  expect([await get(old, 2), await get(old)]).toEqual(["first", "kept"]);
});

test("a member of the last release joins a forced member, and gets its revision", async () => {
  const executable = ensureReleased();
  cluster = await startCluster({ size: 2, kind: "keelson", executable });
  const forced = cluster.members[0]!;
  const seen = await put(forced, "kept");
  await cluster.kill();
  const begin = ["--force-new-cluster", `--hold-feature-level=${releasedLevel}`];
  await forced.start({ begin, executable: process.env["KEELSON_BINARY"] ?? "" });
  const joiner = await cluster.newMember();
  await joiner.start({ begin: ["--name", joiner.name, "--join", forced.clientUrl] });
  await untilAnswered("it votes", async () => (await listed(joiner)).every(({ learner }) => !learner));
  expect([await get(joiner), await resume(joiner, seen)]).toEqual(["kept", "compacted"]);
  await untilMembersAgree(
    () => fetch(`${forced.clientUrl}/api/v1/overview`),
    () => [forced, joiner].map(({ server }) => server!.log()),
  );
});

test("the history that a forced recovery stores of encrypted data is encrypted", async () => {
  const keyFile = join(scratchDir("key"), "master.key");
  writeFileSync(keyFile, randomBytes(32).toString("base64"), { mode: 0o600 });
  const { member } = await loseWrite(() => {}, [`--encryption-key-file=${keyFile}`, "--compression=false"]);
  await put(member, "a secret value");
  await member.kill();
  await member.start({ begin: ["--force-new-cluster"] });
  const [name] = storedNames(member);
  const folder = join(member.dataDir, "snapshots");
  expect(readFileSync(join(folder, `${name}.snapshot`)).includes("a secret value")).toBe(false);
  expect(readdirSync(folder)).toHaveLength(2);
  await put(member, "newer");
  ask(member, "restore", `--snapshot=${name}`, "--yes");
  expect(await get(member)).toBe("a secret value");
});

test("on a full disk, a forced recovery raises the revision without storing the history", async () => {
  const disk = SmallDisk.mount(join(scratchDir("full"), "disk"), 200);
  try {
    cluster = new Cluster({ size: 1, kind: "keelson" });
    const member = await cluster.newMember();
    const begin = [`--data-dir=${join(disk.path, "data")}`];
    await member.start({ begin });
    const seen = await put(member, "kept");
    await member.kill();
    disk.fill(0);
    const server = await member.launch({ begin, flags: ["--force-new-cluster"] });
    await server.ready(30_000, "serving");
    expect(server.log()).toContain("continues without a snapshot of the history");
    disk.free();
    await server.ready(30_000);
    expect([await get(member), await resume(member, seen), storedNames(member)]).toEqual([
      "kept",
      "compacted",
      [],
    ]);
  } finally {
    await cluster.kill();
    disk.unmount();
  }
});

test("under the name etcd, a forced recovery keeps the revision and the history", async () => {
  const { member, seen } = await loseWrite(() => {});
  await member.kill();
  await member.start({
    begin: ["--force-new-cluster"],
    wrapper: ["bash", "-c", 'exec -a etcd "$@"', "bash"],
  });
  expect([await get(member, 2), await put(member, "next"), storedNames(member)]).toEqual([
    "first",
    seen + 1,
    [],
  ]);
});

test("a standby keeps its source's revisions in a forced recovery", async () => {
  const { member: source, seen } = await loseWrite(() => {});
  const standby = await cluster.newMember();
  const begin = ["--name=standby", `--standby-of=${source.clientUrl}`];
  await standby.launch({ begin });
  await untilAnswered("the standby is in sync", async () => (await get(standby, seen)) === "lost");
  await standby.kill();
  await standby.launch({ begin, flags: ["--force-new-cluster"] });
  const next = await put(source, "next");
  await untilAnswered("the standby follows", async () => (await get(standby, next)) === "next");
  expect(await get(standby, seen)).toBe("lost");
});

test("backups continue after a forced recovery, and every later restore starts above it", async () => {
  const folder = join(scratchDir("backups"), "backups");
  mkdirSync(folder);
  const schedule = ["--backup-schedule=1h", `--backup-to=${folder}`, "--backup-log-interval=1s"];
  const { member } = await loseWrite((one) => ask(one, "backup", "now"), schedule);
  const before = readdirSync(folder).find((name) => name.endsWith(".db"));
  // Three raises take the revision beyond the default of a restore from the first backup.
  for (const begin of [["--force-new-cluster"], [], ["--force-new-cluster"], [], ["--force-new-cluster"]]) {
    await member.kill();
    await member.start({ begin });
    ask(member, "backup", "now");
  }
  const seen = await put(member, "archived");
  expect(seen).toBeGreaterThan(1e9);
  await untilAnswered("the write is archived", async () =>
    keelson("snapshot", "list", folder, "-w", "json").includes(`"untilRevision":"${seen}"`),
  );
  await wipe(member);
  expect(restore(folder, `${member.dataDir}-offline`, `--backup=${before}`).revision).toBeGreaterThan(seen);
  await member.start({ flags: [`--restore-from=${folder}`] });
  expect([await get(member), await resume(member, seen)]).toEqual(["archived", "compacted"]);
});

test.each(["file", "copied directory"])("snapshot restore of a %s cancels a resumed watch", async (kind) => {
  const source = join(scratchDir("source"), "source");
  const { member, seen } = await loseWrite((one) =>
    kind === "file" ? ask(one, "snapshot", "save", source) : copyTo(source, one),
  );
  await wipe(member);
  const restored = (cluster = new Cluster({ size: 2, kind: "keelson" }));
  const members = [await restored.newMember(), await restored.newMember()];
  const founders = `--initial-cluster=${members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join()}`;
  const revisions = members.map(
    ({ name, dataDir }) => restore(source, dataDir, `--name=${name}`, founders).revision,
  );
  await Promise.all(members.map((one) => one.start({ begin: [] })));
  expect([await get(members[0]!), await resume(members[1]!, seen)]).toEqual(["kept", "compacted"]);
  expect(revisions).toEqual([1_000_000_003, 1_000_000_003]);
});

test.each([
  [["--bump-revision=0"], 4, "first"],
  [["--mark-compacted=false"], 1_000_000_004, "first"],
  [["--bump-revision=50"], 54, "etcdserver: mvcc: required revision has been compacted"],
])("snapshot restore %p continues at revision %d", async (flags, next, old) => {
  const file = join(scratchDir("source"), "snapshot.db");
  const { member } = await loseWrite((one) => ask(one, "snapshot", "save", file));
  await wipe(member);
  restore(file, member.dataDir, ...flags);
  await member.start({ begin: [] });
  expect([await put(member, "next"), await get(member, 2)]).toEqual([next, old]);
});

test.each(["keelson restore --file", "POST /restores", "keelson restore --from"])(
  "%s into a new cluster starts above the revisions of the lost one",
  async (way) => {
    const folder = scratchDir("source");
    const file = join(scratchDir("source"), "snapshot.db");
    const { member } = await loseWrite((one) => {
      ask(one, "snapshot", "save", file);
      if (!way.endsWith("--from")) return;
      ask(one, "backup", "schedule", "set", "--when=daily", `--to=${folder}`);
      ask(one, "backup", "now");
    });
    // More writes than the gap that every restore leaves.
    let seen = 0;
    for (let round = 0; round < 11; round++)
      seen = Math.max(...(await Promise.all(Array.from({ length: 100 }, () => put(member, "lost")))));
    await wipe(member);
    await member.start();
    if (way.endsWith("--file")) ask(member, "restore", `--file=${file}`, "--yes");
    else if (way.endsWith("--from")) {
      const backup = readdirSync(folder).find((name) => name.endsWith(".db"))!;
      ask(member, "restore", `--from=${folder}`, `--backup=${backup.slice(0, -3)}`, "--yes");
    } else await fetch(`${member.clientUrl}/api/v1/restores`, { method: "POST", body: Bun.file(file) });
    expect(await get(member)).toBe("kept");
    expect(await put(member, "new")).toBeGreaterThan(seen);
    expect(await resume(member, seen)).toBe("compacted");
  },
);
