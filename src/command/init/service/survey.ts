/** Inspects this machine in stages, and applies the rules for the service's settings and data. */
import { existsSync, statSync } from "node:fs";
import { join } from "node:path";
import { BadUsage } from "../../../config/bad-usage";
import type { ServerOptions } from "../../../config/server-options";
import { lockFileName } from "../../../storage/lock";
import { standbyFileProblems, startProblemsOf } from "../../check";
import { withConfigRecord } from "./config-edits";
import { abandonedDataFactsOf, dataInWorkingDirectory, requireSameMember } from "./continuity";
import type { CopiedFile, Copy } from "./copies";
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
import { checkCollectorSocket, checkDependencies, checkLogsAndSockets, type Output } from "./outputs";
import {
  areChecksStrict,
  type BackupLocations,
  backupLocationsOf,
  withoutUnneededAws,
} from "./rules/backups";
import { isObsolete } from "./rules/copy-placement";
import { checkAbandonedData, checkMissingData, type Findings } from "./rules/member-data";
import {
  directoriesOfStoppedMember,
  directoriesToSearch,
  isFirstInstallation,
  mergeSettings,
  noSettingsProblem,
  type SettingSources,
  withPasswords,
} from "./rules/merge-settings";
import { requiresStandbyFiles } from "./rules/standby-files";
import { readService, requireFreePorts, type RunningMember } from "./running-member";
import {
  filesIn,
  type Given,
  givenBy,
  optionsOf,
  type SetupInputs,
  setupInputsOf,
  type Warn,
  without,
} from "./settings";
import { storedNeedsOf } from "./stored-needs";
import { type Owner, paths, preferredId, serviceIds, textIn, unitVariables } from "./system";
import { memberIn } from "./terminal-member";
import { recall, type Unfinished } from "./unfinished";

const heading = `# Each server flag has a variable: --peers is KEELSON_PEERS. To apply a change, run:
#   sudo keelson init systemd --install
`;

export interface MachineSurvey {
  /** The new text of the environment file. */
  readonly text: string;
  /** The variables that this run sets or removes. */
  readonly requested: readonly string[];
  readonly unfinished: Unfinished;
  readonly options: ServerOptions;
  readonly running: RunningMember | undefined;
  readonly isService: boolean;
  readonly hasData: boolean;
  /** The user who previously ran the member. Undefined if that is the service user. */
  readonly former: Owner | undefined;
  readonly layout: Layout;
  readonly moves: readonly Move[];
  readonly inputs: Inputs;
  readonly outputs: readonly Output[];
}

/** Throws if the service could not work with the member's data. The order of the stages decides which problem is reported. */
export async function surveyMachine(serverFlags: readonly string[], warn: Warn): Promise<MachineSurvey> {
  const machine = findMember(serverFlags, warn);
  const settings = surveySettings(machine, warn);
  const data = surveyData(machine, settings, warn);
  const { present, targets } = data.layout;
  const { options, given, inUnit } = settings;
  await requireFreePorts(options, machine.running);
  const needs = await surveyNeeds(machine, settings, present, warn);
  const inputs = surveyInputs(machine, settings, needs, warn);

  const former = formerOwnerOf(machine, present);
  const realTargets = located(targets);
  const context = {
    options,
    environment: { ...inUnit, ...needs.variables },
    former,
    dataDirectories: listOf(realTargets),
  };
  const isStrict = areChecksStrict({
    isFirstInstallation: isFirstInstallation(machine),
    isAdoption: machine.adopted !== undefined,
    before: machine.service?.environment ?? machine.installed,
    after: inputs.variables,
    inUnit,
  });
  const outputs = [
    ...checkLogsAndSockets(context),
    ...(await checkDependencies(needs, isStrict, context, warn)),
  ];
  checkCollectorSocket(context.options, warn);
  if (isFirstInstallation(machine) && serviceIds().uid !== preferredId)
    warn(
      `the user keelson cannot have the ID ${preferredId} on this machine; a shared backup directory requires the same ID on all machines`,
    );

  const { configFile } = given;
  const template = withConfigRecord(machine.installedText ?? heading, configFile);
  return {
    ...data,
    text: environmentTextOf(template, inputs.variables, targets),
    requested: Object.keys(given.variables),
    unfinished: {
      text: environmentTextOf(template, needs.variables, realTargets),
      moves: data.moves,
      configFile,
    },
    options,
    running: machine.running,
    isService: machine.isServiceRunning,
    former,
    inputs,
    outputs,
  };
}

interface MachineFacts extends SettingSources {
  readonly service: RunningMember | undefined;
  readonly adopted: RunningMember | undefined;
  /** The service or the adopted member. */
  readonly running: RunningMember | undefined;
  /** The data directories in the working directory. */
  readonly nearby: readonly string[];
}

function findMember(serverFlags: readonly string[], warn: Warn): MachineFacts {
  const installedText = textIn(paths.environment);
  const installed = readVariablesFile(installedText ?? "", paths.environment);
  const interrupted = recall();
  const flags = givenBy(serverFlags);
  const stored = { installedText, installed, interrupted, flags };
  const service = readService({ ...installed, ...flags.variables });
  const nearby = dataInWorkingDirectory();
  // The iterator stops at the first member, so that a process in a later directory cannot cause a refusal.
  const adopted = service
    ? undefined
    : directoriesToSearch(stored, nearby).values().map(memberIn).find(Boolean);
  const machine: MachineFacts = {
    ...stored,
    isServiceRunning: service !== undefined,
    service,
    adopted,
    running: service ?? adopted,
    nearby,
  };

  const problem = noSettingsProblem(machine, serverFlags.length > 0);
  if (problem !== undefined) throw new BadUsage(problem);
  for (const warning of [...flags.warnings, ...(adopted?.warnings ?? [])]) warn(warning);
  return machine;
}

