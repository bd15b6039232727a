/** The command `keelson audit`, which shows the recent audit log entries of all members. */
import { plural, withSubject } from "../../base/text/format";
import { formatTime } from "../../base/text/time";
import { BadUsage } from "../../config/bad-usage";
import { oneOf } from "../../config/flag-types";
import type { AuditPageJson } from "../../rest/operations/access/audit";
import { auditKinds, auditResults } from "../../service/audit/entry";
import { command } from "../framework/command-line";
import { flag, inGroup, textAs, wholeNumber } from "../framework/flag";
import { printLines, type Style } from "../framework/output";
import { informalTime } from "../history-point";
import { clusterFlags, Remote } from "../inspect/remote";
import { safe } from "../inspect/screen";
import { getBody } from "../rest-request";
import { printResult, printTable, timeOf } from "../result";

type Entry = AuditPageJson["entries"][number];

const limitDefault = 100;
const styles: Readonly<Record<string, Style>> = {
  refused: "red",
  failed: "red",
  unknown: "yellow",
  canceled: "yellow",
};

const isoTime = (timeMs: number | undefined) =>
  timeMs === undefined ? undefined : new Date(timeMs).toISOString();

/** Follows the pages until there are `limit` entries. `more` is true if older entries were left out. */
async function fetchEntries(
  remote: Remote,
  filters: Readonly<Record<string, string | undefined>>,
  limit: number,
) {
  const entries: Entry[] = [];
  const unreachable = new Set<string>();
  let { before } = filters;
  do {
    const query = Object.entries({ ...filters, before }).flatMap(([name, value]) =>
      value ? [`${name}=${encodeURIComponent(value.toWellFormed())}`] : [],
    );
    const page = await getBody(remote, `/audit?${query.join("&")}`);
    entries.push(...page.entries);
    for (const name of page.unreachable) unreachable.add(name);
    ({ before } = page);
  } while (before !== undefined && entries.length <= limit);
  return { entries: entries.slice(0, limit), more: entries.length > limit, unreachable: [...unreachable] };
}

function actionOf({ action, detail, job, error, count }: Entry): string {
  const notes = [error, count === undefined ? undefined : `repeated ${plural(count, "time")}`];
  return [action, detail, job && `job=${job}`, ...notes.map((note) => note && `(${note})`)]
    .filter(Boolean)
    .join(" ");
}

function printEntries(entries: readonly Entry[]): void {
  printTable<Entry>(
    [
      { head: "TIME", cell: (entry) => timeOf(entry.time) },
      { head: "RESULT", cell: ({ result }) => safe(result), style: ({ result }) => styles[result] },
      {
        head: "USER",
        cell: ({ as, user, subject }) =>
          safe(
            as === "admin token" || (user === "" && subject === undefined)
              ? `(${as})`
              : withSubject(user, subject),
          ),
      },
      { head: "CLIENT", cell: ({ remote }) => safe(remote) },
      { head: "MEMBER", cell: ({ member }) => safe(member) },
      { head: "ACTION", cell: (entry) => safe(actionOf(entry)) },
    ],
    entries,
    // The action is the most important column, so rows are never truncated.
    { isWhole: true },
  );
}

export const auditCommand = command({
  details:
    "Shows entries from all members, newest first. Requires the root role. Each member retains the last 1,000 logins, " +
    "1,000 rejected requests and 1,000 changes per user; after a restart, only those in the last 10 MiB of its log. " +
    "Older entries are only in its audit log files. " +
    "Exit code: 0 success, 1 failure, 2 invalid usage.",
  examples: [
    '% --since "1 h ago"',
    "% --kind login --result refused",
    "% --for-user alice --limit 1000 -w json",
  ],
  flags: {
    ...inGroup("Filters", {
      since: flag(informalTime, 'show entries at or after this time, such as "1 h ago" or 15:40 (UTC)'),
      before: flag(informalTime, "show entries before this time"),
      kind: flag(oneOf(...auditKinds), "show only entries of this type"),
      result: flag(oneOf(...auditResults), "show only entries with this result"),
      "for-user": flag(textAs("name"), "show only entries for this user", { offer: "user" }),
      find: flag(textAs("text"), "show only entries that contain this text, ignoring case"),
      limit: flag(wholeNumber(1, 1_000_000), `maximum number of entries (default ${limitDefault})`),
    }),
    ...clusterFlags,
  },
  async run({ flags, say }) {
    const { kind, result, forUser: user, find: search, since, before, limit = limitDefault } = flags;
    if (since !== undefined && before !== undefined && since >= before)
      throw new BadUsage("--since must be earlier than --before");
    const times = { since: isoTime(since), before: isoTime(before) };
    const found = await fetchEntries(await Remote.of(flags), { kind, result, user, search, ...times }, limit);
    if (flags.writeOut === "json") printResult(flags, { ...times, ...found });
    else {
      const bounds = Object.entries({ since, before }).flatMap(([name, timeMs]) =>
        timeMs === undefined ? [] : [`${name} ${formatTime(timeMs)}`],
      );
      if (bounds.length > 0) say(`showing entries ${bounds.join(" and ")}`);
      if (found.entries.length === 0) printLines(["No matching entries."]);
      else printEntries(found.entries);
      if (found.more) say("older entries were omitted; increase --limit to see them");
      else if (found.entries.length === 0 || since !== undefined)
        say("only recent entries were searched; each member's audit log files may have more");
    }
    if (found.unreachable.length > 0)
      say(safe(`entries from ${found.unreachable.join(", ")} are missing: no response`));
  },
});
