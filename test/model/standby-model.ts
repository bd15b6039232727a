/** An obvious model of a standby cluster, in front of the model of the migration that imports its keys. */
import type { RefusalName } from "../../src/base/errors";
import type { Command, StandbyChange, StandbyChange_Findings } from "../../src/proto/gen/keelson/command_pb";
import type { StandbyRequest } from "../../src/proto/gen/keelson/move_pb";
import { endedLeaseTtlSeconds } from "../../src/state/migration";
import type { Findings } from "../../src/state/standby/record";
import type { ModelResult } from "./kv-model";
import type { MigrationModel } from "./migration-model";

export class StandbyModel {
  hasBegun = false;
  isConfirmed = false;
  /** The run of `keelson migrate` that has paused the leader's engine. */
  takeover: string | undefined;
  findings: Findings = {};
  /** The revisions at which the store was a partial copy. */
  readonly partialRevisions = new Set<number>();
  /** A partial copy tells watchers that it is compacted up to the end of its gap. This is the highest such end. */
  partialUntil = -1;
  #takeovers = 0;

  constructor(private readonly migration: MigrationModel) {}

  get isActive(): boolean {
    return this.hasBegun && this.migration.isRunning;
  }

  get isPromoted(): boolean {
    return this.hasBegun && !this.migration.isRunning;
  }

  get lacksCopy(): boolean {
    return this.isActive && (!this.isConfirmed || this.isInGap(this.migration.keys.revision));
  }

  isInGap(revision: number): boolean {
    const { gap } = this.findings;
    return gap !== undefined && revision > gap.fromRevision && revision < gap.untilRevision;
  }

  /** Returns undefined if neither a standby nor a migration has a say in the result of this command. */
  apply(command: Command): ModelResult | undefined {
    const result = this.#apply(command);
    const { revision } = this.migration.keys;
    if (this.isActive && this.isInGap(revision)) {
      this.partialRevisions.add(revision);
      this.partialUntil = Math.max(this.partialUntil, this.findings.gap!.untilRevision);
    }
    return result;
  }

  #apply(command: Command): ModelResult | undefined {
    const { migration } = this;
    const { operation, byMember, version } = command;
    if (operation.case === "standby")
      return this.#result(migration.users.refusalOf(command) ?? this.#change(operation.value, version));
    if (!this.isActive) return migration.apply(command);
    if (operation.case === "compaction") return undefined;
    if (operation.case === "moveIn" && byMember !== (this.takeover === undefined))
      return this.#result("moveOutOfStep");
    const result = migration.apply(command);
    return result?.kind === "refused" && result.name === "movingIn" ? this.#result("standby") : result;
  }

  #result(name: RefusalName | void): ModelResult {
    const { revision } = this.migration.keys;
    return name ? { kind: "refused", name, revision } : { kind: "other", revision };
  }

  #change({ change }: StandbyChange, level: number): RefusalName | void {
    if (change.case === "begin") return this.#begin();
    if (!this.isActive) return "moveOutOfStep";
    const { takeover } = this;
    switch (change.case) {
      case "findings":
        return takeover === undefined ? this.#save(change.value, level) : "moveOutOfStep";
      case "confirmedUntilMs":
        if (takeover !== undefined) return "moveOutOfStep";
        this.isConfirmed = true;
        return undefined;
      case "takeOver":
        return this.#takeOver(change.value);
      case "renew":
        return takeover === change.value ? undefined : "moveOutOfStep";
      case "resume":
        if (takeover === change.value) this.takeover = undefined;
        return undefined;
      case "release":
        return takeover === change.value.run ? this.#release(Number(change.value.revision)) : "moveOutOfStep";
      default:
        return "badMove";
    }
  }

  /** The store must be empty. */
  #begin(): void {
    if (this.hasBegun) return;
    this.hasBegun = this.migration.isRunning = true;
    this.migration.placeholderTtlSeconds = endedLeaseTtlSeconds;
  }

  #save({ json, auth }: StandbyChange_Findings, level: number): void {
    const { users } = this.migration;
    const { access } = Object.assign(this.findings, JSON.parse(json) as Findings);
    if (auth === undefined) return;
    users.replace(auth, level);
    if (access?.hasUsers && access.passwords?.version !== access.version)
      users.endLoginsExcept(access.verifiedUsers);
  }

  #takeOver({ run, takeovers }: StandbyRequest): RefusalName | void {
    if (this.takeover === run) return undefined;
    if (takeovers !== this.#takeovers) return "moveOutOfStep";
    if (this.lacksCopy) return "standbyCopying";
    this.takeover = run;
    this.#takeovers++;
    return this.migration.skipStep();
  }

  #release(revision: number): void {
    const { migration } = this;
    migration.skipStep();
    migration.isRunning = false;
    migration.keys.revision = migration.keys.compacted = revision;
  }
}
