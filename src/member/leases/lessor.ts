/**
 * Expires leases on the leader, like etcd's lessor (`rules.md`). The leases are replicated, but their deadlines are
 * only in the leader's memory. A new leader sets new deadlines.
 *
 * In this file, a checkpoint is etcd's lease checkpoint: a log entry that stores the remaining TTL of a lease. A
 * checkpoint with a TTL of 0 clears the stored value.
 *
 * The heap of deadlines is updated lazily. A renewal only sets `Lease.deadlineMs`. When the lease's old heap entry is
 * due, the scan for expired leases replaces it with one for the new deadline. So a renewal costs only a map lookup.
 */
import type { LeaseId, Term } from "../../base/ids";
import { LeaseShards } from "../../state/lease/lease-shards";
import { type DeadlineEntry, DeadlineHeap } from "./deadline-heap";
import { DeadlineSpread } from "./deadline-spread";
import type { CancelTimer, Clock } from "../../base/ports";

/** Time between two scans for expired leases. */
const scanIntervalMs = 500;
/** The most revokes that are proposed per second. */
const revokesPerSecondMax = 1_000;
/** The burst size of the rate limit on revokes. */
const revokesBurstMax = 500;
/** The most revokes that may be proposed and not yet applied. */
const revokesInFlightMax = 16;
/** A revoke that is not applied after this time is proposed again. */
const revokeRetryMs = 3_000;
/** A new leader sets the deadlines of this many leases before other work gets a turn. This takes about 1 ms. */
const recoverySlice = 512;
/** A scan takes this many leases from the heap of deadlines before other work gets a turn. */
const scanSlice = 1_000;
/** The most leases in one LeaseCheckpoint command. Applying it takes about 2 ms. */
const checkpointBatchMax = 250;
/**
 * The pause between two LeaseCheckpoint commands. After a leader change, all leases are due for a checkpoint at once.
 * At this rate, a million leases take 100 s.
 */
const checkpointPauseMs = 25;
/** Time between two checkpoints of a lease. This is etcd's default. */
const checkpointIntervalMs = 300_000;

/** A lease as all members store it. */
export interface LeaseTiming {
  readonly id: LeaseId;
  readonly ttlSeconds: number;
  /** The remaining TTL stored by the last lease checkpoint. If it is 0 or absent, the full TTL applies. */
  readonly remainingTtlSeconds?: number;
}

/** Reads the current leases from the state. */
export interface LeaseSource {
  get(id: LeaseId): LeaseTiming | undefined;
  /** Iterates over all leases. Leases may be granted and revoked meanwhile. */
  all(): Iterator<LeaseTiming>;
}

/** The remaining TTL of a lease, which a checkpoint replicates to all members. */
export interface LeaseCheckpoint {
  readonly id: LeaseId;
  readonly remainingTtlSeconds: number;
}

export interface LessorOptions {
  readonly clock: Clock;
  /**
   * A new leader extends every lease by this time, because no lease could be
   * renewed while there was no leader.
   */
  readonly electionTimeoutMs: number;
  /**
   * Proposes to revoke the leases `ids`, with `expired_in_term` set to `term`. The lessor repeats the call for a lease
   * every 3 s, until {@link Lessor.revoked} is called for that lease.
   */
  readonly expired: (ids: readonly LeaseId[], term: Term) => void;
  /** Proposes a LeaseCheckpoint that is valid only in `term`. Absent if lease checkpoints are disabled. */
  readonly checkpoint?: (checkpoints: readonly LeaseCheckpoint[], term: Term) => void;
  /** While this returns true, every stored lease has its full TTL. Call {@link Lessor.promote} when that ends. */
  readonly isSuspended?: () => boolean;
}

/**
 * The result of a renewal: the TTL in seconds, or the reason why the lease was not renewed.
 * - "unknown": there is no such lease.
 * - "expired": the lease is about to be revoked. Await {@link Lessor.whenRevoked}. If the result is "revoked", answer
 *   the client with TTL 0.
 * - "checkpointed": the lease's checkpoint must be cleared first. Call {@link Lessor.clearingCheckpoint}, and propose a
 *   checkpoint with TTL 0 that is valid only in the current term. Once it is applied, renew again.
 * - "notLeader": ask the leader.
 */
