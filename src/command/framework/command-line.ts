/**
 * Defines command trees and parses command lines by etcdctl's rules: flags may appear anywhere,
 * `--flag=false` is allowed, and a command may be abbreviated to any unambiguous prefix.
 */
import { parseDurationMs } from "../../base/duration";
import { nearestName } from "../../config/nearest";
import { exit, Failure } from "../ctl/failure";
import { parseInteger, quote } from "./go-text";

/** The source of shell completions: names from the cluster, file names, or a fixed list. */
export type Offer = "key" | "member" | "lease" | "user" | "role" | "file" | readonly string[];

export interface Flag {
  readonly type: "switch" | "text" | "list" | "number" | "count" | "duration";
  readonly help: string;
  readonly short?: string;
  readonly fallback?: string;
  readonly offer?: Offer;
}

export interface Command<Context = never> {
  readonly summary: string;
  /** The arguments, as help shows them. */
  readonly usage?: string;
  readonly details?: string;
  /** Example command lines. "%" stands for the full name of the command, such as `keelson ctl member list`. */
  readonly examples?: readonly string[];
  /** The command's flags. Subcommands inherit them. */
  readonly flags?: Readonly<Record<string, Flag>>;
  /** The shell completions for each positional argument. */
  readonly offers?: readonly Offer[];
  readonly commands?: Readonly<Record<string, Command<Context>>>;
  /** Marks a command that only Keelson has. An abbreviation selects it only if no etcd command matches. */
  readonly isOurs?: boolean;
  readonly run?: (context: Context) => Promise<void>;
}

export function flag(type: Flag["type"], help: string, more: Omit<Flag, "type" | "help"> = {}): Flag {
  return { type, help, ...more };
}

const trueWords = new Set(["1", "t", "T", "true", "TRUE", "True"]);
const falseWords = new Set(["0", "f", "F", "false", "FALSE", "False"]);

export class CommandLine<Context = never> {
  command: Command<Context>;
  /** The unabbreviated command path, such as ["member", "list"]. */
  readonly path: string[] = [];
  readonly flags = new Map<string, Flag>([["help", flag("switch", "print this help", { short: "h" })]]);
  readonly arguments: string[] = [];
  /** How many arguments stand before "--", if that was given. */
  dashesAt: number | undefined;
  /** Set if the command line ends with a flag that lacks its value. */
  unfinished: { readonly flag: Flag; readonly problem: string } | undefined;
  readonly #values = new Map<string, readonly string[]>();

