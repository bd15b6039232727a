/** Scheduled backups with real members and a real S3 server. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { Destinations } from "../../src/backup/destinations";
import { BucketStore } from "../../src/destination/bucket-store";
import { probe, readWhole } from "../../src/destination/checked";
import type { S3Access } from "../../src/destination/s3-access";
import {
  backupStatus,
  momentBetween,
  put,
  setSchedule,
  untilArchived,
  untilBackedUp,
  untilPaused,
  untilEachDestination,
} from "../tools/backups";
import { startCluster } from "../tools/cluster";
import { ensureEtcd } from "../tools/etcd";
import { runToEnd } from "../tools/install";
import { manualBlock, manualPath } from "../tools/manual";
import { type S3Server, startS3 } from "../tools/s3";
import { freePorts, keelsonCommand, keelsonFlags, scratchDir, Server, startKeelson } from "../tools/server";
import { Terminal } from "../tools/terminal";
import { until } from "../tools/until";

let s3: S3Server;
beforeAll(async () => {
  s3 = await startS3();
});
afterAll(() => s3.stop());

function spawnSnapshot(...words: readonly string[]) {
  return Bun.spawn([...keelsonCommand(), "snapshot", ...words, "-w", "json"], { stderr: "pipe" });
}

async function snapshot(...words: readonly string[]): Promise<Record<string, unknown>> {
  const child = spawnSnapshot(...words);
  // Restoring users prints this warning, which `ended-access/` checks.
  const errors = (await child.stderr.text()).replace(/^.*warning: access that was removed.*\n/, "");
  expect([errors, await child.exited]).toEqual(["", 0]);
  return (await child.stdout.json()) as Record<string, unknown>;
}

function filesIn(folder: string): string[] {
  return [...new Bun.Glob("**/*").scanSync({ cwd: folder, absolute: true })].sort();
}

