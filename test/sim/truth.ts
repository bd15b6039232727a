/**
 * Keeps what really happened: the committed entries, and the state of the reference model after them. The
 * first member that applies an entry is compared with the model. All others are compared with the first.
 */

import type { ConfigurationChange, Entry } from "../../src/consensus/types";
import type { LogIndex, Revision, Term } from "../../src/base/ids";
import { AlarmType, type TxnRequest } from "../../src/proto/gen/etcd/rpc_pb";
import type { Command } from "../../src/proto/gen/keelson/command_pb";
import type { ApplyResult } from "../../src/state/results";
import type { RevisionChanges } from "../../src/state/mvcc/changes";
import type { Truth as CheckerTruth } from "../../src/watch/test-support/checker";
import { KvModel, type ModelVersion, modelRecord } from "../model/kv-model";
import { MigrationModel } from "../model/migration-model";
import { QuotasModel } from "../model/quotas-model";
import { RestoresModel } from "../model/restores-model";
import { SafeguardsModel } from "../model/safeguards-model";
import { StandbyModel } from "../model/standby-model";
import { UsersModel } from "../model/users-model";
import { differenceOf, type ObservedResult, type Outcome } from "./compare";
import { claim } from "./violation";
import { latin1 } from "./replies";

export interface Step {
  readonly index: LogIndex;
  readonly term: Term;
  readonly command: Command | undefined;
  readonly outcome: Outcome;
  /** The virtual time at which the entry was first applied. */
  readonly atMs: number;
  /** The result on the first member. Those of the others are compared with it. */
  readonly result: Pick<ApplyResult, "kind" | "revision">;
  /** The key versions that the entry wrote. */
  readonly written: readonly ModelVersion[];
  /** The number of members that have applied the entry, to notice if the checks miss some. */
  appliedBy: number;
}

