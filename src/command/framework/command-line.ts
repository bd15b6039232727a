/** Declares commands, and parses a command line against such a declaration. */
import { hidden } from "../../base/files/secret-path";
import { parseDurationMs } from "../../base/text/duration";
import { BadUsage } from "../../config/bad-usage";
import { BadValue, boolean } from "../../config/flag-types";
import { nearestName } from "../../config/nearest";
import type { Environment } from "../../config/parse";
import { admitted, shownArgument } from "../../config/secret-settings";
import { type Flag, flag, type Flags, type Offer, type ValuesOf } from "./flag";
import { quote } from "./go-text";
import type { IgnoredErrors } from "./output";

/** Exit codes and output conventions that differ between commands for compatibility. `program.ts` has the defaults. */
export interface Conventions {
  /**
   * In each syntax, flags and arguments may be mixed, and `--flag=value` and `--flag=false` are allowed.
   * - "keelson": the number of arguments must match `usage`.
   * - "etcdctl": subcommands may be abbreviated, and each command checks its own arguments.
   * - "go": as for the server, one dash is the same as two. Unknown flags are passed on as arguments.
   */
  readonly syntax: "keelson" | "etcdctl" | "go";
  /** The exit code for {@link BadUsage} and {@link BadValue}. */
  readonly usageExitCode: number;
  /** The exit code for any other error that is not a `Failure`. */
  readonly errorExitCode: number;
  readonly ignoredOutputErrors: IgnoredErrors;
  /** Exits as soon as the command returns, even if connections or stdin are still open. */
  readonly exitsAtOnce: boolean;
  errorText(error: unknown): string;
}

export interface Command {
  /** One line. That of a top-level command is in its row of `command/commands.ts`. */
  readonly summary?: string;
  /** The arguments: `<required>`, `[optional]` or `[repeated...]`. */
  readonly usage?: string;
  /** A paragraph that follows the summary. */
  readonly details?: string;
  /** Preformatted lines that follow the flags. */
  readonly notes?: string;
  /** Example command lines. "%" stands for the full name of the command, such as `keelson ctl member list`. */
  readonly examples?: readonly string[];
  /** The command's flags. Subcommands inherit them. */
  readonly flags?: Flags;
  /** The shell completions for each argument. */
  readonly offers?: readonly Offer[];
  readonly commands?: Readonly<Record<string, Command>>;
  /** Marks a subcommand that etcdctl lacks. An abbreviation selects it only if none of etcdctl's matches. */
  readonly isOurs?: boolean;
  readonly conventions?: Partial<Conventions>;
  readonly run?: (call: Call) => Outcome;
}

/** The exit code. Returning nothing means 0. */
type Outcome = number | void | Promise<number | void>;

/** One run of a command. */
export interface Call {
  readonly line: CommandLine;
  readonly environment: Environment;
  /** True if the executable was invoked as `etcdctl` or `etcdutl`. */
  readonly isLink: boolean;
  /** Prints a line to standard error, after the name of the top-level command. */
  readonly say: (line: string) => void;
}

type ArgumentsOf<Usage> = Usage extends `${string}<${string}>${infer Rest}`
  ? readonly [string, ...ArgumentsOf<Rest>]
  : readonly string[];

/** A call with the parsed values of the flags `Declared`. */
export interface CallWith<Declared, Usage = ""> extends Call {
  readonly flags: ValuesOf<Declared>;
  readonly arguments: ArgumentsOf<Usage>;
}

/** Declares a command whose function gets typed flags and arguments. */
export function command<Declared extends Flags, Usage extends string = "">(
  declaration: Omit<Command, "flags" | "usage" | "run"> & {
    readonly flags: Declared;
    readonly usage?: Usage;
    readonly run: (call: NoInfer<CallWith<Declared, Usage>>) => Outcome;
  },
): Command {
  return {
    ...declaration,
    run: (call) =>
      declaration.run({
        ...call,
        flags: call.line.values(declaration.flags),
        arguments: call.line.arguments as readonly string[] as ArgumentsOf<Usage>,
      }),
  };
}

const helpFlag = flag(boolean, "print this help", { short: "h" });

export class CommandLine {
  readonly syntax: Conventions["syntax"];
  command: Command;
  /** The unabbreviated command path, such as ["member", "list"]. */
  readonly path: string[] = [];
  readonly flags = new Map<string, Flag>([["help", helpFlag]]);
  readonly arguments: string[] = [];
  /** How many arguments stand before "--", if that was given. */
  dashesAt: number | undefined;
  /** Set if the command line ends with a flag that lacks its value. */
  unfinished: { readonly flag: Flag; readonly problem: string } | undefined;
  #rejectedFlag: BadUsage | undefined;
  readonly #texts = new Map<string, readonly string[]>();

