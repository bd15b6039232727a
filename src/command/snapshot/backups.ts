/** The subcommands of `keelson snapshot` that read scheduled backups from a folder or a bucket. */
import { existsSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { type Command, Option } from "commander";
import { BackupError } from "../../backup/backup-error";
import { fromWorkingDirectory, isUrl } from "../../backup/destination";
import { Destinations } from "../../backup/destinations";
import { restoreWithFallback } from "../../backup/fallback";
import { fetchSnapshot } from "../../backup/fetch";
import { listingJson } from "../../backup/json";
import { parsePointInTime, parseRevision } from "../../backup/point-text";
import { buildDatabase } from "../../backup/replay";
import { failedVerification, verifyPlan } from "../../backup/verify";
import { BadUsage } from "../../config/bad-usage";
import { type MemberFlags, newMemberOf } from "./member-flags";
import { type OutputFlags, print, tell, withOutputFlags, withProgress } from "../framework/report";
import { makeDataDirectory } from "./restore";
import { addS3Flags, type S3Flags, s3SettingsOf } from "./s3-flags";
import { workFolderIn } from "./verify";

export interface BackupFlags extends OutputFlags, S3Flags {
  readonly backup?: string;
  readonly toRevision?: number;
  readonly toTime?: number;
  readonly series?: string;
}

/** Adds the `list` and `fetch` commands, and adds the backup options to the `restore` and `verify` commands. */
export function addBackupCommands(program: Command, restoring: Command, verifying: Command): void {
  const listing = withOutputFlags(program.command("list <destination>"))
    .description("show the backups in a folder or s3://bucket/prefix, and the moments that can be restored")
    .action(runList);
  const fetching = withOutputFlags(program.command("fetch <destination> <file>"))
    .description("make a snapshot file of a backup, a revision or a moment; by default the newest")
    .action(runFetch);
  for (const command of [restoring, fetching]) {
    command
      .optionsGroup("From a folder of backups or s3://bucket/prefix:")
      .addOption(
        new Option("--backup <name>", "this backup, without the log after it").conflicts([
          "toRevision",
          "toTime",
        ]),
      )
      .addOption(
        parsed("--to-revision <number>", "the store at this revision", parseRevision).conflicts("toTime"),
      )
      .addOption(
        parsed(
          "--to-time <time>",
          "the store at this moment, such as 2030-01-02T03:04:05Z",
          parsePointInTime,
        ),
      );
  }
  verifying.optionsGroup("For a folder of backups or s3://bucket/prefix:");
  for (const command of [restoring, fetching, verifying])
    command.option("--series <id>", "whose backups, if those of several clusters are there");
  for (const command of [restoring, fetching, verifying, listing]) addS3Flags(command);
}

function parsed(flags: string, description: string, parse: (text: string) => number): Option {
  const option = new Option(flags, description);
  return option.argParser((text) => {
    try {
      return parse(text);
    } catch (error) {
      throw error instanceof BackupError ? new BadUsage(`${option.long}: ${error.message}`) : error;
    }
  });
}

/** Whether the source of `restore` or `verify` is a backup folder or bucket rather than a snapshot file. */
export function isDestination(source: string, { backup, toRevision, toTime, series }: BackupFlags): boolean {
  // A folder with a `member` subfolder is an etcd data directory. It is passed to the snapshot file reader, which
  // rejects it with a helpful error.
  const mayHoldBackups = isFolder(source) && !isFolder(join(source, "member"));
  return isUrl(source) || mayHoldBackups || (backup ?? toRevision ?? toTime ?? series) !== undefined;
}

function isFolder(path: string): boolean {
  return existsSync(path) && statSync(path).isDirectory();
}

function open(source: string, flags: BackupFlags) {
  if (!isUrl(source) && !isFolder(source))
    throw new BackupError("missing", `${source} is no folder; name what the schedule has in --backup-to`);
  return {
    destination: fromWorkingDirectory(source),
    destinations: new Destinations(s3SettingsOf(flags)),
  };
}

async function planOf(source: string, flags: BackupFlags) {
  const { destination, destinations } = open(source, flags);
  const { backup, toRevision: revision, toTime: timeMs, series } = flags;
  const plan = await destinations.plan(destination, {
    name: backup?.replace(/\.db$/, ""),
    revision,
    timeMs,
    series,
  });
  return { plan, store: destinations.catalog(destination).store };
}

export async function restoreBackup(source: string, flags: BackupFlags & MemberFlags): Promise<void> {
  const member = newMemberOf(flags);
  const { plan, store } = await planOf(source, flags);
  let reached = { backup: "", reachedRevision: 0, warnings: [] as readonly string[] };
  const restored = await withProgress(flags, (report) =>
    makeDataDirectory(member, async (path) => {
      const { result, backup, warnings } = await restoreWithFallback(store, plan, (tried) =>
        buildDatabase(store, tried, path, report),
      );
      reached = { backup: backup.name, reachedRevision: result.revision, warnings };
      const { sha256, alarms } = plan.backup;
      // The cluster token derives from this hash, so members restored to different log indexes cannot form a cluster.
      return { sha256: Bun.SHA256.hash(`${sha256} ${result.appliedIndex}`, "hex"), alarms: alarms.length };
    }),
  );
  printWithWarnings(flags, { ...restored, ...reached });
}

export async function verifyBackups(
  source: string,
  flags: BackupFlags & { readonly workDir: string },
): Promise<void> {
  using folder = workFolderIn(flags.workDir);
  const verification = await planOf(source, flags).then(
    ({ plan, store }) => withProgress(flags, (report) => verifyPlan(store, plan, folder.path, report)),
    (error: unknown) => failedVerification(source, error),
  );
  const { problem, revision } = verification;
  if (flags.writeOut === "json") print(flags, verification);
  else if (revision !== undefined) print(flags, { ...verification, problem: undefined });
  if (problem !== undefined) throw new BackupError("damaged", problem);
}

async function runFetch(source: string, file: string, flags: BackupFlags): Promise<void> {
  if (existsSync(file)) throw new BackupError("invalid", `${file} exists already; name a new file`);
  if (!isFolder(dirname(file))) throw new BackupError("invalid", `the folder of ${file} does not exist`);
  const { plan, store } = await planOf(source, flags);
  const { result, backup, warnings } = await withProgress(flags, (report) =>
    restoreWithFallback(store, plan, (tried) => fetchSnapshot(store, tried, file, report)),
  );
  printWithWarnings(flags, {
    file,
    backup: backup.name,
    revision: result,
    bytes: statSync(file).size,
    warnings,
  });
}

function printWithWarnings<Facts extends { readonly warnings: readonly string[] }>(
  flags: OutputFlags,
  { warnings, ...facts }: Facts,
): void {
  for (const warning of warnings) tell("keelson snapshot", `warning: ${warning}`);
  print(flags, flags.writeOut === "json" && warnings.length > 0 ? { ...facts, warnings } : facts);
}

async function runList(source: string, flags: BackupFlags): Promise<void> {
  const { destination, destinations } = open(source, flags);
  const listing = listingJson(destination, await destinations.list(destination));
  if (flags.writeOut === "json") return print(flags, listing);
  for (const problem of listing.problems) tell("keelson snapshot", problem);
  if (listing.backups.length === 0) return tell("keelson snapshot", `${destination} holds no backups`);
  const row = (name: string, series: string, taken: string, revision: string, bytes: string): string =>
    `${name.padEnd(34)}${series.padEnd(10)}${taken.padEnd(24)} ${revision.padStart(12)} ${bytes.padStart(12)}\n`;
  const lines = [
    row("BACKUP", "SERIES", "TAKEN", "REVISION", "BYTES"),
    ...listing.backups.map((one) => row(one.name, one.series, one.takenAt, one.revision, one.bytes)),
    ...listing.spans.map(
      ({ series, from, until, fromRevision, untilRevision }) =>
        `series ${series}: any moment from ${from} to ${until}, revisions ${fromRevision} to ${untilRevision}\n`,
    ),
  ];
  process.stdout.write(lines.join(""));
}
