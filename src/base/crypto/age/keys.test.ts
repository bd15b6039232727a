import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { scratchDir } from "../../../../test/tools/server";
import { messageOf } from "../../errors";
import { encodeBech32 } from "./bech32";
import {
  generateIdentity,
  parseIdentities,
  parseRecipients,
  readIdentityFile,
  readRecipientsFile,
} from "./keys";

const { recipient, text } = generateIdentity();
const key = text.split("\n")[2]!;

function fileWith(content: string | Buffer): string {
  const path = join(scratchDir("keys"), "key");
  writeFileSync(path, content);
  return path;
}

test.each<[string, (text: string) => string | Buffer]>([
  ["a trailing newline", (text) => text],
  ["no trailing newline", (text) => text.trimEnd()],
  ["CRLF and a BOM", (text) => `\ufeff${text.replaceAll("\n", "\r\n")}`],
  ["UTF-16", (text) => Buffer.from(`\ufeff${text}`, "utf16le")],
])("key files with %s are read", (_, saved) => {
  expect(readIdentityFile(fileWith(saved(text)))).toMatchObject([{ recipient }]);
  expect(readRecipientsFile(fileWith(saved(`# operator\n\n${recipient}\n`)))).toEqual([recipient]);
});

test.each([
  "AGE-PLUGIN-YUBIKEY-1QQQQ",
  `AGE-SECRET-KEY-PQ-1${"Q".repeat(58)}`,
  "-----BEGIN OPENSSH PRIVATE KEY-----\nAAAA\n-----END OPENSSH PRIVATE KEY-----",
])("an unsupported key is skipped if a supported one exists, and reported otherwise: %p", (other) => {
  for (const content of [`${other}\n${text}`, `${text}# another key\n${other}\n`])
    expect(readIdentityFile(fileWith(content))).toMatchObject([{ recipient }]);
  expect(() => readIdentityFile(fileWith(`# a key\n${other}\n`))).toThrow(
    "are not supported; use an X25519 key",
  );
});

test("a key file that was pasted into one line is read", () => {
  for (const separator of ["", " "])
    expect(parseIdentities(text.replaceAll("\n", separator))).toMatchObject([{ recipient }]);
  expect(parseIdentities(`${key}, ${key}`).length).toBe(2);
});

test.each<[string, () => unknown]>([
  ["is a private key", () => parseRecipients([key])],
  ["is a private key", () => readRecipientsFile(fileWith(text))],
  ["not a valid age public key", () => parseRecipients([recipient.slice(0, -1)])],
  ["not a valid age public key", () => parseRecipients([encodeBech32("age", new Uint8Array(32))])],
  ["only X25519", () => parseRecipients(["ssh-ed25519 AAAA"])],
  ["no recipient", () => readRecipientsFile(fileWith("# none\n"))],
  ["is a public key", () => parseIdentities(recipient)],
  ["not a valid age private key", () => parseIdentities(`${key}Q`)],
  ["expected a file name", () => readIdentityFile(key)],
  ["is larger than 65536 bytes", () => readIdentityFile(fileWith(text.repeat(1_000)))],
])("a bad key is refused without quoting it: %s", (problem, read) => {
  let message = "";
  try {
    read();
  } catch (error) {
    message = messageOf(error);
  }
  expect(message).toContain(problem);
  expect(message).not.toContain(key.slice(16, 32));
});
