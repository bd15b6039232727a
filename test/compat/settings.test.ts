/**
 * Settings as etcd takes them: the same flags and files are given to both, and both start or both refuse. The data
 * directory is one that cannot be, so that etcd ends once it has taken all settings, before it opens a port.
 */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { parseCommandLine } from "../../src/config/parse";
import { ensureEtcd } from "../tools/etcd";

const noDirectory = "/dev/null/data";
const directory = mkdtempSync(join(tmpdir(), "keelson-settings-"));
let reference: { readonly etcd: string };
beforeAll(async () => {
  reference = await ensureEtcd();
});
afterAll(() => rmSync(directory, { recursive: true }));

/** etcd 3.7 removed the experimental flags. Keelson must accept them with the values that their successors accept. */
const withCurrentName = (word: string): string =>
  word
    .replace("--experimental-initial-corrupt-check=", "--feature-gates=InitialCorruptCheck=")
    .replace("--experimental-", "--");

async function etcdTakes(argv: readonly string[]): Promise<boolean> {
  const etcd = Bun.spawn([reference.etcd, ...argv.map(withCurrentName)], {
    cwd: directory,
    env: {},
    stdout: "ignore",
    stderr: "pipe",
  });
  const said = await new Response(etcd.stderr).text();
  return said.includes("failed to list data directory");
}

function keelsonTakes(argv: readonly string[]): boolean {
  const command = parseCommandLine(argv, {});
  return command.kind === "server" && command.options.bootstrapProblem === undefined;
}

/** Answers those that only one of both takes. */
async function unlike(cases: readonly (readonly string[])[]): Promise<string[]> {
  const found: string[] = [];
  // Four at a time: each is a process of some milliseconds.
  const queue = [...cases];
  const work = async (): Promise<void> => {
    for (let argv = queue.shift(); argv !== undefined; argv = queue.shift()) {
      const [etcd, keelson] = [await etcdTakes(argv), keelsonTakes(argv)];
      if (etcd !== keelson) found.push(`${argv.at(-1)}: only ${etcd ? "etcd" : "keelson"} takes it`);
    }
  };
  await Promise.all([work(), work(), work(), work()]);
  return found.toSorted();
}

