/** The Worker in which a server runs `fetchSnapshot` and `verifyPlan`, so that its event loop is not blocked. */
import { mkdirSync, rmSync, statfsSync } from "node:fs";
import { dirname } from "node:path";
import type { Identity } from "../base/crypto/age/keys";
import { DataKeys } from "../base/crypto/data-keys";
import type { Revision } from "../base/ids";
import type { ReportProgress } from "../base/ports";
import type { S3Settings } from "../destination/options";
import { answerJobs } from "../storage/jobs/job-thread";
import { Pace } from "../storage/jobs/pace";
import { hasEncryptedFiles, withIdentities } from "./encryption";
import { restoreWithFallback } from "./fallback";
import { type DatabaseFacts, fetchDatabase, fetchSnapshot } from "./fetch";
import type { RestorePlan } from "./restore-plan";
import { openStore } from "../destination/open-store";
import { requireFreeSpace } from "../destination/free-space";
import { verifyPlan } from "./verify";

export interface Fetched {
  readonly revision: Revision;
  /** Present if the file is a state database. */
  readonly facts?: DatabaseFacts;
  readonly warnings: readonly string[];
}

export interface FetchJob {
  readonly kind: "fetch" | "verify";
  readonly destination: string;
  readonly s3: S3Settings;
  readonly plan: RestorePlan;
  readonly identities: readonly Identity[];
  /** The keys that encrypt all files that the job writes. */
  readonly dataKeys: SharedArrayBuffer;
  /** The snapshot file to write, or the temporary folder of a verification. */
  readonly path: string;
  /** The disk space to leave free for the member's next SQLite checkpoint. */
  readonly checkpointBytes: number;
  /** If set, a fetch writes a state database instead of a snapshot file. */
  readonly database?: { readonly compression: boolean };
  /** Set if nobody waits for the job. It then pauses regularly. */
  readonly isBackground?: boolean;
}

const unencryptedCopy = "the backup is encrypted, but this member stores its copy unencrypted";
const waitingCheckMs = 100;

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

answerJobs<FetchJob>(async (job, tell, unwanted) => {
  const { kind, destination, s3, plan, path, checkpointBytes } = job;
  const remote = withIdentities(openStore(destination, s3), job.identities, new DataKeys(job.dataKeys));
  const pace = new Pace(unwanted, () => job.isBackground === true);
  const check = (): void => {
    if (Atomics.load(unwanted, 0) === 1) throw new Error("canceled");
    requireFreeSpace(dirname(path), statfsSync(dirname(path)), checkpointBytes);
  };
  const store = { ...remote, read: (file: string) => checking(remote.read(file), check) };
  const progress: ReportProgress = (done, total) => {
    check();
    pace.step();
    tell(done, total);
  };
  try {
    if (kind === "verify") {
      mkdirSync(path, { recursive: true, mode: 0o700 });
      return await verifyPlan(store, plan, path, progress);
    }
    const { result, warnings } = await restoreWithFallback(store, plan, async (tried) => {
      if (job.database === undefined) return { revision: await fetchSnapshot(store, tried, path, progress) };
      const facts = await fetchDatabase(store, tried, path, progress, job.database.compression);
      return { revision: facts.revision, facts };
    });
    const exposure =
      hasEncryptedFiles(plan) && store.localKeys?.active === undefined ? [unencryptedCopy] : [];
    return { ...result, warnings: [...warnings, ...exposure] } satisfies Fetched;
  } finally {
    if (kind === "verify") rmSync(path, { recursive: true, force: true });
    await store.close?.();
  }
});
