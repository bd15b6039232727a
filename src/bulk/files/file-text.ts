/**
 * Decodes an import file in any encoding, and normalizes its line endings. The text stays in UTF-8: a string of
 * the whole file would be a second copy, of twice the size if a single character is outside Latin-1.
 */
import { isUtf8 } from "node:buffer";
import { toBinaryString } from "../../base/bytes";
import { Problem } from "../../api/http/problem";
import { plainLine } from "../../values/visible";
import { badLine, type FoundKeys } from "./found-keys";

export interface FileText {
  /** Valid UTF-8 without a byte order mark. Every line ending is "\n". */
  readonly text: Buffer;
  readonly encoding: string;
  readonly hasMixedLineEndings: boolean;
}

const [lineFeed, carriageReturn, controlZ] = [0x0a, 0x0d, 0x1a];
/** How much is decoded at a time. It is a multiple of the size of a UTF-32 character. */
const pieceBytes = 64 * 1024;

/* oxlint-disable no-control-regex */
const byteOrderMarks = [
  [/^\xef\xbb\xbf/, "utf-8"],
  [/^\xff\xfe\0\0/, "utf-32le"],
  [/^\0\0\xfe\xff/, "utf-32be"],
  [/^\xff\xfe/, "utf-16le"],
  [/^\xfe\xff/, "utf-16be"],
] as const;

/** Without a mark, the zero bytes of an initial ASCII character show the encoding (YAML 1.2, section 5.2). */
const zeroPatterns = [
  [/^[^\0]\0\0\0/, "utf-32le"],
  [/^\0\0\0[^\0]/, "utf-32be"],
  [/^[^\0]\0/, "utf-16le"],
  [/^\0[^\0]/, "utf-16be"],
] as const;

const binaryFiles = [
  [/^(?:\x1f\x8b|PK\x03\x04|\x28\xb5\x2f\xfd|\xfd7zXZ)/, "The file is compressed. Extract it first."],
  [
    /^(?:SQLite format 3\0|.{16}\xed\xda\x0c\xed)/s,
    "The file is a database or snapshot. To read keys from a snapshot, restore it.",
  ],
] as const;
/* oxlint-enable no-control-regex */

/** The line of an offset, in a text whose line endings have not been normalized. */
function lineAt(text: Uint8Array, offset: number): number {
  let line = 1;
  for (let at = 0; at < offset; at++)
    if (text[at] === lineFeed || (text[at] === carriageReturn && text[at + 1] !== lineFeed)) line++;
  return line;
}

/** Throws a Problem if the file is not text. To save memory, the result may overwrite `bytes`. */
export function readFileText(bytes: Uint8Array, specified: string | undefined, found: FoundKeys): FileText {
  const file = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  const start = toBinaryString(file.subarray(0, 32));
  const matching = (table: readonly (readonly [RegExp, string])[]): string | undefined =>
    table.find(([pattern]) => pattern.test(start))?.[1];
  const binary = matching(binaryFiles);
  if (binary !== undefined) throw new Problem("bad-body", binary);
  const known = matching(byteOrderMarks) ?? specified ?? matching(zeroPatterns);
  const encoding = known ?? (isUtf8(file) || file.includes(0) ? "utf-8" : legacyEncoding(file, found));
  const text = checkedUtf8(file, encoding);
  // DOS programs end a text with Ctrl+Z.
  return { encoding, ...normalizeLineEndings(text.at(-1) === controlZ ? text.subarray(0, -1) : text) };
}

/** Works in place. */
function normalizeLineEndings(text: Buffer): Omit<FileText, "encoding"> {
  if (!text.includes(carriageReturn)) return { text, hasMixedLineEndings: false };
  const endings = new Set<string>();
  let end = 0;
  for (let at = 0; at < text.length; at++) {
    const byte = text[at]!;
    if (byte === lineFeed) endings.add("LF");
    else if (byte === carriageReturn) {
      const isPair = text[at + 1] === lineFeed;
      endings.add(isPair ? "CRLF" : "CR");
      if (isPair) at++;
    }
    text[end++] = byte === carriageReturn ? lineFeed : byte;
  }
  return { text: text.subarray(0, end), hasMixedLineEndings: endings.size > 1 };
}

/** Nothing in a file identifies a legacy encoding, so the guess comes with a warning that shows its effect. */
function legacyEncoding(file: Buffer, found: FoundKeys): string {
  // Valid sequences beside invalid ones indicate damaged UTF-8 or a multi-byte encoding.
  if (hasCharacter(file, /[^\p{ASCII}\ufffd]/u)) {
    const lenient = toUtf8(file, "utf-8");
    throw badLine(
      lineAt(lenient, lenient.indexOf("\ufffd")),
      "the text is not valid UTF-8. Specify the file's encoding, or save it as UTF-8",
    );
  }
  const at = file.findIndex((byte) => byte > 0x7f);
  const character = new TextDecoder("windows-1252").decode(file.subarray(at, at + 1));
  found.warn(
    `The file is not valid UTF-8 and was read as Windows-1252, so line ${lineAt(file, at)} contains "${plainLine(Buffer.from(character))}". If that is wrong, specify the encoding.`,
  );
  return "windows-1252";
}

