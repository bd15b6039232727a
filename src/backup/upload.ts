/** Takes one backup: streams a snapshot to the destination, reads it back, and then writes its manifest. */
import { createHash } from "node:crypto";
import { refuse } from "../base/errors";
import { hex16 } from "../base/ids";
import type { Leader } from "./leader";
import { type Backup, encodeManifest, newBackupName } from "./manifest";
import { hashState } from "./state-hash";
import { readChecked, writeChecked } from "./stores/checked";
import type { Store } from "./stores/store";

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
  const snapshot = await leader.pin();
  // The clock is read after the snapshot has begun, so the snapshot contains no write later than this time.
  const takenAtMs = leader.wallMs();
  const { bytes, revision, appliedIndex, appliedTerm } = snapshot;
  const name = newBackupName(takenAtMs, run.series, leader.rng);
  const hashing = hashState(leader, revision);
  const hash = createHash("sha256");
  let doneBytes = 0;
  const advance = ({ length }: Uint8Array): void => {
    if (!leader.isCurrent()) throw refuse("leaderChanged");
    doneBytes += length;
    progress(doneBytes, 2 * bytes);
  };
  async function* chunks(): AsyncIterable<Uint8Array> {
    for (let offset = 0; offset < bytes;) {
      const chunk = await snapshot.read(offset, chunkBytes);
      if (chunk.length === 0) throw new Error("the snapshot ended early");
      offset += chunk.length;
      hash.update(chunk);
      advance(chunk);
      yield chunk;
    }
  }
  try {
    await claim({ name, appliedIndex });
    await store.write(`${name}.db`, chunks());
  } finally {
    snapshot.close();
  }
  const sha256 = hash.digest("hex");
  const hashkv = await hashing;
  try {
    for await (const chunk of readChecked(store, `${name}.db`, { bytes, sha256 })) advance(chunk);
    await leader.confirm();
  } catch (error) {
    // If this fails too, the next backup removes the file.
    await Promise.allSettled([store.remove(`${name}.db`)]);
    throw error;
  }
  const backup: Backup = {
    name,
    ...run,
    cluster: leader.cluster,
    takenAtMs,
    tookMs: Math.round(leader.monotonicMs() - startedAtMs),
    revision,
    appliedIndex,
    appliedTerm,
    alarms: snapshot.alarms.map(({ memberID, alarm }) => ({ member: hex16(memberID), type: alarm })),
    bytes,
    sha256,
    ...(hashkv !== undefined && { hashkv }),
  };
  await writeChecked(store, `${name}.json`, encodeManifest(backup));
  return backup;
}
