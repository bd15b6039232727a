/**
 * Reads the configuration file, in YAML or JSON. All values are read as text, so that YAML does not turn a
 * name or token into a number. The type of each flag decides how its text is parsed.
 */
import { readFileSync, statSync } from "node:fs";
import { type Document, isAlias, isMap, isScalar, isSeq, type Pair, Scalar } from "yaml";
import { hasTypographicQuotes } from "../base/text/typographic-quotes";
import { tagProblem } from "../base/text/yaml-errors";
import { boolean } from "./flag-types";
import { type FlagName, flagNames, flagOf, isFlagName, isOwnFlag } from "./flags";
import { literalTextHint } from "./literal-text";
import { nearestName } from "./nearest";
import { goneNames, oldNames } from "./old-names";
import { mayBeEmpty } from "./rules/protections";
import { BadUsage, flagBehind, Gatherer, type Setting, type Settings, standsAlone } from "./settings";
import { isNothing, isTemplate, pairsOf, resolved, shownKey, templateProblem, YamlFile } from "./yaml-file";
import { settingProblem, type Shape } from "./yaml-surprises";

const fileBytesMax = 1024 ** 2;
/** A file with more unknown keys is probably of another kind. */
const unknownShownMax = 10;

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
      throw new BadUsage(`${shownAs}: "${path}" exceeds the 1 MiB limit for a configuration file`);
    }
    bytes = readFileSync(path);
  } catch (error) {
    if (error instanceof BadUsage) throw error;
    const code = error instanceof Error && "code" in error ? String(error.code) : "unknown error";
    const hint = literalTextHint(path);
    throw new BadUsage(`${shownAs}: cannot read "${path}" (${code})${hint === undefined ? "" : `; ${hint}`}`);
  }
  return readConfigFile(bytes, path);
}

export function readConfigFile(bytes: Uint8Array, path: string): Settings {
  return new ConfigReader(new YamlFile(bytes, path)).read();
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
  readonly #gatherer = new Gatherer();
  /** One message for each unknown key. */
  readonly #unknown: string[] = [];

  constructor(private readonly file: YamlFile) {}

  read(): Settings {
    const { document, lostValues, joinedValues } = this.file;
    // A lost value only causes a warning here. `rules/protections.ts` rejects lost values of security settings.
    for (const message of [...lostValues, ...joinedValues]) this.#gatherer.warnings.push(message);
    const entries = document === undefined ? [] : this.#entries(document.contents, document, "");
    for (const entry of entries) {
      if (blocks[entry.name] !== undefined) this.#takeBlock(entry.name, entry, document!);
      else this.#take(entry.name, entry.name, entry, document!, [...flagNames, ...Object.keys(blocks)]);
    }
    if (this.#unknown.length > 0) throw new BadUsage(unknownKeysText(this.#unknown));
    const settings = this.#gatherer.finish();
    if (settings.byFlag.size > 0 || settings.warnings.length > 0) return settings;
    return { ...settings, warnings: [`${this.file.path} contains no settings; using the defaults`] };
  }

  /** The keys of a block with their values. When a key is repeated, the last one counts, as in etcd. */
  #entries(node: unknown, document: Document, blockName: string): Iterable<Entry> {
    const map = resolved(node, document);
    if (!isMap(map)) {
      const form = "key-value pairs in YAML or JSON, such as `name: m1`";
      return this.file.refuse(
        this.file.lineOf(map),
        blockName === "" ? `expected ${form}` : `${blockName} must contain ${form}`,
      );
    }
    const found = new Map<string, Entry>();
    for (const pair of pairsOf(map, document)) {
      const key = resolved(pair.key, document);
      const line = this.file.lineOf(pair.key);
      if (!isScalar(key)) return this.file.refuse(line, "a key must be text, not a list or mapping");
      const name = String(key.value).toLowerCase();
      const before = found.get(name);
      if (before !== undefined && map.items.includes(before.pair)) {
        this.#gatherer.warnings.push(
          `${this.file.path}: ${name} is set on lines ${before.line} and ${line}; using the last value`,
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
    const shownAs = `${shown} in ${this.file.path}:${entry.line}`;
    if (flagBehind(name) !== undefined || oldNames.has(name) || goneNames.has(name)) {
      if (isNothing(entry.value)) return this.#skipEmpty(name, entry, shownAs);
      const items = isSeq(entry.value)
        ? entry.value.items.map((one) => resolved(one, document))
        : [entry.value];
      const problem = settingProblem(shapeOf(name), entry.value, items);
      if (problem !== undefined) this.#gatherer.warnings.push(`${shownAs}: ${problem}`);
      // A flag has a key at the top level, and may have another in a block.
      const before = isFlagName(name) ? this.#gatherer.byFlag.get(name) : undefined;
      if (before !== undefined)
        this.#gatherer.ignore(
          name,
          before.text,
          `${before.shownAs} is overridden by ${shownAs}; remove one of them`,
        );
      const text = valueText(name, entry.value, document, shownAs);
      if (text === "" && !mayBeEmpty(name))
        this.#gatherer.ignore(
          name,
          undefined,
          `${shownAs} is empty, so it protects nothing; set a value, or remove the line`,
        );
      this.#gatherer.take(name, { text, shownAs });
      return;
    }
    const nearest = nearestName(shown.slice(shown.lastIndexOf(".") + 1), candidates);
    this.#unknown.push(
      `unknown setting ${shownKey(shown)} in ${this.file.path}:${entry.line}${nearest === undefined ? "" : `; did you mean ${nearest}?`}`,
    );
  }

  /** A key without a value sets nothing. etcd's sample files have many of them. */
  #skipEmpty(name: string, { pair, value }: Entry, shownAs: string): void {
    const gatherer = this.#gatherer;
    if (
      (isAlias(pair.value) && value === undefined) ||
      (isScalar(value) && tagProblem(value.tag) !== undefined)
    )
      gatherer.ignore(name, undefined, `${shownAs} has no value; quote a value that starts with * or !`);
    const fix = standsAlone(name) ? "set it to true or false" : "set one, or remove the line";
    if (this.file.isCommentedOut(value))
      gatherer.warnings.push(
        `${shownAs} is empty because # starts a comment; if # is part of the value, enclose the value in quotes`,
      );
    // An empty value may be intended as true, as on the command line, or may come from an unset template variable.
    else if (standsAlone(name) || isOwnFlag(name))
      gatherer.warnings.push(`${shownAs} has no value and is ignored; ${fix}`);
    if (standsAlone(name) || !mayBeEmpty(name))
      gatherer.ignore(name, undefined, `${shownAs} has no value, so it protects nothing; ${fix}`);
  }
}

