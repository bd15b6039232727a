/** Text for terminals and pipes: colours, widths, tables and figures. */
import { bytesOf, millisecondsOf, piecesOf, spanOf, written } from "../../console/text";
import { OutputFailed } from "../framework/output";

const codes = { bold: 1, dim: 2, inverse: 7, bad: 31, ok: 32, warn: 33, accent: 36 } as const;
export type Style = keyof typeof codes;

export interface Screen {
  /** The line width. Infinity if lines are neither truncated nor wrapped. */
  readonly columns: number;
  paint(style: Style | undefined, text: string): string;
}

export const plainScreen: Screen = { columns: Infinity, paint: (_style, text) => text };

export function screenFor(form: string): Screen {
  const { isTTY, columns } = process.stdout;
  if (!isTTY || form !== "table") return plainScreen;
  const coloured = !process.env["NO_COLOR"] && process.env["TERM"] !== "dumb";
  return {
    columns: columns || 80,
    paint: (style, text) => (coloured && style !== undefined ? `\x1b[${codes[style]}m${text}\x1b[0m` : text),
  };
}

/** Writes to standard output, with backpressure. Resolves to false if the pipe was closed. */
export function print(text: string): Promise<boolean> {
  return new Promise((resolve, reject) =>
    process.stdout.write(text, (error?: NodeJS.ErrnoException | null) => {
      if (error && error.code !== "EPIPE") reject(new OutputFailed(error.code ?? error.message));
      else resolve(!error);
    }),
  );
}

const escapes: Readonly<Record<string, string>> = { "U+0009": "\\t", "U+000A": "\\n", "U+000D": "\\r" };

/** Escapes control characters, invisible characters and invalid UTF-8. */
export function safe(text: string | Uint8Array): string {
  if (typeof text === "string" && /^[ -~]*$/.test(text)) return text;
  return piecesOf(typeof text === "string" ? Buffer.from(text) : text)
    .map(({ text: piece, named }) => {
      if (!named) return piece;
      const digits = piece.replace(/^U\+(?:00(?=[0-7]))?/, "").toLowerCase();
      return escapes[piece] ?? (digits.length === 2 ? `\\x${digits}` : `\\u{${digits}}`);
    })
    .join("");
}

/** Truncates a line to `columns`, ending it with "…". The line may contain ANSI colour codes. */
export function clipped(line: string, columns: number): string {
  let cut = line;
  // If the cut falls inside a double-width character, the result can still be too wide. Then cut one column earlier.
  for (let end = columns - 1; end >= 0 && Bun.stringWidth(cut) > columns; end--)
    cut = `${Bun.sliceAnsi(line, 0, end)}…`;
  return cut;
}

/** Shortens text by cutting out its middle, because both the start and the end of a key help to recognise it. */
function squeezed(text: string, columns: number): string {
  if (Bun.stringWidth(text) <= columns) return text;
  const end = Math.floor((columns - 1) / 2);
  return clipped(`${Bun.sliceAnsi(text, 0, columns - 1 - end)}…${Bun.sliceAnsi(text, -end)}`, columns);
}

/** Returns `head` followed by `text`, wrapped with a hanging indent. If `hard` is true, long words are split. */
export function hanging(head: string, text: string, { columns }: Screen, hard = false): string[] {
  const indent = Bun.stringWidth(head);
  if (columns === Infinity || columns - indent < 20) return [head + text];
  return Bun.wrapAnsi(text, columns - indent, { hard })
    .split("\n")
    .map((line, at) => (at === 0 ? head : " ".repeat(indent)) + line);
}

export interface Column<Row> {
  readonly head: string;
  readonly right?: boolean;
  /** Whether the column may be dropped on a narrow screen. Optional columns are dropped from right to left. */
  readonly optional?: boolean;
  /** Returns the text of a cell. This function must escape the text with {@link safe}. */
  readonly cell: (row: Row) => string;
  readonly style?: (row: Row) => Style | undefined;
}

const gap = "  ";

/** Formats a table with a header line. Its columns are aligned and fitted to the screen width. */
export function table<Row>(all: readonly Column<Row>[], rows: readonly Row[], screen: Screen): string[] {
  const columns = all.map((column) => {
    const cells = [column.head, ...rows.map(column.cell)];
    return { ...column, cells, width: Math.max(...cells.map((cell) => Bun.stringWidth(cell))) };
  });
  const widthWith = (textMax: number): number =>
    columns.reduce(
      (sum, { width, right }) => sum + gap.length + (right ? width : Math.min(width, textMax)),
      -gap.length,
    );
  while (widthWith(36) > screen.columns && columns.some(({ optional }) => optional)) {
    columns.splice(
      columns.findLastIndex(({ optional }) => optional),
      1,
    );
  }
  let textMax = screen.columns;
  while (textMax > 8 && widthWith(textMax) > screen.columns) textMax--;
  return Array.from({ length: rows.length + 1 }, (_, at) => {
    const cells = columns.map(({ cells, width, right, style }) => {
      const room = right ? width : Math.min(width, textMax);
      const text = screen.paint(at === 0 ? "dim" : style?.(rows[at - 1]!), squeezed(cells[at]!, room));
      const space = " ".repeat(Math.max(0, room - Bun.stringWidth(text)));
      return right ? space + text : text + space;
    });
    return cells.join(gap).trimEnd();
  });
}

type Figure = number | null | undefined;
const shown =
  (format: (value: number) => string) =>
  (value: Figure): string =>
    typeof value === "number" ? format(value) : "-";

export const bytes = shown((count) => written(bytesOf(count)));
export const milliseconds = shown((ms) => written(millisecondsOf(ms)));
export const span = shown((ms) => written(spanOf(ms)));
export const count = shown((value) => String(Math.round(value)).replace(/\B(?=(?:\d{3})+$)/g, ","));
export const rate = shown((value) =>
  value >= 9.95 || value === 0 ? count(value) : value < 0.05 ? "<0.1" : value.toFixed(1),
);
export const percent = shown((share) =>
  share > 0 && share < 0.005 ? "<1 %" : `${Math.round(100 * share)} %`,
);
export const counted = (value: number, noun: string): string =>
  `${count(value)} ${noun}${value === 1 ? "" : "s"}`;
