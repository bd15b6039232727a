/**
 * Reads JSON with one object per key: exports of Keelson and Consul, and the output of etcdctl, the REST API and the
 * /v3 gateway. The objects may be in an array, in a wrapping object, or one after another.
 */
import { toBinaryString, utf8Text } from "../../base/bytes";
import { countOf, plural } from "../../base/text/format";
import { joinSentences } from "../../base/text/sentences";
import { optionalBytes, requiredKey } from "../../api/http/byte-fields";
import { Problem } from "../../api/http/problem";
import { base64UrlDecode } from "../../api/http/raw-target";
import { BadJson, readJson } from "../../api/http/strict-json";
import { isLockKey } from "../../base/domain/lock-key";
import { isRecord } from "../../values/field-diff";
import type { KeyAndValue } from "../packed-keys";
import { formatTitles } from "./formats";
import { badLine, type FoundKeys } from "./found-keys";
import { bytesOutsideStrings, jsonPieces } from "./json-pieces";

export type ListFormat = "json-list" | "etcdctl-json" | "consul";
type Fields = Readonly<Record<string, unknown>>;

/** The limit for everything in one JSON object that is outside of strings. It bounds the memory that parsing needs. */
const structureBytesMax = 256 * 1024;

/** Returns the format of the entries. Unless it is `specified`, their field names identify it. */
export function readJsonList(
  text: Uint8Array,
  found: FoundKeys,
  specified: ListFormat | undefined,
): ListFormat {
  let format = specified;
  let end: Fields | undefined;
  let hasLines = false;
  let hasValues = false;
  let isEncoded = specified === undefined;
  for (const { kind, bytes, line } of jsonPieces(text, ["keys", "kvs"])) {
    if (bytes.length > structureBytesMax && bytesOutsideStrings(bytes) > structureBytesMax)
      throw badLine(line, "the entry has too many fields. Use one object per key");
    const entry = atLine(line, () => readJson(bytes));
    if (!isRecord(entry))
      throw badLine(line, 'expected an object such as {"key": "app/port", "value": "5432"}');
    if (end !== undefined && kind !== "item")
      throw badLine(line, "unexpected data after the end of the export");
    // Three kinds of object are metadata instead of keys: the object that wraps a list of keys, the last line of an
    // NDJSON export, and etcdctl's output for an empty range.
    if (kind === "around" || entry["end"] === true || isRecord(entry["header"])) {
      end = entry;
      if ("header" in entry) format ??= "etcdctl-json";
      continue;
    }
    const own = specified ?? formatOf(entry);
    if (own !== (format ??= own)) {
      const titles = `${formatTitles[own]}, after ${formatTitles[format]}`;
      throw badLine(
        line,
        `the entries have different formats (${titles}). Specify the format, or split the file`,
      );
    }
    const { key, value } = atLine(line, () => entryReaders[own](entry));
    hasLines ||= kind !== "item";
    if (isLockEntry(own, key, entry, bytes)) {
      found.skipLock(line);
      continue;
    }
    found.add(key, value, line);
    isEncoded &&= own === "json-list" && looksEncoded(entry);
    hasValues ||= "value" in entry;
    warnAboutEntry(found, own, entry, key, line);
  }
  format ??= "json-list";
  if (format === "etcdctl-json" && found.keys.length > 0 && !hasValues) {
    throw new Problem(
      "bad-body",
      'No key has a value, as in the output of etcdctl get --keys-only. Export the values as well, or add "value":"" if they are meant to be empty.',
    );
  }
  if (isEncoded && found.keys.length > 0)
    found.warn(
      "The keys and values look like base64, but are imported as they are. To decode them, specify the format etcdctl-json.",
    );
  warnIfIncomplete(found, format, end, hasLines);
  return format;
}

function warnAboutEntry(
  found: FoundKeys,
  format: ListFormat,
  entry: Fields,
  key: Uint8Array,
  line: number,
): void {
  if (format === "etcdctl-json" && looksDecoded(String(entry["key"]), key))
    found.warnAt(
      line,
      "the key is decoded from base64 to binary data, but may already be plain text. If so, encode it " +
        "again, or decode the values too and specify the format json-list",
    );
  if (format === "consul" && isSet(entry["flags"] ?? entry["Flags"]))
    found.warnAt(line, "the key has Consul flags, which are not imported");
  if (isSet(entry["lease"] ?? entry["Session"]))
    found.warnAt(line, "the key had a lease or session. If the import writes it, it will not expire");
}

function warnIfIncomplete(
  found: FoundKeys,
  format: ListFormat,
  end: Fields | undefined,
  hasLines: boolean,
): void {
  const warning =
    end === undefined ? hasLines && missingEnd(format) : incomplete(end, found.keys.length + found.locks);
  if (warning) found.warn(warning);
}

