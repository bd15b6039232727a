/** Copies applied Raft log entries to a backup destination, resuming after the last entry stored there. */
import { encryptBytes } from "../base/crypto/age/stream";
import { refuse } from "../base/errors";
import type { LogIndex } from "../base/ids";
import { storedClockJumps } from "../state/history/clock-jumps";
import { archivedData, commandOf, replacesStore } from "./archived-entry";
import type { Catalog } from "./catalog";
import type { Leader } from "./leader";
import { comparedEntries, fingerprintOf } from "./own-segments";
import { databaseBytesOf } from "./restore-space";
import {
  type ArchivedEntry,
  checksumOf,
  encodeEntries,
  encodeSegment,
  type EndState,
  pathOf,
  type Segment,
} from "./segment";
import type { Series } from "./series";
import { ArchiveHasher } from "./state-hash";
import { writeChecked } from "../destination/checked";

const sliceBytes = 64 * 1024;
const segmentBytes = 4 * 1024 ** 2;

/**
 * - `gap`: the next entry cannot be archived, so a new backup is needed. That entry is a restore command, or has been
 *   compacted from the Raft log.
 * - `forked`: the archive is damaged or has another cluster's entries, so a new series has started.
 */
type ArchiveOutcome = "archived" | "gap" | "forked";

export class Archiver {
  /** Index of the last entry that is archived or in a backup. Undefined before the first `archive` call. */
  index: LogIndex | undefined;
  /** The backup destination has every write that was acknowledged up to this time. */
  untilMs: number | undefined;
  /** True once a call of `archive` has reached the end of the log. */
  hasCaughtUp = false;
  readonly #hasher: ArchiveHasher;

  constructor(
    private readonly leader: Leader,
    private readonly catalog: Catalog,
    private readonly guard: Series,
    readonly series: string,
  ) {
    this.#hasher = new ArchiveHasher(leader);
  }

  /**
   * Archives all applied entries. If there are no new entries and `always` is true, writes an empty segment, which
   * records that the archive is complete up to now. A hash that is finished after the last entry gets one too.
   */
  async archive(always: boolean): Promise<ArchiveOutcome> {
    const { leader } = this;
    const startedAtMs = leader.wallMs();
    await leader.confirm();
    // Log time may have been set back meanwhile.
    const untilMs = Math.min(startedAtMs, leader.wallMs());
    const { appliedIndex: lastIndex, revision } = leader.state;
    const endState = endStateOf(leader.state);
    await this.#hasher.update(always);
    const needsSegment = always || this.#hasher.unrecorded !== undefined;
    if (this.index === undefined || this.index < lastIndex || needsSegment) {
      await this.guard.requireFolder();
      if (this.index === undefined || this.guard.ownSegments(this.series).areFew) {
        const segments = await this.guard.segments(this.series);
        if (segments === undefined) return "forked";
        this.index ??= lastArchivedIndex(segments);
        this.untilMs ??= segments.at(-1)?.untilMs;
      }
    }
    for (let isOwed = needsSegment; this.index < lastIndex || isOwed; isOwed = false) {
      if (!leader.isCurrent()) throw refuse("leaderChanged");
      if (await this.#writeSegment(this.index + 1, { lastIndex, revision, untilMs }, endState)) continue;
      // The next entry cannot be archived, so the archive continues after the oldest backup that bridges the gap.
      const earliest: LogIndex = Math.max(this.index + 1, leader.log.firstIndex - 1);
      const { backups } = await this.catalog.filesOf(this.series);
      const base = backups.findLast(({ appliedIndex }) => appliedIndex >= earliest);
      if (base === undefined) return "gap";
      this.index = base.appliedIndex;
    }
    this.untilMs = untilMs;
    this.hasCaughtUp = true;
    return "archived";
  }

  /**
   * Archives the entries from `firstIndex` to at most `end.lastIndex` as one segment. Returns false if it stops at an
   * entry that cannot be archived: a restore command, or an entry that is no longer in the Raft log.
   */
  async #writeSegment(
    firstIndex: LogIndex,
    end: Omit<Segment, "series" | "firstIndex">,
    endState: EndState | undefined,
  ): Promise<boolean> {
    const { log } = this.leader;
    const parts: Buffer[] = [];
    let lastEntries: ArchivedEntry[] = [];
    let next = firstIndex;
    let proposedAtMs = 0;
    let goesOn = true;
    for (let bytes = 0; goesOn && next <= end.lastIndex && bytes < segmentBytes; await this.leader.yield()) {
      if (next < log.firstIndex) return false;
      const entries: ArchivedEntry[] = [];
      for (const entry of log.read(next, end.lastIndex + 1, sliceBytes)) {
        const command = commandOf(entry);
        if (command !== undefined) proposedAtMs = Number(command.proposedAtMs);
        goesOn = !replacesStore(command);
        if (!goesOn) break;
        entries.push({ index: next++, term: entry.term, data: archivedData(entry, command) });
      }
      lastEntries = [...lastEntries, ...entries].slice(-comparedEntries);
      parts.push(encodeEntries(entries));
      bytes += parts.at(-1)!.length;
    }
    const reached =
      next > end.lastIndex
        ? end
        : {
            lastIndex: next - 1,
            revision: this.leader.revisionBeforeRestore(next) ?? 0,
            untilMs: Math.max(0, this.#earliestTimeOf(proposedAtMs) - 1),
          };
    let segment: Segment = { series: this.series, firstIndex, ...reached };
    const hash = reached === end ? this.#hasher.unrecorded : undefined;
    let file = await encodeSegment(segment, parts, hash, reached === end ? endState : undefined);
    // Read the recipients after the entries. Otherwise an entry that follows a change of recipients could be encrypted
    // to the previous ones.
    const recipients = this.leader.recipients();
    if (recipients.length > 0) {
      file = await encryptBytes(file, recipients);
      segment = {
        ...segment,
        encrypted: { checksum: checksumOf(file), fingerprint: fingerprintOf(lastEntries) },
      };
    }
    this.guard.ownSegments(this.series).claim(segment);
    await writeChecked(this.catalog.store, pathOf(segment), file);
    if (hash === this.#hasher.unrecorded) this.#hasher.unrecorded = undefined;
    this.index = segment.lastIndex;
    this.untilMs = Math.max(this.untilMs ?? 0, segment.untilMs);
    return goesOn;
  }

  /**
   * Returns the earliest time at which an entry may really have been proposed. During a clock jump, its timestamp may be
   * too late. A restore cannot detect that if the archive has a gap after the entry, because the jump is recorded later.
   */
  #earliestTimeOf(proposedAtMs: number): number {
    const starts = storedClockJumps(this.leader.state.namedRecords)
      .filter(({ end }) => end === undefined || proposedAtMs <= end.atMs)
      .map(({ fromMs }) => Math.floor(fromMs));
    return Math.min(proposedAtMs, ...starts);
  }
}

/** What a segment records about the state after its last entry. Undefined while the cluster keeps no digest. */
function endStateOf(state: Leader["state"]): EndState | undefined {
  const { digest } = state;
  return digest === undefined ? undefined : { digest, databaseBytes: databaseBytesOf(state) };
}

/** The index of the last entry in these segments, or -1 if all of them are empty. */
function lastArchivedIndex(segments: readonly Segment[]): LogIndex {
  return segments.findLast(({ firstIndex, lastIndex }) => lastIndex >= firstIndex)?.lastIndex ?? -1;
}
