/**
 * Wraps methods of production classes during a run, so that the checks can observe them. Each call belongs to
 * the host whose event is being handled. Production code does not know about this.
 */
import { Raft } from "../../src/consensus/raft";
import type { ConfigurationChange, Ready } from "../../src/consensus/types";
import type { LeaseId, LogIndex, Term } from "../../src/base/ids";
import { Lessor, type LeaseSource, type LeaseTiming, type Renewal } from "../../src/member/leases/lessor";
import type { Command } from "../../src/proto/gen/keelson/command_pb";
import type { Applied } from "../../src/state/results";
import { StateMachine } from "../../src/state/state-machine";
import type { RevisionChanges } from "../../src/state/mvcc/changes";
import { SegmentedLog } from "../../src/storage/wal/segmented-log";
import type { DurableLog, LogBatch } from "../../src/storage/wal/types";
import type { ObservedResult } from "./compare";

interface Listener {
  ready(ready: Ready): void;
  /** Called when a log is opened, when a batch is passed to it, and when the batch is durable. */
  logOpened(log: DurableLog): void;
  appended(log: DurableLog, batch: LogBatch): void;
  durable(log: DurableLog, batch: LogBatch): void;
  applied(
    state: StateMachine,
    index: LogIndex,
    term: Term,
    command: Command | undefined,
    result: ObservedResult,
    changes: RevisionChanges | undefined,
  ): void;
  /** `isMade` is false if the state refused the change. */
  configurationApplied(
    state: StateMachine,
    index: LogIndex,
    term: Term,
    change: ConfigurationChange,
    isMade: boolean,
  ): void;
  /** Called when a restore or a snapshot from the leader has replaced the state. */
  replaced(state: StateMachine): void;
  lessorPromoted(lessor: Lessor, term: Term, leases: readonly LeaseTiming[]): void;
  leaseRenewed(lessor: Lessor, id: LeaseId, outcome: Renewal): void;
}

/** Starts to observe, and returns a function that ends it. Only one listener is possible at a time. */
export function listen(listener: Listener): () => void {
  const undo: (() => void)[] = [];
  const wrap = <Owner extends object, Name extends keyof Owner>(
    owner: Owner,
    name: Name,
    around: (original: Owner[Name]) => Owner[Name],
  ): void => {
    const original = owner[name];
    owner[name] = around(original);
    undo.push(() => {
      owner[name] = original;
    });
  };

  wrap(
    Raft.prototype,
    "ready",
    (original) =>
      function (this: Raft) {
        const ready = original.call(this);
        listener.ready(ready);
        return ready;
      },
  );

  const opened = new WeakSet<SegmentedLog>();
  wrap(
    SegmentedLog.prototype,
    "append",
    (original) =>
      function (this: SegmentedLog, batch: LogBatch) {
        if (!opened.has(this)) {
          opened.add(this);
          listener.logOpened(this);
        }
        listener.appended(this, batch);
        const done = original.call(this, batch);
        // The listener is called before the member learns that the batch is durable.
        void done.then(
          () => listener.durable(this, batch),
          () => {},
        );
        return done;
      },
  );
  wrap(
    SegmentedLog.prototype,
    "claimSynced",
    (original) =>
      function (this: SegmentedLog) {
        // This method is also called when a log is closed.
        if (!opened.has(this)) {
          opened.add(this);
          listener.logOpened(this);
        }
        return original.call(this);
      },
  );

  // An entry may be applied in several slices. Its arguments are kept until it is finished.
  const pending = new WeakMap<StateMachine, [LogIndex, Term, Command | undefined, boolean]>();
  const finished = (
    state: StateMachine,
    [index, term, command, isAwaited]: [LogIndex, Term, Command | undefined, boolean],
    applied: Applied,
  ): Applied => {
    if (applied.pending) pending.set(state, [index, term, command, isAwaited]);
    else listener.applied(state, index, term, command, { ...applied.result, isAwaited }, applied.changes);
    return applied;
  };
  // `apply` calls `resume` for the first slice. That call must not be reported twice.
  let inside = false;
  wrap(
    StateMachine.prototype,
    "apply",
    (original) =>
      function (this: StateMachine, index, term, command, isAwaited = true, ...more) {
        inside = true;
        try {
          return finished(
            this,
            [index, term, command, isAwaited],
            original.call(this, index, term, command, isAwaited, ...more),
          );
        } finally {
          inside = false;
        }
      },
  );
  wrap(
    StateMachine.prototype,
    "resume",
    (original) =>
      function (this: StateMachine) {
        const applied = original.call(this);
        return inside ? applied : finished(this, pending.get(this)!, applied);
      },
  );
  wrap(
    StateMachine.prototype,
    "applyConfiguration",
    (original) =>
      function (this: StateMachine, index, term, change) {
        const applied = original.call(this, index, term, change);
        const isMade = !applied.pending && applied.result.kind !== "refused";
        listener.configurationApplied(this, index, term, change, isMade);
        return applied;
      },
  );
  wrap(
    StateMachine.prototype,
    "replace",
    (original) =>
      function (this: StateMachine, loaded) {
        const retired = original.call(this, loaded);
        listener.replaced(this);
        return retired;
      },
  );

  wrap(
    Lessor.prototype,
    "promote",
    (original) =>
      function (this: Lessor, term: Term, source: LeaseSource) {
        listener.lessorPromoted(this, term, [...Iterator.from(source.all())]);
        original.call(this, term, source);
      },
  );
  wrap(
    Lessor.prototype,
    "renew",
    (original) =>
      function (this: Lessor, id: LeaseId) {
        const outcome = original.call(this, id);
        listener.leaseRenewed(this, id, outcome);
        return outcome;
      },
  );

  return () => {
    for (const restore of undo) restore();
  };
}
