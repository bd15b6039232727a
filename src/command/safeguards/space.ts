/** The command `keelson space`, which shows what uses the space in a member's database, and compacts the history. */
import { plural } from "../../base/text/format";
import { parseAgeMs } from "../../base/text/time";
import { BadUsage, inPlace } from "../../config/bad-usage";
import type { CompactionPreviewJson, SpaceJson } from "../../rest/operations/space";
import { base64Of } from "../framework/byte-text";
import { type Command, command } from "../framework/command-line";
import { confirm, confirmFlags } from "../framework/confirm";
import { flag, textAs } from "../framework/flag";
import { complain, printLines } from "../framework/output";
import { whileWaiting } from "../framework/progress";
import type { Column } from "../framework/screen";
import { historyPoint } from "../history-point";
import { clusterFlags, Remote } from "../inspect/remote";
import { bytes, count, percent, safe, span } from "../inspect/screen";
import { followJob } from "../rest-job";
import { getBody, type RequestOptions, sendRequest } from "../rest-request";
import { bytesIn } from "../json-bytes";
import { factLines } from "./common";
import { printResult, printTable, timeOf } from "../result";
import type { Existing, ResponseOf, WithQuery } from "../rest-operations";

/** The member scans its key index in the background, which takes a while in a large store. */
const scanTimeoutMs = 120_000;

function scan<Path extends WithQuery<"/space" | "/space/compaction">>(
  remote: Remote,
  path: Existing<"GET", Path>,
  options: Pick<RequestOptions, "allowsCompacted" | "requiredField">,
): Promise<ResponseOf<"GET", Path>> {
  return whileWaiting("Calculating", getBody(remote, path, { timeoutMinMs: scanTimeoutMs, ...options }));
}

function databaseFacts({
  database,
  growth,
  cause,
  compactable,
}: SpaceJson): Record<string, string | undefined> {
  const { quotaBytes, retentionMs, retentionRevisions, momentBytes } = database;
  const share =
    quotaBytes === undefined
      ? "no quota"
      : `${percent(database.bytes / quotaBytes)} of the ${bytes(quotaBytes)} quota`;
  const retention =
    retentionRevisions === undefined
      ? retentionMs && span(retentionMs)
      : plural(retentionRevisions, "revision");
  const source = cause && safe(bytesIn(cause, "prefix"));
  return {
    "Database file": `${bytes(database.bytes)} (${share})`,
    "Free pages": bytes(database.bytes - database.bytesInUse),
    "Retained for moments": momentBytes > 0 ? bytes(momentBytes) : undefined,
    "Automatic compaction": retention ? `retains ${retention}` : "off",
    "Last compaction": database.compactedRevision && `revision ${safe(database.compactedRevision)}`,
    Reclaimable:
      compactable.versions > 0 ? `about ${bytes(compactable.bytes)}, with keelson space compact` : undefined,
    Growth: !growth
      ? "not measured yet"
      : growth.bytesPerDay === 0
        ? `none in the last ${span(growth.spanMs)}`
        : `${bytes(growth.bytesPerDay / 24)} per hour over the last ${span(growth.spanMs)}${source ? `, mostly in ${source}` : ""}`,
    "Full in":
      growth?.fullInMs === undefined ? undefined : growth.fullInMs === 0 ? "full now" : span(growth.fullInMs),
  };
}

function printSpace(space: SpaceJson, isWhole: boolean): void {
  const { total, prefixes, rest, largest, mostChanged, recentMs } = space;
  printLines(
    factLines({
      "Current data": `${bytes(total.bytes)} in ${plural(total.keys, "key")}`,
      History: `${bytes(total.historyBytes)} in ${plural(total.versions - total.keys, "older version")}`,
      ...(isWhole && databaseFacts(space)),
    }),
  );
  const section = <Row>(columns: readonly Column<Row>[], rows: readonly Row[]): void => {
    if (rows.length === 0) return;
    printLines([""]);
    printTable(columns, rows);
  };
  type Usage = Pick<SpaceJson["total"], "bytes" | "historyBytes" | "versions">;
  const usage: Column<Usage>[] = [
    { head: "CURRENT", right: true, cell: (row) => bytes(row.bytes) },
    { head: "HISTORY", right: true, cell: (row) => bytes(row.historyBytes) },
    { head: "VERSIONS", right: true, optional: true, cell: (row) => count(row.versions) },
  ];
  const sizeOf = (row: Usage): number => row.bytes + row.historyBytes;
  section(
    [
      { head: "PREFIX", cell: (row) => (row === rest ? "(other keys)" : safe(bytesIn(row, "prefix"))) },
      { head: "SHARE", right: true, cell: (row) => percent(sizeOf(row) / sizeOf(total)) },
      { head: "KEYS", right: true, cell: (row) => count(row.keys) },
      ...usage,
      {
        head: `GROWTH (${span(recentMs)})`,
        right: true,
        optional: true,
        cell: (row) => bytes(row.recentBytes),
      },
    ] satisfies Column<SpaceJson["total"]>[],
    prefixes.length === 0 ? [] : [...prefixes, ...(rest.versions > 0 ? [rest] : [])],
  );
  type Key = SpaceJson["largest"][number];
  const key = (head: string): Column<Key> => ({ head, cell: (row) => safe(bytesIn(row, "key")) });
  section<Key>([key("LARGEST KEYS"), ...usage], largest);
  const writes: Column<Key> = {
    head: `WRITES (${span(recentMs)})`,
    right: true,
    cell: (row) => count(row.recentVersions),
  };
  section<Key>([key("MOST CHANGED KEYS"), writes, ...usage], mostChanged);
}

