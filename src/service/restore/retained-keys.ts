/** Reads the keys of an earlier revision from this member's own history, as the source of a preview. */
import { create } from "@bufbuild/protobuf";
import { fromBinaryString, prefixRangeEnd } from "../../base/bytes";
import type { Revision } from "../../base/ids";
import type { MemberWith } from "../../member/member";
import { RangeRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import { prefixEndOf } from "../../state/mvcc/listing";
import type { Moment } from "../../state/safeguards/moments";

export interface RetainedKeys {
  readonly revision: Revision;
  /** A binary string. */
  readonly prefix: string;
  /** The moment that retains `revision`. Set only if that revision is compacted. */
  readonly moment?: Moment | undefined;
}

const sliceKeys = 512;
const sliceBytes = 512 * 1024;

/** Yields encoded `KeyValue` messages in small batches. A compaction does not affect a read that has started. */
export function* retainedRecords(
  { state, health }: MemberWith<"health" | "state">,
  { revision, prefix, moment }: RetainedKeys,
): Generator<readonly Uint8Array[]> {
  health.consistency.requireReadable();
  if (moment !== undefined) {
    for (let from: string | undefined = prefix; from !== undefined;) {
      const { records, next } = state.moments.read(moment, from, prefixEndOf(prefix));
      yield records;
      from = next;
    }
    return;
  }
  const range = state.keys.rangeSliced(
    create(RangeRequestSchema, {
      key: fromBinaryString(prefix || "\0"),
      rangeEnd: prefixRangeEnd(fromBinaryString(prefix)),
      revision: BigInt(revision),
    }),
  );
  try {
    for (;;) {
      const { records, done } = range.next(sliceKeys, sliceBytes);
      yield records;
      if (done) return;
    }
  } finally {
    range.close();
  }
}
