/** Lists the archived log of a series, and checks that it is this cluster's log. */
import { decodeCommand } from "../member/requests/command-codec";
import { BackupError } from "../destination/backup-error";
import type { Catalog } from "./catalog";
import { checkSegment, readSegment } from "./encryption";
import type { Leader } from "./leader";
import { archivedData, commandOf } from "./archived-entry";
import { notWrittenHere } from "./ownership";
import { type ArchivedEntry, checksumOf, pathOf, type Segment } from "./segment";

/** Only this many of the newest segments are searched for foreign ones. It is also one page of an S3 listing. */
const recentMax = 1_000;
/** Two clusters can write equal entries, such as the empty first entry of a term, but not many in a row. */
export const comparedEntries = 16;

/**
 * Identifies a segment's last entries by their indexes, terms and times, so that a leader can recognize its own
 * encrypted segment without decrypting it. The fingerprint is stored unencrypted, so it must not depend on keys or
 * values.
 */
export function fingerprintOf(entries: readonly ArchivedEntry[]): string {
  const marks = entries.slice(-comparedEntries).map(({ index, term, data }) => {
    const atMs = data.length === 0 ? 0 : decodeCommand(data).proposedAtMs;
    return `${index} ${term} ${atMs}`;
  });
  return checksumOf(marks.join());
}

export class OwnSegments {
  /** The first index of each recent segment that was written or accepted in this term, by path. */
  readonly #known = new Map<string, number>();
  #count: number | undefined;

  constructor(
    private readonly leader: Leader,
    private readonly catalog: Catalog,
    readonly series: string,
  ) {}

  /** Whether a listing costs little enough to make one before each write. */
  get areFew(): boolean {
    return (this.#count ?? 0) < recentMax;
  }

  /** Must be called before the segment is written. */
  claim(segment: Segment): void {
    this.#known.set(pathOf(segment), segment.firstIndex);
  }

  /** Returns the segments in log order, or the reason why this cluster must not continue them. */
  async list(): Promise<Segment[] | string> {
    const segments = await this.catalog.segments(this.series);
    // Otherwise the segments of a newer leader would look foreign.
    await this.leader.confirm();
    const recent = segments.slice(-recentMax);
    const unknown = recent.filter((segment) => !this.#known.has(pathOf(segment)));
    const ahead = unknown.find(({ lastIndex }) => lastIndex > this.leader.state.appliedIndex);
    if (ahead !== undefined) return notWrittenHere(pathOf(ahead));
    const filled = unknown.filter(({ firstIndex, lastIndex }) => lastIndex >= firstIndex);
    // Earlier leaders have checked all but the end of what a new leader finds.
    for (const segment of this.#count === undefined ? filled.slice(-1) : filled) {
      const reason = await this.#whyNotOwn(segment);
      if (reason !== undefined) return reason;
    }
    for (const segment of unknown) this.claim(segment);
    for (const [path, firstIndex] of this.#known)
      if (firstIndex < (recent[0]?.firstIndex ?? 0)) this.#known.delete(path);
    this.#count = segments.length;
    return segments;
  }

  async #whyNotOwn(segment: Segment): Promise<string | undefined> {
    const path = pathOf(segment);
    try {
      if (segment.encrypted !== undefined) {
        await checkSegment(this.catalog.store, segment);
        return this.#hasOwnFingerprint(segment) ? undefined : notWrittenHere(path);
      }
      const { entries } = await readSegment(this.catalog.store, segment);
      return entries.slice(-comparedEntries).every((entry) => this.#fitsLog(entry))
        ? undefined
        : notWrittenHere(path);
    } catch (error) {
      if (!(error instanceof BackupError)) throw error;
      if (error.kind === "damaged") return `${path} is damaged, so a restore cannot replay past it`;
      // Retention has removed it since the listing.
      if (error.kind === "missing") return undefined;
      throw error;
    }
  }

  #hasOwnFingerprint({ firstIndex, lastIndex, encrypted }: Segment): boolean {
    const fromIndex = Math.max(firstIndex, lastIndex + 1 - comparedEntries);
    if (fromIndex < this.leader.log.firstIndex) return true;
    const own = Array.from({ length: lastIndex + 1 - fromIndex }, (_, at) => this.#ownEntry(fromIndex + at));
    return fingerprintOf(own) === encrypted?.fingerprint;
  }

  #fitsLog({ index, term, data }: ArchivedEntry): boolean {
    if (index < this.leader.log.firstIndex) return true;
    const own = this.#ownEntry(index);
    return own.term === term && Buffer.compare(own.data, data) === 0;
  }

  #ownEntry(index: number): ArchivedEntry {
    const entry = this.leader.log.read(index, index + 1, 0)[0]!;
    return { index, term: entry.term, data: archivedData(entry, commandOf(entry)) };
  }
}
