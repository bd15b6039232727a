/** Only the leader takes backups, so a leader whose flags suspend them transfers leadership to a member that can. */
import type { Logger } from "../../base/log";
import type { MemberWith } from "../../member/member";
import type { Voter } from "./voter-flags";

/** When all members start with the same new flags, these are stored sooner than this, and no transfer is needed. */
const delayMs = 3_000;
/** Writes wait during a transfer, and a successor with a bad disk hands leadership back. */
const repeatMs = 30_000;

export class HandOver {
  #dueAtMs: number | undefined;
  #notBeforeMs = -Infinity;

  constructor(
    private readonly member: MemberWith<"cluster" | "leaderTransfer">,
    private readonly log: Pick<Logger, "warn">,
  ) {}

  /** Must be called at regular intervals, with the voters' latest responses. */
  async check(isSuspended: boolean, voters: readonly Voter[]): Promise<void> {
    const { member } = this;
    const nowMs = member.monotonicMs();
    this.#dueAtMs = isSuspended && member.view.isLeader ? (this.#dueAtMs ?? nowMs + delayMs) : undefined;
    if (this.#dueAtMs === undefined || nowMs < Math.max(this.#dueAtMs, this.#notBeforeMs)) return;
    // Earlier releases do not report their flags, and run any stored schedule.
    const able = voters.filter(
      ({ id, flags }) => member.newestLevelOf(id) !== undefined && flags?.isSuspended !== true,
    );
    if (able.length === 0) return;
    this.#notBeforeMs = nowMs + repeatMs;
    this.log.warn("transferring leadership, because the flags of this member suspend its backups", {});
    await member.leaderTransfer.stepDown((id) => able.some((voter) => voter.id === id));
  }
}
