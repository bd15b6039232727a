/**
 * Stores the schedule from the command-line flags in the cluster, by the rules of `flag-rules.ts`. Until then the flags
 * are _pending_, and this member writes only to the destinations that they name. The same flag values are applied only
 * once, so that a restart does not undo edits made through REST or the console.
 */
import { failed } from "../../base/domain/condition";
import { isRefusal, messageOf } from "../../base/errors";
import { checkSchedule } from "../../config/backups/schedule";
import type { ServerOptions } from "../../config/server-options";
import type { MemberWith } from "../../member/member";
import { type StoredSchedule, storedSchedule } from "../../state/backup-records";
import { flagChoiceProblem, lacksChoice } from "./encryption-choice";
import { effectOf, objectionText, objectorsOf } from "./flag-rules";
import { FlagUse } from "./flag-use";
import { HandOver } from "./hand-over";
import type { SchedulerParts } from "./scheduler";
import { askVoters } from "./voter-flags";

export type FlagParts = Pick<SchedulerParts, "member" | "log"> & {
  readonly member: MemberWith<"conditions" | "leaderTransfer">;
};

/** The first rounds are quick, because members that start together wait for each other. */
const firstRoundMs = 100;
const roundMsMax = 2_000;
const offFlags = JSON.stringify("off");

export class ScheduleFlags {
  /** The voters that the pending flags are waiting for. */
  objectors: readonly string[] = [];
  readonly #handOver: HandOver;
  /** Undefined unless the flags name a schedule. No edit overrides a pending `off`. */
  readonly #use: FlagUse | undefined;
  /** Until it has caught up, the member may see earlier states of the record. */
  #hasCaughtUp = false;
  #wasApplied = false;
  /** Whether the schedule is not stored, because its backups would be unencrypted. */
  #awaitsRecipients = false;

  constructor(
    private readonly parts: FlagParts,
    private readonly wanted: ServerOptions["backupSchedule"],
    /** Fails if the stored schedule has changed since the call began. */
    private readonly store: (change: Partial<StoredSchedule>) => Promise<void>,
    /** Whether a new schedule must wait for recipients, because the data directory is encrypted. */
    private readonly needsChoice = false,
  ) {
    this.#handOver = new HandOver(parts.member, parts.log);
    if (typeof wanted === "object")
      this.#use = new FlagUse(parts.member, "schedule", () => this.#text!, store);
  }

  /**
   * The flags in the form in which they are stored and compared. Undefined if there are none. Flags without a log interval
   * equal recorded ones with any interval.
   */
  get #text(): string | undefined {
    const { wanted } = this;
    if (typeof wanted !== "object" || wanted.logInterval !== undefined) return JSON.stringify(wanted);
    const { flags, otherFlags = [] } = this.#stored ?? {};
    const recorded = flags === undefined || flags === offFlags ? otherFlags : [flags, ...otherFlags];
    const isSame = (text: string) => Bun.deepEquals({ ...JSON.parse(text), logInterval: undefined }, wanted);
    return recorded.find(isSame) ?? JSON.stringify(this.#schedule);
  }

  /** The flags reported to other voters. Withheld until an override is recorded, so that nobody applies them meanwhile. */
  get vote(): string | undefined {
    return this.#use?.isOverridden === true ? undefined : this.#text;
  }

  /** Why this member must not write to a destination, or delete from it. Undefined if it may. */
  suspensionOf(destination: string): string | undefined {
    const { wanted } = this;
    if (wanted === undefined || !this.#isPending) return undefined;
    if (wanted === "off") return "the leader was started with --backup-schedule off";
    return wanted.to.includes(destination) ? undefined : "the leader's --backup-to omits this destination";
  }

  get isSuspended(): boolean {
    return this.#stored?.schedule?.to.some((to) => this.suspensionOf(to) !== undefined) === true;
  }

  /** Resolves once the flags are applied, or known to be pending. The work then continues in the background. */
  start(): Promise<void> {
    return new Promise((resolve) => void this.#run(resolve).then(resolve));
  }

  get #stored(): StoredSchedule | undefined {
    return storedSchedule(this.parts.member.state.namedRecords);
  }

  /** `off` becomes pending again when the flags of another member set a schedule. */
  get #isPending(): boolean {
    return !this.#wasApplied || (this.wanted === "off" && this.#stored?.flags !== offFlags);
  }