  /** Throws a {@link Failure} for an unknown flag or a wrong value. */
  constructor(root: Command<Context>, words: readonly string[]) {
    this.command = root;
    const rest = this.#descend(words);
    // After an unknown command, treat flags as arguments. The error then names the unknown command, and not a flag.
    for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
      if (this.dashesAt !== undefined || !isFlag(word) || this.hasUnknownCommand) this.arguments.push(word);
      else if (word === "--") this.dashesAt = this.arguments.length;
      else if (word.startsWith("--")) this.#readLong(word, rest);
      else this.#readShort(word.slice(1), rest);
    }
  }

  get hasUnknownCommand(): boolean {
    return this.command.commands !== undefined && this.arguments.length > 0;
  }

  /** Throws if the last flag lacks its value. Only shell completion skips this check. */
  finished(): this {
    if (this.unfinished !== undefined) throw new Failure(exit.error, this.unfinished.problem);
    return this;
  }

  /** Walks down the tree to the subcommand that `words` name. Returns the remaining flags and arguments. */
  #descend(words: readonly string[]): string[] {
    for (const [name, one] of Object.entries(this.command.flags ?? {})) this.flags.set(name, one);
    for (let at = 0; at < words.length && words[at] !== "--"; at++) {
      const word = words[at]!;
      if (isFlag(word)) {
        if (this.#takesNextWord(word)) at++;
        continue;
      }
      const [name, ...others] = namesFor(this.command, word);
      if (name === undefined || others.length > 0) break;
      this.path.push(name);
      this.command = this.command.commands![name]!;
      return this.#descend(words.toSpliced(at, 1));
    }
    return [...words];
  }

  #takesNextWord(word: string): boolean {
    if (word.startsWith("--")) return !word.includes("=") && this.flags.get(word.slice(2))?.type !== "switch";
    return word.length === 2 && this.#withShort(word[1]!)?.[1].type !== "switch";
  }

  #withShort(letter: string) {
    return [...this.flags].find(([, { short }]) => short === letter);
  }

  #readLong(word: string, rest: string[]): void {
    const [name = "", ...joined] = word.slice(2).split("=");
    const found = this.flags.get(name);
    if (found === undefined) {
      const nearest = nearestName(name, this.flags.keys());
      throw new Failure(
        exit.error,
        `unknown flag: --${name}${nearest === undefined ? "" : `; did you mean --${nearest}?`}`,
      );
    }
    const value = joined.length > 0 ? joined.join("=") : found.type === "switch" ? "true" : rest.shift();
    if (value === undefined) this.unfinished = { flag: found, problem: `flag needs an argument: ${word}` };
    else this.set(name, value);
  }

  #readShort(letters: string, rest: string[]): void {
    const place = `'${letters[0]}' in -${letters}`;
    const [name = "", found] = this.#withShort(letters[0]!) ?? [];
    if (found === undefined)
      throw new Failure(
        exit.error,
        `unknown shorthand flag: ${place}; write -- before an argument that begins with a dash`,
      );
    const joined = letters.slice(1);
    if (joined.startsWith("=")) this.set(name, joined.slice(1));
    else if (found.type === "switch") {
      this.set(name, "true");
      if (joined !== "") this.#readShort(joined, rest);
    } else if (joined !== "" || rest.length > 0) this.set(name, joined || rest.shift()!);
    else this.unfinished = { flag: found, problem: `flag needs an argument: ${place}` };
  }

  /** Validates and sets a flag. `place` names the source of the value in error messages. */
  set(name: string, value: string, place = `"--${name}" flag`): void {
    const { type } = this.flags.get(name)!;
    const refusal = (problem: string) =>
      new Failure(exit.error, `invalid argument ${quote(value)} for ${place}: ${problem}`);
    if (type === "switch" && !trueWords.has(value) && !falseWords.has(value))
      throw refusal("write true or false");
    if (type === "duration" && parseDurationMs(value) === undefined)
      throw refusal("write a duration such as 500ms or 5s");
    if (type === "number" || type === "count")
      this.#values.set(name, [String(parseInteger(value, 0, type === "count" ? "Uint" : "Int", refusal))]);
    else this.#values.set(name, type === "list" ? [...this.all(name), value] : [value]);
  }

  /** The value of a flag, or undefined if it was not set. */
  given(name: string): string | undefined {
    return this.#values.get(name)?.join(",");
  }

  /** Returns all values that were given for a repeatable flag. */
  all(name: string): readonly string[] {
    return this.#values.get(name) ?? [];
  }

  text(name: string): string {
    return this.given(name) ?? this.flags.get(name)!.fallback ?? "";
  }

  isOn(name: string): boolean {
    return trueWords.has(this.text(name));
  }

  number(name: string): bigint {
    return BigInt(this.text(name));
  }

  durationMs(name: string): number {
    return parseDurationMs(this.text(name))!;
  }
}

function isFlag(word: string): boolean {
  return word.length > 1 && word.startsWith("-");
}

/** The subcommands that `word` names or abbreviates. */
export function namesFor({ commands = {} }: Command, word: string): string[] {
  if (Object.hasOwn(commands, word)) return [word];
  const fitting = Object.keys(commands).filter((name) => word !== "" && name.startsWith(word));
  const ofEtcd = fitting.filter((name) => !commands[name]!.isOurs);
  return ofEtcd.length > 0 ? ofEtcd : fitting;
}
