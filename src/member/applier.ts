/** Applies committed entries to the state, and passes the results to proposals, watches and leases. */
import { assert } from "../base/assert";
import { decodeConfigurationChange } from "../consensus/configuration-change";
import type { Raft } from "../consensus/raft";
import type { ConfigurationChange, Entry } from "../consensus/types";
import { refuse } from "../base/errors";
import { toCounter, type MemberId } from "../base/ids";
import { sliceBudgetMs } from "../base/limits";
import type { Command } from "../proto/gen/keelson/command_pb";
import type { RestoreEntry } from "../state/restore/graft";
import { dueRestore } from "../state/restore/restores";
import type { MoveBatch } from "../proto/gen/keelson/move_pb";
import type { Applied, ApplyResult, AuthResult } from "../state/results";
import type { StateMachine } from "../state/state-machine";
import { contendedBudget } from "../watch/bounds";
import type { WatchHub } from "../watch/hub";
import { decodeCommand } from "./requests/command-codec";
import type { Lessor, LeaseSource, LeaseTiming } from "./leases/lessor";
import type { Clock } from "../base/ports";
import { traceIdField } from "../base/trace";
import type { WriteCharges } from "./quotas/write-charges";
import type { Proposal, Proposals } from "./requests/proposals";
import type { Scheduler } from "./scheduling/scheduler";
import { type SlowApplyFields, slowCommand } from "./slow-apply";
import type { LeaseInfo } from "../state/lease/lease-table";

interface ApplierHost {
  /** True while applying must pause because the database cannot take writes, for example when the disk is full. */
  holding(): boolean;
  /** A compaction was applied, so the database rows of the compacted revisions can be removed. */
  compacted(): void;
  /** A membership change was applied, or the name or the URLs of a member changed. */
  configurationChanged(): void;
  /** A member has published its name and client URLs, as each does when it starts. */
  published(): void;
  /** Users, roles or permissions changed, or somebody logged in. */
  authChanged(result: AuthResult): void;
  /** Starts or continues replacing the state with a restored one. Wakes the consensus loop when that is done. */
  restore(entry: RestoreEntry): void;
  /** Applying an entry took longer than `warningApplyMs`. */
  slow(fields: SlowApplyFields): void;
}

/**
 * Receives every applied command and every commit of the database, for metrics. These functions run for
 * every write, so they must be fast.
 */
export interface ApplyObserver {
  /** A SQLite transaction with applied commands was committed. */
  committed?(tookMs: number): void;
  applied(command: Command, result: ApplyResult, tookMs: number, proposedHere: boolean): void;
  /** A membership change was applied. */
  configured?(type: ConfigurationChange["type"]): void;
}

interface ApplierParts {
  readonly state: StateMachine;
  readonly raft: Raft;
  readonly proposals: Proposals;
  readonly hub: WatchHub;
  readonly leases: Lessor;
  readonly scheduler: Pick<Scheduler, "noticeApplied">;
  readonly charges: Pick<WriteCharges, "noticeApplied">;
  readonly clock: Clock;
  readonly host: ApplierHost;
  readonly observer: ApplyObserver | undefined;
  readonly warningApplyMs: number;
  readonly builtTxnBytesMax: number | undefined;
  /**
   * This member's id, and the random id of this process run. Request ids contain both, so a follower can
   * recognise its own proposals among the leader's entries.
   */
  readonly self: MemberId;
  readonly incarnation: bigint;
}

/** The entry that is being applied. */
interface ApplyInProgress {
  readonly entry: Entry;
  readonly proposal: Proposal | undefined;
  readonly command: Command | undefined;
  readonly startedAtMs: number;
  /** True while a compaction waits for watchers. The entry has not been passed to the state machine yet. */
  readonly isWaiting?: boolean;
}

/** The longest time that a compaction waits for watchers with deferred events. All later entries wait with it. */
const watchersWaitMsMax = 1_000;
const watchersStep = { sentBytesMax: 4 * 1024 ** 2 };

/** Applies entries in log order, one at a time. */
export class Applier {
  /** A long-running entry that is partly applied. It continues in a later turn of the event loop. */
  #long: ApplyInProgress | undefined;
  #isYielding = false;
  #lastAppliedAtMs = 0;
  /** The commit index and the time at which the current backlog first yielded to watchers. Used to bound its delay. */
  #paced = { lastIndex: 0, sinceMs: 0 };
  /** Counts slow entries, for metrics. */
  slowCount = 0;

  constructor(private readonly parts: ApplierParts) {
    const { state, clock, observer } = parts;
    if (observer?.committed === undefined) return;
    state.timeCommits((commit) => {
      const startedAtMs = clock.monotonicMs();
      commit();
      observer.committed?.(clock.monotonicMs() - startedAtMs);
    });
  }

