/**
 * Decides whether a watch may catch up. For every 1,000 revisions that etcd sends to a watch that is behind, it reads
 * the whole backlog into memory, and blocks writes meanwhile. Above the limits, a snapshot disturbs it less.
 */
import type { Revision } from "../../base/ids";
import { bytesOf, countOf, written } from "../../base/text/format";
import type { BacklogBasis } from "../../state/standby/record";
import type { SourceStatus } from "./source-status";

const backlogMax = { revisions: 20_000, bytes: 64 * 1024 ** 2 };
/** The largest --max-request-bytes that etcd recommends. */
const revisionBytesMax = 10 * 1024 ** 2;
/** The average size covers about this many recent revisions. */
const averagedRevisions = 1_000;
/** If another member responds within this time, the growth in between is neglected. */
const switchMsMax = 30_000;
const readingsMax = 1_000;

/** The message says by how much. */
export class TooFarBehind extends Error {}

type Reading = Pick<SourceStatus, "revision" | "usedBytes">;

/**
 * etcd does not report the size of a range of revisions, so this takes the larger of two estimates. The growth of its
 * database is too low after a compaction, and the average of the recent revisions is too low for a burst of large ones.
 */
export class Backlog {
  /** Oldest first, from the last one whose revision the standby has. */
  #readings: Reading[] = [];
  #latest: BacklogBasis["latest"] | undefined;
  #recent = { revisions: 0, bytes: 0 };

  /** `basis` is from an earlier engine, and `revision` is the standby's. */
  constructor(basis: BacklogBasis | undefined, revision: Revision) {
    if (basis === undefined) return;
    this.#readings = [{ revision, usedBytes: basis.usedBytes }];
    this.#latest = basis.latest;
    this.#recent = basis.recent;
  }

  noteStatus({ member, revision, usedBytes }: SourceStatus, atMs: number): void {
    const latest = this.#latest;
    // The same data takes different amounts of space on different members.
    if (latest !== undefined && latest.member !== member && atMs < latest.atMs + switchMsMax) {
      const offset = usedBytes - latest.usedBytes;
      this.#readings = this.#readings.map((one) => ({ ...one, usedBytes: one.usedBytes + offset }));
    }
    this.#latest = { member, usedBytes, atMs };
    if (this.#readings.length === readingsMax) this.#readings.pop();
    this.#readings.push({ revision, usedBytes });
  }

  noteReceived(revisions: number, bytes: number): void {
    const total = { revisions: this.#recent.revisions + revisions, bytes: this.#recent.bytes + bytes };
    const share = Math.min(1, averagedRevisions / total.revisions);
    this.#recent = { revisions: Math.round(share * total.revisions), bytes: Math.round(share * total.bytes) };
  }

  /** What a later engine needs, now that the standby has stored `revision`. Forgets the readings before that. */
  basisAt(revision: Revision): BacklogBasis | undefined {
    this.#readings = this.#readingsFrom(revision);
    return (
      this.#latest && { usedBytes: this.#leastUsed(revision), latest: this.#latest, recent: this.#recent }
    );
  }

  /** Returns an error if the revisions in (`after`, `newest`] are too much for a watch. Note a status first. */
  excess(after: Revision, newest: Revision): TooFarBehind | undefined {
    const revisions = newest - after;
    const byGrowth = this.#latest!.usedBytes - this.#leastUsed(after);
    const byAverage = (revisions * this.#recent.bytes) / Math.max(1, this.#recent.revisions);
    const bytes = Math.min(Math.max(byGrowth, byAverage), revisions * revisionBytesMax);
    if (revisions <= backlogMax.revisions && bytes <= backlogMax.bytes) return undefined;
    const amount =
      bytes > backlogMax.bytes ? `about ${written(bytesOf(bytes))}` : `${countOf(revisions)} revisions`;
    return new TooFarBehind(`the standby lacks ${amount} of writes, which is too much to ask of a watch`);
  }

  #readingsFrom(revision: Revision): Reading[] {
    const last = this.#readings.findLastIndex((one) => one.revision <= revision);
    return this.#readings.slice(Math.max(0, last));
  }

  #leastUsed(revision: Revision): number {
    return Math.min(...this.#readingsFrom(revision).map(({ usedBytes }) => usedBytes));
  }
}
