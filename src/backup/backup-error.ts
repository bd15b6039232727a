/** The expected failures of backups. Each message is one line that says what is wrong and what to do. */

export class BackupError extends Error {
  override readonly name = "BackupError";

  constructor(
    /** `invalid`: bad input. `missing`: no such backup. `damaged`: bad content. `unavailable`: the destination fails. */
    readonly kind: "invalid" | "missing" | "damaged" | "unavailable",
    message: string,
  ) {
    super(message);
  }
}