  /** Throws {@link BadUsage} for an unknown flag, an invalid value, or two values for one flag. */
  constructor(
    root: Command,
    readonly words: readonly string[],
  ) {
    this.syntax = root.conventions?.syntax ?? "keelson";
    this.command = root;
    const rest = this.#descend(words);
    // After an unknown command, treat flags as arguments. The error then names the unknown command, and not a flag.
    for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
      if (this.dashesAt !== undefined || !this.#isFlag(word) || this.hasUnknownCommand)
        this.arguments.push(word);
      else if (this.syntax === "go") this.#readGoFlag(word, rest);
      else if (word === "--") this.dashesAt = this.arguments.length;
      else if (word.startsWith("--")) this.#readLong(word, rest);
      else this.#readShort(word.slice(1), rest);
    }
    if (this.#rejectedFlag !== undefined && !this.isOn("help")) throw this.#rejectedFlag;
  }

  get hasUnknownCommand(): boolean {
    return this.command.commands !== undefined && this.arguments.length > 0;
  }

  /** Reads the flags' variables, and throws unless the line is complete. Only shell completion skips this. */
  finished(environment: Environment = {}): this {
    if (this.unfinished !== undefined) throw new BadUsage(this.unfinished.problem);
    if (this.isOn("help") || this.command.run === undefined) return this;
    for (const [name, { variable, isRequired, conflicts }] of this.flags) {
      const inherited = variable && environment[variable];
      if (inherited && !this.#texts.has(name)) this.set(name, inherited, variable);
      if (isRequired && !this.#texts.has(name)) throw new BadUsage(`--${name} is required`);
      const other = this.#texts.has(name) && conflicts?.find((one) => this.#texts.has(one));
      if (other) throw new BadUsage(`--${name} cannot be used with --${other}`);
    }
    if (this.syntax === "keelson") this.#checkArgumentCount();
    return this;
  }

  #checkArgumentCount(): void {
    const expected = this.command.usage?.split(" ") ?? [];
    const missing = expected[this.arguments.length];
    if (missing?.startsWith("<")) throw new BadUsage(`missing argument ${missing}`);
    const extra = this.arguments[expected.length];
    if (extra !== undefined && !expected.at(-1)?.endsWith("...]"))
      throw new BadUsage(`unexpected argument ${quote(shownArgument(extra))}`);
  }

  /** The subcommands of the current command that `word` names or abbreviates. */
  subcommandsFor(word: string): string[] {
    const { commands = {} } = this.command;
    if (Object.hasOwn(commands, word)) return [word];
    if (this.syntax !== "etcdctl" || word === "") return [];
    const fitting = Object.keys(commands).filter((name) => name.startsWith(word));
    const ofEtcd = fitting.filter((name) => !commands[name]!.isOurs);
    return ofEtcd.length > 0 ? ofEtcd : fitting;
  }

  /** Walks down the tree to the subcommand that `words` name. Returns the remaining flags and arguments. */
  #descend(words: readonly string[]): string[] {
    for (const [name, one] of Object.entries(this.command.flags ?? {})) this.flags.set(name, one);
    for (let at = 0; at < words.length && words[at] !== "--"; at++) {
      const word = words[at]!;
      if (this.#isFlag(word)) {
        if (this.#takesNextWord(word)) at++;
        continue;
      }
      const [name, ...others] = this.subcommandsFor(word);
      if (name === undefined || others.length > 0) break;
      this.path.push(name);
      this.command = this.command.commands![name]!;
      return this.#descend(words.toSpliced(at, 1));
    }
    return [...words];
  }

  #isFlag(word: string): boolean {
    const isNegativeNumber = this.syntax === "keelson" && Number.isFinite(Number(word));
    return word.length > 1 && word.startsWith("-") && !isNegativeNumber;
  }

  #takesNextWord(word: string): boolean {
    if (word.startsWith("--")) return !word.includes("=") && !this.#standsAlone(word.slice(2));
    return word.length === 2 && !this.#standsAlone(this.#longName(word[1]!) ?? "");
  }

