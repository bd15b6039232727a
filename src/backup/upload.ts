/**
 * Takes one backup: streams a snapshot to the destination, reads it back, and then writes its manifest. The snapshot is
 * encrypted if there are recipients.
 */
import { createHash } from "node:crypto";
import { encrypt, encryptBytes } from "../base/crypto/age/stream";
import { refuse } from "../base/errors";
import { hex16 } from "../base/ids";
import { storedSchedule } from "../state/backup-records";
import type { Leader, SnapshotSource } from "./leader";
import { type Backup, encodeManifest, newBackupName } from "./manifest";
import { databaseBytesOf } from "./restore-space";
import { hashState } from "./state-hash";
import { checkFile, writeChecked } from "../destination/checked";
import type { Store } from "../destination/store";

const chunkBytes = 512 * 1024;

/**
 * Each byte counts twice towards `progress`: once when uploaded, and once when verified. The `progress` callback may
 * throw to abort the backup. Nothing is written before `claim` has recorded that the files are this cluster's.
 */
export async function uploadBackup(
  leader: Leader,
  store: Store,
  run: Pick<Backup, "series" | "dueAtMs" | "ancestors">,
  progress: (done: number, total: number) => void,
  claim: (backup: Pick<Backup, "name" | "appliedIndex">) => Promise<void>,
): Promise<Backup> {
  const startedAtMs = leader.monotonicMs();
  // Read the recipients before the snapshot begins, so that no later log segment is encrypted to older recipients than
  // the snapshot is.
  const recipients = leader.recipients();
  const recipientChanges = leader.recipientChanges();
  const { replacedRecipients = [] } = storedSchedule(leader.state.namedRecords) ?? {};
  const databaseBytes = databaseBytesOf(leader.state);
  const standby = leader.state.standby.active?.confirmed;
  const snapshot = await leader.pin();
  // The clock is read after the snapshot has begun, so the snapshot contains no write later than this time.
  const takenAtMs = leader.wallMs();
  const { revision, appliedIndex, appliedTerm, tables } = snapshot;
  const name = newBackupName(takenAtMs, run.series, leader.rng);
  const hashing = hashState(leader, revision);
  const hash = createHash("sha256");
  let [bytes, doneBytes] = [0, 0];
  const advance = ({ length }: { readonly length: number }): void => {
    if (!leader.isCurrent()) throw refuse("leaderChanged");
    // Abort if the recipients have changed. The upload must not continue unencrypted, or encrypted to a removed key.
    if (leader.recipients().join() !== recipients.join()) throw refuse("recordChanged");
    doneBytes += length;
    progress(doneBytes, 2 * Math.max(bytes, snapshot.bytes));
  };
  async function* chunks(): AsyncIterable<Uint8Array> {
    const plain = chunksOf(snapshot);
    // A store retries a failed part with the same encrypted bytes, so a nonce is never reused for other content.
    for await (const chunk of recipients.length === 0 ? plain : encrypt(plain, recipients)) {
      bytes += chunk.length;
      hash.update(chunk);
      advance(chunk);
      yield chunk;
    }
  }
  try {
    await claim({ name, appliedIndex });
    await store.write(`${name}.db`, chunks(), snapshot.bytes);
  } finally {
    snapshot.close();
  }
  const sha256 = hash.digest("hex");
  const hashkv = await hashing;
  try {
    await checkFile(store, `${name}.db`, { bytes, sha256 }, (read) =>
      advance({ length: bytes + read - doneBytes }),
    );
    await leader.confirm();
  } catch (error) {
    // If this fails too, the next backup removes the file.
    await Promise.allSettled([store.remove(`${name}.db`)]);
    throw error;
  }
  const hashes = { ...(hashkv && { hashkv }), ...(tables && { tables }) };
  const backup: Backup = {
    name,
    ...run,
    cluster: leader.cluster,
    takenAtMs,
    // A standby that was promoted meanwhile must not be restored as one.
    ...(standby && leader.state.standby.active && { standbyUntilMs: standby.untilMs }),
    tookMs: Math.round(leader.monotonicMs() - startedAtMs),
    revision,
    appliedIndex,
    appliedTerm,
    alarms: snapshot.alarms.map(({ memberID, alarm }) => ({ member: hex16(memberID), type: alarm })),
    bytes,
    databaseBytes,
    sha256,
    recipientChanges,
    ...(replacedRecipients.length > 0 && { replacedRecipients: [...replacedRecipients] }),
    ...(recipients.length === 0
      ? hashes
      : {
          encryption: {
            ...(await encryptionOf(recipients, hashes)),
            ...(leader.hasMasterKey && { isEncryptedAtRest: true }),
          },
        }),
  };
  await writeChecked(store, `${name}.json`, encodeManifest(backup));
  return backup;
}

async function* chunksOf(snapshot: SnapshotSource): AsyncIterable<Uint8Array> {
  for (let offset = 0; offset < snapshot.bytes;) {
    const chunk = await snapshot.read(offset, chunkBytes);
    if (chunk.length === 0) throw new Error("unexpected end of snapshot");
    offset += chunk.length;
    // Close now, so that compaction does not wait while the last chunk is uploaded.
    if (offset === snapshot.bytes) snapshot.close();
    yield chunk;
  }
}

async function encryptionOf(recipients: readonly string[], hashes: Pick<Backup, "hashkv" | "tables">) {
  const encryption: Backup["encryption"] = { recipients: [...recipients] };
  for (const field of ["hashkv", "tables"] as const) {
    if (hashes[field] === undefined) continue;
    encryption[field] = (await encryptBytes(Buffer.from(JSON.stringify(hashes[field])), recipients)).toString(
      "base64",
    );
  }
  return encryption;
}
