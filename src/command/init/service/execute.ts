/** Runs the steps of a plan and waits for the member. After a failure, undoes them and starts what ran before. */
import { existsSync, readFileSync, rmSync, statSync } from "node:fs";
import { messageOf } from "../../../base/errors";
import type { ServerOptions } from "../../../config/server-options";
import { systemDisk } from "../../../storage/disk";
import { hasRingFile, readRingFile } from "../../../storage/encryption/ring-file";
import { whileWaiting } from "../../framework/progress";
import { isSameFile } from "../../running-server";
import { readVariablesFile, type Variables, withVariables } from "./environment-file";
import { type Readiness, readinessOf, readService, type RunningMember } from "./running-member";
import { flagOf, givenBy, otherVariables, type Warn, without } from "./settings";
import { isExecutableInstalled, type Plan, restartService } from "./steps";
import type { Survey } from "./survey";
import { installCommand, installFile, paths, run, textIn, unitProperty, unitVariables } from "./system";
import { restarterOf } from "./terminal-member";
import { forget } from "./unfinished";

const startTimeoutMs = 600_000;
/** A member that did not serve before may be waiting for machines that are set up after this one. */
const peersTimeoutMs = 10_000;
const blockedTimeoutMs = 45_000;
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

export async function executePlan(survey: Survey, { steps }: Plan, wasServing: boolean): Promise<Readiness> {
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
    readiness = await awaitMember(options, wasServing);
  } catch (error) {
    const advice = (): string =>
      `Fix the cause, and run ${installCommand} with any corrected flags after "--".${returnHint()}`;
    const back = async (): Promise<string> => {
      if (resume === undefined) return `${options.name} is not serving. ${advice()}`;
      for (const undo of undos) await whileWaiting("Undoing the changes", Promise.try(undo));
      if (!isUpgrade) return resume();
      return resume().then(
        (text) => (isExecutableInstalled() ? text : `${text} The previous executable was restored.`),
        () => {
          // The upgrade of the last member raises the feature level, and the previous release cannot open such data.
          installFile(paths.executable, readFileSync("/proc/self/exe"), 0o755);
          return resume(paths.executable);
        },
      );
    };
    const outcome = await back().catch(
      (second: unknown) =>
        `The return to the previous settings failed too: ${messageOf(second)}. ${advice()}`,
    );
    throw new Error(`${messageOf(error)}. ${outcome}`, { cause: error });
  }
  // The member is left running, because it may only be slow, or its peers may be down.
  if (readiness.state === "unreachable" || (wasServing && readiness.state !== "in sync"))
    throw new Error(`${options.name} is not in sync: ${readiness.reason}; ${logHint}.${returnHint()}`);
  return readiness;
}

/** Throws unless the service runs as this run has asked. Only its process shows all that drop-ins override. */
export function requireInEffect({ text, requested }: Survey, warn: Warn): void {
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
  { isService, layout, text, unfinished }: Survey,
  running: RunningMember,
): (executable?: string) => Promise<string> {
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
function awaitMember(options: ServerOptions, wasServing: boolean, pid?: number): Promise<Readiness> {
  const stateOf = (): string =>
    pid === undefined ? unitProperty("SubState") : existsSync(`/proc/${pid}/exe`) ? "running" : "failed";
  const wait = async (): Promise<Readiness> => {
    for (const startedAtMs = performance.now(); ; await Bun.sleep(250)) {
      // Without a job, a dependency such as a mount has failed.
      const isAbandoned = pid === undefined && /^0?$/.test(unitProperty("Job")) && stateOf() === "dead";
      if (isAbandoned || /^(?:auto-restart|failed)/.test(stateOf()))
        throw new Error(
          pid === undefined
            ? `${failureOfService()}; ${logHint}`
            : `process ${pid} exited; see "journalctl -t keelson"`,
        );
      const readiness = await readinessOf(options);
      const waitedMs = performance.now() - startedAtMs;
      if (readiness.state === "in sync" && stateOf() === "running") return readiness;
      if (readiness.state === "blocked" && waitedMs > blockedTimeoutMs)
        throw new Error(`${options.name} cannot start: ${readiness.reason}`);
      if (waitedMs > (readiness.state === "waiting" && !wasServing ? peersTimeoutMs : startTimeoutMs))
        return readiness;
    }
  };
  return whileWaiting(`Waiting for ${options.name}`, wait());
}

function failureOfService(): string {
  const code = unitProperty("ExecMainStatus");
  return `keelson.service ${code === "0" ? "failed to start" : `exited with code ${code}`}`;
}
