/**
 * `etcdutl snapshot restore --bump-revision` writes a record without a key, and etcd includes that record in HashKV.
 * When Keelson imports such data, it remembers the revisions of these records so that it computes the same hash.
 */
import type { Revision } from "../../base/ids";
import { numberCodec } from "../database/codecs";
import { declareValue } from "../database/kinds";

/** The bumped revisions, in ascending order. The row exists only if there is at least one. */
export const bumpsKind = declareValue<readonly Revision[]>({
  name: "bumps",
  codec: {
    encode: (revisions) => revisions.join(" "),
    decode: (text) => text.split(" ").map((revision) => numberCodec.decode(revision)),
  },
  scope: "replicated",
  restore: "drop",
  rebase: "keep",
  export: "translate",
});
