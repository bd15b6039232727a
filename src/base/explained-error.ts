/**
 * Errors that keep what is wrong apart from what to do. The advice depends on who reads it: a member that repairs itself
 * needs none, and a server has other flags than a command. Such a caller drops or replaces the advice field.
 */
import { messageOf } from "./errors";

/** Text that names flags by their meaning. The parts of a list are concatenated. */
export type Advice<Flag extends string = never> = string | { readonly flag: Flag } | readonly Advice<Flag>[];

/** Plain data, so it can be sent to another thread or process. */
export interface Explanation<Flag extends string = never> {
  /** What is wrong, and why. It is not called `cause`, which in an `Error` is the underlying error. */
  readonly problem: string;
  /** It continues the sentence of `problem`, unless it starts with a capital letter. */
  readonly advice?: Advice<Flag> | undefined;
}

/** `nameOf` returns what the reader types to set a flag. */
export function adviceText<Flag extends string>(
  advice: Advice<Flag>,
  nameOf = (flag: Flag): string => `--${flag}`,
): string {
  if (typeof advice === "string") return advice;
  return "flag" in advice ? nameOf(advice.flag) : advice.map((part) => adviceText(part, nameOf)).join("");
}

export class ExplainedError<Flag extends string = never> extends Error implements Explanation<Flag> {
  readonly problem: string;
  readonly advice: Advice<Flag> | undefined;

  /** A string is a problem without advice. */
  constructor(explanation: string | Explanation<Flag>, options?: ErrorOptions) {
    const { problem, advice = undefined } =
      typeof explanation === "string" ? { problem: explanation } : explanation;
    super(advice === undefined ? problem : joined(problem, adviceText(advice)), options);
    this.problem = problem;
    this.advice = advice;
  }
}

function joined(problem: string, advice: string): string {
  const isSentence = /^[A-Z]/.test(advice);
  return `${problem}${isSentence ? "." : ";"} ${advice}`;
}

/** The parts of any error, as text. An ordinary error has no advice. */
export function explanationOf(error: unknown): Explanation {
  if (!(error instanceof ExplainedError)) return { problem: messageOf(error) };
  return { problem: error.problem, advice: error.advice && adviceText<string>(error.advice) };
}

/** The message of any error, without its advice. */
export function withoutAdvice(error: unknown): string {
  return explanationOf(error).problem;
}
