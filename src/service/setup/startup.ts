/** Applies `--apply-file` when a member starts, and holds clients back until then. `README.md` explains the rules. */
import { ownCall } from "../../api/plain-call";
import { type Condition, failed, notChecked, overdue, verified, warning } from "../../base/domain/condition";
import { isRefusal, messageOf, refuse } from "../../base/errors";
import { issuerScopesLevel, setupBaselineLevel, setupLevel } from "../../base/feature-level";
import type { Logger } from "../../base/log";
import type { MemberWith } from "../../member/member";
import { storedRecipients } from "../../state/backup-records";
import { appliedFilesKind, appliedFilesName, baselineKind } from "../../state/setup";
import { changeText, objectText } from "./diff";
import { BadSetup } from "./field";
import { FileBaseline } from "./file-baseline";
import { listOf, planAction } from "./file-plan";
import { chooseAction, type FileFacts, FileVersions } from "./file-versions";
import { wouldDropAccess } from "./granted-access";
import type { Plan } from "./section";
import { issuersLevel } from "./sections/issuers";
import { type Setup, applyFileWarnings, unknownPassword } from "./setup";
import type { SetupService } from "./setup-service";

type Host = MemberWith<"cluster" | "conditions" | "state">;

const retryMs = 500;
const pollMs = 20;
const followRetryMs = 5_000;
/** How long attempts may fail for a reason that is usually temporary. */
const patienceMs = 30_000;
const conditionName = "setup-file";
const correctIt = "Correct the file, and restart this member.";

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

export class StartupApply {
  /** Whether the file from the start has been dealt with, even if it has to wait for a rollout. */
  #isStarted = false;
  /** The version of the file that is recorded as this member's. */
  #applied: Setup | undefined;
  /** Why the file from the start is not applied. */
  #unapplied = notChecked(conditionName, "The setup file is being applied.");
  #failingSinceMs: number | undefined;
  /** Why a later version of the file is not applied, and the versions of the state that it was compared with. */
  #changed: { readonly setup: Setup; readonly versions: string; readonly condition: Condition } | undefined;
  /** The access that the applied file lists, but that was removed from the cluster. */
  #removed: { readonly setup: Setup; readonly versions: string; readonly list: string } | undefined;
  /** Why the last attempt failed. */
  #problem: string | undefined;
  /** Whether the last attempt failed although the member could have served clients. */
  #isWaitingPointless = false;
  /** The version of the record of files in which this member last looked for equal files. */
  #matchedAt: number | undefined;

  /** Starts applying, retries until it succeeds, and then follows the file until the member stops. */
  constructor(private readonly parts: StartupParts) {
    for (const text of applyFileWarnings(parts.setup)) parts.log.warn(text, { file: parts.path });
    parts.service.access.hasFile = true;
    parts.member.conditions.add(() => this.#condition());
    void this.#run();
  }

  /** Resolves when clients may be served. Calls `waiting` repeatedly until then. Rejects if the member stops. */
  async allowsClients(waiting: () => void): Promise<void> {
    const { member, log, path } = this.parts;
    while (!this.#isStarted) {
      if (member.stopping) throw refuse("stopped");
      if (this.#mayServeEarly() && (this.#isWaitingPointless || member.view.leader === 0n))
        return log.warn("serving clients before the setup file is applied; retrying in the background", {
          file: path,
        });
      waiting();
      await member.pause(pollMs);
    }
  }

  #mayServeEarly(): boolean {
    const { member, setup } = this.parts;
    if (setup.authentication !== true || member.state.auth.enabled) return true;
    // Members of an older release serve without authentication anyway, and waiting for them would stop their upgrade.
    const { level } = this.#needed;
    return member.state.cluster.members().some(({ ID }) => (member.newestLevelOf(ID) ?? level) < level);
  }

  /** What all members must support. */
  get #needed(): { readonly level: number; readonly release: string } {
    const { issuers = [] } = this.parts.setup;
    if (issuers.length === 0) return { level: setupLevel, release: "0.3.0" };
    const level = issuersLevel(issuers);
    return { level, release: level === issuerScopesLevel ? "0.5.0" : "0.4.0" };
  }

