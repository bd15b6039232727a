/** Runs the steps of a plan and waits for the member. After a failure, undoes them and starts what ran before. */
import { existsSync, readFileSync, rmSync, statSync } from "node:fs";
import { messageOf } from "../../../base/errors";
import type { ServerOptions } from "../../../config/server-options";
import { systemDisk } from "../../../storage/disk";
import { hasRingFile, readRingFile } from "../../../storage/encryption/ring-file";
import { whileWaiting } from "../../framework/progress";
import { isSameFile } from "../../running-server";
import { readVariablesFile, type Variables, withVariables } from "./environment-file";
import { decideWait, isOverdue } from "./rules/restart";
import { type Readiness, readinessOf, readService, type RunningMember } from "./running-member";
import { flagOf, givenBy, otherVariables, type Warn, without } from "./settings";
import { isExecutableInstalled, type Plan, restartService } from "./steps";
import type { MachineSurvey } from "./survey";
import { installCommand, installFile, paths, run, textIn, unitProperty, unitVariables } from "./system";
import { restarterOf } from "./terminal-member";
import { forget } from "./unfinished";

/** After this time, the installed settings are presumed to have worked, even if no run has seen that. */
const previousSettingsMsMax = 86_400_000;
const logHint = 'see "journalctl -u keelson"';

const isKeySetting = (name: string): boolean => name.startsWith("KEELSON_ENCRYPTION_");
const keySettingsIn = (text: string): Variables =>
  without(readVariablesFile(text, paths.environment), (name) => !isKeySetting(name));

/** Empty unless the settings have changed since the member was last in sync. */
export function returnHint(): string {
  const { previousEnvironment: previous, environment } = paths;
  if (!existsSync(previous) || textIn(previous) === textIn(environment)) return "";
  return ` To return to the previous settings, run: sudo cp ${previous} ${environment} && ${installCommand} --force`;
}

/** The environment file may have been edited since the service started. */
function settingsOf({ environment }: RunningMember): string {
  const text = textIn(paths.environment) ?? "";
  const [inFile, inUnit] = [readVariablesFile(text, paths.environment), unitVariables()];
  const isSetting = (name: string): boolean =>
    name in inFile ||
    (environment[name] !== inUnit[name] && (/^(?:KEELSON|ETCD)_/.test(name) || otherVariables.test(name)));
  return withVariables(
    text,
    without(environment, (name) => !isSetting(name)),
  );
}

export async function executePlan(
  survey: MachineSurvey,
  { steps }: Plan,
  wasSafeToStop: boolean,
): Promise<Readiness> {
  const { options, running } = survey;
  const resume = steps.length > 0 && running !== undefined ? prepareReturn(survey, running) : undefined;
  const savedAtMs = statSync(paths.previousEnvironment, { throwIfNoEntry: false })?.mtimeMs ?? 0;
  if (existsSync(paths.environment) && Date.now() > savedAtMs + previousSettingsMsMax)
    installFile(paths.previousEnvironment, textIn(paths.environment)!);
  const isUpgrade = running !== undefined && !isSameFile(`/proc/${running.pid}/exe`, "/proc/self/exe");
  const undos: (() => unknown)[] = [];
  let readiness: Readiness;
  try {
    for (const [at, step] of steps.entries()) {
      const done = Promise.try(() => step.run((undo) => undos.unshift(undo)));
      await whileWaiting(`Step ${at + 1}`, done).catch((error: unknown) => {
        throw new Error(`step ${at + 1} failed: ${messageOf(error)}`);
      });
    }
    readiness = await awaitMember(options, wasSafeToStop);
  } catch (error) {
    const outcome =
      resume === undefined
        ? `${options.name} is not serving. ${retryHint()}`
        : await rollBack(undos, resume, isUpgrade);
    throw new Error(`${messageOf(error)}. ${outcome}`, { cause: error });
  }
  if (isOverdue({ state: readiness.state, wasSafeToStop }))
    throw new Error(`${options.name} is not in sync: ${readiness.reason}; ${logHint}.${returnHint()}`);
  return readiness;
}

const retryHint = (): string =>
  `Fix the cause, and run ${installCommand} with any corrected flags after "--".${returnHint()}`;

/** Starts the member with its previous settings, and describes the result. */
type Resume = (executable?: string) => Promise<string>;

/** Undoes the steps and restarts the member with its previous settings. Describes the result, even if the rollback fails. */
async function rollBack(
  undos: readonly (() => unknown)[],
  resume: Resume,
  isUpgrade: boolean,
): Promise<string> {
  try {
    for (const undo of undos) await whileWaiting("Undoing the changes", Promise.try(undo));
    return await (isUpgrade ? resumeAfterUpgrade(resume) : resume());
  } catch (error) {
    return `The return to the previous settings failed too: ${messageOf(error)}. ${retryHint()}`;
  }
}

async function resumeAfterUpgrade(resume: Resume): Promise<string> {
  let outcome: string;
  try {
    outcome = await resume();
  } catch {
    // The upgrade of the last member raises the feature level, and the previous release cannot open such data.
    installFile(paths.executable, readFileSync("/proc/self/exe"), 0o755);
    return resume(paths.executable);
  }
  return isExecutableInstalled() ? outcome : `${outcome} The previous executable was restored.`;
}

