/**
 * Reads the configuration file, in YAML or JSON. All values are read as text, so that YAML does not turn a
 * name or token into a number. The type of each flag decides how its text is parsed.
 */
import { readFileSync, statSync } from "node:fs";
import {
  type Document,
  isAlias,
  isMap,
  isScalar,
  isSeq,
  LineCounter,
  type Pair,
  parseAllDocuments,
  Scalar,
  type YAMLError,
  type YAMLMap,
} from "yaml";

import { BadText, readSavedText } from "../base/saved-text";
import { boolean } from "./flag-types";
import { type FlagName, flagNames, flagOf } from "./flags";
import { nearestName } from "./nearest";
import { goneNames, oldNames } from "./old-names";
import { BadUsage, flagBehind, Gatherer, type Setting, type Settings } from "./settings";

const fileBytesMax = 1024 ** 2;

/**
 * Maps each nested block of etcd's configuration file to its keys, and each key to the flag that it sets. A block
 * inside another block is named "outer.inner".
 */
const blocks: Readonly<Record<string, Readonly<Record<string, FlagName>>>> = {
  "client-transport-security": {
    "cert-file": "cert-file",
    "key-file": "key-file",
    "client-cert-file": "client-cert-file",
    "client-key-file": "client-key-file",
    "client-cert-auth": "client-cert-auth",
    "trusted-ca-file": "trusted-ca-file",
    "ca-file": "trusted-ca-file",
    "auto-tls": "auto-tls",
    "allowed-hostname": "client-cert-allowed-hostname",
    "allowed-hostnames": "client-cert-allowed-hostname",
    "allowed-cn": "client-cert-allowed-cn",
    "allowed-cns": "client-cert-allowed-cn",
  },
  "peer-transport-security": {
    "cert-file": "peer-cert-file",
    "key-file": "peer-key-file",
    "client-cert-file": "peer-client-cert-file",
    "client-key-file": "peer-client-key-file",
    "client-cert-auth": "peer-client-cert-auth",
    "trusted-ca-file": "peer-trusted-ca-file",
    "ca-file": "peer-trusted-ca-file",
    "auto-tls": "peer-auto-tls",
    "allowed-cn": "peer-cert-allowed-cn",
    "allowed-cns": "peer-cert-allowed-cn",
    "allowed-hostname": "peer-cert-allowed-hostname",
    "allowed-hostnames": "peer-cert-allowed-hostname",
    "skip-client-san-verification": "peer-skip-client-san-verification",
  },
  "socket-options": {
    "reuse-port": "socket-reuse-port",
    "reuse-address": "socket-reuse-address",
  },
  "discovery-config": {
    token: "discovery-token",
    endpoints: "discovery-endpoints",
  },
  "discovery-config.client": {
    endpoints: "discovery-endpoints",
    "request-timeout": "discovery-request-timeout",
    "dial-timeout": "discovery-dial-timeout",
    "keepalive-time": "discovery-keepalive-time",
    "keepalive-timeout": "discovery-keepalive-timeout",
  },
  "discovery-config.client.secure": {
    cert: "discovery-cert",
    key: "discovery-key",
    cacert: "discovery-cacert",
    "insecure-transport": "discovery-insecure-transport",
    "insecure-skip-tls-verify": "discovery-insecure-skip-tls-verify",
  },
  "discovery-config.client.auth": {
    username: "discovery-user",
    password: "discovery-password",
  },
};

/** Reads the configuration file that a setting names. */
export function openConfigFile({ text: path, shownAs }: Setting): Settings {
  let bytes: Uint8Array;
  try {
    const { size } = statSync(path);
    if (size > fileBytesMax) {
      throw new BadUsage(`${shownAs}: "${path}" is larger than a configuration can be (${size} bytes)`);
    }
    bytes = readFileSync(path);
  } catch (error) {
    if (error instanceof BadUsage) throw error;
    const code = error instanceof Error && "code" in error ? String(error.code) : "unknown error";
    throw new BadUsage(`${shownAs}: cannot read "${path}" (${code})`);
  }
  return readConfigFile(bytes, path);
}

export function readConfigFile(bytes: Uint8Array, path: string): Settings {
  let text: string;
  try {
    text = readSavedText(bytes);
  } catch (error) {
    if (error instanceof BadText) throw new BadUsage(`${path}: ${error.message}`, { cause: error });
    throw error;
  }
  return new ConfigReader(path).read(text);
}

