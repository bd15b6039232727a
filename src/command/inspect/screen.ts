/** Formats figures, and escapes text from servers and files. */
import {
  bytesOf,
  countOf,
  millisecondsOf,
  percentOf,
  piecesOf,
  plural,
  spanOf,
  written,
} from "../../base/text/format";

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

type Figure = number | null | undefined;
const shown =
  (format: (value: number) => string) =>
  (value: Figure): string =>
    typeof value === "number" ? format(value) : "-";

export const bytes = shown((count) => written(bytesOf(count)));
export const milliseconds = shown((ms) => written(millisecondsOf(ms)));
export const span = shown((ms) => written(spanOf(ms)));
export const count = shown((value) => countOf(Math.round(value)));
export const rate = shown((value) =>
  value >= 9.95 || value === 0 ? count(value) : value < 0.05 ? "< 0.1" : value.toFixed(1),
);
export const percent = shown(percentOf);
export const counted = (value: number, noun: string): string => plural(Math.round(value), noun);
