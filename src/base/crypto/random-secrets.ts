/** Reads the cluster secret for `--secure`, which requires 32 random bytes. */
import { withContext } from "../attempt";
import { utf8Text } from "../bytes";
import { keyMistakeOf, pasteMistakeOf } from "../files/paste-mistakes";
import { readSavedText } from "../files/saved-text";
import { readSmallFile, secretLinesOf } from "../files/secret-file";
import type { CaSecrets } from "./secret-ca";

/** 32 random bytes have about 30 distinct values, and fewer than this less than once in a billion times. */
const distinctBytesMin = 20;
const advice = 'create one with "keelson keygen FILE"';

/** Reads a file that is to be used with `--secure`. Errors name the file, and never quote its content. */
export function readRandomSecrets(
  path: string,
  content?: Uint8Array,
  shownAs = "--cluster-secret-file",
): CaSecrets {
  return withContext(`${shownAs} ${path}`, () => {
    const lines = secretLinesOf(textOf(content ?? readSmallFile(path)));
    if (lines.length === 0) throw new Error(`the file is empty or has only comments; ${advice}`);
    return lines.map((line, at) => {
      const bytes = decodeSecret(line.trim());
      if (bytes !== undefined && looksRandom(bytes)) return bytes;
      const which = lines.length === 1 ? "the secret" : `secret ${at + 1}`;
      // Check for a damaged copy first: generating a new secret would cut this member off from the others.
      const mistake =
        bytes === undefined
          ? (pasteMistakeOf(line) ?? pasteMistakeOf(lines.slice(at).join("\n")) ?? keyMistakeOf(line.trim()))
          : undefined;
      if (mistake !== undefined) throw new Error(`${which} ${mistake}`);
      // Release 0.3.0 generated secrets of this length.
      const order =
        line.trim().length === 48 ? "; in a running cluster, rotate to it before adding --secure" : "";
      throw new Error(
        `${which} is too weak: --secure requires 32 random bytes in hexadecimal or base64; ${advice}${order}`,
      );
    });
  });
}

function textOf(content: Uint8Array): string {
  if (content.length === 32 && utf8Text(content) === undefined)
    throw new Error("the secret is 32 raw bytes, but --secure requires text; convert it with base64");
  return readSavedText(content);
}

export function decodeSecret(text: string): Uint8Array | undefined {
  if (/^[\da-f]{64}$/i.test(text)) return Uint8Array.fromHex(text);
  return /^[\w+/-]{43}=$/.test(text) ? Buffer.from(text, "base64") : undefined;
}

/** Detects repetitions, counting and encoded text. Nothing can detect the hash of a password. */
function looksRandom(bytes: Uint8Array): boolean {
  const steps = bytes.map((byte, at) => byte - (bytes[at - 1] ?? 0));
  const isVaried = [bytes, steps].every((values) => new Set(values).size >= distinctBytesMin);
  return isVaried && bytes.some((byte) => byte > 0x7e || (byte < 0x20 && byte !== 0x0a));
}
