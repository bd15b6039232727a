/** What a migration reads from the source cluster besides keys: snapshots, users and the TTLs of leases. */
import { closeSync, openSync, writeFileSync } from "node:fs";
import { type DataKeys, throwawayKeys } from "../base/crypto/data-keys";
import { messageOf } from "../base/errors";
import { workFileIn } from "../base/files/work-folder";
import type { LeaseId, Revision } from "../base/ids";
import { wasRefused } from "../client/grpc-client";
import type { AuthContents } from "../state/auth/auth-table";
import { endedLeaseTtlSeconds } from "../state/migration";
import { FileEncoder } from "../storage/encryption/sealed-file";
import { EtcdDatabase } from "../storage/etcd-files/database";
import { checkDigest, type Progress } from "../storage/snapshot-file";
import { timeout } from "./ports";
import {
  allKeys,
  callTimeoutMs,
  hashTimeoutMs,
  inParallel,
  isTransient,
  unavailableMsMax,
  type ClusterReader,
  watchRequest,
} from "./cluster-reader";

/** TTLs in seconds. */
export type LeaseTtls = ReadonlyMap<LeaseId, bigint>;

export interface DownloadOptions {
  /** Replaces the store's signal. */
  readonly signal?: AbortSignal;
  /** After this time, the server ends the download by itself. */
  readonly deadlineMs?: number | undefined;
}

/** Downloads and verifies a snapshot. The temporary file is encrypted, because the target may use encryption at rest. */
export async function takeSnapshot(
  source: ClusterReader,
  workDirectory: string,
  progress: Progress,
  { downloadsMax = 3, ...options }: DownloadOptions & { readonly downloadsMax?: number } = {},
): Promise<EtcdDatabase> {
  using file = workFileIn(workDirectory, "snapshot");
  const { path } = file;
  const keys = throwawayKeys();
  for (let attempt = 1; ; attempt++) {
    try {
      await download(snapshotPieces(source, progress, options), path, keys);
      break;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).syscall === "write") {
        throw new Error(
          `--work-dir: ${workDirectory} has insufficient free space for the snapshot (${messageOf(error)})`,
          {
            cause: error,
          },
        );
      }
      if (attempt === downloadsMax || !isTransient(error)) throw source.failure(error);
    }
  }
  if (checkDigest(path, () => {}, { keys }).layout === "etcd") return new EtcdDatabase(path, keys);
  throw new Error(
    "--from: the source uses the snapshot format of an earlier Keelson release; upgrade it first",
  );
}

async function download(pieces: AsyncIterable<Uint8Array>, path: string, keys: DataKeys): Promise<void> {
  const file = openSync(path, "w", 0o600);
  try {
    const encoder = new FileEncoder(keys);
    for await (const piece of pieces) writeFileSync(file, encoder.encode(piece));
    writeFileSync(file, encoder.end());
  } finally {
    closeSync(file);
  }
}

export async function* snapshotPieces(
  store: ClusterReader,
  progress: Progress,
  { signal: given = store.signal, deadlineMs }: DownloadOptions = {},
): AsyncGenerator<Uint8Array, void> {
  // A snapshot contains only applied entries. This read makes the member catch up first.
  await store.revision();
  const stalled = new AbortController();
  const signal = AbortSignal.any([given, stalled.signal]);
  const deadline = deadlineMs !== undefined && {
    metadata: { "grpc-timeout": `${Math.ceil(deadlineMs / 1_000)}S` },
  };
  const stream = await store.client.stream("snapshot", {}, { signal, timeoutMs: hashTimeoutMs, ...deadline });
  const timer = setTimeout(() => stalled.abort(new Error("the snapshot download stalled")), unavailableMsMax);
  try {
    let bytes = 0;
    for await (const { blob, remainingBytes } of stream) {
      timer.refresh();
      yield blob;
      bytes += blob.length;
      progress(bytes, bytes + Number(remainingBytes));
    }
  } finally {
    clearTimeout(timer);
  }
}

/**
 * True if the source's users and roles certainly still match `known`. The migration then need not read them again.
 * Reading them is expensive, because the password hashes are available only in a snapshot.
 */
export async function hasSameAuth(source: ClusterReader, known: AuthContents | undefined): Promise<boolean> {
  if (known === undefined) {
    const [{ users }, { roles }] = [await source.call("userList", {}), await source.call("roleList", {})];
    return users.length + roles.length === 0;
  }
  // etcd 3.4 has no AuthStatus RPC.
  const status = await source.callIfKnown("authStatus", {});
  return status?.authRevision === known.revision && status.enabled === known.enabled;
}

/** Calls `attached` with one key of each lease that has keys. */
export async function ttlsOf(
  source: ClusterReader,
  ids: Iterable<LeaseId>,
  attached?: (key: Uint8Array, id: LeaseId) => void,
): Promise<LeaseTtls> {
  const ttls = new Map<LeaseId, bigint>();
  await inParallel(ids, 64, async (ID) => {
    const { grantedTTL, keys } = await source.call("leaseTimeToLive", { ID, keys: attached !== undefined });
    ttls.set(ID, grantedTTL || BigInt(endedLeaseTtlSeconds));
    if (keys[0] !== undefined) attached?.(keys[0], ID);
  });
  return ttls;
}

/**
 * Returns the source's compacted revision if it is above `known`. To learn it without scanning the store, this starts a
 * watch at `known`. The source cancels the watch and reports `compactRevision`.
 */
export async function compactionAfter(source: ClusterReader, known: Revision): Promise<Revision | undefined> {
  const revision = BigInt(Math.max(1, known));
  using deadline = timeout(source.clock, callTimeoutMs);
  const signal = AbortSignal.any([source.signal, deadline.signal]);
  const isReadable = await source.client
    .call("range", { key: allKeys.key, countOnly: true, revision }, { signal })
    .then(
      () => true,
      (error: unknown) => !wasRefused(error, "compacted"),
    );
  if (isReadable) return undefined;
  try {
    const request = watchRequest(Number(revision), { key: allKeys.key });
    const stream = await source.client.stream("watch", request, { signal });
    for await (const { canceled, compactRevision } of stream) {
      if (canceled) return Number(compactRevision) || undefined;
    }
  } catch {
    // Ignore the error. Without the compacted revision the target is not compacted, which only costs disk space. The
    // final comparison of source and target still works.
  }
  return undefined;
}
