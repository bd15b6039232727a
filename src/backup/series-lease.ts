/**
 * A leader holds a lease on its series, as a file that it renews even while nothing else is written. A recovered cluster
 * tells from it whether the original is lost, or whether the recovery is only a rehearsal.
 */
import { parseDurationMs } from "../base/text/duration";
import { BackupError } from "../destination/backup-error";
import { readWhole } from "../destination/checked";
import type { BackupSchedule } from "../destination/options";
import type { Store } from "../destination/store";
import type { Progress } from "../state/backup-records";
import type { Catalog } from "./catalog";
import { seriesEnds } from "./chain";
import type { Leader } from "./leader";

const renewalMsMax = 30_000;
/** Covers an election. */
const marginMsMin = 5_000;
const pollMs = 1_000;
const fileBytesMax = 1_024;

const fileOf = (series: string): string => `lease-${series}.txt`;
const durationMsOf = (renewalMs: number): number => renewalMs + Math.max(renewalMs / 2, marginMsMin);

/** A recovered cluster waits for the lease to expire, so a shorter log interval also shortens the lease. */
export function renewalMsOf({ logInterval }: BackupSchedule): number {
  return Math.min(parseDurationMs(logInterval) ?? renewalMsMax, renewalMsMax);
}

export function renewLease(store: Store, series: string, nowMs: number, renewalMs: number): Promise<void> {
  const expiry = new Date(nowMs + durationMsOf(renewalMs)).toISOString();
  const text = `While the cluster of this series runs, it renews this file before ${expiry}\n`;
  return store.write(fileOf(series), [Buffer.from(text)]);
}

/** Watches the series from which a recovered cluster descends, for as long as one leader leads. */
export class Original {
  /** The lease of each series as this leader first saw it, and when it expires on the monotonic clock. */
  readonly #first = new Map<string, { readonly text: string; readonly expiresAtMs: number }>();

  constructor(
    private readonly leader: Leader,
    private readonly catalog: Catalog,
  ) {}

  /** Whether its lease is renewed. Waits for the lease that was first seen to expire. */
  async isRunning(progress: Progress): Promise<boolean> {
    const { leader } = this;
    const parent = await this.#parentOf(progress);
    if (parent === undefined) return false;
    for (; ; await leader.pause(pollMs)) {
      const nowMs = leader.monotonicMs();
      const text = await this.#read(parent.series);
      const first = this.#first.getOrInsertComputed(parent.series, () => ({
        text,
        expiresAtMs: nowMs + this.#remainingMs(text),
      }));
      if (text !== first.text && text !== "") return true;
      if (nowMs >= first.expiresAtMs) return false;
      await leader.confirm();
    }
  }

  /** Whether it has stored new log entries since this series began. This lists the whole destination. */
  async hasGrown(progress: Progress): Promise<boolean> {
    const parent = await this.#parentOf(progress);
    if (parent?.endIndex === undefined) return false;
    const end = seriesEnds(await this.catalog.contents()).find(({ series }) => series === parent.series);
    // The recovery may have read an older copy of the destination.
    return end !== undefined && end.index > parent.endIndex && end.atMs > progress.beganAtMs;
  }

  /** The ancestors include the series at the original's other destinations. */
  async #parentOf({ ancestors = [] }: Progress) {
    const present = await this.catalog.presentSeries();
    return ancestors.find(({ series }) => present.has(series));
  }

  /** Empty if the series has no lease. */
  async #read(series: string): Promise<string> {
    const { store } = this.catalog;
    if (!(await store.list("")).includes(fileOf(series))) return "";
    try {
      return (await readWhole(store, fileOf(series), fileBytesMax)).toString();
    } catch (error) {
      if (error instanceof BackupError && error.kind !== "unavailable") return "";
      throw error;
    }
  }

  /** The limit keeps a wrong clock from delaying the backups. */
  #remainingMs(text: string): number {
    const expiresAtMs = Date.parse(text.trim().split(" ").at(-1)!) || 0;
    return Math.min(expiresAtMs - this.leader.wallMs(), durationMsOf(renewalMsMax));
  }
}
