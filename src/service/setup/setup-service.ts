/** Makes the cluster match a setup. Serves both `keelson apply` and `--apply-file`. */
import type { Audit } from "../../api/audit";
import type { Call } from "../../api/call";
import type { BackupSchedule } from "../../destination/options";
import { isRefusal, refuse } from "../../base/errors";
import { waitIn } from "../../base/trace";
import type { MemberWith } from "../../member/member";
import { agreedSetupKind } from "../../state/setup";
import { charactersMax } from "../audit/audit-log";
import { checkRoot } from "../auth/permissions";
import { changeTexts } from "./diff";
import { PasswordHashes } from "./password-hashes";
import { type Change, Plan, type SetupObject } from "./section";
import { scheduleOf } from "./sections/backup";
import { planSetup, type Setup } from "./setup";
import { copiedUsersOf } from "./standby";
import { AgreedRecord } from "./startup/agreed";
import { Leftovers, planKept } from "./startup/leftovers";
import { rolloutWarnings } from "./startup/rollout-warning";

/** How often the plan is computed if others keep changing users, roles or records at the same time. */
const attemptsMax = 10;

interface ApplyOutcome {
  readonly changes: readonly Change[];
  readonly unlisted: readonly SetupObject[];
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
  /** A cache of bcrypt results, for callers that retry. */
  readonly passwords?: PasswordHashes;
}

interface ApplyOptions extends CommitOptions {
  /** Tests the new destinations of a schedule. */
  probe(schedule: BackupSchedule): Promise<void>;
}

export class SetupService {
  readonly leftovers: Leftovers;

  constructor(private readonly parts: SetupParts) {
    this.leftovers = new Leftovers(parts.member.state);
    parts.member.conditions.add(() => this.leftovers.condition());
  }

  /** Changes nothing if it rejects, unless the error is a timeout. @throws {BadSchedule} for an unusable destination. */
  async apply(
    setup: Setup,
    options: ApplyOptions,
    call: Call,
  ): Promise<ApplyOutcome & { readonly warnings: string[] }> {
    const outcome = await this.commit(options, call, async (plan) => {
      if (this.parts.requiresAuth === true && setup.authentication === false) throw refuse("authRequired");
      await planSetup(setup, plan);
      const agreed = new AgreedRecord(plan.member.state.namedRecords, "file");
      if (!options.dryRun) await agreed.planCommand(setup, plan);
      planKept(setup, plan, this.leftovers.hasFile);
      const schedule = setup.backup && scheduleOf(setup.backup);
      if (schedule !== undefined && !options.dryRun) await options.probe(schedule);
    });
    return { ...outcome, warnings: options.dryRun ? rolloutWarnings(setup, this.parts.member.state) : [] };
  }

  newPasswordHashes(call: Pick<Call, "canceled">): PasswordHashes {
    return new PasswordHashes(this.parts.bcryptCost, call);
  }

  /** Lets `fill` compute a plan from the current state, and writes it as one log entry. Repeats both after a conflict. */
  async commit(
    options: CommitOptions,
    call: Call,
    fill: (plan: Plan) => Promise<void>,
  ): Promise<ApplyOutcome> {
    const { member } = this.parts;
    const { dryRun, prune, passwords = this.newPasswordHashes(call) } = options;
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
    if (call.canceled) throw refuse("canceled");
    const who = { caller: call.caller, remote: call.remote };
    const report = (error?: unknown): void => {
      for (const detail of changes.flatMap((change) => changeTexts(change, charactersMax)))
        audit.record(who, { action: "Apply", detail, error });
    };
    try {
      // A command that also stores the agreed file is exempt from the request size limit, which it could exceed.
      const isBounded = command.records.some(({ kind }) => kind === agreedSetupKind.id);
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