export type Renewal = number | "unknown" | "expired" | "checkpointed" | "notLeader";

interface Lease {
  readonly id: LeaseId;
  readonly ttlSeconds: number;
  deadlineMs: number;
  /** The lease's entry in the heap of deadlines. It may be due before `deadlineMs`. */
  entry: DeadlineEntry<Lease> | undefined;
  checkpointAtMs: number;
  checkpointEntry: DeadlineEntry<Lease> | undefined;
  /**
   * True if a checkpoint of the remaining TTL is stored or proposed. The checkpoint must be cleared before the lease is
   * renewed. Otherwise a new leader would use the remaining TTL from before the renewal.
   */
  checkpointed: boolean;
  /**
   * The number of pending proposals to clear this lease's checkpoint. No new checkpoint may be proposed until this is
   * 0. Otherwise, applying a pending clear would set `checkpointed` to false although a newer checkpoint is in flight.
   */
  pendingClears: number;
  /** The lease has expired and must be revoked. */
  expired: boolean;
  revoked: boolean;
  revokeProposedAtMs: number;
  /** The resolvers of pending {@link Lessor.whenRevoked} calls. The array is created on demand, to save memory. */
  waiting: ((outcome: "revoked" | "notLeader") => void)[] | undefined;
}

/** A new leader's progress in loading the leases from the state and setting their deadlines. */
interface Recovery {
  readonly remaining: Iterator<LeaseTiming>;
  readonly promotedAtMs: number;
  readonly spread: DeadlineSpread;
}

/**
 * Expires leases while this member is the leader. The lessor is notified, in log order, whenever a grant, a revoke or a
 * lease checkpoint is applied.
 */
export class Lessor {
  readonly #clock: Clock;
  readonly #electionTimeoutMs: number;
  readonly #expired: LessorOptions["expired"];
  readonly #checkpoint: LessorOptions["checkpoint"];
  readonly #isSuspended: () => boolean;

  #term: Term | undefined;
  #source: LeaseSource | undefined;
  #recovery: Recovery | undefined;
  readonly #leases = new LeaseShards<Lease>();
  readonly #deadlines = new DeadlineHeap<Lease>();
  readonly #checkpoints = new DeadlineHeap<Lease>();
  /** Expired leases whose revoke has not been proposed yet, by their deadlines. */
  readonly #expiredQueue = new DeadlineHeap<Lease>();
  /** Expired leases whose revoke has been proposed but not applied yet. */
  readonly #inFlight = new Set<Lease>();
  /** Leases with pending {@link whenRevoked} calls. */
  readonly #awaited = new Set<Lease>();
  /** The token bucket that limits the rate of revokes. */
  #tokens = 0;
  #tokensAtMs = 0;
  #cancelScan: CancelTimer | undefined;
  #revokeScheduled = false;
  #cancelScanSlice: CancelTimer | undefined;
  #cancelCheckpoints: CancelTimer | undefined;

  constructor(options: LessorOptions) {
    this.#clock = options.clock;
    this.#electionTimeoutMs = options.electionTimeoutMs;
    this.#expired = options.expired;
    this.#checkpoint = options.checkpoint;
    this.#isSuspended = options.isSuspended ?? (() => false);
  }

  /** True between {@link promote} and {@link demote}. */
  get leading(): boolean {
    return this.#term !== undefined;
  }

  /** The term in which this member leads. Undefined if it does not lead. */
  get term(): Term | undefined {
    return this.#term;
  }

  /** The number of leases that have a deadline. Excludes leases that a new leader has not loaded yet. */
  get size(): number {
    return this.#leases.size;
  }

  /** The number of heap entries. Tests use it to check the memory limit. */
  get entries(): number {
    return this.#deadlines.size + this.#checkpoints.size;
  }

