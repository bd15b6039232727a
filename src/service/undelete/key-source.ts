/** The keys of one revision, whether they are in the retained history or in an opened backup. */
import { toBinaryString } from "../../base/bytes";
import { parseRecord, recordValue } from "../../state/mvcc/record";
import type { Bounds } from "../../state/mvcc/scans";
import type { OpenedSnapshot } from "../../storage/jobs/opened-snapshot";

export interface Version {
  /** A binary string. */
  readonly key: string;
  readonly value: Uint8Array;
  readonly lease: bigint;
}

export interface KeySource {
  /** Yields the keys in order, in small pages. */
  keys(bounds: Bounds): AsyncIterable<readonly string[]>;
  /** Yields the encoded `KeyValue` messages of those keys that exist, in the given order and in small pages. */
  records(keys: readonly string[]): AsyncIterable<readonly Uint8Array[]>;
}

export const pageKeysMax = 256;
export const pageBytesMax = 512 * 1024;
const listedKeysMax = 1_000;

export async function* versionsOf(source: KeySource, keys: readonly string[]): AsyncGenerator<Version> {
  for await (const records of source.records(keys))
    for (const record of records) {
      const { keyStart, keyEnd, lease } = parseRecord(record);
      yield { key: toBinaryString(record.subarray(keyStart, keyEnd)), value: recordValue(record), lease };
    }
}

export function snapshotSource(snapshot: OpenedSnapshot): KeySource {
  return {
    async *keys({ low, high }) {
      for (let from = low; ;) {
        const keys = await snapshot.keysIn({ low: from, high }, listedKeysMax);
        yield keys;
        if (keys.length < listedKeysMax) return;
        from = `${keys.at(-1)!}\0`;
      }
    },
    records: (keys) => snapshot.records(keys, pageKeysMax, pageBytesMax),
  };
}