  async #run(onChecked: () => void): Promise<void> {
    const { member, log } = this.parts;
    if (this.wanted === undefined) return;
    // Another member may apply the same flags, and an operator may edit the schedule before the next round.
    member.state.onRecordChange(() => queueMicrotask(() => this.#noteRemoval()));
    const text = `No backups are taken: ${flagChoiceProblem}.`;
    const refusal = failed("backup-flags", text, "Restart this member with --backup-recipient.");
    member.conditions.add(() => (this.#awaitsRecipients ? refusal : undefined));
    let hasWarned = false;
    for (let pauseMs = firstRoundMs; !member.stopping; pauseMs = Math.min(2 * pauseMs, roundMsMax)) {
      try {
        if (!this.#hasCaughtUp) await member.linearizable();
        this.#hasCaughtUp = true;
        await this.#round();
        onChecked();
        if (this.wanted !== "off" && !this.#isPending) return;
      } catch (error) {
        if (!hasWarned && !isRefusal(error, "recordChanged", "stopped")) {
          hasWarned = true;
          log.warn("cannot set the backup schedule from flags; retrying", { error: messageOf(error) });
        }
      }
      await member.pause(pauseMs);
    }
  }

  #noteRemoval(): void {
    const { flags, schedule } = this.#stored ?? {};
    if (this.#hasCaughtUp && this.wanted === "off" && flags === offFlags && schedule === undefined)
      this.#wasApplied = true;
  }

  async #round(): Promise<void> {
    if (this.#checkRecipients()) return;
    if (this.#needsStoring()) {
      const voters = await askVoters(this.parts.member);
      if (this.#needsStoring()) {
        const effect = isTurnedOff(this.#stored)
          ? "replaces"
          : effectOf(this.#stored?.schedule, this.#schedule);
        this.#waitFor(objectorsOf(effect, "schedule", this.#text, voters));
        if (this.objectors.length > 0) return this.#handOver.check(this.isSuspended, voters);
        await this.#apply();
      }
    }
    if (this.#use !== undefined) await this.#recordUse(this.#use);
    this.objectors = [];
    if (!this.#wasApplied) this.#warnIfOverridden();
    this.#wasApplied = true;
  }

  /** Returns true if the flags must wait for recipients, which a setup file or another member may still store. */
  #checkRecipients(): boolean {
    const { member, log } = this.parts;
    const isNew = this.needsChoice && this.#use !== undefined && this.#needsStoring();
    const waits = isNew && lacksChoice(member.state.namedRecords);
    if (waits && !this.#awaitsRecipients)
      log.warn(`--backup-schedule is not applied yet: ${flagChoiceProblem}`, {});
    if (waits) this.#use.noteWaiting();
    return (this.#awaitsRecipients = waits);
  }

  async #recordUse(use: FlagUse): Promise<void> {
    const isNew = !use.isUsed;
    await use.record();
    if (isNew) this.parts.log.info("backup schedule set from flags", { schedule: this.wanted });
  }

  get #schedule(): StoredSchedule["schedule"] {
    return typeof this.wanted === "object" ? checkSchedule(this.wanted, this.#stored?.schedule) : undefined;
  }

  #needsStoring(): boolean {
    if (!this.#isPending) return false;
    const stored = this.#stored;
    if (this.#use !== undefined)
      return !this.#use.isUsed && !Bun.deepEquals(stored?.schedule, this.#schedule);
    return stored?.flags !== offFlags;
  }

  #waitFor(objectors: readonly string[]): void {
    if (objectors.length > 0 && this.objectors.length === 0 && this.#stored?.schedule !== undefined)
      this.parts.log.warn("the backup flags take effect when all voting members have them", {
        reason: objectionText(objectors),
      });
    this.objectors = objectors;
    this.#use?.noteWaiting();
  }

  async #apply(): Promise<void> {
    const schedule = this.#schedule;
    await this.store({ schedule, flags: this.#text, otherFlags: undefined });
    this.parts.log.info("backup schedule set from flags", { schedule: schedule ?? "off" });
  }

  #warnIfOverridden(): void {
    const schedule = this.#stored?.schedule;
    if (Bun.deepEquals(schedule, this.#schedule)) return;
    this.parts.log.warn("ignoring the backup flags: the schedule was changed after the flags were applied", {
      schedule: schedule ?? "off",
    });
  }
}

/** Whether backups were turned off by flags, or after flags had set them. One member's older or newer flags must not undo that. */
function isTurnedOff(stored: StoredSchedule | undefined): boolean {
  return (stored?.flags ?? stored?.otherFlags) !== undefined && stored?.schedule === undefined;
}
