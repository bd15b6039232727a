/** Makes the cluster match a setup. Serves both `keelson apply` and `--apply-file`. */
import type { Audit } from "../../api/audit";
import type { Call } from "../../api/call";
import type { BackupSchedule } from "../../destination/options";
import { isRefusal, refuse } from "../../base/errors";
import { setupLevel } from "../../base/feature-level";
import { waitIn } from "../../base/trace";
import type { MemberWith } from "../../member/member";
import { baselineKind } from "../../state/setup";
import { charactersMax } from "../audit/audit-log";
import { checkRoot } from "../auth/permissions";
import { changeTexts } from "./diff";
import { FileBaseline } from "./file-baseline";
import { editsWaitWarning } from "./file-condition";
import { listOf } from "./file-plan";
import { FileVersions } from "./file-versions";
import { GrantedAccess, planKept } from "./granted-access";
import { PasswordHashes } from "./password-hashes";
import { type Change, Plan, type SetupObject } from "./section";
import { scheduleOf } from "./sections/backup";
import { issuersLevel } from "./sections/issuers";
import { planSetup, type Setup } from "./setup";
import { copiedUsersOf } from "./standby";

/** How often the plan is computed if others keep changing users, roles or records at the same time. */
const attemptsMax = 10;

interface ApplyOutcome {
  readonly changes: readonly Change[];
  readonly unlisted: readonly SetupObject[];
  /** Only in a dry run, and omitted if there are none. */
  readonly warnings?: readonly string[];
}

interface SetupParts {
  readonly member: MemberWith<"conditions" | "requests" | "state" | "time">;
  readonly audit: Audit;
  readonly bcryptCost: number;
  /** Set by `--secure`. */
  readonly requiresAuth?: boolean;
  readonly needsEncryptionChoice?: boolean;
}

interface CommitOptions {
  readonly dryRun: boolean;
  readonly prune: boolean;
}

interface ApplyOptions extends CommitOptions {
  /** Tests the new destinations of a schedule. */
  probe(schedule: BackupSchedule): Promise<void>;
}

export class SetupService {
  readonly access: GrantedAccess;

  constructor(private readonly parts: SetupParts) {
    this.access = new GrantedAccess(parts.member.state);
    parts.member.conditions.add(() => this.access.condition());
  }

  /** Changes nothing if it rejects, unless the error is a timeout. @throws {BadSchedule} for an unusable destination. */
  async apply(setup: Setup, options: ApplyOptions, call: Call): Promise<ApplyOutcome> {
    const outcome = await this.commit(options, call, async (plan) => {
      if (this.parts.requiresAuth === true && setup.authentication === false) throw refuse("authRequired");
      await planSetup(setup, plan);
      // The same file may reach a member later, after some of its access was removed.
      if (!options.dryRun) await new FileBaseline(plan.member, setup).rememberApplied(plan);
      if (!options.dryRun) await new FileVersions(plan.member).recordCommand(setup, plan);
      planKept(setup, plan, this.access.hasFile);
      const schedule = setup.backup && scheduleOf(setup.backup);
      if (schedule !== undefined && !options.dryRun) await options.probe(schedule);
    });
    if (!options.dryRun || !this.access.hasFile) return outcome;
    // A real run also updates the baseline, which the list of changes does not show.
    const baseline = new FileBaseline(this.parts.member, setup);
    await baseline.compare();
    const objects = listOf(baseline.delayingEdits);
    return objects === "" ? outcome : { ...outcome, warnings: [editsWaitWarning(objects)] };
  }

  newPasswordHashes(call: Pick<Call, "canceled">): PasswordHashes {
    return new PasswordHashes(this.parts.bcryptCost, call);
  }

  /** Lets `fill` compute a plan from the current state, and writes it as one log entry. Repeats both after a conflict. */
  async commit(
    { dryRun, prune }: CommitOptions,
    call: Call,
    fill: (plan: Plan) => Promise<void>,
  ): Promise<ApplyOutcome> {
    const { member } = this.parts;
    const passwords = this.newPasswordHashes(call);
    for (let attempt = 1; attempt <= attemptsMax; attempt++) {
      await waitIn("consensus", call, member.linearizable());
      checkRoot(member, call);
      const plan = new Plan(member, passwords, prune, this.parts.needsEncryptionChoice);
      const copiedUsers = copiedUsersOf(member.state);
      await fill(plan);
      // Hashing takes time, during which the plan may have seen two different states.
      if (member.state.auth.revision !== plan.command.ifAuthRevision) continue;
      if (copiedUsersOf(member.state) !== copiedUsers) continue;
      const outcome = { changes: plan.changes, unlisted: plan.unlisted };
      const isEmpty = plan.changes.length === 0 && plan.command.records.length === 0;
      if (dryRun || isEmpty) return outcome;
      if (await this.#write(plan, call)) return outcome;
    }
    throw refuse("recordChanged");
  }

  /** Returns false after a conflict. */
  async #write({ command, changes }: Plan, call: Call): Promise<boolean> {
    const { member, audit } = this.parts;
    const level = command.issuers === undefined ? setupLevel : issuersLevel(command.issuers.list);
    if (!(await member.reachesLevel(level))) throw refuse("olderMembers");
    if (call.canceled) throw refuse("canceled");
    const who = { caller: call.caller, remote: call.remote };
    const report = (error?: unknown): void => {
      for (const detail of changes.flatMap((change) => changeTexts(change, charactersMax)))
        audit.record(who, { action: "Apply", detail, error });
    };
    try {
      // The baseline's history must not push a setup over the limit on requests.
      const isBounded = command.records.some(({ kind }) => kind === baselineKind.id);
      await member.write({ case: "setup", value: command }, "auth", { ...who, isBounded });
    } catch (error) {
      if (isRefusal(error, "recordChanged")) return false;
      // Without a definite refusal, the changes may still take effect.
      if ((error as { definite?: boolean }).definite !== true) report(error);
      throw error;
    }
    report();
    return true;
  }
}
