/** The subcommands of `keelson snapshot` that read scheduled backups from a folder or a bucket. */
import { existsSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { BackupError } from "../../destination/backup-error";
import { fromWorkingDirectory, isUrl } from "../../destination/destination";
import { Catalog } from "../../backup/catalog";
import { seriesEnds } from "../../backup/chain";
import { Destinations } from "../../backup/destinations";
import { hasEncryptedFiles, refuseFirstUnencryptedCopy, withIdentities } from "../../backup/encryption";
import { restoreWithFallback } from "../../backup/fallback";
import { fetchSnapshot } from "../../backup/fetch";
import { listingJson, timeText } from "../../backup/json";
import { lastRecipientsAt } from "../../backup/last-recipients";
import type { Backup } from "../../backup/manifest";
import { bumpMin, restoreMarksIn } from "../../backup/revision-bump";
import { parsePointInTime, parseRevision } from "../../config/backups/point-text";
import { buildDatabase } from "../../backup/replay";
import { failedVerification, verifyPlan } from "../../backup/verify";
import { noKeys, throwawayKeys } from "../../base/crypto/data-keys";
import { keepOutOfGit } from "../../base/files/git-exclude";
import { workFolderIn } from "../../base/files/work-folder";
import { formatTime, parseTimeMs } from "../../base/text/time";
import { BadValue, custom, type FlagType } from "../../config/flag-types";
import { printListing } from "../backup/listing";
import { type Call, command } from "../framework/command-line";
import { flag, inGroup, textAs, type ValuesOf } from "../framework/flag";
import { withProgress } from "../framework/progress";
import { printFacts, progressOf, type ReportFlags, reportFlags } from "../framework/report";
import {
  identitiesOf,
  type IdentityFlags,
  identityFlags,
  type RecipientFlags,
  recipientFlags,
  recipientsOf,
} from "./age-files";
import { makeDataDirectory, type NewMember, warnIfUnencrypted, warnOfLostRevocations } from "./restore";
import { s3Flags, s3SettingsOf } from "./s3-flags";
import { listStored } from "./stored";
import { clusterFlags } from "../inspect/remote";

function pointType(placeholder: string, parse: (text: string) => number): FlagType<number> {
  return custom(placeholder, (text) => {
    try {
      return parse(text);
    } catch (error) {
      throw error instanceof BackupError ? new BadValue(error.message) : error;
    }
  });
}

const group = "Backup directory or s3://bucket/prefix";

export const seriesFlags = inGroup(group, {
  series: flag(
    textAs("id"),
    "ID of the backup series to use, if the destination contains backups of several clusters",
  ),
  ...s3Flags,
});

export const pointFlags = inGroup(group, {
  backup: flag(textAs("name"), "restore this backup, without replaying the archived log", {
    conflicts: ["to-revision", "to-time"],
  }),
  "to-revision": flag(pointType("number", parseRevision), "restore to this revision", {
    conflicts: ["to-time"],
  }),
  "to-time": flag(
    pointType("time", parsePointInTime),
    'restore to this time, such as "5 min ago", 15:40 or 2030-01-02T03:04:05Z (UTC unless a zone is specified)',
  ),
});

type BackupFlags = ReportFlags &
  IdentityFlags &
  ValuesOf<typeof seriesFlags> &
  Partial<ValuesOf<typeof pointFlags> & RecipientFlags>;

interface BackupCall extends Call {
  readonly flags: BackupFlags;
}

export const listCommand = command({
  summary: "list the snapshots stored on members, or the backups in a directory or s3://bucket/prefix",
  details: "Backup destinations are read directly, so no running cluster is required.",
  usage: "[destination]",
  offers: ["file"],
  examples: ["%", "% s3://backups/prod"],
  flags: { ...clusterFlags, ...reportFlags, ...inGroup(group, s3Flags) },
  async run({ arguments: [source], flags, say }) {
    if (source === undefined) return listStored(flags, say);
    const { destination, destinations } = open(source, flags);
    printListing(listingJson(destination, await destinations.list(destination)), flags.writeOut, say);
  },
});

export const fetchCommand = command({
  summary: "create a snapshot file from a backup, a revision or a point in time (default: the latest state)",
  usage: "<destination> <file>",
  offers: ["file", "file"],
  examples: ["% s3://backups/prod snapshot.db --to-revision 1200"],
  flags: { ...reportFlags, ...pointFlags, ...seriesFlags, ...identityFlags, ...recipientFlags },
  run: (call) => fetchBackup(call.arguments[0], call.arguments[1], call),
});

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

function open(source: string, flags: ValuesOf<typeof s3Flags>) {
  if (!isUrl(source) && !isFolder(source))
    throw new BackupError(
      "missing",
      `${source} is not a directory; specify a backup destination, as in --backup-to`,
    );
  return {
    destination: fromWorkingDirectory(source),
    destinations: new Destinations(s3SettingsOf(flags)),
  };
}

async function planOf(source: string, flags: BackupFlags) {
  const identities = identitiesOf(flags);
  const { destination, destinations } = open(source, flags);
  const { backup, toRevision: revision, toTime: timeMs, series } = flags;
  const plan = await destinations.plan(destination, {
    name: backup?.replace(/\.db$/, ""),
    revision,
    timeMs,
    series,
  });
  const localKeys = hasEncryptedFiles(plan) ? throwawayKeys() : undefined;
  return { plan, store: withIdentities(destinations.catalog(destination).store, identities, localKeys) };
}

/** A time such as "5 min ago" is a different point at each run, but all members must restore the same one. */
function echoTime({ flags: { toTime }, line, say }: BackupCall): void {
  if (toTime === undefined || parseTimeMs(line.text("to-time")) !== undefined) return;
  say(`restoring to ${formatTime(toTime)}; for the same point again, pass --to-time ${timeText(toTime)}`);
}

/**
 * The default bump for a restore from `backup`. The destination may have far higher revisions, because a recovery or a
 * restore has raised them since. The result is rounded, so that it stays the same while the old cluster adds files.
 */
async function bumpAbove(catalog: Catalog, { revision }: Backup): Promise<number> {
  const marks = [...seriesEnds(await catalog.contents()), ...restoreMarksIn(await catalog.store.list(""))];
  const highest = Math.max(revision, ...marks.map((mark) => mark.revision));
  return bumpMin * (1 + Math.round((highest - revision) / bumpMin));
}

export async function restoreBackup(
  source: string,
  member: NewMember,
  choosesBump: boolean,
  call: BackupCall,
): Promise<void> {
  const { flags } = call;
  echoTime(call);
  const { plan, store } = await planOf(source, flags);
  if (member.masterKeys?.key === undefined) refuseFirstUnencryptedCopy(plan);
  if (hasEncryptedFiles(plan)) warnIfUnencrypted(source, member, call.say);
  const catalog = new Catalog(store);
  const lastRecipients = await lastRecipientsAt(catalog, plan.backup.series);
  const bumpRevision = choosesBump ? await bumpAbove(catalog, plan.backup) : member.bumpRevision;
  let reached = { backup: "", reachedRevision: 0, warnings: [] as readonly string[] };
  // The warnings of the replay include this one.
  const { warning: _, ...restored } = await withProgress(
    (report) =>
      makeDataDirectory({ ...member, bumpRevision, lastRecipients }, async (path, keys) => {
        const local = withIdentities(store, store.identities ?? [], keys);
        const { result, backup, warnings } = await restoreWithFallback(store, plan, (tried) =>
          buildDatabase(local, tried, path, report),
        );
        reached = { backup: backup.name, reachedRevision: result.revision, warnings };
        const { sha256, alarms } = plan.backup;
        // The cluster token derives from this hash, so members restored to different log indexes cannot form a cluster.
        return { sha256: Bun.SHA256.hash(`${sha256} ${result.appliedIndex}`, "hex"), alarms: alarms.length };
      }),
    progressOf(flags),
  );
  printWithWarnings(call, { ...restored, ...reached });
  warnOfLostRevocations(restored, call.say);
}

export async function verifyBackups(
  source: string,
  workDirectory: string,
  flags: BackupFlags,
): Promise<void> {
  using folder = workFolderIn(workDirectory);
  const verification = await planOf(source, flags).then(
    ({ plan, store }) =>
      withProgress((report) => verifyPlan(store, plan, folder.path, report), progressOf(flags)),
    (error: unknown) => failedVerification(source, error),
  );
  const { problem, revision } = verification;
  if (flags.writeOut === "json") printFacts(flags, verification);
  else if (revision !== undefined) printFacts(flags, { ...verification, problem: undefined });
  if (problem !== undefined) throw new BackupError("damaged", problem);
}

async function fetchBackup(source: string, file: string, call: BackupCall): Promise<void> {
  const { flags } = call;
  const recipients = recipientsOf(flags);
  if (existsSync(file)) throw new BackupError("invalid", `${file} already exists; specify a new file`);
  if (!isFolder(dirname(file))) throw new BackupError("invalid", `directory ${dirname(file)} does not exist`);
  echoTime(call);
  const { plan, store: remote } = await planOf(source, flags);
  // Without recipients, the result itself is unencrypted.
  const store = withIdentities(
    remote,
    remote.identities ?? [],
    recipients.length > 0 ? throwawayKeys() : noKeys,
  );
  const { result, backup, warnings } = await withProgress(
    (report) =>
      restoreWithFallback(store, plan, (tried) =>
        fetchSnapshot(store, tried, file, report, { recipients, keepsStandbyHistory: false }),
      ),
    progressOf(flags),
  );
  keepOutOfGit(file, call.say);
  printWithWarnings(call, {
    file,
    backup: backup.name,
    revision: result,
    bytes: statSync(file).size,
    ...(recipients.length > 0 && { recipients }),
    warnings,
  });
}

function printWithWarnings<Facts extends { readonly warnings: readonly string[] }>(
  { flags, say }: BackupCall,
  { warnings, ...facts }: Facts,
): void {
  for (const warning of warnings) say(`warning: ${warning}`);
  printFacts(flags, flags.writeOut === "json" && warnings.length > 0 ? { ...facts, warnings } : facts);
}
