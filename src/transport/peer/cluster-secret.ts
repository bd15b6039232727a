/** The secret that the members of a managed cluster share (`--cluster-secret-file`). */
import { createHmac, timingSafeEqual } from "node:crypto";
import { withContext } from "../../base/attempt";
import { utf8Text } from "../../base/bytes";
import { decodeSecret, readRandomSecrets } from "../../base/crypto/random-secrets";
import type { CaSecrets } from "../../base/crypto/secret-ca";
import { pasteMistakeOf } from "../../base/files/paste-mistakes";
import { BadText, readSavedText } from "../../base/files/saved-text";
import { readSmallFile, secretLinesOf } from "../../base/files/secret-file";

const charactersMin = 32;
/** Rejects secrets such as "aaaa…". Random hexadecimal digits practically never have fewer. */
const distinctCharactersMin = 8;
const secretsMax = 4;
const fileBytesMax = 16 * 1024;
/** The byte-order mark of UTF-8, read as Latin-1. */
const mark = "\xef\xbb\xbf";
const advice = "create one with: openssl rand -hex 32";

type Warn = (warning: string) => void;

/** A proof is valid for one side only, so it cannot be sent back to its author. */
export type Side = "dialer" | "listener";

export class Secret {
  readonly #key: string;

  constructor(key: string) {
    this.#key = key;
  }

  prove(side: Side, challenge: Uint8Array): Buffer {
    return createHmac("sha256", this.#key).update(`keelson peer ${side}\0`).update(challenge).digest();
  }

  verifies(side: Side, challenge: Uint8Array, proof: Uint8Array): boolean {
    const expected = this.prove(side, challenge);
    return proof.length === expected.length && timingSafeEqual(proof, expected);
  }
}

export interface SecretFile {
  readonly proofs: readonly Secret[];
  /** Identifies each secret to the other members. Keep the ids confidential: they would allow offline guessing. */
  readonly ids: string[];
  /** The bytes of each secret, for `sealed-cause.ts`. They equal `cas`, if that is set. */
  readonly keys: readonly Uint8Array[];
  /** Set for `--secure`. */
  readonly cas: CaSecrets | undefined;
}

/**
 * Reads one secret per line. A member uses the first and accepts all. Errors never contain the file's content.
 * `warn` is called if a secret looks like a copy-and-paste mistake. The file is read once, because it may be a pipe.
 */
export function readSecretFile(path: string, isSecure: boolean, warn?: Warn): SecretFile {
  const content = naming(path, () => readSmallFile(path, fileBytesMax));
  const cas = isSecure ? readRandomSecrets(path, content) : undefined;
  const proofs = naming(path, () => proofsIn(path, content, warn));
  const idOf = (line: string): string =>
    createHmac("sha256", line).update("keelson secret id").digest("hex").slice(0, 16);
  const lines = secretsIn(content);
  const keys = lines.map((line) => decodeSecret(line) ?? Buffer.from(line, "latin1"));
  return { cas, proofs, keys, ids: lines.map(idOf) };
}

function naming<Result>(path: string, read: () => Result): Result {
  return withContext(`--cluster-secret-file ${path}`, read);
}

function proofsIn(path: string, content: Buffer, warn?: Warn): readonly Secret[] {
  const secrets = secretsIn(content);
  if (secrets.length === 0) throw new Error(`the file is empty or has only comments; ${advice}`);
  const mistake = mistakeIn(secrets);
  if (mistake !== undefined) {
    if (secrets.length > secretsMax || secrets.some(isWeak)) throw new Error(`the secret ${mistake}`);
    warn?.(
      `--cluster-secret-file ${path}: the secret is used exactly as written, but it ${mistake}, unless the other members have the same file`,
    );
  }
  if (secrets.length > secretsMax)
    throw new Error(`the file has more than ${secretsMax} secrets (one per line)`);
  if (secrets.some(isWeak))
    throw new Error(
      `the secret is too weak: each line requires at least ${charactersMin} random characters; ${advice}`,
    );
  // If the secret file starts with a byte-order mark, release 0.8.0 treats the mark as part of the secret.
  return secrets.flatMap((secret) => [new Secret(secret), new Secret(mark + secret)]);
}

function mistakeIn(secrets: readonly string[]): string | undefined {
  const lines = secrets.map((secret) => utf8Text(Buffer.from(secret, "latin1")) ?? "");
  // Treat two valid lines as the old and new secret, not as one secret that was wrapped.
  const whole = secrets.length > secretsMax || secrets.some(isWeak) ? [lines.join("\n")] : [];
  return [...whole, ...lines].map(pasteMistakeOf).find(Boolean);
}

/** A secret that is not ASCII text, such as raw random bytes, is taken byte for byte. */
function secretsIn(content: Buffer): string[] {
  const linesOf = (text: string): string[] => secretLinesOf(text).map((line) => line.trim());
  try {
    const lines = linesOf(readSavedText(content));
    if (lines.every((line) => /^[\t -~]+$/.test(line))) return lines;
  } catch (error) {
    // Control characters in a text could hide the "#" of a comment.
    if (!(error instanceof BadText) || utf8Text(content) !== undefined) throw error;
  }
  return linesOf(content.toString("latin1").replace(new RegExp(`^${mark}`), ""));
}

function isWeak(secret: string): boolean {
  const isRepetition = (secret + secret).indexOf(secret, 1) < charactersMin / 2;
  return secret.length < charactersMin || new Set(secret).size < distinctCharactersMin || isRepetition;
}
