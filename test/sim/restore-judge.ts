/**
 * Restores revisions and points in time from a copy of the simulated backup folder, with the real plan and replay. Each
 * restore must give exactly the true state, or refuse.
 */
import { Database } from "bun:sqlite";
import { create } from "@bufbuild/protobuf";
import { BackupError } from "../../src/destination/backup-error";
import { Catalog, type Contents } from "../../src/backup/catalog";
import { replayOnto } from "../../src/backup/replay";
import { planRestore, type RestorePoint, spansOf } from "../../src/backup/restore-plan";
import type { Store } from "../../src/destination/store";
import type { Revision } from "../../src/base/ids";
import { RangeRequestSchema } from "../../src/proto/gen/etcd/rpc_pb";
import type { Rng } from "../../src/base/rng";
import { adoptStateDatabase } from "../../src/storage/sqlite";
import { modelRecord } from "../model/kv-model";
import { namesIn } from "./backup-folder";
import { latin1 } from "./replies";
import type { Step, Truth } from "./truth";
import { claim } from "./violation";

/** Log time tolerates a second of skew, and during a jump it follows a monotonic clock that may be 20 % off. */
const toleranceMs = 2_500;
const pointsPerKind = 3;

/** The folder at one moment. Times are the true wall clock. */
export interface FolderCopy {
  readonly files: ReadonlyMap<string, Uint8Array>;
  readonly atMs: number;
  /** Set if the status was green after a check: a restore of the newest state must reach this revision. */
  readonly promisedRevision?: Revision;
}

export class RestoreJudge {
  readonly counts = {
    "restored by revision": 0,
    "restored by time": 0,
    "restored newest": 0,
    "restored after an online restore": 0,
    refused: 0,
  };
  /** The writes of clients, in log order. Each took effect between these two times. */
  readonly #writes: {
    readonly revision: Revision;
    readonly calledAtMs: number;
    readonly appliedAtMs: number;
  }[] = [];
  /** Times at which a clock was wrong. */
  readonly suspectTimesMs: number[] = [];
  /** Later times are not judged: the only voter has started with a wrong clock, and had none to compare it with. */
  trustedUntilMs = Infinity;

  constructor(
    private readonly truth: Truth,
    private readonly rng: Rng,
    private readonly startMs: number,
  ) {}

  wrote({ written, result, atMs }: Step, calledAtMs: number): void {
    const { startMs } = this;
    if (written.length > 0)
      this.#writes.push({
        revision: result.revision,
        calledAtMs: startMs + calledAtMs,
        appliedAtMs: startMs + atMs,
      });
  }

  async judge(copy: FolderCopy): Promise<void> {
    const { rng, startMs } = this;
    const store = storeOf(copy.files);
    const contents = await new Catalog(store).contents();
    const restore = (point: RestorePoint) => this.#restore(copy, store, contents, point);
    const newest = await restore({});
    if (typeof newest === "number") this.counts["restored newest"]++;
    claim(
      copy.promisedRevision === undefined || (typeof newest === "number" && newest >= copy.promisedRevision),
      () =>
        `backups: the status is green at revision ${copy.promisedRevision}, but a restore gives ${newest}`,
    );
    const spans = spansOf(contents);
    for (let count = 0; count < pointsPerKind && spans.length > 0; count++) {
      const { fromRevision, untilRevision } = spans[rng.below(spans.length)]!;
      const revision = fromRevision + rng.below(untilRevision - fromRevision + 1);
      const restored = await restore({ revision });
      // A migration imports many revisions with one entry. The cluster was never at those in between.
      const wasSkipped = !this.truth.steps
        .slice(this.truth.resetIndex)
        .some((step) => step?.result.revision === revision);
      claim(
        restored === revision ||
          (wasSkipped && String(restored).includes("in one batch with later revisions")),
        () => `backups: revision ${revision} is listed, but a restore gives ${restored}`,
      );
      this.counts["restored by revision"]++;
    }
    // Some suspect times lie after the copy. The archive cannot know their state, whatever its clock has said.
    const fromMs = Math.max(startMs, spans.at(-1)?.fromMs ?? 0);
    const lengthMs = Math.max(
      1,
      Math.ceil(Math.min(copy.atMs, this.#writes.at(-1)?.appliedAtMs ?? 0) - fromMs),
    );
    // Not `fromMs` itself: the listed time of a backup names that backup, whichever clock has dated it.
    const times = Array.from({ length: pointsPerKind }, () => fromMs + 1 + rng.below(lengthMs));
    for (const timeMs of [...times, ...this.suspectTimesMs].map(Math.round)) {
      const restored = await restore({ timeMs });
      if (typeof restored === "number" && timeMs < this.trustedUntilMs) this.#checkTime(timeMs, restored);
    }
  }

  #checkTime(timeMs: number, revision: Revision): void {
    const what = `backups: a restore to ${(timeMs - this.startMs) / 1_000} s gives revision ${revision}`;
    const last =
      this.#writes.findLast(({ appliedAtMs }) => appliedAtMs < timeMs - toleranceMs)?.revision ?? 0;
    claim(revision >= last, `${what}, and omits the earlier writes up to ${last}`);
    const later =
      this.#writes.find(({ calledAtMs }) => calledAtMs > timeMs + toleranceMs)?.revision ?? Infinity;
    claim(revision < later, `${what}, and has the later write ${later}`);
    for (const { done } of this.truth.restores.all.values()) {
      if (done === undefined) continue;
      const atMs = this.startMs + this.truth.steps[done.index]!.atMs;
      claim(
        revision >= done.revision || atMs >= timeMs - toleranceMs,
        `${what}, and omits the earlier online restore to ${done.revision}`,
      );
    }
    this.counts["restored by time"]++;
  }

  /** Returns the restored revision after comparing its keys with the model, or the text of the refusal. */
  async #restore(
    copy: FolderCopy,
    store: Store,
    contents: Contents,
    point: RestorePoint,
  ): Promise<Revision | string> {
    try {
      const plan = planRestore(store.destination, contents, point);
      // The simulator's snapshots are SQLite files, because etcd's format can only be read from a real file.
      const file = Buffer.from(copy.files.get(`${plan.backup.name}.db`)!);
      using database = adoptStateDatabase(Database.deserialize(file), plan.backup.name);
      const state = await replayOnto(database, store, plan, () => {});
      const everything = create(RangeRequestSchema, { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) });
      const { records, revision } = state.keys.range(everything);
      const expected = this.truth.model.live("\0", "\0", revision).map((version) => modelRecord(version));
      claim(
        Bun.deepEquals(records.map(latin1), expected),
        () => `backups: ${JSON.stringify(point)} restores other keys than revision ${revision} had`,
      );
      if (this.truth.restores.isBetween(0, revision)) this.counts["restored after an online restore"]++;
      return revision;
    } catch (error) {
      if (!(error instanceof BackupError)) throw error;
      this.counts.refused++;
      return error.message;
    }
  }
}

function storeOf(files: FolderCopy["files"]): Store {
  const refuse = () => Promise.reject(new Error("a restore must not change the destination"));
  return {
    destination: "/backups",
    list: async (folder) => namesIn(files, folder),
    async *read(path) {
      yield files.get(path)!;
    },
    write: refuse,
    remove: refuse,
  };
}
