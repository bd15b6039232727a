/**
 * A cursor says where the next page of a key listing begins. It also contains the revision at which all pages are read,
 * and a hash of the query.
 */
import type { Revision } from "../base/ids";
import { Problem } from "../api/http/problem";

export interface Cursor {
  readonly revision: Revision;
  /** The last key that was scanned. Undefined if the list has a custom sort order, which uses `skipped` instead. */
  readonly lastKey: Uint8Array | undefined;
  /** The number of keys on earlier pages. Used only if the list has a custom sort order. */
  readonly skipped: number;
  /** The number of keys in the whole range. It is counted once, when the first page is read. */
  readonly count: number;
}

/** Encodes a cursor as text for a URL. The text is valid only for the query with this `queryHash`. */
export function encodeCursor(cursor: Cursor, queryHash: string): string {
  const key = cursor.lastKey === undefined ? "" : Buffer.from(cursor.lastKey).toString("base64url");
  const parts = [cursor.revision, cursor.skipped, cursor.count, queryHash, key];
  return Buffer.from(parts.join(" ")).toString("base64url");
}

/** Decodes a cursor. Throws a Problem if it is invalid or belongs to a different query. */
export function decodeCursor(text: string, queryHash: string): Cursor {
  const plain = Buffer.from(text, "base64url").toString("latin1");
  const found = /^(\d{1,16}) (\d{1,16}) (\d{1,16}) ([\w-]{16}) ([\w-]*)$/.exec(plain);
  if (found === null) throw new Problem("bad-parameter", "Invalid cursor.");
  const [, revision, skipped, count, hash, key] = found;
  if (hash !== queryHash) {
    throw new Problem("bad-parameter", "The cursor belongs to a different query.", {
      fix: "Use the same parameters as for the first page, and add the cursor.",
    });
  }
  const numbers = [Number(revision), Number(skipped), Number(count)];
  if (!numbers.every(Number.isSafeInteger) || numbers[0]! < 1) {
    throw new Problem("bad-parameter", "Invalid cursor.");
  }
  return {
    revision: numbers[0]!,
    skipped: numbers[1]!,
    count: numbers[2]!,
    lastKey: key === "" ? undefined : Buffer.from(key!, "base64url"),
  };
}
