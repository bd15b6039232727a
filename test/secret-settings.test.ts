/** Walks the settings of the server and of all commands: those that concern a secret are declared, and hide it. */
import { expect, test } from "bun:test";
import { generateKeyPairSync } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { slowTest } from "./tools/slow-test";
import { generateIdentity, readIdentityFile } from "../src/base/crypto/age/keys";
import { messageOf } from "../src/base/errors";
import { pathOrHidden } from "../src/base/files/secret-path";
import { showSettings } from "../src/command/check";
import { commandNames, links, loadCommand } from "../src/command/commands";
import { readConnection } from "../src/command/connection-flags";
import { type Command, CommandLine } from "../src/command/framework/command-line";
import type { Secrecy } from "../src/config/flag-types";
import { flagNames, flagOf } from "../src/config/flags";
import { type Environment, parseCommandLine } from "../src/config/parse";
import { withoutPasswords } from "../src/config/passwords";
import { shown } from "../src/config/secret-settings";
import { secrecyOf } from "../src/config/settings";
import { readCredentialFileSync } from "../src/destination/credentials/files";
import { shownCommandLine } from "../src/transport/http/monitoring/pages";
import { scratchDir } from "./tools/server";

const hex = Bun.SHA256.hash("a secret", "hex");
const privateKeys = [
  generateIdentity().text,
  String(generateKeyPairSync("ed25519").privateKey.export({ type: "pkcs8", format: "pem" })),
];
const secrets = [
  ...privateKeys,
  hex,
  `"${hex}"`,
  `${hex}\n${hex}`,
  `/etc/keelson/${hex}`,
  "/q7/Zk3VbN0xLwPa9TgHs2RdYe5UcMi8",
  "eyJhbGciOiJSUzI1NiJ9.eyJpc3MiOiJleGFtcGxlIn0.c2lnbmF0dXJlcw",
  "correct-horse-battery-staple",
  "hunter2",
  "/battery",
  "[default]\naws_secret_access_key = Xk3VbN0xLwPa9/TgHs2RdYe5UcMi8",
];
const samples: Record<Secrecy, readonly string[]> = {
  value: [hex, "hunter2"],
  login: ["root:hunter2"],
  command: [hex, "vault read -token=hunter2"],
  file: secrets,
  "key-file": secrets,
  "password-file": [...secrets, "battery.pass"],
  "public-file": privateKeys,
  "jwt-options": [hex, ...secrets.map((one) => `jwt,sign-method=HS256,priv-key=${one}`)],
};
const leaksOf = (sample: string, output: string) =>
  sample.match(/[A-Za-z\d]{13,}|hunter2|battery/g)!.filter((part) => output.includes(part));

function* flagsBelow(root: Command, path: string[] = []): Generator<{ line: CommandLine; name: string }> {
  const line = new CommandLine(root, path);
  for (const name of Object.keys(line.command.flags ?? {})) yield { line, name };
  for (const name of Object.keys(line.command.commands ?? {})) yield* flagsBelow(root, [...path, name]);
}
const roots = await Promise.all([
  ...commandNames.map((name) => loadCommand(name)),
  ...Object.values(links).map((load) => load()),
]);
const commandFlags = roots
  .flatMap((root) => [...flagsBelow(root)])
  .map(({ line, name }) => ({ line, name, type: line.flags.get(name)!.type }));

test("a flag whose name suggests a secret is declared secret, or listed here", () => {
  const suggestsSecret =
    /secret|passw|passphrase|credential|identity|private|(?:key|token|user)(?:-file)?$|-command$/;
  const undeclared = [...commandFlags, ...flagNames.map((name) => ({ name, type: flagOf(name).type }))]
    .filter(({ name, type }) => suggestsSecret.test(name) && !type.standsAlone)
    .filter(({ type }) => (type.secrecy ?? "public-file") === "public-file");
  expect(new Set(undeclared.map(({ name }) => name))).toEqual(
    new Set(["for-user", "initial-cluster-token", "old-passwords", "only-key"]),
  );
});

/** Everything that the log, `--check`, the status, the console and /debug/vars are made from. */
function outputOf(words: readonly string[], environment: Environment = {}): string {
  const parsed = parseCommandLine([...words, "--check"], environment);
  if (parsed.kind !== "check") return JSON.stringify(parsed);
  let output = shownCommandLine(words).join(" ");
  const add = (text: string) => void (output += text);
  showSettings(parsed, { out: add, error: add });
  return output;
}

