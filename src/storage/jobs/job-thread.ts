/** Runs jobs in a Worker, one after another. This file has both sides: the caller's and the Worker's. */
import type { ReportProgress } from "../../base/ports";
import { isDamage } from "../../state/database/damage";

/** A job has failed. If the job was a SQLite checkpoint, the state on disk is unknown and the process must end. */
export class DatabaseJobError extends Error {
  override readonly name = "DatabaseJobError";
}

/**
 * The disk had no space, or too many files were open. The job has changed nothing that matters and may be
 * tried again.
 */
export class DatabaseFullError extends DatabaseJobError {}

/** The job has found altered or missing data in the database that it read. */
export class DatabaseDamagedError extends DatabaseJobError {}

/** Thrown inside a Worker when there is no disk space. The caller gets a {@link DatabaseFullError}. */
export class NoSpaceError extends Error {
  override readonly name = "NoSpaceError";
}

interface JobRequest<Job> {
  readonly sequence: number;
  readonly job: Job;
  /** `unwanted[0]` is 1 once the job is cancelled. Long jobs check this regularly. */
  readonly unwanted: Int32Array;
}

type JobAnswer =
  /** The job is not finished. Reports how much of it is done. */
  | { readonly sequence: number; readonly progress: { readonly done: number; readonly total: number } }
  | { readonly sequence: number; readonly ok: true; readonly outcome: unknown }
  | {
      readonly sequence: number;
      readonly ok: false;
      readonly message: string;
      readonly noSpace: boolean;
      readonly damaged: boolean;
    };

interface Waiting {
  resolve(outcome: unknown): void;
  reject(error: Error): void;
  readonly progress: ReportProgress | undefined;
}

/** The main thread's handle on a Worker: sends it jobs and resolves their results. */
export class JobThread<Job> {
  readonly #worker: Worker;
  readonly #waiting = new Map<number, Waiting>();
  readonly #unwanted = new Int32Array(new SharedArrayBuffer(4));
  /** Jobs are numbered. `#sequence` is the last job sent to the Worker. `#answeredTo` is the last job answered. */
  #sequence = 0;
  #answeredTo = 0;
  #closed: DatabaseJobError | undefined;

  /** Takes ownership of the Worker. {@link close} terminates it. `onDamage` is called before such a job rejects. */
  constructor(
    worker: Worker,
    private readonly onDamage?: (error: DatabaseDamagedError) => void,
  ) {
    this.#worker = worker;
    this.#worker.addEventListener("message", (event: MessageEvent<JobAnswer>) => this.#answered(event.data));
    this.#worker.addEventListener("error", ({ message }) => {
      this.#died(message);
      this.#worker.terminate();
    });
    // A Worker may also end without an error message.
    this.#worker.addEventListener("close", () => this.#died("the worker thread has exited"));
  }

  /** Rejects all waiting jobs, because the Worker cannot answer them any more. */
  #died(reason: string): void {
    this.#closed ??= new DatabaseJobError(reason);
    this.#rejectAll(this.#closed);
  }

  run<Outcome>(job: Job, progress?: ReportProgress): Promise<Outcome> {
    if (this.#closed !== undefined) return Promise.reject(this.#closed);
    const sequence = ++this.#sequence;
    const request: JobRequest<Job> = { sequence, job, unwanted: this.#unwanted };
    return new Promise<Outcome>((resolve, reject) => {
      this.#waiting.set(sequence, { resolve: resolve as Waiting["resolve"], reject, progress });
      // oxlint-disable-next-line unicorn/require-post-message-target-origin -- Workers have no target origin
      this.#worker.postMessage(request);
    });
  }

  /**
   * Rejects all waiting jobs immediately. The Worker is terminated only after its current job has cleaned up. Otherwise
   * the job's files would stay open and keep their disk space.
   */
  close(reason: string): void {
    if (this.#closed !== undefined) return;
    this.#closed = new DatabaseJobError(reason);
    Atomics.store(this.#unwanted, 0, 1);
    this.#rejectAll(this.#closed);
    this.#endWhenIdle();
  }

  #endWhenIdle(): void {
    if (this.#closed !== undefined && this.#answeredTo === this.#sequence) this.#worker.terminate();
  }

  #answered(answer: JobAnswer): void {
    const waiting = this.#waiting.get(answer.sequence);
    if ("progress" in answer) return waiting?.progress?.(answer.progress.done, answer.progress.total);
    this.#waiting.delete(answer.sequence);
    this.#answeredTo = answer.sequence;
    this.#endWhenIdle();
    if (answer.ok) waiting?.resolve(answer.outcome);
    else if (answer.damaged && waiting !== undefined) {
      const error = new DatabaseDamagedError(answer.message);
      this.onDamage?.(error);
      waiting.reject(error);
    } else waiting?.reject(new (answer.noSpace ? DatabaseFullError : DatabaseJobError)(answer.message));
  }

  #rejectAll(error: Error): void {
    for (const { reject } of this.#waiting.values()) reject(error);
    this.#waiting.clear();
  }
}

declare const self: Worker;

/** Runtime and SQLite error codes for a full disk or too many open files. */
const noSpaceCodes = /^(?:ENOSPC|EDQUOT|EMFILE|ENFILE|SQLITE_FULL|SQLITE_CANTOPEN.*|SQLITE_IOERR_SHM.*)$/;

/** Wraps a job's result so that its buffer is transferred, not copied. The Worker then loses access to the buffer. */
export class Moved {
  constructor(readonly bytes: Uint8Array<ArrayBuffer>) {}
}

/** The Worker's side: performs each job as it arrives. Jobs that return a promise may overlap. */
export function answerJobs<Job>(
  perform: (job: Job, tell: ReportProgress, unwanted: Int32Array) => unknown,
): void {
  self.addEventListener("message", async (event: MessageEvent<JobRequest<Job>>) => {
    const { sequence, job, unwanted } = event.data;
    let told = "";
    const tell: ReportProgress = (done, total) => {
      // Limits progress messages to one per percent, plus the final one.
      const step = (done / Math.max(1, total)).toFixed(2);
      if (step === told && done < total) return;
      told = step;
      answer({ sequence, progress: { done, total } });
    };
    try {
      const result = perform(job, tell, unwanted);
      // Post a synchronous result without yielding: it may be a view of a buffer that the next job overwrites.
      const outcome: unknown = result instanceof Promise ? await result : result;
      if (outcome instanceof Moved)
        answer({ sequence, ok: true, outcome: outcome.bytes }, [outcome.bytes.buffer]);
      else answer({ sequence, ok: true, outcome });
    } catch (error) {
      const { code = "", message = String(error) } = error as { code?: string; message?: string };
      answer({
        sequence,
        ok: false,
        message,
        noSpace: error instanceof NoSpaceError || noSpaceCodes.test(code),
        damaged: isDamage(error),
      });
    }
  });
}

function answer(message: JobAnswer, transfer: ArrayBuffer[] = []): void {
  // oxlint-disable-next-line unicorn/require-post-message-target-origin -- Workers have no target origin
  self.postMessage(message, transfer);
}
