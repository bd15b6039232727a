/** Works out the service's settings from the installed ones, a running member and the flags. Changes nothing. */
import { existsSync, readFileSync } from "node:fs";
import { BadUsage } from "../../../config/bad-usage";
import type { ServerOptions } from "../../../config/server-options";
import { startProblemsOf } from "../../check";
import { dataInWorkingDirectory, requireMasterKey, requireSameMember } from "./continuity";
import { type Copies, planCopies } from "./copies";
import {
  type Directories,
  hasData,
  listOf,
  located,
  outputDirectoriesOf,
  planMoves,
  targetsOf,
} from "./directories";
import { readVariablesFile, type Variables, withVariable } from "./environment-file";
import type { Move } from "./move-directory";
import {
  backupDestinationsOf,
  type Credentials,
  memberIn,
  readMember,
  requireFreePorts,
  type RunningMember,
} from "./running-member";
import { optionsOf, setupInputsOf, variablesOf } from "./settings";
import { isWithin, paths, unitProperty } from "./system";

const heading = `# Each server flag has a variable: --peers is KEELSON_PEERS. To apply a change, run:
#   sudo keelson init systemd --install
`;

/** Stored before a member is stopped, because its settings are lost with its process. */
export interface Unfinished {
  /** Of the environment file. */
  readonly text: string;
  readonly moves: readonly Move[];
}

export interface Survey extends Unfinished {
  readonly options: ServerOptions;
  readonly running: RunningMember | undefined;
  readonly isService: boolean;
  readonly hasData: boolean;
  readonly directories: Directories;
  readonly outputDirectories: readonly string[];
  readonly copies: Copies;
  readonly warnings: readonly string[];
}

export const textIn = (path: string): string | undefined =>
  existsSync(path) ? readFileSync(path, "utf8") : undefined;

/** Throws if the service could not start with the member's data. */
export async function surveyMachine(
  serverFlags: readonly string[],
  credentials: Credentials,
): Promise<Survey> {
  const unfinished = JSON.parse(textIn(paths.unfinished) ?? "null") as Unfinished | null;
  const installedText = unfinished?.text ?? textIn(paths.environment);
  const installed = readVariablesFile(installedText ?? "", paths.environment);
  const flags = variablesOf(serverFlags);
  const servicePid = Number(unitProperty("MainPID"));
  const named = flags["KEELSON_DATA_DIR"] || `${flags["KEELSON_NAME"] || "default"}.keelson`;
  const running =
    servicePid > 0
      ? readMember(servicePid)
      : [named, unfinished?.moves[0]?.from, installed["KEELSON_DATA_DIR"]]
          .map((path) => (path ? memberIn(path) : undefined))
          .find(Boolean);
  const adopted = servicePid > 0 ? undefined : running;
  if (installedText === undefined && adopted === undefined && serverFlags.length === 0)
    throw new BadUsage(
      `no member is running with the data directory ${named}; pass the server flags after "--"`,
    );

  const given = { ...adopted?.variables, ...flags };
  const environment = { ...(process.env as Variables), ...adopted?.environment, ...installed };
  const options = optionsOf({ ...installed, ...given });
  const present = located(options, process.cwd());
  const directories = targetsOf(options, present);
  const current = hasData(present) ? present : directories;
  const { problem, warnings } = startProblemsOf({ ...options, ...current }, environment);
  if (problem !== undefined) throw new BadUsage(problem);
  if (hasData(current)) await requireMasterKey(options, current.dataDirectory);
  if (running !== undefined && hasData(current)) requireSameMember(running.options, options);
  const setup = setupInputsOf(options, environment);
  const copies = planCopies(given, installed, options, setup);
  const moves =
    unfinished?.moves ?? planMoves(present, directories, [process.cwd(), ...copies.missing.values()]);

  // The service must never start empty while the member's data is elsewhere.
  const kept = new Set([
    ...listOf(located(directories, "/")),
    ...listOf(present),
    ...moves.map(({ from }) => from),
  ]);
  const earlier = running
    ? located(running.options, running.workingDirectory)
    : located(
        { dataDirectory: installed["KEELSON_DATA_DIR"] ?? named, walDirectory: undefined },
        process.cwd(),
      );
  const isUsed = hasData(current) || (unfinished !== null && moves.length > 0);
  const ignored = dataInWorkingDirectory().filter((path) => !kept.has(path));
  const abandoned =
    listOf(earlier).find((path) => !kept.has(path) && (running || hasData(earlier))) ??
    moves.find(({ to }) => !kept.has(to))?.to ??
    (isUsed ? undefined : ignored[0]);
  if (abandoned !== undefined)
    throw new Error(
      `${abandoned} belongs to a member, but the service would use ${listOf(directories).join(" and ")}; pass that member's --data-dir and --wal-dir, or stop it and move the directory away`,
    );

  await requireFreePorts(options, running);
  const scheduled = adopted && isUsed ? await backupDestinationsOf(adopted, credentials) : [];
  const destinations = [...setup.backupDestinations, ...(scheduled ?? [])];
  const variables = {
    ...copies.variables,
    ...setup.passwordVariables,
    KEELSON_DATA_DIR: directories.dataDirectory,
    KEELSON_WAL_DIR: directories.walDirectory ?? "",
  };
  return {
    text: Object.entries(variables)
      .filter(([name, value]) => value !== (installed[name] ?? ""))
      .reduce((text, [name, value]) => withVariable(text, name, value), installedText ?? heading),
    moves,
    options,
    running,
    isService: servicePid > 0,
    hasData: isUsed,
    directories,
    outputDirectories: outputDirectoriesOf(options, destinations),
    copies,
    warnings: [
      ...warnings,
      ...warningsAbout(given, installed, copies),
      ...ignored.map((path) => `${path} contains data that the service does not use`),
      ...(scheduled
        ? []
        : [
            `cannot read the backup schedule, so backups outside ${paths.backups} may fail; if authentication is enabled, pass --user`,
          ]),
    ],
  };
}

function warningsAbout(given: Variables, installed: Variables, { inputs }: Copies): string[] {
  // An old master key may still be needed for copies of the data.
  const unused = Object.keys(given)
    .filter((name) => !name.startsWith("KEELSON_ENCRYPTION_"))
    .map((name) => installed[name] ?? "")
    .filter((path) => isWithin(`${paths.configuration}/secrets`, path) && !inputs.includes(path));
  return [
    ...unused.map((path) => `the service no longer uses ${path}; delete it when you do not need it`),
    ...(given["KEELSON_ENCRYPTION_KEY_COMMAND"]
      ? ["the key command will run as the user keelson, without your variables and home directory"]
      : []),
  ];
}
