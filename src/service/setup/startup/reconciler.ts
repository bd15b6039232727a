/** Applies a member's file or flags once a majority runs with them, and decides when the member may serve clients. */
import { ownCall } from "../../../api/plain-call";
import type { Condition } from "../../../base/domain/condition";
import { isMajority } from "../../../base/domain/majority";
import { messageOf, refuse } from "../../../base/errors";
import type { Logger } from "../../../base/log";
import type { MemberWith } from "../../../member/member";
import { backupScheduleKind } from "../../../state/backup-records";
import { quotaKind } from "../../../state/quotas/quota-records";
import { protectedKind } from "../../../state/safeguards/protected-prefixes";
import { agreedSetupKind, appliedFilesKind, grantedAccessKind } from "../../../state/setup";
import { askVoters } from "../../backups/voter-flags";
import { changeText } from "../diff";
import { BadSetup } from "../field";
import type { PasswordHashes } from "../password-hashes";
import type { Plan } from "../section";
import type { SetupService } from "../setup-service";
import { AgreedRecord } from "./agreed";
import { Round } from "./round";
import type { Source } from "./sources";
import { editedOnDisk, notReadRecently, Status, unreadable, waitsForUpgrade } from "./status";
import { Votes } from "./votes";

/** The first rounds are quick, because members that start together wait for each other. */
const firstRoundMs = 50;
const roundMsMax = 1_000;
/** How long a starting member waits for a majority. Members that start together vote within this time. */
const voteWaitMs = 3_000;
const pollMs = 20;
/** Only changes of these records trigger a new comparison, which is slow for a large file. */
const comparedKinds = [
  agreedSetupKind,
  appliedFilesKind,
  grantedAccessKind,
  backupScheduleKind,
  protectedKind,
  quotaKind,
];

/** The state of the setup file on disk, compared with the one that was read at startup. */
export interface FileOnDisk {
  readonly isEdited: boolean;
  readonly problem?: string | undefined;
}

export interface ReconcilerParts {
  readonly member: MemberWith<"cluster" | "conditions" | "state">;
  readonly service: SetupService;
  readonly log: Logger;
  /** Whether this process has founded the cluster. */
  readonly isFounder: boolean;
  /** Undefined if the file has not been read recently. */
  readonly onDisk: () => FileOnDisk | undefined;
}

/** Either the recorded hash of the file in effect, or the reason why the file is not in effect. */
type Standing = { readonly agreedHash: string } | { readonly obstacle: Condition };

export class Reconciler {
  readonly #status: Status;
  readonly #passwords: PasswordHashes;
  readonly #votes: Votes;
  #standing: Standing;
  /** The time of the first linearizable read. Before it, the local state may be stale. */
  #caughtUpAtMs: number | undefined;
  #failingSinceMs: number | undefined;
  #isApplying = false;
  #isOtherServing = false;
  #loggedText: string | undefined;
  #shown: { readonly stamp: string; readonly condition: Condition | undefined } | undefined;

  constructor(
    private readonly parts: ReconcilerParts,
    private readonly source: Source,
  ) {
    const { member, service } = parts;
    this.#status = new Status(source.name);
    this.#standing = { obstacle: this.#status.beingCompared };
    this.#passwords = service.newPasswordHashes(this.#call);
    this.#votes = new Votes(member, source, this.#passwords);
    if (source.name === "file") service.leftovers.hasFile = true;
    member.conditions.add(() => (source.name === "file" ? this.#fileCondition() : this.#condition()));
    void this.#run();
  }

  /** Resolves when the file is in effect or is known to be pending, or when the member stops. */
  async settled(): Promise<void> {
    const { member } = this.parts;
    while (!member.stopping && !this.#isSettled) await member.pause(10 * pollMs);
  }

  /** Resolves when clients may be served. Calls `waiting` repeatedly until then. Rejects if the member stops. */
  async allowsClients(waiting: () => void): Promise<void> {
    const { member } = this.parts;
    while (!this.#allowsClients) {
      if (member.stopping) throw refuse("stopped");
      waiting();
      await member.pause(pollMs);
    }
  }

  get #isInEffect(): boolean {
    return "agreedHash" in this.#standing;
  }

  get #isSettled(): boolean {
    const hasWaited = this.parts.member.monotonicMs() > (this.#caughtUpAtMs ?? Infinity) + voteWaitMs;
    return this.#isInEffect || this.#isOtherServing || (hasWaited && !this.#isApplying);
  }

  get #allowsClients(): boolean {
    const { member, isFounder } = this.parts;
    const lacksAuthentication = this.source.file.authentication === true && !member.state.auth.enabled;
    if (!lacksAuthentication) return this.#isSettled || member.view.leader === 0n;
    return this.#isInEffect || (this.#isOtherServing && !isFounder);
  }

  get #call(): typeof ownCall {
    const { member } = this.parts;
    return {
      ...ownCall,
      get canceled() {
        return member.stopping;
      },
    };
  }

