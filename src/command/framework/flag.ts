/** Declares the flags of commands. The types of their values are shared with the server (`config/flag-types.ts`). */
import { durationHint, parseDurationMs } from "../../base/text/duration";
import { spanOf, written } from "../../base/text/format";
import { BadValue, custom, type FlagType } from "../../config/flag-types";
import { secret } from "../../config/secret-settings";

/** The source of shell completions: names from the cluster, file names, or a fixed list. */
export type Offer = "key" | "member" | "lease" | "user" | "role" | "file" | readonly string[];

interface FlagOptions {
  readonly short?: string;
  /** The default, as a user would type it. */
  readonly fallback?: string;
  /** The environment variable that is read if the flag is not given. */
  readonly variable?: string;
  readonly isRequired?: true;
  /** Collects all values of a repeated flag. Otherwise different values are an error. */
  readonly repeats?: true;
  /** Marks a flag that etcdctl's or etcdutl's command lacks. A flag that they have keeps its last value if it is repeated. */
  readonly isOurs?: true;
  /** The flags that cannot be given together with this one. */
  readonly conflicts?: readonly string[];
  /** Not needed for files, directories and `oneOf()`. */
  readonly offer?: Offer;
  /** The heading under which help lists the flag. */
  readonly group?: string;
}

export interface Flag<Value = unknown> extends FlagOptions {
  readonly type: FlagType<Value>;
  readonly help: string;
}

/** Flags by their long name, without the dashes. */
export type Flags = Readonly<Record<string, Flag>>;

export function flag<Value>(type: FlagType<Value>, help: string): Flag<Value>;
export function flag<Value, const Options extends FlagOptions>(
  type: FlagType<Value>,
  help: string,
  options: Options,
): Flag<Value> & Options;
export function flag(type: FlagType<unknown>, help: string, options?: FlagOptions): Flag {
  return { type, help, ...options };
}

export function inGroup<Members extends Flags>(group: string, flags: Members): Members {
  return Object.fromEntries(Object.entries(flags).map(([name, one]) => [name, { ...one, group }])) as Members;
}

type CamelCase<Name> = Name extends `${infer Head}-${infer Tail}`
  ? `${Head}${Capitalize<CamelCase<Tail>>}`
  : Name;

type ValueOf<Declared> =
  Declared extends Flag<infer Value>
    ? Declared extends { readonly repeats: true }
      ? readonly Value[] | undefined
      : Declared extends { readonly fallback: string } | { readonly isRequired: true }
        ? Value
        : Value | undefined
    : never;

/** The parsed values of flags. The value of `--data-dir` is `dataDir`. */
export type ValuesOf<Declared> = {
  readonly [Name in keyof Declared & string as CamelCase<Name>]: ValueOf<Declared[Name]>;
};

export function offerOf({ offer, type: { placeholder } }: Flag): Offer | undefined {
  if (offer !== undefined) return offer;
  if (placeholder === "file" || placeholder === "directory") return "file";
  return placeholder.includes("|") ? placeholder.split("|") : undefined;
}

/** Any text. Help shows it as `<placeholder>`. */
export function textAs(placeholder: string): FlagType<string> {
  return custom(placeholder, (text) => text);
}

/** An empty value usually comes from an unset shell variable, and must not select a default. */
export function nonEmpty(placeholder: string, problem = "must not be empty"): FlagType<string> {
  return custom(placeholder, (text) => {
    if (text === "") throw new BadValue(problem);
    return text;
  });
}

/** Text that matches `pattern`. `expected` completes the message "... is not". */
export function matching(placeholder: string, pattern: RegExp, expected: string): FlagType<string> {
  return custom(placeholder, (text) => {
    if (pattern.test(text)) return text;
    throw new BadValue(`"${text}" is not ${expected}`);
  });
}

export const file = secret("public-file", textAs("file"));
export const directory = textAs("directory");

/** A decimal number. Unlike in the server's flags, a leading zero does not make it octal. */
export function wholeNumber(min: number, max: number): FlagType<number> {
  return custom("number", (text) => {
    const value = Number(text);
    if (/^\d+$/.test(text) && value >= min && value <= max) return value;
    throw new BadValue(`"${text}" is not a whole number from ${min} to ${max}`);
  });
}

/** A duration above zero, in milliseconds. */
export function positiveDuration(maxMs = Infinity): FlagType<number> {
  return custom("duration", (text) => {
    const ms = parseDurationMs(text);
    if (ms === undefined || ms <= 0) throw new BadValue(`"${text}" is not ${durationHint}`);
    if (ms > maxMs) throw new BadValue(`"${text}" is too long; the maximum is ${written(spanOf(maxMs))}`);
    return ms;
  });
}