interface ServiceSettings {
  readonly given: Given;
  readonly variables: Variables;
  readonly inUnit: Variables;
  /** All variables from which a setup file may read a password, including those of this process. */
  readonly environment: Variables;
  readonly options: ServerOptions;
  readonly copies: readonly Copy[];
  /** The copied files that this run updates from their originals. */
  readonly changed: readonly CopiedFile[];
}

function surveySettings(machine: MachineFacts, warn: Warn): ServiceSettings {
  const { installed, flags, adopted } = machine;
  const copies = knownCopies(flags.variables);
  const { given, variables, warnings } = mergeSettings(machine, copies);
  for (const warning of warnings) warn(warning);
  const changed = changedFiles(installed, copies, given, warn);
  const inUnit = unitVariables();
  const options = optionsOf({ ...inUnit, ...variables }, warn);
  if (requiresStandbyFiles(flags.variables, adopted?.variables ?? installed)) {
    const [problem] = standbyFileProblems(options);
    if (problem !== undefined) throw new BadUsage(problem);
  }
  const environment = { ...(process.env as Variables), ...adopted?.environment, ...inUnit, ...variables };
  return { given, variables, inUnit, environment, options, copies, changed };
}

function surveyData(
  machine: MachineFacts,
  { options, environment, given }: ServiceSettings,
  warn: Warn,
): Pick<MachineSurvey, "layout" | "moves" | "hasData"> {
  const { running, nearby } = machine;
  const earlier = running
    ? located(running.options, running.workingDirectory)
    : located(directoriesOfStoppedMember(machine));
  const layout = planLayout(options, isFirstInstallation(machine) ? earlier : undefined);
  const { present, targets } = layout;
  const isUsed = hasData(present);

  const { problem, warnings } = startProblemsOf({ ...options, ...present }, environment);
  for (const warning of warnings) warn(warning);
  if (problem !== undefined) throw new BadUsage(problem);
  if (running !== undefined && isUsed) requireSameMember(running.options, options);
  const moves = planMoves(layout);

  const usedEarlier = running !== undefined || hasData(earlier) ? listOf(earlier) : [];
  enforce(checkAbandonedData(abandonedDataFactsOf(layout, usedEarlier, nearby)), warn);
  const missingData = checkMissingData({
    dataDirectory: present.dataDirectory,
    missingMount: listOf(located(targets)).map(missingMountOf).find(Boolean),
    wasInstalled: !isFirstInstallation(machine) && existsSync(paths.dropIn),
    requestsRestore: Boolean(given.variables["KEELSON_RESTORE_FROM"]),
    directoryExists: existsSync(present.dataDirectory),
    hasData: isUsed,
    isMemberRunning: running !== undefined,
  });
  enforce(missingData, warn);
  return { layout, moves, hasData: isUsed };
}

function enforce({ problem, warnings = [] }: Findings, warn: Warn): void {
  if (problem !== undefined) throw new Error(problem);
  for (const warning of warnings) warn(warning);
}

/** The files, backup locations and credentials that the settings, the setup file and the database refer to. */
interface ServiceNeeds {
  readonly setup: SetupInputs;
  readonly backups: BackupLocations;
  readonly issuerFiles: readonly string[];
  /** The variables to store, with the passwords and credentials that the service needs. */
  readonly variables: Variables;
}

async function surveyNeeds(
  { service, installed }: MachineFacts,
  settings: ServiceSettings,
  { dataDirectory }: Directories,
  warn: Warn,
): Promise<ServiceNeeds> {
  const { options, environment, changed, inUnit } = settings;
  const newSetupFile = changed.find(({ path }) => path === options.applyFile)?.original;
  const setup = setupInputsOf(options, environment, newSetupFile);
  const variables = withPasswords(settings.variables, setup.passwordVariables, inUnit);
  // A key command may read the credentials that systemd has given to the running service.
  const credentials = without(service?.environment ?? {}, (name) => name !== "CREDENTIALS_DIRECTORY");
  const stored = await storedNeedsOf(
    options,
    dataDirectory,
    { ...credentials, ...inUnit, ...variables },
    warn,
  );
  const backups = backupLocationsOf(options, setup.backupDestinations, stored?.destinations);
  return {
    setup,
    backups,
    issuerFiles: stored?.issuerFiles ?? [],
    variables: withoutUnneededAws(variables, installed, backups),
  };
}

function surveyInputs(
  { service, installed }: MachineFacts,
  { given, copies, changed, options, inUnit }: ServiceSettings,
  { variables, setup }: ServiceNeeds,
  warn: Warn,
): Inputs {
  const inputs = planInputs({ ...given, variables }, installed, copies, changed, options, setup);
  warnOfCopies(inputs, warn);
  for (const file of [...filesIn(service?.variables ?? installed), ...copies])
    if (isObsolete(file, inputs.files, inUnit) && existsSync(file.path))
      warn(`the service no longer uses ${file.path}; delete it when you do not need it`);
  return inputs;
}

function formerOwnerOf({ adopted }: MachineFacts, { dataDirectory }: Directories): Owner | undefined {
  const path = adopted ? `/proc/${adopted.pid}` : join(dataDirectory, lockFileName);
  const owner = statSync(path, { throwIfNoEntry: false });
  return owner?.uid === serviceIds().uid ? undefined : owner;
}

function environmentTextOf(
  template: string,
  variables: Variables,
  { dataDirectory, walDirectory = "" }: Directories,
): string {
  return withVariables(template, {
    ...variables,
    KEELSON_DATA_DIR: dataDirectory,
    KEELSON_WAL_DIR: walDirectory,
  });
}
