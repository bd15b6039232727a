import { afterEach, beforeEach, expect, test } from "bun:test";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Place, positionOf } from "../../base/crypto/cipher";
import { DataKeys, EncryptionKeyError } from "../../base/crypto/data-keys";
import { systemDisk } from "../disk";
import { wrapSyncs } from "../disk-wrap";
import { KeyRing, type MasterKeys } from "./key-ring";
import { type MasterKey, MasterKeyUnavailableError } from "./master-key";
import { keyRingFileName } from "./ring-file";
import { testMasterKey } from "./test-support";

const [first, second] = [testMasterKey(1), testMasterKey(2)];
let directory: string;
let sync: () => Promise<void>;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "keelson-ring-"));
  sync = () => Promise.resolve();
});
afterEach(() => rmSync(directory, { recursive: true }));

const open = (keys: MasterKeys) =>
  KeyRing.open({ directory, disk: wrapSyncs(systemDisk(), () => sync()), ...keys });
const fileText = () => readFileSync(join(directory, keyRingFileName), "utf8");
const fingerprints = ({ keys }: KeyRing) => keys.all().map(({ fingerprint }) => fingerprint);

async function created(): Promise<KeyRing> {
  const ring = await open({ masterKey: first });
  await ring.rewrap();
  expect(readdirSync(directory)).toEqual([]);
  await ring.rotate(1_000);
  return ring;
}

test("a missing or wrong master key is refused with the id that is needed, and nothing is written", async () => {
  const ring = await created();
  const [needed, wrong, before] = [await first.currentId(), await second.currentId(), fileText()];
  await expect(open({})).rejects.toThrow(`encrypted with master key ${needed}, but no key was specified`);
  await expect(open({ masterKey: second })).rejects.toThrow(
    `key ${needed}, but test key 2 provides key ${wrong}`,
  );
  expect(fileText()).toBe(before);
  expect(before).not.toContain(ring.keys.active!.reveal().toBase64());
});

test("an altered or truncated ring is refused as unreadable", async () => {
  await created();
  const json = JSON.parse(fileText()) as Record<string, string>;
  const altered = (field: string) => JSON.stringify({ ...json, [field]: `AAAAAAAA${json[field]!.slice(8)}` });
  for (const text of ["", "null", fileText().slice(0, 50), altered("ringKey"), altered("dataKeys")]) {
    writeFileSync(join(directory, keyRingFileName), text);
    const error: unknown = await open({ masterKey: first }).catch((reason: unknown) => reason);
    expect(error).toBeInstanceOf(EncryptionKeyError);
    expect(String(error)).toContain("cannot read the key ring");
  }
});

test("rotating the master key keeps the data keys, and makes the old master key useless", async () => {
  const before = fingerprints(await created());
  const ring = await open({ masterKey: second, oldMasterKey: first });
  expect(ring.masterKeyId).toBe(await first.currentId());
  expect([await ring.rewrap(), await ring.rewrap()]).toEqual([true, false]);
  expect(ring.masterKeyId).toBe(await second.currentId());
  expect(fingerprints(await open({ masterKey: second }))).toEqual(before);
  await expect(open({ masterKey: first })).rejects.toThrow(EncryptionKeyError);
});

test("a key that could not be stored is never used", async () => {
  const ring = await created();
  const { active } = ring.keys;
  sync = () => Promise.reject(new Error("no space"));
  await expect(ring.rotate(2_000)).rejects.toThrow("no space");
  expect(ring.keys.active).toBe(active!);
  expect(fingerprints(await open({ masterKey: first }))).toEqual([active!.fingerprint]);
});

test("data keys rotate without the master key, Workers see them, and ids are reused once retired", async () => {
  await created();
  let isDown = false;
  const fail = () => Promise.reject(new Error("unavailable"));
  const ring = await open({
    masterKey: {
      ...first,
      currentId: fail,
      wrap: fail,
      unwrap: (key) => (isDown ? fail() : first.unwrap(key)),
    },
  });
  isDown = true;
  const worker = new DataKeys(ring.keys.shared);
  const oldest = worker.active!;
  for (let count = 1; count < 128; count++) await ring.rotate(count);
  await expect(ring.rotate(128)).rejects.toThrow("all 128 data key IDs are in use");
  await ring.retire(fingerprints(ring));
  expect(worker.all().map(({ id }) => id)).toEqual([255]);
  await ring.rotate(129);
  expect(worker.active!.id).toBe(oldest.id);
  expect(worker.active!.fingerprint).not.toBe(oldest.fingerprint);
});

test("after a restart, a key's usage count is never underestimated", async () => {
  const ring = await created();
  await ring.saveUses();
  for (let count = 0; count < 10; count++)
    ring.keys.active!.encrypt(128, new Uint8Array(1), positionOf(Place.row));
  expect(ring.keys.active!.uses).toBe(10);
  expect((await open({ masterKey: first })).keys.active!.uses).toBeGreaterThan(10);
});

test("turning encryption off removes the file with the last key", async () => {
  await created();
  const ring = await open({ oldMasterKey: first });
  await ring.deactivate();
  expect(ring.masterKeyId).toBe(await first.currentId());
  await ring.retire(fingerprints(ring));
  expect([ring.masterKeyId, readdirSync(directory)]).toEqual([undefined, []]);
});

test("a member without a master key keeps received keys, and wraps them once it has one", async () => {
  await (await open({})).add([new Uint8Array(32).fill(9)]);
  const before = fingerprints(await open({}));
  const ring = await open({ masterKey: first });
  expect([ring.masterKeyId, ring.canEncrypt]).toEqual([undefined, false]);
  await ring.rewrap();
  expect([before.length, fingerprints(await open({ masterKey: first }))]).toEqual([1, before]);
  await expect(open({})).rejects.toThrow(EncryptionKeyError);
});

/** A source that, like many KMS plugins, has the same id for every key. */
function sameId(key: () => MasterKey): MasterKey {
  return {
    source: "plugin",
    currentId: async () => "kms:1",
    wrap: async (material) => ({ ...(await key().wrap(material)), keyId: "kms:1" }),
    unwrap: async (wrapped) =>
      (await key().unwrap({ ...wrapped, keyId: await key().currentId() })) ??
      Promise.reject(new MasterKeyUnavailableError("Decrypt failed")),
  };
}

test("the ring is rewrapped if the old source opened it, even if both sources report the same id", async () => {
  const [oldMasterKey, masterKey] = [sameId(() => first), sameId(() => second)];
  await (await open({ masterKey: oldMasterKey })).begin(0);
  const ring = await open({ masterKey, oldMasterKey });
  const before = ring.isMasterKeyVerified;
  expect([await ring.rewrap(), await ring.rewrap()]).toEqual([true, false]);
  expect([before, ring.isMasterKeyVerified]).toEqual([false, true]);
  expect(fingerprints(await open({ masterKey }))).toEqual(fingerprints(ring));
});

test("a source that no longer opens the stored ring is noticed, and the ring is rewrapped once it works", async () => {
  let key = first;
  const masterKey = sameId(() => key);
  const ring = await open({ masterKey });
  await ring.begin(0);
  key = { ...second, unwrap: async () => undefined };
  await expect(ring.rewrap()).rejects.toThrow("Decrypt failed");
  expect(ring.isMasterKeyVerified).toBe(false);
  key = second;
  expect([await ring.rewrap(), ring.isMasterKeyVerified]).toEqual([true, true]);
  expect(fingerprints(await open({ masterKey }))).toEqual(fingerprints(ring));
});
