/** Workers for database jobs. Their errors tell a full disk and damaged data from other failures. */
import { type Perform, serveJobs, WorkerThread } from "../../base/worker-thread";
import { isDamage } from "../../state/database/damage";
import { ExplainedError, type Explanation, explanationOf } from "../../base/explained-error";

/** A job has failed. If the job was a SQLite checkpoint, the state on disk is unknown and the process must end. */
export class DatabaseJobError extends ExplainedError {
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

type Cause = { readonly damage: Explanation } | "space" | undefined;

export class JobThread<Job> extends WorkerThread<Job, Cause> {
  /** `onDamage` is called before a job that has found damage rejects. */
  constructor(worker: Worker, onDamage?: (error: DatabaseDamagedError) => void) {
    super(worker, (message, cause) => {
      if (cause === undefined) return new DatabaseJobError(message);
      if (cause === "space") return new DatabaseFullError(message);
      const error = new DatabaseDamagedError(cause.damage);
      onDamage?.(error);
      return error;
    });
  }
}

/** Runtime and SQLite error codes for a full disk or too many open files. */
const noSpaceCodes = /^(?:ENOSPC|EDQUOT|EMFILE|ENFILE|SQLITE_FULL|SQLITE_CANTOPEN.*|SQLITE_IOERR_SHM.*)$/;

/** The Worker's side of a {@link JobThread}. */
export function answerJobs<Job>(perform: Perform<Job>): void {
  serveJobs(perform, (error): Cause => {
    if (isDamage(error)) return { damage: explanationOf(error) };
    const { code = "" } = error as { code?: string };
    return error instanceof NoSpaceError || noSpaceCodes.test(code) ? "space" : undefined;
  });
}
