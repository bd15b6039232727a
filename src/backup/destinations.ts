/** Gives a running server access to the backups in folders and buckets. */
import type { OnCancel, ReportProgress } from "../base/ports";
import type { S3Settings } from "../destination/options";
import { JobThread } from "../storage/jobs/job-thread";
import { Catalog } from "./catalog";
import type { Fetched, FetchJob } from "./fetch-worker";
import type { Backup } from "./manifest";
import { planRestore, type RestorePlan, type RestorePoint, type Span, spansOf } from "./restore-plan";
import { askAgain } from "../destination/ask-again";
import { probe } from "../destination/checked";
import { openStore } from "../destination/open-store";
import type { Verification } from "./verify";

const catalogsMax = 16;

type Job = Omit<FetchJob, "kind" | "s3">;
type Caller = { readonly progress: ReportProgress; readonly onCancel: OnCancel };

export interface Listing {
  readonly backups: readonly Backup[];
  readonly spans: readonly Span[];
  readonly problems: readonly string[];
  readonly hasEncryptedLog: boolean;
}

export class Destinations {
  readonly #catalogs = new Map<string, Catalog>();

  constructor(private readonly s3: S3Settings) {}

  catalog(destination: string): Catalog {
    if (this.#catalogs.size >= catalogsMax) this.#catalogs.clear();
    const catalog = this.#catalogs.get(destination) ?? new Catalog(openStore(destination, this.s3));
    this.#catalogs.set(destination, catalog);
    return catalog;
  }

  async probe(destination: string): Promise<void> {
    const { store } = this.catalog(destination);
    await store.locate?.(true);
    await probe(store);
  }

  async list(destination: string): Promise<Listing> {
    const contents = await this.catalog(destination).contents();
    const { backups, segments, problems } = contents;
    return {
      backups,
      spans: spansOf(contents),
      problems: problems.map(({ message }) => message),
      hasEncryptedLog: segments.some((one) => one.encrypted),
    };
  }

  plan(destination: string, point: RestorePoint): Promise<RestorePlan> {
    const catalog = this.catalog(destination);
    const plan = async () => planRestore(destination, await catalog.contents(true), point);
    return askAgain(catalog.store, JSON.stringify(point), plan, {
      doubtOf: ({ skipped }) => skipped?.join(),
    });
  }

  fetch(job: Job, caller: Caller): Promise<Fetched> {
    return this.#inWorker({ ...job, kind: "fetch" }, caller);
  }

  verify(job: Job, caller: Caller): Promise<Verification> {
    return this.#inWorker({ ...job, kind: "verify" }, caller);
  }

  async #inWorker<Result>(job: Omit<FetchJob, "s3">, caller: Caller): Promise<Result> {
    const thread = new JobThread<FetchJob>(new Worker(new URL("./fetch-worker.ts", import.meta.url)));
    caller.onCancel(() => thread.close("canceled"));
    try {
      return await thread.run<Result>({ ...job, s3: this.s3 }, (done, total) => caller.progress(done, total));
    } finally {
      thread.close("the job has finished");
    }
  }
}
