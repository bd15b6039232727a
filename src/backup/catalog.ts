/** Lists the backups at a destination, and removes those past their retention. Works without a running cluster. */
import { setImmediate as yieldTurn } from "node:timers/promises";
import { askAgain } from "../destination/ask-again";
import { type BackupError, isDamage } from "../destination/backup-error";
import { type Backup, decodeManifest, NewerFormat, UnreadableFile } from "./manifest";
import { parseFileName } from "../destination/destination";
import { parseRetention, retained } from "../config/backups/retention";
import { folderOf, parseSegmentName, pathOf, type Segment } from "./segment";
import { readWhole } from "../destination/checked";
import type { Store } from "../destination/store";

const manifestBytesMax = 64 * 1024;
export const parallelRequests = 8;
const sliceNames = 2_000;

/** A manifest that cannot be used. */
export interface ManifestProblem {
  readonly file: string;
  readonly message: string;
  /** `message` without the advice at its end. Undefined if it contains no advice. */
  readonly withoutAdvice?: string;
  readonly isNewerFormat?: boolean;
}

export interface Contents {
  /** Newest first. */
  readonly backups: readonly Backup[];
  /** In log order within each series. */
  readonly segments: readonly Segment[];
  readonly problems: readonly ManifestProblem[];
  /** The manifests whose snapshot is missing. */
  readonly orphans?: readonly string[];
}

export interface SeriesFiles extends Omit<Contents, "segments" | "orphans"> {
  /** Snapshots without a manifest, manifests without a snapshot, and unfinished files. */
  readonly leftovers: readonly string[];
}

export class Catalog {
  /** Manifests never change, so each is read once. */
  readonly #manifests = new Map<string, Backup>();

  constructor(readonly store: Store) {}

  /**
   * An incomplete listing looks like a complete one, and a restore would silently omit the missing files. So with
   * `isForRestore`, each folder is listed twice, and a file counts if either listing has it.
   */
  async contents(isForRestore = false): Promise<Contents> {
    const { backups, problems, leftovers, snapshots } = await this.#read(undefined, isForRestore);
    const orphans = orphansOf(leftovers);
    const known = new Set(backups.map((backup) => backup.series));
    let segments: Segment[] = [];
    for (const series of known) segments = segments.concat(await this.segments(series, isForRestore));
    for (const [series, name] of snapshots) {
      if (known.has(series) || problems.some(({ file }) => parseFileName(file)?.series === series)) continue;
      // The log is archived only after a backup is complete, so this is not an interrupted upload.
      if ((await this.segments(series, isForRestore)).length > 0)
        problems.push({ file: `${name}.json`, message: `the manifest ${name}.json is missing` });
    }
    return { backups: backups.sort((a, b) => b.takenAtMs - a.takenAtMs), segments, problems, orphans };
  }