  #standsAlone(name: string): boolean {
    return this.flags.get(name)?.type.standsAlone === true;
  }

  #longName(letter: string): string | undefined {
    return [...this.flags].find(([, { short }]) => short === letter)?.[0];
  }

  #readLong(word: string, rest: string[]): void {
    const [name = "", ...joined] = word.slice(2).split("=");
    if (this.flags.has(name))
      return this.#readValue(name, joined.length > 0 ? joined.join("=") : undefined, rest, word);
    const nearest = nearestName(name, this.flags.keys());
    this.#rejectFlag(
      `unknown flag: --${name.replace(/\s.*/s, " ...")}${nearest === undefined ? "" : `; did you mean --${nearest}?`}`,
    );
  }

  #readShort(letters: string, rest: string[]): void {
    const shownAs = `'${letters[0]}' in -${letters}`;
    const name = this.#longName(letters[0]!);
    const joined = letters.slice(1);
    if (name === undefined)
      this.#rejectFlag(
        `unknown shorthand flag: ${shownAs}; put -- before an argument that starts with a dash`,
      );
    else if (joined.startsWith("=")) this.#take(name, joined.slice(1));
    else if (joined !== "" && this.#standsAlone(name)) {
      this.#take(name, "true");
      this.#readShort(joined, rest);
    } else this.#readValue(name, joined || undefined, rest, shownAs);
  }

  #readGoFlag(word: string, rest: string[]): void {
    const [, given = "", joined] = /^--?([^=]+)(?:=(.*))?$/s.exec(word) ?? [];
    const name = this.flags.has(given) ? given : this.#longName(given);
    if (name === undefined) this.arguments.push(word);
    else this.#readValue(name, joined, rest, word);
  }

  /** Unless the value is joined to the flag, it is the next word, even if that begins with a dash. */
  #readValue(name: string, joined: string | undefined, rest: string[], shownAs: string): void {
    const text = joined ?? (this.#standsAlone(name) ? "true" : rest.shift());
    if (text !== undefined) this.#take(name, text);
    else this.unfinished = { flag: this.flags.get(name)!, problem: `flag needs an argument: ${shownAs}` };
  }

  /** Except in etcdctl, a later `--help` takes precedence over a rejected flag. */
  #rejectFlag(problem: string): void {
    this.#rejectedFlag ??= new BadUsage(problem);
    if (this.syntax === "etcdctl") throw this.#rejectedFlag;
  }

  /** Sets a flag from the command line. Scripts for etcd's tools rely on overriding a flag by repeating it. */
  #take(name: string, given: string): void {
    const { type, repeats, isOurs } = this.flags.get(name)!;
    const earlier = this.given(name);
    this.set(name, given);
    const isOfOurCommand = this.command.isOurs === true && this.command.flags?.[name] !== undefined;
    if (earlier === undefined || repeats || (this.syntax === "etcdctl" && !isOurs && !isOfOurCommand)) return;
    if (!Bun.deepEquals(type.parse(earlier), type.parse(this.text(name))))
      this.#rejectFlag(
        `--${name} is specified more than once, with different values; specify it once${type.placeholder === "list" ? ", with a comma-separated list" : ""}`,
      );
  }

  /** Validates and sets a flag. `variable` names the source of the value, if that is not the command line. */
  set(name: string, given: string, variable?: string): void {
    const { type, repeats } = this.flags.get(name)!;
    try {
      const text = admitted(type.secrecy, given);
      const value = type.parse(text);
      const canonical = typeof value === "bigint" ? String(value) : text;
      this.#texts.set(name, repeats ? [...this.all(name), canonical] : [canonical]);
    } catch (error) {
      if (!(error instanceof BadValue)) throw error;
      const source =
        this.syntax === "etcdctl"
          ? `invalid argument ${quote(type.secrecy ? hidden : given)} for ${variable ?? `"--${name}" flag`}`
          : (variable ?? `--${name}`);
      throw new BadUsage(`${source}: ${error.message}`);
    }
  }

  /** The parsed values of `flags`, which the command must have declared. */
  values<Declared extends Flags>(flags: Declared): ValuesOf<Declared> {
    const entries = Object.entries(flags).map(([name, { type, fallback, repeats }]) => {
      const texts = this.#texts.get(name) ?? (fallback === undefined ? undefined : [fallback]);
      const values = texts?.map((text) => type.parse(text));
      const camelCase = name.replace(/-(.)/g, (_, letter: string) => letter.toUpperCase());
      return [camelCase, repeats ? values : values?.[0]];
    });
    return Object.fromEntries(entries) as ValuesOf<Declared>;
  }

  /** The text of a flag, or undefined if it was not set. */
  given(name: string): string | undefined {
    return this.#texts.get(name)?.join(",");
  }

  /** Returns all values that were given for a repeatable flag. */
  all(name: string): readonly string[] {
    return this.#texts.get(name) ?? [];
  }

  text(name: string): string {
    return this.given(name) ?? this.flags.get(name)!.fallback ?? "";
  }

  isOn(name: string): boolean {
    return boolean.parse(this.text(name) || "false");
  }

  number(name: string): bigint {
    return BigInt(this.text(name));
  }

  durationMs(name: string): number {
    return parseDurationMs(this.text(name))!;
  }
}
