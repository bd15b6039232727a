/** Computes the source's HashKV from its snapshot, because an etcd member applies no writes while it hashes. */
import { crc32c } from "../base/checksum";
import { parseRecord } from "../state/mvcc/record";
import { RevisionHash } from "../state/mvcc/revision-hash";
import { buckets } from "../storage/etcd-files/buckets";
import type { EtcdRow } from "../storage/etcd-files/database";
import type { SourceSnapshot } from "./target";

const sliceRows = 2_000;

/** Reads the snapshot twice, and awaits `pause` between slices. It must hash the same rows as `HashRun`. */
export async function hashOfSnapshot(
  snapshot: SourceSnapshot,
  pause: () => Promise<void>,
): Promise<{ readonly hash: number; readonly keys: number }> {
  const { compactedRevision } = snapshot;
  const eachRow = async (visit: (row: EtcdRow, position: number) => void) => {
    let position = 0;
    for (const row of snapshot.rows()) {
      visit(row, position);
      if (++position % sliceRows === 0) await pause();
    }
  };
  // The position of each key's current version. The rows of `--bump-revision` count as versions of the empty key.
  const current = new Map<string, number>();
  let atCompaction: Set<number> | undefined;
  await eachRow(({ main, record, version }, position) => {
    if (main > compactedRevision) atCompaction ??= new Set(current.values());
    if (record.length === 0) return void current.set("", position);
    const { keyStart, keyEnd } = parseRecord(record);
    const key = record.toString("latin1", keyStart, keyEnd);
    if (version === 0) current.delete(key);
    else current.set(key, position);
  });
  const kept = current.size > 0 ? new Set(current.values()) : atCompaction;
  const hash = new RevisionHash(crc32c(Buffer.from(buckets.key)));
  await eachRow(({ main, sub, record, version }, position) => {
    if (main > compactedRevision || kept?.has(position))
      hash.add(main, sub, record, version === 0 && record.length > 0);
  });
  return { hash: hash.crc, keys: current.size - Number(current.has("")) };
}