function previewLines(preview: CompactionPreviewJson): string[] {
  const { revision, writtenAt, oldestRevision, compactable, watchers, moments, warning } = preview;
  const unknown =
    watchers.silent.length === 0 ? "" : ` (no response from ${safe(watchers.silent.join(", "))})`;
  return factLines({
    "History starts at": `revision ${safe(oldestRevision)}`,
    "After compaction":
      `revision ${safe(revision)}` + (writtenAt === undefined ? "" : `, written at ${timeOf(writtenAt)}`),
    "Space freed": `about ${bytes(compactable.bytes)} in ${plural(compactable.versions, "version")}`,
    "No longer possible":
      "reading or restoring older values and deleted keys, except from backups and moments",
    "Watches canceled": count(watchers.watches) + unknown,
    "Older moments":
      moments.length === 0
        ? undefined
        : `${safe(moments.join(", "))} (their versions are retained, so less space is freed)`,
    Warning: warning && safe(warning),
  });
}

const compactCommand = command({
  summary: "remove the history before a revision, time or moment",
  usage: "<point>",
  details:
    "Removes older versions and deleted keys on all members. Current values are not affected. This cannot be " +
    "undone, so the command shows a preview and prompts for confirmation.",
  examples: ['% "1 hour ago"', "% now --dry-run", "% 7d --yes"],
  flags: { ...confirmFlags, ...clusterFlags },
  async run({ flags, line, arguments: [point] }) {
    if (line.given("prefix") !== undefined)
      throw new BadUsage("--prefix cannot be used with compact, because compaction applies to all keys");
    inPlace("point", () => historyPoint.parse(point));
    const remote = await Remote.of(flags);
    const path = `/space/compaction?at=${encodeURIComponent(point)}` as const;
    // A recurring job passes an age, and has nothing to do in a new or quiet cluster.
    const preview: CompactionPreviewJson | undefined = await scan(remote, path, {
      allowsCompacted: parseAgeMs(point) !== undefined,
    });
    const nothing = `Nothing to compact: "${safe(point)}" is older than the retained history.`;
    if (!preview) return printResult(flags, { compacted: false }, nothing);
    const lines = previewLines(preview);
    if (flags.dryRun) return printResult(flags, { dryRun: true, compacted: false, ...preview }, ...lines);
    if (flags.writeOut !== "json") printLines(lines);
    else if (!flags.yes) complain(lines.join("\n"));
    const { revision } = preview;
    await confirm(flags, `Permanently remove the history before revision ${safe(revision)}?`);
    const checkWith = "keelson space";
    const request = { method: "POST", path: "/maintenance/compact", body: { revision }, checkWith } as const;
    const { client, body } = await sendRequest(remote, request);
    const removal = followJob(
      { remote, client, id: body!.id },
      {
        what: "waiting for the compaction",
        ifIncomplete: "the compaction itself is committed and continues in the background",
        checkWith,
      },
    );
    await whileWaiting("Compacting", removal);
    const older = preview.moments.concat(preview.momentsAtRisk);
    const after = older.length === 0 ? [] : (await getBody(remote, "/moments", { client })).moments;
    const droppedMoments = after.flatMap(({ name, lost }) => (lost && older.includes(name) ? name : []));
    printResult(
      flags,
      { compacted: true, ...preview, droppedMoments },
      `Compacted at revision ${safe(revision)}.`,
      ...droppedMoments.map((name) => `Dropped moment "${safe(name)}".`),
    );
  },
});

export const spaceCommand: Command = command({
  details:
    "Without a subcommand, shows the size and growth of one member's database, its largest prefixes " +
    "and keys, and the most frequently changed keys. Requires the root role.",
  examples: ["%", "% --prefix /registry/", '% compact "1 hour ago"'],
  flags: {
    prefix: flag(textAs("prefix"), "show only the keys with this prefix (cannot be used with compact)", {
      offer: "key",
    }),
    ...clusterFlags,
  },
  commands: { compact: compactCommand },
  async run({ flags }) {
    const { prefix = "" } = flags;
    const space = await scan(await Remote.of(flags), `/space?prefix64=${base64Of(prefix)}`, {
      requiredField: "database",
    });
    if (flags.writeOut === "json") printResult(flags, space);
    else printSpace(space, prefix === "");
  },
});
