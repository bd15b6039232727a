/**
 * What a leader knows about one other member, and how much it may send to it.
 *
 *     probe      one append at a time, until its answer tells where the logs match
 *     replicate  appends are sent without waiting for answers, within the limits of `Inflights`
 *     snapshot   the log no longer reaches back far enough; appends wait for a snapshot
 */
import { assert } from "../base/assert";
import type { LogIndex, MemberId, Term } from "../base/ids";
import { Inflights } from "./inflights";
import type { Receipt } from "./types";

export class Progress {
  state: "probe" | "replicate" | "snapshot" = "probe";
  /** The highest log index known to be on this follower's disk. */
  match: LogIndex = 0;
  /** The newest receipt that was computed or recorded for this follower. Use `newestReceipt` to read it. */
  receipt: Receipt | undefined;
  /** The next entry to send. */
  next: LogIndex;
  /**
   * The highest commit index that the follower can know from the messages sent so far. From an append, a follower
   * learns only min(leader's commit index, last index of the append).
   */
  sentCommit: LogIndex = 0;
  /** In state "probe": an append was sent and is not answered yet. */
  probeSent = false;
  /** True if an append must be sent to this follower, even if there are no new entries. */
  appendDue = true;
  /** True if the next heartbeat response starts a check for lost appends. Set once per heartbeat interval. */
  lossCheckDue = true;
  /** True if the leader has heard from this follower since the last CheckQuorum. */
  recentlyActive: boolean;
  /**
   * The leader confirms reads with numbered rounds of heartbeats (see `ReadIndexQueue`). This is the newest round that
   * this follower has answered.
   */
  readRound = 0;
  /** In state "snapshot": index of the snapshot that is being sent, or 0 while there is none yet. */
  snapshotIndex: LogIndex = 0;
  /** The first index of the entries that are being read from storage for this follower, or 0 if there are none. */
  wantedLow: LogIndex = 0;
  /**
   * Index and term of the last entry or snapshot sent to this follower. The next append needs the term as its
   * prevLogTerm. The term is cached here because the entry may no longer be in memory by then.
   */
  learned: { readonly index: LogIndex; readonly term: Term } = { index: -1, term: 0 };
  readonly inflights: Inflights;

  constructor(
    readonly id: MemberId,
    public learner: boolean,
    next: LogIndex,
    recentlyActive: boolean,
    inflights: Inflights,
  ) {
    this.next = next;
    this.recentlyActive = recentlyActive;
    this.inflights = inflights;
  }

  get paused(): boolean {
    switch (this.state) {
      case "probe":
        return this.probeSent;
      case "replicate":
        return this.inflights.full;
      case "snapshot":
        return true;
    }
  }

  #become(state: "probe" | "replicate" | "snapshot"): void {
    this.state = state;
    this.probeSent = false;
    this.snapshotIndex = 0;
    this.wantedLow = 0;
    this.inflights.clear();
  }

  /** Switches to probing: one append at a time, going backwards from `next`, until the logs match. */
  becomeProbe(next: LogIndex): void {
    this.#become("probe");
    this.next = Math.max(this.match + 1, next);
    this.sentCommit = Math.min(this.sentCommit, this.match);
    this.appendDue = true;
  }

  becomeReplicate(): void {
    this.#become("replicate");
    this.next = this.match + 1;
  }

  becomeSnapshot(): void {
    this.#become("snapshot");
  }

  /**
   * Records that an append with entries up to `lastIndex` was sent to this member.
   * For an empty append, `lastIndex` is `next - 1`.
   */
  sent(lastIndex: LogIndex, bytes: number, commit: LogIndex): void {
    this.appendDue = false;
    this.sentCommit = Math.max(this.sentCommit, Math.min(commit, lastIndex));
    if (this.state === "probe") {
      this.probeSent = true;
      return;
    }
    assert(this.state === "replicate", () => `cannot send entries to a follower in state ${this.state}`);
    if (bytes === 0) return;
    this.inflights.add(lastIndex, bytes);
    this.next = lastIndex + 1;
  }

  /** Records that the follower has all entries up to `index`. Returns false if `match` did not advance. */
  acknowledged(index: LogIndex): boolean {
    if (index >= this.next) this.next = index + 1;
    if (index <= this.match) return false;
    this.match = index;
    return true;
  }

  /**
   * Handles a rejected append. `previous` is the append's prevLogIndex, and `hint` is an index at which the logs may
   * match. Returns false if the rejection is stale: the logs are known to match at `previous`, or the leader has moved
   * on to another probe or a snapshot.
   */
  refused(previous: LogIndex, hint: LogIndex): boolean {
    switch (this.state) {
      case "replicate":
        if (previous <= this.match) return false;
        this.becomeProbe(Math.min(previous, hint + 1));
        return true;
      case "probe":
        if (previous !== this.next - 1) return false;
        this.becomeProbe(Math.min(previous, hint + 1));
        return true;
      case "snapshot":
        return false;
    }
  }
}
