/** `keelson top` shows client activity. It refreshes on a terminal, and prints one report when piped. */
import { printableJson } from "../../../base/printable-json";
import { Option } from "commander";
import type { ActivityJson } from "../../../rest/operations/activity";
import type { OverviewJson } from "../../../rest/operations/overview";
import { type WindowName, windowNames } from "../../../service/status/activity/windows";
import { BadUsage } from "../../../config/bad-usage";
import { exitCodes, program, runProgram, withConnection } from "../program";
import { durationMs, Remote, type RemoteFlags } from "../remote";
import { print, safe, screenFor, table } from "../screen";
import { nameOf } from "../status";
import { keyHelp, Panel, type Reading, summaryLines } from "./panel";
import { columnsOf, views } from "./views";

interface Flags extends RemoteFlags {
  readonly list?: string;
  readonly window: WindowName;
  readonly member?: string;
  readonly interval: string;
  readonly once?: boolean;
}

const details = `
Keys:
${keyHelp.map(([keys, text]) => `  ${keys.padEnd(21)}${text}`).join("\n")}

BUSY is the part of one member's time that goes into reading or applying.

Examples:
  keelson top
  keelson top --list keys --window 1h      the hottest keys of the last hour
  keelson top --list slow --once
  keelson top -w json
`;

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

export function runTop(words: readonly string[]): Promise<number> {
  const command = withConnection(
    program("top", "Shows what clients do: rates, slow requests and the hottest keys.", details)
      .addOption(new Option("--list <name>", "the list to show").choices(views.map(({ name }) => name)))
      .addOption(new Option("--window <span>", "how far to look back").choices(windowNames).default("10s"))
      .option("--member <name>", "only this member, by name or id")
      .option("--interval <duration>", "time between two updates", "1s")
      .option("--once", "print once and exit, as in a pipe"),
  );
  return runProgram(command, words, exitCodes.attention, async (form) => {
    const flags = command.opts<Flags>();
    const intervalMs = Math.max(100, durationMs("--interval", flags.interval));
    const remote = await Remote.of(flags);
    const activityOf = (window: WindowName, member: string | undefined) =>
      remote.get<ActivityJson>(
        `/activity?window=${window}${member === undefined ? "" : `&member=${member}`}`,
      );
    const { overview, problems } = await remote.survey();
    for (const problem of problems) process.stderr.write(`keelson top: ${safe(problem)}\n`);
    const member = flags.member === undefined ? undefined : memberId(overview, flags.member);
    const reading = { overview, activity: await activityOf(flags.window, member) };
    const canDraw = process.stdout.isTTY && process.stdin.isTTY && process.env["TERM"] !== "dumb";
    if (!canDraw || form !== "table" || flags.once === true) {
      await print(`${printed(reading, flags.list, form).join("\n")}\n`);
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
  });
}
