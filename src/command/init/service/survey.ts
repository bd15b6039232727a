/** Works out the service's settings from the installed ones, a running member and the flags, and checks them. */
import { statSync } from "node:fs";
import { join } from "node:path";
import { messageOf } from "../../../base/errors";
import { BadUsage } from "../../../config/bad-usage";
import type { ServerOptions } from "../../../config/server-options";
import { isUrl } from "../../../destination/destination";
import { lockFileName } from "../../../storage/lock";
import { startProblemsOf } from "../../check";
import { dataInWorkingDirectory, requireSameMember, type StoredNeeds, storedNeedsOf } from "./continuity";
import {
  type Directories,
  hasData,
  type Layout,
  listOf,
  located,
  planLayout,
  planMoves,
} from "./directories";
import { readVariablesFile, type Variables, withVariables } from "./environment-file";
import { type Inputs, knownCopies, planInputs, withChangedOriginals } from "./inputs";
import type { Move } from "./move-directory";
import { checkDestination, checkLogsAndSockets, type Output, type OutputContext } from "./outputs";
import { readService, requireFreePorts, type RunningMember } from "./running-member";
import { filesIn, type Given, givenBy, optionsOf, setupInputsOf, type Warn, without } from "./settings";
import { isWithin, type Owner, paths, preferredId, requireAccess, serviceIds, textIn } from "./system";
import { memberIn } from "./terminal-member";
import { recall, type Unfinished } from "./unfinished";

const heading = `# Each server flag has a variable: --peers is KEELSON_PEERS. To apply a change, run:
#   sudo keelson init systemd --install
`;

export interface Survey {
  /** Of the environment file. */
  readonly text: string;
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
  const pending = recall();
  const flags = givenBy(serverFlags);
  const usual = `${flags.variables["KEELSON_NAME"] || "default"}.keelson`;
  const named = flags.variables["KEELSON_DATA_DIR"] || usual;
  const stored = pending ?? installed;
  const service = readService();
  const candidates = [named, stored["KEELSON_DATA_DIR"] ?? usual];
  const running = service ?? candidates.values().map(memberIn).find(Boolean);
  const adopted = service ? undefined : running;
  if (installedText === undefined && !pending && !adopted && serverFlags.length === 0)
    throw new BadUsage(
      `no member is running with the data directory ${named}; pass the server flags after "--"`,
    );

  for (const warning of [...flags.warnings, ...(adopted?.warnings ?? [])]) warn(warning);
  const given: Given = {
    variables: { ...(running ? adopted?.variables : pending), ...flags.variables },
    configFile: flags.configFile ?? adopted?.configFile,
  };
  const copies = knownCopies(installed, flags.variables);
  // A setting that was deleted from the configuration file must not stay behind.
  const replaced = given.configFile && copies.find((copy) => copy.settings)?.settings;
  const kept = without(
    withChangedOriginals(installed, copies, given, warn),
    (name) => replaced?.includes(name) === true,
  );
  let variables = { ...kept, ...given.variables };
  const options = optionsOf(variables, warn);

  const earlier = running
    ? located(running.options, running.workingDirectory)
    : located({
        dataDirectory: stored["KEELSON_DATA_DIR"] ?? named,
        walDirectory: pending?.["KEELSON_WAL_DIR"],
      });
  const layout = planLayout(options, installedText === undefined ? earlier : undefined);
  const { present, targets } = layout;
  const isUsed = hasData(present);
  const environment = { ...(process.env as Variables), ...adopted?.environment, ...variables };
  const { problem, warnings } = startProblemsOf({ ...options, ...present }, environment);
  for (const warning of warnings) warn(warning);
  if (problem !== undefined) throw new BadUsage(problem);
  if (running !== undefined && isUsed) requireSameMember(running.options, options);
  const moves = planMoves(layout);
  requireNoAbandonedData(layout, running || hasData(earlier) ? earlier : undefined, warn);
  await requireFreePorts(options, running);

