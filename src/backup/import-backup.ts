/** Converts a backup's snapshot to a state database, in little more disk space than that database takes. */
import { rmSync } from "node:fs";
import { noKeys } from "../base/crypto/data-keys";
import type { ReportProgress } from "../base/ports";
import { BackupError, isDamage, type RestoreFlag } from "../destination/backup-error";
import type { Store } from "../destination/store";
import { Journal } from "../state/database/position";
import { EtcdDatabase } from "../storage/etcd-files/database";
import { exportedHashes } from "../storage/etcd-files/exported-hashes";
import { type ImportCompression, importEtcdDatabase } from "../storage/etcd-files/import";
import { BadSnapshot, half, openUnfinishedDatabase } from "../storage/snapshot-file";
import { Spool } from "../storage/spool";
import { readSnapshot, recordedHashOf } from "./encryption";
import type { Backup } from "./manifest";
import type { Explanation } from "../base/explained-error";

const digestBytes = 32;

/** A backup's snapshot is damaged or missing, or its log is ambiguous. `fallback.ts` then tries an earlier backup. */
export class UnusableBackup extends BackupError {
  constructor(explanation: string | Explanation<RestoreFlag>) {
    super("damaged", explanation);
  }
}

/** Returns the SHA-256 with which the snapshot ends. The database is not synced, and is removed after a failure. */
export async function importBackup(
  store: Store,
  backup: Backup,
  path: string,
  progress: ReportProgress,
  compression: ImportCompression,
): Promise<string> {
  const { localKeys: keys = noKeys } = store;
  const name = `${store.destination}/${backup.name}.db`;
  using spool = new Spool(`${path}.snapshot`, keys);
  try {
    const hash = new Bun.CryptoHasher("sha256");
    let end = Buffer.alloc(0);
    for await (const chunk of readSnapshot(store, backup)) {
      half(progress, 0)(Math.min(backup.bytes, spool.bytes), backup.bytes);
      spool.append(chunk);
      const unhashed = Buffer.concat([end, chunk]);
      hash.update(unhashed.subarray(0, -digestBytes));
      end = unhashed.subarray(-digestBytes);
    }
    const sha256 = hash.digest("hex");
    if (sha256 !== end.toHex())
      throw new BadSnapshot(`${name} was modified or damaged: expected sha256 ${end.toHex()}, got ${sha256}`);
    using database = openUnfinishedDatabase(path, keys);
    importEtcdDatabase(new EtcdDatabase(name, keys, spool), database, half(progress, 1), { compression });
    const recorded = await recordedHashOf(store, backup, "tables");
    const differing = Object.entries(exportedHashes(new Journal(database))).flatMap(([part, found]) =>
      found === (recorded?.[part] ?? found) ? [] : [part],
    );
    if (differing.length === 0) return sha256;
    throw new BadSnapshot(
      `${name} restores other data than the cluster recorded (${differing.join(", ")}); take a new backup, or restore this file as a snapshot`,
    );
  } catch (error) {
    rmSync(path, { force: true });
    if (isDamage(error)) throw new UnusableBackup(error);
    throw error instanceof BadSnapshot ? new UnusableBackup(error.message) : error;
  }
}