describe("three members that are killed and wiped", () => {
  const bucket = "s3://backups/three";
  const folder = scratchDir("backups");
  /** The folder as the lost cluster has left it. */
  const lost = scratchDir("lost");

  test("are restored from the bucket to a point in time, across a leader change", async () => {
    const flags = [
      "--backup-schedule=@yearly",
      `--backup-to=${bucket},${folder}`,
      "--backup-log-interval=1s",
      "--bcrypt-cost=4",
      ...s3.flags,
    ];
    const cluster = await startCluster({ size: 3, kind: "keelson", flags });
    try {
      const first = await cluster.leader();
      const survivor = cluster.members.find((member) => member !== first)!;
      const url = survivor.clientUrl;
      const etcdctl = await cluster.etcdctl([survivor]);
      await untilBackedUp(url);
      const lease = (await etcdctl.ok(["lease", "grant", "3600"])).split(" ")[1]!;
      await etcdctl.ok(["put", "leased", "1", "--lease", lease]);
      await etcdctl.ok(["user", "add", "root:password"]);
      await etcdctl.ok(["auth", "enable"]);
      const login = await fetch(`${url}/v3/auth/authenticate`, {
        method: "POST",
        body: '{"name":"root","password":"password"}',
      });
      const { token } = (await login.json()) as { token: string };
      await etcdctl.ok(["auth", "disable", "--user", "root:password"]);
      await untilArchived(url);
      for (let at = 0; at < 20; at++) await put(url, `key/${at % 7}`, `first leader ${at}`);
      await first.kill();
      await cluster.leader();
      await etcdctl.ok(["compact", "10", "--physical"]);
      await put(url, "key/1", "second leader");
      const everything = async () => ({
        keys: await etcdctl.ok(["get", "", "--prefix"]),
        leases: await etcdctl.ok(["lease", "list"]),
        users: await etcdctl.ok(["user", "list"]),
        hash: (await etcdctl.ok(["endpoint", "hashkv"])).split(", ")[1]!.trim(),
      });
      const before = await everything();
      const moment = await momentBetween();
      await etcdctl.ok(["lease", "revoke", lease]);
      await etcdctl.ok(["del", "", "--prefix"]);
      await untilArchived(url);
      await cluster.kill();

      const secrets = [s3.access.accessKeyId, s3.access.secretAccessKey];
      const holds = (words: readonly string[]) => (path: string) => {
        const bytes = path.endsWith(".gz") ? gunzipSync(readFileSync(path)) : readFileSync(path);
        return words.some((word) => bytes.includes(word));
      };
      const ofMembers = cluster.members.flatMap(({ dataDir, logFile }) => [...filesIn(dataDir), logFile]);
      expect(ofMembers.filter(holds(secrets))).toEqual([]);
      expect(filesIn(folder).filter(holds([...secrets, token.split(".")[0]!]))).toEqual([]);
      expect(await snapshot("list", bucket, ...s3.flags)).toMatchObject({
        backups: [{ revision: "1" }],
        spans: [{ fromRevision: "1", untilRevision: "25" }],
      });

      const file = join(scratchDir("fetched"), "moment.db");
      await snapshot("fetch", folder, file, "--to-revision", "23");
      expect(runToEnd([(await ensureEtcd()).etcdutl, "snapshot", "status", file])).toMatch(/^\w+, 23, 8, /);

      const members = cluster.members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
      await Promise.all(
        cluster.members.map(({ name, dataDir }) => {
          rmSync(dataDir, { recursive: true });
          return snapshot(
            "restore",
            bucket,
            `--to-time=${moment}`,
            "--bump-revision=0",
            `--data-dir=${dataDir}`,
            `--name=${name}`,
            `--initial-cluster=${members}`,
            ...s3.flags,
          );
        }),
      );
      cpSync(folder, lost, { recursive: true });
      await Promise.all(cluster.members.map((member) => member.start({ begin: [] })));
      expect(await everything()).toEqual(before);

      // The restored cluster goes on in a series of its own, and loses its leader twice.
      await untilPaused(url);
      expect((await setSchedule(url, { when: "1h", to: [bucket] })).status).toBe(200);
      await untilBackedUp(url);
      const periodMs = 2_000;
      expect((await setSchedule(url, { when: "2s", to: [bucket], keep: "100" })).status).toBe(200);
      const destinations = new Destinations(s3.settings);
      const runs = async () => (await destinations.list(bucket)).backups.toReversed();
      for (const end of ["stop", "kill"] as const) {
        const leader = await cluster.leader();
        const { length } = await runs();
        await Bun.sleep(periodMs - (Date.now() % periodMs) + 20);
        await leader[end]();
        if (end === "stop") await leader.start({ begin: [] });
        await until("another run", async () => (await Bun.sleep(100), (await runs()).length > length));
      }
      const [old, ...own] = await runs();
      expect(own.map(({ series }) => series)).not.toContain(old!.series);
      expect(own.slice(1).map(({ dueAtMs }) => dueAtMs)).toEqual(
        own.slice(0, -1).map(({ takenAtMs }) => takenAtMs - (takenAtMs % periodMs) + periodMs),
      );
      // The restart with the old flags has not undone the change.
      expect((await backupStatus(cluster.running[0]!.clientUrl)).schedule?.when).toBe("2s");
    } finally {
      await cluster.kill();
    }
  });

  test("a rejected restore prints a one-line reason and leaves no files, and a second run succeeds", async () => {
    const dataDir = join(scratchDir("refused"), "data");
    const refused = async (text: string, code: number, ...words: readonly string[]) => {
      const child = spawnSnapshot("restore", ...words, "--data-dir", dataDir);
      expect((await child.stderr.text()).split("\n")).toEqual([expect.stringContaining(text), ""]);
      expect([await child.exited, existsSync(dataDir)]).toEqual([code, false]);
    };
    await refused("several clusters; choose one with --series", 1, bucket, ...s3.flags);
    await refused("the bucket does not exist", 1, "s3://missing", ...s3.flags);
    await refused(
      "it is after the end of the archived log, which extends from revision 1",
      1,
      lost,
      "--to-revision=26",
    );
    await refused("is not a time", 2, lost, "--to-time=2030-02-30T03:04:05");
    for (const [ending, text, damage] of [
      [".db", "is truncated", (bytes: Buffer) => bytes.subarray(0, -1)],
      [".db", "is corrupt", (bytes: Buffer) => Buffer.from(bytes).fill(7, 5_000, 5_001)],
      [".gz", "is truncated or corrupt", (bytes: Buffer) => bytes.subarray(0, -1)],
      [".json", "newer Keelson", (bytes: Buffer) => String(bytes).replace('"format": 1', '"format": 3')],
    ] as const) {
      const path = filesIn(lost).find((file) => file.endsWith(ending))!;
      const sound = readFileSync(path);
      writeFileSync(path, damage(sound));
      await refused(text, 1, lost);
      writeFileSync(path, sound);
    }

    // A pipe in place of a segment holds the restore up until it is killed.
    const segment = filesIn(lost).findLast((file) => file.endsWith(".gz"))!;
    const sound = readFileSync(segment);
    rmSync(segment);
    runToEnd(["mkfifo", segment]);
    const interrupted = spawnSnapshot("restore", lost, "--data-dir", dataDir);
    await until(
      "the restore has begun",
      () => existsSync(dataDir) && readdirSync(dataDir, { recursive: true }).length > 3,
    );
    interrupted.kill("SIGKILL");
    await interrupted.exited;
    rmSync(segment);
    writeFileSync(segment, sound);
    expect(await snapshot("restore", lost, "--data-dir", dataDir)).toMatchObject({
      revision: 1_000_000_025,
      keys: 0,
      users: 1,
    });
  });
});

