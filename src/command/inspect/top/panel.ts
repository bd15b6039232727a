/** The screen of `keelson top`: handles key presses and renders lines, without doing any I/O. */
import { exactSpan } from "../../../base/text/format";
import { formatTime } from "../../../base/text/time";
import type { ActivityJson } from "../../../rest/operations/activity";
import type { OverviewJson } from "../../../rest/operations/overview";
import { type WindowName, windowNames } from "../../../service/status/activity/windows";
import { clipped, hanging, type Screen, table } from "../../framework/screen";
import { bytes, count, counted, rate, safe } from "../screen";
import { nameOf, nameOfId, stateStyle, stateText } from "../members";
import { verdictLines } from "../status";
import { type Cell, columnsOf, views } from "./views";

export interface Reading {
  readonly overview: OverviewJson;
  readonly activity: ActivityJson;
}

export const keyHelp = [
  ["0-9, Tab, :name", "select a list"],
  ["j k, arrows, g G", "move the cursor; Ctrl+F and Ctrl+B move by a page"],
  ["Enter, d", "show the details of a row, such as the stages of a slow request"],
  ["/text", "filter rows; /!text hides matching rows"],
  ["Shift+R C T B K F N", "sort by rate, busy, time, bytes, keys, failed, name"],
  ["w, m", "next time window, next member"],
  ["Space", "pause"],
  ["Esc", "back"],
  ["q, :q, Ctrl+C", "quit"],
] as const;

const aliases: Readonly<Record<string, string>> = {
  down: "j",
  up: "k",
  home: "g",
  end: "G",
  "ctrl+f": "pagedown",
  "ctrl+b": "pageup",
  d: "return",
  right: "tab",
  left: "shift+tab",
};

/** With these names, all tabs fit into 80 columns. */
const shortNames: Readonly<Record<string, string>> = {
  methods: "method",
  clients: "client",
  prefixes: "prefix",
  watchers: "watch",
  errors: "err",
  delays: "delay",
};
const quotasShown = 3;

/** The digit key that selects a list: 1 to 9, and 0 for the tenth. */
const digitOf = (view: number): string => String((view + 1) % 10);

/** The lines above the lists. */
export function summaryLines({ overview, activity }: Reading, screen: Screen): string[] {
  const { total, counts, members, restricted } = activity;
  const silent = members.filter(({ answered }) => !answered).map(nameOf);
  const states = overview.members.flatMap((member) => {
    const style = stateStyle(member);
    return style === undefined ? [] : [screen.paint(style, `${nameOf(member)}: ${stateText(member)}`)];
  });
  const quotas = (overview.quotas ?? []).slice(0, quotasShown);
  const figures = [
    `Last ${exactSpan(1_000 * activity.seconds)}: ${rate(total.perSecond)} req/s`,
    `${rate(activity.errorsPerSecond)} errors/s`,
    `${bytes(total.bytesPerSecond)}/s`,
    `${count(counts.slowRequests)} slow`,
    counted(counts.watchers, "watcher"),
    counted(counts.grpcConnections + counts.httpConnections, "connection"),
  ];
  return [
    ...(overview.label === undefined
      ? []
      : [safe(`Cluster: ${overview.label.name} (${overview.clusterId})`)]),
    ...verdictLines(overview, screen),
    figures.join(", "),
    ...(states.length > 0 ? [states.join(", ")] : []),
    ...(silent.length > 0 ? [screen.paint("yellow", `No activity data from ${silent.join(", ")}.`)] : []),
    ...quotas.map(({ text }) => screen.paint("yellow", `${safe(text)}.`)),
    ...(overview.verdict.singleMember === true
      ? [
          screen.paint(
            "dim",
            "Run keelson status to get started, or keelson demo to see a cluster under load.",
          ),
        ]
      : []),
    ...(restricted
      ? [screen.paint("dim", "Showing only your own requests and keys that you can read.")]
      : []),
  ];
}