  /**
   * Starts expiring leases. Called when this member, as leader, has applied the first entry of its term. Each lease's
   * deadline becomes now + TTL + election timeout. If the lease has a checkpoint, its remaining TTL is used instead of
   * the full TTL. Leases are loaded from `source` in background steps, or earlier if a request needs one.
   */
  promote(term: Term, source: LeaseSource): void {
    this.demote();
    this.#term = term;
    this.#source = source;
    const nowMs = this.#clock.monotonicMs();
    this.#tokens = revokesBurstMax;
    this.#tokensAtMs = nowMs;
    this.#recovery = {
      remaining: source.all(),
      promotedAtMs: nowMs,
      spread: new DeadlineSpread(nowMs),
    };
    this.#recoverSlice(this.#recovery);
    this.#scheduleScan();
  }

  #recoverSlice(recovery: Recovery): void {
    // Stop if this member no longer leads, or leads in a new term.
    if (this.#recovery !== recovery) return;
    for (let i = 0; i < recoverySlice; i++) {
      const next = recovery.remaining.next();
      if (next.done === true) {
        this.#recovery = undefined;
        return;
      }
      if (!this.#leases.has(next.value.id)) this.#recover(recovery, next.value);
    }
    this.#clock.defer(() => this.#recoverSlice(recovery));
  }

  #recover(
    { promotedAtMs, spread }: Recovery,
    { id, ttlSeconds, remainingTtlSeconds = 0 }: LeaseTiming,
  ): Lease {
    const seconds = remainingTtlSeconds > 0 ? remainingTtlSeconds : ttlSeconds;
    const deadlineMs = spread.place(promotedAtMs + seconds * 1_000 + this.#electionTimeoutMs);
    return this.#add(id, ttlSeconds, deadlineMs, remainingTtlSeconds > 0, promotedAtMs);
  }

  #find(id: LeaseId): Lease | undefined {
    const lease = this.#leases.get(id);
    if (lease !== undefined || this.#recovery === undefined) return lease;
    const timing = this.#source?.get(id);
    return timing === undefined ? undefined : this.#recover(this.#recovery, timing);
  }

  /** Called when this member no longer leads. May be called at any time. */
  demote(): void {
    for (const cancel of [this.#cancelScan, this.#cancelScanSlice, this.#cancelCheckpoints]) cancel?.();
    this.#cancelScan = this.#cancelScanSlice = this.#cancelCheckpoints = undefined;
    this.#term = undefined;
    this.#source = undefined;
    this.#recovery = undefined;
    for (const lease of this.#awaited) resolveWaiting(lease, "notLeader");
    this.#awaited.clear();
    this.#leases.clear();
    this.#deadlines.clear();
    this.#checkpoints.clear();
    this.#expiredQueue.clear();
    this.#inFlight.clear();
  }

  /** Called when a grant was applied. */
  granted(id: LeaseId, ttlSeconds: number): void {
    if (this.#term === undefined) return;
    this.revoked(id);
    const nowMs = this.#clock.monotonicMs();
    this.#add(id, ttlSeconds, nowMs + ttlSeconds * 1_000, false, nowMs);
  }

  /** Called when a revoke was applied. It may come from a client or from an expiry. */
  revoked(id: LeaseId): void {
    const lease = this.#leases.get(id);
    if (lease === undefined) return;
    this.#leases.delete(id);
    lease.revoked = true;
    this.#inFlight.delete(lease);
    this.#awaited.delete(lease);
    resolveWaiting(lease, "revoked");
    this.#deadlines.remove(lease.entry);
    this.#checkpoints.remove(lease.checkpointEntry);
    // Defer the next revokes. This method runs while an entry is being applied, and proposing is not allowed then.
    if (this.#expiredQueue.size === 0 || this.#revokeScheduled) return;
    this.#revokeScheduled = true;
    this.#clock.defer(() => {
      this.#revokeScheduled = false;
      this.#proposeRevokes(this.#clock.monotonicMs());
    });
  }

  /** Called when a lease checkpoint was applied. A `remainingTtlSeconds` of 0 clears the lease's checkpoint. */
  checkpointed(id: LeaseId, remainingTtlSeconds: number): void {
    const lease = this.#leases.get(id);
    if (lease === undefined) return;
    lease.checkpointed = remainingTtlSeconds > 0;
    if (lease.checkpointed) return;
    lease.pendingClears = Math.max(0, lease.pendingClears - 1);
    // A renewal had the checkpoint cleared, and will now be retried. Postpone the next checkpoint, because the retry
    // would have to clear that one too.
    this.#scheduleCheckpoint(lease, this.#clock.monotonicMs());
  }

  /**
   * Call this before proposing to clear a lease's checkpoint. The lease gets no new checkpoint until that proposal is
   * applied. If the proposal is lost, the lease gets none for the rest of the term. That is safe: without a checkpoint,
   * the next leader merely expires the lease later.
   */
  clearingCheckpoint(id: LeaseId): void {
    const lease = this.#leases.get(id);
    if (lease !== undefined) lease.pendingClears++;
  }

  /** Restarts the TTL of a lease. */
  renew(id: LeaseId): Renewal {
    if (this.#term === undefined) return "notLeader";
    if (this.#isSuspended()) return this.ttlSeconds(id) ?? "unknown";
    const lease = this.#find(id);
    if (lease === undefined) return "unknown";
    const nowMs = this.#clock.monotonicMs();
    if (lease.expired || lease.deadlineMs <= nowMs) return "expired";
    if (lease.checkpointed) return "checkpointed";
    this.#setDeadline(lease, nowMs + lease.ttlSeconds * 1_000);
    this.#scheduleCheckpoint(lease, nowMs);
    return lease.ttlSeconds;
  }

  /**
   * The remaining TTL, or 0 if the lease has expired. Undefined if the lease is
   * unknown or this member does not lead.
   */
  remainingMs(id: LeaseId): number | undefined {
    if (this.#isSuspended()) {
      const ttlSeconds = this.ttlSeconds(id);
      return ttlSeconds === undefined ? undefined : ttlSeconds * 1_000;
    }
    const lease = this.#find(id);
    return lease === undefined ? undefined : Math.max(0, lease.deadlineMs - this.#clock.monotonicMs());
  }

  /** The granted TTL. Undefined if the lease is unknown or this member does not lead. */
  ttlSeconds(id: LeaseId): number | undefined {
    return (this.#isSuspended() ? this.#source?.get(id) : this.#find(id))?.ttlSeconds;
  }

  /**
   * Resolves when the revoke is applied, or when this member no longer leads. For an
   * unknown lease it resolves at once.
   */
  whenRevoked(id: LeaseId): Promise<"revoked" | "notLeader"> {
    if (this.#term === undefined) return Promise.resolve("notLeader");
    const lease = this.#find(id);
    if (lease === undefined) return Promise.resolve("revoked");
    this.#awaited.add(lease);
    return new Promise((resolve) => (lease.waiting ??= []).push(resolve));
  }

  #add(id: LeaseId, ttlSeconds: number, deadlineMs: number, checkpointed: boolean, nowMs: number): Lease {
    const lease: Lease = {
      id,
      ttlSeconds,
      deadlineMs,
      entry: undefined,
      checkpointAtMs: Infinity,
      checkpointEntry: undefined,
      checkpointed,
      pendingClears: 0,
      expired: false,
      revoked: false,
      revokeProposedAtMs: 0,
      waiting: undefined,
    };
    this.#leases.set(id, lease);
    this.#setDeadline(lease, deadlineMs);
    this.#scheduleCheckpoint(lease, nowMs);
    return lease;
  }

  #setDeadline(lease: Lease, deadlineMs: number): void {
    lease.deadlineMs = deadlineMs;
    if (lease.entry !== undefined && deadlineMs >= lease.entry.atMs) return;
    this.#deadlines.remove(lease.entry);
    lease.entry = this.#deadlines.push(deadlineMs, lease);
  }

  #scheduleCheckpoint(lease: Lease, nowMs: number): void {
    if (this.#checkpoint === undefined) return;
    if (lease.deadlineMs - nowMs <= checkpointIntervalMs) return;
    lease.checkpointAtMs = nowMs + checkpointIntervalMs;
    lease.checkpointEntry ??= this.#checkpoints.push(lease.checkpointAtMs, lease);
  }

  #scheduleScan(): void {
    this.#cancelScan = this.#clock.after(scanIntervalMs, () => {
      this.#scheduleScan();
      if (this.#cancelScanSlice === undefined) this.#scanSlice();
      if (this.#cancelCheckpoints === undefined) this.#checkpointDue();
    });
  }

  #scanSlice(): void {
    this.#cancelScanSlice = undefined;
    if (this.#isSuspended()) return;
    const nowMs = this.#clock.monotonicMs();
    if (!this.#collectExpired(nowMs)) this.#cancelScanSlice = this.#clock.after(0, () => this.#scanSlice());
    this.#proposeRevokes(nowMs);
  }

  /** Returns false if more leases may be due. */
  #collectExpired(nowMs: number): boolean {
    for (let left = scanSlice; left > 0; left--) {
      const lease = this.#deadlines.popDue(nowMs);
      if (lease === undefined) return true;
      lease.entry = undefined;
      if (lease.deadlineMs > nowMs) {
        this.#setDeadline(lease, lease.deadlineMs);
      } else {
        lease.expired = true;
        this.#expiredQueue.push(lease.deadlineMs, lease);
      }
    }
    return false;
  }

  /** Proposes revokes within the rate limit. Retries of unapplied revokes go before new ones. */
  #proposeRevokes(nowMs: number): void {
    const term = this.#term;
    if (term === undefined) return;
    const earned = ((nowMs - this.#tokensAtMs) * revokesPerSecondMax) / 1_000;
    this.#tokens = Math.min(revokesBurstMax, this.#tokens + earned);
    this.#tokensAtMs = nowMs;
    const ids: LeaseId[] = [];
    const propose = (lease: Lease): void => {
      this.#tokens--;
      lease.revokeProposedAtMs = nowMs;
      ids.push(lease.id);
    };
    for (const lease of this.#inFlight) {
      if (this.#tokens >= 1 && nowMs - lease.revokeProposedAtMs >= revokeRetryMs) propose(lease);
    }
    for (
      let left = scanSlice;
      left > 0 && this.#tokens >= 1 && this.#inFlight.size < revokesInFlightMax;
      left--
    ) {
      const lease = this.#expiredQueue.popDue(Infinity);
      if (lease === undefined) break;
      // The lease may have been revoked by a client meanwhile.
      if (lease.revoked) continue;
      this.#inFlight.add(lease);
      propose(lease);
    }
    if (ids.length > 0) this.#expired(ids, term);
  }

  /** Proposes one batch of checkpoints, and schedules the next one if more may be due. */
  #checkpointDue(): void {
    this.#cancelCheckpoints = undefined;
    const term = this.#term;
    if (this.#checkpoint === undefined || term === undefined || this.#isSuspended()) return;
    const nowMs = this.#clock.monotonicMs();
    const batch: LeaseCheckpoint[] = [];
    for (let left = scanSlice; ; left--) {
      if (left === 0 || batch.length === checkpointBatchMax) {
        this.#cancelCheckpoints = this.#clock.after(checkpointPauseMs, () => this.#checkpointDue());
        break;
      }
      const lease = this.#checkpoints.popDue(nowMs);
      if (lease === undefined) break;
      if (lease.checkpointAtMs > nowMs) {
        lease.checkpointEntry = this.#checkpoints.push(lease.checkpointAtMs, lease);
        continue;
      }
      lease.checkpointEntry = undefined;
      const remainingTtlSeconds = Math.ceil((lease.deadlineMs - nowMs) / 1_000);
      this.#scheduleCheckpoint(lease, nowMs);
      if (lease.expired || lease.pendingClears > 0) continue;
      if (remainingTtlSeconds <= 0 || remainingTtlSeconds >= lease.ttlSeconds) continue;
      lease.checkpointed = true;
      batch.push({ id: lease.id, remainingTtlSeconds });
    }
    if (batch.length > 0) this.#checkpoint(batch, term);
  }
}

function resolveWaiting(lease: Lease, outcome: "revoked" | "notLeader"): void {
  const waiting = lease.waiting ?? [];
  lease.waiting = undefined;
  for (const resolve of waiting) resolve(outcome);
}
