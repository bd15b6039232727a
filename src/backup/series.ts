/** Keeps the replicated `Progress` of one destination, and starts a new series when the current one is not safe to continue. */
import { BackupError } from "../destination/backup-error";
import type { Catalog, SeriesFiles } from "./catalog";
import type { Leader } from "./leader";
import { newSeries } from "./manifest";
import { OwnSegments } from "./own-segments";
import { claimsOf, whyNotOwn, withOrigin } from "./ownership";
import { Queue } from "./queue";
import { backupProgressKind, type Claims, lineOf, type Progress } from "../state/backup-records";
import { type Ancestor, ancestorsMax, mergeAncestors } from "../state/lineage";
import type { Segment } from "./segment";

/** The files of the current series. All its backups were written by this cluster. */
export interface OwnedSeries extends SeriesFiles {
  readonly series: string;
  readonly claims: Claims;
  readonly mountPoint: string | undefined;
}

export class Series {
  readonly #saves = new Queue();
  #segments: OwnSegments | undefined;

  constructor(
    private readonly leader: Leader,
    private readonly catalog: Catalog,
  ) {}

  /**
   * Lists the backups of the current series. Starts a new series first if there is none, or if it is not ours alone.
   * `written` names a backup that is not recorded yet.
   */
  async survey(written?: string): Promise<OwnedSeries> {
    const { leader, catalog } = this;
    for (;;) {
      const { series, newest } = await this.confirmedProgress();
      const mountPoint = await this.requireFolder();
      const files = await catalog.filesOf(series, written?.includes(series) ? written : newest?.name);
      // Confirmed after the listing. Otherwise a newer leader's backup would look foreign, and its upload left over.
      const progress = await this.confirmedProgress();
      if (progress.series !== series) continue;
      const reason = this.predatesReset
        ? "the store was reset for a migration"
        : whyNotOwn(progress, files.backups, leader.origin, leader.state.appliedIndex);
      if (reason === undefined)
        return { ...files, series, claims: claimsOf(progress, files.backups), mountPoint };
      await this.#begin(series, reason, mountPoint);
    }
  }

  /** This cluster's series whose files were copied here from its other destinations, and that are not ancestors yet. */
  async copiedSeries(): Promise<Ancestor[]> {
    const { state } = this.leader;
    const known = new Set(lineOf(this.leader.progress()!).map(({ series }) => series));
    const others = state.namedRecords
      .list(backupProgressKind)
      // They share this cluster's log, so the next backup also supersedes the files that are still being copied.
      .flatMap(({ value }) => lineOf(value).with(0, { series: value.series, endIndex: state.appliedIndex }))
      .filter(({ series }) => !known.has(series));
    if (others.length === 0 || known.size > ancestorsMax) return [];
    const present = await this.catalog.presentSeries();
    return others.filter(({ series }) => present.has(series));
  }

  /** Revisions are used again after a reset, but each must name one state within a series. */
  get predatesReset(): boolean {
    return (this.leader.progress()?.beganAtIndex ?? 1) <= this.leader.state.resetIndex;
  }

  ownSegments(series: string): OwnSegments {
    if (this.#segments?.series !== series)
      this.#segments = new OwnSegments(this.leader, this.catalog, series);
    return this.#segments;
  }

  /** Lists the archived log. If it cannot be continued, starts a new series and returns undefined. */
  async segments(series: string): Promise<Segment[] | undefined> {
    const found = await this.ownSegments(series).list();
    if (typeof found !== "string") return found;
    await this.#begin(series, found);
    return undefined;
  }

  async confirmedProgress(): Promise<Progress> {
    await this.leader.confirm();
    if (this.leader.progress() === undefined) await this.#begin(undefined, undefined);
    return this.leader.progress()!;
  }

  /**
   * Creates a folder for its first backup. Later, throws if the folder is gone or unmounted, because backups would then
   * go to the disk below it. Returns the folder's mount point.
   */
  async requireFolder(): Promise<string | undefined> {
    const { store } = this.catalog;
    if (store.locate === undefined) return undefined;
    const { newest, mountPoint: expected } = this.leader.progress() ?? {};
    const found = await store.locate(newest === undefined && expected === undefined);
    if (found === undefined) {
      throw new BackupError(
        "unavailable",
        `${store.destination} does not exist on the leader; mount its file system, or create the directory`,
      );
    }
    const isBelow = expected !== found && expected?.startsWith(found === "/" ? found : `${found}/`) === true;
    // The operator may have moved the backups to another file system.
    if (!isBelow || (await store.list("")).includes(`${newest?.name}.json`)) return found;
    throw new BackupError(
      "unavailable",
      `${store.destination}: ${expected} is not mounted on the leader; mount it, or remove the destination from the schedule and add it again`,
    );
  }

  /** Changes the record, unless another series has started meanwhile. */
  update(series: string | undefined, change: Partial<Progress>): Promise<void> {
    return this.#saves.run(async () => {
      const before = this.leader.progress();
      if (before === undefined || before.series !== series) return;
      const after = { ...before, ...change };
      if (!Bun.deepEquals(before, after)) await this.leader.save(after);
    });
  }

  /** A new series has no backup that proves its folder to be the right one, so it takes over a verified `mountPoint`. */
  #begin(previous: string | undefined, reason: string | undefined, mountPoint?: string): Promise<void> {
    const { leader } = this;
    return this.#saves.run(async () => {
      const before = leader.progress();
      if (before?.series !== previous) return;
      const series = newSeries(leader.rng);
      const ancestors =
        before === undefined ? leader.state.lineage?.ancestors : mergeAncestors(lineOf(before));
      await leader.save({
        series,
        beganAtMs: leader.wallMs(),
        beganAtIndex: leader.state.appliedIndex + 1,
        ...(ancestors !== undefined && { ancestors }),
        directories: withOrigin(undefined, leader.origin),
        mountPoint: mountPoint ?? before?.mountPoint,
        notice:
          reason &&
          `Series ${series} replaced series ${previous}: ${reason}. The files of the previous series are retained.`,
      });
      if (reason === undefined) leader.report("info", "starting a new backup series", { series });
      else leader.report("warn", "starting a new backup series", { series, previous, reason });
    });
  }
}
