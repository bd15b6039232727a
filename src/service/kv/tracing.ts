/** What the KV service needs to fill in the trace of a request. */
import type { Call } from "../../api/call";
import type { MemberWith } from "../../member/member";
import type { TxnResponse } from "../../proto/gen/etcd/rpc_pb";

type Host = MemberWith<"requests">;

/** Waits for a read index and measures the wait. The clock is read only once for each batch of reads. */
export class TracedReadIndex {
  #round: Promise<void> | undefined;
  #timed: Promise<number> | undefined;
  readonly #now = (): number => this.member.monotonicMs();

  constructor(private readonly member: Host) {}

  /**
   * Like `Member.linearizable`, but resolves with the time at which the wait ended. The caller must then record
   * this time in the trace by calling {@link passed}.
   */
  wait({ trace }: Call): Promise<number> {
    trace?.enter("consensus");
    trace?.waitsBehind(this.member.applyBacklogTime);
    const round = this.member.linearizable();
    if (round !== this.#round || this.#timed === undefined) {
      this.#round = round;
      this.#timed = round.then(this.#now);
    }
    return this.#timed;
  }

  passed({ trace }: Call, atMs: number): void {
    trace?.enter("queue", atMs);
  }
}

/** The number of keys that the ranges of a transaction returned. */
export function keysIn({ responses }: TxnResponse): number {
  let keys = 0;
  for (const { response } of responses) {
    if (response.case === "responseRange") keys += response.value.kvs.length;
    else if (response.case === "responseTxn") keys += keysIn(response.value);
  }
  return keys;
}
