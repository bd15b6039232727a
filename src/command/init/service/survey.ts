/** Works out the service's settings from the installed ones, a running member and the flags, and checks them. */
import { existsSync, statSync } from "node:fs";
import { join } from "node:path";
import { BadUsage } from "../../../config/bad-usage";
import type { ServerOptions } from "../../../config/server-options";
import { isUrl } from "../../../destination/destination";
import { lockFileName } from "../../../storage/lock";
import { startProblemsOf } from "../../check";
import { configEdits, withConfigRecord } from "./config-edits";
import {
  dataInWorkingDirectory,
  requireNoAbandonedData,
  requireSameMember,
  storedNeedsOf,
} from "./continuity";
import {
  type Directories,
  hasData,
  type Layout,
  listOf,
  located,
  missingMountOf,
  planLayout,
  planMoves,
} from "./directories";
import { readVariablesFile, type Variables, withVariables } from "./environment-file";
import { changedFiles, type Inputs, knownCopies, planInputs, warnOfCopies } from "./inputs";
import type { Move } from "./move-directory";
import { checkDependencies, checkLogsAndSockets, type Output } from "./outputs";
import { readService, requireFreePorts, type RunningMember } from "./running-member";
import {
  filesIn,
  flagOf,
  type Given,
  givenBy,
  optionsOf,
  setupInputsOf,
  type Warn,
  without,
} from "./settings";
import { isWithin, type Owner, paths, preferredId, serviceIds, textIn, unitVariables } from "./system";
import { memberIn } from "./terminal-member";
import { recall, type Unfinished } from "./unfinished";

const heading = `# Each server flag has a variable: --peers is KEELSON_PEERS. To apply a change, run:
#   sudo keelson init systemd --install
`;

export interface Survey {
  /** Of the environment file. */
  readonly text: string;
  /** The variables that this run sets or removes. */
  readonly requested: readonly string[];
  readonly unfinished: Unfinished;
  readonly options: ServerOptions;
  readonly running: RunningMember | undefined;
  readonly isService: boolean;
  readonly hasData: boolean;
  readonly former: Owner | undefined;
  readonly layout: Layout;
  readonly moves: readonly Move[];
  readonly inputs: Inputs;
  readonly outputs: readonly Output[];
}