  const setup = setupInputsOf(options, environment);
  variables = { ...variables, ...setup.passwordVariables };
  const needs = await storedNeedsOf(options, present.dataDirectory, variables, warn);
  const { backupSchedule: schedule, restoreFrom, preventEmptyStart } = options;
  const declared = schedule === "off" ? [] : (schedule?.to ?? setup.backupDestinations);
  const sources = [restoreFrom?.destination ?? [], preventEmptyStart].flat();
  const mayUseS3 =
    [needs?.destinations ?? "s3://", declared ?? [], sources].flat().some(isUrl) ||
    Object.keys(variables).some((name) => /^KEELSON_(?:S3_|RESTORE_FROM_FILE|.*_COMMAND)/.test(name));
  // A shell often has its user's own credentials.
  if (!mayUseS3) variables = without(variables, (name) => name.startsWith("AWS_") && !(name in installed));
  // A member without data may have been installed with the wrong secret.
  const inUse = without(installed, (name) => !isUsed && name === "KEELSON_CLUSTER_SECRET_FILE");
  const inputs = planInputs({ ...given, variables }, inUse, copies, options, setup);
  // An old master key may still be needed for copies of the data.
  for (const { variable, path } of filesIn(
    without(installed, (name) => name.startsWith("KEELSON_ENCRYPTION_")),
  ))
    if (
      isWithin(paths.configuration, path) &&
      variable in given.variables &&
      !inputs.files.some((file) => isWithin(path, file))
    )
      warn(`the service no longer uses ${path}; delete it when you do not need it`);

  const owner = statSync(adopted ? `/proc/${adopted.pid}` : join(present.dataDirectory, lockFileName), {
    throwIfNoEntry: false,
  });
  const former = owner?.uid === serviceIds().uid ? undefined : owner;
  const context = { options, environment: variables, former, dataDirectories: listOf(located(targets)) };
  const before = service?.environment ?? installed;
  const changesBackups = Object.keys({ ...before, ...variables }).some(
    (name) =>
      /^(?:AWS_|KEELSON_(?:S3_|BACKUP_[ST]|RESTORE_|PREVENT_|APPLY_))/.test(name) &&
      (before[name] ?? "") !== (inputs.variables[name] ?? ""),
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
    withVariables(installedText ?? heading, {
      ...all,
      KEELSON_DATA_DIR: dataDirectory,
      KEELSON_WAL_DIR: walDirectory,
    });
  return {
    text: textOf(inputs.variables, targets),
    unfinished: { text: textOf(variables, located(targets)), moves },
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

/** The service must never start empty while the member's data is elsewhere. */
function requireNoAbandonedData(
  { present, targets }: Layout,
  earlier: Directories | undefined,
  warn: Warn,
): void {
  const kept = new Set([...listOf(located(targets)), ...listOf(present)]);
  const ignored = dataInWorkingDirectory().filter((path) => !kept.has(path));
  const abandoned =
    (earlier && listOf(earlier).find((path) => !kept.has(path))) ??
    (hasData(present) ? undefined : ignored[0]);
  if (abandoned !== undefined)
    throw new Error(
      `${abandoned} belongs to a member, but the service would use ${listOf(targets).join(" and ")}; pass that member's --data-dir and --wal-dir, or stop it and move the directory away`,
    );
  for (const path of ignored) warn(`${path} contains data that the service does not use`);
}

interface Dependencies {
  readonly needs: StoredNeeds | undefined;
  /** The backup destinations that the settings name, which may replace the stored ones. */
  readonly declared: readonly string[] | undefined;
  /** Where a member without data looks for backups. */
  readonly sources: readonly string[];
  /** Whether the run could be the cause of a problem. One that the service has already must not prevent an upgrade or a repair. */
  readonly isStrict: boolean;
}

async function checkDependencies(
  { needs, declared, sources, isStrict }: Dependencies,
  context: OutputContext,
  warn: Warn,
): Promise<Output[]> {
  const check = <Result>(attempt: () => Result | Promise<Result>, refuses: boolean): Promise<Result | void> =>
    Promise.try(attempt).catch((error: unknown) =>
      refuses ? Promise.reject(error) : warn(messageOf(error)),
    );
  const hasSetup = context.options.applyFile !== undefined;
  for (const path of needs?.issuerFiles ?? [])
    await check(() => requireAccess("single sign-on", "read", path), isStrict && !hasSetup);
  const outputs: Output[] = [];
  const written = new Set([...(declared ?? []), ...(needs?.destinations ?? [])]);
  for (const to of written) {
    const output = await check(
      () => checkDestination(to, true, context),
      isStrict && (declared?.includes(to) ?? true),
    );
    if (!isUrl(to)) outputs.push(output ?? { directory: to });
  }
  for (const from of sources)
    if (!written.has(from)) await check(() => checkDestination(from, false, context), isStrict);
  return outputs;
}
