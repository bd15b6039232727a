/** One member is encrypted, changes its keys and is decrypted again, while its files are searched for marked secrets. */
import { afterAll, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { generateIdentity } from "../../src/base/crypto/age/keys";
import { restoreMemberFolder } from "../../src/command/snapshot/restore-member-folder";
import { makeSnapshot } from "../../src/command/snapshot/test-support";
import type { EncryptionStatus } from "../../src/member/encryption/status";
import { etcdFixture } from "../fixtures/etcd/fixtures";
import { RestHarness } from "../rest/harness";
import { untilArchived, untilBackedUp } from "../tools/backups";
import { ensureStrace } from "../tools/install";
import { marksBelow, marksIn } from "../tools/marks";
import { RestoreClient } from "../tools/restores";
import { freePorts, keelsonCommand, scratchDir } from "../tools/server";
import { until } from "../tools/until";

const root = scratchDir("encryption");
const [data, bucket, temporary] = ["data", "bucket", "tmp"].map((name) => join(root, name)) as [
  string,
  string,
  string,
];
const [firstKey, secondKey] = ["first", "second"].map((name) => {
  writeFileSync(join(root, name), `${randomBytes(32).toHex()}\r\n`);
  return join(root, name);
}) as [string, string];
const identity = generateIdentity();
const features = [
  "key",
  "value",
  "large-value",
  "deleted",
  "compacted",
  "leased",
  "lock",
  "idempotency-key",
  "idempotent-result",
  "moment-name",
  "moment-key",
  "moment-value",
  "rollback-key",
  "rollback-value",
  "protected",
  "user",
  "role",
  "permission",
  "restored",
] as const;
const mark = (feature: (typeof features)[number]) => `MARK-${feature}-0123456789`;
/** Password hashes are added when they exist. */
const marks = features.map(mark);

const temporaryBefore = process.env["TMPDIR"];
for (const folder of [bucket, temporary]) mkdirSync(folder);
process.env["TMPDIR"] = temporary;
let store: RestHarness | undefined;
let api: RestoreClient;
afterAll(async () => {
  await store?.stop();
  if (temporaryBefore === undefined) delete process.env["TMPDIR"];
  else process.env["TMPDIR"] = temporaryBefore;
});

async function stop(): Promise<void> {
  await store?.stop();
  store = undefined;
}

async function restart(flags: readonly string[], directory = data): Promise<void> {
  await stop();
  store = await RestHarness.start(["--bcrypt-cost=4", ...flags], directory);
  api = new RestoreClient(store.url, { "keelson-identity": /AGE-SECRET-KEY-\w+/.exec(identity.text)![0] });
}

const status = () => store!.server.member.storage.encryption.status();

async function untilState(state: EncryptionStatus["state"]): Promise<void> {
  await until("the state is reached", () => status().state === state).catch(() =>
    expect(status()).toMatchObject({ state }),
  );
}

/** The audit log is documented as not encrypted. */
function found(directory = data): Record<string, string[]> {
  const all = { ...marksBelow(directory, marks), ...marksBelow(temporary, marks) };
  return Object.fromEntries(Object.entries(all).filter(([name]) => !name.startsWith("audit/")));
}

async function gateway(path: string, body: object): Promise<Record<string, unknown>> {
  const response = await fetch(`${store!.url}/v3/${path}`, { method: "POST", body: JSON.stringify(body) });
  expect([path, response.status]).toEqual([path, 200]);
  return (await response.json()) as Record<string, unknown>;
}

const hashkv = async () => (await gateway("maintenance/hashkv", {}))["hash"];

/** Returns the id of a restore that is not confirmed, and the path of a preview that is still open. */
async function useEveryFeature(
  round: string,
): Promise<{ readonly restore: string; readonly preview: string }> {
  const named = (feature: (typeof features)[number]) => mark(feature) + round;
  await api.put({ [named("restored")]: "1" });
  await api.run("/snapshots");
  const restored = await api.open();
  const { restore } = await api.run(`${restored}/restore`, { withUsers: false });
  await api.send("DELETE", restored);

  await api.put({
    [named("key")]: named("value"),
    [named("deleted")]: "1",
    old: named("compacted").repeat(400),
  });
  for (let at = 0; at < 40; at++)
    await api.put({ [`large/${at}`]: `${named("large-value")} ${at} `.repeat(200) });
  await api.ok("DELETE", `/kv/${named("deleted")}`);
  await api.put({ old: "new", [named("moment-key")]: named("moment-value") });
  const { id: lease } = await api.ok<{ id: string }>("POST", "/leases", { ttl: 600 });
  await api.put({ [`${named("leased")}?lease=${lease}`]: "1" });
  await gateway("lock/lock", { name: btoa(named("lock")), lease: String(BigInt(`0x${lease}`)) });
  await api.put({ once: named("idempotent-result") });
  await repeatable(round).ok("DELETE", "/kv/once?prev");
  await api.ok("PUT", `/moments/${named("moment-name")}`, {});
  await api.ok("DELETE", `/kv/${named("moment-key")}`);
  await api.put({ [named("rollback-key")]: named("rollback-value") });
  await api.ok("POST", "/rollbacks", { key: named("rollback-key"), value: "tried", seconds: 600 });
  expect((await api.send("PUT", `/protected/${named("protected")}`)).status).toBe(204);
  await gateway("auth/user/add", { name: named("user"), password: named("value") });
  marks.push(Buffer.from(store!.server.member.state.auth.user(named("user"))!.password).toString());
  await gateway("auth/role/add", { name: named("role") });
  await gateway("auth/role/grant", {
    name: named("role"),
    perm: { permType: "READ", key: btoa(named("permission")) },
  });
  await api.run("/maintenance/compact");
  await until("compaction has ended", () => !store!.server.member.state.compactionPending);
  const { name } = await api.run("/snapshots");
  const download = await (await api.send("GET", `/snapshots/${name}/content`)).blob();
  return { restore: String(restore), preview: await api.open(download) };
}

const repeatable = (round: string) =>
  new RestoreClient(store!.url, { "idempotency-key": mark("idempotency-key") + round });

async function expectEverythingReadable(round: string): Promise<void> {
  const named = (feature: (typeof features)[number]) => mark(feature) + round;
  expect(await api.values(named("key"))).toEqual({ [named("key")]: named("value") });
  expect(await (await api.send("GET", `/moments/${named("moment-name")}/keys`)).text()).toContain(
    named("moment-value"),
  );
  expect(await (await repeatable(round).send("DELETE", "/kv/once?prev")).text()).toContain(
    named("idempotent-result"),
  );
  expect(await gateway("auth/user/list", {})).toMatchObject({
    users: expect.arrayContaining([named("user")]),
  });
  const { snapshots } = await api.ok<{ snapshots: { name: string }[] }>("GET", "/snapshots");
  for (const { name } of snapshots)
    expect(await api.run(`/snapshots/${name}/verify`)).toMatchObject({ sound: true });
}

function run(...words: string[]) {
  const { stdout, stderr, exitCode } = Bun.spawnSync([...keelsonCommand(), ...words], { env: process.env });
  return { exitCode, text: stdout.toString() + stderr.toString() };
}

test("plaintext markers are on disk without encryption, and gone once encryption has completed", async () => {
  await restart([]);
  const { restore } = await useEveryFeature("a");
  expect(status()).toMatchObject({ state: "off", progress: 1 });
  expect(new Set(Object.values(found()).flat())).toEqual(new Set(marks));
  const hash = await hashkv();

  await restart([`--encryption-key-file=${firstKey}`]);
  // The few rows may be converted before the member serves.
  expect(status().state).toBe("encrypting");
  await until("only the restore is left", () => status().pending.join() === "previous-state");
  expect(Object.keys(found())).toEqual([`restores/${restore}.before/state.db`]);
  await api.ok("POST", `/restores/${restore}/confirm`);
  await untilState("encrypted");
  expect(found()).toEqual({});
  expect(await hashkv()).toBe(hash);
  await expectEverythingReadable("a");
});

test("with encryption on, no feature writes plaintext to the directory, temporary files or backups", async () => {
  const backups = ["--backup-schedule=@yearly", `--backup-to=${bucket}`, "--backup-log-interval=1s"];
  await restart([
    `--encryption-key-file=${firstKey}`,
    ...backups,
    `--backup-recipient=${identity.recipient}`,
  ]);
  const seen: Record<string, string[]> = {};
  const search = () => Object.assign(seen, marksBelow(join(data, "previews"), marks));
  const { restore, preview } = await useEveryFeature("b");
  expect(found()).toEqual({});
  await api.send("DELETE", preview);
  // A verification removes its files when it ends.
  const timer = setInterval(search, 20);
  try {
    await api.run("/backups");
    await untilBackedUp(store!.url);
    await api.put({ archived: mark("value") });
    await untilArchived(store!.url);
    expect(await api.run("/backups/verify")).toMatchObject({ sound: true, verification: "restore" });
    const { id, job } = await api.ok<{ id: string; job: string }>("POST", "/backups/previews");
    await api.resultOf(job);
    expect(await (await api.send("GET", `/previews/${id}/value?key=archived`)).text()).toBe(mark("value"));
    const older = await api.open(Bun.file(await makeSnapshot(scratchDir("older"))));
    expect(await (await api.send("GET", `${older}/value?key=k`)).text()).toBe("v");
    expect({ ...found(), ...seen, ...marksBelow(bucket, marks) }).toEqual({});
    expect(readdirSync(bucket, { recursive: true }).length).toBeGreaterThan(3);
    for (const path of [`/previews/${id}`, older]) await api.send("DELETE", path);
    await api.ok("POST", `/restores/${restore}/confirm`);
  } finally {
    clearInterval(timer);
  }
  await untilState("encrypted");
});

test("a missing or wrong key, or a missing key ring, is refused before anything changes, also in managed mode", async () => {
  const { masterKeyId, dataKey } = status();
  await stop();
  const copy = join(root, "copy");
  cpSync(data, copy, { recursive: true });
  const contents = () =>
    Object.fromEntries(
      readdirSync(copy, { recursive: true, withFileTypes: true })
        .filter((entry) => entry.isFile() && entry.name !== "lock")
        .map(({ parentPath, name }) => [
          join(parentPath, name),
          Bun.hash(readFileSync(join(parentPath, name))),
        ]),
    );
  const before = contents();
  const url = `http://127.0.0.1:${(await freePorts(1))[0]}`;
  const managed = [
    "--name=default",
    ...["peers", "listen-peer-urls", "initial-advertise-peer-urls"].map((flag) => `--${flag}=${url}`),
  ];
  for (const mode of [[], managed]) {
    await expect(RestHarness.start(mode, copy)).rejects.toThrow(
      `master key ${masterKeyId}, but no key was specified`,
    );
    await expect(RestHarness.start([...mode, `--encryption-key-file=${secondKey}`], copy)).rejects.toThrow(
      `master key ${masterKeyId}, but --encryption-key-file ${secondKey} provides key`,
    );
  }
  expect(contents()).toEqual(before);
  rmSync(join(copy, "keyring.json"));
  for (const flags of [[], [`--encryption-key-file=${firstKey}`], managed])
    await expect(RestHarness.start(flags, copy)).rejects.toThrow(
      `data key ${dataKey!.fingerprint}, which is not available`,
    );
  expect(readdirSync(copy).filter((name) => /keyring|set-aside|damage/.test(name))).toEqual([]);
});

test("offline commands read the directory and its snapshots with the key, and restore into an encrypted one", async () => {
  const key = `--encryption-key-file=${firstKey}`;
  const query = `SELECT value FROM keys WHERE key = '${mark("key")}b'`;
  expect(run("sql", data, query).text).toContain("but no key was specified");
  expect(run("sql", data, query, key).text).toContain(mark("value"));
  expect(run("doctor", data, key, "-w", "json").text).toContain("all checksums match");
  const newest = readdirSync(join(data, "snapshots"))
    .filter((name) => name.endsWith(".snapshot"))
    .sort()
    .at(-1)!;
  const restored = join(root, "restored");
  expect(
    run("snapshot", "restore", join(data, "snapshots", newest), `--data-dir=${restored}`, key),
  ).toMatchObject({ exitCode: 0 });
  expect(found(restored)).toEqual({});
  await restart([key], restored);
  expect(await api.values(mark("key"))).toMatchObject({ [`${mark("key")}b`]: `${mark("value")}b` });
});

/** The marks among all bytes that a command writes, which includes files that it has removed or never named. */
function writtenBy(...words: string[]): { readonly marks: string[]; readonly errors: string } {
  const trace = join(root, "trace");
  const options = [
    "-fqq",
    "--seccomp-bpf",
    "-s100000000",
    "--trace=write,pwrite64,writev,pwritev",
    `-o${trace}`,
  ];
  const { stderr, exitCode } = Bun.spawnSync([ensureStrace(), ...options, ...keelsonCommand(), ...words]);
  expect([exitCode, stderr.toString()]).toEqual([0, expect.any(String)]);
  return { marks: marksIn(readFileSync(trace), marks), errors: stderr.toString() };
}

test("commands that read encrypted backups write no unencrypted copy, and warn if the result is unencrypted", () => {
  const [file, identityFile] = [join(root, "fetched.age"), join(root, "identity")];
  writeFileSync(identityFile, identity.text);
  const written = (...words: string[]) => writtenBy(...words, `--identity=${identityFile}`);
  const nothing = { marks: [], errors: "" };
  expect(written("snapshot", "fetch", bucket, file, `--recipient=${identity.recipient}`)).toEqual(nothing);
  expect(written("sql", file, "SELECT count(*) FROM keys")).toEqual(nothing);
  for (const source of [file, bucket]) {
    const restore = (...flags: string[]) =>
      written("snapshot", "restore", source, `--data-dir=${mkdtempSync(join(root, "restored-"))}`, ...flags);
    expect(written("snapshot", "verify", source)).toEqual(nothing);
    expect(restore(`--encryption-key-file=${firstKey}`)).toEqual({
      marks: [],
      errors: expect.stringMatching(/^[^\n]*warning: access that was removed[^\n]*\n$/),
    });
    if (source === file)
      expect(restore()).toEqual({
        marks: expect.arrayContaining([mark("key")]),
        errors: expect.stringMatching(/warning: .* is encrypted, but .* is not.*--encryption-key-file/),
      });
  }
});

test("the backups of an encrypted data directory are not restored into an unencrypted one", () => {
  const [directory, identityFile] = [join(root, "refused"), join(root, "identity")];
  const urls = ["--listen-client-urls=http://127.0.0.1:0", "--listen-peer-urls=http://127.0.0.1:0"];
  for (const words of [
    ["snapshot", "restore", bucket, `--identity=${identityFile}`],
    [`--restore-from=${bucket}`, `--restore-identity-file=${identityFile}`, ...urls],
  ]) {
    const { stderr } = Bun.spawnSync([...keelsonCommand(), ...words, `--data-dir=${directory}`], {
      timeout: 20_000,
    });
    expect(stderr.toString()).toContain("the new one would not be encrypted; set --encryption-key-file");
  }
  expect(found(directory)).toEqual({});
});

test("a new member that restores from the backups is encrypted from the start", async () => {
  const [restored, identityFile] = [join(root, "from-backups"), join(root, "identity")];
  const restore = [`--restore-from=${bucket}`, `--restore-identity-file=${identityFile}`];
  await restart([`--encryption-key-file=${secondKey}`, ...restore, "--backup-schedule=off"], restored);
  expect(found(restored)).toEqual({});
  expect(await api.values("archived")).toEqual({ archived: mark("value") });
});

test("the data of an etcd is encrypted as it is taken over, and only etcd's own files stay readable", async () => {
  const { data: directory, expected } = etcdFixture("3.6.16/plain");
  const stored = expected.kvs as readonly { readonly key: string }[];
  const keys = stored.map(({ key }) => atob(key)).filter((key) => /^[ -~]{12,}$/.test(key));
  await restart([`--encryption-key-file=${firstKey}`], directory);
  const readable = Object.keys(marksBelow(directory, keys));
  expect(readable).not.toEqual([]);
  expect(readable.filter((name) => !name.startsWith("member.etcd-"))).toEqual([]);
  expect((await api.send("GET", `/kv/${encodeURIComponent(keys[0]!)}`)).status).toBe(200);
});

test("a restored member folder that replaces unencrypted data is encrypted as it is taken over", async () => {
  const [directory, restored, file] = [join(root, "replaced"), join(root, "folder"), join(root, "plain.db")];
  await restart([], directory);
  await stop();
  run("snapshot", "fetch", bucket, file, `--identity=${join(root, "identity")}`);
  const initialCluster = [{ name: "default", peerUrls: ["http://localhost:2380"] }];
  const cluster = { name: "default", initialCluster, clusterToken: undefined };
  await restoreMemberFolder(
    { ...cluster, file, dataDirectory: restored, bumpRevision: 0, markCompacted: false },
    () => {},
  );
  rmSync(join(directory, "member"), { force: true });
  renameSync(join(restored, "member"), join(directory, "member"));
  await restart([`--encryption-key-file=${firstKey}`], directory);
  expect(await api.values("archived")).toEqual({ archived: mark("value") });
  // The epoch counts how often the rows have changed their form.
  expect([store!.server.member.state.journal.sealer.epoch, status().masterKeyId]).toEqual([
    0,
    expect.any(String),
  ]);
  expect(Object.keys(found(directory)).filter((name) => !name.startsWith("member.etcd-"))).toEqual([]);
});

test("a new master key only rewraps, and a new data key replaces the old one everywhere", async () => {
  await restart([`--encryption-key-file=${firstKey}`]);
  const before = status();
  await restart([`--encryption-key-file=${secondKey}`, `--encryption-old-key-file=${firstKey}`]);
  expect(status()).toMatchObject({
    state: "encrypted",
    dataKey: { fingerprint: before.dataKey!.fingerprint },
  });
  expect(status().masterKeyId).not.toBe(before.masterKeyId);
  await restart([`--encryption-key-file=${secondKey}`, "--encryption-rotation-period=1s"]);
  expect(status()).toMatchObject({ state: "encrypting" });
  expect(status().dataKey!.fingerprint).not.toBe(before.dataKey!.fingerprint);
  await restart([`--encryption-key-file=${secondKey}`]);
  await untilState("encrypted");
  await until("the staged file of the restore and its key are gone", () => status().dataKeyCount === 1);
  await expectEverythingReadable("b");
});

test("with only the old key, the member decrypts everything and then needs no key", async () => {
  const hash = await hashkv();
  await restart([`--encryption-old-key-file=${secondKey}`]);
  expect(status()).toMatchObject({ state: "decrypting", masterKeyId: expect.any(String) });
  await untilState("off");
  expect([status().masterKeyId, existsSync(join(data, "keyring.json"))]).toEqual([undefined, false]);
  await restart([]);
  expect(await hashkv()).toBe(hash);
  await expectEverythingReadable("b");
});