describe("a bucket", () => {
  const place = { kind: "bucket", text: "s3://backups/store", bucket: "backups", prefix: "store/" } as const;
  const storeWith = (access: Partial<S3Access>, silenceMs?: number) =>
    new BucketStore(place, () => ({ ...s3.access, ...access }), silenceMs);

  test("stores a multipart upload atomically", async () => {
    const store = storeWith({});
    const chunks = Array.from({ length: 18 }, () => randomBytes(1024 ** 2));
    await store.write("whole", chunks);
    expect((await readWhole(store, "whole", Infinity)).equals(Buffer.concat(chunks))).toBe(true);
    function* broken(count: number) {
      yield* chunks.slice(0, count);
      throw new Error("the source broke");
    }
    for (const count of [1, 18])
      expect(await store.write("half", broken(count)).catch(String)).toContain("the source broke");
    expect(await store.list("")).toEqual(["whole"]);
    await expect(readWhole(store, "half", 1)).rejects.toMatchObject({ kind: "missing" });
  });

  test("reports credential and server errors", async () => {
    await expect(probe(storeWith({ accessKeyId: "other" }))).rejects.toThrow(
      "does not recognize the access key",
    );
    await expect(probe(storeWith({ secretAccessKey: "other" }))).rejects.toThrow("rejected the secret key");
    const silent = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data() {} } });
    const endpoint = `http://127.0.0.1:${silent.port}`;
    await expect(probe(storeWith({ endpoint }, 20))).rejects.toThrow("did not respond within 20ms");
    await expect(storeWith({ endpoint }, 20).write("a", [Buffer.from("a")])).rejects.toThrow(
      "did not respond",
    );
    silent.stop(true);
    await expect(probe(storeWith({ endpoint }))).rejects.toThrow("is unreachable");
  });
});

test("wrong credentials raise the alarm, which clears without a restart once the file is fixed", async () => {
  const file = join(scratchDir("credentials"), "s3");
  writeFileSync(file, `AWS_ACCESS_KEY_ID=${s3.access.accessKeyId}\nAWS_SECRET_ACCESS_KEY=not-the-secret\n`);
  const server = await startKeelson({
    flags: [
      "--backup-schedule=1h",
      "--backup-to=s3://backups/alarm",
      "--prevent-empty-start=",
      `--s3-endpoint=${s3.access.endpoint}`,
      `--s3-credentials-file=${file}`,
    ],
  });
  const { url } = server;
  const metrics = async () => (await fetch(`${url}/metrics`)).text();
  try {
    await untilEachDestination(url, "the alarm", ({ overdue }) => overdue);
    expect((await backupStatus(url)).destinations[0]?.problem).toContain("rejected the secret key");
    expect(await metrics()).toContain('keelson_snapshot_overdue{destination="s3://backups/alarm"} 1');
    expect((await fetch(`${url}/health`)).status).toBe(200);
    await until("the alarm is logged", () =>
      server.log().includes("the newest successful backup is too old"),
    );
    const refused = await setSchedule(url, { when: "5m", to: ["s3://backups/other"] });
    expect(await refused.json()).toMatchObject({
      status: 400,
      detail: expect.stringMatching(/^to: .*secret key/),
    });
    expect((await backupStatus(url)).schedule?.when).toBe("1h");
    cpSync(s3.settings.credentialsFile, file);
    await untilEachDestination(
      url,
      "the end of the alarm",
      ({ overdue, problem }) => !overdue && problem === undefined,
    );
    expect(await metrics()).toContain('keelson_snapshot_overdue{destination="s3://backups/alarm"} 0');
    expect(server.log()).not.toContain("not-the-secret");
  } finally {
    await server.kill();
  }
});

const fiveMinutesMark = "restore to five minutes ago";

