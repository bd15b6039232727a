/** Detects the format of an import file from its content. The file name is used only if the content is ambiguous. */
import { JsonTokens, type JsonToken } from "../../base/text/json-tokens";
import { Problem } from "../../api/http/problem";
import { envAssignment } from "./env-file";
import { isHexOutput, keyLike } from "./etcdctl-text";
import { linesOf } from "./file-text";
import { badLine } from "./found-keys";

const unsupportedFormats = [
  [/^\[(?!\d+\])[\w .-]+\]$/, "INI and TOML files are not supported"],
  [/^<[?!\w]/, "XML and HTML files are not supported"],
  [/^"ClusterID" : \d/, "the output of etcdctl -w fields is not supported. Use -w json"],
  [/^```/, "unexpected Markdown code fence. Remove it"],
] as const;

const yamlStart = /^(?:---(?:\s|$)|%YAML |[?-] |.*:(?:\s|$))/;

const inspectedCharactersMax = 4_096;

/** The first characters of a text without the white space around it. A line may be the whole file, so little is decoded. */
function trimmedStartOf(text: Buffer): string {
  const start = text.toString("utf8", 0, 16 * inspectedCharactersMax).trim();
  return (start.length > inspectedCharactersMax + 1 ? start : text.toString().trim()).slice(
    0,
    inspectedCharactersMax,
  );
}

/** Throws a Problem if the text is in none of the formats. */
export function detectFormat(text: Buffer, name: string): "json" | "yaml" | "env" | "etcdctl" {
  if (isHexOutput(text)) return "etcdctl";
  const isNamedYaml = /\.ya?ml$/i.test(name);
  for (const { line, start, end } of linesOf(text)) {
    const whole = text.subarray(start, end);
    const first = trimmedStartOf(whole);
    if (first === "" || first.startsWith("#")) continue;
    const cause = unsupportedFormats.find(([pattern]) => pattern.test(first))?.[1];
    if (cause !== undefined) throw badLine(line, cause);
    if (isNamedYaml && !first.startsWith("[")) return "yaml";
    if (/^[{[]/.test(first)) return "json";
    if (envAssignment.test(first) || (/\.env$/i.test(name) && !yamlStart.test(first))) return "env";
    if (/\.(?:nd)?jsonl?$/i.test(name) && /^\/[/*]/.test(first)) return "json";
    if (yamlStart.test(first)) return "yaml";
    if (line === 1 && keyLike.test(whole.toString()) && whole.includes("/")) return "etcdctl";
    throw badLine(
      line,
      "cannot detect the file format. Expected JSON, key: value or NAME=value. If the file is the plain " +
        "output of etcdctl get, specify the format etcdctl",
    );
  }
  // The file has only comments, as an empty YAML export does.
  return "yaml";
}

const entryFields = new Set(
  "key key64 value value64 lease version createRevision modRevision create_revision mod_revision flags Key Value Flags Session LockIndex CreateIndex ModifyIndex".split(
    " ",
  ),
);
const wrapperFields = new Set("keys kvs header revision count more cursor end".split(" "));
/** An object with more fields than this is a map of keys to values, and not an entry or a wrapper around entries. */
const inspectedFieldsMax = 100;

/** Whether JSON text maps keys to values, as opposed to listing entries. Throws a Problem if it could be either. */
export function isJsonMap(text: Buffer): boolean {
  const fields = topLevelFields(text);
  if (fields === undefined) return false;
  if (
    fields.has("action") &&
    fields.get("node") === "{" &&
    /"(?:modifiedIndex|dir)"\s*:/.test(text.toString())
  ) {
    throw new Problem("bad-body", "The file is a response of etcd's v2 API, which is not supported.", {
      fix: "Convert it with: jq '[.node | .. | objects | select(.value) | {key, value}]'",
    });
  }
  const hasAny = (...names: string[]): boolean => names.some((name) => fields.has(name));
  const isEntry = hasAny("key", "key64", "Key") && hasAny("value", "value64", "Value", "create_revision");
  const isWrapper =
    fields.get("keys") === "[" ||
    fields.get("kvs") === "[" ||
    (fields.has("end") && hasAny("revision", "count")) ||
    /^\{\s*"header"\s*:\s*\{\s*"(?:cluster_id|revision)"/.test(trimmedStartOf(text));
  if (!isEntry && !isWrapper) return true;
  if (fields.keys().every((name) => (isEntry ? entryFields : wrapperFields).has(name))) return false;
  throw new Problem(
    "bad-body",
    `The JSON object is ambiguous: it looks like ${isEntry ? "a single key-value entry" : "an export"} but has additional fields. ` +
      "Specify the format json-map to import each field as a key, or json-list to ignore the additional fields.",
  );
}

/** Maps each top-level field to the first token of its value. Undefined if the text is not one object. */
function topLevelFields(text: Buffer): Map<string, JsonToken> | undefined {
  const tokens = new JsonTokens(text);
  if (tokens.next() !== "{") return undefined;
  const fields = new Map<string, JsonToken>();
  let name = "";
  for (let depth = 1, before = tokens.token; depth > 0 && tokens.next() !== "end"; before = tokens.token) {
    const { token } = tokens;
    if (depth === 1 && fields.size < inspectedFieldsMax) {
      if (before === ":") fields.set(name, token);
      else if (token === "string") name = tokens.text().slice(1, -1);
    }
    if (token === "{" || token === "[") depth++;
    else if (token === "}" || token === "]") depth--;
  }
  return tokens.next() === "{" ? undefined : fields;
}
