/** `keelson init systemd --install`: makes this machine's member a service, or applies changes to that service. */
import { existsSync } from "node:fs";
import { messageOf } from "../../../base/errors";
import type { ServerOptions } from "../../../config/server-options";
import { readConnection } from "../../connection-flags";
import { confirm } from "../../framework/confirm";
import { complain, printLines } from "../../framework/output";
import { whileWaiting } from "../../framework/progress";
import { type Credentials, type Readiness, readinessOf, stopProblemOf } from "./running-member";
import { type Plan, planSteps } from "./steps";
import { type Survey, surveyMachine } from "./survey";
import { unitProperty } from "./system";

const startTimeoutMs = 600_000;
/** A member that did not serve before may be waiting for machines that are set up after this one. */
const peersTimeoutMs = 10_000;
const notInSyncExitCode = 3;
const logHint = 'see "journalctl -u keelson"';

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
  const isJson = flags.writeOut === "json";
  const show = (line: string): void => (isJson ? complain(line) : printLines([line]));
  const { login, token } = await readConnection(flags, {}, complain);
  const credentials = { login, token };
  const { survey, plan, wasServing } = await prepare(serverFlags, flags, credentials);
  const { name } = survey.options;
  const steps = textsOf(plan);
  for (const warning of plan.warnings) complain(`warning: ${warning}`);
  show(steps.length === 0 ? "keelson.service is up to date." : `Plan for ${name}:`);
  for (const [at, text] of steps.entries()) {
    const [first, ...details] = text.split("\n");
    show(`${String(at + 1).padStart(3)}. ${first}`);
    for (const detail of details) show(`       ${detail}`);
  }
  const report = { name, steps, warnings: plan.warnings, dryRun: flags.dryRun === true };
  if (report.dryRun) return printLines([isJson ? JSON.stringify(report) : "Dry run: nothing was changed."]);

  if (steps.length > 0 && flags.yes !== true) {
    await confirm(flags, "Continue?");
    // The prompt may have been open for hours, or on several machines at once.
    if (!Bun.deepEquals(textsOf((await prepare(serverFlags, flags, credentials)).plan), steps))
      throw new Error("the plan is out of date, and nothing was changed; run the command again");
  }
  for (const [at, step] of plan.steps.entries()) {
    await whileWaiting(
      `Step ${at + 1}`,
      Promise.try(() => step.run()),
    ).catch((error: unknown) => {
      throw new Error(`step ${at + 1} failed: ${messageOf(error)}; fix the cause, and run the command again`);
    });
  }
  const { state, reason } = await whileWaiting(
    `Waiting for ${name}`,
    awaitMember(survey.options, wasServing),
  );
  const inSync = state === "in sync";
  const summary = `${name} is running as keelson.service, ${inSync ? "and is in sync." : `but is not ready yet: ${reason}`}`;
  printLines([isJson ? JSON.stringify({ ...report, inSync, reason }) : summary]);
  return inSync || !survey.hasData || flags.force === true ? 0 : notInSyncExitCode;
}

const textsOf = ({ steps }: Plan): string[] => steps.map(({ text }) => text);

async function prepare(
  serverFlags: readonly string[],
  { force }: InstallFlags,
  credentials: Credentials,
): Promise<{ survey: Survey; plan: Plan; wasServing: boolean }> {
  const survey = await surveyMachine(serverFlags, credentials);
  const plan = planSteps(survey);
  const wasServing = plan.stopsMember && survey.hasData && force !== true;
  const problem = wasServing ? await stopProblemOf(survey.running!, credentials) : undefined;
  if (problem !== undefined)
    throw new Error(
      `${problem.replace(/\.?$/, ".")} Nothing was changed. If downtime is acceptable, pass --force.`,
    );
  return { survey, plan, wasServing };
}

/** Throws if the service exits or does not respond, or if a member that was serving does not catch up. */
async function awaitMember(options: ServerOptions, wasServing: boolean): Promise<Readiness> {
  for (const startedAtMs = performance.now(); ; await Bun.sleep(250)) {
    if (/^(?:auto-restart|failed)/.test(unitProperty("SubState")))
      throw new Error(`keelson.service exited with code ${unitProperty("ExecMainStatus")}; ${logHint}`);
    const readiness = await readinessOf(options);
    const waitedMs = performance.now() - startedAtMs;
    if (readiness.state === "in sync" && unitProperty("SubState") === "running") return readiness;
    if (readiness.state === "waiting" && !wasServing && waitedMs > peersTimeoutMs) return readiness;
    if (waitedMs > startTimeoutMs)
      throw new Error(`${options.name} is not in sync: ${readiness.reason}; ${logHint}`);
  }
}
