/**
 * A running digest of the applied entries and their outcomes. Members compare it (`member/agreement/`), and a replay of
 * the archive must reproduce it. So it covers nothing that a backup omits, and any change of what it covers needs a new
 * feature level. It detects faults, not forgeries.
 */
import { Type } from "@sinclair/typebox";
import { digestLevel } from "../base/feature-level";
import type { LogIndex } from "../base/ids";
import type { Command } from "../proto/gen/keelson/command_pb";
import { sessionKeyKind } from "./auth/session-records";
import { isLogin } from "./commands";
import { jsonCodec } from "./database/codecs";
import { declareValue } from "./database/kinds";
import type { Journal } from "./database/position";
import type { SettingsTable, StoredValue } from "./database/settings-table";
import type { ApplyResult } from "./results";

/** A member's history up to `index`. The other fields are unsigned 32-bit hashes. */
export interface HistoryMark {
  readonly index: LogIndex;
  readonly entries: number;
  readonly outcomes: number;
  /** The value of `entries` at the last anchor. */
  readonly anchor: number;
}

/** "forked": the logs have different entries. "different": only the outcomes, such as the written values, differ. */
export type Comparison = "same" | "forked" | "different" | "unknown";

const fates = { scope: "local", restore: "from-cluster", rebase: "drop" } as const;

/** The applied index and term, and the two hashes. */
export const digestKind = declareValue({
  name: "digest",
  codec: jsonCodec(Type.Tuple([Type.Integer(), Type.Integer(), Type.Integer(), Type.Integer()])),
  ...fates,
  export: "keep",
});

/**
 * An anchor is the index and hash of an entry at which logs can fork. Volumes that were rolled back continue with a new
 * term, and with the entries in which the members publish themselves. Those differ even if the term is used twice. So
 * anchors reveal a fork long after the log has been compacted.
 */
export const anchorsKind = declareValue({
  name: "digest_anchors",
  codec: jsonCodec(Type.Array(Type.Tuple([Type.Integer(), Type.Integer()]))),
  ...fates,
  export: "drop",
});
type Anchor = readonly [index: LogIndex, entries: number];

const anchorsMax = 256;
/** The digests of this many entries are kept in memory, for peers that are behind. It is a power of two. */
const recentMax = 65_536;

interface DigestedState {
  readonly journal: Journal;
  readonly settings: SettingsTable;
  readonly cluster: { readonly featureLevel: number };
  readonly auth: { readonly revision: bigint };
  readonly leases: { readonly size: number };
  readonly namedRecords: { readonly version: number };
  readonly store: { takeWrittenChecksum(): number };
}

export class Digest {
  readonly #stored: StoredValue<readonly [number, number, number, number]>;
  readonly #storedAnchors: StoredValue<readonly Anchor[]>;
  #anchors: readonly Anchor[] = [];
  /** A ring buffer with both hashes for each index from `#firstIndex` on. Undefined until the digest begins. */
  #recent: Uint32Array | undefined;
  #firstIndex = 0;
  #savedIndex = 0;
  #term = 0;
  /** The hashes are signed here, because the runtime computes larger integers as floating-point numbers. */
  #entries = 0;
  #outcomes = 0;

  constructor(private readonly state: DigestedState) {
    this.#stored = state.settings.value(digestKind);
    this.#storedAnchors = state.settings.value(anchorsKind);
  }

