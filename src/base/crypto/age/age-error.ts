/** The expected failures of age keys and files. Messages never quote their input, which may be a private key. */

export class AgeError extends Error {
  override readonly name = "AgeError";

  constructor(
    /**
     * - `bad-key`: a recipient, an identity or their file is invalid.
     * - `no-identity`: the file is not encrypted to any of the identities.
     * - `damaged`: the file is truncated or was modified.
     * - `unsupported`: the file is ASCII-armored or protected by a passphrase.
     *
     * Except for `bad-key`, the message continues a sentence that starts with the file's name.
     */
    readonly kind: "bad-key" | "no-identity" | "damaged" | "unsupported",
    message: string,
  ) {
    super(message);
  }
}
