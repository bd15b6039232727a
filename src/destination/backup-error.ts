/** The expected failures of backups. Each message is one line that says what is wrong and what to do. */
import { ExplainedError, type Explanation } from "../base/explained-error";

/** The flags that select what is restored. Messages name them as `keelson snapshot restore` does. */
export type RestoreFlag = "backup" | "identity" | "series" | "to-revision";

export type BackupFailure = Explanation<RestoreFlag> & Pick<BackupError, "kind">;

export class BackupError extends ExplainedError<RestoreFlag> {
  override readonly name = "BackupError";

  constructor(
    /**
     * - `invalid`: the user's input is wrong.
     * - `missing`: the backup does not exist.
     * - `damaged`: the backup's content is corrupt.
     * - `unavailable`: the destination cannot be read or written.
     */
    readonly kind: "invalid" | "missing" | "damaged" | "unavailable",
    explanation: string | Explanation<RestoreFlag>,
    /** The error code of an S3 server. */
    readonly s3Code?: string,
  ) {
    super(explanation);
  }

  /** Plain data for another thread or process, where an error would lose its class and its fields. */
  toFailure(): BackupFailure {
    return { kind: this.kind, problem: this.problem, advice: this.advice };
  }
}

export function invalid(message: string): BackupError {
  return new BackupError("invalid", message);
}

/**
 * A file is encrypted, and none of the identities decrypts it. The file is not damaged, so a restore does not fall back
 * to an earlier backup.
 */
export class MissingIdentity extends BackupError {
  constructor(problem: string) {
    super("invalid", { problem, advice: ["pass the matching private key with ", { flag: "identity" }] });
  }
}

/** Whether the error says that a file is damaged or missing, as opposed to a destination that cannot be read. */
export function isDamage(error: unknown): error is BackupError {
  return error instanceof BackupError && (error.kind === "damaged" || error.kind === "missing");
}
