/** Streams the rows of a query result, so that memory use does not grow with the number of rows. */
import { printableJson } from "../../../base/text/printable-json";
import { isTerminal } from "../../framework/output";
import { screenFor, table } from "../../framework/screen";
import { counted, safe } from "../screen";

export type Value = string | number | bigint | Uint8Array | null;
type Rows = Iterable<readonly Value[]>;

/** A long result is printed as several tables of at most this many rows, each with its own column widths. */
const tableRowsMax = 1_000;
const cellCharactersMax = 1_000;

function plain(value: Value): string {
  return typeof value === "string" || value instanceof Uint8Array ? safe(value) : String(value ?? "");
}

/** Whether a spreadsheet would evaluate this value. Signed numbers are safe, also when they are stored as text. */
function isFormula(value: Value): boolean {
  return (
    typeof value === "string" &&
    /^\s*[=+\-@]|^[\t\r]/.test(value) &&
    !/^[+-]\d+(?:\.\d+)?(?:e[+-]?\d+)?$/i.test(value)
  );
}

function csv(value: Value): string {
  if (value instanceof Uint8Array) return `\\x${value.toHex()}`;
  const shown = isTerminal(1) ? plain(value) : String(value ?? "");
  const text = isFormula(value) ? `'${shown}` : shown;
  return value === "" || /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

function json(value: Value): string {
  return typeof value === "bigint"
    ? String(value)
    : printableJson(value instanceof Uint8Array ? { base64: value.toBase64() } : value);
}

/** The text of a table cell. The middle of a long value is dropped before escaping, since it would not fit anyway. */
function cell(value: Value): string {
  const isLong =
    (typeof value === "string" || value instanceof Uint8Array) && value.length > cellCharactersMax;
  return isLong
    ? `${safe(value.slice(0, cellCharactersMax / 2))}…${safe(value.slice(-cellCharactersMax / 2))}`
    : plain(value);
}

function* tableText(names: readonly string[], rows: Rows): Generator<string> {
  const screen = screenFor("table");
  const numeric = names.map(() => true);
  let page: string[][] = [];
  let total = 0;
  const aligned = (): string => {
    const columns = names.map((name, at) => ({
      head: safe(name),
      right: numeric[at]!,
      cell: (row: string[]) => row[at]!,
    }));
    return `${table(columns, page, screen).join("\n")}\n`;
  };
  for (const row of rows) {
    if (page.length === tableRowsMax) {
      yield aligned();
      page = [];
    }
    row.forEach((value, at) => (numeric[at] &&= typeof value !== "string" && !(value instanceof Uint8Array)));
    page.push(row.map(cell));
    total++;
  }
  yield `${aligned()}${screen.paint("dim", counted(total, "row"))}\n`;
}

/** The text of a result, in pieces. */
export function* resultText(form: string, names: readonly string[], rows: Rows): Generator<string> {
  if (form === "table") yield* tableText(names, rows);
  else if (form === "simple") for (const row of rows) yield `${row.map(plain).join("\t")}\n`;
  else if (form === "csv") {
    yield `${names.map(csv).join()}\n`;
    for (const row of rows) yield `${row.map(csv).join()}\n`;
  } else {
    const labels = names.map(printableJson);
    let before = "[";
    for (const row of rows) {
      yield `${before}{${row.map((value, at) => `${labels[at]}:${json(value)}`).join()}}`;
      before = ",\n";
    }
    yield before === "[" ? "[]\n" : "]\n";
  }
}
