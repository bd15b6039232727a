/** Collects the keys and warnings of an import file, and enforces the limits that all formats share. */
import { countOf } from "../../base/text/format";
import { Problem } from "../../api/http/problem";
import { plainLine } from "../../values/visible";
import { garbageCollector } from "../garbage";
import { type PackedKeys, UniqueKeys } from "../packed-keys";
import { importKeysMax } from "./formats";

/** Nested keys repeat their parents' names, and YAML aliases repeat values, so keys can outgrow their file. */
const totalBytesMax = 64 * 1024 ** 2;
const listedLinesMax = 5;
const slash = 0x2f;

/** `cause` is one or more sentences without the last period. */
export function badLine(line: number, cause: string): Problem {
  return new Problem("bad-body", `Line ${line}: ${cause}.`);
}

const quoted = (key: Uint8Array): string => `"${plainLine(key, 80)}"`;

export function unexpectedList(line: number, key: Uint8Array): Problem {
  return badLine(
    line,
    `${quoted(key)} is a list. Quote it to store it as one value, or enable indexed lists (--index-lists) to store each item as a numbered key`,
  );
}

/** Joins two levels of a nested file with "/", unless one of them already has it. */
export function joinedKey(parent: Uint8Array | undefined, name: Uint8Array): Uint8Array {
  if (parent === undefined) return name;
  const hasSlash = parent.at(-1) === slash || name[0] === slash;
  return Buffer.concat(hasSlash ? [parent, name] : [parent, Uint8Array.of(slash), name]);
}

/** Converts text to UTF-8. An escape such as \ud800 can produce text that has no UTF-8 form. */
export function utf8Of(text: string, line: number): Uint8Array {
  if (!text.isWellFormed()) throw badLine(line, "the text contains an unpaired surrogate escape");
  return Buffer.from(text);
}

/** Warnings that several formats share. */
export const commonWarnings = {
  null: 'null is imported as literal text. For an empty value, use ""',
  empty: "an empty object or list creates no key",
  comment: "the text after # is treated as a comment. If it is part of the value, quote the value",
  typographic: 'typographic quotes are imported as part of the text. To quote text, use "',
} as const;

export class FoundKeys {
  readonly #unique = new UniqueKeys(importKeysMax);
  /** The line of each key. */
  readonly #lines = new Uint32Array(importKeysMax);
  readonly #fileWarnings: string[] = [];
  readonly #lineWarnings = new Map<string, { readonly lines: number[]; more: number }>();
  readonly #collectGarbage = garbageCollector("full");
  #bytes = 0;
  /** The number of keys that are left out because they belong to a lock or an election. */
  locks = 0;

  get keys(): PackedKeys {
    return this.#unique.list;
  }

  add(key: Uint8Array, value: Uint8Array, line: number): void {
    if (key.length === 0) throw badLine(line, "the key is empty");
    this.charge(key.length + value.length, line);
    const outcome = this.#unique.add(key, value);
    if (outcome === "full")
      throw badLine(line, `the file contains more than ${countOf(importKeysMax)} keys. Split the file`);
    if (outcome !== "added")
      throw badLine(line, `duplicate key ${quoted(key)}, first defined on line ${this.#lines[outcome]}`);
    this.#lines[this.keys.length - 1] = line;
    this.#collectGarbage(key.length + value.length);
  }

  /** Without its lease, the key would hold the lock forever. */
  skipLock(line: number): void {
    this.locks++;
    this.warnAt(line, "the key is skipped, because it may belong to a lock or an election");
  }

  /** Counts bytes toward the size limit. Readers also call this for the inner levels of a nested file. */
  charge(bytes: number, line: number): void {
    this.#bytes += bytes;
    if (this.#bytes > totalBytesMax) throw badLine(line, "the keys and values exceed 64 MiB. Split the file");
  }

  warn(sentence: string): void {
    this.#fileWarnings.push(sentence);
  }

  /** Warnings with the same `cause` are merged into one that lists the first line numbers. So it must be constant. */
  warnAt(line: number, cause: string): void {
    const known = this.#lineWarnings.get(cause);
    if (known === undefined) this.#lineWarnings.set(cause, { lines: [line], more: 0 });
    else if (known.lines.length === listedLinesMax) known.more++;
    else if (!known.lines.includes(line)) known.lines.push(line);
  }

  get warnings(): string[] {
    const byLine = Array.from(this.#lineWarnings, ([cause, { lines, more }]) => {
      const rest = more === 0 ? "" : ` and ${countOf(more)} more`;
      return `${lines.length === 1 ? "Line" : "Lines"} ${lines.join(", ")}${rest}: ${cause}.`;
    });
    return [...this.#fileWarnings, ...byLine];
  }
}