  load(): void {
    const { appliedIndex, appliedTerm } = this.state.journal.position;
    const stored = this.#stored.get();
    // An earlier release that restores a snapshot keeps this row without updating it.
    if (stored?.[0] !== appliedIndex || stored[1] !== appliedTerm) return;
    [this.#savedIndex, this.#term, this.#entries, this.#outcomes] = stored;
    this.#anchors = this.#storedAnchors.get() ?? [];
    this.#remember(appliedIndex);
  }

  /** Call this before each commit of the database. */
  save(): void {
    const { appliedIndex } = this.state.journal.position;
    if (this.#recent === undefined || this.#savedIndex === appliedIndex) return;
    this.#stored.set([appliedIndex, this.#term, this.#entries, this.#outcomes]);
    if ((this.#anchors.at(-1)?.[0] ?? 0) > this.#savedIndex) this.#storedAnchors.set(this.#anchors);
    this.#savedIndex = appliedIndex;
  }

  /** Adds the entry at the applied index. `data` is the encoded `command`. */
  add(data: Uint8Array, command?: Command, result?: ApplyResult): void {
    const { journal, store } = this.state;
    const written = store.takeWrittenChecksum();
    if (this.#recent === undefined && this.state.cluster.featureLevel < digestLevel) return;
    const { appliedIndex, appliedTerm } = journal.position;
    const kind = command?.operation.case;
    // Almost all entries are such writes. Their keys and values are hashed only once, as part of the outcome.
    const isWrite = kind === "put" || kind === "txn";
    const isCovered = isWrite || command === undefined || !hasSecret(command);
    const content = isWrite ? data.length : isCovered ? Bun.hash.crc32(data) | 0 : 0;
    this.#entries = mix(mix(mix(this.#entries, appliedIndex), appliedTerm), content);
    this.#outcomes = mix(this.#outcomes, written);
    if (!isWrite || written === 0)
      this.#addCounters(isCovered && command && result ? codeOf(command, result) : 0);
    if (appliedTerm !== this.#term || kind === "publishMember")
      this.#anchors = [...this.#anchors.slice(1 - anchorsMax), [appliedIndex, this.#entries >>> 0]];
    this.#term = appliedTerm;
    this.#remember(appliedIndex);
  }

  #addCounters(code: number): void {
    const { journal, auth, leases, namedRecords } = this.state;
    const { revision, compactedRevision } = journal.position;
    for (const value of [
      code,
      revision,
      compactedRevision,
      leases.size,
      Number(auth.revision),
      namedRecords.version,
    ])
      this.#outcomes = mix(this.#outcomes, value);
  }

  #remember(index: LogIndex): void {
    if (this.#recent === undefined) this.#firstIndex = index;
    this.#recent ??= new Uint32Array(2 * recentMax);
    this.#recent[slotOf(index)] = this.#entries;
    this.#recent[slotOf(index) + 1] = this.#outcomes;
  }

  /** The history up to the applied index. Undefined below `digestLevel`. */
  get mark(): HistoryMark | undefined {
    if (this.#recent === undefined) return undefined;
    const index = this.state.journal.position.appliedIndex;
    return {
      index,
      entries: this.#entries >>> 0,
      outcomes: this.#outcomes >>> 0,
      anchor: this.#anchors.at(-1)?.[1] ?? 0,
    };
  }

  /** The digest at the applied index as 16 hexadecimal digits. Undefined below `digestLevel`. */
  get text(): string | undefined {
    const hex = (hash: number): string => (hash >>> 0).toString(16).padStart(8, "0");
    return this.#recent && hex(this.#entries) + hex(this.#outcomes);
  }

  /** Compares another member's history with this one at the same index. */
  compare({ index, entries, outcomes, anchor }: HistoryMark): Comparison {
    const { appliedIndex } = this.state.journal.position;
    if (this.#recent === undefined || index > appliedIndex) return "unknown";
    if (index >= this.#firstIndex && index > appliedIndex - recentMax) {
      if (this.#recent[slotOf(index)] !== entries) return "forked";
      return this.#recent[slotOf(index) + 1] === outcomes ? "same" : "different";
    }
    const own = this.#anchors.findLast(([at]) => at <= index);
    return own === undefined || own[1] === anchor ? "unknown" : "forked";
  }
}

function slotOf(index: LogIndex): number {
  return 2 * (index & (recentMax - 1));
}

/** The archive does not store logins and session keys (`backup/archived-entry.ts`). They count as empty entries. */
function hasSecret(command: Command): boolean {
  const { operation } = command;
  return isLogin(command) || (operation.case === "record" && operation.value.kind === sessionKeyKind.id);
}

/** The part of a result that is equal on all members and in a replay, whether or not a client waits for it. */
function codeOf({ operation, version }: Command, result: ApplyResult): number {
  // A backup has no members to update.
  if (operation.case === "updateMember") return 0;
  if (result.kind === "refused") return -1;
  // For a command of an old level, older releases have the result "oversized" on the member that builds its response.
  if (result.kind === "txn" && version >= digestLevel) return Number(result.response.succeeded);
  return result.kind === "lease-grant" ? result.ttlSeconds : 0;
}

/** For each `value` this is a bijection of `hash`, so equal entries never cancel an earlier difference. */
function mix(hash: number, value: number): number {
  const product = Math.imul(hash ^ value, 0x9e3779b1);
  return ((product ^ (product >>> 15)) + 1) | 0;
}
