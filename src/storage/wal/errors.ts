/** The errors of the Raft log. Each class calls for a different reaction from the member. */
import { keepData } from "../../base/text/keep-data";
import { ExplainedError } from "../../base/explained-error";

/**
 * Data on disk was lost or changed, or the log ends too early. The member refuses to start: if it has lost entries
 * that it acknowledged, it could help to elect a leader that lacks them too.
 */
export class LogDamagedError extends ExplainedError {
  override readonly name = "LogDamagedError";
  declare readonly advice: string;

  constructor(
    /** The file that the damage was found in. */
    readonly file: string,
    /** Where in the file, in bytes. */
    readonly offset: number,
    readonly reason: string,
    advice: string = replaceAdvice,
  ) {
    super({ problem: `the log is damaged: ${file} at byte ${offset}: ${reason}`, advice });
  }
}

/** What an operator can do about a damaged log. */
const replaceAdvice =
  "Do not delete individual files, because acknowledged writes would be lost. In a cluster, remove " +
  "this member and add it again with an empty data directory. If this is the only member, restore a " +
  `backup with --restore-from. ${keepData}`;

/** The log's format is too new for this build to read. */
export class LogVersionError extends Error {
  override readonly name = "LogVersionError";
}

/**
 * The disk had no space, or no file could be opened. Nothing of the batch counts as written, and the log
 * stays usable. Append the same batch again later, before any other.
 */
export class LogFullError extends Error {
  override readonly name = "LogFullError";
}

/**
 * A write or a sync has failed, and it is unknown what is on disk. The log refuses all further operations, and the
 * process must end. At the next start, recovery finds out which entries reached the disk.
 */
export class LogFailedError extends Error {
  override readonly name = "LogFailedError";
}

/** The log was closed before the batch was written. */
export class LogClosedError extends Error {
  override readonly name = "LogClosedError";
}

/** Error codes for a full disk or an exhausted disk quota. */
const fullCodes: ReadonlySet<unknown> = new Set(["ENOSPC", "EDQUOT"]);
/** Error codes for too many open files, in this process or in the system. */
const descriptorCodes: ReadonlySet<unknown> = new Set(["EMFILE", "ENFILE"]);
/** System calls whose failure leaves the log unchanged. They fail, for example, if the directory was moved. */
const harmlessCalls: ReadonlySet<unknown> = new Set(["open", "scandir", "unlink"]);

/** Whether an error only means that the operation cannot be done now but may succeed later. */
export function isFull(error: unknown): boolean {
  if (error instanceof LogFullError) return true;
  const { code, syscall } = (error ?? {}) as NodeJS.ErrnoException;
  return fullCodes.has(code) || descriptorCodes.has(code) || harmlessCalls.has(syscall);
}

/** The error for a batch that cannot be written now. */
export function fullError(cause: unknown): LogFullError {
  if (cause instanceof LogFullError) return cause;
  const { code, message } = cause as NodeJS.ErrnoException;
  const reason = fullCodes.has(code)
    ? "not enough disk space for the Raft log; writes resume automatically when space is freed"
    : `cannot open a file for the Raft log: ${message}; writes resume automatically when this is fixed`;
  return new LogFullError(reason, { cause });
}
