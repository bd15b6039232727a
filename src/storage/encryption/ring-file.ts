/** The format of `keyring.json`: the wrapped ring key, and the data keys encrypted with the ring key. */
import { join } from "node:path";
import { type Static, Type } from "@sinclair/typebox";
import { Value } from "@sinclair/typebox/value";
import { type Cipher, Place, positionOf } from "../../base/crypto/cipher";
import { EncryptionKeyError } from "../../base/crypto/data-keys";
import { messageOf } from "../../base/errors";
import type { Disk } from "../../base/ports";
import { readWholeFile, writeWholeFile } from "../whole-files";
import type { WrappedKey } from "./master-key";
import { keepData } from "../../base/text/keep-data";

export const keyRingFileName = "keyring.json";
/**
 * A member without a master key has a key ring only to decrypt a received database or a staged restore file. The ring
 * key is then stored unwrapped, with this value as the master key id.
 */
export const noMasterKeyId = "none";
const unfinishedName = `${keyRingFileName}.tmp`;
const fileFormat = 1;
const fileBytesMax = 1024 ** 2;

const Base64 = Type.String({ pattern: "^[A-Za-z0-9+/]*={0,2}$" });
const FileShape = Type.Object({
  format: Type.Literal(fileFormat),
  masterKeyId: Type.String(),
  ringKey: Base64,
  annotations: Type.Optional(Type.Record(Type.String(), Type.String())),
  dataKeys: Base64,
});

export interface RingEntry {
  readonly id: number;
  /** In base64. */
  readonly material: string;
  readonly createdAtMs: number;
  /** An upper bound for the number of payloads that the key has encrypted. */
  readonly uses: number;
}

export interface RingContent {
  readonly keys: readonly RingEntry[];
  /** The id of the key that encrypts new data, or 0. */
  readonly activeId: number;
  /** Whether the whole log, and every temporary copy of a snapshot, was written since the active key last changed. */
  readonly isLogCurrent: boolean;
}

export interface RingFile {
  readonly wrapped: WrappedKey;
  readonly sealedContent: Uint8Array;
}

export function hasRingFile(directory: string, disk: Disk): boolean {
  return disk.list(directory).includes(keyRingFileName);
}

function bytesOfRingFile(directory: string, disk: Disk): Uint8Array {
  return readWholeFile(join(directory, keyRingFileName), fileBytesMax, disk);
}

/** Needs no key. @throws {EncryptionKeyError} */
export function readRingFile(directory: string, disk: Disk): RingFile {
  let json: Static<typeof FileShape>;
  try {
    json = Object(JSON.parse(Buffer.from(bytesOfRingFile(directory, disk)).toString()));
  } catch (error) {
    // A syntax error may quote the file.
    throw unreadableRing(directory, error instanceof SyntaxError ? "it is not valid JSON" : messageOf(error));
  }
  if (json.format > fileFormat) {
    throw new EncryptionKeyError(
      `${join(directory, keyRingFileName)} has format ${json.format}, but this release supports formats ` +
        `up to ${fileFormat}: start the newer release`,
    );
  }
  if (!Value.Check(FileShape, json)) throw unreadableRing(directory, "fields are missing or invalid");
  const { masterKeyId: keyId, ringKey, annotations, dataKeys } = json;
  return {
    wrapped: { keyId, ciphertext: Buffer.from(ringKey, "base64"), ...(annotations && { annotations }) },
    sealedContent: Buffer.from(dataKeys, "base64"),
  };
}

/** No master key can open the file. */
export class UnreadableRingError extends EncryptionKeyError {}

export function unreadableRing(directory: string, reason: string): EncryptionKeyError {
  return new UnreadableRingError(
    `cannot read the key ring ${join(directory, keyRingFileName)}: ${reason}. The data cannot be decrypted without it: ` +
      `fix the file, or replace this member with one that has an empty data directory. ${keepData}`,
  );
}

export function sealContent(content: RingContent, ringKey: Cipher): Uint8Array {
  return ringKey.encrypt(0, Buffer.from(JSON.stringify(content)), positionOf(Place.keyRing));
}

/** Undefined if the content was altered. */
export function openContent(sealed: Uint8Array, ringKey: Cipher): RingContent | undefined {
  const bytes = ringKey.decrypt(sealed, positionOf(Place.keyRing));
  return bytes && (JSON.parse(Buffer.from(bytes).toString()) as RingContent);
}

/** Replaces the file atomically. When this resolves, it survives a power failure. */
export async function writeRingFile(directory: string, disk: Disk, ring: RingFile): Promise<void> {
  const { keyId, ciphertext, annotations } = ring.wrapped;
  const json: Static<typeof FileShape> = {
    format: fileFormat,
    masterKeyId: keyId,
    ringKey: ciphertext.toBase64(),
    ...(annotations && { annotations }),
    dataKeys: ring.sealedContent.toBase64(),
  };
  await replaceFile(directory, disk, Buffer.from(`${JSON.stringify(json, undefined, 2)}\n`));
}

async function replaceFile(directory: string, disk: Disk, content: Uint8Array): Promise<void> {
  const unfinished = join(directory, unfinishedName);
  await writeWholeFile(unfinished, content, disk);
  disk.rename(unfinished, join(directory, keyRingFileName));
  await disk.syncDirectoryLater(directory);
}

/**
 * Durably copies the key ring into `folder`. Data that is moved there needs its own copy, because the live ring will
 * eventually retire the keys that the data uses.
 */
export async function copyRingFile(directory: string, folder: string, disk: Disk): Promise<void> {
  if (hasRingFile(directory, disk)) await replaceFile(folder, disk, bytesOfRingFile(directory, disk));
}

export async function removeRingFile(directory: string, disk: Disk): Promise<void> {
  for (const name of disk.list(directory))
    if (name === keyRingFileName || name === unfinishedName) disk.remove(join(directory, name));
  await disk.syncDirectoryLater(directory);
}