/** A key in the file, with its value. */
interface Entry {
  /** In lower case, because etcd ignores the case of keys. */
  readonly name: string;
  readonly line: number;
  readonly pair: Pair;
  readonly value: unknown;
}

class ConfigReader {
  readonly #path: string;
  readonly #gatherer = new Gatherer();
  readonly #lines = new LineCounter();

  constructor(path: string) {
    this.#path = path;
  }

  read(text: string): Settings {
    this.#refuseForeignLines(text);
    const document = this.#parse(withPlainBlanks(text));
    const entries = document === undefined ? [] : this.#entries(document.contents, document, "");
    for (const entry of entries) {
      if (blocks[entry.name] !== undefined) this.#takeBlock(entry.name, entry, document!);
      else this.#take(entry.name, entry.name, entry, document!, [...flagNames, ...Object.keys(blocks)]);
    }
    const settings = this.#gatherer.finish();
    if (settings.byFlag.size > 0 || settings.warnings.length > 0) return settings;
    return { ...settings, warnings: [`${this.#path} sets nothing, so the defaults count`] };
  }

  #refuse(line: number, problem: string): never {
    throw new BadUsage(`${this.#path}:${line}: ${problem}`);
  }

  /** Rejects lines such as Markdown fences and `//` comments. YAML would read them as keys or fail confusingly. */
  #refuseForeignLines(text: string): void {
    const isJson = /^\s*\{/.test(text);
    text.split("\n").forEach((line, at) => {
      if (/^\s*```/.test(line)) this.#refuse(at + 1, "a fence of Markdown stands here; take it out");
      if (/^\s*\/[/*]/.test(line)) this.#refuse(at + 1, "comments begin with #");
      // In YAML, it is unclear whether a leading no-break space is meant as indentation, so refuse it. In JSON,
      // indentation does not matter.
      if (!isJson && /^ *\u00a0[ \u00a0]*[^\s#]/.test(line)) {
        const fix = "write ordinary ones, or none";
        this.#refuse(at + 1, `a no-break space (U+00A0) stands at the start of the line; ${fix}`);
      }
    });
  }

  #lineOf(node: unknown): number {
    const range = (node as { range?: readonly number[] | null } | null)?.range;
    return this.#lines.linePos(range?.[0] ?? 0).line;
  }

  /**
   * Parses the file, with all values as text. Undefined when it is empty. Only one YAML document is allowed.
   */
  #parse(text: string): Document | undefined {
    const documents = parseAllDocuments(text, {
      schema: "failsafe",
      uniqueKeys: false,
      prettyErrors: false,
      lineCounter: this.#lines,
    });
    const [first, second] = [...documents].filter((one) => !isNothing(one.contents) || one.errors.length > 0);
    const error = first?.errors[0];
    if (error !== undefined) this.#refuse(this.#lines.linePos(error.pos[0]).line, inWords(error));
    if (second !== undefined) {
      this.#refuse(this.#lineOf(second.contents), "a second document begins here; a configuration is one");
    }
    return first;
  }

  /** The keys of a block with their values. When a key is repeated, the last one counts, as in etcd. */
  #entries(node: unknown, document: Document, blockName: string): Iterable<Entry> {
    const map = resolved(node, document);
    if (!isMap(map)) {
      const form = "names with values, such as `name: m1`";
      this.#refuse(
        this.#lineOf(map),
        blockName === "" ? `there must be ${form}` : `${blockName} must hold ${form}`,
      );
    }
    const found = new Map<string, Entry>();
    for (const pair of pairsOf(map, document)) {
      const key = resolved(pair.key, document);
      const line = this.#lineOf(pair.key);
      if (!isScalar(key)) this.#refuse(line, "a name must be a single word");
      const name = String(key.value).toLowerCase();
      const before = found.get(name);
      if (before !== undefined && map.items.includes(before.pair)) {
        this.#gatherer.warnings.push(
          `${this.#path}: ${name} stands in line ${before.line} and in line ${line}; the last one counts`,
        );
      }
      found.set(name, { name, line, pair, value: resolved(pair.value, document) });
    }
    return found.values();
  }

  #takeBlock(name: string, { value }: Entry, document: Document): void {
    if (isNothing(value)) return;
    const block = blocks[name]!;
    for (const inner of this.#entries(value, document, name)) {
      const shown = `${name}.${inner.name}`;
      if (blocks[shown] !== undefined) this.#takeBlock(shown, inner, document);
      else this.#take(shown, block[inner.name] ?? shown, inner, document, Object.keys(block));
    }
  }

  #take(shown: string, name: string, entry: Entry, document: Document, candidates: readonly string[]): void {
    const shownAs = `${shown} in ${this.#path}:${entry.line}`;
    if (flagBehind(name) !== undefined || oldNames.has(name) || goneNames.has(name)) {
      // A key without a value sets nothing. etcd's sample files have many of them.
      if (isNothing(entry.value)) return;
      this.#gatherer.take(name, { text: valueText(name, entry.value, document, shownAs), shownAs });
      return;
    }
    const nearest = nearestName(shown.slice(shown.lastIndexOf(".") + 1), candidates);
    throw new BadUsage(`${shownAs} is not known${nearest === undefined ? "" : `; did you mean ${nearest}?`}`);
  }
}

