/** Thrown when an invariant is broken: the state can no longer be trusted, so the process must end. */
export class InvariantError extends Error {
  override readonly name = "InvariantError";
}

/**
 * Throws an {@link InvariantError} unless `condition` holds. Also active in production, where the process
 * ends when this error is not caught. On hot paths pass the message as a function: it is only called when the
 * assertion fails.
 */
export function assert(condition: unknown, message: string | (() => string)): asserts condition {
  if (!condition) throw new InvariantError(typeof message === "string" ? message : message());
}
