/** Plans one attempt to bring a member's file or flags into effect. */
import { agreedSetupLevel } from "../../../base/feature-level";
import { BadSetup } from "../field";
import type { Plan } from "../section";
import { AgreedRecord } from "./agreed";
import { planListed } from "./leftovers";
import { planFile } from "./plan-file";
import { isAppliedByEarlierRelease, isRestored, planCompared, previousOf } from "./previous";
import { planUntrackedRecipients } from "./recipients";
import type { Source } from "./sources";
import type { Votes } from "./votes";

/** Create a round before counting the votes, so that its plan is rejected if another file takes effect meanwhile. */
export class Round {
  readonly #record: AgreedRecord;
  readonly #isInherited: boolean;
  readonly #isRestored: boolean;

  constructor(
    private readonly source: Source,
    private readonly votes: Votes,
    private readonly plan: Plan,
  ) {
    const { state } = plan.member;
    this.#record = new AgreedRecord(state.namedRecords, source.name);
    this.#isInherited = isAppliedByEarlierRelease(source, state);
    this.#isRestored = isRestored(source, state);
  }

  /** Whether the file would replace another file while members on release 0.8.0 may still apply their own. */
  get waitsForUpgrade(): boolean {
    const replacesFile = this.source.name === "file" && (this.#isInherited || !this.#isRestored);
    return replacesFile && this.plan.member.state.featureLevel < agreedSetupLevel;
  }

  /** If the file is already in effect, updates its records and returns its hash. */
  async planIfInEffect(): Promise<string | undefined> {
    const { source, plan } = this;
    const hash = this.#record.value?.hash;
    // After a recovery, the file sets the backup settings again. Unchanged flags do not, because they may be obsolete.
    const mustApply = this.#isInherited || (source.name === "file" && this.#isRestored);
    if (hash === undefined || mustApply || !(await this.votes.isOwn(hash))) return undefined;
    await this.#record.planCurrentHashes(source.file.users, plan);
    this.#planOtherRecords();
    return hash;
  }

  /** Plans applying the file, and returns its hash. @throws {BadSetup} */
  async planApplying(): Promise<string> {
    const { source, plan } = this;
    const { state } = plan.member;
    const hash = await this.votes.ownHash();
    await planFile(source.file, previousOf(source, this.#record.value, state), plan);
    if (this.#isInherited) planUntrackedRecipients(source.file.recipients, plan);
    await this.#record.planNext(source.file, hash, plan);
    // Checked here, because every retry would otherwise append an entry that the state machine refuses.
    if (state.namedRecords.refusalOfAll(plan.command.records) === "tooManyRecords")
      throw new BadSetup("the cluster would have too many quotas or protected prefixes");
    this.#planOtherRecords();
    return hash;
  }

  #planOtherRecords(): void {
    if (this.source.name === "file") planListed(this.source.file, this.plan);
    planCompared(this.source, this.plan);
  }
}
