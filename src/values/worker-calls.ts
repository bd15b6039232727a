/** Calls functions in a Worker, one at a time and with a time limit. This file has both sides. */
import { Gate } from "../api/gate";
import { messageOf } from "../base/errors";
import { Problem } from "../api/http/problem";

type Functions = Readonly<Record<string, (...parameters: never[]) => unknown>>;

type Reply =
  | { readonly result: unknown }
  | { readonly problem: Pick<Problem, "kind" | "message" | "details"> }
  | { readonly failure: string };

interface Limits {
  /** The Worker is terminated if one call takes longer. */
  readonly timeoutMs: number;
  /** An idle Worker is terminated after this time, which frees its memory. */
  readonly idleMs: number;
}

/** Further calls are refused as overloaded. Each waiting call holds its input in memory. */
const waitingCallsMax = 32;

/** The calling side. The Worker is started on demand. */
export class WorkerCalls<Offered extends Functions> {
  readonly #gate = new Gate(1, waitingCallsMax);
  #worker: Worker | undefined;
  #idleTimer: Timer | undefined;

  constructor(
    private readonly start: () => Worker,
    private readonly limits: Limits,
  ) {}

  /** Rethrows the function's Problems. Throws a Problem at the time limit, and `overloaded` if the queue is full. */
  async call<Name extends keyof Offered & string>(
    name: Name,
    ...parameters: Parameters<Offered[Name]>
  ): Promise<Awaited<ReturnType<Offered[Name]>>> {
    const reply = await this.#gate.pass(() => this.#ask({ name, parameters }));
    if ("failure" in reply) throw new Error(`worker thread failed in ${name}: ${reply.failure}`);
    if ("problem" in reply)
      throw new Problem(reply.problem.kind, reply.problem.message, reply.problem.details);
    return reply.result as Awaited<ReturnType<Offered[Name]>>;
  }

  async #ask(request: object): Promise<Reply> {
    clearTimeout(this.#idleTimer);
    const worker = (this.#worker ??= this.start());
    (worker as Bun.Worker).unref();
    const { promise, resolve } = Promise.withResolvers<Reply>();
    const abandon = (reply: Reply): void => {
      this.#terminate();
      resolve(reply);
    };
    const { timeoutMs, idleMs } = this.limits;
    const problem = {
      kind: "unprocessable",
      message: `The data could not be processed within ${timeoutMs / 1_000} s.`,
      details: { fix: "Try again when the member is less busy, or with less data." },
    } as const;
    const timer = setTimeout(abandon, timeoutMs, { problem });
    const onMessage = (event: Event): void => resolve((event as MessageEvent<Reply>).data);
    const onError = (event: Event): void => abandon({ failure: (event as ErrorEvent).message });
    worker.addEventListener("message", onMessage);
    worker.addEventListener("error", onError);
    try {
      // oxlint-disable-next-line unicorn/require-post-message-target-origin -- Workers have no target origin
      worker.postMessage(request);
      return await promise;
    } finally {
      clearTimeout(timer);
      worker.removeEventListener("message", onMessage);
      worker.removeEventListener("error", onError);
      this.#idleTimer = setTimeout(() => this.#terminate(), idleMs).unref();
    }
  }

  #terminate(): void {
    this.#worker?.terminate();
    this.#worker = undefined;
  }
}

declare const self: Worker;

/** The Worker's side. */
export function offer(functions: Functions): void {
  self.addEventListener("message", async ({ data }: MessageEvent<{ name: string; parameters: never[] }>) => {
    let reply: Reply;
    try {
      reply = { result: await functions[data.name]!(...data.parameters) };
    } catch (error) {
      reply =
        error instanceof Problem
          ? { problem: { kind: error.kind, message: error.message, details: error.details } }
          : { failure: messageOf(error) };
    }
    // oxlint-disable-next-line unicorn/require-post-message-target-origin -- Workers have no target origin
    self.postMessage(reply);
  });
}
