/** Gives each reader of secrets and settings its file as people paste or generate it. */
import { expect, test } from "bun:test";
import { generateKeyPairSync } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { slowTest } from "./tools/slow-test";
import { generateIdentity, readIdentityFile } from "../src/base/crypto/age/keys";
import { readRandomSecrets } from "../src/base/crypto/random-secrets";
import { messageOf } from "../src/base/errors";
import { pasteMistakeOf } from "../src/base/files/paste-mistakes";
import { readImport } from "../src/bulk/files/import-file";
import { readPrivateKey } from "../src/client/x509/pem";
import { readTokenFile } from "../src/command/token-file";
import { authToken } from "../src/config/auth-token";
import { openConfigFile } from "../src/config/config-file";
import { parseCommandLine } from "../src/config/parse";
import { readMasterKeyFile } from "../src/storage/encryption/master-key";
import { readSecretFile } from "../src/transport/peer/cluster-secret";
import { scratchDir } from "./tools/server";

type Reader = (warn: (warning: string) => void) => unknown;

const path = join(scratchDir("pasted"), "file");
const hex = Bun.SHA256.hash("pasted", "hex");
const base64 = Bun.SHA256.hash("pasted", "base64");
const jwt = `eyJhbGciOiJSUzI1NiJ9.eyJpc3MiOiJleGFtcGxlIn0.${hex}`;
const identity = generateIdentity().text.trim().split("\n").at(-1)!;
const secure: Reader = () => readRandomSecrets(path);
const token: Reader = (warn) => readTokenFile(path, "--token-file", warn);
const config: Reader = (warn) =>
  openConfigFile({ text: path, shownAs: "--config-file" }).warnings.forEach(warn);

/** Returns the warnings and the error that reading `content` produces. */
function messagesOf(read: Reader, content: string | Uint8Array): string {
  writeFileSync(path, content);
  const messages: string[] = [];
  try {
    read((warning) => messages.push(warning));
  } catch (error) {
    messages.push(messageOf(error));
  }
  return messages.join("\n");
}

const forms: [string, (secret: string) => string][] = [
  ["in quotes", (secret) => `"${secret}"`],
  ["typographic quotes", (secret) => `“${secret}”`],
  ["a comment", (secret) => `${secret} # new`],
  ["NAME=value", (secret) => `KEY=${secret}`],
  ["NAME=value", (secret) => `export A='${secret}'`],
  ["Bearer", (secret) => `Bearer ${secret}`],
  ["token endpoint", (secret) => JSON.stringify({ access_token: secret })],
  ["token endpoint", (secret) => JSON.stringify({ id_token: secret }, undefined, 2)],
  ["base64 -d", (secret) => btoa(`${secret}\n`)],
  ["Kubernetes manifest", (secret) => `apiVersion: v1\nkind: Secret\nstringData:\n  a: ${secret}`],
  ["line breaks|wrapped", (secret) => `${secret.slice(0, 30)}\n${secret.slice(30)}`],
  ["invisible character", (secret) => `${secret}\u200b`],
  ["zsh", (secret) => `${secret}%`],
  ["ellipsis", (secret) => `${secret.slice(0, 40)}...`],
  ["from echo", (secret) => `-n ${secret}`],
  ["code fence", (secret) => `\`\`\`\n${secret}\n\`\`\``],
  ["unexpanded", () => "${SECRET}"],
  ["unexpanded", () => "{{ vault_secret }}"],
  ["missing value", () => "null"],
  ["decrypt it", () => `$ANSIBLE_VAULT;1.1;AES256\n${hex}`],
];

test.each<[string, string, Reader]>([
  ["secret for --secure", hex, secure],
  ["secret in base64", base64, secure],
  ["cluster secret", hex, (warn) => readSecretFile(path, false, warn)],
  ["master key", hex, () => readMasterKeyFile(path, "--flag")],
  ["token", jwt, token],
  ["age identity", identity, () => readIdentityFile(path)],
])("each mistake in a pasted %s is named, without the content", (_name, secret, read) => {
  for (const encoding of ["utf8", "utf16le"] as const)
    expect(messagesOf(read, Buffer.from(`\ufeff# Ours\r\n${secret}\r\n`, encoding))).toBe("");
  for (const [cause, paste] of forms) {
    const messages = messagesOf(read, `${paste(secret)}\n`);
    expect(messages).toMatch(new RegExp(cause));
    expect(messages).not.toContain(secret.slice(20, 30));
    expect(messages).not.toContain("create one");
  }
});

