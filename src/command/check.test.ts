import { afterAll, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";

import { showSettings } from "./check";
import { parseCommandLine } from "../config/parse";
import { TestCa } from "../transport/tls/test-support";

const directory = mkdtempSync(join(tmpdir(), "keelson-check-"));
afterAll(() => rmSync(directory, { recursive: true }));

function check(argv: readonly string[], environment: Record<string, string> = {}) {
  const command = parseCommandLine(["--check", ...argv], environment);
  if (command.kind !== "check") throw new Error(JSON.stringify(command));
  let out = "";
  let error = "";
  const code = showSettings(command, {
    out: (text) => void (out += text),
    error: (text) => void (error += text),
  });
  return { code, out, error };
}

test("lists each effective setting with its source, and modifies nothing", () => {
  const dataDirectory = join(directory, "data");
  const { code, out, error } = check([`--data-dir=${dataDirectory}`, "--snapshot-count=0x10"], {
    ETCD_NAME: "m1",
    ETCD_MAX_WALS: "3",
  });
  expect(code).toBe(0);
  const lines = out.split("\n").map((line) => line.split(/ {2,}/));
  expect(lines).toContainEqual(["name", "m1", "ETCD_NAME"]);
  expect(lines).toContainEqual(["snapshot-count", "16", "--snapshot-count"]);
  expect(lines).toContainEqual(["initial-cluster", "m1=http://localhost:2380", "default"]);
  expect(error).toStartWith("warning: ETCD_MAX_WALS has no effect");
  expect(readdirSync(directory)).toEqual([]);
});

test("reports configuration file line numbers, optionally as JSON", () => {
  const path = join(directory, "config.yaml");
  writeFileSync(path, "name: 1.10\npre-vote: off");
  const { out, error } = check(["--config-file", path, "--write-out=json"]);
  const { settings, warnings } = JSON.parse(out) as { settings: unknown[]; warnings: unknown[] };
  expect(settings).toContainEqual({ name: "name", value: "1.10", from: `name in ${path}:1` });
  expect(settings).toContainEqual({ name: "pre-vote", value: "false", from: `pre-vote in ${path}:2` });
  expect([warnings, error]).toEqual([[], ""]);
});

test("an invalid setting is also reported in JSON output", () => {
  const problem = "unknown flag --nmae; did you mean --name?";
  const refused = { kind: "refused", line: `keelson: ${problem}`, reason: problem, exitCode: 2 } as const;
  const json = { settings: [], warnings: [], problem };
  for (const form of [["-w", "json"], ["--write-out=json"]])
    expect(parseCommandLine(["--check", ...form, "--nmae=a"], {})).toEqual({ ...refused, json });
  expect(parseCommandLine(["--check", "--nmae=a"], {})).toEqual(refused);
});

test("detects files that would prevent startup", () => {
  const tokens = join(directory, "tokens");
  writeFileSync(tokens, "s3cret-s3cret-s3cret\nother-s3cret-s3cret\n");
  const logs = join(directory, "none", "k.log");
  for (const [flag, problem] of [
    [`--admin-token-file=${tokens}`, `--admin-token-file: ${tokens}: has several lines`],
    [
      "--listen-peer-urls=https://127.0.0.1:1 --peer-cert-file=/no/c --peer-key-file=/no/k",
      "cannot read /no/c (ENOENT)",
    ],
    [`--log-outputs=stderr,${logs}`, `--log-outputs: directory ${dirname(logs)} does not exist`],
  ] as const) {
    const { code, error } = check(flag.split(" "));
    expect([code, error]).toEqual([2, expect.stringContaining(`keelson: ${problem}`)]);
    expect(error).not.toContain("s3cret");
  }
  expect(check(["--enable-log-rotation", `--log-outputs=${logs}`]).code).toBe(0);
  rmSync(tokens);
});

test("exits with the same code as a failed start", () => {
  // Uses its own directory, because the working directory may contain data of a member.
  const { code, error } = check([`--data-dir=${directory}`, "--initial-cluster=a=http://h:1"]);
  expect(code).toBe(2);
  expect(error).toContain(`keelson: --initial-cluster: this member's name, "default", is not in the list`);
});

test("checks a master key file, and neither runs nor shows a key command", () => {
  const path = join(directory, "master.key");
  writeFileSync(path, "a password");
  expect(check([`--encryption-key-file=${path}`])).toMatchObject({
    code: 2,
    error: expect.stringContaining("invalid key"),
  });
  rmSync(path);
  const { code, out } = check([`--encryption-key-command=echo token > ${path}`]);
  expect([code, out.includes(path), readdirSync(directory).includes("master.key")]).toEqual([
    0,
    false,
    false,
  ]);
});

test("--secure refuses a secret that equals the master key, and a setup without authentication", () => {
  const key = randomBytes(32);
  const [secret, keyFile, setup] = ["secret", "master.key", "open.yaml"].map((name) => join(directory, name));
  writeFileSync(secret!, key.toBase64());
  writeFileSync(keyFile!, key.toHex());
  writeFileSync(setup!, "authentication: false\n");
  const secure = ["--peers=a,b,c", `--cluster-secret-file=${secret}`, "--secure"];
  expect(check(secure)).toMatchObject({ code: 0, error: "" });
  expect(check([...secure, `--encryption-key-file=${keyFile}`]).error).toContain("contains the master key");
  expect(check([...secure, `--apply-file=${setup}`]).error).toContain("which --secure does not allow");
});

test("warns of certificates that have expired or lack the advertised address", () => {
  const ca = new TestCa(directory);
  const warningsOf = (host: string, days: number) => {
    const { certFile, keyFile } = ca.issue("own", { until: new Date(Date.now() + days * 86_400_000) });
    const urls = ["listen-client", "advertise-client"].map((name) => `--${name}-urls=https://${host}:2379`);
    return check([`--cert-file=${certFile}`, `--key-file=${keyFile}`, ...urls]).error;
  };
  expect(warningsOf("127.0.0.1", 1)).toBe("");
  expect(warningsOf("127.0.0.1", -0.5)).toContain("own.crt expired at");
  expect(warningsOf("127.0.0.9", 1)).toContain("own.crt is not valid for https://127.0.0.9:2379");
});

test("warns of a standby's certificates that have expired", () => {
  const ca = new TestCa(directory);
  const checkWithDaysLeft = (days: number) => {
    const { certFile, keyFile } = ca.issue("standby", { until: new Date(Date.now() + days * 86_400_000) });
    const source = "--standby-of=https://127.0.0.9:2379";
    return check([
      source,
      `--standby-cacert=${certFile}`,
      `--standby-cert=${certFile}`,
      `--standby-key=${keyFile}`,
    ]);
  };
  expect(checkWithDaysLeft(1)).toMatchObject({ code: 0, error: "" });
  expect(checkWithDaysLeft(-0.5)).toMatchObject({
    code: 0,
    error: expect.stringMatching(
      /--standby-cacert: .* expired at .*\n.*--standby-cert: .*standby\.crt expired at/,
    ),
  });
});

test("--secure warns that allowed names do not make a certificate mandatory", () => {
  const secret = join(directory, "secret");
  writeFileSync(secret, randomBytes(32).toBase64());
  const flags = [
    "--peers=a,b,c",
    `--cluster-secret-file=${secret}`,
    "--secure",
    "--client-cert-allowed-cn=a",
  ];
  expect(check(flags)).toMatchObject({ code: 0, error: expect.stringContaining("add --client-cert-auth") });
  expect(check([...flags, "--client-cert-auth"]).error).toBe("");
});

test.each([
  ["--listen-peer-urls=http://10.0.0.1:2380", "http://10.0.0.1:2380"],
  ["--initial-cluster=default=http://localhost:2380,b=http://localhost:2390", "http://localhost:2380"],
  ["--join=http://127.0.0.1:12379", "http://localhost:2380"],
])("a standby of a protected source refuses an open peer port: %s", (flag, url) => {
  const flags = [flag, "--standby-of=a:2379"];
  expect(check(flags).code).toBe(0);
  const command = parseCommandLine(
    ["--check", ...flags, "--standby-user=root", "--standby-password-file=file"],
    {},
  );
  expect(JSON.stringify(command)).toContain(
    `--standby-of: the source requires credentials, but anyone who can reach ${url} could read the copy; use --peers with --cluster-secret-file`,
  );
});

test.each([
  ["--standby-of=m1=http://a:2379,m2=http://b:2379", "without member names"],
  ["--standby-of=a:2379,b:2380", "peer port"],
  ["--standby-of=/var/backups/keelson", "use --restore-from"],
  ["--standby-of=true", "not true or false"],
  ["--standby-of=http://0.0.0.0:2379", "not the one that it listens on"],
  ["--standby-user=/etc/keelson/password", "not a path"],
  ["--join=http://a:2380", "peer port"],
  ["--join-user=./password --join=http://a:2379", "not a path"],
  ["--peers=a:2379,b:2379,c:2379", "client port"],
  ["--force-new-cluster-on=true --peers=a,b,c", "name of a member"],
  ["--discovery-srv=srv:_etcd-server._tcp.example.com", "only the domain"],
  ["--restore-from=a:2379", "use --standby-of"],
  ["--s3-region=https://s3.example", "--s3-endpoint"],
  ["--data-dir=s3://bucket/data", "not a URL"],
  ["--audit-log=true", "used as a file name"],
  [
    "--peer-cert-allowed-hostname=https://a:2380 --peers=a,b --peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file=a",
    "omit the scheme",
  ],
])("%s has the form of a related flag, and causes a warning", (line, expected) => {
  const command = parseCommandLine(["--check", ...line.split(" ")], {});
  const warning = expect.stringMatching(`^${line.split("=")[0]}: .*${expected}`);
  expect(command).toMatchObject({ kind: "check", warnings: expect.arrayContaining([warning]) });
});

test.each(["a,https://b:2379,[::1]:22380", "unix:///run/a=b.sock", "10.0.0.0:2379", "fe80::1"])(
  "--standby-of=%s causes no warning",
  (endpoints) => {
    expect(check([`--standby-of=${endpoints}`])).toMatchObject({ code: 0, error: "" });
  },
);

test.each([
  ["--standby-of=a:2379,root:hunter2", "NAME:PASSWORD"],
  ["--standby-of=a:2379 --standby-user=root:hunter2", "must be only a name"],
])("%s is refused without repeating the password", (line, expected) => {
  const command = parseCommandLine(["--check", ...line.split(" ")], {});
  expect(JSON.stringify(command)).not.toContain("hunter2");
  expect(command).toMatchObject({ kind: "refused", line: expect.stringContaining(expected) });
});

test.each([
  ["root:hunter2", "NAME:PASSWORD"],
  ['"hunter2"', "enclosed in quotes"],
])("a standby's password file with %s causes a warning", (content, expected) => {
  const file = join(directory, "standby-password");
  writeFileSync(file, content);
  const { code, out, error } = check([
    "--standby-of=a",
    "--standby-user=root",
    `--standby-password-file=${file}`,
  ]);
  expect([code, error]).toEqual([0, expect.stringContaining(expected)]);
  expect(out + error).not.toContain("hunter2");
});