export class Panel {
  /** The error of the last refresh, if it failed. */
  problem: string | undefined;
  paused = false;
  #selected = 0;
  #pageRows = 10;
  #filter = "";
  #sort: { readonly at: number; readonly reversed: boolean } | undefined;
  /** What is being typed, beginning with "/" or ":". */
  #typed: string | undefined;
  #note = "";
  /** The overlay being shown: the help, or the details of one row. */
  #sheet: readonly (readonly [string, string])[] | undefined;

  constructor(
    public reading: Reading,
    public view: number,
    public window: WindowName,
    public member: string | undefined,
  ) {}

  /** Handles a key press: a character, or a name such as "ctrl+c". Returns "reload" if new data is needed. */
  press(key: string): "quit" | "reload" | undefined {
    this.#note = "";
    if (key === "ctrl+c") return "quit";
    if (this.#typed !== undefined) return this.#type(this.#typed, key);
    if (key === "q") return "quit";
    const name = aliases[key] ?? key;
    const hadSheet = this.#sheet !== undefined;
    this.#sheet = undefined;
    if (hadSheet && ["escape", "return", "?"].includes(name)) return undefined;
    const step = {
      j: 1,
      k: -1,
      g: -Infinity,
      G: Infinity,
      pagedown: this.#pageRows,
      pageup: -this.#pageRows,
    }[name];
    const rows = this.#rows();
    this.#selected = Math.max(0, Math.min(rows.length - 1, this.#selected + (step ?? 0)));
    switch (name) {
      case "/":
      case ":":
        this.#typed = name;
        break;
      case "?":
        this.#sheet = keyHelp;
        break;
      case "return":
        this.#sheet = rows[this.#selected]?.map(({ text }, at) => [views[this.view]!.fields[at]!.head, text]);
        break;
      case "escape":
        this.#filter = "";
        break;
      case "tab":
      case "shift+tab":
        this.#show((this.view + (name === "tab" ? 1 : views.length - 1)) % views.length);
        break;
      case " ":
        this.paused = !this.paused;
        return this.paused ? undefined : "reload";
      case "w":
        this.window = windowNames[(windowNames.indexOf(this.window) + 1) % windowNames.length]!;
        this.paused = false;
        return "reload";
      case "m": {
        const { members } = this.reading.overview;
        this.member = members[members.findIndex(({ id }) => id === this.member) + 1]?.id;
        this.paused = false;
        return "reload";
      }
      default: {
        const view = views.findIndex((_, at) => digitOf(at) === name);
        if (view === -1) this.#sortBy(name);
        else this.#show(view);
      }
    }
    return undefined;
  }

  #show(view: number): void {
    this.view = view;
    this.#selected = 0;
    this.#sort = undefined;
  }