  apply(entry: Entry): "done" | "again" | "hold" {
    const { state, host, proposals, clock } = this.parts;
    if (host.holding()) return "hold";
    if (this.#long !== undefined) {
      assert(this.#long.entry === entry, "an entry was submitted while another entry was being applied");
      if (this.#long.command?.operation.case === "restore")
        return this.#restore(this.#long, this.#long.command);
      if (this.#long.isWaiting === true) return this.#compact(this.#long);
      return this.#finish(this.#long, state.resume());
    }
    if (this.#yieldsToWatchers(entry)) return "again";
    proposals.termApplied(entry.term);
    if (entry.kind === "configuration") {
      this.#applyConfiguration(entry);
      return "done";
    }
    const startedAtMs = clock.monotonicMs();
    let proposal = proposals.take(entry.index, entry.term);
    const command = proposal?.command ?? commandOf(entry);
    if (proposal === undefined && proposals.anyForwarded) proposal = this.#forwarded(command);
    if (command !== undefined) this.parts.scheduler.noticeApplied(command, proposal !== undefined);
    proposal?.trace?.enter("execute", startedAtMs);
    const work = { entry, proposal, command, startedAtMs };
    if (command?.operation.case === "restore") return this.#restore(work, command);
    return command?.operation.case === "compaction" ? this.#compact(work) : this.#start(work);
  }

  /** True if the entry must wait a turn for a watcher that is behind (`watch/pacing.ts`). */
  #yieldsToWatchers({ index }: Entry): boolean {
    const { hub, clock, raft } = this.parts;
    if (this.#isYielding) return true;
    if (!hub.pacing.isDue) return false;
    const nowMs = clock.monotonicMs();
    if (index > this.#paced.lastIndex) this.#paced = { lastIndex: raft.briefStatus().commit, sinceMs: nowMs };
    const isLate =
      nowMs - this.#lastAppliedAtMs >= sliceBudgetMs ||
      nowMs - this.#paced.sinceMs >= hub.pacing.backlogMsMax;
    const stream = hub.pacing.takeTurn(isLate);
    if (stream === undefined) return false;
    // This step bypasses the scheduler, which cannot restrain the writers of other members.
    if (hub.isRunnable(stream)) hub.work(contendedBudget, stream);
    this.#isYielding = true;
    clock.defer(() => (this.#isYielding = false));
    return true;
  }

  #start(work: ApplyInProgress): "done" | "again" {
    const { entry, command, proposal } = work;
    return this.#finish(
      work,
      this.parts.state.apply(
        entry.index,
        entry.term,
        command,
        proposal !== undefined,
        entry.data,
        this.parts.builtTxnBytesMax,
      ),
    );
  }

  /**
   * Applies a compaction, after sending the watch events that the scheduler has deferred. Those watchers are behind
   * only because of the scheduler, so they should not lose events to the compaction.
   */
  #compact(work: ApplyInProgress): "done" | "again" {
    const { hub, clock } = this.parts;
    const operation = work.command?.operation;
    assert(operation?.case === "compaction", "only a compaction may wait for watchers");
    const stream = hub.deferredUpTo(Number(operation.value.revision));
    if (stream === undefined || clock.monotonicMs() - work.startedAtMs >= watchersWaitMsMax)
      return this.#start({ ...work, isWaiting: false });
    hub.work(watchersStep, stream);
    this.#long = { ...work, isWaiting: true };
    return "again";
  }

  /**
   * Applies an entry that restores a snapshot into the running cluster. Returns "hold" until `host` has switched to the
   * restored database. That switch sets the applied index to this entry's index.
   */
  #restore(work: ApplyInProgress, command: Command): "done" | "again" | "hold" {
    const { state, leases, host } = this.parts;
    const { index, term } = work.entry;
    if (state.appliedIndex === index) {
      // The restore is complete. The result "nothing" makes a leader restart its lease timers (see
      // `#notifyParts`).
      return this.#finish(work, {
        pending: false,
        result: { kind: "nothing", revision: state.revision },
        changes: undefined,
      });
    }
    const restore = dueRestore(state, command);
    if (restore === undefined) return this.#start(work);
    this.#long = work;
    // Leases cannot be renewed during the restore, so their expiry is suspended.
    leases.demote();
    host.restore({ restore, index, term, atMs: Number(command.proposedAtMs) });
    return "hold";
  }

  /** If this process forwarded `command` to the leader, removes the matching pending proposal and returns it. */
  #forwarded(command: Command | undefined): Proposal | undefined {
    const id = command?.requestId;
    const { self, incarnation, proposals } = this.parts;
    return id?.memberId === self && id.incarnation === incarnation ? proposals.takeForwarded(id) : undefined;
  }