/** Throws unless the service runs as this run has asked. Only its process shows all that drop-ins override. */
export function requireInEffect({ text, requested }: MachineSurvey, warn: Warn): void {
  const service = readService({});
  if (service === undefined) return;
  const hint = `remove the override, which is in ${paths.environment} or in "systemctl cat keelson"`;
  if (![paths.executable, "/proc/self/exe"].some((path) => isSameFile(`/proc/${service.pid}/exe`, path)))
    throw new Error(`the service is running, but not from ${paths.executable}; ${hint}`);
  const inFile = readVariablesFile(text, paths.environment);
  const wanted = without(givenBy([], inFile).variables, (name) => !(name in inFile));
  for (const name of [...requested, ...Object.keys(wanted)]) {
    if ((wanted[name] ?? "") === (service.variables[name] ?? "")) continue;
    const problem = `the service is running, but with another value of ${name}; ${hint}`;
    if (requested.includes(name)) throw new Error(problem);
    warn(problem);
  }
}

/** Returns a function that starts the member as it runs now, once the steps are undone, and describes the result. */
function prepareReturn(
  { isService, layout, text, unfinished }: MachineSurvey,
  running: RunningMember,
): Resume {
  const { dataDirectory } = layout.present;
  const keyId = () =>
    hasRingFile(dataDirectory, systemDisk()) && readRingFile(dataDirectory, systemDisk()).wrapped.keyId;
  const keyIdBefore = keyId();
  const restart = isService ? undefined : restarterOf(running);
  const previous = settingsOf(running);
  if (isService && unitProperty("SubState") === "running") installFile(paths.previousEnvironment, previous);
  return async (executable) => {
    const notes: string[] = [];
    let { pid } = running;
    const hasNewKey = keyId() !== keyIdBefore;
    if (hasNewKey)
      notes.push("It keeps the new encryption settings, because its data already requires them.");
    if (existsSync(`/proc/${pid}/exe`)) notes.push("It was not restarted.");
    else if (restart === undefined) {
      const kept = without(readVariablesFile(previous, paths.environment), isKeySetting);
      if (textIn(paths.environment) !== previous) {
        installFile(paths.failedEnvironment, text);
        notes.push(`Your edits are in ${paths.failedEnvironment}.`);
      }
      installFile(
        paths.environment,
        hasNewKey ? withVariables(previous, { ...kept, ...keySettingsIn(text) }) : previous,
      );
      restartService();
    } else {
      run("systemctl", "daemon-reload");
      const keys = keySettingsIn(unfinished.text);
      const names = hasNewKey ? Object.keys({ ...running.variables, ...keys }).filter(isKeySetting) : [];
      pid = restart(
        names.map((name) => `--${flagOf(name)}=${keys[name] ?? ""}`),
        executable,
      );
      notes.push(`It is now the background process ${pid}, and logs to the journal.`);
    }
    rmSync(paths.previousEnvironment, { force: true });
    const { state, reason } = await awaitMember(running.options, false, isService ? undefined : pid);
    forget();
    if (state !== "in sync") notes.push(`It is not ready yet: ${reason}`);
    return [`${running.options.name} is running with its previous settings.`, ...notes].join(" ");
  };
}

/** Waits for the service, or for the process `pid`. Throws if it exits, or waits for something on this machine. */
function awaitMember(options: ServerOptions, wasSafeToStop: boolean, pid?: number): Promise<Readiness> {
  const isRunning = (): boolean =>
    pid === undefined ? unitProperty("SubState") === "running" : existsSync(`/proc/${pid}/exe`);
  const wait = async (): Promise<Readiness> => {
    for (const startedAtMs = performance.now(); ; await Bun.sleep(250)) {
      if (pid === undefined) requireServiceAlive();
      else if (!isRunning()) throw new Error(`process ${pid} exited; see "journalctl -t keelson"`);
      const readiness = await readinessOf(options);
      const waitedMs = performance.now() - startedAtMs;
      if (readiness.state === "in sync" && isRunning()) return readiness;
      const verdict = decideWait({ state: readiness.state, wasSafeToStop }, waitedMs);
      if (verdict === "fail") throw new Error(`${options.name} cannot start: ${readiness.reason}`);
      if (verdict === "stop waiting") return readiness;
    }
  };
  return whileWaiting(`Waiting for ${options.name}`, wait());
}

function requireServiceAlive(): void {
  // If the unit is dead and systemd has no job queued for it, a dependency such as a mount has failed.
  const isAbandoned = /^0?$/.test(unitProperty("Job")) && unitProperty("SubState") === "dead";
  const hasFailed = isAbandoned || /^(?:auto-restart|failed)/.test(unitProperty("SubState"));
  if (!hasFailed) return;
  const code = unitProperty("ExecMainStatus");
  const failure = code === "0" ? "failed to start" : `exited with code ${code}`;
  throw new Error(`keelson.service ${failure}; ${logHint}`);
}
