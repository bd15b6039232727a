/** The error for a broken rule. Its message begins with the number of the rule, if it has one. */
export class Violation extends Error {
  override readonly name = "Violation";
}

export function claim(condition: boolean, message: string | (() => string)): asserts condition {
  if (!condition) throw new Violation(typeof message === "string" ? message : message());
}

export function textOf(error: unknown): string {
  if (error instanceof Violation) return error.message;
  return error instanceof Error ? `${error.stack ?? error.message}` : String(error);
}
