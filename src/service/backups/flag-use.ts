/**
 * Tracks whether a member's backup flags are _used_: already applied, or overridden by an operator's edit. Used flags are
 * ignored, so that a restart does not undo the edit. Members have different flags during a rollout, so the cluster stores
 * a list of used values. Once all voters have the same flags, the list is reset to that value.
 */
import { clusterSizeMax } from "../../member/managed/protocol";
import type { MemberWith } from "../../member/member";
import { type StoredSchedule, storedSchedule } from "../../state/backup-records";
import { askVoters } from "./voter-flags";

const fieldsOf = {
  schedule: { latest: "flags", others: "otherFlags" },
  recipients: { latest: "recipientFlags", others: "otherRecipientFlags" },
} as const;

/** The stored schedule or recipients, and the flag values that are recorded as used. */
interface Stored {
  readonly value: unknown;
  readonly latest: string | undefined;
  readonly others: readonly string[];
}

export class FlagUse {
  /** The setting as it was while the flags were waiting for other voters. */
  #whileWaiting: Stored | undefined;

  constructor(
    private readonly member: MemberWith<"cluster" | "state">,
    private readonly setting: keyof typeof fieldsOf,
    private readonly textOf: () => string,
    /** Fails if the stored schedule has changed since the call began. */
    private readonly store: (change: Partial<StoredSchedule>) => Promise<void>,
  ) {}

  get isUsed(): boolean {
    return this.#isRecorded || this.isOverridden;
  }

  /** Whether an operator has edited the setting while the flags were waiting, and that is not recorded yet. */
  get isOverridden(): boolean {
    const [before, now] = [this.#whileWaiting, this.#stored];
    if (before === undefined || this.#isRecorded) return false;
    return before.latest === now.latest && !Bun.deepEquals(before.value, now.value);
  }

  noteWaiting(): void {
    if (!this.isOverridden) this.#whileWaiting = this.#stored;
  }

  /** Records the flags as used, and leaves the setting as it is. */
  async record(): Promise<void> {
    const { member, setting } = this;
    const text = this.textOf();
    if (this.#isOnlyValue) return;
    const isUnanimous = (await askVoters(member)).every(({ flags }) => flags?.[setting] === text);
    const fields = fieldsOf[setting];
    if (isUnanimous) await this.store({ [fields.latest]: text, [fields.others]: undefined });
    else if (!this.#isRecorded)
      await this.store({ [fields.others]: [text, ...this.#stored.others].slice(0, clusterSizeMax) });
  }

  get #isRecorded(): boolean {
    const { latest, others } = this.#stored;
    return [latest, ...others].includes(this.textOf());
  }

  get #isOnlyValue(): boolean {
    const { latest, others } = this.#stored;
    return latest === this.textOf() && others.length === 0;
  }

  get #stored(): Stored {
    const stored = storedSchedule(this.member.state.namedRecords);
    const { latest, others } = fieldsOf[this.setting];
    return { value: stored?.[this.setting], latest: stored?.[latest], others: stored?.[others] ?? [] };
  }
}
