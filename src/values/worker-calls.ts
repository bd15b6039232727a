/** Calls functions in a Worker, one at a time and with a time limit. This file has both sides. */
import { Gate } from "../api/gate";
import { messageOf } from "../base/errors";
import { Problem } from "../api/http/problem";
import { Moved, OnDemandThread, serveJobs } from "../base/worker-thread";

type Functions = Readonly<Record<string, (...parameters: never[]) => unknown>>;

interface FunctionCall {
  readonly name: string;
  readonly parameters: unknown[];
}

/** A function may wrap its result in {@link Moved}. */
type Unwrapped<Result> = Result extends Moved<infer Value> ? Value : Result;
type ResultOf<Offered extends Functions[string]> = Unwrapped<Awaited<ReturnType<Offered>>>;

type ProblemFields = Pick<Problem, "kind" | "details">;

interface Limits {
  /** The Worker is terminated if one call takes longer. */
  readonly timeoutMs: number;
  /** An idle Worker is terminated after this time, which frees its memory. */
  readonly idleMs: number;
}

/** The calling side. The Worker is started on demand. */
export class WorkerCalls<Offered extends Functions> {
  /** The callers have reserved the memory of their inputs, which limits how many wait. */
  readonly #gate = new Gate(1);
  readonly #thread: OnDemandThread<FunctionCall, ProblemFields>;

  constructor(
    start: () => Worker,
    private readonly limits: Limits,
  ) {
    this.#thread = new OnDemandThread(start, limits.idleMs, (message, problem) =>
      problem === undefined ? new Error(message) : new Problem(problem.kind, message, problem.details),
    );
  }

  /**
   * Rethrows the function's Problems. Throws a Problem at the time limit.
   * A parameter that is an `ArrayBuffer` is moved to the Worker, so the caller loses access to it.
   */
  call<Name extends keyof Offered & string>(
    name: Name,
    ...parameters: Parameters<Offered[Name]>
  ): Promise<ResultOf<Offered[Name]>> {
    return this.#gate.pass(async (): Promise<ResultOf<Offered[Name]>> => {
      const { timeoutMs } = this.limits;
      const timer = setTimeout(() => {
        const message = `The data could not be processed within ${timeoutMs / 1_000} s.`;
        const fix = "Try again when the member is less busy, or with less data.";
        this.#thread.terminate(new Problem("unprocessable", message, { fix }));
      }, timeoutMs);
      try {
        const buffers = (parameters as unknown[]).filter((parameter) => parameter instanceof ArrayBuffer);
        return await this.#thread.run(new Moved({ name, parameters }, buffers));
      } catch (error) {
        throw error instanceof Problem
          ? error
          : new Error(`worker thread failed in ${name}: ${messageOf(error)}`);
      } finally {
        clearTimeout(timer);
      }
    });
  }
}

/** The Worker's side. */
export function offer(functions: Functions): void {
  serveJobs<FunctionCall>(
    async ({ name, parameters }) => {
      try {
        return await functions[name]!(...(parameters as never[]));
      } finally {
        // An idle Worker collects no garbage, and the caller's reservation ends with the call.
        setImmediate(() => Bun.gc(true));
      }
    },
    (error) => (error instanceof Problem ? { kind: error.kind, details: error.details } : undefined),
  );
}
