/** The job that finds a deletion, and fills a preview with its keys. */
import type { RestorePoint } from "../../backup/restore-plan";
import type { Identity } from "../../base/crypto/age/keys";
import { GrpcCode, messageOf, StoreError } from "../../base/errors";
import type { Revision } from "../../base/ids";
import { formatTime } from "../../base/text/time";
import type { MemberWith } from "../../member/member";
import { JobThread } from "../../storage/jobs/job-thread";
import { hidesStartOfDeletion } from "../../values/kubernetes/deletion-rules";
import type { Backups } from "../backups/backups";
import { type DeletionLoad, partOf } from "../restore/previews";
import type { SearchResult } from "./backup-search";
import { type Evidence, type Finding, findLatest } from "./evidence";
import { type KeySource, snapshotSource, versionsOf } from "./key-source";
import { objectsNow } from "./local-store";
import type { Instant } from "./periods";
import { type Item, itemOf, stillRunningText } from "./plan";
import type { Deletion } from "./report";
import { RetainedHistory } from "./retained-history";
import type { SearchJob } from "./search-worker";
import { requireOneApiServer, select } from "./selection";
import { type Target, targetText } from "./target";

export interface WantedDeletion {
  readonly target: Target;
  /** The point from which the keys return. By default, that is just before the target's latest deletion. */
  readonly point?: { readonly revision: Revision } | { readonly timeMs: number } | undefined;
  /** How far back the backups are searched. */
  readonly sinceMs: number;
  /** If `destination` or `series` is set, only the backups are used. */
  readonly destination?: string | undefined;
  readonly series?: string | undefined;
  readonly identities: readonly Identity[];
}

/** What a member keeps in memory about a deletion. The values are in its preview. */
export interface OpenedDeletion {
  readonly deletion: Deletion;
  readonly items: readonly Item[];
  readonly survivors: number;
  readonly source: string;
  readonly warnings: readonly string[];
}

export interface OpenerParts {
  readonly member: MemberWith<"health" | "requests" | "state" | "storage" | "time">;
  readonly backups: Backups;
}

const isNotFound = (error: unknown): boolean =>
  error instanceof StoreError && error.code === GrpcCode.notFound;
const instantText = ({ revision, timeMs }: Instant): string =>
  timeMs === undefined ? `revision ${revision}` : formatTime(timeMs);

export class Opener {
  readonly #history: RetainedHistory;
  readonly #usesHistory: boolean;
  /** The time back to which the backups are searched. */
  readonly #earliestMs: number;
  readonly #warnings: string[] = [];
  /** What has been searched, for the message that nothing was found. */
  readonly #searched: { history?: Instant; destination?: string; backups?: Instant } = {};

  constructor(
    private readonly parts: OpenerParts,
    private readonly wanted: WantedDeletion,
    private readonly load: DeletionLoad,
  ) {
    this.#history = new RetainedHistory(parts.member, load.job);
    this.#earliestMs = parts.member.logTimeMs() - wanted.sinceMs;
    this.#usesHistory = (wanted.destination ?? wanted.series) === undefined;
  }

  async open(): Promise<OpenedDeletion> {
    using _ = this.#history;
    const { target, point } = this.wanted;
    if (point !== undefined) return await this.#openChosen(point);
    // Its beginning may have been compacted, and a search would then find an earlier deletion.
    const objects =
      target.kind === "prefix" ? [] : await objectsNow(this.parts.member, this.#history, target);
    const prefixes = objects.map(({ object }) => object.prefix);
    requireOneApiServer(target.name, prefixes);
    const unfinished = objects.find(({ object, isLive }) => isLive && object.isTerminating);
    if (unfinished !== undefined && this.parts.member.state.standby.active === undefined)
      throw new StoreError(GrpcCode.failedPrecondition, stillRunningText(unfinished.key));
    const finding = await findLatest(target, this.#evidence(), this.#hasSurvived);
    if (finding.kind === "none") throw new StoreError(GrpcCode.notFound, this.#notFoundText());
    if (finding.kind === "gap") return await this.#openLastBefore(finding.gap.point, finding.gap);
    requireOneApiServer(
      target.name,
      target.kind === "namespace" ? [...prefixes, finding.first.object!.prefix] : [],
    );
    return await this.#openFound(finding);
  }

  readonly #hasSurvived = (key: string, revision: Revision): boolean => {
    const entry = this.parts.member.state.store.index.find(key);
    return entry !== undefined && entry.live && entry.create <= revision;
  };

  async *#evidence(): AsyncGenerator<Evidence> {
    let start: Instant = { revision: Infinity };
    if (this.#usesHistory) {
      for await (const one of this.#history.evidence(this.wanted.target)) {
        if (one.kind === "searched") start = this.#searched.history = one;
        yield one;
      }
      if (start.revision <= 1) return;
    }
    const destination = await this.#destination();
    if (destination !== undefined) yield* this.#archivedEvidence(destination, start);
  }

  async #destination(): Promise<string | undefined> {
    return this.wanted.destination ?? (await this.parts.backups.schedule())?.to[0];
  }