  #condition(): Condition {
    const file = this.parts.onDisk();
    if (file?.problem !== undefined)
      return this.#failure(
        "is missing or invalid",
        file.problem,
        "Restore or correct the file before you restart this member.",
      );
    if (this.#edited !== undefined)
      return (
        this.#changed?.condition ??
        notChecked(conditionName, "The setup file is being compared with the cluster.")
      );
    if (this.#applied === undefined) return this.#unapplied;
    const versions = new FileVersions(this.parts.member);
    if (versions.isBehind) return notInEffect(versions.upToDateMembers);
    if (this.#removed?.list) {
      const text = "The setup file lists access that was removed from the cluster";
      const remedy = "Remove it from the file too. To grant it again, run keelson apply with the file.";
      const forRoot = { text: `${text}: ${this.#removed.list}.`, remedy };
      return { ...warning(conditionName, `${text}.`, remedy), forRoot };
    }
    const listed = this.#applied.backup?.recipients?.toSorted();
    if (listed && listed.join() !== storedRecipients(this.parts.member.state.namedRecords).toSorted().join())
      return warning(
        conditionName,
        "The backup recipients in the setup file are not in effect, because they may be outdated.",
        "Update the file. To use its recipients, run keelson apply with the file.",
      );
    return file === undefined
      ? notChecked(conditionName, "The setup file was applied, but has not been read recently.")
      : verified(conditionName, "The setup file is applied.");
  }

  /** Only root sees the cause, because it may name users and issuers. */
  #failure(what: string, cause: string, remedy: string): Condition {
    const forRoot = { text: `The setup file ${this.parts.path} ${what}: ${cause}.`, remedy };
    return { ...failed(conditionName, `The setup file ${what}.`, remedy), forRoot };
  }

  /** The file on disk, if it is not the version that this member has applied or is applying. */
  get #edited(): Setup | undefined {
    const { member, onDisk } = this.parts;
    const setup = onDisk()?.setup;
    const { hasOwn, isOrphaned } = new FileVersions(member);
    // The file is waiting, a restore with users has removed the record, or any file may become the version in effect.
    if (this.#isStarted && (this.#applied === undefined || !hasOwn || isOrphaned))
      return setup ?? this.#applied ?? this.parts.setup;
    return Bun.deepEquals(setup, this.#applied ?? this.parts.setup) ? undefined : setup;
  }

  async #run(): Promise<void> {
    const { member, log } = this.parts;
    for (; !member.stopping; await member.pause(retryMs)) {
      // Stop retrying a rejected file once it is edited. A late success would overwrite the corrected setup.
      const isSuperseded =
        this.#unapplied.state === "failed" && this.#edited !== undefined && this.#mayServeEarly();
      if (!this.#isStarted && !isSuperseded) await this.#apply();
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
    const { member, log, path, setup } = this.parts;
    try {
      let outcome!: { facts: FileFacts; warnings: string[] };
      const committed = await this.#commit(async (plan) => {
        const versions = new FileVersions(member);
        const facts = await versions.factsOf(setup, plan);
        outcome = { facts, warnings: await planAction(chooseAction(facts), setup, versions, plan) };
      });
      const action = chooseAction(outcome.facts);
      this.#isStarted = true;
      if (action !== "wait") this.#applied = setup;
      for (const text of outcome.warnings) log.warn(text, { file: path });
      const fields = { file: path, changes: committed.changes.map(changeText) };
      if (action === "apply") log.info("applied the setup file", fields);
      else if (action === "skip")
        log.info("skipping the setup file: it has not changed since it was last applied", fields);
      else
        log.warn("skipping the setup file: it may be older than the version in effect", {
          ...fields,
          remedy: this.#remedyFor(outcome.facts),
        });
    } catch (error) {
      const problem = isRefusal(error, "olderMembers")
        ? `all members must have connected at least once and run Keelson ${this.#needed.release} or later`
        : messageOf(error);
      if (problem !== this.#problem && !member.stopping)
        log.warn("cannot apply the setup file yet", { file: path, reason: problem });
      this.#problem = problem;
      this.#unapplied = this.#judge(error, problem);
      this.#isWaitingPointless = !member.stopping && this.#mayServeEarly();
    }
  }

  #judge(error: unknown, problem: string): Condition {
    if (error instanceof BadSetup) return this.#failure("is not applied", problem, correctIt);
    const text = `The setup file is not applied yet: ${problem}.`;
    if (isRefusal(error, "olderMembers")) return notChecked(conditionName, text);
    const nowMs = this.parts.member.monotonicMs();
    return nowMs < (this.#failingSinceMs ??= nowMs) + patienceMs
      ? notChecked(conditionName, text)
      : overdue(conditionName, text);
  }

  async #follow(): Promise<void> {
    await this.#updateRecords();
    await this.#matchEqualFiles();
    const edited = this.#edited;
    if (edited === undefined) this.#changed = undefined;
    // Clients that wait for authentication must not be admitted because of a file that no longer asks for it.
    else if (this.#isStarted || this.#mayServeEarly()) await this.#compare(edited);
    if (this.#applied !== undefined) await this.#findRemoved(this.#applied);
  }

  /** A file applied below feature level 7 has no records. One commit adds both, so "verified" implies a baseline. */
  async #updateRecords(): Promise<void> {
    const { member, service } = this.parts;
    const applied = this.#applied;
    const isMissing = ({ namedRecords, featureLevel } = member.state): boolean =>
      featureLevel >= setupBaselineLevel &&
      namedRecords.count(baselineKind) === 0 &&
      namedRecords.count(appliedFilesKind) > 0;
    if (applied === undefined || !(isMissing() || service.access.needsUpdate)) return;
    await this.#commit(async (plan) => {
      service.access.planUpdate(applied, plan);
      if (isMissing()) await new FileBaseline(member, applied).plan(plan);
    });
  }

  /** This member only seems to be behind if an older release has recorded the same file with another hash. */
  async #matchEqualFiles(): Promise<void> {
    const { member } = this.parts;
    const applied = this.#applied;
    const version = member.state.namedRecords.versionOf(appliedFilesKind, appliedFilesName);
    if (applied === undefined || this.#matchedAt === version || !new FileVersions(member).isBehind) return;
    await this.#commit(async (plan) => {
      const versions = new FileVersions(member);
      const { isUnchanged, isInEffect } = await versions.factsOf(applied, plan);
      if (isUnchanged && isInEffect) await versions.record(applied, plan, { takesEffect: false });
    });
    this.#matchedAt = version;
  }

  async #findRemoved(setup: Setup): Promise<void> {
    const { member } = this.parts;
    const { auth, namedRecords } = member.state;
    const parts = namedRecords
      .namesOf(baselineKind)
      .map((name) => namedRecords.versionOf(baselineKind, name));
    const versions = `${auth.enabled} ${auth.revision} ${parts.join()}`;
    if (this.#removed?.versions === versions && this.#removed.setup === setup) return;
    const baseline = new FileBaseline(member, setup);
    await baseline.compare();
    this.#removed = { setup, versions, list: listOf(baseline.removed) };
  }

  /** Records an edited file as applied if that changes nothing, because another member or `keelson apply` came first. */
  async #compare(setup: Setup): Promise<void> {
    const { member } = this.parts;
    const { auth, namedRecords } = member.state;
    const versions = `${auth.revision} ${namedRecords.version} ${new FileVersions(member).upToDateMembers.join()}`;
    if (this.#changed?.versions === versions && Bun.deepEquals(this.#changed.setup, setup)) return;
    try {
      await this.#commit((plan) => this.#planRecordOnly(setup, plan));
      this.#isStarted = true;
      this.#applied = setup;
    } catch (error) {
      if (!(error instanceof NotRecorded || error instanceof BadSetup)) throw error;
      const condition =
        error instanceof BadSetup
          ? this.#failure("is not applied", error.message, correctIt)
          : error.condition;
      this.#changed = { setup, versions, condition };
    }
  }

  /** @throws {NotRecorded} if the file would change more than the records about it. */
  async #planRecordOnly(setup: Setup, plan: Plan): Promise<void> {
    const { member } = this.parts;
    const unknown = (setup.users ?? []).filter(({ password }) => password === unknownPassword);
    for (const { name } of unknown) plan.keptPasswords.add(name);
    const versions = new FileVersions(member);
    const facts = await versions.factsOf(setup, plan);
    const action = chooseAction(facts);
    // A version that no member has must not stay recorded once the cluster matches another. Its rollout would be skipped.
    const mayTakeOver = action === "skip" && !facts.isInEffect && versions.isOrphaned;
    // The plan of a file that has to wait shows what is pending.
    await planAction(action === "wait" || mayTakeOver ? "apply" : action, setup, versions, plan);
    if (mayTakeOver && plan.changes.length > 0) throw new NotRecorded(notInEffect([]));
    if (plan.changes.length > 0) {
      const pending = listOf(plan.changes.map(objectText));
      throw new NotRecorded(
        this.#failure("has changes that are not applied", pending, this.#remedyFor(facts)),
      );
    }
    // An outdated password may come from the environment of this process, so it must not become the baseline.
    if (unknown.length > 0) {
      const text =
        "The setup file has a new passwordEnv, which is read at the next start. The rest is applied.";
      throw new NotRecorded(notChecked(conditionName, text));
    }
    // A copy from before a user was added changes nothing either. The status would advise deleting that user.
    if (action === "wait" && facts.upToDateMembers.length > 0 && wouldDropAccess(setup, member.state))
      throw new NotRecorded(notInEffect(facts.upToDateMembers));
  }

  /** How to apply the pending changes. Names only members whose restart would apply them. */
  #remedyFor(facts: FileFacts): string {
    const { id, state } = this.parts.member;
    if (chooseAction(facts) !== "wait") {
      const name = state.cluster.members().find(({ ID }) => ID === id)?.name || "this member";
      return `Restart ${name}, or run keelson apply with the file.`;
    }
    return facts.upToDateMembers.length > 0
      ? `Restart ${facts.upToDateMembers.join(" or ")} with the same file, or run keelson apply with it.`
      : "The file would undo a later version. Update it, or run keelson apply with it.";
  }
}

function notInEffect(upToDateMembers: readonly string[]): Condition {
  return warning(
    conditionName,
    "Another version of the setup file is in effect.",
    upToDateMembers.length > 0
      ? `Give all members the same file. The version in effect is that of ${upToDateMembers.join(", ")}.`
      : "No member has that version. Give all members the correct file, and run keelson apply with it.",
  );
}
