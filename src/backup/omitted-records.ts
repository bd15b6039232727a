/**
 * Replays deletions of records that the backup omits, such as session keys. Below `exactReplayLevel`, a deletion advanced the
 * version counter of all records only if its record existed, and later conditional changes depend on that counter.
 * Members proposed to delete only records that they had, so the first deletion of an unknown record has succeeded,
 * unless it repeats one from just before the backup. The versions that later changes expect reveal such a repeat.
 */
import { exactReplayLevel } from "../base/feature-level";
import type { Command, RecordChange } from "../proto/gen/keelson/command_pb";
import type { StateMachine } from "../state/state-machine";
import { UnusableBackup } from "./import-backup";
import type { Backup } from "./manifest";

/** A member repeats a deletion only until it has applied the first one. This allows for its lag and its clock. */
const repeatWindowMs = 15 * 60_000;

/** The replay has counted a deletion that the cluster did not. It must start again with one more `repeats`. */
export class RepeatedDeletion extends Error {}

export class OmittedRecords {
  /** The records that the log has written or deleted. The replayed state knows whether these exist. */
  readonly #known = new Set<string>();
  /** The version counter before each counted deletion that may be a repeat. */
  #doubts: number[] = [];
  /** The versions that records had while there were doubts. A change that expects one of them may have lost a race. */
  readonly #pastVersions = new Set<string>();

  constructor(
    private readonly state: Pick<StateMachine, "namedRecords" | "refusalOf" | "revision">,
    private readonly backup: Pick<Backup, "name" | "takenAtMs">,
    /** How many of the first deletions are known to be repeats. */
    private repeats: number,
  ) {}

  /** Call this with each comparison that depends on the version counter. @throws {RepeatedDeletion} */
  compared(isEqual: boolean): void {
    if (!isEqual && this.#doubts.length > 0) throw new RepeatedDeletion();
    this.#doubts = [];
  }

  /** Returns the command to apply in place of `command`. Call this for each entry, in order. */
  replayed(command: Command | undefined): Command | undefined {
    if (command?.operation.case === "setup")
      for (const change of command.operation.value.records) this.#compareVersion(change);
    if (command?.operation.case !== "record") return command;
    const change = command.operation.value;
    this.#compareVersion(change);
    if (!this.state.namedRecords.isOmitted(change.kind)) return command;
    if (this.state.refusalOf(command, command.operation) !== undefined) return command;
    const id = `${change.kind} ${change.name}`;
    const isKnown = this.#known.has(id);
    this.#known.add(id);
    if (!isDeletion(change)) return command;
    const { value: _, ...deletion } = change;
    const isInferred = !isKnown && command.version < exactReplayLevel && this.repeats-- <= 0;
    if (isInferred && command.proposedAtMs < this.backup.takenAtMs + repeatWindowMs)
      this.#doubts.push(this.state.namedRecords.version);
    const version = isInferred ? exactReplayLevel : command.version;
    return { ...command, version, operation: { case: "record", value: deletion } };
  }

  #compareVersion({ kind, name, ifVersion = 0n }: RecordChange): void {
    if (this.#doubts.length === 0) return;
    const version = this.state.namedRecords.versionById(kind, name);
    const excess = version - Number(ifVersion);
    this.#pastVersions.add(`${kind} ${name} ${version}`);
    if (ifVersion <= this.#doubts[0]! || excess < 0) return;
    if (excess === 0) {
      if (version > this.#doubts.at(-1)!) this.compared(true);
    } else if (!this.#pastVersions.has(`${kind} ${name} ${ifVersion}`)) this.compared(false);
    else if (excess <= this.#doubts.length) {
      // The change has either lost a race, or succeeded after a repeat. The log of an earlier backup shows which.
      throw new UnusableBackup(
        `the log after backup ${this.backup.name} is ambiguous from revision ${this.state.revision} on, because ` +
          "an earlier release did not record the result of a deletion (earlier points can still be restored)",
      );
    }
  }
}

/** The archive gives every change of a session key an empty value. Only deletions expect a version. */
function isDeletion({ value, ifVersion = 0n }: RecordChange): boolean {
  return value === undefined || (value === "" && ifVersion > 0n);
}