const numbers = [
  "",
  "0",
  "1",
  "010",
  "0x10",
  "0b11",
  "0o17",
  "1_000",
  "1__0",
  "_1",
  "08",
  "1e3",
  "1.0",
  " 5",
  "5 ",
];
const switches = ["", "1", "t", "T", "TRUE", "true", "True", "tRue", "yes", "on", "off", "no", "0", "F"];
const durations = [
  "",
  "0",
  "0s",
  "5",
  "-1s",
  "1.5s",
  "1h30m",
  "5S",
  "1d",
  "1us",
  "1µs",
  "+1s",
  ".5s",
  "1.s",
  " 1s",
];
const listeners = [
  "",
  "http://127.0.0.1:1",
  "http://127.0.0.1:1,",
  "http://127.0.0.1:1, http://127.0.0.1:2",
  "HTTP://127.0.0.1:1",
  "http://a.example:1",
  "http://127.0.0.1",
  "http://[::1]:1",
  "http://::1:1",
  "unix:///run/x.sock",
  "unix://localhost:1",
  "unix:/run/x.sock",
  "ftp://127.0.0.1:1",
  "127.0.0.1:1",
];
const flags: Readonly<Record<string, readonly string[]>> = {
  "snapshot-count": numbers,
  "snapshot-catchup-entries": numbers,
  "quota-backend-bytes": [...numbers, "-1"],
  "max-concurrent-streams": numbers,
  "max-request-bytes": [...numbers.filter((one) => one !== "0"), "4294967296"],
  "max-learners": numbers,
  "max-wals": numbers,
  "heartbeat-interval": ["0", "0x10", "200", "201"],
  "election-timeout": ["0", "499", "500", "50000", "50001"],
  "pre-vote": switches,
  "strict-reconfig-check": switches,
  "enable-grpc-gateway": switches,
  "grpc-keepalive-min-time": durations,
  "grpc-keepalive-timeout": durations,
  "watch-progress-notify-interval": durations,
  "compact-hash-check-time": durations,
  "corrupt-check-time": durations,
  "warning-apply-duration": durations,
  "backend-batch-interval": durations,
  "listen-metrics-urls": listeners,
  "listen-client-http-urls": listeners,
  "listen-peer-urls": listeners,
  "initial-cluster-state": ["new", "existing", "New"],
  "auto-compaction-mode": ["periodic", "revision", "Periodic"],
  "log-level": ["", "info", "INFO", "Warn", "panic", "loud"],
  "log-format": ["", "json", "console", "text"],
  "log-outputs": ["default", "stderr,stdout", "default,stdout"],
  logger: ["zap", "log4j"],
  "tls-min-version": ["", "TLS1.2", "TLS1.3", "tls1.2", "TLS1.1"],
  "cipher-suites": ["", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"],
  "feature-gates": [
    "",
    "CompactHashCheck=true",
    " LeaseCheckpoint = true , InitialCorruptCheck=T",
    "LeaseCheckpoint",
    "LeaseCheckpoint=yes",
    "Unknown=true",
  ],
  "experimental-initial-corrupt-check": switches,
  "experimental-watch-progress-notify-interval": durations,
  "no-such-flag": ["x"],
};

test("flag values are accepted and rejected as by etcd", async () => {
  const cases = Object.entries(flags).flatMap(([name, values]) =>
    values.map((value) => [`--data-dir=${noDirectory}`, `--${name}=${value}`]),
  );
  // Keelson also accepts days, which Go's durations lack.
  const withDays = Object.keys(flags).filter((name) => flags[name] === durations);
  expect(await unlike(cases)).toEqual(
    withDays.map((name) => `--${name}=1d: only keelson takes it`).toSorted(),
  );
});

const documents = [
  "pre-vote: yes",
  "pre-vote: Off",
  "pre-vote: y",
  "name:",
  "name: ~",
  "NAME: m1",
  "name: a\nname: b",
  'name: "m1" # comment',
  "snapshot-count: 1_000",
  "snapshot-count: 1e3",
  "snapshot-count: 1000.0",
  "snapshot-count: 1000.5",
  "snapshot-count: 010",
  "snapshot-count: 08",
  "snapshot-count: 1,000",
  "quota-backend-bytes: 2_147_483_648",
  "quota-backend-bytes: 8GB",
  "watch-progress-notify-interval: 5000000000",
  "watch-progress-notify-interval: 5e9",
  "log-outputs:\n- stderr",
  "socket-options:\n  reuse-port: true\n  reuse-address: true",
  "client-transport-security:\n  cert-file: ''",
  "client-transport-security: x",
  "peer-transport-security: {}",
  "\tname: m1",
  "name:\tm1",
  "name:m1",
  "name=m1",
  "cipher-suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256]",
  "log-level: ''",
  "listen-metrics-urls: ''",
  "enable-v2: true",
  "proxy: 'off'\nproxy-read-timeout: 0",
  "debug: true\nlog-package-levels: ''",
  "experimental-initial-corrupt-check: yes",
  "experimental-snapshot-catch-up-entries: 5",
  "next-cluster-version-compatible: true",
  "heartbeat-interval: 100ms",
  "name: x\0",
  "name: x\u001b",
];

test("configuration files are accepted and rejected as by etcd", async () => {
  const cases = documents.map((document, position) => {
    // The name shows in a failure which document it was.
    const path = join(directory, `${position} ${document.replaceAll(/[^\w: -]/g, "_")}`);
    writeFileSync(path, `data-dir: ${noDirectory}\n${document}\n`);
    return ["--config-file", path];
  });
  // Keelson also accepts units where etcd requires a plain number.
  expect(await unlike(cases)).toEqual([
    expect.stringMatching(/ quota-backend-bytes: 8GB: only keelson takes it$/),
    expect.stringMatching(/ heartbeat-interval: 100ms: only keelson takes it$/),
  ]);
});
