/** Stores the recipients from `--backup-recipient` in the cluster, so that every leader encrypts to the same keys. */
import { isRefusal, messageOf } from "../../base/errors";
import { encryptedBackupsLevel } from "../../base/feature-level";
import { type StoredSchedule, storedRecipients } from "../../state/backup-records";
import { type Effect, effectOf, objectionText, objectorsOf } from "./flag-rules";
import { FlagUse } from "./flag-use";
import type { SchedulerParts } from "./scheduler";
import { askVoters } from "./voter-flags";

const retryMs = 200;
const objectionRetryMs = 2_000;
/**
 * The number of attempts before a warning is logged. A new cluster reaches its feature level sooner than that, and
 * members that start together have responded.
 */
const quietAttempts = 25;

export const olderMemberProblem =
  "encrypted backups require release 0.3.0 on all members; finish the upgrade first";

const notStoredProblem =
  "the recipients are not stored in the cluster yet; check that it has a quorum and accepts writes";

export class RecipientFlags {
  /** Resolves when the recipients are stored, or have to wait for an upgrade or for other members. */
  readonly settled: Promise<void>;
  /** The flags in the form in which they are stored and compared. Undefined if there are none. */
  readonly text: string | undefined;
  /** The voters that the flags are waiting for. The stored recipients remain in use meanwhile. */
  objectors: readonly string[] = [];
  readonly #use: FlagUse | undefined;
  #isPending: boolean;
  /** Set when the feature level has stayed too low although the cluster has a quorum. */
  #hasWaited = false;

  constructor(
    private readonly parts: Pick<SchedulerParts, "member" | "log">,
    wanted: readonly string[] | undefined,
    /** Fails if the stored schedule has changed since the call began. */
    private readonly store: (change: Partial<StoredSchedule>) => Promise<void>,
  ) {
    this.text = wanted?.join();
    this.#use = wanted && new FlagUse(parts.member, "recipients", () => wanted.join(), store);
    this.#isPending = wanted !== undefined && wanted.length > 0;
    this.settled = new Promise((settle) => {
      if (wanted === undefined) settle();
      else void this.#apply(wanted, settle).then(settle);
    });
  }

  /** The flags reported to other voters. Withheld until an override is recorded, so that nobody applies them meanwhile. */
  get vote(): string | undefined {
    return this.#use?.isOverridden === true ? undefined : this.text;
  }

  /**
   * The reason why this member must not upload anything, if any: its flags require encryption, but the recipients are
   * not stored in the cluster yet.
   */
  get uploadProblem(): string | undefined {
    if (!this.#isPending) return undefined;
    const isWaiting = this.objectors.length > 0;
    if (isWaiting && storedRecipients(this.parts.member.state.namedRecords).length > 0) return undefined;
    return `--backup-recipient: ${this.#needsUpgrade ? olderMemberProblem : notStoredProblem}`;
  }

  /** A new cluster also starts at a low feature level, so the level alone does not show that a member is older. */
  get #needsUpgrade(): boolean {
    const { member } = this.parts;
    return member.state.featureLevel < encryptedBackupsLevel && this.#hasWaited;
  }

  /**
   * Stores the recipients by the rules of `flag-rules.ts`. As with the schedule's flags, the same flag values are applied
   * only once, so a restart does not undo later changes. Retries until it succeeds, and never rejects.
   */
  async #apply(recipients: readonly string[], stopWaiting: () => void): Promise<void> {
    const { member, log } = this.parts;
    let quietUntilMs: number | undefined;
    let hasObjected = false;
    for (let attempts = 0, warned = false; !member.stopping; await member.pause(retryMs)) {
      try {
        if (attempts < quietAttempts || member.state.featureLevel >= encryptedBackupsLevel)
          await member.linearizable();
        if (member.state.featureLevel < encryptedBackupsLevel) {
          // "none" delays nothing, but must still be recorded as the operator's choice.
          if (recipients.length === 0) stopWaiting();
          if (++attempts !== quietAttempts || recipients.length === 0) continue;
          this.#hasWaited = true;
          log.warn(`${this.uploadProblem}. Until then, this member uploads no backups`, {});
          stopWaiting();
          continue;
        }
        this.objectors = await this.#findObjectors(recipients);
        if (this.objectors.length > 0) {
          this.#use!.noteWaiting();
          if (member.monotonicMs() < (quietUntilMs ??= member.monotonicMs() + quietAttempts * retryMs))
            continue;
          if (!hasObjected)
            log.warn("--backup-recipient takes effect when all voting members have the same value", {
              reason: objectionText(this.objectors),
            });
          hasObjected = true;
          stopWaiting();
          await member.pause(objectionRetryMs);
          continue;
        }
        await this.#storeOnce(recipients);
        this.#isPending = false;
        return;
      } catch (error) {
        if (warned || isRefusal(error, "recordChanged", "stopped")) continue;
        warned = true;
        log.warn("cannot set the backup recipients from flags; retrying", { error: messageOf(error) });
      }
    }
  }

  #effectOf(recipients: readonly string[]): Effect {
    const before = storedRecipients(this.parts.member.state.namedRecords);
    if (this.#use!.isUsed || before.join() === this.text) return "none";
    return effectOf(before[0] && before, recipients[0] && recipients);
  }

  async #findObjectors(recipients: readonly string[]): Promise<string[]> {
    if (this.#effectOf(recipients) !== "replaces") return [];
    const voters = await askVoters(this.parts.member);
    return objectorsOf(this.#effectOf(recipients), "recipients", this.text, voters);
  }

  async #storeOnce(recipients: readonly string[]): Promise<void> {
    const { member, log } = this.parts;
    const before = storedRecipients(member.state.namedRecords);
    const isNew = !this.#use!.isUsed;
    if (this.#effectOf(recipients) === "none") await this.#use!.record();
    else await this.store({ recipients, recipientFlags: this.text, otherRecipientFlags: undefined });
    if (isNew) {
      const level = before.some((one) => !recipients.includes(one)) ? "warn" : "info";
      log[level]("backup recipients set from flags for all members", { recipients, before });
    } else if (before.join() !== this.text) {
      log.warn("ignoring --backup-recipient: the recipients were changed after the flag was applied", {
        recipients: before,
      });
    }
  }
}