  /** A version of all the state that a file is compared with. */
  get #stamp(): string {
    const { auth, namedRecords, standby } = this.parts.member.state;
    const versions = comparedKinds.map((kind) => namedRecords.stampOf(kind));
    return [auth.enabled, auth.revision, standby.active === undefined, ...versions].join();
  }

  async #run(): Promise<void> {
    const { member } = this.parts;
    let comparedStamp: string | undefined;
    for (let pauseMs = firstRoundMs; !member.stopping; pauseMs = Math.min(2 * pauseMs, roundMsMax)) {
      const stamp = this.#stamp;
      if (!this.#isInEffect || stamp !== comparedStamp)
        comparedStamp = (await this.#round()) ? stamp : undefined;
      // A member answers this call only once it serves clients, also in release 0.8.0.
      if (!this.#isInEffect && !this.#isOtherServing && this.#caughtUpAtMs !== undefined)
        this.#isOtherServing = (await askVoters(member)).some(({ id, flags }) => id !== member.id && flags);
      await member.pause(pauseMs);
    }
  }

  /** Returns whether the attempt has succeeded. */
  async #round(): Promise<boolean> {
    const { member, service, log } = this.parts;
    let standing = this.#standing;
    try {
      const options = { dryRun: false, prune: false, passwords: this.#passwords };
      const { changes } = await service.commit(options, this.#call, async (plan) => {
        this.#caughtUpAtMs ??= member.monotonicMs();
        standing = await this.#plan(plan);
      });
      if (this.#isApplying)
        log.info(`applied the ${this.#status.noun}`, { changes: changes.map(changeText) });
      this.#isApplying = false;
      this.#failingSinceMs = undefined;
      this.#setStanding(standing);
      return true;
    } catch (error) {
      this.#isApplying = false;
      if (!this.#isInEffect && !member.stopping) this.#setStanding({ obstacle: this.#conditionAfter(error) });
      return false;
    }
  }

  async #plan(plan: Plan): Promise<Standing> {
    this.#isApplying = false;
    const round = new Round(this.source, this.#votes, plan);
    const agreedHash = await round.planIfInEffect();
    if (agreedHash !== undefined) return { agreedHash };
    if (this.#isInEffect) this.#standing = { obstacle: this.#status.beingCompared };
    if (round.waitsForUpgrade) return { obstacle: waitsForUpgrade };
    const tally = await this.#votes.count();
    if (!isMajority(tally.same.length, tally.same.length + tally.others.length))
      return { obstacle: this.#status.lacksMajority(tally) };
    this.#isApplying = true;
    return { agreedHash: await round.planApplying() };
  }

  #conditionAfter(error: unknown): Condition {
    if (error instanceof BadSetup) return this.#status.rejected(error.message);
    const nowMs = this.parts.member.monotonicMs();
    this.#failingSinceMs ??= nowMs;
    return this.#status.notAppliedYet(messageOf(error), nowMs - this.#failingSinceMs);
  }

  #setStanding(standing: Standing): void {
    this.#standing = standing;
    if ("obstacle" in standing) this.#logOnce(standing.obstacle);
    else this.#loggedText = undefined;
  }

  /** The status is unavailable until the member serves clients, so the reason is also logged. */
  #logOnce(obstacle: Condition): void {
    const { text, remedy } = obstacle.forRoot ?? obstacle;
    if (text === this.#loggedText || !this.#isSettled) return;
    this.#loggedText = text;
    const consequence = this.#allowsClients ? "" : "; not serving clients until authentication is enabled";
    const level = obstacle === waitsForUpgrade && this.#allowsClients ? "info" : "warn";
    this.parts.log[level](`not applying the ${this.#status.noun} yet${consequence}`, {
      reason: text,
      remedy,
    });
  }

  #condition(): Condition | undefined {
    const standing = this.#standing;
    if ("obstacle" in standing) return standing.obstacle;
    const { state } = this.parts.member;
    const stamp = `${this.#stamp} ${standing.agreedHash}`;
    if (this.#shown?.stamp !== stamp) {
      const agreed = new AgreedRecord(state.namedRecords, this.source.name).value;
      const isOwn = agreed?.hash === standing.agreedHash;
      const condition = isOwn ? this.#status.inEffect(agreed.file, state) : this.#status.beingCompared;
      this.#shown = { stamp, condition };
    }
    return this.#shown.condition;
  }

  #fileCondition(): Condition | undefined {
    const [file, condition] = [this.parts.onDisk(), this.#condition()];
    if (file?.problem !== undefined) return unreadable(file.problem);
    if (condition?.state !== "verified") return condition;
    if (file === undefined) return notReadRecently;
    return file.isEdited ? editedOnDisk : condition;
  }
}
