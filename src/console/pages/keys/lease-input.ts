/** Reads the form fields `ttl` and `lease`. */
import { parseSeconds } from "../../../base/text/duration";
import { fieldProblem } from "../../refusal";

export function ttlOf(text: string): number {
  const seconds = parseSeconds(text) ?? 0;
  if (seconds >= 1 && seconds <= 999_999_999) return seconds;
  throw fieldProblem("ttl", "Enter a number of seconds from 1 to 999999999, or a duration such as 10m.");
}

export function leaseIdOf(text: string): bigint {
  if (/^[\da-f]{1,16}$/i.test(text)) return BigInt.asIntN(64, BigInt(`0x${text}`));
  throw fieldProblem("lease", "Enter a lease ID of up to 16 hexadecimal digits.");
}
