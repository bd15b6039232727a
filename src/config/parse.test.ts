import { afterAll, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { usualCiphers } from "./cipher-suites";
import { flagNames, flagOf, isOwnFlag } from "./flags";
import { oldNames } from "./old-names";
import { parseCommandLine } from "./parse";
import type { ServerOptions } from "./server-options";
import { flagBehind } from "./settings";

const directory = mkdtempSync(join(tmpdir(), "keelson-command-"));
afterAll(() => rmSync(directory, { recursive: true }));

/** Splits a command line at spaces. No test needs quotes. */
const words = (line: string): string[] => (line === "" ? [] : line.split(" "));

function serve(line: string, environment: Record<string, string> = {}) {
  const parsed = parseCommandLine(words(line), environment);
  if (parsed.kind !== "server") throw new Error(`not served: ${JSON.stringify(parsed)}`);
  return parsed;
}

function refusedLine(line: string, environment: Record<string, string> = {}): string {
  const parsed = parseCommandLine(words(line), environment);
  if (parsed.kind !== "refused") throw new Error(`not refused: ${JSON.stringify(parsed)}`);
  expect(parsed.exitCode).toBe(2);
  expect(parsed.line).not.toContain("\n");
  return parsed.line;
}

let configFiles = 0;
function configFile(content: string): string {
  const path = join(directory, `config-${configFiles++}.yaml`);
  writeFileSync(path, content);
  return path;
}

test("by default, a member uses etcd's ports and defaults, and stores data in <name>.keelson", () => {
  const { options, warnings } = serve("");
  expect(warnings).toEqual([]);
  const { effectiveFlags, settingOrigins, ...rest } = options;
  expect(settingOrigins).toEqual({});
  expect(effectiveFlags["listen-client-urls"]).toBe("http://localhost:2379");
  expect(rest).toEqual({
    name: "default",
    nameGiven: false,
    dataDirectory: "default.keelson",
    walDirectory: undefined,
    listenClientEndpoints: [{ url: "http://localhost:2379", scheme: "http", host: "localhost", port: 2379 }],
    listenClientHttpEndpoints: [],
    listenMetricsEndpoints: [],
    listenPeerEndpoints: [{ url: "http://localhost:2380", scheme: "http", host: "localhost", port: 2380 }],
    advertiseClientUrls: ["http://localhost:2379"],
    initialAdvertisePeerUrls: ["http://localhost:2380"],
    initialCluster: [{ name: "default", peerUrls: ["http://localhost:2380"] }],
    discoverySrv: undefined,
    managed: undefined,
    clientTls: undefined,
    peerTls: undefined,
    peerLocalAddress: undefined,
    bootstrapProblem: undefined,
    initialClusterToken: "etcd-cluster",
    initialClusterState: "new",
    joinEndpoints: [],
    joinAsLearner: false,
    joinTls: {},
    forceNewCluster: false,
    clusterReadyTimeoutMs: 5000,
    strictReconfigurationCheck: true,
    preVote: true,
    leaderPriority: 0,
    heldLevel: undefined,
    learnersMax: 1,
    heartbeatIntervalMs: 100,
    electionTimeoutMs: 1000,
    snapshotEntries: 10_000,
    snapshotCatchupEntries: 5000,
    quotaBytes: 2 * 1024 ** 3,
    quotaCompactionKeepMs: 3_600_000,
    compression: true,
    backupSchedule: undefined,
    backupRecipients: undefined,
    restoreIdentityFile: undefined,
    restoreFrom: undefined,
    restoreFromFile: undefined,
    preventEmptyStart: undefined,
    s3: {
      endpoint: undefined,
      region: undefined,
      credentialsFile: undefined,
      addressingStyle: "auto",
      instanceRole: false,
    },
    txnOpsMax: 128,
    requestBytesMax: 1_572_864,
    backendBatchIntervalMs: 1_000,
    unsafeNoFsync: false,
    autoCompaction: undefined,
    compactionBatchRevisions: 1000,
    compactionPauseMs: 10,
    concurrentStreamsMax: 4_294_967_295,
    keepaliveMinimumIntervalMs: 5000,
    keepaliveIntervalMs: 7_200_000,
    keepaliveTimeoutMs: 20_000,
    gatewayEnabled: true,
    fairScheduling: true,
    corsOrigins: undefined,
    hostWhitelist: undefined,
    adminTokenFile: undefined,
    rootPasswordVariable: undefined,
    encryption: {
      key: undefined,
      oldKey: undefined,
      rotationPeriodMs: 30 * 86_400_000,
      pollIntervalMs: 60_000,
    },
    applyFile: undefined,
    joinLogin: undefined,
    auditLog: "default",
    auditLogRotation: {
      maxSizeBytes: 10 * 1024 ** 2,
      maxAgeMs: 0,
      backupsMax: 9,
      localTime: false,
      compress: false,
    },
    namesUsers: false,
    hasPasswordListeners: false,
    jwt: undefined,
    tokenTtlMs: 300_000,
    bcryptCost: 10,
    restRequestsPerSecond: undefined,
    watchProgressNotifyIntervalMs: 600_000,
    leaseCheckpoint: true,
    initialCorruptCheck: true,
    corruptCheckIntervalMs: 0,
    compactHashCheckIntervalMs: 60_000,
    warningApplyMs: 100,
    warningUnaryRequestMs: 300,
    logLevel: "info",
    logFormat: "auto",
    logOutputs: ["default"],
    logRotation: undefined,
    metrics: "basic",
  } satisfies Omit<ServerOptions, "effectiveFlags" | "settingOrigins">);
});

test("the source and original spelling of each setting are recorded", () => {
  const { options } = serve("--name one -heartbeat-interval 50");
  expect(options.settingOrigins).toEqual({ name: "--name", "heartbeat-interval": "--heartbeat-interval" });
});

describe("a flag is parsed", () => {
  const cases: [line: string, expected: Partial<ServerOptions>][] = [
    ["--name one", { name: "one", dataDirectory: "one.keelson" }],
    ["server --name=one", { name: "one" }],
    ["-name one", { name: "one" }],
    ["-name=one", { name: "one" }],
    ["--name one --name two", { name: "two" }],
    ["/usr/local/bin/etcd --name one", { name: "one" }],
    ["--snapshot-count 1_000", { snapshotEntries: 1000 }],
    [
      "--snapshot-count 0x10 --snapshot-catchup-entries 010",
      { snapshotEntries: 16, snapshotCatchupEntries: 8 },
    ],
    [
      "--snapshot-count=0 --max-concurrent-streams=0",
      { snapshotEntries: 10_000, concurrentStreamsMax: 2 ** 32 - 1 },
    ],
    ["--watch-progress-notify-interval=0s", { watchProgressNotifyIntervalMs: 600_000 }],
    ["--watch-progress-notify-interval=1us", { watchProgressNotifyIntervalMs: 1 }],
    ["--grpc-keepalive-timeout 0", { keepaliveIntervalMs: 0 }],
    ["--corrupt-check-time=-1s", { corruptCheckIntervalMs: 0 }],
    ["--max-learners 0", { learnersMax: 0 }],
    [
      "--listen-client-urls= --metrics= --log-level= --auto-compaction-retention= --initial-cluster=",
      { advertiseClientUrls: ["http://localhost:2379"], metrics: "basic", logLevel: "info" },
    ],
    [
      "--feature-gates=InitialCorruptCheck=false --feature-gates=CompactHashCheck=false",
      { initialCorruptCheck: false, compactHashCheckIntervalMs: 0, leaseCheckpoint: true },
    ],
    ["--initial-cluster default=http://localhost:2380,", { bootstrapProblem: undefined }],
    ["--data-dir /d --wal-dir /w", { dataDirectory: "/d", walDirectory: "/w" }],
    ["--pre-vote=false", { preVote: false }],
    ["--leader-priority 10", { leaderPriority: 10 }],
    ["--name m2 --leader-priority m1=10,m2=5", { leaderPriority: 5 }],
    ["--name m3 --leader-priority m1=10,m2=5", { leaderPriority: 0 }],
    ["--pre-vote --name one", { preVote: true, name: "one" }],
    ["--version=false --check=false --name one --", { name: "one" }],
    ["--strict-reconfig-check=F", { strictReconfigurationCheck: false }],
    ["--unsafe-no-fsync=1", { unsafeNoFsync: true }],
    ["--heartbeat-interval 50 --election-timeout 250", { heartbeatIntervalMs: 50, electionTimeoutMs: 250 }],
    ["--election-timeout 50000", { electionTimeoutMs: 50_000 }],
    ["--compression=false", { compression: false }],
    ["--quota-compaction-keep 10s", { quotaCompactionKeepMs: 10_000 }],
    ["--quota-compaction-keep off", { quotaCompactionKeepMs: undefined }],
    ["--quota-backend-bytes -1", { quotaBytes: undefined }],
    ["--quota-backend-bytes=8589934592", { quotaBytes: 8 * 1024 ** 3 }],
    ["--auto-compaction-retention 1", { autoCompaction: { mode: "periodic", periodMs: 3_600_000 } }],
    ["--auto-compaction-retention 1h30m", { autoCompaction: { mode: "periodic", periodMs: 5_400_000 } }],
    [
      "--auto-compaction-mode revision --auto-compaction-retention 1000",
      { autoCompaction: { mode: "revision", retainedRevisions: 1000 } },
    ],
    ["--auto-compaction-mode=revision --auto-compaction-retention=0", { autoCompaction: undefined }],
    ["--grpc-keepalive-interval 0", { keepaliveIntervalMs: 0 }],
    ["--grpc-keepalive-min-time 1.5s", { keepaliveMinimumIntervalMs: 1500 }],
    ["--watch-progress-notify-interval 100ms", { watchProgressNotifyIntervalMs: 100 }],
    ["--compaction-sleep-interval 0", { compactionPauseMs: 0 }],
    ["--cors https://a,https://b", { corsOrigins: ["https://a", "https://b"] }],
    [
      "--cors HTTPS://Console.example:443/,http://h:80,app://x,*",
      { corsOrigins: ["https://console.example", "http://h", "app://x", "*"] },
    ],
    ["--host-whitelist Store.example,::1,[::2]", { hostWhitelist: ["store.example", "::1", "::2"] }],
    ["--log-outputs stdout,/var/log/k.log", { logOutputs: ["stdout", "/var/log/k.log"] }],
    ["--log-level=panic", { logLevel: "fatal" }],
    ["--log-format console --metrics extensive", { logFormat: "console", metrics: "extensive" }],
    ["--feature-gates LeaseCheckpoint=false", { leaseCheckpoint: false }],
    [
      "--feature-gates SetMemberLocalAddr=true --initial-advertise-peer-urls http://127.0.0.1:1,http://m1:1,http://[fd00::1]:1",
      { peerLocalAddress: "fd00::1" },
    ],
    ["--feature-gates SetMemberLocalAddr=true", { peerLocalAddress: undefined }],
    ["--fair-scheduling=false", { fairScheduling: false }],
    ["--enable-grpc-gateway=false", { gatewayEnabled: false }],
    ["--max-txn-ops=1024 --max-request-bytes=33554432", { txnOpsMax: 1024, requestBytesMax: 33_554_432 }],
    [
      "--listen-client-urls http://127.0.0.1:0",
      {
        listenClientEndpoints: [{ url: "http://127.0.0.1:0", scheme: "http", host: "127.0.0.1", port: 0 }],
        advertiseClientUrls: ["http://127.0.0.1:0"],
      },
    ],
    [
      "--listen-client-urls http://[::1]:1,http://127.0.0.1:2,http://127.0.0.1:2/",
      {
        listenClientEndpoints: [
          { url: "http://[::1]:1", scheme: "http", host: "::1", port: 1 },
          { url: "http://127.0.0.1:2", scheme: "http", host: "127.0.0.1", port: 2 },
        ],
      },
    ],
    [
      "--listen-client-urls http://0.0.0.0:2379 --advertise-client-urls https://store.example:443",
      { advertiseClientUrls: ["https://store.example:443"] },
    ],
    [
      "--name m --initial-advertise-peer-urls http://m.example:1 --initial-cluster m=http://m.example:1",
      { initialCluster: [{ name: "m", peerUrls: ["http://m.example:1"] }] },
    ],
    [
      "--initial-advertise-peer-urls http://h:7",
      { initialCluster: [{ name: "default", peerUrls: ["http://h:7"] }] },
    ],
    ["--initial-cluster-state existing", { initialClusterState: "existing" }],
    [
      "--name b --initial-advertise-peer-urls http://h:2 --initial-cluster a=http://h:1,b=http://h:2,c=http://h:3",
      {
        nameGiven: true,
        initialCluster: [
          { name: "a", peerUrls: ["http://h:1"] },
          { name: "b", peerUrls: ["http://h:2"] },
          { name: "c", peerUrls: ["http://h:3"] },
        ],
      },
    ],
    ["--listen-peer-urls http://127.0.0.1:7", { initialAdvertisePeerUrls: ["http://127.0.0.1:7"] }],
    ["--listen-peer-urls http://0.0.0.0:7", { initialAdvertisePeerUrls: ["http://localhost:2380"] }],
    [
      "--join http://a:2379,http://b:2379 --join-as-learner",
      {
        joinEndpoints: [
          { url: "http://a:2379", scheme: "http", host: "a", port: 2379 },
          { url: "http://b:2379", scheme: "http", host: "b", port: 2379 },
        ],
        joinAsLearner: true,
      },
    ],
    ["--force-new-cluster", { forceNewCluster: true }],
    [
      "--listen-client-urls unix:/run/k.sock --listen-peer-urls unix://localhost:7",
      {
        listenClientEndpoints: [
          { url: "unix:///run/k.sock", scheme: "unix", host: "localhost", port: undefined },
        ],
        listenPeerEndpoints: [
          { url: "unix://localhost:7", scheme: "unix", host: "localhost", port: undefined },
        ],
        advertiseClientUrls: ["unix:///run/k.sock"],
        initialAdvertisePeerUrls: ["unix://localhost:7"],
      },
    ],
    [
      "--discovery-srv example.com --discovery-srv-name blue",
      {
        discoverySrv: { domain: "example.com", name: "blue" },
        initialCluster: [{ name: "default", peerUrls: ["http://localhost:2380"] }],
      },
    ],
    [
      "--enable-log-rotation --log-outputs stderr,/var/log/k.log",
      {
        logRotation: {
          maxSizeBytes: 100 * 1024 ** 2,
          maxAgeMs: 0,
          backupsMax: 0,
          localTime: false,
          compress: false,
        },
      },
    ],
    [
      `--enable-log-rotation --log-outputs k.log --log-rotation-config-json {"MaxSize":5,"maxage":2,"maxbackups":3,"localtime":true,"compress":true}`,
      {
        logRotation: {
          maxSizeBytes: 5 * 1024 ** 2,
          maxAgeMs: 172_800_000,
          backupsMax: 3,
          localTime: true,
          compress: true,
        },
      },
    ],
    ["--wait-cluster-ready-timeout 1s", { clusterReadyTimeoutMs: 1000 }],
    ["--feature-gates InitialCorruptCheck=false", { initialCorruptCheck: false }],
    ["--experimental-compact-hash-check-enabled=false", { compactHashCheckIntervalMs: 0 }],
    ["--corrupt-check-time 1h", { corruptCheckIntervalMs: 3_600_000 }],
    [
      `--auth-token jwt,sign-method=RS512,priv-key=${import.meta.path},ttl=10m`,
      {
        jwt: { method: "RS512", publicKeyFile: undefined, privateKeyFile: import.meta.path, ttlMs: 600_000 },
      },
    ],
    ["--auth-token-ttl 0 --bcrypt-cost 40", { tokenTtlMs: 300_000, bcryptCost: 10 }],
    ["--auth-token-ttl 60 --bcrypt-cost 4", { tokenTtlMs: 60_000, bcryptCost: 4 }],
    ["--auth-token simple --cert-file= --client-cert-auth=false --tls-min-version TLS1.2", {}],
  ];
  test.each(cases)("%s", (line, expected) => {
    expect(serve(line).options).toMatchObject(expected);
  });
});

test("listeners cannot share a port, with or without TLS, but each can ask for a free one", () => {
  expect(refusedLine("--listen-metrics-urls https://localhost:2379")).toContain(
    "already used by a client listener",
  );
  const { options } = serve(
    "--listen-client-urls http://127.0.0.1:0 --listen-metrics-urls http://127.0.0.1:0",
  );
  expect(options.listenMetricsEndpoints).toMatchObject([{ port: 0 }]);
});

test.each(["", ","])("the list %j of origins or hosts means the default", (list) => {
  expect(serve(`--cors=${list} --host-whitelist=${list}`).options).toMatchObject({
    corsOrigins: undefined,
    hostWhitelist: undefined,
  });
});

test("rotation of an audit log that is not a file gives a warning", () => {
  const rotation = '--audit-log-rotation-config-json {"maxsize":1}';
  expect(serve(rotation).warnings).toEqual([]);
  expect(serve(`${rotation} --audit-log stdout`).warnings).toEqual([
    expect.stringContaining("the audit log is not a file"),
  ]);
});

describe("TLS settings", () => {
  const https = "https://127.0.0.1:2379";
  const usual = {
    selfSigned: undefined,
    outgoing: undefined,
    needsClientCertificate: false,
    trustedCaFile: undefined,
    crlFile: undefined,
    allowedCommonNames: [],
    allowedHosts: [],
    ciphers: usualCiphers,
    minVersion: "TLSv1.2",
    maxVersion: "TLSv1.3",
  } as const;

  test("a certificate and key enable TLS only on the client listeners", () => {
    const { clientTls, peerTls } = serve(`--cert-file c --key-file k --listen-client-urls ${https}`).options;
    expect(clientTls).toEqual({ ...usual, certFile: "c", keyFile: "k", checksClientAddress: false });
    expect(peerTls).toBeUndefined();
  });

  test("a trusted CA alone makes client certificates mandatory", () => {
    const { clientTls } = serve(
      `--cert-file c --key-file k --trusted-ca-file ca --listen-client-urls ${https}`,
    ).options;
    expect(clientTls).toMatchObject({ needsClientCertificate: true, trustedCaFile: "ca" });
  });

  test("self-signed certificates are stored in the data directory and cover the listener hosts", () => {
    const { clientTls, peerTls } = serve(
      `--data-dir /d --auto-tls --peer-auto-tls --self-signed-cert-validity 3 --listen-client-urls ${https} --listen-peer-urls https://localhost:2380`,
    ).options;
    expect(clientTls).toMatchObject({
      certFile: "/d/fixtures/client/cert.pem",
      keyFile: "/d/fixtures/client/key.pem",
      selfSigned: { years: 3, hosts: ["127.0.0.1"] },
    });
    expect(peerTls).toMatchObject({
      certFile: "/d/fixtures/peer/cert.pem",
      selfSigned: { hosts: ["localhost"] },
    });
  });

  test("cipher suites map to OpenSSL names, and a TLS 1.3-only list disables TLS 1.2", () => {
    const tls = (more: string) =>
      serve(`--cert-file c --key-file k --listen-client-urls ${https} ${more}`).options.clientTls;
    const names =
      "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,TLS_CHACHA20_POLY1305_SHA256,TLS_RSA_WITH_AES_128_CBC_SHA";
    expect(tls(`--cipher-suites ${names}`)).toMatchObject({
      ciphers: "ECDHE-RSA-AES256-GCM-SHA384:AES128-SHA",
      minVersion: "TLSv1.2",
    });
    expect(tls("--cipher-suites TLS_AES_256_GCM_SHA384")).toMatchObject({
      ciphers: usualCiphers,
      minVersion: "TLSv1.3",
    });
    expect(tls("--tls-max-version TLS1.2")).toMatchObject({ maxVersion: "TLSv1.2" });
  });

  test("allowed common names without TLS are refused, also in etcd's block of the file", () => {
    const path = configFile("client-transport-security:\n  allowed-cn: [a]\n");
    expect(refusedLine(`--config-file ${path}`)).toContain("requires client TLS");
    expect(refusedLine("--client-cert-allowed-cn a")).toContain("requires client TLS");
  });

  test("the configuration file has the same blocks as etcd's", () => {
    const path = configFile(`
listen-client-urls: ${https}
listen-peer-urls: https://127.0.0.1:2380
client-transport-security:
  cert-file: c
  key-file: k
  client-cert-auth: true
  trusted-ca-file: ca
  allowed-cn: [a, b]
  skip-client-san-verification: true
peer-transport-security:
  cert-file: pc
  key-file: pk
  client-cert-file: pcc
  client-key-file: pc.key
  trusted-ca-file: pca
  allowed-hostname: h1,h2
  skip-client-san-verification: true
`);
    const { clientTls, peerTls } = serve(`--config-file ${path}`).options;
    expect(clientTls).toMatchObject({
      trustedCaFile: "ca",
      allowedCommonNames: ["a", "b"],
      allowedHosts: [],
    });
    expect(peerTls).toMatchObject({
      outgoing: { certFile: "pcc", keyFile: "pc.key" },
      allowedHosts: ["h1", "h2"],
      checksClientAddress: false,
    });
  });
});

describe("invalid input produces a one-line error that names the field and the problem", () => {
  const cases: [line: string, expected: string][] = [
    ["--elction-timeout 5", "keelson: unknown flag --elction-timeout; did you mean --election-timeout?"],
    [
      "--listen_client_urls x",
      "keelson: unknown flag --listen_client_urls; did you mean --listen-client-urls?",
    ],
    ["--qqqqqqqqqqqq", `keelson: unknown flag --qqqqqqqqqqqq; run "keelson server --help" to list all flags`],
    ["server now", `keelson: unexpected argument "now"`],
    ["--pre-vote false", `keelson: unexpected argument "false"; use --pre-vote=false`],
    ["--name", "keelson: --name requires a value"],
    ["--name=", "keelson: --name: the name must not be empty"],
    ["--leader-priority m1=1,m2", `keelson: --leader-priority: "m2" must have the form NAME=NUMBER`],
    ["--leader-priority m1=1,m1=2", "keelson: --leader-priority: m1 is listed twice"],
    [
      "--leader-priority m1=1",
      "keelson: --leader-priority: lists members by name, which requires --name or --peers",
    ],
    ["--pre-vote=maybe", `keelson: --pre-vote: "maybe" must be true or false`],
    ["--version=maybe", `keelson: --version: "maybe" must be true or false`],
    ["-- --name one", `keelson: unexpected argument "--"`],
    ["--snapshot-count ten", `keelson: --snapshot-count: "ten" is not a whole number`],
    ["--snapshot-count 1.5", `keelson: --snapshot-count: "1.5" is not a whole number`],
    ["--snapshot-count 1d", `"1d" is not a whole number; omit the unit`],
    ["--snapshot-count -1", "keelson: --snapshot-count: -1 is too small; the minimum is 1"],
    ["--heartbeat-interval 0", "keelson: --heartbeat-interval: 0 is too small; the minimum is 1"],
    ["--snapshot-count x --snapshot-count 5", `keelson: --snapshot-count: "x" is not a whole number`],
    ["--election-timeout 50001", "keelson: --election-timeout: 50001 is too large; the maximum is 50000"],
    [
      "--election-timeout 499",
      "keelson: --election-timeout: the election timeout (499 ms) must be at least five times the heartbeat interval (100 ms)",
    ],
    [
      "--heartbeat-interval 201",
      "keelson: --heartbeat-interval: the election timeout (1000 ms) must be at least five times the heartbeat interval (201 ms)",
    ],
    ["--warning-apply-duration 5", `is not a duration such as 100ms or 1h30m; add a unit, for example 5s`],
    [
      "--compact-hash-check-time -1s",
      "keelson: --compact-hash-check-time: -1s is too short; the minimum is 1ms",
    ],
    ["--auto-compaction-retention -1", `"-1" must be a number, or a duration`],
    ["--auto-compaction-mode revision --auto-compaction-retention 1h", `"1h" must be a number of revisions`],
    [
      "--auto-compaction-mode never",
      `keelson: --auto-compaction-mode: "never" is not one of periodic, revision`,
    ],
    ["--log-level loud", `keelson: --log-level: "loud" is not one of debug, info, warn, error, fatal`],
    ["--log-outputs default,stdout", `keelson: --log-outputs: "default" cannot be combined`],
    ["--feature-gates Lease=true", `unknown feature gate "Lease"`],
    ["--feature-gates LeaseCheckpoint", `"LeaseCheckpoint" must have the form Gate=true`],
    ["--listen-client-urls http://example.com:2379", "must use an IP address or localhost, not a hostname"],
    [
      "--listen-client-urls 127.0.0.1:2379",
      `"127.0.0.1:2379" is not a valid URL, such as http://127.0.0.1:2379`,
    ],
    ["--listen-client-urls http://127.0.0.1", "the address must have the form host:port"],
    ["--listen-client-urls http://127.0.0.1:99999", "port 99999 is out of range (maximum 65535)"],
    ["--listen-client-urls http://127.0.0.1:1/path", "the URL must not have a path"],
    ["--listen-client-urls ftp://127.0.0.1:1", "the scheme must be http, https, unix or unixs, not ftp"],
    [
      "--listen-client-urls https://127.0.0.1:1",
      "TLS key/cert (--cert-file, --key-file) must be provided for client url https://127.0.0.1:1",
    ],
    ["--listen-client-urls unixs:///run/a.sock", "must be provided for client url unixs:///run/a.sock"],
    ["--listen-metrics-urls https://127.0.0.1:1", "must be provided for metrics secure url"],
    ["--listen-peer-urls https://127.0.0.1:1", "(--peer-cert-file, --peer-key-file) must be provided"],
    ["--listen-client-urls unix://", "the socket path is missing"],
    [`--listen-client-urls unix:///${"x".repeat(107)}`, "the socket path must not exceed 107 bytes"],
    ["--listen-client-urls unix:///a%", "use %25 for a literal percent sign"],
    ["--listen-client-urls http://:2379", "the host is empty"],
    ["--listen-client-urls=,", `"" is not a valid URL`],
    ["--listen-client-urls http://[zz]:1", `"zz" is not a valid IPv6 address`],
    ["--listen-client-urls http://0.0.0.0:2379", "keelson: --advertise-client-urls: is required"],
    ["--listen-client-urls http://[::]:2379", "keelson: --advertise-client-urls: is required"],
    ["--listen-metrics-urls http://localhost:2379", "is already used by a client listener"],
    ["--listen-peer-urls http://localhost:2379", "is already used by another listener"],
    ["--cert-file c.pem", "keelson: --cert-file: requires --key-file"],
    ["--peer-client-key-file k.pem", "--peer-client-key-file: requires --peer-client-cert-file"],
    ["--auto-tls --client-cert-auth", "--client-cert-auth: requires --trusted-ca-file; set it to the CA"],
    ["--auto-tls --client-crl-file c.crl", "--client-crl-file: requires --trusted-ca-file"],
    ["--peer-auto-tls --peer-cert-allowed-cn m1", "--peer-cert-allowed-cn: requires --peer-trusted-ca-file"],
    [
      "--peer-cert-file c --peer-key-file k --peer-trusted-ca-file c --peer-cert-allowed-cn a --peer-cert-allowed-hostname b",
      "--peer-cert-allowed-hostname: and --peer-cert-allowed-cn are mutually exclusive",
    ],
    [
      "--peer-auto-tls --peer-trusted-ca-file c",
      "--peer-trusted-ca-file: cannot be combined with --peer-auto-tls",
    ],
    [
      "--auto-tls --self-signed-cert-validity 0",
      "--self-signed-cert-validity: 0 is out of range; specify 1 to 100 years",
    ],
    ["--tls-min-version TLS1.3 --tls-max-version TLS1.2", "must not be greater than --tls-max-version"],
    ["--cipher-suites TLS_FOO", `--cipher-suites: unexpected TLS cipher suite "TLS_FOO"`],
    ["--cipher-suites ECDHE-RSA-AES128-GCM-SHA256", "unexpected TLS cipher suite"],
    ["--cipher-suites TLS_RSA_WITH_RC4_128_SHA", "these cipher suites are weak and not supported"],
    [
      "--cipher-suites TLS_AES_128_GCM_SHA256 --tls-max-version TLS1.2",
      "must include at least one TLS 1.2 cipher suite",
    ],
    [
      "--cipher-suites TLS_AES_128_GCM_SHA256 --tls-min-version TLS1.3",
      "cipher suites cannot be configured when only TLS1.3 is enabled",
    ],
    ["--tls-min-version 1.3", `keelson: --tls-min-version: "1.3" is not one of TLS1.2, TLS1.3`],
    [
      "--auth-token jwt,sign-method=RS256",
      "keelson: --auth-token: jwt requires a key file in pub-key or priv-key",
    ],
    ["--auth-token jwt,sign-method=RS256,pub-key=/no/such", `keelson: --auth-token: cannot read "/no/such"`],
    [
      "--auth-token jwt,sign-method=none,pub-key=/no/such",
      `jwt requires a sign-method such as RS256, not "none"`,
    ],
    ["--auth-token ldap", `"***" must be simple or jwt,...`],
    ["--proxy on", "keelson: --proxy: etcd's v2 proxy is not supported"],
    ["--write-out json", "keelson: --write-out requires --check"],
    ["--check -w yaml", `keelson: --write-out: "yaml" is not one of text, json`],
    ["--enable-log-rotation", "keelson: --enable-log-rotation: requires exactly one file in --log-outputs"],
    ["--enable-log-rotation --log-outputs a,b", "requires exactly one file"],
    ["--log-rotation-config-json {", `--log-rotation-config-json: "{" is not valid JSON`],
    ["--log-rotation-config-json []", "must be a JSON object"],
    [`--log-rotation-config-json {"maxsize":1.5}`, "maxsize must be a whole number, not 1.5"],
    [`--log-rotation-config-json {"compress":1}`, "compress must be true or false, not 1"],
    ["--logger log4j", `keelson: --logger: "log4j" is not one of zap`],
    ["--max-learners 1 --experimental-max-learners 2", "set the same option; specify only max-learners"],
    ["--config-file /does/not/exist", `keelson: --config-file: cannot read "/does/not/exist" (ENOENT)`],
    ["--cors console.example", `--cors: "console.example" is not a valid origin, such as https://`],
    ["--cors https://a/ui", "is not a valid origin"],
    ["--host-whitelist http://a", "is not a valid hostname; omit the scheme and port"],
    ["--host-whitelist a:2379", "omit the scheme and port"],
    ["--name a=c", `must not contain "," or "="`],
    ["--name a\nb\u009b", String.raw`--name: "a\nb\u009b" must not contain control characters`],
  ];
  test.each(cases)("%j", (line, expected) => {
    expect(refusedLine(line)).toContain(expected);
  });
});

describe("bootstrap-only settings", () => {
  const cases: [line: string, expected: string][] = [
    ["--initial-cluster a=http://h:1", `this member's name, "default", is not in the list`],
    ["--initial-cluster default", `"default" must have the form name=url`],
    [
      "--initial-cluster a\nb=http://h:1",
      String.raw`--initial-cluster: "a\nb" must not contain control characters`,
    ],
    [
      "--initial-cluster default=http://localhost:2380,b=http://localhost:2380",
      `"default" and "b" both use http://localhost:2380; peer URLs must be unique`,
    ],
    [
      "--initial-cluster default=http://localhost:2380,b=http://h:1,b=http://h:1",
      "the URL http://h:1 is listed twice",
    ],
    [
      "--listen-peer-urls http://0.0.0.0:2380 --initial-cluster default=http://h:1,b=http://h:2",
      "--initial-advertise-peer-urls: is required because other members cannot connect to the listen address http://0.0.0.0:2380",
    ],
    [
      "--join http://h:2379 --listen-peer-urls http://[::]:2380",
      "--initial-advertise-peer-urls: is required",
    ],
    ["--join h:2379", `"h:2379" is not a valid URL`],
    ["--initial-advertise-peer-urls h:2380", `--initial-advertise-peer-urls: "h:2380" is not a valid URL`],
    [
      "--join http://h:2379 --initial-cluster default=http://localhost:2380",
      "--join: gets the member list from the running cluster; remove --initial-cluster",
    ],
    ["--join http://h:2379 --force-new-cluster", "cannot be combined with --force-new-cluster"],
    ["--join-as-learner", "--join-as-learner: requires --join"],
    ["--cert a.crt --key a.key", "--cert: requires --join"],
    ["--join https://h:2379 --cert a.crt", "--cert requires --key"],
    ["--join https://h:2379 --cacert /does/not/exist", "--cacert: cannot read /does/not/exist"],
    [
      "--initial-cluster default=http://h:1",
      "differ from --initial-advertise-peer-urls (mismatched: http://h:1, http://localhost:2380)",
    ],
    ["--discovery-token t", "--discovery-token: the discovery service is not supported"],
    [
      "--discovery-srv example.com --initial-cluster default=http://localhost:2380",
      "--discovery-srv: cannot be combined with --initial-cluster",
    ],
    [
      "--discovery-srv example.com --listen-peer-urls http://0.0.0.0:2380",
      "--initial-advertise-peer-urls: is required",
    ],
  ];
  test.each(cases)("%s is an error only for a member without data", (line, expected) => {
    const { options } = serve(line);
    expect(options.bootstrapProblem).toContain(expected);
    expect(options.initialCluster.map(({ name }) => name)).toContain(options.name);
  });
});

test("no password is printed", () => {
  expect(refusedLine("--listen-client-urls http://me:s3cret@127.0.0.1:1")).toBe(
    `keelson: --listen-client-urls: "http://***@127.0.0.1:1": the URL must not contain a username`,
  );
  const { options, warnings } = serve("--discovery-password s3cret --discovery-password s3cret2");
  expect([options.bootstrapProblem, ...warnings].join()).not.toContain("s3cret");
});

describe("flags without effect are accepted with a warning", () => {
  const cases: [line: string, expected: string][] = [
    ["--backend-bbolt-freelist-type map", "has no effect: Keelson uses SQLite"],
    ["--max-snapshots 3", "--max-snapshots has no effect"],
    ["--logger=zap", "--logger has no effect"],
    ["--v2-deprecation write-only", "--v2-deprecation has no effect: Keelson has no v2 store"],
    ["--socket-reuse-port", "--socket-reuse-port has no effect"],
    ["--experimental-max-learners 1", "--experimental-max-learners is deprecated; use max-learners"],
    [
      "--experimental-initial-corrupt-check=true",
      "is deprecated; use feature-gates with InitialCorruptCheck",
    ],
    ["--feature-gates PriorityRequest=true", "feature gate PriorityRequest has no effect"],
    ["--snapshot", "--snapshot has no effect: it is obsolete, and etcd also ignores it"],
    ["--unsafe-no-fsync", "acknowledged writes can be lost"],
    ["--raft-read-timeout 5s", "--raft-read-timeout has no effect"],
    [
      "--cert-file c --key-file k --auto-tls --listen-client-urls https://127.0.0.1:1",
      "ignoring client auto TLS since certs given",
    ],
    [
      "--cipher-suites TLS_RSA_WITH_RC4_128_SHA,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
      "cipher suite TLS_RSA_WITH_RC4_128_SHA is ignored",
    ],
    ["--enable-v2 --proxy off --debug", "--enable-v2 has no effect: the v2 API is not supported"],
    ["--max-request-bytes 4294967296", "4294967296 exceeds the maximum; using 1073741824"],
    ["--name one --name two", `--name is specified more than once; using the last value, "two"`],
  ];
  test.each(cases)("%s", (line, expected) => {
    const { warnings } = serve(line);
    expect(warnings.join("\n")).toContain(expected);
  });

  test("an old name still takes effect", () => {
    expect(
      serve("--experimental-watch-progress-notify-interval 5s").options.watchProgressNotifyIntervalMs,
    ).toBe(5000);
    expect(serve("--experimental-enable-lease-checkpoint=false").options.leaseCheckpoint).toBe(false);
  });
});

describe("variables", () => {
  test("flags override variables, KEELSON_ overrides ETCD_, and overridden settings are reported", () => {
    const environment = { ETCD_NAME: "etcd", KEELSON_NAME: "keelson", ETCD_MAX_TXN_OPS: "7" };
    const first = serve("", environment);
    expect(first.options).toMatchObject({ name: "keelson", txnOpsMax: 7 });
    expect(first.warnings).toEqual(["ETCD_NAME is overridden by KEELSON_NAME"]);
    const second = serve("--name flag", environment);
    expect(second.options.name).toBe("flag");
    expect(second.warnings).toContain("KEELSON_NAME is overridden by --name");
  });

  test("an unknown variable is ignored with a suggestion; unrelated and empty ones cause no warning", () => {
    const { warnings, options } = serve("", {
      ETCD_LISTEN_CLIENT_URL: "http://127.0.0.1:1",
      ETCD_NAME: "",
      ETCD_PORT_2379_TCP_ADDR: "10.0.0.1",
      KEELSON_SERVICE_HOST: "10.0.0.2",
      ETCDCTL_API: "3",
      PATH: "/bin",
    });
    expect(warnings).toEqual([
      "ignoring unknown environment variable ETCD_LISTEN_CLIENT_URL; did you mean ETCD_LISTEN_CLIENT_URLS?",
    ]);
    expect(options.listenClientEndpoints[0]?.url).toBe("http://localhost:2379");
  });

  test("Windows line endings in an environment file are stripped", () => {
    const { options } = serve("", { ETCD_NAME: "m1\r", ETCD_SNAPSHOT_COUNT: "500\r", ETCD_WAL_DIR: "\r" });
    expect(options).toMatchObject({ name: "m1", snapshotEntries: 500, walDirectory: undefined });
  });

  test("a bad value names the variable", () => {
    expect(refusedLine("", { ETCD_MAX_TXN_OPS: "many" })).toBe(
      `keelson: ETCD_MAX_TXN_OPS: "many" is not a whole number`,
    );
    expect(refusedLine("", { KEELSON_CERT_FILE: "c.pem" })).toContain(
      "KEELSON_CERT_FILE: requires --key-file",
    );
  });

  test.each([...flagNames])("ETCD_ and KEELSON_ variables exist for %s", (name) => {
    const variable = `ETCD_${name.toUpperCase().replaceAll("-", "_")}`;
    const parsed = parseCommandLine([], { [variable]: flagOf(name).fallback ?? "" });
    const said = parsed.kind === "server" ? parsed.warnings.join() : JSON.stringify(parsed);
    expect(said).not.toContain("unknown environment variable");
  });
});

describe("the configuration file", () => {
  test("replaces all flags and variables, which are named in warnings", () => {
    const path = configFile(`
name: from-file
listen-client-urls: http://127.0.0.1:23
log-outputs: [stderr]
auto-compaction-retention: 2
pre-vote: false
max-txn-ops: 256
client-transport-security:
  cert-file: ''
  client-cert-auth: false
`);
    const { options, warnings } = serve(`--config-file ${path} --name flag`, { ETCD_MAX_REQUEST_BYTES: "5" });
    expect(options).toMatchObject({
      name: "from-file",
      dataDirectory: "from-file.keelson",
      logOutputs: ["stderr"],
      autoCompaction: { mode: "periodic", periodMs: 7_200_000 },
      preVote: false,
      txnOpsMax: 256,
      requestBytesMax: 1_572_864,
    });
    expect(warnings).toEqual([
      `--name is ignored because the configuration file ${path} takes precedence`,
      `ETCD_MAX_REQUEST_BYTES is ignored because the configuration file ${path} takes precedence`,
    ]);
  });

  test("replaces variables that would be refused without it", () => {
    const environment = {
      ETCD_CONFIG_FILE: configFile("name: from-file"),
      ETCD_PROXY: "on",
      ETCD_MAX_LEARNERS: "2",
      ETCD_EXPERIMENTAL_MAX_LEARNERS: "many",
    };
    const { options, warnings } = serve("", environment);
    expect(options).toMatchObject({ name: "from-file", learnersMax: 1 });
    expect(warnings).toHaveLength(3);
  });

  test("may be JSON, may come from a variable, and reads bare durations as nanoseconds like etcd", () => {
    const path = configFile(
      JSON.stringify({ "grpc-keepalive-min-time": 1_500_000_000, "compaction-sleep-interval": "20ms" }),
    );
    expect(serve("", { ETCD_CONFIG_FILE: path }).options).toMatchObject({
      keepaliveMinimumIntervalMs: 1500,
      compactionPauseMs: 20,
    });
  });

  const cases: [title: string, content: string, expected: string][] = [
    ["an unknown key", "listen-client-url: http://127.0.0.1:1", "did you mean listen-client-urls?"],
    ["a bad value", "max-txn-ops: lots", `"lots" is not a whole number`],
    ["a block in place of a value", "name: {a: b}", "must be a single value"],
    [
      "an incomplete key pair",
      "peer-transport-security: {cert-file: c.pem}",
      "peer-transport-security.cert-file in",
    ],
    ["an unknown key in a block", "client-transport-security: {cert-fil: x}", "did you mean cert-file?"],
    ["broken YAML", "name: [", "config-"],
    ["a top-level list", "- name", "expected key-value pairs"],
  ];
  test.each(cases)("refuses %s", (_, content, expected) => {
    const path = configFile(content);
    const line = refusedLine(`--config-file ${path}`);
    expect(line).toContain(expected);
    expect(line).toContain(path);
  });

  test("does not make a refused flag acceptable", () => {
    expect(refusedLine(`--config-file ${configFile("name: x")} --proxy on`)).toContain(
      "--proxy: etcd's v2 proxy",
    );
  });
});

/**
 * All flags in `etcd --help` and the source of etcd 3.6, except those for help,
 * version and the configuration file.
 */
const etcdFlags = `
    advertise-client-urls auth-token auth-token-ttl auto-compaction-mode auto-compaction-retention
    auto-tls backend-batch-interval backend-batch-limit backend-bbolt-freelist-type bcrypt-cost
    bootstrap-defrag-threshold-megabytes cert-file cipher-suites client-cert-allowed-hostname
    client-cert-auth client-cert-file client-crl-file client-key-file compact-hash-check-time
    compaction-batch-limit compaction-sleep-interval corrupt-check-time cors data-dir discovery
    discovery-cacert discovery-cert discovery-dial-timeout discovery-endpoints discovery-fallback
    discovery-insecure-skip-tls-verify discovery-insecure-transport discovery-keepalive-time
    discovery-keepalive-timeout discovery-key discovery-password discovery-proxy
    discovery-request-timeout discovery-srv discovery-srv-name discovery-token discovery-user
    distributed-tracing-address distributed-tracing-instance-id distributed-tracing-sampling-rate
    distributed-tracing-service-name downgrade-check-time election-timeout enable-distributed-tracing
    enable-grpc-gateway enable-log-rotation enable-pprof
    experimental-bootstrap-defrag-threshold-megabytes experimental-compact-hash-check-enabled
    experimental-compact-hash-check-time experimental-compaction-batch-limit
    experimental-compaction-sleep-interval experimental-corrupt-check-time
    experimental-distributed-tracing-address experimental-distributed-tracing-instance-id
    experimental-distributed-tracing-sampling-rate experimental-distributed-tracing-service-name
    experimental-downgrade-check-time experimental-enable-distributed-tracing
    experimental-enable-lease-checkpoint experimental-enable-lease-checkpoint-persist
    experimental-initial-corrupt-check experimental-memory-mlock
    experimental-peer-skip-client-san-verification experimental-snapshot-catchup-entries
    experimental-stop-grpc-service-on-defrag experimental-txn-mode-write-with-shared-buffer
    experimental-warning-apply-duration experimental-warning-unary-request-duration
    experimental-watch-progress-notify-interval feature-gates force-new-cluster grpc-keepalive-interval
    grpc-keepalive-min-time grpc-keepalive-timeout heartbeat-interval host-whitelist
    initial-advertise-peer-urls initial-cluster initial-cluster-state initial-cluster-token
    initial-election-tick-advance key-file listen-client-http-urls listen-client-urls
    listen-metrics-urls listen-peer-urls log-format log-level log-outputs log-rotation-config-json
    logger max-concurrent-streams max-learners max-request-bytes max-snapshots max-txn-ops max-wals
    memory-mlock metrics name peer-auto-tls peer-cert-allowed-cn peer-cert-allowed-hostname
    peer-cert-file peer-client-cert-auth peer-client-cert-file peer-client-key-file peer-crl-file
    peer-key-file peer-skip-client-san-verification peer-trusted-ca-file pre-vote quota-backend-bytes
    raft-read-timeout raft-write-timeout self-signed-cert-validity snapshot-catchup-entries
    snapshot-count socket-reuse-address socket-reuse-port strict-reconfig-check tls-max-version
    tls-min-version trusted-ca-file unsafe-no-fsync v2-deprecation wal-dir warning-apply-duration
    warning-unary-request-duration watch-progress-notify-interval
`;

describe("the table of flags", () => {
  test("contains every flag of etcd 3.6, under its current or former name", () => {
    const names = new Set<string>([...flagNames, ...oldNames.keys()]);
    for (const name of words(etcdFlags.trim().replaceAll(/\s+/g, " "))) expect(names).toContain(name);
  });

  test("marks exactly the flags that etcd lacks as Keelson's own, and implements each of them", () => {
    const ofEtcd = new Set<string | undefined>(etcdFlags.split(/\s+/).map(flagBehind));
    expect(flagNames.filter(isOwnFlag)).toEqual(flagNames.filter((name) => !ofEtcd.has(name)));
    for (const name of flagNames.filter(isOwnFlag)) expect(flagOf(name).status.kind).toBe("implemented");
  });

  test.each([...flagNames])("the default of %s is a valid value", (name) => {
    const { fallback, type } = flagOf(name);
    if (fallback !== undefined) type.parse(fallback);
    const given = parseCommandLine([`--${name}=${fallback ?? "http://localhost:2379"}`], {});
    if (name !== "initial-cluster") expect(given.kind).toBe("server");
  });
});
