/** Formats numbers, bytes and names for people. */
import { utf8Text } from "../bytes";

const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"] as const;

export interface Measured {
  readonly value: string;
  readonly unit: string;
}

/** A size with three significant digits: 1.23 MiB, 45.6 GiB. */
export function bytesOf(count: number): Measured {
  let value = Math.abs(count);
  let unit = 0;
  while (value >= 1_024 && unit < units.length - 1) {
    value /= 1_024;
    unit++;
  }
  return {
    value: `${count < 0 ? "−" : ""}${digits(unit === 0 ? Math.round(value) : value, unit === 0 ? 0 : 2)}`,
    unit: units[unit]!,
  };
}

function digits(value: number, decimalsMax: number): string {
  const decimals = value >= 100 ? 0 : value >= 10 ? Math.min(1, decimalsMax) : decimalsMax;
  return value.toFixed(decimals);
}

/** An integer with commas between groups of three digits: 8,498. Revisions, terms and ids are not grouped. */
export function countOf(count: number | bigint): string {
  return String(count).replace(/\B(?=(?:\d{3})+$)/g, ",");
}

/** A short duration: 0.42 ms, 12 ms, 3.1 s. */
export function millisecondsOf(ms: number): Measured {
  if (ms < 0.995) return { value: ms.toFixed(2), unit: "ms" };
  if (ms < 9.95) return { value: ms.toFixed(1), unit: "ms" };
  if (ms < 999.5) return { value: String(Math.round(ms)), unit: "ms" };
  return ms < 99_950 ? { value: (ms / 1_000).toFixed(1), unit: "s" } : spanOf(ms);
}

/** A longer duration: 5 s, 12 min, 3 h 20 min, 4 d 6 h. */
export function spanOf(ms: number): Measured {
  const seconds = Math.max(0, Math.floor(ms / 1_000));
  if (seconds < 60) return { value: String(seconds), unit: "s" };
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) return { value: String(minutes), unit: "min" };
  const hours = Math.floor(minutes / 60);
  if (hours < 24)
    return {
      value: minutes % 60 === 0 ? String(hours) : `${hours} h ${minutes % 60}`,
      unit: minutes % 60 === 0 ? "h" : "min",
    };
  const days = Math.floor(hours / 24);
  return hours % 24 === 0 || days >= 10
    ? { value: String(days), unit: "d" }
    : { value: `${days} d ${hours % 24}`, unit: "h" };
}

/** Like {@link spanOf}, but with the seconds below an hour, for a period whose count and rate are shown beside it. */
export function exactSpan(ms: number): string {
  const seconds = Math.floor(ms / 1_000) % 60;
  return written(spanOf(ms)) + (ms >= 60_000 && ms < 3_600_000 && seconds > 0 ? ` ${seconds} s` : "");
}

/** A TTL or countdown, exact to the second below an hour: 45 s, 1 min 30 s, 3 h 20 min. */
export function secondsText(seconds: number): string {
  return seconds < 60 || seconds >= 3_600 || seconds % 60 === 0
    ? written(spanOf(seconds * 1_000))
    : `${Math.floor(seconds / 60)} min ${seconds % 60} s`;
}

/** A share from 0 to 1: "37 %", or "< 1 %" if it is small but not zero. */
export function percentOf(share: number): string {
  return share > 0 && share < 0.005 ? "< 1 %" : `${Math.round(100 * share)} %`;
}

export function written({ value, unit }: Measured): string {
  return unit === "" ? value : `${value} ${unit}`;
}

/** A number with its noun: "3 keys", "1 key". */
export function plural(count: number, noun: string, nouns = `${noun}s`): string {
  return `${countOf(count)} ${count === 1 ? noun : nouns}`;
}

/** Returns "a", "a and b" or "a, b and c". */
export function listOf(items: readonly string[]): string {
  return items.length < 2 ? items.join("") : `${items.slice(0, -1).join(", ")} and ${items.at(-1)!}`;
}

/** Shortens a text in the middle, so that both ends remain readable. */
export function shortened(text: string, charactersMax: number): string {
  const characters = [...text];
  if (characters.length <= charactersMax) return text;
  const left = Math.ceil((charactersMax - 1) / 2);
  return `${characters.slice(0, left).join("")}…${characters.slice(characters.length - (charactersMax - 1 - left)).join("")}`;
}

/** The code point of a character: U+202E. */
export function codePointOf(character: string): string {
  return `U+${character.codePointAt(0)!.toString(16).toUpperCase().padStart(4, "0")}`;
}

/** A piece of text: either visible characters, or a placeholder for one invisible character. */
export interface Piece {
  readonly text: string;
  /** True if `text` is a placeholder, such as U+202E, for an invisible character or an invalid byte. */
  readonly named: boolean;
}

/** Matches control characters, invisible formatting characters, unusual spaces, and unassigned characters. */
const unseen = /(?! )[\p{Cc}\p{Cf}\p{Z}\p{Co}\p{Cn}\p{Default_Ignorable_Code_Point}]/u;

/**
 * Converts bytes to text. An invisible character is replaced by its code point, such as ⟨U+202E⟩, and an invalid UTF-8
 * byte by its hex value, such as ⟨FF⟩. If `lines` is true, tabs and line feeds are kept.
 */
export function piecesOf(bytes: Uint8Array, lines = false): Piece[] {
  const pieces: Piece[] = [];
  let plain = "";
  const name = (text: string): void => {
    if (plain !== "") pieces.push({ text: plain, named: false });
    plain = "";
    pieces.push({ text, named: true });
  };
  for (let at = 0; at < bytes.length;) {
    const length = sequenceLength(bytes, at);
    const character = length === 0 ? undefined : utf8Text(bytes.subarray(at, at + length));
    if (character === undefined) {
      name(bytes[at]!.toString(16).toUpperCase().padStart(2, "0"));
      at++;
      continue;
    }
    if (lines && (character === "\n" || character === "\t")) plain += character;
    else if (unseen.test(character)) name(codePointOf(character));
    else plain += character;
    at += length;
  }
  if (plain !== "") pieces.push({ text: plain, named: false });
  return pieces;
}

/** The length of the UTF-8 sequence at `at`. 0 if its first byte is invalid or `bytes` ends too early. */
function sequenceLength(bytes: Uint8Array, at: number): number {
  const first = bytes[at]!;
  if (first < 0x80) return 1;
  const length =
    first >= 0xf0 && first < 0xf5 ? 4 : first >= 0xe0 ? (first < 0xf0 ? 3 : 0) : first >= 0xc2 ? 2 : 0;
  return at + length <= bytes.length ? length : 0;
}

/** Names a user, and who acted as that user if an identity provider authenticated the client. */
export function withSubject(user: string, subject: string | undefined): string {
  return subject === undefined ? user : `${user} (${subject})`.trimStart();
}
