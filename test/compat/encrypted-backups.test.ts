/** Encrypted backups and snapshots with real members, MinIO, etcd and the reference implementation of age. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { existsSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { generateIdentity, readIdentityFile } from "../../src/base/crypto/age/keys";
import { decryptBytes, encryptBytes } from "../../src/base/crypto/age/stream";
import { ageKeygenTool, ageTool } from "../tools/age";
import {
  backupStatus,
  momentBetween,
  put,
  setSchedule,
  untilArchived,
  untilBackedUp,
  untilEachDestination,
  untilPaused,
} from "../tools/backups";
import { startCluster } from "../tools/cluster";
import { ensureEtcd } from "../tools/etcd";
import { startEtcdFrom } from "../tools/etcd-restore";
import { runToEnd } from "../tools/install";
import { manualBlock, manualPath } from "../tools/manual";
import { RestoreClient } from "../tools/restores";
import { type S3Server, startS3 } from "../tools/s3";
import { keelsonCommand, scratchDir, startKeelson } from "../tools/server";

const work = scratchDir("age");
const keyFile = join(work, "key.txt");
const otherFile = join(work, "other.txt");
const other = generateIdentity();
let recipient: string;
let secret: string;
let s3: S3Server;

beforeAll(async () => {
  runToEnd([ageKeygenTool.ensure(), "-o", keyFile]);
  recipient = runToEnd([ageKeygenTool.ensure(), "-y", keyFile]).trim();
  secret = readFileSync(keyFile, "utf8").trim().split("\n").at(-1)!;
  writeFileSync(otherFile, other.text);
  s3 = await startS3();
});
afterAll(() => s3.stop());

const keelson = (...words: readonly string[]) => runToEnd([...keelsonCommand(), ...words]);

function filesIn(folder: string): string[] {
  return [...new Bun.Glob("**/*").scanSync({ cwd: folder, absolute: true })].sort();
}

test("keys and files are interoperable with age in both directions", async () => {
  expect(runToEnd([ageKeygenTool.ensure(), "-y", otherFile]).trim()).toBe(other.recipient);
  const [input, output] = [join(work, "input"), join(work, "output")];
  for (const length of [0, 1, 65_535, 65_536, 65_537, 300 * 65_536]) {
    const plaintext = randomBytes(length);
    writeFileSync(input, await encryptBytes(plaintext, [recipient, other.recipient]));
    writeFileSync(output, "");
    runToEnd([ageTool.ensure(), "-d", "-i", otherFile, "-o", output, input]);
    expect(readFileSync(output).equals(plaintext)).toBe(true);
    runToEnd([ageTool.ensure(), "-r", other.recipient, "-r", recipient, "-o", input, output]);
    expect((await decryptBytes(readFileSync(input), readIdentityFile(keyFile))).equals(plaintext)).toBe(true);
  }
});

test("the bucket and one private key restore a lost cluster to a point in time", async () => {
  const [bucket, folder] = ["s3://backups/encrypted", scratchDir("backups")];
  const cluster = await startCluster({ size: 3, kind: "keelson", flags: s3.flags });
  try {
    // Only the followers have the flags, so the leader must take the recipients from the cluster.
    const leader = await cluster.leader();
    const followers = cluster.members.filter((member) => member !== leader);
    const url = followers[0]!.clientUrl;
    const api = new RestoreClient(url);
    // Large enough for a multipart upload.
    for (let at = 0; at < 9; at++) await put(url, `large/${at}`, randomBytes(500_000).toHex());
    await put(url, "marked/a", "marked in the backup");
    const flags = [
      `--backup-recipient=${recipient}`,
      `--backup-recipient=${other.recipient}`,
      "--backup-schedule=@yearly",
      `--backup-to=${bucket},${folder}`,
      "--backup-log-interval=1s",
    ];
    for (const follower of followers) {
      await follower.stop();
      await follower.start({ flags });
    }
    await untilBackedUp(url);
    await put(url, "marked/b", "marked in the log");
    await untilArchived(url);
    await leader.kill();
    await cluster.leader();
    await put(url, "marked/c", "marked by the next leader");
    const before = await api.values("marked/");
    const moment = await momentBetween();
    await put(url, "marked/a", "marked too late");
    await untilArchived(url);
    for (const destination of (await backupStatus(url)).destinations) {
      expect(destination).toMatchObject({ newest: { verification: "ciphertext-checksum" } });
      expect(destination.notice ?? destination.problem).toBeUndefined();
    }
    await cluster.kill();
    for (const { dataDir } of cluster.members) rmSync(dataDir, { recursive: true });

    const files = filesIn(folder).filter((path) => !path.endsWith(".part"));
    expect(files.filter((path) => readFileSync(path).includes("marked"))).toEqual([]);
    const segments = files.filter((path) => path.includes("/log-"));
    const log = segments.map((path) => Bun.spawnSync([ageTool.ensure(), "-d", "-i", keyFile, path]).stdout);
    expect(Buffer.concat(log.map((file) => gunzipSync(file))).includes("marked in the log")).toBe(true);

    const members = cluster.members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
    for (const { name, dataDir } of cluster.members) {
      const restore = [
        "snapshot",
        "restore",
        bucket,
        `--to-time=${moment}`,
        "--bump-revision=0",
        `--data-dir=${dataDir}`,
        `--name=${name}`,
        `--initial-cluster=${members}`,
        ...s3.flags,
      ];
      if (name === leader.name) {
        expect(() => keelson(...restore)).toThrow("pass the matching private key with --identity");
        expect(existsSync(dataDir)).toBe(false);
      }
      keelson(...restore, `--identity=${keyFile}`);
    }

    await expect(startKeelson({ flags: [`--restore-from=${bucket}`, ...s3.flags] })).rejects.toThrow(
      "--restore-identity-file",
    );
    const single = await startKeelson({
      flags: [
        `--restore-from=${bucket}`,
        `--restore-identity-file=${otherFile}`,
        "--backup-schedule=off",
        ...s3.flags,
      ],
    });
    const newest = await new RestoreClient(single.url).values("marked/").finally(() => single.kill());
    expect(newest).toEqual({ ...before, "marked/a": "marked too late" });

    await Promise.all(cluster.members.map((member) => member.start({ begin: [] })));
    expect(await api.values("marked/")).toEqual(before);
    await untilPaused(url);
    // The restored cluster keeps encrypting, without being told its recipients.
    expect((await setSchedule(url, { when: "@yearly", to: [bucket, folder] })).ok).toBe(true);
    await untilBackedUp(url);
    expect((await backupStatus(url)).destinations[0]).toMatchObject({
      newest: { recipients: [recipient, other.recipient].sort() },
    });
    await cluster.kill();

    const snapshot = join(work, "snapshot.db");
    runToEnd([
      ageTool.ensure(),
      "-d",
      "-i",
      keyFile,
      "-o",
      snapshot,
      files.find((path) => path.endsWith(".db"))!,
    ]);
    const etcd = await startEtcdFrom(snapshot);
    try {
      const { etcdctl } = await ensureEtcd();
      expect(runToEnd([etcdctl, "--endpoints", etcd.url, "get", "marked/a"])).toContain(
        "marked in the backup",
      );
    } finally {
      await etcd.kill();
    }
  } finally {
    await cluster.kill();
  }
});

