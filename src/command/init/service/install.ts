/** `keelson init systemd --install`: makes this machine's member a service, or applies changes to that service. */
import { existsSync, rmSync } from "node:fs";
import { assert } from "../../../base/assert";
import { messageOf } from "../../../base/errors";
import type { DirectoryLock } from "../../../storage/lock";
import { readConnection } from "../../connection-flags";
import { confirm } from "../../framework/confirm";
import { complain, printLines } from "../../framework/output";
import { executePlan, requireInEffect, returnHint } from "./execute";
import { refreshCopies } from "./refresh-copies";
import { exitCodeOf, stopRuleOf } from "./rules/restart";
import { checkStop, type Credentials, type StopCheck } from "./running-member";
import type { Warn } from "./settings";
import { type Plan, planSteps } from "./steps";
import { type MachineSurvey, surveyMachine } from "./survey";
import { installCommand, lockInstallation, paths, run } from "./system";

/** That of RHEL 8. The unit's `@system-service` is unknown before it. */
const oldestSystemd = 239;

export interface InstallFlags {
  readonly yes: boolean | undefined;
  readonly dryRun: boolean | undefined;
  readonly force: boolean | undefined;
  readonly user: string | undefined;
  readonly tokenFile: string | undefined;
  readonly writeOut: string;
}

export async function installService(
  serverFlags: readonly string[],
  flags: InstallFlags,
): Promise<number | void> {
  requireSupportedMachine();
  const warnings: string[] = [];
  // They are printed at once, because they may explain a refusal.
  const warn = (warning: string): void => {
    if (warnings.includes(warning)) return;
    warnings.push(warning);
    complain(`warning: ${warning}`);
  };
  const isJson = flags.writeOut === "json";
  const show = (line: string): void => (isJson ? complain(line) : printLines([line]));
  const { login, token } = await readConnection(flags, {}, complain);
  let lock = await takeLock();
  let { survey, plan, wasSafeToStop } = await prepare(serverFlags, flags, { login, token }, warn);
  const { name } = survey.options;
  const steps = textsOf(plan);
  for (const line of previewOf(name, steps)) show(line);
  const report = { name, steps, warnings, dryRun: flags.dryRun === true };
  if (report.dryRun) return printLines([isJson ? JSON.stringify(report) : "Dry run: nothing was changed."]);

  if (steps.length > 0 && flags.yes !== true) {
    // The prompt may stay open for hours, so let the timer update the copies meanwhile, and plan again afterwards.
    lock.release();
    await confirm(flags, "Continue?");
    lock = await takeLock();
    ({ survey, plan, wasSafeToStop } = await prepare(serverFlags, flags, { login, token }, warn));
    if (!Bun.deepEquals(textsOf(plan), steps))
      throw new Error("the plan is out of date, and nothing was changed; run the command again");
  }
  const { state, reason } = await executePlan(survey, plan, wasSafeToStop);
  const inSync = state === "in sync";
  refreshCopies(lock);
  requireInEffect(survey, warn);
  if (inSync) await finishInstallation(survey, warn);
  else showNextSteps(survey, show);
  const summary = `${name} is running as keelson.service, ${inSync ? successOf(survey) : `but is not ready yet: ${reason}`}`;
  printLines([isJson ? JSON.stringify({ ...report, inSync, reason }) : summary]);
  return exitCodeOf({ inSync, hasData: survey.hasData, isForced: flags.force === true });
}

/** The installer does not wait for a standby's source, so "in sync" would be misleading. The cluster may also be promoted. */
function successOf({ options }: MachineSurvey): string {
  return options.standby === undefined
    ? "and is in sync."
    : 'and is ready. To see whether it follows the source in --standby-of, run "keelson status".';
}

function requireSupportedMachine(): void {
  if (!existsSync("/run/systemd/system")) throw new Error("--install requires a machine that runs systemd");
  if (process.getuid?.() !== 0) throw new Error("--install requires root; run it with sudo");
  if (!Bun.isStandaloneExecutable)
    throw new Error('--install requires the executable; build it with "npm run build"');
  const version = Number(/\d+/.exec(run("systemctl", "--version")));
  if (version < oldestSystemd)
    throw new Error(`--install requires systemd ${oldestSystemd} or later, but this machine has ${version}`);
}

function previewOf(name: string, steps: readonly string[]): string[] {
  if (steps.length === 0) return ["keelson.service is up to date."];
  const lines = steps.flatMap((text, at) => {
    const [first, ...details] = text.split("\n");
    return [`${String(at + 1).padStart(3)}. ${first}`, ...details.map((detail) => `       ${detail}`)];
  });
  return [`Plan for ${name}:`, ...lines];
}

/** A member that is in sync has shown that its settings work, so the files saved for a rollback or retry are deleted. */
async function finishInstallation({ hasData, options }: MachineSurvey, warn: Warn): Promise<void> {
  for (const path of [paths.previousEnvironment, paths.failedEnvironment, paths.unfinished])
    rmSync(path, { force: true });
  if (hasData) return;
  // A new member learns the backup schedule only from its cluster, so the survey is repeated after its next commit.
  await Bun.sleep(2 * options.backendBatchIntervalMs);
  const next = await surveyMachine([], warn).catch((error: unknown) => warn(messageOf(error)));
  if (next !== undefined && planSteps(next, warn).steps.length > 0)
    warn(`the service cannot write to the cluster's backup directory yet; run "${installCommand}" again`);
}

/** Tells the operator what to do about a member that is running, but is not in sync. */
function showNextSteps({ hasData, options }: MachineSurvey, show: (line: string) => void): void {
  if (hasData) {
    const hint = returnHint().trim();
    if (hint !== "") complain(hint);
  } else {
    const flags = options.standby === undefined ? "" : ", with the same --standby-* flags";
    show(
      `Set up any remaining machines${flags}. If backups go to a directory outside ${paths.backups}, run this command again once ${options.name} is in sync.`,
    );
  }
}

/** Waits for a refresh of the copies, which is brief. */
async function takeLock(): Promise<DirectoryLock> {
  for (let attempt = 0; attempt < 50; attempt++, await Bun.sleep(100)) {
    const lock = lockInstallation();
    if (lock !== undefined) return lock;
  }
  throw new Error("another installation is in progress on this machine; finish or cancel it first");
}

const textsOf = ({ steps }: Plan): string[] => steps.map(({ text }) => text);

async function prepare(
  serverFlags: readonly string[],
  { force }: InstallFlags,
  credentials: Credentials,
  warn: Warn,
): Promise<{ survey: MachineSurvey; plan: Plan; wasSafeToStop: boolean }> {
  const survey = await surveyMachine(serverFlags, warn);
  const plan = planSteps(survey, warn);
  const { running, options } = survey;
  const rule = stopRuleOf({
    stopsMember: plan.stopsMember,
    hasData: survey.hasData,
    isForced: force === true,
    isManaged: options.managed !== undefined,
    changesPeerTls:
      running?.options.listenPeerEndpoints[0]?.scheme !== options.listenPeerEndpoints[0]?.scheme,
  });
  if (rule.kind === "no check") return { survey, plan, wasSafeToStop: false };
  assert(running !== undefined, "a plan can stop only a running member");
  const check: StopCheck = rule.kind === "refused" ? rule : await checkStop(running, credentials);
  if (check.kind === "refused")
    throw new Error(
      `${check.reason.replace(/\.?$/, ".")} Nothing was changed. If downtime is acceptable, pass --force.`,
    );
  return { survey, plan, wasSafeToStop: check.kind === "safe" };
}