  /** The backups of all series. Unlike {@link contents}, this lists no log. */
  async backups(): Promise<readonly Backup[]> {
    return (await this.#read(undefined)).backups;
  }

  /** The series that have a manifest or a snapshot here. */
  async presentSeries(): Promise<Set<string>> {
    return new Set((await this.store.list("")).flatMap((file) => parseFileName(file)?.series ?? []));
  }

  /** `expected` names a backup that was written. The listing is repeated if that backup is missing from it. */
  filesOf(series: string, expected?: string): Promise<SeriesFiles> {
    const doubtOf = ({ backups, problems }: SeriesFiles) =>
      backups.some(({ name }) => name === expected) ||
      problems.some(({ file }) => file === `${expected}.json`)
        ? undefined
        : expected;
    return askAgain(this.store, `list ${expected}`, () => this.#read(series), { doubtOf });
  }

  /** Reads a manifest from the destination, even if it was read before. */
  async readManifest(file: string): Promise<Backup> {
    this.#manifests.delete(file);
    const backup = await askAgain(this.store, file, async () =>
      decodeManifest(file, await readWhole(this.store, file, manifestBytesMax)),
    );
    this.#manifests.set(file, backup);
    return backup;
  }

  async segments(series: string, listsTwice = false): Promise<Segment[]> {
    const segments: Segment[] = [];
    for (const [at, name] of (await this.#list(folderOf(series), listsTwice)).entries()) {
      if (at % sliceNames === sliceNames - 1) await yieldTurn();
      const segment = parseSegmentName(series, name);
      if (segment !== undefined) segments.push(segment);
    }
    // Empty segments share their indexes, and a directory lists them in any order.
    return segments.sort(
      (a, b) => a.firstIndex - b.firstIndex || a.lastIndex - b.lastIndex || a.untilMs - b.untilMs,
    );
  }

  /**
   * Removes the backups that the retention rules in `keep` do not cover, and the log segments before the oldest
   * remaining backup. Returns the names of the removed backups. `backups` is newest first. The caller must have checked
   * that its cluster wrote all these files.
   */
  async prune(backups: readonly Backup[], segments: readonly Segment[], keep: string): Promise<string[]> {
    const kept = retained(backups, parseRetention(keep));
    const oldestIndex = kept.at(-1)?.appliedIndex ?? 0;
    // The log after a gap can only be replayed onto the backup that ended the gap. Frequent gaps must not fill the disk.
    const isArchived = (index: number) =>
      segments.some((one) => one.firstIndex <= index && index <= one.lastIndex);
    const endsGap = ({ appliedIndex: at }: Backup) =>
      at > oldestIndex && !isArchived(at) && isArchived(at + 1);
    kept.push(...backups.filter(endsGap).slice(0, kept.length));
    // Oldest first, because those are the first that Object Lock releases.
    const removed = backups
      .filter((backup) => !kept.includes(backup))
      .map(({ name }) => name)
      .toReversed();
    await this.remove(removed.flatMap((name) => [`${name}.json`, `${name}.db`]));
    await this.remove(segments.filter(({ lastIndex }) => lastIndex < oldestIndex).map(pathOf));
    return removed;
  }

  remove(files: readonly string[]): Promise<void> {
    return inParallel(files, (file) => this.store.remove(file));
  }

  async #list(folder: string, isTwice: boolean): Promise<string[]> {
    const names = await this.store.list(folder);
    return isTwice ? [...new Set([...names, ...(await this.store.list(folder))])] : names;
  }

  async #read(onlySeries?: string, listsTwice = false) {
    const files = new Set(await this.#list("", listsTwice));
    /** The name of one snapshot in each series. */
    const snapshots = new Map<string, string>();
    for (const file of this.#manifests.keys()) if (!files.has(file)) this.#manifests.delete(file);
    const backups: Backup[] = [];
    const leftovers: string[] = [];
    const problems: ManifestProblem[] = [];
    await inParallel([...files], async (file) => {
      const { name, series } = parseFileName(file) ?? {};
      if (name === undefined || series !== (onlySeries ?? series)) return;
      if (file.endsWith(".db")) snapshots.set(series!, name);
      if (!files.has(`${name}.db`) || !files.has(`${name}.json`)) return void leftovers.push(file);
      if (!file.endsWith(".json")) return;
      try {
        backups.push(this.#manifests.get(file) ?? (await this.readManifest(file)));
      } catch (error) {
        // A missing manifest is not an error: retention removed it after the files were listed.
        if (!isDamage(error)) throw error;
        if (error.kind === "damaged") problems.push(manifestProblemOf(file, error));
      }
    });
    // Sorted by log index first, because a leader's clock may have been wrong.
    backups.sort((a, b) => b.appliedIndex - a.appliedIndex || b.takenAtMs - a.takenAtMs);
    return { backups, leftovers, problems, snapshots };
  }
}

/** The manifests whose snapshot is missing. */
export function orphansOf(leftovers: readonly string[]): string[] {
  return leftovers.filter((file) => file.endsWith(".json"));
}

function manifestProblemOf(file: string, error: BackupError): ManifestProblem {
  return {
    file,
    message: error.message,
    ...(error instanceof UnreadableFile && { withoutAdvice: error.problem }),
    isNewerFormat: error instanceof NewerFormat,
  };
}

async function inParallel(files: readonly string[], work: (file: string) => Promise<void>): Promise<void> {
  for (let at = 0; at < files.length; at += parallelRequests)
    await Promise.all(files.slice(at, at + parallelRequests).map(work));
}
