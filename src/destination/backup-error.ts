/** The expected failures of backups. Each message is one line that says what is wrong and what to do. */

export class BackupError extends Error {
  override readonly name = "BackupError";

  constructor(
    /**
     * - `invalid`: the user's input is wrong.
     * - `missing`: the backup does not exist.
     * - `damaged`: the backup's content is corrupt.
     * - `unavailable`: the destination cannot be read or written.
     */
    readonly kind: "invalid" | "missing" | "damaged" | "unavailable",
    message: string,
    /** The error code of an S3 server. */
    readonly s3Code?: string,
  ) {
    super(message);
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
  /** `problem` is the message without the advice for the command line. */
  constructor(readonly problem: string) {
    super("invalid", `${problem}; pass the matching private key with --identity`);
  }
}

/** Whether the error says that a file is damaged or missing, as opposed to a destination that cannot be read. */
export function isDamage(error: unknown): error is BackupError {
  return error instanceof BackupError && (error.kind === "damaged" || error.kind === "missing");
}
