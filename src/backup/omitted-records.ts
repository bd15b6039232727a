/**
 * Replays deletions of records that the backup omits, such as session keys. Below `digestLevel`, a deletion advanced the
 * version counter of all records only if its record existed, and later conditional changes depend on that counter.
 * Members proposed to delete only records that they had, so the first deletion of an unknown record has succeeded.
 */
import { digestLevel } from "../base/feature-level";
import type { Command } from "../proto/gen/keelson/command_pb";
import type { StateMachine } from "../state/state-machine";

export class OmittedRecords {
  /** The records that the log has written or deleted. The replayed state knows whether these exist. */
  readonly #known = new Set<string>();

  constructor(private readonly state: Pick<StateMachine, "namedRecords" | "refusalOf">) {}

  /** Returns the command to apply in place of `command`. Call this for each entry, in order. */
  replayed(command: Command | undefined): Command | undefined {
    if (command?.operation.case !== "record") return command;
    const change = command.operation.value;
    if (!this.state.namedRecords.isOmitted(change.kind)) return command;
    if (this.state.refusalOf(command, command.operation) !== undefined) return command;
    const id = `${change.kind} ${change.name}`;
    const version = this.#known.has(id) ? command.version : Math.max(command.version, digestLevel);
    this.#known.add(id);
    const { value, ...deletion } = change;
    // The archive gives every change of a session key an empty value. Only deletions expect a version.
    const isDeletion = value === undefined || (value === "" && (change.ifVersion ?? 0n) > 0n);
    return isDeletion ? { ...command, version, operation: { case: "record", value: deletion } } : command;
  }
}
