/** Reads and writes strings, numbers and sizes as Go does, because scripts around etcdctl expect those forms. */
import { bytesOf, hexEscaped, strayText, textOf } from "./byte-text";
import { parseGoInteger } from "../../base/text/go-integer";

const escapeLetters = 'abfnrtv"\\';
const escapedCharacters = '\x07\b\f\n\r\t\v"\\';

/** Quotes and escapes a string like Go's `%q` format. */
export function quote(content: string | Uint8Array): string {
  const text = typeof content === "string" ? content : textOf(content);
  const escaped = text.replace(/[^ -~]|["\\]/gu, (character) => {
    const letter = escapeLetters[escapedCharacters.indexOf(character)];
    if (letter !== undefined) return `\\${letter}`;
    const point = character.codePointAt(0)!;
    if (point < 0x80 || !character.isWellFormed()) return hexEscaped(bytesOf(character));
    if (!/[\p{C}\p{Z}]/u.test(character)) return character;
    return point > 0xffff
      ? `\\U${point.toString(16).padStart(8, "0")}`
      : `\\u${point.toString(16).padStart(4, "0")}`;
  });
  return `"${escaped}"`;
}

/** Parses a Go string literal in double quotes or backquotes. Undefined if it has an invalid escape sequence. */
export function unquote(quoted: string): string | undefined {
  if (quoted.startsWith("`")) return quoted.slice(1, -1);
  let isValid = true;
  const text = quoted
    .slice(1, -1)
    .replace(/\\(x[\da-fA-F]{2}|[0-3][0-7]{2}|u[\da-fA-F]{4}|U[\da-fA-F]{8}|.)/gs, (_, escape: string) => {
      const character = unescaped(escape);
      isValid &&= character !== undefined;
      return character ?? "";
    });
  return isValid ? text : undefined;
}

function unescaped(escape: string): string | undefined {
  if (escape.length === 1) return escapedCharacters[escapeLetters.indexOf(escape)];
  if (/^\d/.test(escape)) return strayText(Number.parseInt(escape, 8));
  const point = Number.parseInt(escape.slice(1), 16);
  if (escape.startsWith("x")) return strayText(point);
  return point > 0x10ffff || (point >= 0xd800 && point <= 0xdfff) ? undefined : String.fromCodePoint(point);
}

function magnitudeOf(digits: string, base: 0 | 10 | 16): bigint | undefined {
  if (base === 10) return /^\d+$/.test(digits) ? BigInt(digits) : undefined;
  if (base === 16) return /^[\da-f]+$/i.test(digits) ? BigInt(`0x${digits}`) : undefined;
  return /^\d/.test(digits) ? parseGoInteger(digits) : undefined;
}

/**
 * Parses a 64-bit integer. Base 0 detects the base from the prefix. `refusal` turns Go's error message into
 * the error to throw.
 */
export function parseInteger(
  text: string,
  base: 0 | 10 | 16,
  kind: "Int" | "Uint",
  refusal: (problem: string) => Error,
): bigint {
  const refused = (problem: string) => refusal(`strconv.Parse${kind}: parsing ${quote(text)}: ${problem}`);
  const magnitude = magnitudeOf(kind === "Int" ? text.replace(/^[+-]/, "") : text, base);
  if (magnitude === undefined) throw refused("invalid syntax");
  const value = text.startsWith("-") ? -magnitude : magnitude;
  if (BigInt[`as${kind}N`](64, value) !== value) throw refused("value out of range");
  return value;
}

/** Formats a lease id as 16 hexadecimal digits, like Go's `%016x`. */
export function leaseText(id: bigint): string {
  return id < 0n ? `-${(-id).toString(16).padStart(15, "0")}` : id.toString(16).padStart(16, "0");
}

/**
 * Formats a size as etcdctl does. A number below 10 has one decimal ("1.5 MB"). A larger number is rounded to an
 * integer ("20 kB"), with ties going to the even one.
 */
export function humanBytes(bytes: number | bigint): string {
  if (bytes < 10) return `${bytes} B`;
  const power = Math.floor((String(bytes).length - 1) / 3);
  const value = Math.round((Number(bytes) / 1000 ** power) * 10) / 10;
  const whole = value % 2 === 0.5 ? Math.floor(value) : Math.round(value);
  return `${value < 10 ? value.toFixed(1) : whole} ${["B", "kB", "MB", "GB", "TB", "PB", "EB"][power]}`;
}
