/** `keelson status`, `top`, `doctor` and `sql` against three real members, in pipes and on a terminal. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { cpSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Finding } from "../../src/service/status/doctor";
import { Permission_Type } from "../../src/proto/gen/etcd/auth_pb";
import { KV, Lease, Watch } from "../../src/proto/gen/etcd/rpc_pb";
import type { ActivityJson } from "../../src/rest/operations/activity";
import type { OverviewJson } from "../../src/rest/operations/overview";
import { type Cluster, startCluster } from "../tools/cluster";
import { ensureEtcd } from "../tools/etcd";
import { GrpcClient } from "../tools/grpc-client";
import { runToEnd } from "../tools/install";
import {
  freePorts,
  keelsonCommand,
  keelsonFlags,
  scratchDir,
  Server,
  startEtcd,
  startKeelson,
} from "../tools/server";
import { Terminal } from "../tools/terminal";
import { until } from "../tools/until";
import { enableUsers, loggedIn, passwordOf } from "../tools/users";

const folder = scratchDir("inspect");
const temporary = scratchDir("inspect-tmp");
const snapshot = join(folder, "backup.db");
const hostileKey = Buffer.from("odd/\x1b[2J\x07\xff", "latin1");
/** Makes every request count as slow. */
const allSlow = ["--warning-unary-request-duration=1us"];
let cluster: Cluster;
let client: GrpcClient;

async function keelson(...words: string[]) {
  const env = {
    ...process.env,
    KEELSON_ENDPOINTS: cluster.members.map(({ clientUrl }) => clientUrl).join(),
    TMPDIR: temporary,
  };
  const child = Bun.spawn([...keelsonCommand(), ...words], { env, stdin: "ignore", stderr: "pipe" });
  const [out, error, code] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  return { out, error, code };
}

async function doctor(...words: string[]) {
  const { out, error, code } = await keelson("doctor", "-w", "json", ...words);
  expect(error).toBe("");
  const { findings } = JSON.parse(out) as { findings: Finding[] };
  for (const { state, fix } of findings) expect(fix !== undefined).toBe(state === "warn" || state === "fail");
  return {
    code,
    of: Object.fromEntries(findings.map(({ check, state, text }) => [check, `${state}: ${text}`])),
  };
}

async function rest<Answer>(
  path: string,
  holds: (answer: Answer) => boolean,
  url = client.url,
  headers = {},
): Promise<Answer> {
  let answer!: Answer;
  await until(
    path,
    async () => {
      await Bun.sleep(100);
      return holds((answer = (await (await fetch(`${url}/api/v1${path}`, { headers })).json()) as Answer));
    },
    60_000,
  );
  return answer;
}

const put = (key: string | Buffer, value: string | Buffer, lease = 0n) =>
  client.call(KV.method.put, { key: Buffer.from(key), value: Buffer.from(value), lease });

function contentsOf(directory: string): string[] {
  const files = readdirSync(directory, { recursive: true, withFileTypes: true }).filter((entry) =>
    entry.isFile(),
  );
  return files
    .map(({ parentPath, name }) => `${name} ${Bun.hash(readFileSync(join(parentPath, name)))}`)
    .sort();
}

beforeAll(async () => {
  cluster = await startCluster({ size: 3, kind: "keelson", flags: allSlow });
  client = new GrpcClient(cluster.members[0]!.clientUrl);
  for (let version = 1; version <= 9; version++) await put("app/hot", `{"version":${version}}`);
  await put(hostileKey, Buffer.of(0, 1, 255));
  await put(
    "app/text",
    'a "b",\nc',
    (await client.call(Lease.method.leaseGrant, { ID: 255n, TTL: 3_600n })).ID,
  );
  await put("app/gone", "x");
  await client.call(KV.method.deleteRange, { key: Buffer.from("app/gone") });
});

afterAll(async () => {
  client.close();
  await cluster.kill();
});

