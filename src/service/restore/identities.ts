/** The age identities that a request supplies. They are used for that request or its job, and are never stored. */
import { AgeError } from "../../base/crypto/age/age-error";
import { isAgeFile, magicBytes } from "../../base/crypto/age/header";
import { type Identity, parseIdentities } from "../../base/crypto/age/keys";
import { decrypt, iterate } from "../../base/crypto/age/stream";
import { GrpcCode, StoreError } from "../../base/errors";

/** The identity is invalid, or a backup requires another one. */
export class IdentityError extends StoreError {
  constructor(message: string) {
    super(GrpcCode.invalidArgument, message);
  }
}

export function identitiesOf(text: string | undefined): Identity[] {
  try {
    return text === undefined || text.trim() === "" ? [] : parseIdentities(text);
  } catch (error) {
    throw error instanceof AgeError ? new IdentityError(error.message) : error;
  }
}

/** None of the identities decrypts the upload. */
export class IdentityRequired extends StoreError {}

/** Decrypts an uploaded file while it arrives. A file that is not encrypted passes unchanged. */
export async function* decryptedUpload(
  upload: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  identities: readonly Identity[],
  name = "the uploaded file",
): AsyncIterable<Uint8Array> {
  await using pieces = iterate(upload);
  let start = Buffer.alloc(0);
  while (start.length < magicBytes) {
    const next = await pieces.next();
    if (next.done === true) break;
    start = Buffer.concat([start, next.value]);
  }
  const whole = iterate([start], pieces);
  try {
    yield* isAgeFile(start) ? decrypt(whole, identities) : whole;
  } catch (error) {
    if (!(error instanceof AgeError)) throw error;
    const Refusal = error.kind === "no-identity" ? IdentityRequired : StoreError;
    throw new Refusal(GrpcCode.invalidArgument, `${name} ${error.message}`);
  }
}
