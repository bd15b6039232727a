/** Runs jobs in a Worker. This file has both sides: the caller's and the Worker's. */
import { messageOf } from "./errors";
import type { ReportProgress } from "./ports";

interface JobRequest<Job> {
  readonly sequence: number;
  readonly job: Job;
  /** `unwanted[0]` is 1 once the job is cancelled. Long jobs check this regularly. */
  readonly unwanted: Int32Array;
}

/** The caller's reply to a question of a running job. */
type Reply =
  | { readonly questionId: number; readonly ok: true; readonly outcome: unknown }
  | { readonly questionId: number; readonly ok: false; readonly message: string };

type JobAnswer<Details> =
  /** The job is not finished. It needs something that only the caller's thread can do. */
  | { readonly sequence: number; readonly questionId: number; readonly question: unknown }
  /** The job is not finished. Reports how much of it is done. */
  | { readonly sequence: number; readonly progress: { readonly done: number; readonly total: number } }
  | { readonly sequence: number; readonly ok: true; readonly outcome: unknown }
  | { readonly sequence: number; readonly ok: false; readonly message: string; readonly details?: Details };

interface Waiting {
  resolve(outcome: unknown): void;
  reject(error: Error): void;
  readonly progress: ReportProgress | undefined;
  readonly respond: Respond | undefined;
}

/** Handles the questions of a job. If it rejects, the job gets an error with the same message. */
type Respond = (question: never) => Promise<unknown>;

/**
 * Makes the error that the caller gets, since an error loses its class between threads. `details` come from
 * {@link serveJobs}. There are none if the Worker itself has ended.
 */
type ErrorOf<Details> = (message: string, details?: Details) => Error;

/** The main thread's handle on a Worker: sends it jobs and resolves their results. It owns the Worker. */
export class WorkerThread<Job, Details = never> {
  readonly #waiting = new Map<number, Waiting>();
  readonly #unwanted = new Int32Array(new SharedArrayBuffer(4));
  /** Jobs are numbered. `#sequence` is the last job sent to the Worker. `#answeredTo` is the last job answered. */
  #sequence = 0;
  #answeredTo = 0;
  #closed: Error | undefined;
  #hasEnded = false;