test("the activity has the requests of all APIs and all members, with their stages", async () => {
  const [, second, third] = cluster.members;
  await fetch(`${second!.clientUrl}/api/v1/kv/app/hot`);
  await (
    await fetch(`${second!.clientUrl}/api/v1/keys?prefix=app/`, {
      headers: { accept: "application/x-ndjson" },
    })
  ).text();
  await fetch(`${third!.clientUrl}/v3/kv/range`, {
    method: "POST",
    body: JSON.stringify({ key: btoa("app/hot") }),
  });
  await fetch(`${third!.clientUrl}/ui/help`);
  const wanted = {
    Put: 12,
    DeleteRange: 1,
    LeaseGrant: 1,
    Range: 1,
    "REST getKey": 1,
    "REST listKeys": 1,
    Console: 1,
  };
  // `startCluster` polls the member list.
  const own = ({ methods }: ActivityJson) => methods.filter(({ method }) => method !== "MemberList");
  const activity = await rest<ActivityJson>(
    "/activity",
    (answer) => own(answer).reduce((sum, { requests }) => sum + requests, 0) >= 18,
  );
  expect(Object.fromEntries(own(activity).map(({ method, requests }) => [method, requests]))).toEqual(wanted);
  expect(activity.keys[0]).toMatchObject({ key: "app/hot", requests: 11, writes: 9 });
  expect(activity.loads.find(({ method }) => method === "REST listKeys")).toMatchObject({
    client: "127.0.0.1",
    prefix: "app/",
    keysFound: 2,
  });
  for (const name of ["Put", "Range", "REST getKey"]) {
    const {
      stagesMs,
      durationMs,
      client: address,
    } = activity.slowRequests.find(({ method }) => method === name)!;
    expect(address).toMatch(/^127\.0\.0\.1:\d+$/);
    expect(stagesMs.consensus).toBeGreaterThan(0);
    expect(Object.values(stagesMs).reduce((a, b) => a + b) / durationMs).toBeCloseTo(1, 2);
  }
  expect(activity.connections).toMatchObject([{ calls: 14, openCalls: 0 }]);
  expect(second!.server!.log()).toMatch(/127\.0\.0\.1:\d+.*REST getKey.*app\/hot/);
});

test.each([80, 200])("status and top on a terminal of %d columns", async (columns) => {
  using terminal = new Terminal(columns, { KEELSON_ENDPOINTS: cluster.endpoints });
  const fitting = async (pattern: RegExp): Promise<string> => {
    const screen = await terminal.shows(pattern);
    if (process.env["KEELSON_TEST_SHOW"]) console.log(screen.replace(/\n{3,}/g, "\n\n"));
    expect(screen.split("\n").filter((line) => Bun.stringWidth(line) > columns)).toEqual([]);
    return screen;
  };
  let status = "";
  // On a busy machine, the verdict can turn to "Slow" at any time.
  do {
    await rest<OverviewJson>("/overview", ({ verdict }) => verdict.kind === "healthy");
    await terminal.start("keelson status");
    status = await fitting(/^exit \d/m);
  } while (status.startsWith("Slow:"));
  expect(status).toMatch(
    /^Healthy: Can lose 1 of 3 voting members\.\nMEMBER +ROLE +STATE +LAG.*\n(?:m\d +(?:Leader|Follower) +In sync .*\n){3}Data +revision 14, 3 keys.*\nAlarms +none\nBackup +none found\nChecks +\d warnings \([^)]*backup\)[\s\w,]+verified\nexit 0/,
  );
  expect(status.includes("ENDPOINT")).toBe(columns === 200);
  expect(terminal.tmux("capture-pane", "-p", "-e")).toContain("\x1b[32m");

  await terminal.start("NO_COLOR=1 keelson top --window 15m");
  expect(await fitting(/\[1 load\].*8 conns.*0 delays?\n[^]*q quit/)).toMatch(/127\.0\.0\.1 +Put +app\/\*/);
  expect(terminal.tmux("capture-pane", "-p", "-e")).not.toContain("\x1b[3");
  terminal.press("5");
  expect(await fitting(/> app\/hot[^]*odd/)).toContain("odd/\\x1b[2J\\x07\\xff");
  terminal.press("N");
  await terminal.shows(/KEY↓.*\n> app\/gone/);
  terminal.press(":slow", "Enter", "/put", "Enter");
  const slow = await fitting(/\[6 slow\][^]*\/ put/);
  expect([slow.includes("Range"), slow.includes("CONSENSUS")]).toEqual([false, columns === 200]);
  expect(slow).toMatch(/receive .*, consensus .*, queue .*, execute /);
  terminal.press("j", "Enter");
  await fitting(/METHOD +Put\n[^]*CONSENSUS +[\d.]+ m?s\n +QUEUE/);
  terminal.press("Escape", "2", "Escape", "m", "m");
  const ofSecond = await terminal.shows(/METHOD.*\n(?:. (?:REST \w+|MemberList) .*\n){2,}\n[^]*m m2/);
  expect(ofSecond.match(/^. REST /gm)).toHaveLength(2);
  terminal.tmux("resize-window", "-x", "9", "-y", "3");
  await terminal.shows(/q quit +…/);
  terminal.press(columns === 80 ? "q" : "C-c");
  await terminal.shows(/^exit 0/m);
  expect(terminal.tmux("display", "-p", "#{alternate_on} #{cursor_flag} #{wrap_flag}").trim()).toBe("0 1 1");
});

