/**
 * The changes that turn what `survey.ts` found into a running service. Each can be repeated after an interruption, and
 * undone after a failure.
 */
import { existsSync, lchownSync, lstatSync, readFileSync, renameSync, rmSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { assert } from "../../../base/assert";
import { keelsonVersion } from "../../../base/version";
import { isFlagName } from "../../../config/flags";
import { shown } from "../../../config/secret-settings";
import { secrecyOf } from "../../../config/settings";
import { deploymentFiles } from "../../../deploy/files";
import { systemDisk } from "../../../storage/disk";
import { lockFileName } from "../../../storage/lock";
import { makeReadableDirectory } from "../directory";
import { listOf, located } from "./directories";
import { readVariablesFile } from "./environment-file";
import { moveDirectory, settleMove } from "./move-directory";
import { handOver, handOverData, isShared, type OnUndo, treeOf } from "./ownership";
import { type ChangeFacts, serviceChangesOf } from "./rules/restart";
import { flagOf, type Warn } from "./settings";
import type { MachineSurvey } from "./survey";
import { hasServiceUser, installFile, paths, run, textIn, unitProperty } from "./system";
import { stopProcess } from "./terminal-member";
import { forget, remember } from "./unfinished";
import { unitFilesOf } from "./unit-files";

export interface Step {
  readonly text: string;
  run(onUndo: OnUndo): unknown;
}

export interface Plan {
  readonly steps: readonly Step[];
  readonly stopsMember: boolean;
}

const sharedBackupsNote =
  "\nIf other members share this directory, backups may fail until they are all services";

const stepIf = (isNeeded: boolean, text: string, action: Step["run"]): Step[] =>
  isNeeded ? [{ text, run: action }] : [];

/** An undo keeps a new file if `keepsNew` is set. */
function replace(
  path: string,
  content: string | Uint8Array,
  mode: number,
  onUndo: OnUndo,
  keepsNew = false,
): void {
  const before = existsSync(path) ? { content: readFileSync(path), stats: statSync(path) } : undefined;
  installFile(path, content, mode);
  onUndo(() => {
    if (before === undefined) return keepsNew || rmSync(path);
    installFile(path, before.content, before.stats.mode & 0o777);
    return lchownSync(path, before.stats.uid, before.stats.gid);
  });
}

export function restartService(): void {
  run("systemctl", "daemon-reload");
  // Not `restart --no-block`, after which the old process would still answer that it is ready.
  run("sh", "-c", "trap '' INT HUP; systemctl stop keelson; systemctl start --no-block keelson");
}

/** The steps that leave a running member alone. */
function preparationsOf(survey: MachineSurvey, warn: Warn): Step[] {
  const { missing, leftover } = survey.inputs;
  return [
    ...stepIf(
      !isExecutableInstalled(),
      `Install Keelson ${keelsonVersion} as ${paths.executable}`,
      (onUndo) => replace(paths.executable, readFileSync(process.execPath), 0o755, onUndo, true),
    ),
    ...stepIf(!hasServiceUser(), "Create the user keelson", () => {
      installFile(paths.user, deploymentFiles("systemd").get("keelson.sysusers")!, 0o644);
      run("systemd-sysusers", paths.user);
    }),
    ...stepIf(leftover !== undefined, `Rename the unused ${leftover}`, () =>
      renameSync(leftover!, `${leftover}.unused-${Date.now()}`),
    ),
    // A failed service may already have encrypted its keys with a new master key.
    ...[...missing].flatMap(([to, from]) =>
      stepIf(true, `Copy ${from} to ${to}`, (onUndo) => replace(to, readFileSync(from), 0o640, onUndo, true)),
    ),
    ...[...unitFilesOf(survey, warn)].flatMap(([path, text]) =>
      stepIf(textIn(path) !== text, `Write ${path}`, (onUndo) => {
        makeReadableDirectory(paths.backups);
        replace(path, text, 0o644, onUndo);
      }),
    ),
  ];
}

/** Stops a member that was started by hand, moves its data, and makes the service's user the owner of its files. */
function takeOverOf({ running, unfinished, moves, layout, outputs, former, hasData }: MachineSurvey): Step[] {
  const directories = listOf(located(layout.targets));
  const shared = layout.contents
    .filter(isShared)
    .map(
      ({ directory }) =>
        `\n${directory} also has other files, so it keeps its owner, and the group keelson gets write access`,
    );
  return [
    ...stepIf(running !== undefined, `Stop the running member (process ${running?.pid})`, () => {
      remember(unfinished);
      return stopProcess(running!.pid);
    }),
    ...moves.flatMap(({ from, to }) =>
      stepIf(true, `Move ${from} to ${to}`, (onUndo) => {
        remember(unfinished);
        // The current data moves back. No earlier copy is kept, because the service may have voted since.
        onUndo(() => {
          settleMove({ from, to });
          return systemDisk().list(to).length > 0 && moveDirectory({ from: to, to: from });
        });
        makeReadableDirectory(dirname(to));
        return moveDirectory({ from, to });
      }),
    ),
    // Before the data, whose owner tells a repeated run who the former user was.
    ...outputs.flatMap(({ directory, list, isBackup }) =>
      stepIf(
        list !== undefined,
        `Make keelson the owner of the member's files in ${directory}${isBackup ? sharedBackupsNote : ""}`,
        (onUndo) => handOver(list!, former, onUndo, ({ uid }) => uid === former!.uid),
      ),
    ),
    {
      text: hasData
        ? `Make keelson the owner of the member's files in ${directories.join(" and ")}${shared.join("")}`
        : `Use ${directories.join(" and ")}, which has no data yet`,
      run: (onUndo) => handOverData(directories, former, onUndo),
    },
  ];
}

function memberStateOf({ running, isService }: MachineSurvey): ChangeFacts["member"] {
  if (running === undefined) return "stopped";
  return isService ? "service" : "started by hand";
}

export function planSteps(survey: MachineSurvey, warn: Warn): Plan {
  const { running, isService, text, moves } = survey;
  if (isService && moves.length > 0)
    throw new Error(`keelson.service is running; stop it before ${moves[0]!.from} is moved`);
  const preparations = preparationsOf(survey, warn);
  const copies = JSON.stringify(survey.inputs.copies);
  const { takesOver, writesSettings, start } = serviceChangesOf({
    member: memberStateOf(survey),
    movesData: moves.length > 0,
    wasInterrupted: existsSync(paths.unfinished),
    hasPreparations: preparations.length > 0,
    changesSettings: textIn(paths.environment) !== text,
  });
  const starts = start === "always" || isOutdated(survey);
  const steps = [
    ...preparations,
    ...stepIf(
      textIn(paths.copies) !== copies,
      `Record the originals of copied files in ${paths.copies}`,
      (onUndo) => replace(paths.copies, copies, 0o600, onUndo),
    ),
    ...(isService ? [] : takeOverOf(survey)),
    // After the move, because without this file nobody can start the service on an empty directory.
    ...stepIf(writesSettings, [`Write ${paths.environment}`, ...changesIn(text)].join("\n"), (onUndo) => {
      replace(paths.environment, text, 0o640, onUndo);
      if (takesOver) onUndo(() => remember(survey.unfinished));
      forget();
    }),
    ...stepIf(unitProperty("UnitFileState") !== "enabled", "Enable keelson.service", (onUndo) => {
      run("systemctl", "enable", "keelson");
      onUndo(() => run("systemctl", "disable", "keelson"));
    }),
    ...stepIf(starts, `${isService ? "Restart" : "Start"} keelson.service`, (onUndo) => {
      onUndo(() => run("systemctl", "stop", "keelson"));
      restartService();
    }),
  ];
  return { steps, stopsMember: starts && running !== undefined };
}

export function isExecutableInstalled(): boolean {
  if (process.execPath === paths.executable) return (statSync(paths.executable).mode & 0o005) === 0o005;
  // A link may lead into a home directory.
  const isFile = lstatSync(paths.executable, { throwIfNoEntry: false })?.isFile() === true;
  return isFile && readFileSync(paths.executable).equals(readFileSync(process.execPath));
}

/** Whether something that the service reads at its start has changed since then. */
function isOutdated({ running, options, text, inputs, layout }: MachineSurvey): boolean {
  assert(running !== undefined, "only a running service can be outdated");
  const changedAtMs = (path: string): number => statSync(path, { throwIfNoEntry: false })?.ctimeMs ?? 0;
  const startedAtMs = changedAtMs(join(layout.present.dataDirectory, lockFileName));
  const dropIns = treeOf(dirname(paths.dropIn));
  const files = [paths.executable, paths.environment, paths.unit, ...dropIns, ...inputs.files];
  const variables = Object.entries(readVariablesFile(text, paths.environment));
  return (
    [...files, options.configFile?.path ?? ""].some((path) => changedAtMs(path) > startedAtMs) ||
    variables.some(([name, value]) => running.environment[name] !== value)
  );
}

/** The variables that differ from the installed file, without secrets. */
function changesIn(text: string): string[] {
  const before = readVariablesFile(textIn(paths.environment) ?? "", paths.environment);
  const after = readVariablesFile(text, paths.environment);
  return Object.keys({ ...before, ...after })
    .filter((name) => before[name] !== after[name])
    .map((name) => {
      const flag = flagOf(name);
      return `${name}=${shown(isFlagName(flag) ? secrecyOf(flag) : "value", after[name] ?? "")}`;
    });
}
