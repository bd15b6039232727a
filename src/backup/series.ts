/** Keeps the replicated `Progress` of one destination, and starts a new series when the current one is not safe to continue. */
import type { Rng } from "../base/rng";
import { BackupError } from "../destination/backup-error";
import type { Catalog, SeriesFiles } from "./catalog";
import { firstStanding, pauseText, sitesOf } from "./copies";
import type { Leader } from "./leader";
import { newSeries } from "./manifest";
import { OwnSegments } from "./own-segments";
import { claimsOf, whyNotOwn } from "./ownership";
import { Queue } from "./queue";
import {
  backupProgressKind,
  type Claims,
  isPaused,
  lineOf,
  type Progress,
  type Standing,
} from "../state/backup-records";
import { type Ancestor, ancestorsMax, mergeAncestors } from "../state/lineage";
import type { Segment } from "./segment";
import { OtherLeases } from "./series-lease";

const branchesMax = 8;

/** The files of the current series. All its backups were written by this cluster. */
export interface OwnedSeries extends SeriesFiles {
  readonly series: string;
  readonly claims: Claims;
  readonly mountPoint: string | undefined;
}

/** The record of a series that follows `before`, or else the series from which the cluster was restored. */
export function nextSeries(
  before: Progress | undefined,
  { appliedIndex, lineage }: Pick<Leader["state"], "appliedIndex" | "lineage">,
  rng: Rng,
  nowMs: number,
): Progress {
  return {
    series: newSeries(rng),
    beganAtMs: nowMs,
    beganAtIndex: appliedIndex + 1,
    ancestors: before === undefined ? lineage?.ancestors : mergeAncestors(lineOf(before)),
    mountPoint: before?.mountPoint,
  };
}

export class Series {
  /** True once this leader has found only its own backups and log in a series. */
  isVerified = false;
  readonly #otherLeases: OtherLeases;
  readonly #saves = new Queue();
  #segments: OwnSegments | undefined;

  constructor(
    private readonly leader: Leader,
    private readonly catalog: Catalog,
  ) {
    this.#otherLeases = new OtherLeases(leader, catalog);
  }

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
        : whyNotOwn(progress, files.backups, leader.state.appliedIndex, leader.forcedAtIndex);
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

  /** The other clusters' series that descend from this one. A recovery cannot choose between them and this one. */
  async branches(series: string): Promise<string[]> {
    const all = await this.catalog.backups();
    const descendants = all.filter(({ ancestors }) => ancestors?.some((one) => one.series === series));
    return [...new Set(descendants.map((one) => one.series))].sort().slice(0, branchesMax);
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
    if (typeof found === "string") return void (await this.#begin(series, found));
    this.isVerified = true;
    return found;
  }

  /**
   * Pauses the backups and throws if the destination turns out to be another cluster's. After a recovery, this waits for
   * the original's lease to expire.
   */
  async requireDestination(): Promise<void> {
    const progress = this.leader.progress()!;
    const { series, standing } = progress;
    if (standing === "recovered") {
      if (await this.#otherLeases.mayBeRunning(progress)) await this.#pause(series, "rehearsal");
    } else if (standing === "unchecked-copy") {
      const foreign = await this.catalog.presentSeries();
      // The operator may have copied this cluster's own backups here.
      for (const { value } of this.leader.state.namedRecords.list(backupProgressKind))
        if (value.newest !== undefined) for (const own of lineOf(value)) foreign.delete(own.series);
      if (foreign.size > 0) await this.#pause(series, "copy");
      else await this.update(series, { standing: undefined });
    }
  }

  async #pause(previous: string, standing: Standing): Promise<void> {
    const { leader } = this;
    await this.#saves.run(async () => {
      const before = leader.progress();
      if (before?.series === previous)
        await leader.save({ ...nextSeries(before, leader.state, leader.rng, leader.wallMs()), standing });
    });
    this.#refuseIfPaused();
  }

  #refuseIfPaused(): void {
    const problem = pauseText(this.catalog.store.destination, this.leader.progress());
    if (problem !== undefined) throw new BackupError("invalid", problem);
  }

  async confirmedProgress(): Promise<Progress> {
    await this.leader.confirm();
    if (this.leader.progress() === undefined) await this.#begin(undefined, undefined);
    this.#refuseIfPaused();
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
      const next = nextSeries(before, leader.state, leader.rng, leader.wallMs());
      const { series } = next;
      const standing = this.#standingAfter(before);
      if (isPaused({ standing })) return leader.save({ ...next, standing });
      await leader.save({
        ...next,
        standing,
        ...sitesOf(before ?? {}, leader.voters()),
        mountPoint: mountPoint ?? next.mountPoint,
        notice:
          reason &&
          `Series ${series} replaced series ${previous}: ${reason}. The files of the previous series are retained.`,
      });
      if (reason === undefined) leader.report("info", "starting a new backup series", { series });
      else leader.report("warn", "starting a new backup series", { series, previous, reason });
    });
  }

  #standingAfter(before: Progress | undefined): Standing | undefined {
    if (before === undefined) return firstStanding(this.catalog.store.destination, this.leader.state);
    if (before.standing === "unchecked-copy") return before.standing;
    // A cluster that was writing to the series until now is the original. One that finds it taken at its start may be a clone.
    return this.isVerified || this.predatesReset ? undefined : "recovered";
  }
}