test("doctor examines a running cluster, and status shows a saved snapshot", async () => {
  const before = await doctor();
  expect(before).toMatchObject({
    code: 1,
    of: {
      quorum: "ok: Can lose 1 of 3 voting members.",
      clock: "ok: The members' clocks are synchronized.",
      ports: "ok: All endpoints respond. m1, m2 and m3 can reach each other.",
      compaction: "warn: Automatic compaction is disabled. The history has never been compacted.",
      backup: "warn: No backup found.",
    },
  });
  expect(before.of["descriptors"]).toMatch(/uses \d+ of/);
  expect(before.of["disk"]).toMatch(/The fsync latency/);
  expect(
    (await keelson("snapshot", "save", snapshot, "--endpoints", cluster.members[1]!.clientUrl)).code,
  ).toBe(0);
  // A member that is slow to read its directory reports the download with a later status.
  await rest<OverviewJson>("/overview", ({ lastBackup }) => lastBackup !== null);
  expect((await keelson("status")).out).toMatch(
    /^Backup +none scheduled; last snapshot \d+ s ago, revision 14, downloaded from m2$/m,
  );
});

test("sql reads a snapshot and a running member's directory, and only reads", async () => {
  const query = "SELECT key, value, version, lease FROM keys ORDER BY key";
  expect(await keelson("sql", snapshot, "-w", "csv", query)).toEqual({
    code: 0,
    error: "",
    out: `key,value,version,lease\napp/hot,"{""version"":9}",9,\napp/text,"a ""b"",\nc",1,00000000000000ff\n\\x${hostileKey.toHex()},\\x0001ff,1,\n`,
  });
  const several = `SELECT value ->> 'version', ';' FROM keys WHERE key = 'app/hot'; -- it's 9;
    SELECT a.type, b.type FROM history a JOIN history b USING (key) WHERE b.type = 'delete' AND a.value = 'x';
    SELECT * FROM leases; SELECT name FROM members ORDER BY 1 DESC LIMIT 1; SELECT revision, keys FROM store;
    SELECT prefix(key, 1), count(*) FROM keys WHERE time > datetime('now', '-1 hour') GROUP BY 1; SELECT max(key) FROM keys`;
  const live = await keelson("sql", cluster.members[0]!.dataDir, several);
  expect(live.error).toBe("");
  expect(live.out).toBe(
    "9\t;\nput\tdelete\n00000000000000ff\t3600\t1\nm3\n14\t3\n\t1\napp/\t2\nodd/\\x1b[2J\\x07\\xff\n",
  );
  expect(
    (await keelson("sql", snapshot, "-w", "json", "SELECT 9007199254740993 AS n, x'00ff' AS b")).out,
  ).toBe('[{"n":9007199254740993,"b":{"base64":"AP8="}}]\n');

  using terminal = new Terminal(80, { TMPDIR: temporary });
  await terminal.start(`keelson sql ${snapshot}`);
  await terminal.shows(/sql>$/);
  terminal.press("DELETE FROM revisions; SELECT * FROM kes; ", "Enter");
  await terminal.shows(/unsupported statement[^]*\nno such table: kes.*\nsql>$/);
  terminal.press("SELECT key, size", "Enter", "FROM keys; ", "Enter");
  await terminal.shows(/app\/hot +13\n[^]*3 rows\nsql>$/);
  expect(readdirSync(temporary).filter((name) => name.startsWith("keelson"))).toEqual([]);
  terminal.press("C-d");
  await terminal.shows(/exit 0/);
  const endless = "WITH n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n) SELECT i FROM n";
  await terminal.start(`set -o pipefail; keelson sql ${snapshot} '${endless}' | head -1`);
  await terminal.shows(/^1\nexit 0/);
  await terminal.start(`keelson sql ${snapshot} 'SELECT 1' > /dev/full`);
  await terminal.shows(/ENOSPC.*\nexit 1/);
});

