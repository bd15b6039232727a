/** OpenSSL reads the `.p12` files of `keelson certs`. */
import { expect, test } from "bun:test";
import { mkdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ensureDebianProgram } from "../../../test/tools/install";
import { scratchDir } from "../../../test/tools/server";
import { runCaptured } from "../framework/test-support";
import { certsCommand } from "./certs";

async function certs(folder: string, ...words: string[]): Promise<string> {
  const { code, out, error } = await runCaptured("keelson certs", certsCommand, ["--dir", folder, ...words]);
  expect([code, error]).toEqual([0, ""]);
  return out;
}

function openssl(p12: string, password: string) {
  const command = [
    ensureDebianProgram("openssl"),
    "pkcs12",
    "-in",
    p12,
    "-info",
    "-nodes",
    "-passin",
    "stdin",
  ];
  const { exitCode, stdout, stderr } = Bun.spawnSync(command, { stdin: Buffer.from(password) });
  return { code: exitCode, text: `${stdout.toString()}${stderr.toString()}` };
}

test("the file has the certificate and key under its password, and follows a renewal", async () => {
  const folder = scratchDir("p12");
  const read = (extension: string) => readFileSync(join(folder, `alice.${extension}`), "latin1");
  const p12 = join(folder, "alice.p12");
  expect(await certs(folder, "--client", "alice")).not.toContain(read("p12.password").trim());
  for (const file of [p12, `${p12}.password`]) expect(statSync(file).mode & 0o777).toBe(0o600);
  const { code, text } = openssl(p12, read("p12.password"));
  expect(code).toBe(0);
  for (const part of [read("crt"), read("key"), "friendlyName: alice", "MAC: sha1", "TripleDES-CBC"])
    expect(text).toContain(part);
  expect(openssl(p12, "wrong\n").code).toBe(1);

  const before = [read("p12"), read("p12.password")];
  await certs(folder, "--client", "alice");
  expect([read("p12"), read("p12.password")]).toEqual(before);
  await certs(folder, "--renew");
  expect(openssl(p12, before[1]!).text).toContain(read("crt"));
  expect(statSync(p12).mode & 0o777).toBe(0o600);
});

test("a custom password may be long, non-ASCII and saved on Windows", async () => {
  const folder = join(scratchDir("p12"), "certs");
  const password = "Jürgen's pass ".repeat(5);
  mkdirSync(folder);
  writeFileSync(join(folder, "bob.p12.password"), `\ufeff${password}\r\n`);
  await certs(folder, "--client", "bob");
  expect(openssl(join(folder, "bob.p12"), `${password}\n`).text).toContain(
    readFileSync(join(folder, "bob.key"), "utf8"),
  );
});