test("the manual restores to five minutes ago in at most five commands", async () => {
  const commands = manualBlock(fiveMinutesMark).trim();
  expect(commands.split(/\n|[;&|]+/).length).toBeLessThanOrEqual(5);

  // The first writes are six minutes old, because the member starts with a clock that is behind.
  const slowClock = join(scratchDir("clock"), "slow-clock.js");
  writeFileSync(slowClock, "const now = Date.now; Date.now = () => now() - 6 * 60_000;");
  const past = await startKeelson({ executable: "", env: { BUN_OPTIONS: `--preload=${slowClock}` } });
  try {
    for (const key of ["changed", "deleted"]) await put(past.url, key, "old");
  } finally {
    await past.stop();
  }

  const server = await startKeelson({ dataDir: past.dataDir });
  try {
    for (const key of ["changed", "added"]) await put(server.url, key, "new");
    expect((await fetch(`${server.url}/api/v1/kv/deleted`, { method: "DELETE" })).status).toBe(200);
    using terminal = new Terminal(120, { KEELSON_ENDPOINTS: server.url });
    await terminal.start(commands.replaceAll("\n", " && "));
    await terminal.shows(/Restore 3 keys\? \[y\/N\]/);
    terminal.press("y", "Enter");
    await terminal.shows(/^exit 0$/m);
    expect(await (await fetch(`${server.url}/api/v1/keys`)).json()).toMatchObject({
      keys: [
        { key: "changed", value: "old" },
        { key: "deleted", value: "old" },
      ],
    });
  } finally {
    await server.stop();
  }
});

const recipes: Readonly<Record<string, string>> = {
  "backups to a folder": `keelson --backup-schedule 1h --backup-to backups --backup-log-interval 1m
`,
  "backups by command": `keelson backup schedule set --when daily --to "$PWD/backups" --log-interval 1m
keelson backup now
keelson backup list
`,
  "restore from a folder": `keelson snapshot list backups
keelson snapshot restore backups --data-dir newest
keelson snapshot restore backups --data-dir by-revision --to-revision 3
keelson snapshot restore backups --data-dir by-time --to-time 2030-01-02T03:04:05Z
`,
  "verify a folder": `keelson snapshot verify backups
`,
  "backups to a bucket": `keelson --backup-schedule 1h --backup-to s3://backups/production \\
  --s3-endpoint https://s3.example.com --s3-credentials-file s3-credentials
`,
  "fetch from a bucket": `keelson snapshot fetch s3://backups/production backup.db \\
  --s3-endpoint https://s3.example.com --s3-credentials-file s3-credentials
`,
};

test("backups that flags and commands schedule can be verified, restored and fetched offline", async () => {
  const folder = scratchDir("manual-backups");
  const [port = 0, peerPort = 0] = await freePorts(2);
  const url = `http://127.0.0.1:${port}`;
  const env = { PATH: manualPath() };
  let moment = "";
  const block = (mark: string): string => {
    return (recipes[mark] ?? manualBlock(mark))
      .replaceAll("http://127.0.0.1:2379", url)
      .replaceAll("https://s3.example.com", s3.access.endpoint)
      .replace("ACCESS-KEY", s3.access.accessKeyId)
      .replace("SECRET-KEY", s3.access.secretAccessKey)
      .replace("2030-01-02T03:04:05Z", moment);
  };
  const run = (mark: string) =>
    runToEnd(["sh", "-ec", block(mark)], { cwd: folder, env: { ...env, KEELSON_ENDPOINTS: url } });
  const serve = async (mark: string, use: () => Promise<void>) => {
    const dataDir = join(folder, "data");
    const command = [
      "sh",
      "-c",
      `cd "$0" && exec ${block(mark).trim()} "$@"`,
      folder,
      ...keelsonFlags(dataDir, port, peerPort),
    ];
    const server = new Server("keelson", command, port, dataDir, join(folder, "log"), env);
    try {
      await server.ready(30_000);
      await use();
    } finally {
      await server.stop();
    }
  };
  await serve("backups to a folder", async () => {
    await untilBackedUp(url);
    expect(run("backups by command")).toMatch(/^Schedule: +@?daily$/m);
    // Set the schedule back to match the current flags. Otherwise the flags of the next start would not replace it.
    expect((await setSchedule(url, { when: "1h", to: [join(folder, "backups")] })).ok).toBe(true);
    for (const key of ["a", "b", "c"]) await put(url, key, "1");
    moment = await momentBetween();
    // The stop archives this.
    await put(url, "d", "1");
  });
  const restored = run("restore from a folder");
  expect(restored).toContain("revisions 1 to 5");
  expect([...restored.matchAll(/^keys +(\d+)/gm)].map(([, keys]) => keys)).toEqual(["4", "2", "3"]);
  expect(run("verify a folder")).toMatch(/^comparedRevision +5$/m);
  writeFileSync(join(folder, "s3-credentials"), block("S3 credentials"));
  await serve("backups to a bucket", async () => {
    await until("the new flags count", async () => (await backupStatus(url)).schedule?.when === "1h");
    await untilBackedUp(url);
    run("verify backups");
  });
  expect(run("fetch from a bucket")).toMatch(/^revision +5$/m);
});
