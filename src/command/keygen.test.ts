import { afterAll, expect, test } from "bun:test";
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { readIdentityFile } from "../base/crypto/age/keys";
import { readMasterKeyFile } from "../storage/encryption/master-key";
import { runCaptured } from "./framework/test-support";
import { keygenCommand } from "./keygen";

const folder = mkdtempSync(join(tmpdir(), "keelson-keygen-"));
afterAll(() => rmSync(folder, { recursive: true }));

const keygen = (...words: string[]) => runCaptured("keelson keygen", keygenCommand, words, {});

test("creates private files that the server reads, and prints only the public part", async () => {
  const [master, identity] = [join(folder, "master.key"), join(folder, "age.key")];
  const umask = process.umask(0);
  const [first, second] = [await keygen(master, "-w", "json"), await keygen("--age", identity)];
  process.umask(umask);
  const keyId = await readMasterKeyFile(master, "--flag").currentId();
  expect(JSON.parse(first.out)).toEqual({ file: master, kind: "master-key", keyId });
  expect(second.out).toContain(readIdentityFile(identity)[0]!.recipient);
  expect(second.out).not.toContain("AGE-SECRET-KEY");
  expect([master, identity].map((path) => statSync(path).mode & 0o777)).toEqual([0o600, 0o600]);
});

test("the output describes both uses of the file", async () => {
  const { out } = await keygen(join(folder, "cluster.secret"));
  expect(out).toMatch(/only one of these flags:\n +--cluster-secret-file .*\n +--encryption-key-file /);
  expect(out).not.toContain("master key");
});

test("never overwrites a file or follows a link", async () => {
  const [path, link, target] = [join(folder, "key"), join(folder, "link"), join(folder, "target")];
  await keygen(path);
  const content = readFileSync(path, "utf8");
  symlinkSync(target, link);
  for (const name of [path, link])
    expect(await keygen(name)).toEqual({
      code: 1,
      out: "",
      error: expect.stringContaining("already exists"),
    });
  expect([readFileSync(path, "utf8"), existsSync(target)]).toEqual([content, false]);
  expect((await keygen(join(folder, "missing/key"))).error).toContain("cannot create");
  expect((await keygen("-")).code).toBe(2);
});
