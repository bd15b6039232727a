/**
 * The leader enforces two kinds of deadlines here. It undoes a put with automatic rollback if nobody confirms the put
 * in time. It also deletes expired moments (named revisions). The deadlines are replicated, so they survive a change of
 * leader.
 */
import { create } from "@bufbuild/protobuf";
import { type Command, EndRollbackSchema, RecordChangeSchema } from "../proto/gen/keelson/command_pb";
import { momentKind } from "../state/moments";
import type { StateMachine } from "../state/state-machine";

export class Deadlines {
  readonly #state: StateMachine;
  readonly #propose: (operation: Command["operation"]) => Promise<void>;
  #proposing = false;

  /** `propose` never rejects. */
  constructor(state: StateMachine, propose: (operation: Command["operation"]) => Promise<void>) {
    this.#state = state;
    this.#propose = propose;
  }

  /**
   * Proposes the rollbacks and deletions that are due. The leader calls this every second. Proposing the same operation
   * twice is harmless.
   */
  check(logTimeMs: number): void {
    if (this.#proposing || this.#state.records.version === 0) return;
    const due = [...this.#due(logTimeMs)];
    if (due.length === 0) return;
    this.#proposing = true;
    void Promise.all(due.map((operation) => this.#propose(operation))).then(() => (this.#proposing = false));
  }

  *#due(nowMs: number): Generator<Command["operation"], void> {
    const { rollbacks, moments, records } = this.#state;
    for (const rollback of rollbacks.list()) {
      if (rollback.untilMs > nowMs && rollbacks.applies(rollback)) continue;
      yield {
        case: "endRollback",
        value: create(EndRollbackSchema, { revision: BigInt(rollback.revision), byMember: true }),
      };
    }
    for (const { name, untilMs } of moments.list()) {
      if (untilMs > nowMs) continue;
      const ifVersion = BigInt(records.get(momentKind, name)!.version);
      yield {
        case: "record",
        value: create(RecordChangeSchema, { kind: momentKind, name, ifVersion, byMember: true }),
      };
    }
  }
}
