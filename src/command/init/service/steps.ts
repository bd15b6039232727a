/** The changes that turn what `survey.ts` found into a running service. Each can be repeated after an interruption. */
import { chownSync, existsSync, lstatSync, readFileSync, rmSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { keelsonVersion } from "../../../base/version";
import { isFlagName } from "../../../config/flags";
import { shown } from "../../../config/secret-settings";
import { secrecyOf } from "../../../config/settings";
import { deploymentFiles } from "../../../deploy/files";
import { systemDisk } from "../../../storage/disk";
import { lockFileName } from "../../../storage/lock";
import { makeReadableDirectory, writeWholeFile } from "../directory";
import { listOf } from "./directories";
import { readVariablesFile } from "./environment-file";
import { moveDirectory } from "./move-directory";
import { type Survey, textIn, type Unfinished } from "./survey";
import { hasServiceUser, isWithin, paths, run, serviceIds, unitProperty } from "./system";

const stopTimeoutMs = 60_000;

export interface Step {
  readonly text: string;
  run(): unknown;
}

export interface Plan {
  readonly steps: readonly Step[];
  readonly stopsMember: boolean;
  readonly warnings: readonly string[];
}

const stepIf = (isNeeded: boolean, text: string, action: () => unknown): Step[] =>
  isNeeded ? [{ text, run: action }] : [];

/** A private file is readable by the service's group. */
function install(path: string, content: string | Uint8Array, mode = 0o640): void {
  writeWholeFile(path, content, mode, mode === 0o640 ? serviceIds().gid : undefined);
  for (let parent = dirname(path); parent !== "/"; parent = dirname(parent))
    systemDisk().syncDirectory(parent);
}

export function planSteps(survey: Survey): Plan {
  const { running, isService, text, moves, directories } = survey;
  const files = deploymentFiles("systemd");
  const unit = files.get("keelson.service")!;
  const warnings = [...survey.warnings, ...checkUnit(unit)];
  const dropIn = dropInOf(survey);
  const preparations = [
    ...stepIf(!isExecutableInstalled(), `Install Keelson ${keelsonVersion} as ${paths.executable}`, () =>
      install(paths.executable, readFileSync(process.execPath), 0o755),
    ),
    ...stepIf(!hasServiceUser(), "Create the user keelson", () => {
      install(paths.user, files.get("keelson.sysusers")!, 0o644);
      run("systemd-sysusers", paths.user);
    }),
    ...[...survey.copies.missing].map(([to, from]) => ({
      text: `Copy ${from} to ${to}`,
      run: () => install(to, readFileSync(from)),
    })),
    ...stepIf(!existsSync(paths.unit), `Write ${paths.unit}`, () => install(paths.unit, unit, 0o644)),
    ...stepIf(textIn(paths.dropIn) !== dropIn, `Write ${paths.dropIn}`, () => {
      makeReadableDirectory(paths.backups);
      install(paths.dropIn, dropIn, 0o644);
    }),
  ];
  const writesSettings =
    textIn(paths.environment) !== text || existsSync(paths.unfinished) || moves.length > 0;
  const starts = !isService || preparations.length > 0 || writesSettings || isOutdated(survey);
  const remember = (): void => {
    if (writesSettings)
      install(paths.unfinished, JSON.stringify({ text, moves } satisfies Unfinished), 0o600);
  };
  const steps = [
    ...preparations,
    ...stepIf(
      running !== undefined && !isService,
      `Stop the running member (process ${running?.pid})`,
      () => {
        remember();
        return stopProcess(running!.pid);
      },
    ),
    ...moves.map((move) => ({
      text: `Move ${move.from} to ${move.to}`,
      run() {
        remember();
        systemDisk().makeDirectory(dirname(move.to));
        return moveDirectory(move);
      },
    })),
    ...listOf(directories).flatMap((path) =>
      stepIf(
        !isService,
        survey.hasData ? `Make keelson the owner of ${path}` : `Use ${path}, which has no data yet`,
        () => handOver(path),
      ),
    ),
    // After the move, because without this file nobody can start the service on an empty directory.
    ...stepIf(writesSettings, [`Write ${paths.environment}`, ...changesIn(text)].join("\n"), () => {
      install(paths.environment, text);
      rmSync(paths.unfinished, { force: true });
      systemDisk().syncDirectory(paths.configuration);
    }),
    ...stepIf(unitProperty("UnitFileState") !== "enabled", "Enable keelson.service", () =>
      run("systemctl", "enable", "keelson"),
    ),
    ...stepIf(starts, `${isService ? "Restart" : "Start"} keelson.service`, () => {
      run("systemctl", "daemon-reload");
      // Not `restart --no-block`, after which the old process would still answer that it is ready.
      run("sh", "-c", "trap '' INT HUP; systemctl stop keelson; systemctl start --no-block keelson");
    }),
  ];
  return { steps, stopsMember: starts && running !== undefined, warnings };
}

function isExecutableInstalled(): boolean {
  if (process.execPath === paths.executable) return (statSync(paths.executable).mode & 0o005) === 0o005;
  // A link may lead into a home directory.
  const isFile = lstatSync(paths.executable, { throwIfNoEntry: false })?.isFile() === true;
  return isFile && readFileSync(paths.executable).equals(readFileSync(process.execPath));
}

/** An installed unit is never replaced, because it may have been edited. Returns warnings. */
function checkUnit(unit: string): string[] {
  const path = existsSync(paths.unit) ? paths.unit : unitProperty("FragmentPath");
  const present = textIn(path);
  if (present === undefined || present === unit) return [];
  const lacking = unit
    .match(/^(?:EnvironmentFile|ExecStart|User)=.*\n/gm)!
    .find((line) => !present.includes(line));
  if (lacking !== undefined)
    throw new Error(
      `${path} was not written by keelson init (it lacks ${lacking.trim()}); stop and remove that unit first`,
    );
  return [
    `keeping ${path}, which differs from this release's unit; to replace it, delete it and run this command again`,
  ];
}

/**
 * Earlier entries stay, because the backup schedule is read only when a member is taken over. All of /var/backups is listed, so
 * that a directory which is created there later needs no restart.
 */
function dropInOf({ directories, outputDirectories }: Survey): string {
  const isElsewhere = (path: string): boolean =>
    !isWithin(paths.state, path) && !isWithin(paths.backups, path);
  const quoted = (path: string): string => JSON.stringify(path.replaceAll("%", "%%"));
  const earlier = textIn(paths.dropIn)?.match(/^ReadWritePaths=.*/gm) ?? [];
  const data = listOf(directories).filter(isElsewhere);
  const writable = [paths.backups, ...data, ...outputDirectories.filter(isElsewhere)];
  return [
    "[Unit]",
    ...data.map((path) => `RequiresMountsFor=${quoted(path)}`),
    "[Service]",
    ...new Set([...earlier, ...writable.map((path) => `ReadWritePaths=${quoted(`-${path}`)}`)]),
    "",
  ].join("\n");
}

/** Whether something that the service reads at its start has changed since then. */
function isOutdated({ running, options, text, copies, directories }: Survey): boolean {
  const changedAtMs = (path: string): number => statSync(path, { throwIfNoEntry: false })?.ctimeMs ?? 0;
  const startedAtMs = changedAtMs(join(directories.dataDirectory, lockFileName));
  const files = [paths.executable, paths.environment, paths.unit, dirname(paths.dropIn), ...copies.inputs];
  const variables = Object.entries(readVariablesFile(text, paths.environment));
  return (
    [...files, options.configFile?.path ?? ""].some((path) => changedAtMs(path) > startedAtMs) ||
    variables.some(([name, value]) => running!.environment[name] !== value)
  );
}

/** The variables that differ from the installed file, without secrets. */
function changesIn(text: string): string[] {
  const before = readVariablesFile(textIn(paths.environment) ?? "", paths.environment);
  const after = readVariablesFile(text, paths.environment);
  return Object.keys({ ...before, ...after })
    .filter((name) => before[name] !== after[name])
    .map((name) => {
      const flag = /^KEELSON_(.*)/.exec(name)?.[1]!.toLowerCase().replaceAll("_", "-") ?? "";
      return `${name}=${shown(isFlagName(flag) ? secrecyOf(flag) : "value", after[name] ?? "")}`;
    });
}

async function stopProcess(pid: number): Promise<void> {
  process.kill(pid, "SIGTERM");
  // The process may remain as a zombie. Its files are closed when its other threads have exited.
  const isRunning = (): boolean =>
    existsSync(`/proc/${pid}/exe`) || systemDisk().list(`/proc/${pid}/task`).length > 1;
  for (const endMs = performance.now() + stopTimeoutMs; isRunning(); await Bun.sleep(50))
    if (performance.now() > endMs)
      throw new Error(`process ${pid} did not stop within ${stopTimeoutMs / 1_000} s`);
}

function handOver(path: string): void {
  const { uid, gid } = serviceIds();
  makeReadableDirectory(dirname(path));
  systemDisk().makeDirectory(path);
  if (isWithin(paths.state, path)) chownSync(paths.state, uid, gid);
  run("chown", "-hR", `${uid}:${gid}`, `${path}/`);
}
