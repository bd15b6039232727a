/** Opens a backup destination inside a server's Worker, which must neither outlive its job nor fill the disk. */
import { statfsSync } from "node:fs";
import { dirname } from "node:path";
import type { Identity } from "../base/crypto/age/keys";
import { DataKeys } from "../base/crypto/data-keys";
import { requireFreeSpace } from "../destination/free-space";
import { openStore } from "../destination/open-store";
import type { S3Settings } from "../destination/options";
import type { Store } from "../destination/store";
import { withIdentities } from "./encryption";

export interface WorkerAccess {
  readonly destination: string;
  readonly s3: S3Settings;
  readonly identities: readonly Identity[];
  /** The keys that encrypt all files that the job writes. */
  readonly dataKeys: SharedArrayBuffer;
  /** The disk space to leave free for the member's next SQLite checkpoint. */
  readonly checkpointBytes: number;
}

const waitingCheckMs = 100;

/** `check` throws if the job is canceled, or if the disk of `path` is nearly full. Call it regularly. */
export function guardedStore(
  job: WorkerAccess & { readonly path: string },
  unwanted: Int32Array,
): { readonly store: Store; readonly check: () => void } {
  const { destination, s3, identities, dataKeys, path, checkpointBytes } = job;
  const remote = withIdentities(openStore(destination, s3), identities, new DataKeys(dataKeys));
  const check = (): void => {
    if (Atomics.load(unwanted, 0) === 1) throw new Error("canceled");
    requireFreeSpace(dirname(path), statfsSync(dirname(path)), checkpointBytes);
  };
  return { store: { ...remote, read: (file: string) => checking(remote.read(file), check) }, check };
}

/** Also runs `check` while the destination hangs, so that the job gives its disk space back when writes need it. */
async function* checking(chunks: AsyncIterable<Uint8Array>, check: () => void): AsyncIterable<Uint8Array> {
  const iterator = chunks[Symbol.asyncIterator]();
  try {
    for (;;) {
      const coming = iterator.next();
      let next: IteratorResult<Uint8Array> | void;
      while (!(next = await Promise.race([coming, Bun.sleep(waitingCheckMs)]))) check();
      if (next.done === true) return;
      yield next.value;
    }
  } finally {
    // Not awaited, because it waits for the pending read.
    iterator.return?.().catch(() => {});
  }
}