  #sortBy(key: string): void {
    const at = views[this.view]!.fields.findIndex(({ sortKey }) => sortKey === key);
    if (at !== -1) this.#sort = { at, reversed: this.#sort?.at === at && !this.#sort.reversed };
  }

  #type(before: string, key: string): "quit" | undefined {
    let typed = before;
    if (key === "escape") typed = "";
    else if (key === "backspace") typed = before.replace(/.$/u, "");
    else if (/^.$/u.test(key)) typed += key;
    if (before.startsWith("/")) this.#filter = typed.slice(1);
    this.#typed = typed === "" || key === "return" ? undefined : typed;
    const word = typed.slice(1).trim();
    if (key !== "return" || !typed.startsWith(":") || word === "") return undefined;
    if (/^q(?:uit|!)?$/.test(word)) return "quit";
    const view = views.findIndex(({ name }) => name.startsWith(word));
    if (view === -1) this.#note = `Unknown list "${safe(word)}".`;
    else this.#show(view);
    return undefined;
  }

  #rows(): Cell[][] {
    const hides = this.#filter.startsWith("!");
    const wanted = this.#filter.slice(hides ? 1 : 0).toLowerCase();
    const rows = views[this.view]!.rows(this.reading.activity).filter(
      (row) =>
        wanted === "" ||
        hides !== row.some(({ text, value }) => value === undefined && text.toLowerCase().includes(wanted)),
    );
    if (this.#sort === undefined) return rows;
    const { at, reversed } = this.#sort;
    rows.sort((a, b) => (b[at]!.value ?? 0) - (a[at]!.value ?? 0) || a[at]!.text.localeCompare(b[at]!.text));
    return reversed ? rows.toReversed() : rows;
  }

  /** Exactly `height` lines, none wider than the screen. */
  lines(screen: Screen, height: number): string[] {
    // If the refresh failed, show the error instead of the old summary, which might still say "Healthy".
    const stale = `${safe(this.problem ?? "")}. Showing data from ${formatTime(Date.parse(this.reading.overview.time))}.`;
    const summary =
      this.problem === undefined
        ? summaryLines(this.reading, screen)
        : hanging(screen.paint("red", "Not connected: "), stale, screen);
    const head = [...summary.slice(0, Math.max(1, height - 8)), "", this.#tabs(screen), ""];
    const rowsMax = Math.max(2, height - head.length - 1);
    const lines = [
      ...head,
      ...(this.#sheet === undefined ? this.#list(screen, rowsMax) : sheetLines(this.#sheet, screen)),
    ];
    return Array.from({ length: height }, (_, at) =>
      clipped(at === height - 1 ? this.#foot(screen) : (lines[at] ?? ""), screen.columns),
    );
  }

  #tabs({ columns, paint }: Screen): string {
    const isNarrow = columns < 100;
    const tabs = views.map(({ name }, at) => {
      const label = isNarrow ? (shortNames[name] ?? name) : name;
      if (at === this.view) return paint("cyan", `[${digitOf(at)} ${label}]`);
      return paint("dim", digitOf(at)) + (columns < 80 ? "" : ` ${label}`);
    });
    return tabs.join(isNarrow && columns >= 80 ? " " : "  ");
  }

  #list(screen: Screen, rowsMax: number): string[] {
    const view = views[this.view]!;
    const rows = this.#rows();
    if (rows.length === 0) return [`  ${this.#filter === "" ? view.empty : "No rows match the filter."}`];
    const selected = Math.min(this.#selected, rows.length - 1);
    const noted = view.fields.flatMap(({ head, noted: isNoted }, at) =>
      isNoted ? `${head.toLowerCase()} ${rows[selected]![at]!.text}` : [],
    );
    const note = noted.length === 0 || rowsMax < 8 ? [] : ["", ...hanging("  ", noted.join(", "), screen)];
    this.#pageRows = rowsMax - 1 - note.length;
    const first = Math.max(0, selected - this.#pageRows + 1);
    const columns = columnsOf(view).map((column, at) =>
      at === this.#sort?.at
        ? { ...column, optional: false, head: column.head + (this.#sort.reversed ? "↑" : "↓") }
        : column,
    );
    const [head, ...body] = table(columns, rows, { ...screen, columns: screen.columns - 2 });
    return [
      `  ${head}`,
      ...body
        .map((line, at) => (at === selected ? screen.paint("inverse", `> ${line}`) : `  ${line}`))
        .slice(first, first + this.#pageRows),
      ...note,
    ];
  }

  #foot({ paint }: Screen): string {
    if (this.#typed !== undefined) return `${safe(this.#typed)}_`;
    if (this.#note !== "") return paint("yellow", this.#note);
    const hints = [
      ["q", "quit"],
      ["?", "help"],
      ["w", this.window],
      ["m", this.member === undefined ? "all members" : nameOfId(this.reading.overview, this.member)],
      ["/", safe(this.#filter) || "filter"],
      this.#sheet === undefined ? ["Enter", "details"] : ["Esc", "back"],
    ] as const;
    return (
      (this.paused ? paint("yellow", "Paused  ") : "") +
      hints.map(([key, text]) => `${paint("cyan", key)} ${text}`).join("   ")
    );
  }
}

function sheetLines(sheet: readonly (readonly [string, string])[], screen: Screen): string[] {
  const width = Math.max(...sheet.map(([label]) => label.length));
  return sheet.flatMap(([label, text]) =>
    hanging(`  ${screen.paint("dim", label.padEnd(width))}  `, text, screen, true),
  );
}
