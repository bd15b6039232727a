/** Applies `--apply-file` when a member starts, and delays serving clients until then. See `rules/serving.ts`. */
import { ownCall } from "../../api/plain-call";
import type { Condition } from "../../base/domain/condition";
import { isRefusal, messageOf, refuse } from "../../base/errors";
import { setupBaselineLevel } from "../../base/feature-level";
import type { Logger } from "../../base/log";
import type { MemberWith } from "../../member/member";
import { storedRecipients } from "../../state/backup-records";
import { appliedFilesKind, appliedFilesName, baselineKind } from "../../state/setup";
import { changeText, objectText } from "./diff";
import { BadSetup } from "./field";
import { FileBaseline } from "./file-baseline";
import * as conditions from "./file-condition";
import { broughtBackByCommand, listOf, planAction } from "./file-plan";
import { FileVersions, lacksAuthentication } from "./file-versions";
import type { PasswordHashes } from "./password-hashes";
import { onlyStoresRootRole } from "./rules/restored";
import {
  attemptsFile,
  fileToCompare,
  mayCompare,
  mayServeEarly,
  requiredSupport,
  servesEarly,
  type StartFacts,
} from "./rules/serving";
import {
  appliesOnlyBackup,
  chooseAction,
  chooseTrialAction,
  type FileAction,
  type FileFacts,
  isRevertedByCommand,
  judgeComparison,
} from "./rules/versions";
import type { Change, Plan } from "./section";
import { planFileBackup } from "./sections/backup";
import { type Setup, applyFileWarnings, unknownPassword } from "./setup";
import type { SetupService } from "./setup-service";
import { copiedUsersOf } from "./standby";

type Host = MemberWith<"cluster" | "conditions" | "state">;

const retryMs = 500;
const pollMs = 20;
const followRetryMs = 5_000;

/** What the file contains now. Neither field is set if it cannot be read again, because it is a pipe. */
export interface FileOnDisk {
  readonly setup?: Setup | undefined;
  readonly problem?: string | undefined;
}

/** Ends a comparison without writing its plan. */
class NotRecorded extends Error {
  constructor(readonly condition: Condition) {
    super(condition.text);
  }
}

interface StartupParts {
  readonly member: Host;
  readonly service: SetupService;
  readonly log: Logger;
  readonly path: string;
  readonly setup: Setup;
  readonly onDisk: () => FileOnDisk | undefined;
}

/** The result of a successful attempt, taken from its final plan. */
interface Attempt {
  readonly facts: FileFacts;
  readonly action: FileAction;
  readonly warnings: readonly string[];
}

/** What was removed outside the applied file, and the versions of the state in which that was found. */
interface Removals {
  readonly setup: Setup;
  readonly versions: string;
  /** The removed access that the file lists. */
  readonly listed: string;
  /** The objects to which an edit cannot add access without waiting. */
  readonly delayingEdits: string;
}

export class StartupApply {
  /** Whether the file from the start has been dealt with, even if it has to wait for a rollout. */
  #isSettled = false;
  /** The version of the file that is recorded as this member's. */
  #applied: Setup | undefined;
  /** Why the file from the start is not applied. */
  #unapplied = conditions.beingApplied;
  #failingSinceMs: number | undefined;
  /** Why a later version of the file is not applied, and the versions of the state that it was compared with. */
  #changed: { readonly setup: Setup; readonly versions: string; readonly condition: Condition } | undefined;
  #removed: Removals | undefined;
  /** The users whose password is not that of the applied file. */
  #otherPasswords = "";
  /** Remembers comparisons, so that each stored hash costs at most one. */
  readonly #passwords: PasswordHashes;
  /** Why the last attempt failed. */
  #problem: string | undefined;
  /** Whether the last attempt failed although the member could have served clients. */
  #hasWaitedInVain = false;
  /** The versions of the state with which this member last tried to catch up. */
  #matchedAt: string | undefined;