export class Truth implements CheckerTruth {
  readonly model = new KvModel();
  readonly safeguards = new SafeguardsModel(this.model);
  readonly quotas = new QuotasModel(this.safeguards);
  readonly users = new UsersModel();
  readonly restores = new RestoresModel(this.safeguards, this.users);
  readonly migration = new MigrationModel(this.model, this.users, this.safeguards);
  readonly standby = new StandbyModel(this.migration);
  /** The revisions that were written while guest had no permission. */
  readonly hiddenFromGuest = new Set<Revision>();
  /** The changes of all revisions in order, for the watch checker. A restore skips revisions. */
  readonly log: RevisionChanges[] = [];
  /** The entries that any member knows to be committed, by index. Index 0 is not used. */
  readonly committed: (Entry | undefined)[] = [undefined];
  /** The results of all applied entries, by index. Undefined for the founders' configuration. */
  readonly steps: (Step | undefined)[] = [undefined];
  /** The log time after each entry, on the first member that applied it. */
  readonly #timesMs = new Map<LogIndex, number>();
  /** The index of the entry that wrote each revision. */
  readonly #indexOfRevision = new Map<Revision, LogIndex>([
    [0, 0],
    [1, 0],
  ]);
  readonly #raised = new Set<AlarmType>();
  #compared = 0;
  /** The entry with which a migration has reset the store, or 0. */
  resetIndex: LogIndex = 0;

  get appliedIndex(): LogIndex {
    return this.steps.length - 1;
  }
  get committedIndex(): LogIndex {
    return this.committed.length - 1;
  }
  get revision(): Revision {
    return this.model.revision;
  }
  get compactedRevision(): Revision {
    return Math.max(this.model.compacted, this.standby.partialUntil);
  }
  /** Returns the index of the entry that wrote a revision. */
  indexOf(revision: Revision): LogIndex {
    return this.#indexOfRevision.get(revision) ?? Number.POSITIVE_INFINITY;
  }

  recordBefore(key: string, revision: Revision): Uint8Array | undefined {
    const version = this.model.before(key, revision);
    return version === undefined || version.version === 0
      ? undefined
      : Buffer.from(modelRecord(version), "latin1");
  }

  /** R5: called when a member reports an entry as committed. */
  commit(entry: Entry, by: string): void {
    const known = this.committed[entry.index];
    if (known === undefined) {
      claim(
        entry.index === this.committed.length,
        () => `R5: ${by} commits ${entry.index}, but ${this.committed.length} was never committed`,
      );
      this.committed.push(entry);
      return;
    }
    claim(
      known.term === entry.term && known.kind === entry.kind && sameBytes(known.data, entry.data),
      () =>
        `R5: ${by} commits another entry at ${entry.index}: term ${entry.term} where term ${known.term} was`,
    );
  }

  /** Called when a member applied a command. Returns its step if this member was the first. */
  applied(
    index: LogIndex,
    term: Term,
    command: Command | undefined,
    result: ObservedResult,
    changes: RevisionChanges | undefined,
    atMs: number,
    by: string,
  ): Step | undefined {
    const entry = this.committed[index];
    claim(entry !== undefined, () => `R5: ${by} applied ${index}, which nobody committed`);
    claim(entry.term === term, () => `R5: ${by} applied ${index} with another term`);
    const first = this.steps[index];
    if (index < this.steps.length) {
      if (first !== undefined) this.#compare(first, result, changes, by);
      return undefined;
    }
    claim(
      index === this.steps.length,
      () => `${by} applied ${index}, but ${this.steps.length} was never applied`,
    );
    const before = this.model.versions.length;
    const outcome = (command && this.restores.apply(index, command)) ?? this.#outcome(term, command);
    if (this.model.versions.length < before) this.#wasReset(index);
    const written = this.model.versions.slice(before);
    // A migration publishes no changes. Watchers read its revisions from the stored history.
    if (command?.operation.case === "moveIn") this.#imported(index, written.splice(0));
    const difference = differenceOf(outcome, result);
    claim(
      difference === undefined,
      () => `P2: ${by} applied ${index} (${command?.operation.case}): ${difference}`,
    );
    this.#checkChanges(written, changes, by, index);
    const { kind, revision } = result;
    const said = { kind, revision };
    const step = { index, term, command, outcome, atMs, result: said, written, appliedBy: 1 };
    this.steps.push(step);
    if (!this.#indexOfRevision.has(revision)) this.#indexOfRevision.set(revision, index);
    if (command?.operation.case === "record" && result.kind === "record") {
      if (!this.migration.recordChanged(command.operation.value, result.version))
        this.restores.recordChanged(command.operation.value, result.version);
      this.quotas.recordChanged(command.operation.value);
    }
    if (changes !== undefined) {
      this.log.push(changes);
      if (!this.users.guestMayWrite) this.hiddenFromGuest.add(revision);
    }
    return step;
  }

  #wasReset(index: LogIndex): void {
    this.resetIndex = index;
    this.log.length = 0;
    this.hiddenFromGuest.clear();
    for (const revision of this.#indexOfRevision.keys())
      if (revision > 1) this.#indexOfRevision.delete(revision);
  }

  #imported(index: LogIndex, versions: readonly ModelVersion[]): void {
    for (const [revision, ofRevision] of Map.groupBy(versions, ({ main }) => main)) {
      const changes = ofRevision.map((version) => ({
        type: version.version === 0 ? ("delete" as const) : ("put" as const),
        key: version.key,
        revision,
        sub: version.sub,
        created: version.version === 1,
        record: Buffer.from(modelRecord(version), "latin1"),
      }));
      // No watcher may receive the rows of a partial copy.
      if (!this.standby.isInGap(revision)) this.log.push({ revision, changes });
      this.#indexOfRevision.set(revision, index);
    }
  }

  /** P2: log time is part of the state, so it must be the same on all members, whatever release they run. */
  timeAt(index: LogIndex, timeMs: number, by: string): void {
    const first = this.#timesMs.get(index) ?? timeMs;
    this.#timesMs.set(index, first);
    claim(
      first === timeMs,
      () => `members differ at ${index}: ${by} has log time ${timeMs} instead of ${first}`,
    );
  }

  configurationApplied(index: LogIndex, change: ConfigurationChange, by: string): boolean {
    claim(
      this.committed[index] !== undefined,
      () => `R5: ${by} applied change ${index}, which nobody committed`,
    );
    if (index < this.steps.length) return false;
    claim(index === this.steps.length, () => `${by} applied ${change.type} ${index} too early`);
    this.steps.push(undefined);
    return true;
  }

  #outcome(term: Term, command: Command | undefined): Outcome {
    const { model } = this;
    if (command === undefined) return { kind: "other", revision: model.revision };
    const migrated = this.standby.apply(command);
    if (migrated !== undefined) return migrated;
    const { operation } = command;
    if (operation.case === "alarm" && this.users.refusalOf(command) === undefined) {
      const { action, alarm } = operation.value;
      if (action === 1) this.#raised.add(alarm);
      if (action === 2) this.#raised.delete(alarm);
    }
    if (this.#raised.has(AlarmType.NOSPACE)) {
      const grows =
        operation.case === "put" ||
        operation.case === "putWithRollback" ||
        operation.case === "leaseGrant" ||
        (operation.case === "txn" && puts(operation.value));
      if (grows) return { kind: "refused", name: "noSpace", revision: model.revision };
    }
    const forbidden =
      this.users.refusalOf(command) ??
      (operation.case === "auth" ? this.users.change(operation.value, command.version) : undefined) ??
      (operation.case === "setup" ? this.users.setUp(operation.value) : undefined);
    if (forbidden !== undefined) return { kind: "refused", name: forbidden, revision: model.revision };
    if (operation.case === "restore")
      return { kind: "refused", name: "recordChanged", revision: model.revision };
    // The entry of the quorum guard.
    if (operation.case === "updateMember" && operation.value.memberId === 0n)
      return { kind: "refused", name: "memberNotFound", revision: model.revision };
    if (operation.case === "leaseRevoke") {
      const { id, expiredInTerm, ifUnused } = operation.value;
      if (ifUnused && model.leased(id).length > 0) return { kind: "ignored", revision: model.revision };
      const isOutdated = (command.measuredAtRevision ?? Infinity) < model.compacted;
      if (isOutdated || (expiredInTerm !== 0n && expiredInTerm !== BigInt(term)))
        return { kind: "ignored", revision: model.revision };
    }
    return this.safeguards.apply(command);
  }

  /** P13: the changes for watchers must be the same as in the model. */
  #checkChanges(
    written: readonly ModelVersion[],
    changes: RevisionChanges | undefined,
    by: string,
    index: LogIndex,
  ): void {
    const where = (): string => `${by} at ${index}`;
    if (written.length === 0) {
      claim(changes === undefined, () => `P5: ${where()}: a revision without a change`);
      return;
    }
    claim(changes !== undefined, () => `P5: ${where()}: changes without a revision`);
    claim(changes.revision === this.model.revision, () => `P5: ${where()}: revision ${changes.revision}`);
    claim(
      changes.changes.length === written.length,
      () => `P4: ${where()}: ${changes.changes.length} changes`,
    );
    written.forEach((version, position) => {
      const change = changes.changes[position]!;
      const same =
        change.key === version.key &&
        change.revision === version.main &&
        change.sub === version.sub &&
        change.type === (version.version === 0 ? "delete" : "put") &&
        change.created === (version.version === 1) &&
        latin1(change.record) === modelRecord(version);
      claim(same, () => `P13: ${where()}: change of ${JSON.stringify(version.key)} differs from the model's`);
    });
  }

  /**
   * Compares the results of each member. The complete result is only compared for every eighth
   * entry, because that takes longer.
   */
  #compare(step: Step, result: ObservedResult, changes: RevisionChanges | undefined, by: string): void {
    step.appliedBy++;
    const thorough = (this.#compared++ & 7) === 0;
    const same = result.kind === step.result.kind && result.revision === step.result.revision;
    claim(same, () => `members differ at ${step.index}: ${by} says ${result.kind} at ${result.revision}`);
    claim(
      (changes?.changes.length ?? 0) === step.written.length,
      () => `members differ at ${step.index}: ${by} wrote ${changes?.changes.length ?? 0} changes`,
    );
    if (!thorough) return;
    const difference = differenceOf(step.outcome, result);
    claim(difference === undefined, () => `members differ at ${step.index}: ${by}: ${difference}`);
    step.written.forEach((version, position) => {
      const change = changes!.changes[position]!;
      const equal = change.revision === version.main && latin1(change.record) === modelRecord(version);
      claim(equal, () => `members differ at ${step.index}: ${by}, key ${JSON.stringify(version.key)}`);
    });
  }
}

function puts({ success, failure }: TxnRequest): boolean {
  return [...success, ...failure].some(
    ({ request }) => request.case === "requestPut" || (request.case === "requestTxn" && puts(request.value)),
  );
}

export function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a === b || (a.length === b.length && Buffer.compare(a, b) === 0);
}