function checkedUtf8(file: Buffer, encoding: string): Buffer {
  const isReady = encoding === "utf-8" && isUtf8(file);
  const text = isReady ? file.subarray(startsWith(file, "\ufeff") ? 3 : 0) : toUtf8(file, encoding);
  const zero = text.indexOf(0);
  if (zero !== -1) {
    throw badLine(
      lineAt(text, zero),
      "the file contains NUL bytes, so it is binary or damaged. To export binary values from etcd, use etcdctl get -w json",
    );
  }
  const replaced = isReady ? -1 : text.indexOf("\ufffd");
  try {
    // The file itself may contain U+FFFD.
    if (replaced !== -1) decodedPieces(file, encoding, true).forEach(() => {});
    return text;
  } catch {
    throw badLine(lineAt(text, replaced), `the text is not valid ${encoding.toUpperCase()}`);
  }
}

/** Replaces invalid characters with U+FFFD. Decodes twice, because the first pass finds the size of the result. */
function toUtf8(file: Uint8Array, encoding: string): Buffer {
  const text = Buffer.alloc(
    decodedPieces(file, encoding).reduce((sum, piece) => sum + Buffer.byteLength(piece), 0),
  );
  let end = 0;
  for (const piece of decodedPieces(file, encoding)) end += text.write(piece, end);
  return text;
}

function* decodedPieces(file: Uint8Array, encoding: string, fatal = false): Generator<string, void> {
  const isUtf32 = /^utf-32[lb]e$/.test(encoding);
  const decoder = decoderOf(isUtf32 ? "utf-16le" : encoding, fatal);
  for (let at = 0; at < file.length; at += pieceBytes) {
    const piece = file.subarray(at, at + pieceBytes);
    const stream = at + pieceBytes < file.length;
    yield decoder.decode(isUtf32 ? utf32ToUtf16(piece, encoding === "utf-32le") : piece, { stream });
  }
}

function decoderOf(encoding: string, fatal: boolean): TextDecoder {
  try {
    return new TextDecoder(encoding as Bun.Encoding, { fatal });
  } catch {
    throw new Problem("bad-parameter", `Unknown encoding "${plainLine(Buffer.from(encoding), 40)}".`, {
      fix: "Use a name such as utf-8, utf-16le, windows-1252 or shift_jis.",
    });
  }
}

/** `TextDecoder` does not support UTF-32. */
function utf32ToUtf16(piece: Uint8Array, isLittleEndian: boolean): Uint8Array {
  const view = new DataView(piece.buffer, piece.byteOffset, piece.length);
  const utf16 = Buffer.alloc(piece.length + 2);
  let end = 0;
  for (let at = 0; at < piece.length; at += 4) {
    const code = at + 4 > piece.length ? Infinity : view.getUint32(at, isLittleEndian);
    // An unpaired surrogate makes the decoder report the invalid character.
    end += utf16.write(code > 0x10ffff ? "\udc00" : String.fromCodePoint(code), end, "utf16le");
  }
  return utf16.subarray(0, end);
}

/** Whether a UTF-8 text has a character that matches `pattern`. */
export function hasCharacter(text: Uint8Array, pattern: RegExp): boolean {
  const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  for (let at = 0; at < text.length; at += pieceBytes)
    if (pattern.test(decoder.decode(text.subarray(at, at + pieceBytes), { stream: true }))) return true;
  return false;
}

export function startsWith(text: Buffer, start: string): boolean {
  return text.toString("utf8", 0, Buffer.byteLength(start)) === start;
}

/** The offset of the line ending at or after `from`, or the end of the text. */
export function lineEndOf(text: Buffer, from: number): number {
  const end = text.indexOf(lineFeed, from);
  return end === -1 ? text.length : end;
}

interface Line {
  /** The line's number, from 1. */
  readonly line: number;
  /** The line's range in the text, without its line ending. */
  readonly start: number;
  readonly end: number;
}

/** Yields the lines of a text without building an array of them. */
export function* linesOf(text: Buffer): Generator<Line, void> {
  for (let [start, line] = [0, 1]; start < text.length; line++) {
    const end = lineEndOf(text, start);
    yield { line, start, end };
    start = end + 1;
  }
}

export function countNewlines(text: Uint8Array, from: number, to: number): number {
  let count = 0;
  for (let at = from; at < to; at++) if (text[at] === lineFeed) count++;
  return count;
}