test("sql reads an etcd snapshot, and status reports that an etcd server is not Keelson", async () => {
  const etcd = await startEtcd();
  try {
    const etcdctl = [(await ensureEtcd()).etcdctl, "--endpoints", etcd.url];
    runToEnd([...etcdctl, "put", "from", "etcd"]);
    runToEnd([...etcdctl, "snapshot", "save", join(folder, "etcd.db")]);
    expect((await keelson("sql", join(folder, "etcd.db"), "SELECT key, value FROM keys")).out).toBe(
      "from\tetcd\n",
    );
    expect((await keelson("status", "--endpoints", etcd.url)).error).toContain("for etcd, use keelson ctl");
  } finally {
    await etcd.kill();
  }
});

test("invalid input produces a one-line error and the right exit code", async () => {
  const closed = `127.0.0.1:${(await freePorts(1))[0]}`;
  const cases: [string[], number, string][] = [
    [["status", "--endpoints", closed], 2, `${closed}: connection refused`],
    [["status", "--endpoint", closed], 128, "did you mean --endpoints?"],
    [["top", "--member", "m9"], 128, "the members are m1, m2, m3"],
    [["top", "--interval", "soon"], 128, '--interval: "soon" is not a duration'],
    [["doctor", folder], 2, "is not a Keelson data directory"],
    [["doctor", cluster.members[0]!.dataDir], 128, "is in use by a running member"],
    [["sql", "nofile", "SELECT 1"], 1, "nofile: no such file or directory"],
    [["sql", import.meta.path, "SELECT 1"], 1, "is not a Keelson or etcd snapshot"],
  ];
  for (const [words, code, text] of cases) {
    const ended = await keelson(...words);
    expect({ ...ended, error: ended.error.split("\n") }).toEqual({
      code,
      out: "",
      error: [expect.stringContaining(text), ""],
    });
  }
});

test("with members down: exit codes 1 and 2, and doctor reads their directories without changing them", async () => {
  const [first, second, third] = cluster.members;
  await third!.stop();
  const [degraded, top] = await Promise.all([keelson("status"), keelson("top")]);
  expect(degraded).toMatchObject({
    code: 1,
    error: `keelson status: ${third!.clientUrl}: connection refused\n`,
  });
  expect(degraded.out).toMatch(/^Degraded: m3 is unreachable[^]*^m3 +Follower +Unreachable/m);
  expect([top.code, top.out]).toEqual([
    0,
    expect.stringContaining("m3: Unreachable\nNo activity data from m3."),
  ]);
  await second!.kill();
  const [down, examined] = await Promise.all([keelson("status"), doctor()]);
  expect([down.code, examined.code, examined.of["quorum"]]).toEqual([
    2,
    2,
    "fail: m2 and m3 are unreachable, leaving 1 of 3 voting members; that is not a quorum.",
  ]);
  expect(down.out).toMatch(/^No quorum: Writes fail\.[^]*Start m2 and m3[^]*--force-new-cluster/);
  await first!.kill();

  using _squatter = Bun.listen({ hostname: "127.0.0.1", port: third!.peerPort, socket: { data() {} } });
  for (const member of [second!, third!]) {
    const before = contentsOf(member.dataDir);
    const { of } = await doctor(member.dataDir);
    expect(of["database"]).toBe("ok: 3 keys at revision 14; all checksums match.");
    expect(of["log"]).toStartWith("ok: Intact");
    expect(of["ports"]).toStartWith(
      member === third ? `fail: Another process is listening on ${member.peerUrl}` : "ok: Available",
    );
    expect(of["backup"]).toStartWith(member === third ? "warn" : "ok");
    expect(contentsOf(member.dataDir)).toEqual(before);
  }
  const damaged = join(folder, "damaged");
  cpSync(third!.dataDir, damaged, { recursive: true });
  for (const file of [
    "state-1/state.db",
    ...readdirSync(join(damaged, "log")).map((name) => `log/${name}`),
  ]) {
    writeFileSync(
      join(damaged, file),
      readFileSync(join(damaged, file), "latin1").replaceAll('"version":3', '"version":8'),
      "latin1",
    );
  }
  expect(await doctor(damaged)).toMatchObject({
    code: 2,
    of: { database: expect.stringMatching(/^fail: .*checksum/), log: expect.stringMatching(/^fail/) },
  });
});