  constructor(
    private readonly worker: Worker,
    private readonly errorOf: ErrorOf<Details> = (message) => new Error(message),
  ) {
    worker.addEventListener("message", ({ data }: MessageEvent<JobAnswer<Details>>) => this.#answered(data));
    worker.addEventListener("error", ({ message }) => this.terminate(errorOf(message)));
    // A Worker may also end without an error message.
    worker.addEventListener("close", () => {
      this.#hasEnded = true;
      this.#rejectAll(errorOf("the worker thread has exited"));
    });
  }

  get isClosed(): boolean {
    return this.#closed !== undefined;
  }

  /** Lets the process exit while the Worker runs. */
  unref(): this {
    (this.worker as Bun.Worker).unref();
    return this;
  }

  run<Outcome>(job: Job | Moved<Job>, progress?: ReportProgress, respond?: Respond): Promise<Outcome> {
    if (this.#closed !== undefined) return Promise.reject(this.#closed);
    const sequence = ++this.#sequence;
    const { value, buffers } = job instanceof Moved ? job : new Moved(job, []);
    const request: JobRequest<Job> = { sequence, job: value, unwanted: this.#unwanted };
    return new Promise<Outcome>((resolve, reject) => {
      this.#waiting.set(sequence, { resolve: resolve as Waiting["resolve"], reject, progress, respond });
      this.worker.postMessage(request, buffers);
    });
  }

  /**
   * Rejects all waiting jobs immediately. The Worker is terminated only after its current job has cleaned up. Otherwise
   * the job's files would stay open and keep their disk space.
   */
  close(reason: string | Error): void {
    if (this.isClosed) return;
    Atomics.store(this.#unwanted, 0, 1);
    this.#rejectAll(typeof reason === "string" ? this.errorOf(reason) : reason);
    this.#endWhenIdle();
  }

  /** Rejects all waiting jobs, and terminates the Worker even in the middle of one. */
  terminate(error = this.errorOf("the worker thread was terminated")): void {
    this.#rejectAll(error);
    this.#end();
  }

  #endWhenIdle(): void {
    if (this.isClosed && this.#answeredTo === this.#sequence) this.#end();
  }

  #end(): void {
    this.#hasEnded = true;
    this.worker.terminate();
  }

  #answered(answer: JobAnswer<Details>): void {
    const waiting = this.#waiting.get(answer.sequence);
    if ("progress" in answer) return waiting?.progress?.(answer.progress.done, answer.progress.total);
    if ("question" in answer) return void this.#reply(answer.questionId, answer.question, waiting?.respond);
    this.#waiting.delete(answer.sequence);
    this.#answeredTo = answer.sequence;
    this.#endWhenIdle();
    if (answer.ok) waiting?.resolve(answer.outcome);
    else waiting?.reject(this.errorOf(answer.message, answer.details));
  }

  async #reply(questionId: number, question: unknown, respond: Respond | undefined): Promise<void> {
    let reply: Reply;
    try {
      // A job that was closed must still get a reply, because the Worker is terminated only after it has ended.
      if (respond === undefined) throw new Error("nobody is waiting for this job");
      reply = { questionId, ok: true, outcome: await respond(question as never) };
    } catch (error) {
      reply = { questionId, ok: false, message: messageOf(error) };
    }
    if (!this.#hasEnded) this.worker.postMessage(reply, []);
  }

  /** Later jobs are rejected too, with the first such error. */
  #rejectAll(error: Error): void {
    this.#closed ??= error;
    for (const { reject } of this.#waiting.values()) reject(this.#closed);
    this.#waiting.clear();
  }
}

/** Starts a Worker when there is a job, replaces it if it has ended, and frees its memory after `idleMs` without jobs. */
export class OnDemandThread<Job, Details = never> {
  #thread: WorkerThread<Job, Details> | undefined;
  #running = 0;
  #idleTimer: Timer | undefined;

  constructor(
    private readonly start: () => Worker,
    private readonly idleMs: number,
    private readonly errorOf?: ErrorOf<Details>,
  ) {}

  async run<Outcome>(job: Job | Moved<Job>, progress?: ReportProgress): Promise<Outcome> {
    clearTimeout(this.#idleTimer);
    if (this.#thread?.isClosed !== false) this.#thread = new WorkerThread(this.start(), this.errorOf).unref();
    this.#running++;
    try {
      return await this.#thread.run<Outcome>(job, progress);
    } finally {
      if (--this.#running === 0) this.#idleTimer = setTimeout(() => this.terminate(), this.idleMs).unref();
    }
  }

  terminate(error?: Error): void {
    this.#thread?.terminate(error);
    this.#thread = undefined;
  }
}

declare const self: Worker;

/** Wraps a job or its result so that `buffers` are transferred, not copied. The sender then loses access to them. */
export class Moved<Value> {
  constructor(
    readonly value: Value,
    readonly buffers: ArrayBuffer[],
  ) {}
}

/** Sends a question to the `respond` function with which the job was started. */
export type Ask = (question: unknown) => Promise<unknown>;

export type Perform<Job> = (job: Job, tell: ReportProgress, unwanted: Int32Array, ask: Ask) => unknown;

/** The Worker's side: performs each job as it arrives. Jobs that return a promise may overlap. */
export function serveJobs<Job>(perform: Perform<Job>, detailsOf?: (error: unknown) => unknown): void {
  const answer = (message: JobAnswer<unknown>, transfer: ArrayBuffer[] = []): void =>
    self.postMessage(message, transfer);
  const questions = new Map<number, PromiseWithResolvers<unknown>>();
  let lastQuestionId = 0;
  const settle = (reply: Reply): void => {
    const { resolve, reject } = questions.get(reply.questionId)!;
    questions.delete(reply.questionId);
    if (reply.ok) resolve(reply.outcome);
    else reject(new Error(reply.message));
  };
  self.addEventListener("message", async ({ data }: MessageEvent<JobRequest<Job> | Reply>) => {
    if ("questionId" in data) return settle(data);
    const { sequence, job, unwanted } = data;
    const ask: Ask = (question) => {
      const replied = Promise.withResolvers<unknown>();
      questions.set(++lastQuestionId, replied);
      answer({ sequence, questionId: lastQuestionId, question });
      return replied.promise;
    };
    let told = "";
    const tell: ReportProgress = (done, total) => {
      // Limits progress messages to one per percent, plus the final one.
      const step = (done / Math.max(1, total)).toFixed(2);
      if (step === told && done < total) return;
      told = step;
      answer({ sequence, progress: { done, total } });
    };
    try {
      const result = perform(job, tell, unwanted, ask);
      // Post a synchronous result without yielding: it may be a view of a buffer that the next job overwrites.
      const outcome: unknown = result instanceof Promise ? await result : result;
      if (outcome instanceof Moved) answer({ sequence, ok: true, outcome: outcome.value }, outcome.buffers);
      else answer({ sequence, ok: true, outcome });
    } catch (error) {
      answer({ sequence, ok: false, message: messageOf(error), details: detailsOf?.(error) });
    }
  });
}
