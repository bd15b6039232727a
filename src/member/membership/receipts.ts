/**
 * Replicates what each voter has acknowledged, so that later candidates and leaders recognize an old copy of its disk.
 * Consensus applies the rule (R18). This part only stores the receipts, and passes them back to it.
 */
import { receiptsLevel } from "../../base/feature-level";
import { hexId, type LogIndex, type MemberId, type Term } from "../../base/ids";
import type { Raft } from "../../consensus/raft";
import type { Receipts } from "../../consensus/types";
import type { Command } from "../../proto/gen/keelson/command_pb";
import { receiptsKind, receiptsName } from "../../state/receipts-record";
import type { StateMachine } from "../../state/state-machine";
import type { ConsensusLoop } from "../loop";
import type { Uses } from "../parts";
import type { LogEnd, Peers } from "../ports";

/** The usual time between two records. A copy of a disk that is younger than this may go unnoticed. */
export const receiptsIntervalMs = 10_000;

interface ReceiptsParts extends Uses<"self" | "clock"> {
  readonly peers: Pick<Peers, "activeSinceMs">;
  readonly raft: Pick<Raft, "briefStatus" | "newestReceipts" | "setReceipts">;
  readonly state: Pick<StateMachine, "namedRecords" | "featureLevel" | "appliedIndex" | "appliedTerm">;
  readonly loop: Pick<ConsensusLoop, "persistCommit">;
  /** Proposes an operation that is only valid in this term. Never rejects. */
  readonly proposeQuietly: (operation: Command["operation"], onlyInTerm: Term) => Promise<void>;
  readonly intervalMs: number;
}

/** Whether a log that ends at `end` lacks a committed entry. An old log can be longer, if it ends with replaced entries. */
export function endsBefore(end: LogEnd, entry: LogEnd | undefined): boolean {
  return entry !== undefined && (end.term < entry.term || end.index < entry.index);
}

export class RecordedReceipts {
  #receipts: Receipts = new Map();
  #version = 0;
  #appliedIndex: LogIndex;
  /** Each voter should have a receipt that reaches this entry. The record itself needs none, so an idle cluster writes nothing. */
  #wantedIndex: LogIndex;
  #proposedAtMs: number;
  /**
   * The voters that were down or catching up at this leader's last record, and the applied index then. Their disks may have been copied
   * long ago, and the next member may be stopped as soon as they are back. So their next receipt does not wait.
   */
  #absent: { readonly ids: readonly MemberId[]; readonly index: LogIndex } | undefined;

  constructor(private readonly parts: ReceiptsParts) {
    this.#appliedIndex = this.#wantedIndex = parts.state.appliedIndex;
    this.#proposedAtMs = parts.clock.monotonicMs();
    this.#load();
  }

  /** The receipt of member `id` that this member has applied. */
  of(id: MemberId): LogEnd | undefined {
    return this.#receipts.get(id);
  }

  /** Call this after entries were applied, and after a snapshot was installed. */
  applied(): void {
    const { state, loop } = this.parts;
    const { appliedIndex } = state;
    const hasNewRecord = this.#load();
    const recordCount = hasNewRecord ? 1 : 0;
    if (appliedIndex - this.#appliedIndex > recordCount) this.#wantedIndex = appliedIndex;
    this.#appliedIndex = appliedIndex;
    // The database is not synced at each commit, so this member would otherwise forget the receipts in a power failure.
    if (hasNewRecord) loop.persistCommit(appliedIndex);
    if (this.#absent !== undefined) this.check();
  }

  /** Must be called every second. */
  check(): void {
    const { self, raft, state, clock, peers, intervalMs, proposeQuietly } = this.parts;
    const { role, term, configuration } = raft.briefStatus();
    if (role !== "leader") this.#absent = undefined;
    // A new leader may not have applied the latest record yet. A sole voter has nobody to compare its log with.
    const mayRecord = role === "leader" && state.appliedTerm === term && configuration.voters.length >= 2;
    if (!mayRecord || state.featureLevel < receiptsLevel) return;
    const receipts = raft.newestReceipts();
    const newest = [...receipts];
    const hasWaited = clock.monotonicMs() - this.#proposedAtMs >= intervalMs;
    if (
      !newest.some(([id, { index }]) => this.#isBack(id, index) || (hasWaited && this.#isBehind(id, index)))
    )
      return;
    this.#proposedAtMs = clock.monotonicMs();
    const isAbsent = (id: MemberId): boolean =>
      this.#absent?.ids.includes(id) === true
        ? !this.#isBack(id, receipts.get(id)?.index ?? 0)
        : peers.activeSinceMs(id) === undefined;
    const ids = configuration.voters.filter((id) => id !== self && isAbsent(id));
    this.#absent = ids.length === 0 ? undefined : { ids, index: state.appliedIndex };
    const rows = newest.map(([id, receipt]) => ({ memberId: hexId(id), ...receipt }));
    const value = state.namedRecords.changeOf(receiptsKind, receiptsName, rows, { byMember: true });
    void proposeQuietly({ case: "record", value }, term);
  }

  #isBack(id: MemberId, newestIndex: LogIndex): boolean {
    const absent = this.#absent;
    const hasCaughtUp = absent !== undefined && absent.ids.includes(id) && newestIndex > absent.index;
    // A member with only one of its two connections would be listed as absent again, so each record would trigger another.
    return hasCaughtUp && this.parts.peers.activeSinceMs(id) !== undefined;
  }

  #isBehind(id: MemberId, newestIndex: LogIndex): boolean {
    const recordedIndex = this.#receipts.get(id)?.index ?? 0;
    return newestIndex > recordedIndex && recordedIndex < this.#wantedIndex;
  }

  /** Returns true if the record has changed. */
  #load(): boolean {
    const { raft, state } = this.parts;
    const version = state.namedRecords.versionOf(receiptsKind, receiptsName);
    if (version === this.#version) return false;
    this.#version = version;
    const rows = state.namedRecords.get(receiptsKind, receiptsName)?.value ?? [];
    this.#receipts = new Map(
      rows.map(({ memberId, index, term }) => [BigInt(`0x${memberId}`), { index, term }]),
    );
    raft.setReceipts(this.#receipts);
    return true;
  }
}
