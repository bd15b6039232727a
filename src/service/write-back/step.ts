/** What a plan does with one key. */
import type { Described } from "../../values/kubernetes/write-rules";
import type { Write } from "../kv/batches";
import type { Outcome } from "./tally";

export type Skip = Extract<Outcome, "kept" | "modified" | "expired" | "lock">;

export interface Step extends Write {
  /** Set if the key is not written. */
  readonly skip?: Skip;
  /** Set if the key is written without its lease, which has expired. */
  readonly dropsLease?: boolean;
  /** The decoded value, if the plan has it. A forecast then does not need `value`. */
  readonly described?: Described;
}