  async *#archivedEvidence(given: string, start: Instant): AsyncGenerator<Evidence> {
    const { backups } = this.parts;
    const { target, identities, series } = this.wanted;
    // The search may take minutes, and must not hold up compaction.
    this.#history[Symbol.dispose]();
    const { access, ownSeries } = await backups.prepareSearch(given, identities);
    this.#searched.destination = access.destination;
    const job: SearchJob = {
      ...access,
      target,
      series: series === undefined ? ownSeries : [series],
      until: start.revision,
      untilMs: start.timeMs,
      sinceMs: this.#earliestMs,
      path: this.load.file,
    };
    const thread = new JobThread<SearchJob>(new Worker(new URL("./search-worker.ts", import.meta.url)));
    this.load.job.onCancel(() => thread.close("canceled"));
    using _ = { [Symbol.dispose]: () => thread.close("the search has finished") };
    const { progress } = partOf(this.load.job, 0, 2);
    for (let page; (page = await thread.run<SearchResult[]>(job, progress)).length > 0;)
      for (const result of page) {
        if (result.kind === "searched") this.#searched.backups = result;
        if (result.kind === "warning") this.#warnings.push(result.text);
        else yield result;
      }
  }

  #notFoundText(): string {
    const { history, destination, backups } = this.#searched;
    const { target } = this.wanted;
    const places = [
      history &&
        (history.revision <= 1
          ? "the whole history"
          : `the retained history, back to ${instantText(history)}`),
      backups && `the backups in ${destination!}, back to ${instantText(backups)}`,
    ].filter((place) => place !== undefined);
    const hasReachedSince = ((backups ?? history)?.timeMs ?? Infinity) <= this.#earliestMs;
    const hints = [
      history?.revision !== 1 && destination === undefined && "no backups are scheduled",
      destination !== undefined &&
        (hasReachedSince
          ? "to search further back, increase --since"
          : `${destination} has no earlier backup`),
      target.kind === "prefix" && "routine deletions, such as expired leases and pods, are ignored",
      ...this.#warnings,
    ].filter((hint) => hint !== false);
    const where = places.length === 0 ? "" : ` in ${places.join(", or in ")}`;
    return [`no deletion of ${targetText(target)} was found${where}`, ...hints].join("; ");
  }

  async #openFound({ first, series, mayBeEarlier }: Finding & { kind: "exact" }): Promise<OpenedDeletion> {
    const { target } = this.wanted;
    const { object, timeMs, writer } = first;
    if (object !== undefined && hidesStartOfDeletion(object))
      throw new StoreError(
        GrpcCode.failedPrecondition,
        `the API server has encrypted ${targetText(target)}, so it is unknown when its deletion began; it ended at ` +
          `${instantText(first)}, so specify a time before the deletion with --to-time`,
      );
    if (mayBeEarlier)
      this.#warnings.push(
        "the history just before this deletion is not available, so it may have begun earlier",
      );
    const deletion = { target, revision: first.revision - 1, timeMs, writer, isExact: true };
    if (series === undefined && this.#isRetained(deletion.revision)) return this.#fromHistory(deletion);
    return this.#fromBackups({ revision: deletion.revision, series }, deletion);
  }

  #isRetained(revision: Revision): boolean {
    return (
      revision >= (this.#history.isOpen ? this.#history.oldest : this.parts.member.state.compactedRevision)
    );
  }

  async #openChosen(point: NonNullable<WantedDeletion["point"]>): Promise<OpenedDeletion> {
    const { target } = this.wanted;
    if (this.#usesHistory && "revision" in point && point.revision >= this.#history.oldest)
      return this.#fromHistory({ target, revision: point.revision, isExact: true });
    const destination = await this.#destination();
    if (destination === undefined)
      throw new StoreError(
        GrpcCode.notFound,
        "that point is not in the retained history, and no backups are scheduled",
      );
    const { backups } = this.parts;
    const series =
      this.wanted.series ??
      (this.wanted.destination === undefined ? backups.seriesAt(destination) : undefined);
    const exact = { ...point, series };
    const problem = await backups.find(destination, exact, this.wanted.identities).then(
      () => undefined,
      (error: unknown) => (isNotFound(error) ? messageOf(error) : Promise.reject(error as Error)),
    );
    if (problem === undefined) return this.#fromBackups(exact, { target, isExact: true });
    const own = series ?? backups.seriesAt(destination);
    const backup = (await backups.list(destination)).backups.find(
      (one) =>
        one.series === (own ?? one.series) &&
        ("revision" in point ? one.revision <= point.revision : one.takenAtMs <= point.timeMs),
    );
    if (backup === undefined) throw new StoreError(GrpcCode.notFound, problem);
    return this.#openLastBefore(
      { name: backup.name },
      { revision: backup.revision, timeMs: backup.standbyUntilMs ?? backup.takenAtMs },
    );
  }

  #openLastBefore(point: RestorePoint, instant: Instant): Promise<OpenedDeletion> {
    this.#warnings.push(
      `no archived log covers the deletion, so the keys return as they were at ${instantText(instant)}: their later ` +
        "changes are lost, and later deletions among them are undone",
    );
    return this.#fromBackups(point, { target: this.wanted.target, isExact: false });
  }

  async #fromHistory(deletion: Deletion): Promise<OpenedDeletion> {
    const { member } = this.parts;
    using history = this.#history.isOpen ? this.#history : new RetainedHistory(member, this.load.job);
    const source = history.at(deletion.revision);
    const opened = await this.#select(
      source,
      deletion,
      `retained history, revision ${deletion.revision}`,
      history.pace,
    );
    // The preview gets a copy, because the revision may be compacted while the user reads it.
    const records = source.records(opened.items.map(({ key }) => key));
    await this.load.snapshot.openRecords(
      records,
      member.storage.housekeeping.checkpointBytes,
      this.load.job.progress.bind(this.load.job),
    );
    return opened;
  }

  async #fromBackups(point: RestorePoint, deletion: Omit<Deletion, "revision">): Promise<OpenedDeletion> {
    this.#history[Symbol.dispose]();
    const destination = await this.#destination();
    if (destination === undefined)
      throw new StoreError(
        GrpcCode.notFound,
        "the deletion has just been compacted, and no backups are scheduled",
      );
    const found = await this.parts.backups.find(destination, point, this.wanted.identities);
    const { facts, warnings } = await this.load.fill(found, partOf(this.load.job, 1, 2));
    this.#warnings.push(...warnings);
    const source = snapshotSource(this.load.snapshot);
    return this.#select(source, { ...deletion, revision: facts.revision }, found.label, this.#history.pace);
  }

  async #select(
    source: KeySource,
    deletion: Deletion,
    label: string,
    pace: () => Promise<void>,
  ): Promise<OpenedDeletion> {
    const { target, revision } = deletion;
    const hasSurvived = (key: string): boolean => this.#hasSurvived(key, revision);
    const listsSurvivors = this.parts.member.state.standby.active !== undefined;
    const { keys, context, survivors } = await select(
      { source, hasSurvived, listsSurvivors, pace },
      target,
      `revision ${revision}`,
    );
    const items: Item[] = [];
    for (const some of [keys, context])
      for await (const version of versionsOf(source, some)) {
        items.push(await itemOf(version, some === context));
        await pace();
      }
    return { deletion, items, survivors, source: label, warnings: this.#warnings };
  }
}
