/** Fits lines and tables to the width of the terminal. Print them with `printPainted`. */
import { isTerminal, paint, type Style } from "./output";

export interface Screen {
  /** The line width. Infinity if lines are neither truncated nor wrapped. */
  readonly columns: number;
  paint(style: Style | undefined, text: string): string;
}

export const plainScreen: Screen = { columns: Infinity, paint: (_style, text) => text };

export function screenFor(form: string): Screen {
  if (!isTerminal(1) || form !== "table") return plainScreen;
  return {
    columns: process.stdout.columns || 80,
    // Widths are measured after painting, and Bun's functions for that only know real colour codes.
    paint: (style, text) => (style === undefined ? text : paint(style, text, "\x1b[")),
  };
}

/** Truncates a line to `columns`, ending it with "…". The line may contain ANSI colour codes. */
export function clipped(line: string, columns: number): string {
  let kept = line;
  // If the cut falls inside a double-width character, the result can still be too wide. Then cut one column earlier.
  for (let end = columns - 1; end >= 0 && Bun.stringWidth(kept) > columns; end--)
    kept = `${Bun.sliceAnsi(line, 0, end)}…`;
  return kept;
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
  /** Returns the text of a cell. This function must escape control characters. */
  readonly cell: (row: Row) => string;
  readonly style?: (row: Row) => Style | undefined;
}

const gap = "  ";

/** Formats a table with a header line. Its columns are aligned and fitted to the screen width. */
export function table<Row>(all: readonly Column<Row>[], rows: readonly Row[], screen: Screen): string[] {
  const columns = all.map((column) => {
    const cells = [column.head, ...rows.map(column.cell)];
    return {
      ...column,
      cells,
      width: cells.reduce((width, cell) => Math.max(width, Bun.stringWidth(cell)), 0),
    };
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
      const available = right ? width : Math.min(width, textMax);
      const text = screen.paint(at === 0 ? "dim" : style?.(rows[at - 1]!), squeezed(cells[at]!, available));
      const space = " ".repeat(Math.max(0, available - Bun.stringWidth(text)));
      return right ? space + text : text + space;
    });
    return cells.join(gap).trimEnd();
  });
}