test("a watcher that does not read is reported, and a user sees only permitted data", async () => {
  const server = await startKeelson({ flags: [...allSlow, "--bcrypt-cost=4"] });
  const [own, stuck] = [new GrpcClient(server.url), new GrpcClient(server.url)];
  try {
    await enableUsers(own, { ann: [Permission_Type.READWRITE, "ann/"] });
    const [root, ann] = [await loggedIn(own, "root"), await loggedIn(own, "ann")];
    const key = Buffer.from("secret/plan");
    const watch = stuck.stream(Watch.method.watch, root);
    watch.send({ requestUnion: { case: "createRequest", value: { key } } });
    await watch.next();
    watch.http2Stream.pause();
    await own.call(KV.method.put, { key: Buffer.from("ann/a") }, ann);
    for (let count = 0; count < 12; count++)
      await own.call(KV.method.put, { key, value: Buffer.alloc(1_000_000) }, root);
    const bearer = ({ metadata }: typeof root) => ({ authorization: `Bearer ${metadata.token}` });
    const all = await rest<ActivityJson>(
      "/activity",
      ({ keys }) => keys[0]?.requests === 12,
      server.url,
      bearer(root),
    );
    expect(all.slowWatchers).toMatchObject([{ key: "secret/plan", user: "root", blocked: true }]);
    expect(all.connections[0]!.unreadBytes).toBeGreaterThan(0);

    const writers = "SELECT DISTINCT key, writer, client FROM history WHERE key = 'ann/a'";
    expect((await keelson("sql", server.dataDir, writers)).out).toBe("ann/a\tann\t127.0.0.1\n");

    const { out } = await keelson(
      "top",
      "--endpoints",
      server.url,
      "--user",
      `ann:${passwordOf("ann")}`,
      "--window",
      "5m",
      "-w",
      "json",
    );
    expect(out).not.toMatch(/secret|root/);
    expect(JSON.parse(out)).toMatchObject({
      restricted: true,
      keys: [{ key: "ann/a" }],
      clients: [{ user: "ann" }],
      connections: [],
    });
    for (const path of ["/ui/activity", "/ui/live?once&page=/ui/activity"]) {
      const page = await (await fetch(server.url + path, { headers: bearer(ann) })).text();
      expect([page.includes("ann/a"), page.includes("secret/")]).toEqual([true, false]);
    }
    expect(await keelson("top", "--endpoints", server.url)).toMatchObject({
      code: 1,
      error: expect.stringContaining("Log in with --user"),
    });
  } finally {
    own.close();
    stuck.close();
    await server.kill();
  }
});

test("over TLS, a wrong certificate is reported, and doctor warns of one that expires soon", async () => {
  const certs = join(folder, "certs");
  await keelson("certs", "m=127.0.0.1", "--dir", certs, "--days", "5");
  const [port = 0, peerPort = 0] = await freePorts(2);
  const [url, dataDir] = [`https://127.0.0.1:${port}`, join(folder, "tls")];
  const flags = keelsonFlags(dataDir, port, peerPort).map((flag) =>
    flag.replace(`http://127.0.0.1:${port}`, url),
  );
  const files = ["--cert-file", join(certs, "m/server.crt"), "--key-file", join(certs, "m/server.key")];
  const server = new Server(
    "keelson",
    [...keelsonCommand(), ...flags, ...files],
    port,
    dataDir,
    `${dataDir}.log`,
    {},
  );
  try {
    const trusting = ["--endpoints", url, "--cacert", join(certs, "ca.crt")];
    await until("it answers", async () => (await keelson("status", ...trusting)).code === 1);
    expect((await doctor(...trusting)).of["certificates"]).toMatch(
      /^warn: .*server\.crt on \w+ expires in 4 d/,
    );
    expect((await keelson("status", "--endpoints", url)).error).toContain(
      `${url}: the server's certificate is signed by an unknown CA`,
    );
    expect((await keelson("status", "--endpoints", `127.0.0.1:${port}`)).error).toContain("requires TLS");
  } finally {
    await server.kill();
  }
  const settings = {
    "data-dir": dataDir,
    "listen-client-urls": url,
    "advertise-client-urls": url,
    "listen-peer-urls": `http://127.0.0.1:${peerPort}`,
    "auto-compaction-retention": "1h",
    "client-transport-security": { "cert-file": files[1], "key-file": files[3] },
  };
  writeFileSync(join(folder, "tls.yaml"), JSON.stringify(settings));
  expect((await doctor("--config-file", join(folder, "tls.yaml"))).of).toMatchObject({
    certificates: expect.stringContaining("expires in 4 d"),
    compaction: "ok: Automatic compaction is enabled.",
  });
});
