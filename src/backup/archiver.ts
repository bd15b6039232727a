/** Copies applied Raft log entries to a backup destination, resuming after the last entry stored there. */
import { setImmediate as yieldTurn } from "node:timers/promises";
import { emptyBytes } from "../bytes";
import type { Entry } from "../consensus/types";
import { refuse } from "../errors";
import type { LogIndex } from "../ids";
import { decodeCommand } from "../member/requests/command-codec";
import type { Command } from "../proto/gen/keelson/command_pb";
import { BackupError } from "./backup-error";
import type { Catalog } from "./catalog";
import type { Leader } from "./leader";
import {
  type ArchivedEntry,
  decodeSegment,
  encodeEntries,
  encodeSegment,
  pathOf,
  type Segment,
  segmentBytesMax,
} from "./segment";
import { readWhole, writeChecked } from "./stores/checked";

const sliceBytes = 64 * 1024;
const segmentBytes = 4 * 1024 ** 2;

/**
 * - `gap`: the next entry cannot be archived, so a new backup is needed. That entry is a restore command, or has been
 *   compacted from the Raft log.
 * - `forked`: the archive has entries that this cluster's log lacks, for example after --force-new-cluster.
 */
type ArchiveOutcome = "archived" | "gap" | "forked";

export class Archiver {
  /** Index of the last entry that is archived or in a backup. Undefined before the first `archive` call. */
  index: LogIndex | undefined;
  /** The backup destination has every write that was acknowledged up to this time. */
  untilMs: number | undefined;

  constructor(
    private readonly leader: Leader,
    private readonly catalog: Catalog,
    readonly series: string,
  ) {}

  /**
   * Archives all applied entries. If there are no new entries and `always` is true, writes an empty segment, which
   * records that the archive is complete up to now.
   */
  async archive(always: boolean): Promise<ArchiveOutcome> {
    const { leader } = this;
    const tail = this.index === undefined ? await this.#tail() : undefined;
    const untilMs = leader.wallMs();
    await leader.confirm();
    const { appliedIndex: lastIndex, revision } = leader.state;
    if (tail !== undefined && !this.#isOwn(tail)) return "forked";
    this.index ??= tail?.index ?? -1;
    for (let isOwed = always; this.index < lastIndex || isOwed; isOwed = false) {
      if (!leader.isCurrent()) throw refuse("leaderChanged");
      if (await this.#writeSegment(this.index + 1, { lastIndex, revision, untilMs })) continue;
      const earliest: LogIndex = Math.max(this.index + 1, leader.log.firstIndex - 1);
      const backups = await this.catalog.backups(this.series);
      const base = backups.findLast(({ appliedIndex }) => appliedIndex >= earliest);
      if (base === undefined) return "gap";
      this.index = base.appliedIndex;
    }
    this.untilMs = untilMs;
    return "archived";
  }

  /** The last archived entry. Undefined if the series has no backup or no archived entry. */
  async #tail(): Promise<ArchivedEntry | undefined> {
    const { catalog, series } = this;
    if ((await catalog.backups(series)).length === 0) return undefined;
    for (const segment of (await catalog.segments(series)).toReversed()) {
      if (segment.lastIndex < segment.firstIndex) continue;
      try {
        const file = await readWhole(catalog.store, pathOf(segment), segmentBytesMax);
        return (await decodeSegment(segment, file)).at(-1);
      } catch (error) {
        if (!(error instanceof BackupError) || error.kind !== "damaged") throw error;
        // A restore cannot replay past a damaged segment. This dummy entry makes `archive` return "forked", which
        // starts a new series of backups.
        return { index: Infinity, term: 0, data: emptyBytes };
      }
    }
    return undefined;
  }

  #isOwn({ index, term, data }: ArchivedEntry): boolean {
    const { log, state } = this.leader;
    if (index > state.appliedIndex) return false;
    if (index < log.firstIndex) return true;
    const own = log.read(index, index + 1, 0)[0]!;
    return own.term === term && Buffer.compare(archivedData(own, commandOf(own)), data) === 0;
  }

  /**
   * Archives the entries from `firstIndex` to at most `end.lastIndex` as one segment. Returns false if it stops at an
   * entry that cannot be archived: a restore command, or an entry that is no longer in the Raft log.
   */
  async #writeSegment(firstIndex: LogIndex, end: Omit<Segment, "series" | "firstIndex">): Promise<boolean> {
    const { log } = this.leader;
    const parts: Buffer[] = [];
    let next = firstIndex;
    let proposedAtMs = 0;
    let goesOn = true;
    for (let bytes = 0; goesOn && next <= end.lastIndex && bytes < segmentBytes; await yieldTurn()) {
      if (next < log.firstIndex) return false;
      const entries: ArchivedEntry[] = [];
      for (const entry of log.read(next, end.lastIndex + 1, sliceBytes)) {
        const command = commandOf(entry);
        if (command !== undefined) proposedAtMs = Number(command.proposedAtMs);
        goesOn = !replacesStore(command);
        if (!goesOn) break;
        entries.push({ index: next++, term: entry.term, data: archivedData(entry, command) });
      }
      parts.push(encodeEntries(entries));
      bytes += parts.at(-1)!.length;
    }
    const reached =
      next > end.lastIndex
        ? end
        : { lastIndex: next - 1, revision: 0, untilMs: Math.max(0, proposedAtMs - 1) };
    const segment = { series: this.series, firstIndex, ...reached };
    await writeChecked(this.catalog.store, pathOf(segment), await encodeSegment(segment, parts));
    this.index = segment.lastIndex;
    return goesOn;
  }
}

function commandOf({ kind, data }: Entry): Command | undefined {
  return kind === "configuration" || data.length === 0 ? undefined : decodeCommand(data);
}

/**
 * Whether the command is a restore. A restore cannot be replayed from the archive, because its snapshot file is only on
 * the members' disks.
 */
function replacesStore(command: Command | undefined): boolean {
  return command?.operation.case === "restore";
}

/**
 * Returns the data to archive for an entry. Two kinds of entry are archived without their data:
 * - logins, because they contain a valid token
 * - membership changes, because a restored cluster has different members
 */
function archivedData({ data }: Entry, command: Command | undefined): Uint8Array {
  if (command === undefined) return emptyBytes;
  const { operation } = command;
  return operation.case === "auth" && operation.value.change.case === "login" ? emptyBytes : data;
}
