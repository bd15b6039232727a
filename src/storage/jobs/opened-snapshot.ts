/**
 * The main thread's handle to a snapshot that is open in `preview-worker.ts`. `comparison.ts` describes the queries
 * that it supports.
 */
import type { DataKeys } from "../../base/crypto/data-keys";
import type { ReportProgress } from "../../base/ports";
import type { RestoredAccess } from "../../state/auth/restored-access";
import type { SnapshotFacts } from "../snapshot-file";
import type { Bounds, ChangedKey, Difference, Level, LevelQuery } from "./comparison";
import { JobThread } from "./job-thread";
import type { PreviewJob, ProvenFile } from "./preview-worker";

export class OpenedSnapshot {
  readonly #worker: JobThread<PreviewJob>;

  constructor(
    readonly databasePath: string,
    private readonly keys: DataKeys,
  ) {
    this.#worker = new JobThread(new Worker(new URL("./preview-worker.ts", import.meta.url)));
  }

  open(
    file: string,
    checkpointBytes: number,
    progress: ReportProgress,
    compression = false,
  ): Promise<SnapshotFacts> {
    return this.#worker.run(
      { kind: "open", file, to: this.databasePath, checkpointBytes, compression, keys: this.keys.shared },
      progress,
    );
  }

  /** Opens a state database instead of a snapshot file, and moves it. */
  adopt(file: string, progress: ReportProgress): Promise<void> {
    return this.#worker.run({ kind: "adopt", file, to: this.databasePath, keys: this.keys.shared }, progress);
  }

  /**
   * Opens a set of keys instead of a snapshot file. The keys can be compared and read, but {@link prove} is not
   * supported.
   */
  async openRecords(
    batches: Iterable<readonly Uint8Array[]> | AsyncIterable<readonly Uint8Array[]>,
    checkpointBytes: number,
    progress: ReportProgress,
  ): Promise<void> {
    await this.#worker.run({ kind: "create", to: this.databasePath, keys: this.keys.shared });
    for await (const records of batches) await this.#worker.run({ kind: "append", records, checkpointBytes });
    await this.#worker.run({ kind: "index" }, progress);
  }

  follow(path: string, progress?: ReportProgress): Promise<void> {
    return this.#worker.run({ kind: "follow", path }, progress);
  }

  protected saveChanges(
    changes: readonly ChangedKey[],
    checkpointBytes: number,
    keys: "all" | "known" = "all",
  ): Promise<void> {
    return this.#worker.run({ kind: "changes", changes, keys, checkpointBytes });
  }

  /** Compares the snapshot's users, roles and issuers with those of the database at `path`. */
  access(path: string): Promise<RestoredAccess> {
    return this.#worker.run({ kind: "access", path });
  }

  level(query: LevelQuery): Promise<Level> {
    return this.#worker.run({ kind: "level", query });
  }

  record(key: string): Promise<Uint8Array | undefined> {
    return this.#worker.run({ kind: "record", key });
  }

  /**
   * Yields the records of those `keys` that the snapshot has, in that order. The limits apply to each page. A preview of
   * the retained history has only the keys that {@link differences} has listed.
   */
  async *records(keys: readonly string[], keysMax: number, bytesMax: number): AsyncGenerator<Uint8Array[]> {
    for (let at = 0; at < keys.length;) {
      const records = await this.#worker.run<(Uint8Array | undefined)[]>({
        kind: "records",
        keys: keys.slice(at, at + keysMax),
        bytesMax,
      });
      at += records.length;
      yield records.filter((record) => record !== undefined);
    }
  }

  keysIn(bounds: Bounds, keysMax: number): Promise<string[]> {
    return this.#worker.run({ kind: "keys", bounds, keysMax });
  }

  differences(bounds: Bounds, keysMax: number, bytesMax: number): Promise<Difference[]> {
    return this.#worker.run({ kind: "differences", bounds, keysMax, bytesMax });
  }

  /** `isForeign`: the snapshot may come from another cluster, whose clients have seen later revisions. */
  prove(isForeign: boolean): Promise<ProvenFile> {
    return this.#worker.run({ kind: "prove", isForeign });
  }

  close(): void {
    this.#worker.run({ kind: "close" }).catch(() => {});
    this.#worker.close("the snapshot was closed");
  }
}