/** Throws if the service could not work with the member's data. */
export async function surveyMachine(serverFlags: readonly string[], warn: Warn): Promise<Survey> {
  const installedText = textIn(paths.environment);
  const installed = readVariablesFile(installedText ?? "", paths.environment);
  const interrupted = recall();
  const pending = interrupted?.variables;
  const flags = givenBy(serverFlags);
  const usual = `${flags.variables["KEELSON_NAME"] || "default"}.keelson`;
  const named = flags.variables["KEELSON_DATA_DIR"] || usual;
  const stored = pending ?? installed;
  const service = readService({ ...installed, ...flags.variables });
  const nearby = dataInWorkingDirectory();
  const isOnlyOne = installedText === undefined && nearby.length === 1 && !flags.variables["KEELSON_NAME"];
  const candidates = [named, stored["KEELSON_DATA_DIR"] ?? usual, ...(isOnlyOne ? nearby : [])];
  const running = service ?? candidates.values().map(memberIn).find(Boolean);
  const adopted = service ? undefined : running;
  if (installedText === undefined && !pending && !adopted && serverFlags.length === 0)
    throw new BadUsage(
      `no member is running with the data directory ${named}; pass the server flags after "--"`,
    );

  for (const warning of [...flags.warnings, ...(adopted?.warnings ?? [])]) warn(warning);
  const configFile = flags.configFile ?? (running ? adopted : interrupted)?.configFile;
  const copies = knownCopies(installed, flags.variables);
  const { kept, unedited, overridden } = configEdits(configFile, installedText, installed, copies);
  for (const name of adopted
    ? []
    : overridden.filter((one) => unedited.includes(one) || !(one in flags.variables)))
    warn(
      `ignoring ${unedited.includes(name) ? "" : "the absence of "}${flagOf(name)} in ${configFile!.path}, because the service's setting may be newer; to change it, pass --${flagOf(name)} without --config-file`,
    );
  const given: Given = {
    variables: {
      // The running member's default directories take precedence over those of an earlier installation.
      ...(adopted && { KEELSON_DATA_DIR: adopted.options.dataDirectory, KEELSON_WAL_DIR: "" }),
      ...(running ? adopted?.variables : pending),
      ...without(flags.variables, (name) => !adopted && unedited.includes(name)),
    },
    configFile,
  };
  let variables = { ...kept, ...given.variables };
  const changed = changedFiles(installed, copies, given, warn);
  const inUnit = unitVariables();
  const options = optionsOf({ ...inUnit, ...variables }, warn);

  const earlier = running
    ? located(running.options, running.workingDirectory)
    : located({
        dataDirectory: stored["KEELSON_DATA_DIR"] ?? named,
        walDirectory: pending?.["KEELSON_WAL_DIR"],
      });
  const layout = planLayout(options, installedText === undefined ? earlier : undefined);
  const { present, targets } = layout;
  const isUsed = hasData(present);
  const environment = { ...(process.env as Variables), ...adopted?.environment, ...inUnit, ...variables };
  const { problem, warnings } = startProblemsOf({ ...options, ...present }, environment);
  for (const warning of warnings) warn(warning);
  if (problem !== undefined) throw new BadUsage(problem);
  if (running !== undefined && isUsed) requireSameMember(running.options, options);
  const moves = planMoves(layout);
  requireNoAbandonedData(layout, running || hasData(earlier) ? earlier : undefined, nearby, warn);
  // Data beneath a mount point may be an old copy, from before the move to that disk.
  const unmounted = listOf(located(targets)).map(missingMountOf).find(Boolean);
  if (unmounted)
    throw new Error(
      `${unmounted} is not mounted, so the installed service would start without its data; mount it. If the disk is lost or no longer used, remove its line from ${paths.dropIn}`,
    );
  // Every installation creates the directory, and a wipe only empties it.
  const expectsData =
    installedText !== undefined && existsSync(paths.dropIn) && !given.variables["KEELSON_RESTORE_FROM"];
  if (expectsData && !existsSync(present.dataDirectory))
    throw new Error(
      `${present.dataDirectory} does not exist, so the installed service would start without its data; pass the data's location as --data-dir. To start empty, create that directory first`,
    );
  if (expectsData && !isUsed && !running)
    warn(`${present.dataDirectory} has no data; if you have moved it, pass its location as --data-dir`);
  await requireFreePorts(options, running);

  const setup = setupInputsOf(
    options,
    environment,
    changed.find(({ path }) => path === options.applyFile)?.original,
  );
  // A copy in the environment file would override a later change in the unit.
  variables = { ...variables, ...without(setup.passwordVariables, (name) => name in inUnit) };
  const credentials = without(service?.environment ?? {}, (name) => name !== "CREDENTIALS_DIRECTORY");
  const needs = await storedNeedsOf(
    options,
    present.dataDirectory,
    { ...credentials, ...inUnit, ...variables },
    warn,
  );
  const { backupSchedule: schedule, restoreFrom, preventEmptyStart } = options;
  const declared = schedule === "off" ? [] : (schedule?.to ?? setup.backupDestinations);
  const sources = [restoreFrom?.destination ?? [], preventEmptyStart].flat();
  const mayUseS3 =
    [needs?.destinations ?? "s3://", declared ?? [], sources].flat().some(isUrl) ||
    Object.keys(variables).some((name) => /^KEELSON_(?:S3_|RESTORE_FROM_FILE|.*_COMMAND)/.test(name));
  // The member's shell may have had its user's personal AWS credentials, which must not be stored.
  if (!mayUseS3) variables = without(variables, (name) => name.startsWith("AWS_") && !(name in installed));
  const inputs = planInputs({ ...given, variables }, installed, copies, changed, options, setup);
  warnOfCopies(inputs, warn);
  // An old master key may still be needed for copies of the data.
  for (const { variable, path } of [...filesIn(service?.variables ?? installed), ...copies])
    if (
      !/^KEELSON_(?:ENCRYPTION|CONFIG)_/.test(variable) &&
      !(variable in inUnit) &&
      isWithin(paths.configuration, path) &&
      existsSync(path) &&
      !inputs.files.some((file) => isWithin(path, file))
    )
      warn(`the service no longer uses ${path}; delete it when you do not need it`);

  const owner = statSync(adopted ? `/proc/${adopted.pid}` : join(present.dataDirectory, lockFileName), {
    throwIfNoEntry: false,
  });
  const former = owner?.uid === serviceIds().uid ? undefined : owner;
  const context = {
    options,
    environment: { ...inUnit, ...variables },
    former,
    dataDirectories: listOf(located(targets)),
  };
  const before = service?.environment ?? installed;
  const changesBackups = Object.keys({ ...before, ...variables }).some(
    (name) =>
      /^(?:AWS_|KEELSON_(?:S3_|BACKUP_[ST]|RESTORE_|PREVENT_|APPLY_))/.test(name) &&
      (before[name] ?? "") !== (inputs.variables[name] ?? inUnit[name] ?? ""),
  );
  const isStrict = installedText === undefined || adopted !== undefined || changesBackups;
  const outputs = [
    ...checkLogsAndSockets(context),
    ...(await checkDependencies({ needs, declared, sources, isStrict }, context, warn)),
  ];
  if (installedText === undefined && serviceIds().uid !== preferredId)
    warn(
      `the user keelson cannot have the ID ${preferredId} on this machine; a shared backup directory requires the same ID on all machines`,
    );

  const textOf = (all: Variables, { dataDirectory, walDirectory = "" }: Directories): string =>
    withVariables(withConfigRecord(installedText ?? heading, configFile), {
      ...all,
      KEELSON_DATA_DIR: dataDirectory,
      KEELSON_WAL_DIR: walDirectory,
    });
  return {
    text: textOf(inputs.variables, targets),
    requested: Object.keys(given.variables),
    unfinished: { text: textOf(variables, located(targets)), moves, configFile },
    options,
    running,
    isService: service !== undefined,
    hasData: isUsed,
    former,
    layout,
    moves,
    inputs,
    outputs,
  };
}
