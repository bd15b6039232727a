/** Decodes an import file in any encoding, and normalizes its line endings. */
import { isUtf8 } from "node:buffer";
import { toBinaryString } from "../../base/bytes";
import { Problem } from "../../api/http/problem";
import { plainLine } from "../../values/visible";
import { badLine, type FoundKeys } from "./found-keys";

export interface FileText {
  /** Without a byte order mark. Every line ending is "\n". */
  readonly text: string;
  readonly encoding: string;
  readonly hasMixedLineEndings: boolean;
}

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

function lineAt(text: string, index: number): number {
  const before = text.slice(0, index).replaceAll(/\r\n?/g, "\n");
  return 1 + countNewlines(before, 0, before.length);
}

/** Throws a Problem if the file is not text. */
export function readFileText(file: Uint8Array, specified: string | undefined, found: FoundKeys): FileText {
  const start = toBinaryString(file.subarray(0, 32));
  const matching = (table: readonly (readonly [RegExp, string])[]): string | undefined =>
    table.find(([pattern]) => pattern.test(start))?.[1];
  const binary = matching(binaryFiles);
  if (binary !== undefined) throw new Problem("bad-body", binary);
  const known = matching(byteOrderMarks) ?? specified ?? matching(zeroPatterns);
  const encoding = known ?? (isUtf8(file) || file.includes(0) ? "utf-8" : legacyEncoding(file, found));
  const raw = decoded(file, encoding);
  // DOS programs end a text with Ctrl+Z.
  const text = raw.endsWith("\x1a") ? raw.slice(0, -1) : raw;
  return {
    text: text.replaceAll(/\r\n?/g, "\n"),
    encoding,
    hasMixedLineEndings: [/\r\n/, /\r(?!\n)/, /(?<!\r)\n/].filter((ending) => ending.test(text)).length > 1,
  };
}

/** Nothing in a file identifies a legacy encoding, so the guess comes with a warning that shows its effect. */
function legacyEncoding(file: Uint8Array, found: FoundKeys): string {
  const lenient = Buffer.from(file).toString();
  const line = lineAt(lenient, lenient.indexOf("\ufffd"));
  // Valid sequences beside invalid ones indicate damaged UTF-8 or a multi-byte encoding.
  if (/[^\p{ASCII}\ufffd]/u.test(lenient))
    throw badLine(line, "the text is not valid UTF-8. Specify the file's encoding, or save it as UTF-8");
  const at = file.findIndex((byte) => byte > 0x7f);
  const character = new TextDecoder("windows-1252").decode(file.subarray(at, at + 1));
  found.warn(
    `The file is not valid UTF-8 and was read as Windows-1252, so line ${line} contains "${plainLine(Buffer.from(character))}". If that is wrong, specify the encoding.`,
  );
  return "windows-1252";
}

function decoded(file: Uint8Array, encoding: string): string {
  const decode = (fatal: boolean): string =>
    /^utf-32[lb]e$/.test(encoding)
      ? fromUtf32(file, encoding === "utf-32le", fatal)
      : decoderOf(encoding, fatal).decode(file);
  const text = decode(false);
  const zero = text.indexOf("\0");
  if (zero !== -1) {
    throw badLine(
      lineAt(text, zero),
      "the file contains NUL bytes, so it is binary or damaged. To export binary values from etcd, use etcdctl get -w json",
    );
  }
  const replaced = text.indexOf("\ufffd");
  try {
    // The file itself may contain U+FFFD.
    return replaced === -1 ? text : decode(true);
  } catch {
    throw badLine(lineAt(text, replaced), `the text is not valid ${encoding.toUpperCase()}`);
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
function fromUtf32(file: Uint8Array, isLittleEndian: boolean, fatal: boolean): string {
  const view = new DataView(file.buffer, file.byteOffset, file.length);
  const utf16 = Buffer.alloc(file.length + 2);
  let end = 0;
  for (let at = 0; at < file.length; at += 4) {
    const code = at + 4 > file.length ? Infinity : view.getUint32(at, isLittleEndian);
    // An unpaired surrogate makes the decoder report the invalid character.
    end += utf16.write(code > 0x10ffff ? "\udc00" : String.fromCodePoint(code), end, "utf16le");
  }
  return new TextDecoder("utf-16le" as Bun.Encoding, { fatal }).decode(utf16.subarray(0, end));
}

/** Yields the lines of a text with their numbers, without building an array of them. */
export function* linesOf(text: string): Generator<readonly [text: string, line: number], void> {
  for (let [start, line] = [0, 1]; start < text.length; line++) {
    const newline = text.indexOf("\n", start);
    const end = newline === -1 ? text.length : newline;
    yield [text.slice(start, end), line];
    start = end + 1;
  }
}

export function countNewlines(text: string, from: number, to: number): number {
  let count = 0;
  for (let at = from; at < to; at++) if (text.charCodeAt(at) === 0x0a) count++;
  return count;
}
