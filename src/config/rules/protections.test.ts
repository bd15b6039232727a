import { afterAll, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Environment, parseCommandLine } from "../parse";

const directory = mkdtempSync(join(tmpdir(), "keelson-protections-"));
afterAll(() => rmSync(directory, { recursive: true }));
const path = join(directory, "F");

/** The reason for the refusal, or "starts". */
function outcome(line: string, environment: Environment = {}, file?: string): string {
  if (file !== undefined) writeFileSync(path, file);
  const argv = [...line.split(" ").filter(Boolean), ...(file === undefined ? [] : [`--config-file=${path}`])];
  const parsed = parseCommandLine(argv, environment);
  if (parsed.kind === "server") return parsed.options.bootstrapProblem?.replaceAll(path, "F") ?? "starts";
  return parsed.kind === "refused" ? parsed.reason.replaceAll(path, "F") : parsed.kind;
}

const tlsFile = "listen-client-urls: https://127.0.0.1:1\ncert-file: c\nkey-file: k\n";

describe("a mistyped variable", () => {
  test.each([
    ["KEELSON_ENCRYPTION_KEYFILE", "KEELSON_ENCRYPTION_KEY_FILE"],
    ["KEELSON_ENCRYPTION_KEY", "KEELSON_ENCRYPTION_KEY_FILE"],
    ["KEELSON_MASTER_KEY_FILE", "KEELSON_ENCRYPTION_KEY_FILE"],
    ["ETCD_CLIENT_TRUSTED_CA_FILE", "ETCD_TRUSTED_CA_FILE"],
    ["ETCD_CRL_FILE", "ETCD_CLIENT_CRL_FILE"],
    ["KEELSON_ADMIN_TOKEN", "KEELSON_ADMIN_TOKEN_FILE"],
    ["KEELSON_SECURED", "KEELSON_SECURE"],
    ["KEELSON_BACKUP_RECIPIENTS_FLIE", "KEELSON_BACKUP_RECIPIENTS_FILE"],
    ["ETCD_CLIENT_CERTS_AUTH", "ETCD_CLIENT_CERT_AUTH"],
    ["ETCD_PEER_CERT_ALLOWED_CNS", "ETCD_PEER_CERT_ALLOWED_CN"],
  ])("%s is refused, and its value is not shown", (variable, meant) => {
    expect(outcome("", { [variable]: "hunter2" })).toBe(
      `unknown environment variable ${variable} has no effect; set ${meant} instead, or unset it`,
    );
  });

  test.each([
    ["--encryption-kms-endpoint=unix:///kms", { KEELSON_ENCRYPTION_KEYFILE: "/key" }],
    ["", { KEELSON_ENCRYPTION_KEYFILE: "" }],
    ["", { ETCD_CLIENT_CERTS_AUTH: "false" }],
    ["", { KEELSON_SNAPSHOT_CONT: "5", KEELSON_PORT: "tcp://10.0.0.1:2379", KEELSON_SECRET_FILE: "/s" }],
  ])("is accepted if no protection is missing: %s %j", (line, environment) => {
    expect(outcome(line, environment)).toBe("starts");
  });
});

test("a mistyped data directory is refused on the first start", () => {
  expect(outcome("", { KEELSON_DATADIR: "/a" })).toContain("set KEELSON_DATA_DIR instead");
});

describe("beside a configuration file", () => {
  test("a flag or variable is refused if the file does not give its protection", () => {
    expect(outcome("--client-cert-auth", {}, tlsFile)).toBe(
      "--client-cert-auth is ignored because the configuration file F takes precedence; set client-cert-auth in that " +
        "file, or remove --client-cert-auth",
    );
    expect(outcome("", { ETCD_PEER_CA_FILE: "a" }, tlsFile)).toContain(
      "set peer-trusted-ca-file in that file",
    );
    expect(outcome("--tls-min-version=TLS1.3", {}, tlsFile)).toContain("set tls-min-version");
    expect(outcome("--secure", {}, "secure: false")).toContain("set secure");
    expect(outcome("--client-cert-auth", {}, "certs-dir: /c\nclient-cert-auth: false")).toContain(
      "set client-cert-auth",
    );
  });

  test.each([
    ["--client-cert-auth --auto-tls", `${tlsFile}trusted-ca-file: a`],
    ["--client-cert-auth=false --trusted-ca-file= --tls-min-version=TLS1.2", tlsFile],
    ["--peer-client-cert-auth --cert-file=c", "peers: a,b,c\ncluster-secret-file: /s\nsecure: true"],
    ["--data-dir=/a", "data-dir: /b"],
  ])("%s is only ignored beside %j", (line, file) => {
    expect(outcome(line, {}, file)).toBe("starts");
  });

  test("--data-dir is refused on the first start if the file has none, but the image's variable is not", () => {
    expect(outcome("--data-dir=/a", {}, "name: a")).toContain("set data-dir in that file");
    expect(outcome("", { ETCD_DATA_DIR: "/a" }, "name: a")).toBe("starts");
  });
});

test.each([
  ["encryption-key-file:", "encryption-key-file in F:1 has no value"],
  ["encryption-key-file: #key", "encryption-key-file in F:1 has no value"],
  ["encryption-key-file: ''", "encryption-key-file in F:1 is empty"],
  [`${tlsFile}client-cert-auth:`, "set it to true or false"],
  [
    `${tlsFile}trusted-ca-file: a\nclient-cert-allowed-hostname: *.example`,
    "quote a value that starts with *",
  ],
  [`${tlsFile}trusted-ca-file: !ca`, "quote a value that starts with * or !"],
  [
    `${tlsFile}trusted-ca-file: a\nclient-transport-security:\n  trusted-ca-file: ''`,
    "in F:4 is overridden by",
  ],
])("the file %j loses a protection, and is refused", (file, text) => {
  expect(outcome("", {}, file)).toContain(text);
});

test("empty flags mean unset, as the Compose project passes them", () => {
  expect(outcome("--encryption-key-file= --encryption-kms-endpoint= --backup-recipient=")).toBe("starts");
});

test.each([
  ["--encryption-key-file=", { KEELSON_ENCRYPTION_KEY_FILE: "key" }, "which is empty; remove one of them"],
  ["--config settings.yaml", {}, "--config: use config-file"],
  ["", { KEELSON_CONFIG: "settings.yaml" }, "KEELSON_CONFIG: use config-file"],
  ["", { KEELSON_CONFIGFILE: "settings.yaml" }, "set KEELSON_CONFIG_FILE instead"],
  ["--name --secure", {}, "--name requires a value, but is followed by --secure"],
])("%s %j would drop a setting, and is refused", (line, environment, text) => {
  expect(outcome(line, environment)).toContain(text);
});