  #applyConfiguration(entry: Entry): void {
    const { state, raft, proposals, host, observer } = this.parts;
    const change = decodeConfigurationChange(entry.data);
    const applied = state.applyConfiguration(entry.index, entry.term, change);
    assert(!applied.pending, "a membership change must be applied atomically");
    // Whether a change is refused depends only on earlier log entries, so all members decide alike.
    const isMade = applied.result.kind !== "refused";
    if (isMade) raft.applyConfiguration(change);
    proposals.take(entry.index, entry.term)?.resolve(applied.result);
    if (!isMade) return;
    host.configurationChanged();
    observer?.configured?.(change.type);
  }

  #finish(work: ApplyInProgress, applied: Applied): "done" | "again" {
    if (applied.pending) {
      this.#long = work;
      return "again";
    }
    this.#long = undefined;
    const { state, hub, charges, clock, observer, warningApplyMs } = this.parts;
    const { result, changes } = applied;
    if (changes !== undefined) hub.publish(changes);
    if (result.kind !== "put") this.#notifyParts(work.entry, work.command, result);
    this.#lastAppliedAtMs = clock.monotonicMs();
    const tookMs = this.#lastAppliedAtMs - work.startedAtMs;
    if (work.command !== undefined)
      observer?.applied(work.command, result, tookMs, work.proposal !== undefined);
    if (tookMs >= warningApplyMs) {
      this.slowCount++;
      this.parts.host.slow({
        ...slowCommand(work.command, tookMs, warningApplyMs),
        ...traceIdField(work.proposal?.trace),
      });
    }
    if (work.proposal !== undefined) charges.noticeApplied(result, changes, state.copiedBytes);
    work.proposal?.trace?.applied(work.startedAtMs, tookMs);
    const isDropped = result.kind === "oversized" || "isIncomplete" in result;
    if (isDropped) work.proposal?.reject(refuse("responseDropped"));
    else work.proposal?.resolve(result);
    return "done";
  }

  /**
   * Called before a snapshot replaces the state. Abandons the partly applied entry, if any. The snapshot may or may not
   * include that entry, so the client that proposed it gets a timeout (outcome unknown).
   */
  drop(): void {
    this.#long?.proposal?.reject(refuse("timeoutDueToConnectionLost"));
    this.#long = undefined;
  }

  /** Called when the member stops. The entry that is being applied may still take effect after a restart. */
  stop(): void {
    this.#long?.proposal?.reject(refuse("stopped"));
  }

  #migrated({ revision, fromRevision, compactedRevision, auth, isLast }: MoveBatch): void {
    const { state, hub, leases, host } = this.parts;
    if (revision > fromRevision) hub.reset(state.history);
    if (compactedRevision > 0n) {
      hub.compacted(state.compactedRevision);
      host.compacted();
    }
    // The lessor was suspended during the migration, so all TTLs start now.
    if (isLast && leases.term !== undefined) leases.promote(leases.term, leaseSourceOf(state));
    if (auth === undefined) return;
    // The migration has replaced all users, so their simple tokens must become invalid. Report the change as an
    // AuthDisable, which has that effect.
    const change = { case: "disable", value: { $typeName: "etcdserverpb.AuthDisableRequest" } } as const;
    host.authChanged({ kind: "auth", revision: state.revision, change });
  }

  /**
   * Passes an entry's result on to the lessor, the watch hub and the member that owns this applier (`host`).
   */
  #notifyParts(entry: Entry, command: Command | undefined, result: ApplyResult): void {
    const { state, raft, hub, leases, host } = this.parts;
    switch (result.kind) {
      case "nothing": {
        // This may be the empty entry that begins a leader's term. All earlier lease grants are applied by then, so the
        // leader can start to expire leases.
        const { role, term } = raft.briefStatus();
        if (role === "leader" && term === entry.term) leases.promote(term, leaseSourceOf(state));
        return;
      }
      case "lease-grant":
        if (result.repeated === undefined) leases.granted(result.id, result.ttlSeconds);
        return;
      case "lease-revoke":
        if (!result.ignored && result.repeated === undefined) leases.revoked(result.id);
        return;
      case "lease-checkpoint":
        for (const { ID, remainingTTL } of checkpointsOf(command)) {
          leases.checkpointed(ID, toCounter(remainingTTL, "remaining TTL"));
        }
        return;
      case "compaction":
        hub.compacted(result.compactedRevision);
        return host.compacted();
      case "migration":
        return result.batch && this.#migrated(result.batch);
      case "member-update":
        return host.configurationChanged();
      case "publish":
        return host.published();
      case "auth":
      case "login":
        return host.authChanged(result);
      default:
    }
  }
}

function commandOf(entry: Entry): Command | undefined {
  return entry.data.length === 0 ? undefined : decodeCommand(entry.data);
}

function leaseSourceOf(state: StateMachine): LeaseSource {
  return {
    get(id) {
      const lease = state.leases.info(id);
      return lease === undefined ? undefined : timingOf(lease);
    },
    all: () => state.leases.each().map(timingOf),
  };
}

function timingOf({ id, grantedTtlSeconds, remainingTtlSeconds }: LeaseInfo): LeaseTiming {
  // If a lease's TTL was never checkpointed, the state reports the full TTL as remaining. The lessor expects 0 then.
  const checkpointedSeconds = remainingTtlSeconds < grantedTtlSeconds ? remainingTtlSeconds : 0;
  return { id, ttlSeconds: grantedTtlSeconds, remainingTtlSeconds: checkpointedSeconds };
}

function checkpointsOf(command: Command | undefined) {
  const operation = command?.operation;
  return operation?.case === "leaseCheckpoint" ? operation.value.checkpoints : [];
}
