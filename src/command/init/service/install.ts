/** `keelson init systemd --install`: makes this machine's member a service, or applies changes to that service. */
import { existsSync, rmSync } from "node:fs";
import { messageOf } from "../../../base/errors";
import type { DirectoryLock } from "../../../storage/lock";
import { readConnection } from "../../connection-flags";
import { confirm } from "../../framework/confirm";
import { complain, printLines } from "../../framework/output";
import { refreshCopies } from "./copies";
import { executePlan, requireInEffect, returnHint } from "./execute";
import { checkStop, type Credentials, type StopCheck } from "./running-member";
import type { Warn } from "./settings";
import { type Plan, planSteps } from "./steps";
import { type Survey, surveyMachine } from "./survey";
import { installCommand, lockInstallation, paths, run } from "./system";

/** That of RHEL 8. The unit's `@system-service` is unknown before it. */
const oldestSystemd = 239;
const notInSyncExitCode = 3;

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
  if (!existsSync("/run/systemd/system")) throw new Error("--install requires a machine that runs systemd");
  if (process.getuid?.() !== 0) throw new Error("--install requires root; run it with sudo");
  if (!Bun.isStandaloneExecutable)
    throw new Error('--install requires the executable; build it with "npm run build"');
  const version = Number(/\d+/.exec(run("systemctl", "--version")));
  if (version < oldestSystemd)
    throw new Error(`--install requires systemd ${oldestSystemd} or later, but this machine has ${version}`);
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
  let { survey, plan, wasServing } = await prepare(serverFlags, flags, { login, token }, warn);
  const { name } = survey.options;
  const steps = textsOf(plan);
  show(steps.length === 0 ? "keelson.service is up to date." : `Plan for ${name}:`);
  for (const [at, text] of steps.entries()) {
    const [first, ...details] = text.split("\n");
    show(`${String(at + 1).padStart(3)}. ${first}`);
    for (const detail of details) show(`       ${detail}`);
  }
  const report = { name, steps, warnings, dryRun: flags.dryRun === true };
  if (report.dryRun) return printLines([isJson ? JSON.stringify(report) : "Dry run: nothing was changed."]);

  if (steps.length > 0 && flags.yes !== true) {
    // The prompt may stay open for hours, so let the timer update the copies meanwhile, and plan again afterwards.
    lock.release();
    await confirm(flags, "Continue?");
    lock = await takeLock();
    ({ survey, plan, wasServing } = await prepare(serverFlags, flags, { login, token }, warn));
    if (!Bun.deepEquals(textsOf(plan), steps))
      throw new Error("the plan is out of date, and nothing was changed; run the command again");
  }
  const { state, reason } = await executePlan(survey, plan, wasServing);
  const inSync = state === "in sync";
  refreshCopies(lock);
  requireInEffect(survey, warn);
  if (inSync)
    for (const path of [paths.previousEnvironment, paths.failedEnvironment, paths.unfinished])
      rmSync(path, { force: true });
  else if (survey.hasData && returnHint() !== "") complain(returnHint().trim());
  else if (!survey.hasData)
    show(
      `Set up any remaining machines. If backups go to a directory outside ${paths.backups}, run this command again once ${name} is in sync.`,
    );
  // A new member learns the backup schedule only from its cluster.
  if (inSync && !survey.hasData) {
    await Bun.sleep(2 * survey.options.backendBatchIntervalMs);
    const isComplete = await surveyMachine([], warn).then(
      (next) => planSteps(next, warn).steps.length === 0,
      (error: unknown) => warn(messageOf(error)),
    );
    if (isComplete === false)
      warn(`the service cannot write to the cluster's backup directory yet; run "${installCommand}" again`);
  }
  const summary = `${name} is running as keelson.service, ${inSync ? "and is in sync." : `but is not ready yet: ${reason}`}`;
  printLines([isJson ? JSON.stringify({ ...report, inSync, reason }) : summary]);
  return inSync || !survey.hasData || flags.force === true ? 0 : notInSyncExitCode;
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
): Promise<{ survey: Survey; plan: Plan; wasServing: boolean }> {
  const survey = await surveyMachine(serverFlags, warn);
  const plan = planSteps(survey, warn);
  if (!plan.stopsMember || !survey.hasData || force === true) return { survey, plan, wasServing: false };
  const { running, options } = survey;
  const changesTls =
    options.managed !== undefined &&
    running?.options.listenPeerEndpoints[0]?.scheme !== options.listenPeerEndpoints[0]?.scheme;
  const check: StopCheck = changesTls
    ? { kind: "refused", reason: "Members with and without TLS cannot reach each other" }
    : await checkStop(running!, credentials);
  if (check.kind === "refused")
    throw new Error(
      `${check.reason.replace(/\.?$/, ".")} Nothing was changed. If downtime is acceptable, pass --force.`,
    );
  return { survey, plan, wasServing: check.kind === "safe" };
}
