/** `keelson top` shows client activity. It refreshes on a terminal, and prints one report when piped. */
import { membersCalled } from "../../../base/domain/member-names";
import type { OverviewJson } from "../../../rest/operations/overview";
import { asWindowName, type WindowName, windowNames } from "../../../service/status/activity/windows";
import { BadUsage } from "../../../config/bad-usage";
import { boolean, oneOf } from "../../../config/flag-types";
import { command } from "../../framework/command-line";
import { flag, textAs } from "../../framework/flag";
import { exitCodes, formOf, inspectConventions, printInForm } from "../conventions";
import { Remote, remoteFlags, timerDuration } from "../remote";
import { survey, withExitCode } from "../survey";
import { isTerminal } from "../../framework/output";
import { type Screen, table } from "../../framework/screen";
import { safe } from "../screen";
import { nameOf } from "../members";
import { getBody, groupedByCause, keepFailure } from "../../rest-request";
import { informalTime } from "../../history-point";
import { formatTime } from "../../../base/text/time";
import { metricLines } from "./metrics";
import { describedNames } from "../../framework/wrap";
import { keyHelp, Panel, type Reading, summaryLines } from "./panel";
import { columnsOf, views } from "./views";

function memberId({ members }: OverviewJson, given: string): string {
  const found = membersCalled(
    members.map((member) => ({ ...member, ID: BigInt(`0x${member.id}`) })),
    given,
  );
  if (found.length === 1) return found[0]!.id;
  throw new BadUsage(
    found.length === 0
      ? `--member: member "${given}" not found; the members are ${members.map(nameOf).join(", ")}`
      : `--member: the name "${given}" is ambiguous; specify one of these IDs: ${found.map(({ id }) => id).join(", ")}`,
  );
}

function reportLines(reading: Reading, list: string | undefined, screen: Screen): string[] {
  const chosen = views.find(({ name }) => name === list);
  if (chosen !== undefined) return table(columnsOf(chosen), chosen.rows(reading.activity), screen);
  const lists = views.flatMap((view) => {
    const rows = view.rows(reading.activity).slice(0, 10);
    return rows.length === 0
      ? []
      : ["", screen.paint("bold", view.name), ...table(columnsOf(view), rows, screen)];
  });
  return [...summaryLines(reading, screen), ...lists];
}

const windows = oneOf(...windowNames);

export const topCommand = command({
  conventions: inspectConventions(exitCodes.attention),
  details: "BUSY is the share of one member's processing time spent on the requests.",
  notes: `Keys:\n${describedNames(keyHelp).join("\n")}`,
  examples: [
    "%",
    "% --list keys --window 1h  # the hottest keys of the last hour",
    "% --list slow --once",
    "% --metrics --window 6h",
    "% --metrics --since 14:00 --before 14:30",
    "% -w json",
  ],
  flags: {
    list: flag(oneOf(...views.map(({ name }) => name)), "list to show"),
    metrics: flag(boolean, "print the history of request rates, latencies and resource usage, and exit", {
      conflicts: ["list"],
    }),
    window: flag(
      { ...windows, parse: (text: string) => windows.parse(asWindowName(text)) },
      "time window, ending now (default 10s, or 1h with --metrics)",
    ),
    since: flag(informalTime, 'with --metrics: start of the time range, such as "2 h ago" or 15:40 (UTC)', {
      conflicts: ["window"],
    }),
    before: flag(informalTime, "with --metrics: end of the time range (default now)"),
    member: flag(textAs("name"), "show only this member (name or ID)", { offer: "member" }),
    interval: flag(timerDuration, "refresh interval", { fallback: "1s" }),
    once: flag(boolean, "print one report and exit (default if the output is not a terminal)"),
    ...remoteFlags,
  },
  async run({ flags, say }) {
    const form = formOf(flags);
    const { since, before } = flags;
    const hasRange = (since ?? before) !== undefined;
    if (hasRange && flags.metrics !== true) throw new BadUsage("--since and --before require --metrics");
    if (since !== undefined && before !== undefined && since >= before)
      throw new BadUsage("--since must be earlier than --before");
    const intervalMs = Math.max(100, flags.interval);
    const remote = await Remote.of(flags);
    const queryOf = (window: WindowName, member: string | undefined): `?${string}` =>
      `?window=${window}${member === undefined ? "" : `&member=${member}`}`;
    const withMembers = { requiredField: "members" };
    const activityOf = (window: WindowName, member: string | undefined) =>
      getBody(remote, `/activity${queryOf(window, member)}`, withMembers).catch((error: unknown) => {
        throw withExitCode([keepFailure(error)]);
      });
    const { overview, problems } = await survey(remote);
    for (const problem of groupedByCause(problems)) say(safe(problem));
    const member = flags.member === undefined ? undefined : memberId(overview, flags.member);
    if (flags.metrics === true) {
      const query = new URLSearchParams();
      for (const [name, value] of Object.entries({ window: flags.window, member, since, before }))
        if (value !== undefined)
          query.set(name, typeof value === "number" ? new Date(value).toISOString() : value);
      const series = await getBody(remote, `/series?${query}`);
      if (hasRange && form !== "json")
        say(
          `showing metrics from ${formatTime(Date.parse(series.start))} to ${formatTime(Math.min(before ?? Infinity, Date.now()))}`,
        );
      printInForm(form, series, (screen) => metricLines(series, screen));
      return exitCodes.ok;
    }
    const { window = "10s" } = flags;
    const reading = { overview, activity: await activityOf(window, member) };
    const canDraw = isTerminal(1) && process.stdin.isTTY && process.env["TERM"] !== "dumb";
    if (!canDraw || form !== "table" || flags.once === true) {
      printInForm(form, reading.activity, (screen) => reportLines(reading, flags.list, screen));
      return exitCodes.ok;
    }
    const panel = new Panel(
      reading,
      Math.max(
        0,
        views.findIndex(({ name }) => name === flags.list),
      ),
      window,
      member,
    );
    const read = async (): Promise<Reading> => {
      const [latest, activity] = await Promise.all([
        getBody(remote, "/overview", withMembers),
        activityOf(panel.window, panel.member),
      ]);
      return { overview: latest, activity };
    };
    const { runPanel } = await import("./terminal");
    return runPanel(panel, read, intervalMs).finally(() => remote.close());
  },
});