/**
 * Cleans up characters that come from editors and web pages. Invisible characters are deleted, and Unicode line breaks
 * become "\n". No-break spaces become plain spaces around keys and at the end of a line, but not inside values.
 */
function withPlainBlanks(text: string): string {
  return text
    .replaceAll(/[\u200b\u2060\ufeff]/g, "")
    .replaceAll(/[\u0085\u2028\u2029]/g, "\n")
    .replaceAll(/^[ \u00a0]*(?:- *)?[\w.-]*[ \u00a0]*(?::[ \u00a0]+)?|[ \u00a0]+$/gm, (blanks) =>
      blanks.replaceAll("\u00a0", " "),
    );
}

const resolved = (node: unknown, document: Document): unknown =>
  isAlias(node) ? node.resolve(document) : node;

/**
 * Yields the key-value pairs of a YAML map. Pairs inherited through the merge key `<<` come first, so that the map's
 * own pairs can override them.
 */
function* pairsOf(map: YAMLMap, document: Document, seen = new Set<YAMLMap>()): Iterable<Pair> {
  // Prevents endless recursion when a block merges itself through an alias.
  if (seen.has(map)) return;
  seen.add(map);
  const isMerge = ({ key }: Pair): boolean =>
    isScalar(key) && key.value === "<<" && key.type === Scalar.PLAIN;
  for (const pair of map.items.filter(isMerge)) {
    const source = resolved(pair.value, document);
    const sources = isSeq(source) ? source.items.map((one) => resolved(one, document)) : [source];
    for (const one of sources) if (isMap(one)) yield* pairsOf(one, document, seen);
  }
  yield* map.items.filter((pair) => !isMerge(pair));
}

/** Whether YAML reads this value as null. */
function isNothing(node: unknown): boolean {
  if (node === null || node === undefined) return true;
  return isScalar(node) && node.type === Scalar.PLAIN && /^(?:~|null|Null|NULL|)$/.test(String(node.value));
}

/** The value as text, as it would be given to the flag. */
function valueText(name: string, value: unknown, document: Document, shownAs: string): string {
  if (isSeq(value)) {
    const items = value.items.map((one) => resolved(one, document));
    if (items.every((one) => isScalar(one))) return items.map((one) => String(one.value)).join(",");
  }
  if (!isScalar(value)) {
    if (goneNames.has(name)) return "";
    throw new BadUsage(`${shownAs}: must be a single value`);
  }
  // YAML adds a trailing newline to a block scalar.
  const text = String(value.value).replace(/\n+$/, "");
  if (/^[“”„‟«»‘’‚‹›].*[“”„‟«»‘’‚‹›]$/su.test(text)) {
    throw new BadUsage(`${shownAs}: ${text} stands in typographic quotes; write "${text.slice(1, -1)}"`);
  }
  const flag = flagBehind(name);
  // An old name maps either to a current flag or to a feature gate. The value of a feature gate is a boolean.
  const type = flag !== undefined ? flagOf(flag).type : oldNames.has(name) ? boolean : undefined;
  return type?.fromFile?.(text, value.type !== Scalar.PLAIN) ?? text;
}

/** Rewords the YAML library's error messages that use parser jargon. */
function inWords({ code, message }: YAMLError): string {
  switch (code) {
    case "TAB_AS_INDENT":
      return "a tab stands at the start of the line; YAML indents with blanks alone";
    case "BAD_INDENT":
      return "the line is not indented like those beside it";
    case "MISSING_CHAR":
    case "MULTILINE_IMPLICIT_KEY":
    case "BLOCK_AS_IMPLICIT_KEY":
      return "this is not of the form `name: value`, with a blank behind the colon, or a quote or bracket is not closed";
    default:
      return message;
  }
}
