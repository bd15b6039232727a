/** Reads encrypted backups and log segments with the identities of a store. */
import { AgeError } from "../base/crypto/age/age-error";
import type { Identity } from "../base/crypto/age/keys";
import { decrypt, decryptBytes } from "../base/crypto/age/stream";
import { askAgain } from "../destination/ask-again";
import { BackupError, MissingIdentity } from "../destination/backup-error";
import type { Backup } from "./manifest";
import type { RestorePlan } from "./restore-plan";
import {
  type ArchivedEntry,
  checkEncryptedSegment,
  decodeSegment,
  pathOf,
  type Segment,
  segmentBytesMax,
} from "./segment";
import { readChecked, readWhole } from "../destination/checked";
import type { Store } from "../destination/store";

export function hasEncryptedFiles({ backup, segments }: RestorePlan): boolean {
  return backup.encryption !== undefined || segments.some((one) => one.encrypted);
}

/** For a restore into a member without a master key. Throws if the data was encrypted both at rest and in the backup. */
export function refuseFirstUnencryptedCopy({ backup }: RestorePlan): void {
  if (backup.encryption?.isEncryptedAtRest !== true) return;
  throw new BackupError(
    "invalid",
    `backup ${backup.name} is from an encrypted data directory, but the new one would not be encrypted; ` +
      'set --encryption-key-file to any master key, such as a new one from "keelson keygen FILE"',
  );
}

/** Returns a view of `store` that has `identities` to decrypt its files, and `localKeys` to encrypt local copies. */
export function withIdentities(
  store: Store,
  identities: readonly Identity[],
  localKeys = store.localKeys,
): Store {
  return {
    destination: store.destination,
    staleMs: store.staleMs,
    clock: store.clock,
    identities,
    ...(localKeys && { localKeys }),
    list: (folder) => store.list(folder),
    read: (path, offset) => store.read(path, offset),
    write: (path, chunks, expectedBytes) => store.write(path, chunks, expectedBytes),
    remove: (path) => store.remove(path),
    ...(store.locate && { locate: store.locate.bind(store) }),
    ...(store.close && { close: store.close.bind(store) }),
  };
}

/** Throws unless the backup is unencrypted, or one of the identities is among its recipients. */
export function requireIdentity(
  { destination, identities = [] }: Pick<Store, "destination" | "identities">,
  { name, encryption }: Backup,
): void {
  if (encryption === undefined) return;
  const given = identities.map(({ recipient }) => recipient);
  if (given.some((recipient) => encryption.recipients.includes(recipient))) return;
  const problem =
    given.length === 0 ? "no identity was provided" : `the provided identity is for ${given.join(", ")}`;
  throw new MissingIdentity(
    `${destination}/${name}.db is encrypted to ${encryption.recipients.join(", ")}, but ${problem}`,
  );
}

/**
 * Streams a backup's snapshot, decrypted if necessary. The data is verified only when the iteration ends without an
 * error.
 */
export async function* readSnapshot(store: Store, backup: Backup): AsyncIterable<Uint8Array> {
  requireIdentity(store, backup);
  const file = `${backup.name}.db`;
  const stored = readChecked(store, file, backup);
  try {
    yield* backup.encryption === undefined ? stored : decrypt(stored, store.identities!);
  } catch (error) {
    if (!(error instanceof AgeError)) throw error;
    // The manifest lists one of our identities as a recipient, so a failure to decrypt means that the file is damaged.
    const problem = error.kind === "damaged" ? error.message : "is damaged: its age header was modified";
    throw new BackupError("damaged", `${store.destination}/${file} ${problem}`);
  }
}

/** Returns a hash from the backup's manifest, or undefined if the manifest has none. */
export async function recordedHashOf<Field extends "hashkv" | "tables">(
  store: Store,
  backup: Backup,
  field: Field,
): Promise<Backup[Field]> {
  requireIdentity(store, backup);
  const encrypted = backup.encryption?.[field];
  if (encrypted === undefined) return backup[field];
  try {
    const text = await decryptBytes(Buffer.from(encrypted, "base64"), store.identities ?? []);
    return JSON.parse(text.toString()) as Backup[Field];
  } catch (error) {
    if (!(error instanceof AgeError)) throw error;
    throw new BackupError("damaged", `${store.destination}/${backup.name}.json ${error.message}`);
  }
}

/** Reads and checks a segment. `file` is its gzip file, decrypted if necessary. */
export function readSegment(
  store: Store,
  segment: Segment,
): Promise<{ file: Buffer; entries: ArchivedEntry[] }> {
  return askAgain(store, pathOf(segment), async () => {
    const file = await readGzipFile(store, segment);
    return { file, entries: await decodeSegment(segment, file) };
  });
}

async function readGzipFile(store: Store, segment: Segment): Promise<Buffer> {
  const file = await readWhole(store, pathOf(segment), segmentBytesMax);
  if (segment.encrypted === undefined) return file;
  checkEncryptedSegment(segment, file);
  try {
    return await decryptBytes(file, store.identities ?? []);
  } catch (error) {
    if (!(error instanceof AgeError)) throw error;
    const message = `${store.destination}/${pathOf(segment)} ${error.message}`;
    throw error.kind === "no-identity" ? new MissingIdentity(message) : new BackupError("damaged", message);
  }
}

/** Checks a segment as far as that is possible without an identity, and returns its size. Throws if it is damaged. */
export function checkSegment(store: Store, segment: Segment): Promise<number> {
  return askAgain(store, pathOf(segment), async () => {
    const file = await readWhole(store, pathOf(segment), segmentBytesMax);
    if (segment.encrypted === undefined) await decodeSegment(segment, file);
    else checkEncryptedSegment(segment, file);
    return file.length;
  });
}
