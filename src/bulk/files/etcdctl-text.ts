/**
 * Reads the plain output of `etcdctl get`: a line with a key, then a line with its value. A multi-line value would be
 * misread as further keys. So if the format was auto-detected, plausibility checks reject almost all such files.
 */
import type { Problem } from "../../api/http/problem";
import type { PackedKeys } from "../packed-keys";
import { type FileText, hasCharacter, linesOf, startsWith } from "./file-text";
import { badLine, type FoundKeys } from "./found-keys";

const useJson = "Plain output cannot represent multi-line or binary values; export with etcdctl get -w json";
const orSpecify = "If keys and values do alternate line by line, specify the format etcdctl";

/** A line that looks like a key, and not like prose, CSV, markup or an indented part of a value. */
export const keyLike = /^[^\s,;"'{}<>|`]+$/;

/** Whether a text is the output of `etcdctl get --hex`, which escapes every byte. */
export function isHexOutput(text: Buffer): boolean {
  return startsWith(text, "\\x") && !hasCharacter(text, /[^\\x\da-f\s]/);
}

/** Unlike plain output, this form represents any key and value. */
function readHex(text: Buffer, found: FoundKeys): void {
  let key: Uint8Array | undefined;
  let last = 0;
  for (const { line, start, end } of linesOf(text)) {
    const escaped = text.toString("utf8", start, end).trim();
    const bytes = Buffer.from(escaped.replaceAll("\\x", ""), "hex");
    if (bytes.length * 4 !== escaped.length)
      throw badLine(line, "incomplete \\x escape. The file may be truncated");
    if (key !== undefined) found.add(key, bytes, line - 1);
    key = key === undefined && bytes.length > 0 ? bytes : undefined;
    last = line;
  }
  if (key !== undefined) throw badLine(last, "the last key has no value line. The file may be truncated");
  refuseKeysOnly(found);
}

function refuseKeysOnly(found: FoundKeys): void {
  if (Iterator.from(found.keys).every(({ value }) => value.length === 0))
    throw badLine(
      2,
      "all values are empty, as in the output of etcdctl get --keys-only. Export the values as well",
    );
}

/** `isSpecified` means that the user has selected this format, which skips the plausibility checks. */
export function readEtcdctlText(file: FileText, found: FoundKeys, isSpecified: boolean): void {
  if (isHexOutput(file.text)) {
    if (!isSpecified) return readHex(file.text, found);
    found.warn(
      "The file looks like the output of etcdctl get --hex, but its escapes are imported as they are. To decode them, do not specify a format.",
    );
  }
  const ambiguous = (line: number, cause: string): Problem => badLine(line, `${cause}. ${useJson}`);
  if (file.hasMixedLineEndings)
    found.warn(
      "The file mixes line endings. Carriage returns were read as line endings, not as part of a value.",
    );
  let contentEnd: number | undefined;
  let key: string | undefined;
  let last = 0;
  for (const { line, start, end } of linesOf(file.text)) {
    const text = file.text.toString("utf8", start, end);
    if (key === undefined && text.trim() === "" && start >= (contentEnd ??= contentEndOf(file.text))) {
      found.warnAt(line, "trailing blank lines were ignored, although they may be part of the last value");
      break;
    }
    last = line;
    if (/(?!\t)\p{Cc}/u.test(text)) throw ambiguous(line, "the line contains control characters");
    if (key !== undefined) {
      found.add(Buffer.from(key), file.text.subarray(start, end), line - 1);
      key = undefined;
      continue;
    }
    if (text === "") throw ambiguous(line, "expected a key, but the line is empty");
    key = text;
    if (!isSpecified && !isNextKey(found.keys, text))
      throw badLine(
        line,
        `expected the next key, in sorted order and with the same prefix. ${useJson}. ${orSpecify}`,
      );
  }
  if (key !== undefined)
    throw ambiguous(last, "the last key has no value line, so a value may span several lines");
  refuseKeysOnly(found);
  if (
    !isSpecified &&
    Iterator.from(found.keys).every(({ key, value }, at) =>
      isBetween(key, value, found.keys.get(at + 1)?.key),
    )
  )
    throw badLine(2, `the file looks like a list of keys without values. ${orSpecify}`);
  found.warn(`Every second line was read as a value. ${useJson} if you have such values.`);
}

/** The end of the last line that is not blank. */
function contentEndOf(text: Buffer): number {
  return linesOf(text).reduce(
    (last, { start, end }) => (/\S/.test(text.toString("utf8", start, end)) ? end : last),
    0,
  );
}

function isNextKey(keys: PackedKeys, text: string): boolean {
  const previous = keys.get(keys.length - 1)?.key;
  return keyLike.test(text) && (previous === undefined || follows(previous, Buffer.from(text)));
}

function follows(earlier: Uint8Array, later: Uint8Array): boolean {
  return earlier[0] === later[0] && Buffer.compare(earlier, later) < 0;
}

function isBetween(key: Uint8Array, value: Uint8Array, next: Uint8Array | undefined): boolean {
  return follows(key, value) && (next === undefined || follows(value, next));
}