const configFile = join(scratchDir("secret-settings"), "keelson.json");

slowTest.each(flagNames.filter(secrecyOf))("the server never shows a secret in --%s", (name) => {
  const others = /^(?:cluster|restore)-/.test(name) ? ["--peers=127.0.0.1:1"] : [];
  for (const sample of samples[secrecyOf(name)!]) {
    writeFileSync(configFile, JSON.stringify({ [name]: sample }));
    const outputs = [
      outputOf([...others, `--${name}`, sample]),
      outputOf([...others, `--${name}=`, `--${name}=${sample}`]),
      outputOf([`--${name} ${sample}`]),
      outputOf(others, { [`KEELSON_${name.toUpperCase().replaceAll("-", "_")}`]: sample }),
      outputOf([...others, `--config-file=${configFile}`]),
    ];
    expect(outputs.filter((output) => leaksOf(sample, output).length > 0)).toEqual([]);
  }
});

test("no command gets a secret as a path, or lists one", () => {
  for (const { line, name, type } of commandFlags)
    for (const sample of type.secrecy ? samples[type.secrecy] : []) {
      let output: string;
      try {
        line.set(name, sample);
        output = shown(type.secrecy, line.text(name));
      } catch (error) {
        output = messageOf(error);
      }
      expect([name, ...leaksOf(sample, output)]).toEqual([name]);
    }
});

test("the variables of commands and of AWS hide a secret too", async () => {
  const environment = { KEELSON_SECURE: "true", KEELSON_CLUSTER_SECRET_FILE: hex };
  await expect(readConnection({}, environment, () => {})).rejects.toThrow("file ***: no such file");
  await expect(readConnection({}, { ETCDCTL_CACERT: privateKeys[1] }, () => {})).rejects.toThrow(
    "read *** (",
  );
  expect(() => readCredentialFileSync(hex)).toThrow("in *** (no such file");
});

test("a generated secret is never taken for a path", () => {
  const generated = Array.from({ length: 3_000 }, (_, seed) => Bun.SHA512.hash(`${seed}`, "base64"));
  const texts = generated.flatMap((text) => [text, text.slice(0, 32), `${text.slice(0, 43)}=`]);
  expect(texts.filter((text) => pathOrHidden(text) === text)).toEqual([]);
});

test.each([
  "/ect/keelson/cluster-secret",
  "/var/lib/kubelet/pods/0b9e6c1e-7f3a-4d55-9c1b-2f6f0a8d4e11/Token",
  "secrets/production/admin-token",
  "production-cluster.secret",
  "~/keelson/AdminToken2027",
  "${CREDENTIALS_DIRECTORY}/token",
  '"/etc/keelson/admin token"',
])("the mistyped path %s is shown", (path) => {
  expect(outputOf([`--admin-token-file=${path}`])).toContain(`--admin-token-file: ${path}: ENOENT`);
});

test("a file with an unusual name can be created after the start", () => {
  const flags = [
    "--s3-credentials-file=Later-S3-Access-Keys",
    "--restore-identity-file=Later/Age-Identities",
  ];
  expect(parseCommandLine(flags, {})).toMatchObject({
    options: { s3: { credentialsFile: "Later-S3-Access-Keys" }, restoreIdentityFile: "Later/Age-Identities" },
  });
  expect(outputOf(flags)).not.toContain("Later");
  expect(() => readIdentityFile("Later/Age-Identities")).toThrow(/^\*\*\*: no such file/);
});

test("an existing file may have any name", () => expect(pathOrHidden(hex, true, () => true)).toBe(hex));

test.each([
  ["s3://id:ab/c+d@bucket/a", "s3://***@bucket/a"],
  ["http://me:a#b@c@host:1,http://you@host:2", "http://***@host:1,http://***@host:2"],
  ['"me:word@host:1"', '"***@host:1"'],
  ["http://host:1/users/me@example.com", "http://host:1/users/me@example.com"],
  ["user corp:me@example.com", "user corp:me@example.com"],
])("%s is shown as %s", (text, expected) => expect(withoutPasswords(text)).toBe(expected));