test("encryption is enabled on an existing series, and commands and REST accept keys", async () => {
  const folder = join(work, "backups");
  const server = await startKeelson();
  const { url } = server;
  const api = new RestoreClient(url);
  const withKey = new RestoreClient(url, { "keelson-identity": secret });
  try {
    await put(url, "greeting", "hello");
    const schedule = { when: "@yearly", to: [folder], logInterval: "1s" };
    await setSchedule(url, schedule);
    await untilBackedUp(url);
    // Names have whole seconds, and the manual picks the newest backup by its name.
    await Bun.sleep(1_000);
    const refused = await setSchedule(url, { ...schedule, recipients: [secret] });
    expect([refused.status, await refused.text()]).toEqual([400, expect.not.stringContaining(secret)]);
    await setSchedule(url, { ...schedule, recipients: [recipient] });
    expect(await (await setSchedule(url, schedule)).json()).toMatchObject({ recipients: [recipient] });
    await untilEachDestination(url, "an encrypted backup", (one) => "unencryptedBackups" in one);
    await put(url, "greeting", "hello again");

    expect(await api.run("/backups/verify")).toMatchObject({
      sound: true,
      verification: "ciphertext-checksum",
    });
    expect(await withKey.run("/backups/verify")).toMatchObject({ sound: true, verification: "restore" });
    await expect(api.ok("POST", "/backups/previews")).rejects.toThrow(/400.*no identity was provided/);
    await withKey.resultOf((await withKey.ok<{ job: string }>("POST", "/backups/previews")).job);
    const { name } = await api.run("/snapshots");
    const download = await (
      await api.send("GET", `/snapshots/${String(name)}/content?recipient=${recipient}`)
    ).blob();
    await expect(api.open(download)).rejects.toThrow(/400.*is encrypted/);
    await expect(withKey.open(download.slice(0, -1))).rejects.toThrow(/400.*is damaged/);
    await withKey.open(download);

    const temporary = scratchDir("temporary");
    const PATH = manualPath();
    const { etcdutl } = await ensureEtcd();
    const tools = { age: ageTool.ensure(), "age-keygen": ageKeygenTool.ensure(), etcdutl };
    for (const [program, path] of Object.entries(tools)) symlinkSync(path, join(PATH, program));
    const env = { PATH, TMPDIR: temporary, ETCDCTL_ENDPOINTS: url };
    const bash = (script: string) => runToEnd(["bash", "-ec", script], { cwd: work, env });
    expect(bash("keelson snapshot list backups")).toContain(`encrypted to ${recipient}: 2`);
    bash(`keelson snapshot verify backups --identity key.txt
      keelson keygen master.key
      keelson snapshot restore backups --identity key.txt --data-dir restored --encryption-key-file master.key`);
    expect(
      bash(`keelson snapshot save backup.db.age --recipient "$(age-keygen -y key.txt)"
      keelson snapshot verify backup.db.age --identity key.txt
      keelson sql backup.db.age --identity key.txt "SELECT key FROM keys"`),
    ).toContain("greeting");
    bash(manualBlock("decrypt with age"));
    bash(`keelson snapshot fetch backups fetched.age --identity key.txt --recipient ${other.recipient}`);
    bash("keelson snapshot status fetched.age -w table --identity <(cat other.txt)");
    expect(() => bash("keelson snapshot verify fetched.age --identity key.txt")).toThrow(
      "is not encrypted to the specified identity",
    );
    writeFileSync(join(work, "short.age"), readFileSync(join(work, "fetched.age")).subarray(0, -1));
    expect(() => bash("keelson snapshot restore short.age --identity other.txt --data-dir none")).toThrow(
      "short.age is damaged",
    );
    expect([existsSync(join(work, "none")), readdirSync(temporary)]).toEqual([false, []]);
  } finally {
    await server.kill();
  }
  expect(
    [...filesIn(server.dataDir), server.logFile].filter((path) => readFileSync(path).includes(secret)),
  ).toEqual([]);
});
