/** Checks the backup destinations, log files and sockets as the service's user. */
import { lstatSync, readdirSync } from "node:fs";
import { basename, dirname, join, parse } from "node:path";
import { attempt } from "../../../base/attempt";
import { messageOf } from "../../../base/errors";
import { socketPathOf } from "../../../base/net/socket-url";
import { shellQuoted } from "../../../base/text/shell-words";
import { logStreams } from "../../../config/flags";
import { auditFileOf, type ServerOptions } from "../../../config/server-options";
import { BucketStore } from "../../../destination/bucket-store";
import { probe } from "../../../destination/checked";
import { isUrl, parseDestination, parseFileName } from "../../../destination/destination";
import { s3AccessProvider } from "../../../destination/s3-access";
import type { Variables } from "./environment-file";
import { treeOf } from "./ownership";
import { areIssuerFilesRequired, type BackupLocations, locationChecksOf } from "./rules/backups";
import { listenersOf } from "./running-member";
import type { Warn } from "./settings";
import {
  hasAccess,
  isVisibleToService,
  type Owner,
  realPathOf,
  requireAccess,
  runAsService,
  serviceIds,
} from "./system";

const bucketSilenceMs = 10_000;

/** A directory besides the data that the member writes to. */
export interface Output {
  readonly directory: string;
  readonly isBackup?: boolean;
  /** Lists Keelson's files there. Undefined unless the former user has some. */
  readonly list?: (() => string[]) | undefined;
}

const isBackupName = (name: string): boolean =>
  parseFileName(name) !== undefined ||
  /^(?:log-[0-9a-f]{8}$|lease-[0-9a-f]{8}\.txt|probe-[0-9a-f]{16})/.test(name);
/** Only the names of these files count, so the service need not be able to read them. */
const isMarkName = (name: string): boolean => /^(?:moved-\d{8}T|restore-r\d).*\.txt$/.test(name);

/** Undefined if root cannot list the directory, which is usual on a network file system. */
function namesIn(directory: string): string[] | undefined {
  return attempt(() => readdirSync(directory).filter((name) => name !== "lost+found"));
}

/** The directory itself counts as Keelson's if it contains nothing else. An empty one that root owns may be a system directory. */
function outputAt(
  source: string,
  given: string,
  isOwn: (name: string) => boolean,
  former: Owner | undefined,
  dataDirectories: readonly string[],
): Output {
  const directory = realPathOf(given);
  const names = namesIn(directory);
  const isExclusive = names?.every(isOwn) === true && (names.length > 0 || former?.uid !== 0);
  const list = (): string[] => [
    ...(isExclusive ? [directory] : []),
    ...(namesIn(directory) ?? []).filter(isOwn).flatMap((name) => treeOf(join(directory, name))),
  ];
  const handed = former
    ? list().filter((path) => lstatSync(path, { throwIfNoEntry: false })?.uid === former.uid)
    : [];
  const isOwned =
    dataDirectories.includes(directory) ||
    (handed.includes(directory) && [given, directory].every((path) => hasAccess("enter", dirname(path))));
  if (!isOwned || !isVisibleToService(given)) requireAccess(source, "write to", given);
  return { directory: given, list: handed.length > 0 ? list : undefined };
}

/** Throws if the service could not use backups that `former` does not own. They may belong to the service on another machine. */
function requireUsableBackups(directory: string, writes: boolean, former: Owner | undefined): void {
  const test = `-maxdepth 2 ( ! -readable ${writes ? "-o -type d ! -writable " : ""})${former ? ` ! -uid ${former.uid}` : ""}`;
  const { stdout } = runAsService("find", `${directory}/`, ...test.split(" "), "-printf", "%P\\n");
  const found = stdout.split("\n").find((path) => isBackupName(path.split("/")[0]!));
  if (found === undefined) return;
  const fix = `sudo find ${shellQuoted(`${directory}/`)} -regex '.*/\\(log\\|lease\\|[0-9T]+Z\\)-[0-9a-f].*' -exec chown -h ${serviceIds().uid} {} +`;
  throw new Error(
    `the service could not use the backup ${join(directory, found)}; all members need the same user ID. To change the owner, run: ${fix}`,
  );
}