  /** Starts applying, retries until it succeeds, and then follows the file until the member stops. */
  constructor(private readonly parts: StartupParts) {
    for (const text of applyFileWarnings(parts.setup)) parts.log.warn(text, { file: parts.path });
    this.#passwords = parts.service.newPasswordHashes({
      get canceled() {
        return parts.member.stopping;
      },
    });
    parts.service.access.hasFile = true;
    parts.member.conditions.add(() => this.#condition());
    void this.#run();
  }

  /** Resolves when clients may be served. Calls `waiting` repeatedly until then. Rejects if the member stops. */
  async allowsClients(waiting: () => void): Promise<void> {
    const { member, log, path } = this.parts;
    while (!this.#isSettled) {
      if (member.stopping) throw refuse("stopped");
      const hasLeader = member.view.leader !== 0n;
      if (servesEarly({ ...this.#startFacts(), hasLeader, hasWaitedInVain: this.#hasWaitedInVain }))
        return log.warn("serving clients before the setup file is applied; retrying in the background", {
          file: path,
        });
      waiting();
      await member.pause(pollMs);
    }
  }

  #startFacts(): StartFacts {
    const { member, setup } = this.parts;
    const { level } = requiredSupport(setup);
    const levels = member.state.cluster.members().map(({ ID }) => member.newestLevelOf(ID));
    return {
      isSettled: this.#isSettled,
      lacksAuthentication: lacksAuthentication(setup, member),
      hasOlderMember: levels.some((newest) => newest !== undefined && newest < level),
    };
  }

  #fileToCompare(): Setup | undefined {
    const { member, setup, onDisk } = this.parts;
    return fileToCompare({
      atStart: setup,
      onDisk: onDisk()?.setup,
      recorded: this.#applied,
      isSettled: this.#isSettled,
      hasOwnRecord: new FileVersions(member).hasOwn,
    });
  }

  /** Reports the first state that applies. */
  #condition(): Condition {
    const { member, path, onDisk } = this.parts;
    const file = onDisk();
    if (file?.problem !== undefined) return conditions.unreadable(path, file.problem);
    if (this.#fileToCompare() !== undefined) return this.#changed?.condition ?? conditions.beingCompared;
    if (this.#applied === undefined) return this.#unapplied;
    const versions = new FileVersions(member);
    if (versions.isBehind) return conditions.notInEffect(versions.upToDateMembers);
    const hasOtherRecipients = listsOtherRecipients(this.#applied, member);
    const passwords = this.#otherPasswords === "" ? [] : [`the password of ${this.#otherPasswords}`];
    const secrets = [...passwords, ...(hasOtherRecipients ? ["the backup recipients"] : [])];
    const { listed = "", delayingEdits = "" } = this.#removed ?? {};
    if (listed !== "")
      return conditions.withBroughtBack(conditions.listsRemovedAccess(listed, delayingEdits), secrets);
    if (delayingEdits !== "") return conditions.withBroughtBack(conditions.editsWait(delayingEdits), secrets);
    if (hasOtherRecipients) return conditions.withBroughtBack(conditions.recipientsNotInEffect, passwords);
    if (this.#otherPasswords !== "") return conditions.passwordsNotInEffect(this.#otherPasswords);
    if (file === undefined) return conditions.notReadRecently;
    return copiedUsersOf(member.state) === "none" ? conditions.applied : conditions.appliedOnStandby;
  }

  async #run(): Promise<void> {
    const { member, log } = this.parts;
    for (; !member.stopping; await member.pause(retryMs)) {
      const isRejectedAndEdited = this.#unapplied.state === "failed" && this.#fileToCompare() !== undefined;
      if (attemptsFile({ ...this.#startFacts(), isRejectedAndEdited })) await this.#apply();
      try {
        if (!member.stopping) await this.#follow();
      } catch (error) {
        log.debug("could not compare the setup file with the cluster", { error: messageOf(error) });
        await member.pause(followRetryMs);
      }
    }
  }

  #commit(fill: (plan: Plan) => Promise<void>) {
    const { member, service } = this.parts;
    const call = {
      ...ownCall,
      get canceled() {
        return member.stopping;
      },
    };
    return service.commit({ dryRun: false, prune: false }, call, fill);
  }

  async #apply(): Promise<void> {
    const { member, setup } = this.parts;
    try {
      let attempt!: Attempt;
      let broughtBack: string[] = [];
      const { changes } = await this.#commit(async (plan) => {
        const versions = new FileVersions(member);
        const facts = await versions.factsOf(setup, plan);
        const action = chooseAction(facts);
        attempt = { facts, action, warnings: await planAction(action, setup, versions, plan) };
        if (setup.backup && appliesOnlyBackup(facts)) planFileBackup(setup.backup, plan);
        if (action === "wait") broughtBack = await broughtBackByCommand(setup, plan);
      });
      this.#isSettled = true;
      if (attempt.action !== "wait") this.#applied = setup;
      this.#logAttempt(attempt, changes, broughtBack);
    } catch (error) {
      this.#noteFailure(error);
    }
  }

  #logAttempt(
    { facts, action, warnings }: Attempt,
    changes: readonly Change[],
    broughtBack: readonly string[],
  ): void {
    const { log, path } = this.parts;
    for (const text of warnings) log.warn(text, { file: path });
    const fields = { file: path, changes: changes.map(changeText) };
    switch (action) {
      case "apply":
        return log.info("applied the setup file", fields);
      case "skip":
        return log.info("skipping the setup file: it has not changed since it was last applied", fields);
      case "wait":
        return log.warn("skipping the setup file: it may be older than the version in effect", {
          ...fields,
          remedy: this.#remedyFor(facts),
          ...(broughtBack.length > 0 && { applyBringsBack: listOf(broughtBack) }),
        });
    }
  }

  #noteFailure(error: unknown): void {
    const { member, log, path, setup } = this.parts;
    const problem = isRefusal(error, "olderMembers")
      ? `all members must have connected at least once and run Keelson ${requiredSupport(setup).release} or later`
      : messageOf(error);
    if (problem !== this.#problem && !member.stopping)
      log.warn("cannot apply the setup file yet", { file: path, reason: problem });
    this.#problem = problem;
    this.#unapplied = this.#conditionAfter(error, problem);
    this.#hasWaitedInVain = !member.stopping && mayServeEarly(this.#startFacts());
  }

  #conditionAfter(error: unknown, problem: string): Condition {
    const { member, path } = this.parts;
    if (error instanceof BadSetup) return conditions.rejected(path, problem);
    // A rolling upgrade has no deadline, so waiting for it is never overdue.
    if (isRefusal(error, "olderMembers")) return conditions.notAppliedYet(problem);
    const nowMs = member.monotonicMs();
    this.#failingSinceMs ??= nowMs;
    return conditions.notAppliedYet(problem, nowMs - this.#failingSinceMs);
  }

  async #follow(): Promise<void> {
    await this.#updateRecords();
    const file = this.#fileToCompare();
    if (file === undefined) {
      this.#changed = undefined;
      await this.#catchUp();
    } else if (mayCompare(this.#startFacts())) await this.#compare(file);
    if (this.#applied !== undefined) await this.#findRemoved(this.#applied);
  }

  /** A file applied below feature level 7 has no records. One commit adds both, so "verified" implies a baseline. */
  async #updateRecords(): Promise<void> {
    const { member, service } = this.parts;
    const applied = this.#applied;
    if (applied === undefined) return;
    // After a timeout, the member's entry may already be that of the file that is still being compared.
    const isInEffect = (): boolean =>
      new FileVersions(member).isUpToDate && this.#fileToCompare() === undefined;
    if (!lacksBaseline(member) && !service.access.needsUpdate(applied, isInEffect())) return;
    await this.#commit(async (plan) => {
      service.access.planUpdate(applied, isInEffect(), plan);
      if (lacksBaseline(member)) await new FileBaseline(member, applied).plan(plan);
    });
  }

  /**
   * A revert is a new version, so a member whose file never changed must record that it has this version too. It needs
   * evidence from its disk: if the reverted edit were there, the next start would apply it.
   */
  async #catchUp(): Promise<void> {
    const { member, onDisk } = this.parts;
    const file = onDisk();
    if (file === undefined || file.problem !== undefined) return;
    const applied = this.#applied;
    const version = `${member.state.auth.revision} ${member.state.namedRecords.version}`;
    if (applied === undefined || this.#matchedAt === version || !new FileVersions(member).isBehind) return;
    let isReverted = false;
    await this.#commit(async (plan) => {
      const versions = new FileVersions(member);
      const facts = await versions.factsOf(applied, plan);
      if (facts.isUnchanged && facts.isInEffect) await versions.record(applied, plan, { takesEffect: false });
      isReverted = isRevertedByCommand(facts);
    });
    if (isReverted) await this.#compare(applied);
    this.#matchedAt = version;
  }

  async #findRemoved(setup: Setup): Promise<void> {
    const { member } = this.parts;
    const { auth, namedRecords } = member.state;
    const parts = namedRecords
      .namesOf(baselineKind)
      .map((name) => namedRecords.versionOf(baselineKind, name));
    const versions = `${auth.enabled} ${auth.revision} ${copiedUsersOf(member.state)} ${parts.join()}`;
    if (this.#removed?.versions === versions && this.#removed.setup === setup) return;
    const baseline = new FileBaseline(member, setup);
    await baseline.compare();
    this.#otherPasswords = listOf((await baseline.usersWithOtherPassword(this.#passwords)).map(objectText));
    this.#removed = {
      setup,
      versions,
      listed: listOf(baseline.removed),
      delayingEdits: listOf(baseline.delayingEdits),
    };
  }

  /** Records an edited file as applied if that changes nothing, because another member or `keelson apply` came first. */
  async #compare(setup: Setup): Promise<void> {
    const { member } = this.parts;
    const { auth, namedRecords } = member.state;
    const versions = `${auth.revision} ${namedRecords.version} ${new FileVersions(member).upToDateMembers.join()}`;
    if (this.#changed?.versions === versions && Bun.deepEquals(this.#changed.setup, setup)) return;
    try {
      await this.#commit((plan) => this.#planRecordOnly(setup, plan));
      this.#isSettled = true;
      this.#applied = setup;
    } catch (error) {
      if (!(error instanceof NotRecorded || error instanceof BadSetup)) throw error;
      const condition =
        error instanceof BadSetup ? conditions.rejected(this.parts.path, error.message) : error.condition;
      this.#changed = { setup, versions, condition };
    }
  }

  /** @throws {NotRecorded} if the file would change more than the records about it. */
  async #planRecordOnly(setup: Setup, plan: Plan): Promise<void> {
    const { member, path } = this.parts;
    const unread = (setup.users ?? []).filter(({ password }) => password === unknownPassword);
    for (const { name } of unread) plan.keptPasswords.add(name);
    const versions = new FileVersions(member);
    const file = await versions.factsOf(setup, plan);
    await planAction(chooseTrialAction(file), setup, versions, plan);
    const trial = {
      hasChanges: !plan.changes.every(onlyStoresRootRole),
      hasUnreadPassword: unread.length > 0,
    };
    const recommendingCommand = async (condition: Condition): Promise<NotRecorded> =>
      new NotRecorded(conditions.withBroughtBack(condition, await broughtBackByCommand(setup, plan)));
    switch (judgeComparison(file, trial)) {
      case "record":
        return;
      case "not-in-effect":
        throw await recommendingCommand(conditions.notInEffect(file.upToDateMembers));
      case "changes-pending": {
        const pending = listOf(plan.changes.map(objectText));
        const extended = listOf(file.extendedAfterRemoval);
        const cause = extended === "" ? pending : `${pending}. Access was removed from ${extended}`;
        throw await recommendingCommand(conditions.changesPending(path, cause, this.#remedyFor(file)));
      }
      case "password-not-read":
        throw new NotRecorded(conditions.passwordNotRead);
    }
  }

  #remedyFor(facts: FileFacts): string {
    const { id, state } = this.parts.member;
    const name = state.cluster.members().find(({ ID }) => ID === id)?.name || "this member";
    return conditions.remedyFor(facts, name);
  }
}

/** Whether a file has been applied without a baseline, and the cluster can store one. */
function lacksBaseline({ state: { namedRecords, featureLevel } }: Host): boolean {
  return (
    featureLevel >= setupBaselineLevel &&
    namedRecords.count(baselineKind) === 0 &&
    namedRecords.get(appliedFilesKind, appliedFilesName) !== undefined
  );
}

function listsOtherRecipients({ backup }: Setup, { state }: Host): boolean {
  if (backup?.recipients === undefined) return false;
  return backup.recipients.toSorted().join() !== storedRecipients(state.namedRecords).toSorted().join();
}