/** Joins the messages on one line, so that one edit can fix them all. */
function unknownKeysText(messages: readonly string[]): string {
  const hidden = messages.length - unknownShownMax;
  const parts = [...messages.slice(0, unknownShownMax), ...(hidden > 0 ? [`and ${hidden} more`] : [])];
  return parts.reduce((text, part) => `${text}${text.endsWith("?") ? "" : ";"} ${part}`);
}

function shapeOf(name: string): Shape {
  const flag = flagBehind(name);
  if (flag === undefined) return "other";
  if (flagOf(flag).type.placeholder === "list") return "list";
  return /-(?:dir|file)$/.test(flag) ? "path" : "other";
}

/** The value as text, as it would be given to the flag. */
function valueText(name: string, value: unknown, document: Document, shownAs: string): string {
  if (isSeq(value)) {
    const items = value.items.map((one) => resolved(one, document));
    if (items.every((one) => isScalar(one))) return items.map((one) => String(one.value)).join(",");
  }
  if (!isScalar(value)) {
    if (goneNames.has(name)) return "";
    throw new BadUsage(
      `${shownAs}: must be a single value${isTemplate(value) ? `; ${templateProblem}` : ""}`,
    );
  }
  // YAML adds a trailing newline to a block scalar.
  const text = String(value.value).replace(/\n+$/, "");
  if (hasTypographicQuotes(text)) {
    // The message omits the value, which may contain a secret.
    throw new BadUsage(`${shownAs}: typographic quotes are not YAML quotes; replace them with "`);
  }
  const flag = flagBehind(name);
  // An old name maps either to a current flag or to a feature gate. The value of a feature gate is a boolean.
  const type = flag !== undefined ? flagOf(flag).type : oldNames.has(name) ? boolean : undefined;
  return type?.fromFile?.(text, value.type !== Scalar.PLAIN) ?? text;
}
