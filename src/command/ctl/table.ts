/** Draws tables in two styles: with borders, like etcdctl's `-w table`, or as plain columns for a terminal. */
import { harmless } from "../framework/byte-text";
import { paint } from "../framework/output";
import { plainScreen, table as aligned } from "../framework/screen";
import { wrap } from "../framework/wrap";

export interface Table {
  readonly titles: readonly string[];
  readonly rows: readonly (readonly string[])[];
}

/** In a table with borders, cells wider than this are wrapped at spaces. */
const cellWidthMax = 30;

const gap = (text: string, width: number): string => " ".repeat(Math.max(0, width - Bun.stringWidth(text)));

function wrappedWidth(cell: string): number {
  return Math.max(
    Math.min(Bun.stringWidth(cell), cellWidthMax),
    ...cell.split(" ").map((word) => Bun.stringWidth(word)),
  );
}

export function borderedTable(table: Table): string[] {
  const widths = table.titles.map((title, column) =>
    table.rows.reduce((width, row) => Math.max(width, wrappedWidth(row[column]!)), title.length),
  );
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
  const [head = "", ...lines] = aligned(
    titles.map((title, column) => ({ head: title, cell: (row: string[]) => row[column]! })),
    rows,
    plainScreen,
  );
  if ([head, ...lines].every((line) => Bun.stringWidth(line) <= columns))
    return rows.length === 0 ? [] : [paint("bold", head), ...lines];
  const titleWidth = Math.max(...titles.map(({ length }) => length));
  const block = (row: string[]) =>
    row.flatMap((cell, column) =>
      cell === "" ? [] : [`${paint("bold", titles[column]!.padEnd(titleWidth))}  ${cell}`],
    );
  return rows.flatMap((row) => ["", ...block(row)]).slice(1);
}