interface OutputContext {
  readonly options: ServerOptions;
  /** The service's variables. */
  readonly environment: Variables;
  /** The user who has run the member, unless that is the service's. */
  readonly former: Owner | undefined;
  readonly dataDirectories: readonly string[];
}

/** Throws if the service could not read the backups, or write them if `writes` is set. */
async function checkDestination(
  destination: string,
  writes: boolean,
  { options, environment, former, dataDirectories }: OutputContext,
): Promise<Output | undefined> {
  const place = parseDestination(destination);
  if (place.kind !== "folder") {
    // The client takes its proxy from this process, and sudo has dropped these variables.
    for (const [name, value] of Object.entries(environment))
      if (/_proxy$/i.test(name)) process.env[name] = value;
    const store = new BucketStore(place, s3AccessProvider(options.s3, environment), bucketSilenceMs);
    return void (await (writes ? probe(store) : store.list("")));
  }
  if (!writes) requireAccess("restore source", "read", place.text);
  const output = writes
    ? outputAt(
        "backup destination",
        place.text,
        (name) => isBackupName(name) || isMarkName(name),
        former,
        dataDirectories,
      )
    : undefined;
  requireUsableBackups(place.text, writes, output?.list && former);
  return output;
}

/** The directories of log files and sockets. Throws if the service could not write to one. */
export function checkLogsAndSockets({ options, former, dataDirectories }: OutputContext): Output[] {
  const { auditLog, logOutputs } = options;
  const files = [
    ...logOutputs.filter((output) => !logStreams.has(output)),
    ...(auditLog === "default" || auditFileOf(options) === undefined ? [] : [auditLog]),
    ...listenersOf(options).flatMap(({ url }) => socketPathOf(url) ?? []),
  ];
  return [...Map.groupBy(files, (file) => dirname(file))].map(([directory, here]) => {
    // A rotated log has a time in its name.
    const isOwn = (name: string): boolean =>
      here.some(
        (file) =>
          name === basename(file) || name.replace(/-\d{4}-\d\d-\d\dT.*/, "/") === `${parse(file).name}/`,
      );
    const output = outputAt(here[0]!, directory, isOwn, former, dataDirectories);
    for (const file of here) {
      const stats = lstatSync(file, { throwIfNoEntry: false });
      if (stats?.isSymbolicLink() || (stats?.isFile() && stats.uid !== former?.uid))
        requireAccess("log file", "write to", file);
    }
    return output;
  });
}

/** Only warns, because a member works without its trace collector, which may also be started later. */
export function checkCollectorSocket({ tracing }: ServerOptions, warn: Warn): void {
  const path = tracing && socketPathOf(tracing.collectorUrl);
  if (path === undefined) return;
  try {
    requireAccess("--distributed-tracing-address", "write to", path);
  } catch (error) {
    warn(messageOf(error));
  }
}

interface Dependencies {
  readonly backups: BackupLocations;
  readonly issuerFiles: readonly string[];
}

/** Returns the backup directories. Throws if a required check fails, and warns of any other failure. */
export async function checkDependencies(
  { backups, issuerFiles }: Dependencies,
  isStrict: boolean,
  context: OutputContext,
  warn: Warn,
): Promise<Output[]> {
  const check = <Result>(work: () => Result | Promise<Result>, isRequired: boolean): Promise<Result | void> =>
    Promise.try(work).catch((error: unknown) => {
      if (isRequired) throw error;
      warn(messageOf(error));
    });
  const requiresIssuers = areIssuerFilesRequired(isStrict, context.options.applyFile !== undefined);
  for (const path of issuerFiles)
    await check(() => requireAccess("single sign-on", "read", path), requiresIssuers);
  const outputs: Output[] = [];
  for (const { location, writes, isRequired } of locationChecksOf(backups, isStrict)) {
    const output = await check(() => checkDestination(location, writes, context), isRequired);
    // A restore source must be writable too, because the restored schedule will write backups there.
    if (!isUrl(location)) outputs.push({ ...(output ?? { directory: location }), isBackup: true });
  }
  return outputs;
}