test.each([
  ["61 hexadecimal digits instead of 64, so it may be truncated", hex.slice(0, 61)],
  ['lacks the final "="', base64.slice(0, -1)],
  ["32 raw bytes", Buffer.from(hex, "hex")],
  ["exactly 32 bytes", hex + hex],
  ["followed by other text", `${hex},${hex}`],
  ["secret 1 is enclosed in quotes", `"${hex}"\n${hex} # old`],
  ["secret 2 is enclosed in quotes", `${hex}\n"${hex}"`],
  ["is an age key", identity],
  ["is a JWT", jwt],
])("a secret for --secure is refused: %s", (cause, content) => {
  expect(messagesOf(secure, content)).toContain(cause);
});

test("generated secrets cause no warning", () => {
  const secrets = Array.from({ length: 1_000 }, (_, seed) =>
    (["hex", "base64", "base64url"] as const).map((form) => Bun.SHA256.hash(`${seed}`, form)),
  );
  expect([...secrets.flat(), "correct horse", "50%", "a#b", "A1=b"].filter(pasteMistakeOf)).toEqual([]);
});

test("a damaged private key is refused with the cause", () => {
  const { privateKey } = generateKeyPairSync("ed25519");
  const pem = String(privateKey.export({ type: "pkcs8", format: "pem" }));
  const signing: Reader = (warn) => authToken.parse(`jwt,sign-method=EdDSA,priv-key=${path}`, warn);
  for (const [cause, content] of [
    ["base64 -d", btoa(pem)],
    ["line breaks", JSON.stringify(pem)],
    ["truncated", pem.slice(0, 60)],
    ["typographic dashes", pem.replaceAll("-----", "—–")],
    ["DER", privateKey.export({ type: "pkcs8", format: "der" })],
  ] as const)
    for (const read of [() => readPrivateKey(path), signing])
      expect(messagesOf(read, content)).toContain(cause);
});

test.each([
  ["encryption-key-file:", "has no value"],
  ["client-transport-security: {client-cert-auth: }", "set it to true or false"],
  ["name: {{ host }}", "unrendered template"],
  ["name: {{ host }}-1", "unrendered template"],
  ["apiVersion: v1\nkind: ConfigMap", "Kubernetes manifest"],
  [btoa("name: m1\nsecure: true\n"), "base64 -d"],
])("the configuration %j is reported: %s", (content, cause) => {
  expect(messagesOf(config, content)).toContain(cause);
});

test.each([
  ["followed by a comment", `aws_access_key_id = a\naws_secret_access_key = ${hex} # new`],
  ["is CSV", `Access key ID,Secret access key\na,${hex}`],
  ["is JSON", JSON.stringify({ accessKey: "a", secretKey: hex })],
])("S3 credentials cause a warning: %s", (cause, content) => {
  writeFileSync(path, content);
  const parsed = parseCommandLine([`--s3-credentials-file=${path}`], {});
  expect(parsed).toMatchObject({ kind: "server", warnings: [expect.stringContaining(cause)] });
  expect(JSON.stringify(parsed)).not.toContain(hex);
});

slowTest("no YAML error quotes a value", () => {
  const signs = ["", ..."!&*|>%@`\"'[{]},?-:#\\", "!!", "!a!", "!<", '"\\', "|2", "\n%", "\n%YAML ", "\n"];
  for (const before of signs)
    for (const after of ["", "!", " x", ": x", '"'])
      for (const form of ["discovery-password: @", "{discovery-password:@}", "@"]) {
        const content = form.replace("@", `${before}Hunter22${after}`);
        expect(messagesOf(config, content)).not.toMatch(/unter22/);
      }
});

test("the output of etcdctl get --hex is decoded, unless the plain format is specified", async () => {
  const content = () => Buffer.from("\\x61\r\n\\x0a\\xff\r\n\\x62\r\n \r\n");
  const { keys } = await readImport(content());
  expect(Array.from(keys, ({ key, value }) => `${key.toHex()}=${value.toHex()}`)).toEqual(["61=0aff", "62="]);
  expect((await readImport(content(), { format: "etcdctl" })).warnings[0]).toContain("--hex");
  await expect(readImport(content().subarray(0, 13))).rejects.toThrow("Line 2: incomplete");
  await expect(readImport(content().subarray(0, 22))).rejects.toThrow("Line 3: the last key has no value");
});
