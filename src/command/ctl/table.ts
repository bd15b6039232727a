/** Draws tables in two styles: with borders, like etcdctl's `-w table`, or as plain columns for a terminal. */
import { harmless } from "../framework/byte-text";
import { paint } from "../framework/output";
import { wrap } from "../framework/wrap";

export interface Table {
  readonly titles: readonly string[];
  readonly rows: readonly (readonly string[])[];
}

/** In a table with borders, cells wider than this are wrapped at spaces. */
const cellWidthMax = 30;

const gap = (text: string, width: number): string => " ".repeat(Math.max(0, width - Bun.stringWidth(text)));

function widthsOf({ titles, rows }: Table, widthOf: (cell: string) => number): number[] {
  return titles.map((title, column) =>
    rows.reduce((width, row) => Math.max(width, widthOf(row[column]!)), title.length),
  );
}

function wrappedWidth(cell: string): number {
  return Math.max(
    Math.min(Bun.stringWidth(cell), cellWidthMax),
    ...cell.split(" ").map((word) => Bun.stringWidth(word)),
  );
}

export function borderedTable(table: Table): string[] {
  const widths = widthsOf(table, wrappedWidth);
  const rule = `+${widths.map((width) => "-".repeat(width + 2)).join("+")}+`;
  const line = (cells: readonly string[]) =>
    `|${cells.map((cell, column) => ` ${gap(cell, widths[column]!)}${cell} `).join("|")}|`;
  const centred = table.titles.map((title, column) =>
    title.toUpperCase().padEnd(Math.ceil((widths[column]! + title.length) / 2)),
  );
  const body = table.rows.flatMap((row) => {
    const cells = row.map((cell) => wrap(cell, wrappedWidth(cell)));
    return Array.from({ length: Math.max(...cells.map(({ length }) => length)) }, (_, at) =>
      line(cells.map((cell) => cell[at] ?? "")),
    );
  });
  return [rule, line(centred), rule, ...body, rule];
}

/** Aligned columns. If they are too wide for the terminal, each row becomes a block with one line per cell. */
export function terminalTable(table: Table, columns: number): string[] {
  const titles = table.titles.map((title) => title.toUpperCase());
  const rows = table.rows.map((row) => row.map(harmless));
  const widths = widthsOf({ titles, rows }, (cell) => Bun.stringWidth(cell));
  if (widths.reduce((sum, width) => sum + width + 2, -2) <= columns) {
    const line = (cells: readonly string[]) =>
      cells
        .map((cell, column) => cell + gap(cell, widths[column]!))
        .join("  ")
        .trimEnd();
    return rows.length === 0 ? [] : [paint("bold", line(titles)), ...rows.map(line)];
  }
  const titleWidth = Math.max(...titles.map(({ length }) => length));
  const block = (row: string[]) =>
    row.flatMap((cell, column) =>
      cell === "" ? [] : [`${paint("bold", titles[column]!.padEnd(titleWidth))}  ${cell}`],
    );
  return rows.flatMap((row) => ["", ...block(row)]).slice(1);
}
