/** Summarizes a request's key range as one short key or prefix. Keys are binary strings here. */
import { toBinaryString } from "../../../base/bytes";
import type { TracedKeys } from "../../../base/trace";

/** Longer keys are truncated and treated as prefixes. */
export const keyBytesMax = 200;
const prefixLevels = 2;

export interface KeySpan {
  readonly key: string;
  /** True if `key` is the common prefix of the request's keys, false if it is one exact key. */
  readonly isPrefix: boolean;
}

const cut = (bytes: Uint8Array): string =>
  toBinaryString(bytes.length > keyBytesMax ? bytes.subarray(0, keyBytesMax) : bytes);

export function spanOfKeys({ key, rangeEnd }: TracedKeys): KeySpan {
  const low = cut(key);
  if (rangeEnd === undefined || rangeEnd.length === 0)
    return { key: low, isPrefix: key.length > keyBytesMax };
  const high = cut(rangeEnd);
  let shared = 0;
  while (shared < low.length && low[shared] === high[shared]) shared++;
  // Recognise a prefix query by its range end: "/pods0" means the prefix "/pods/". The start key is not enough, because
  // later pages of a paginated list start at keys such as "/pods/x".
  const endsPrefix = shared === rangeEnd.length - 1 && key[shared]! + 1 === rangeEnd[shared];
  const toLastKey = high === "\0";
  return { key: toLastKey ? "" : low.slice(0, endsPrefix ? shared + 1 : shared), isPrefix: true };
}

/** The first two levels of a key, such as "/registry/pods/". Empty for a key without "/" or ":". */
export function groupOf(key: string): string {
  const separator = key.includes("/") ? "/" : ":";
  let end = key.startsWith(separator) ? 1 : 0;
  for (let level = 0; level < prefixLevels; level++) end = key.indexOf(separator, end) + 1 || end;
  return key.slice(0, end);
}
