import { describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { readConfigFile } from "./config-file";
import { parseCommandLine } from "./parse";
import type { ServerOptions } from "./server-options";

/** Starts with this configuration file, named F. Returns the options, or the error message. */
function start(
  content: string | Uint8Array,
): { options: ServerOptions; warnings: readonly string[] } | string {
  const directory = mkdtempSync(join(tmpdir(), "keelson-config-"));
  const path = join(directory, "F");
  try {
    writeFileSync(path, content);
    const command = parseCommandLine(["--config-file", path], {});
    if (command.kind === "refused") return command.line.replaceAll(path, "F");
    if (command.kind !== "server") throw new Error(command.kind);
    return { ...command, warnings: command.warnings.map((one) => one.replaceAll(path, "F")) };
  } finally {
    rmSync(directory, { recursive: true });
  }
}

function served(content: string | Uint8Array): { options: ServerOptions; warnings: readonly string[] } {
  const started = start(content);
  if (typeof started === "string") throw new Error(started);
  return started;
}

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

/** All keys of the sample files that come with etcd 3.4 to 3.6. */
const sample = `
# A member.
name: 'm1'
data-dir:
wal-dir:
snapshot-count: 10000
heartbeat-interval: 100
election-timeout: 1000
quota-backend-bytes: 0
listen-peer-urls: http://localhost:2380
listen-client-urls: http://localhost:2379
max-snapshots: 5
max-wals: 5
cors:
initial-advertise-peer-urls: http://localhost:2380
advertise-client-urls: http://localhost:2379
discovery:
discovery-fallback: 'proxy'
discovery-proxy:
discovery-srv:
initial-cluster:
initial-cluster-token: 'etcd-cluster'
initial-cluster-state: 'new'
strict-reconfig-check: false
enable-v2: true
enable-pprof: true
proxy: 'off'
proxy-failure-wait: 5000
proxy-refresh-interval: 30000
proxy-dial-timeout: 1000
proxy-write-timeout: 5000
proxy-read-timeout: 0
client-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
peer-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
  allowed-cn:
  allowed-hostname:
self-signed-cert-validity: 1
debug: false
log-package-levels:
log-level: debug
logger: zap
log-outputs: [stderr]
force-new-cluster: false
auto-compaction-mode: periodic
auto-compaction-retention: "1"
cipher-suites: [
  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
]
tls-min-version: 'TLS1.2'
tls-max-version: 'TLS1.3'
`;

test("etcd's sample file of any version starts a member, and each key without effect is named", () => {
  const { options, warnings } = served(sample);
  expect(options).toMatchObject({
    name: "m1",
    dataDirectory: "m1.keelson",
    strictReconfigurationCheck: false,
    autoCompaction: { mode: "periodic", periodMs: 3_600_000 },
    logLevel: "debug",
    logOutputs: ["stderr"],
    bootstrapProblem: undefined,
  });
  expect(warnings).toContain("enable-v2 in F:25 has no effect: the v2 API is not supported");
  expect(warnings.filter((one) => /data-dir|cors|cert-file/.test(one))).toEqual([]);
});

test("what RKE2 writes starts a member", () => {
  const { options } = served(`advertise-client-urls: http://10.0.0.1:2379
client-transport-security: {}
data-dir: /var/lib/rancher/rke2/server/db/etcd
election-timeout: 5000
experimental-initial-corrupt-check: true
experimental-watch-progress-notify-interval: 5000000000
heartbeat-interval: 500
listen-client-urls: http://10.0.0.1:2379,http://127.0.0.1:2379
listen-metrics-urls: http://127.0.0.1:2381
log-outputs:
- stderr
logger: zap
name: server-1
peer-transport-security: {}
snapshot-count: 10000
socket-options:
  reuse-address: true
  reuse-port: true
`);
  expect(options).toMatchObject({ watchProgressNotifyIntervalMs: 5000, initialCorruptCheck: true });
});

describe("a file gives the same as a clean one", () => {
  const clean = "name: m1\nsnapshot-count: 5000\npre-vote: false\ndata-dir: /d\n";
  const { effectiveFlags } = served(clean).options;
  const variants: [title: string, content: string | Uint8Array][] = [
    ["with a byte-order mark", `\ufeff${clean}`],
    ["put together from files with such marks", clean.replaceAll(/^/gm, "\ufeff")],
    ["with characters that nobody sees", clean.replaceAll(/$/gm, "\u200b")],
    ["with Windows line ends", clean.replaceAll("\n", "\r\n")],
    ["with old Mac line ends behind a comment", `# Keelson member\r${clean.replaceAll("\n", "\r")}`],
    ["in UTF-16", Buffer.from(`\ufeff${clean}`, "utf16le")],
    [
      "with no-break spaces behind colons and values",
      clean.replaceAll(": ", ":\u00a0").replaceAll("\n", "\u00a0\n"),
    ],
    ["with tabs behind colons and values", clean.replaceAll(": ", ":\t").replaceAll("\n", "\t\n")],
    ["with blanks before colons", clean.replaceAll(":", " :")],
    ["with everything in quotes", clean.replaceAll(/: (.*)/g, `: "$1"`)],
    ["with names in quotes", clean.replaceAll(/^([\w-]+)/gm, "'$1'")],
    ["with capital names, as etcd takes them", clean.replace("name", "NAME").replace("pre-vote", "Pre-Vote")],
    ["with YAML 1.1's words for false", clean.replace("false", "off")],
    ["with such a word in quotes", clean.replace("false", "'No'")],
    ["with an underscore in a number", clean.replace("5000", "5_000")],
    ["with an exponent", clean.replace("5000", "5e3")],
    ["with a point", clean.replace("5000", "5000.0")],
    ["between marks of a document", `%YAML 1.1\n---\n${clean}...\n---\n`],
    ["as JSON", `{"name":"m1","snapshot-count":5000,"pre-vote":false,"data-dir":"/d"}`],
    ["with a text in a block", clean.replace("m1", "|\n  m1")],
    [
      "as JSON with tabs",
      `{\n\t"name": "m1",\n\t"snapshot-count": 5000,\n\t"pre-vote": false,\n\t"data-dir": "/d"\n}\n`,
    ],
    ["with a block that brings itself along", `&all\n<<: *all\n${clean}`],
    ["by reference", `name: &n m1\n${clean.slice(9)}wal-dir:\ninitial-cluster-token: etcd-cluster`],
  ];
  test.each(variants)("%s", (_, content) => {
    const { options, warnings } = served(content);
    expect(options.effectiveFlags).toEqual(effectiveFlags);
    expect(warnings).toEqual([]);
  });
});

describe("texts stay the texts that stand in the file", () => {
  test.each(["1.10", "0123", "1e3", "yes", "on", "0x1F", "2026-01-01", "1_000", "12:30:45", ".5", "1.0"])(
    "%s",
    (text) => {
      const { options } = served(`name: ${text}\ninitial-cluster-token: ${text}`);
      expect(options).toMatchObject({ name: text, initialClusterToken: text });
    },
  );
});

test("of a name given twice the last one counts, and both lines are named", () => {
  const { options, warnings } = served("name: a\n\nNAME: b\nsocket-options:\nsocket-options: {}");
  expect(options.name).toBe("b");
  expect(warnings).toEqual([
    "F: name is set on lines 1 and 3; using the last value",
    "F: socket-options is set on lines 4 and 5; using the last value",
  ]);
});

test.each(["", "# name: m1\n", "---\n", "name:\n"])("%j sets nothing and is warned of", (content) => {
  expect(served(content).warnings).toEqual(["F contains no settings; using the defaults"]);
});

test("a small number for a duration is in nanoseconds, as in etcd, and warned of", () => {
  expect(served("grpc-keepalive-min-time: 5").warnings).toEqual([
    "grpc-keepalive-min-time in F:1: a number without a unit is in nanoseconds, as in etcd; use 5s for seconds",
  ]);
  expect(served("grpc-keepalive-min-time: 5000000000").options.keepaliveMinimumIntervalMs).toBe(5000);
});

test("a block can be shared and overruled", () => {
  const { byFlag, warnings } = readConfigFile(
    bytes(`client-transport-security: &tls {cert-file: a, key-file: k}
peer-transport-security:
  cert-file: b
  <<: *tls`),
    "F",
  );
  expect([...byFlag].map(([name, { text }]) => `${name}=${text}`)).toEqual([
    "cert-file=a",
    "key-file=k",
    "peer-cert-file=b",
    "peer-key-file=k",
  ]);
  expect(warnings).toEqual([]);
});

describe("one line names the file, the line and the cause", () => {
  const cases: [content: string | Uint8Array, line: string][] = [
    [
      new Uint8Array(300),
      "keelson: F: contains only zero bytes, possibly after a power failure; write the file again",
    ],
    [
      "name: m1\nwal-dir: /w\0\0\0",
      "keelson: F: line 2 contains zero bytes, possibly after a power failure or a full disk",
    ],
    [
      Buffer.from("name: K\xf6ln-1", "latin1"),
      "keelson: F: line 1 is not UTF-8, and may use a legacy encoding such as Windows-1252 (ANSI); save the file as UTF-8",
    ],
    [
      "name: m1\n---\nname: m2",
      "keelson: F:3: unexpected second YAML document; the file must contain only one",
    ],
    ["name: m1\n\twal-dir: /w", "keelson: F:2: the line is indented with a tab; YAML requires spaces"],
    ["wal-dir: /w\n\u00a0name: m1", "keelson: F:2: the line is indented with a no-break space (U+00A0)"],
    ["```yaml\nname: m1\n```", "keelson: F:1: unexpected Markdown code fence; remove it"],
    ['{\n  // mine\n  "name": "m1"\n}', "keelson: F:2: comments must start with #"],
    ["wal-dir: /w\nname=m1", 'keelson: F:2: expected "key: value"'],
    ["wal-dir: /w\nname:m1\n", 'keelson: F:2: expected "key: value"'],
    ["name: m1\n  wal-dir: /w", "keelson: F:1: "],
    ["name: “m1”", `keelson: name in F:1: typographic quotes are not YAML quotes; replace them with "`],
    ["wal-dir: /w\nnmae: m1", "keelson: unknown setting nmae in F:2; did you mean name?"],
    [
      "peer-transport-security:\n  cert-fil: x",
      "keelson: unknown setting peer-transport-security.cert-fil in F:2; did you mean cert-file?",
    ],
    ["peer-transport-security: x", "keelson: F:1: peer-transport-security must contain key-value pairs"],
    ["name: [{}]", "keelson: name in F:1: must be a single value"],
    ["snapshot-count: 1.5", `keelson: snapshot-count in F:1: "1.5" is not a whole number`],
    ["proxy: on", "keelson: proxy in F:1: etcd's v2 proxy is not supported"],
    [`name: "m\\n1"`, String.raw`keelson: name in F:1: "m\n1" must not contain control characters`],
    [`name: "\\u001b[31mm1"`, "must not contain control characters"],
  ];
  test.each(cases)("%j", (content, line) => {
    const refused = start(content);
    expect(refused).toBeString();
    expect(refused).toContain(line);
    expect(refused).not.toContain("\n");
  });
});

test("discovery that is not there stops only a first start", () => {
  const client =
    "{endpoints: [a, b], dial-timeout: 2000000000, secure: {insecure-transport: true}, auth: {username: u}}";
  for (const inner of ["endpoints: [a, b]", `client: ${client}`]) {
    const { options } = served(`discovery-config: {token: t, ${inner}}`);
    expect(options.bootstrapProblem).toContain("F:1: the discovery service is not supported");
  }
});

test.each(["“echo hunter2”", "|hunter2", "> echo hunter2", "[a] hunter2"])(
  "the error about the key command %s does not quote it",
  (value) => {
    const refused = start(`encryption-key-command: ${value}`);
    expect(refused).toContain("F:1");
    expect(refused).not.toContain("hunter2");
  },
);

describe("text that would be misread", () => {
  test.each([
    ["backup-schedule: @daily", "F:1: a value that starts with @ must be enclosed in quotes"],
    ["backup-schedule: */5 * * * *", "quote values that start with a special character"],
    ["cors: *", "F:1: a value that starts with * or & must be enclosed in quotes"],
    ["ETCD_NAME=m1\n", "F is an environment file"],
    ["listen-peer-urls: http://${IP}:2380", "(environment variables are not expanded"],
  ])("%j is rejected with the fix", (content, fix) => {
    expect(start(content)).toContain(fix);
  });

  test.each([
    ["host-whitelist: *.example", "F:1: unknown YAML alias; quote values"],
    ["initial-cluster-token: !secret", "F:1: unsupported YAML tag; quote values"],
    ["name: !host m1", "F:1: unsupported YAML tag; quote values"],
    ["data-dir: ~/data", "data-dir in F:1: ~ is not expanded"],
    ["name: ${HOSTNAME}", "name in F:1: environment variables are not expanded"],
    ['name: "{{ host }}"', "unrendered"],
    [
      "name: m1\ninitial-cluster-token: #1",
      "initial-cluster-token in F:2 is empty because # starts a comment",
    ],
  ])("%j causes a warning", (content, warning) => {
    expect(served(content).warnings).toEqual([expect.stringContaining(warning)]);
  });

  test("comments, and variables in a shell command, cause no warning", () => {
    const content =
      'wal-dir: # none\ndata-dir:\n#name: old\nname: m1\nencryption-key-command: cat "$HOME/key"\nlog-level:\n  #debug\n';
    expect(served(content).warnings).toEqual([]);
  });

  test.each([
    ['"/var/lib/k"', "the quotes are part of the value"],
    ["/var/lib/k # data", "the text after # is part of the value"],
    ["/var/lib/k ", "the leading or trailing whitespace"],
    ["$(STATE)/k", "environment variables are not expanded"],
  ])("the variable %j is used as is, with a warning", (value, warning) => {
    expect(parseCommandLine(["--check"], { ETCD_DATA_DIR: value })).toMatchObject({
      options: { dataDirectory: value },
      warnings: [expect.stringContaining(`ETCD_DATA_DIR: ${warning}`)],
    });
  });
});
