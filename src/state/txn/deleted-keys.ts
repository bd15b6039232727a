/** The effect of a transaction's earlier operations, for the checks that run before anything is written. */
import type { DeleteRangeRequest } from "../../proto/gen/etcd/rpc_pb";
import { keyRange } from "../mvcc/key-range";
import { KeyRanges } from "../mvcc/key-ranges";

/** The keys that the operations so far would delete. */
export class DeletedKeys {
  readonly #ranges = new KeyRanges();
  /** The lowest start key of any open-ended delete (`range_end` "\0") so far. */
  #from: string | undefined = undefined;

  add({ key, rangeEnd }: DeleteRangeRequest): void {
    const { low, high } = keyRange(key, rangeEnd);
    if (high !== undefined) this.#ranges.add(low, high);
    else if (this.#from === undefined || low < this.#from) this.#from = low;
  }

  has(key: string): boolean {
    return (this.#from !== undefined && key >= this.#from) || this.#ranges.holds(key);
  }
}
