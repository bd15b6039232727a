/** `keelson top` shows client activity. It refreshes on a terminal, and prints one report when piped. */
import { printableJson } from "../../../base/printable-json";
import type { ActivityJson } from "../../../rest/operations/activity";
import type { OverviewJson } from "../../../rest/operations/overview";
import { type WindowName, windowNames } from "../../../service/status/activity/windows";
import { BadUsage } from "../../../config/bad-usage";
import { boolean, oneOf } from "../../../config/flag-types";
import { command } from "../../framework/command-line";
import { flag, textAs } from "../../framework/flag";
import { exitCodes, formOf, inspectConventions } from "../conventions";
import { Remote, remoteFlags, timerDuration } from "../remote";
import { isTerminal, printPainted } from "../../framework/output";
import { screenFor, table } from "../../framework/screen";
import { safe } from "../screen";
import { nameOf } from "../status";
import { describedNames } from "../../framework/wrap";
import { keyHelp, Panel, type Reading, summaryLines } from "./panel";
import { columnsOf, views } from "./views";

function memberId({ members }: OverviewJson, given: string): string {
  const found = members.find(({ name, id }) => name === given || id === given.padStart(16, "0"));
  if (found !== undefined) return found.id;
  throw new BadUsage(
    `--member: there is no member "${given}"; the members are ${members.map(nameOf).join(", ")}`,
  );
}

function printed(reading: Reading, list: string | undefined, form: string): string[] {
  const screen = screenFor(form);
  if (form === "json") return [printableJson(reading.activity)];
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

export const topCommand = command({
  conventions: inspectConventions(exitCodes.attention),
  details: "BUSY is the part of one member's time that goes into reading or applying.",
  notes: `Keys:\n${describedNames(keyHelp).join("\n")}`,
  examples: [
    "%",
    "% --list keys --window 1h  # the hottest keys of the last hour",
    "% --list slow --once",
    "% -w json",
  ],
  flags: {
    list: flag(oneOf(...views.map(({ name }) => name)), "the list to show"),
    window: flag(oneOf(...windowNames), "how far to look back", { fallback: "10s" }),
    member: flag(textAs("name"), "only this member, by name or id"),
    interval: flag(timerDuration, "time between two updates", { fallback: "1s" }),
    once: flag(boolean, "print once and exit, as in a pipe"),
    ...remoteFlags,
  },
  async run({ flags, say }) {
    const form = formOf(flags);
    const intervalMs = Math.max(100, flags.interval);
    const remote = await Remote.of(flags);
    const activityOf = (window: WindowName, member: string | undefined) =>
      remote.get<ActivityJson>(
        `/activity?window=${window}${member === undefined ? "" : `&member=${member}`}`,
      );
    const { overview, problems } = await remote.survey();
    for (const problem of problems) say(safe(problem));
    const member = flags.member === undefined ? undefined : memberId(overview, flags.member);
    const reading = { overview, activity: await activityOf(flags.window, member) };
    const canDraw = isTerminal(1) && process.stdin.isTTY && process.env["TERM"] !== "dumb";
    if (!canDraw || form !== "table" || flags.once === true) {
      printPainted(`${printed(reading, flags.list, form).join("\n")}\n`);
      return exitCodes.ok;
    }
    const panel = new Panel(
      reading,
      Math.max(
        0,
        views.findIndex(({ name }) => name === flags.list),
      ),
      flags.window,
      member,
    );
    const read = async (): Promise<Reading> => {
      const [latest, activity] = await Promise.all([
        remote.get<OverviewJson>("/overview"),
        activityOf(panel.window, panel.member),
      ]);
      return { overview: latest, activity };
    };
    const { runPanel } = await import("./terminal");
    return runPanel(panel, read, intervalMs).finally(() => remote.close());
  },
});