/** Whether the entry states a lease, and its key is named after that lease. `text` is the entry's JSON. */
function isLockEntry(format: ListFormat, key: Uint8Array, { lease }: Fields, text: Uint8Array): boolean {
  if (lease === undefined) return false;
  // etcdctl writes the ID as a number, which parsing may have rounded. Keelson writes it in hexadecimal.
  const id =
    format === "etcdctl-json"
      ? /"lease"\s*:\s*"?(-?\d{1,19})/.exec(toBinaryString(text))?.[1]
      : typeof lease === "string" && /^[\da-f]{1,16}$/i.test(lease) && `0x${lease}`;
  return typeof id === "string" && isLockKey(toBinaryString(key), BigInt.asIntN(64, BigInt(id)));
}

/** Whether a field is present and not zero. Numbers may be written as strings. */
function isSet(field: unknown): boolean {
  return field !== undefined && !/^"?0*"?$/.test(JSON.stringify(field ?? 0));
}

/** Whether an entry could be etcdctl's with the revisions removed: its key is printable text in base64. */
function looksEncoded({ key, value, modRevision }: Fields): boolean {
  const isBase64 = (text: unknown): text is string =>
    typeof text === "string" && Buffer.from(text, "base64").toString("base64") === text;
  return modRevision === undefined && isBase64(key) && isBase64(value) && !/[^ -~]/.test(atob(key));
}

/** A name such as /shop/db/url is also valid base64. Padding shows that a key is really encoded. */
function looksDecoded(text: string, key: Uint8Array): boolean {
  return (
    !text.endsWith("=") &&
    /\p{Cc}/u.test(utf8Text(key) ?? "\0") &&
    (/^\/|[_-]/.test(text) || !/[A-Z]/.test(text) || /[a-z]{4}\//.test(text) || text.length % 4 !== 0)
  );
}

function formatOf(entry: Fields): ListFormat {
  if ("create_revision" in entry || "mod_revision" in entry) return "etcdctl-json";
  return "flags" in entry || "Flags" in entry ? "consul" : "json-list";
}

const entryReaders: Readonly<Record<ListFormat, (entry: Fields) => KeyAndValue>> = {
  "json-list"(entry) {
    if (!["key", "key64", "value", "value64"].some((name) => name in entry))
      throw new Problem(
        "bad-body",
        'expected the fields "key" and "value", as in {"key": "app/port", "value": "5432"}.',
      );
    const value = optionalBytes(entry, "value");
    if (value === undefined) throw new Problem("bad-body", 'missing field "value" or "value64".');
    return { key: requiredKey(entry), value };
  },
  // etcd encodes keys and values in base64, and omits empty values.
  "etcdctl-json": (entry) => ({
    key: base64Field(entry, "key", "etcdctl"),
    value: base64Field(entry, "value", "etcdctl"),
  }),
  // `consul kv export` writes lowercase names, and Consul's HTTP API capitalized ones. Only the value is in base64.
  consul(entry) {
    const [key, value] = "Key" in entry ? ["Key", "Value"] : ["key", "value"];
    if (!(value in entry)) throw new Problem("bad-body", `missing field "${value}".`);
    return { key: requiredKey({ key: entry[key] }), value: base64Field(entry, value, "Consul") };
  },
};

/** A missing field or null is empty. */
function base64Field(entry: Fields, name: string, product: string): Uint8Array {
  const text = entry[name] ?? "";
  const bytes =
    typeof text === "string" ? base64UrlDecode(text.replaceAll("+", "-").replaceAll("/", "_")) : undefined;
  if (bytes !== undefined) return bytes;
  throw new Problem(
    "bad-body",
    `"${name}" is not base64, which ${product} uses for this field. If it is plain text, specify the format json-list.`,
  );
}

function missingEnd(format: ListFormat): string {
  return format === "json-list"
    ? "The file has no end-of-export line, so it may be truncated."
    : "The file does not include a key count, so truncation cannot be detected. Check that the number of " +
        "keys is correct.";
}

function incomplete({ count, more }: Fields, keys: number): string | undefined {
  if ((typeof count === "string" || typeof count === "number") && Number(count) !== keys)
    return `The file declares ${plural(Number(count), "key")} but contains ${countOf(keys)}. It was edited, or is one page of a longer list.`;
  return more === true ? "The file is one page of a longer list." : undefined;
}

/** Adds the line number to errors. */
function atLine<Result>(line: number, read: () => Result): Result {
  try {
    return read();
  } catch (error) {
    if (error instanceof BadJson) throw badLine(line + error.line - 1, error.what);
    if (!(error instanceof Problem)) throw error;
    throw new Problem(error.kind, `Line ${line}: ${joinSentences(error.message, error.details.fix)}`);
  }
}
