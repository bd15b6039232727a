/** Reads this member's own history in slices. While it is open, compaction removes none of the versions. */
import type { Call } from "../../api/call";
import { pacer } from "../../api/pacer";
import { GrpcCode, refuse, StoreError } from "../../base/errors";
import type { Revision } from "../../base/ids";
import type { MemberWith } from "../../member/member";
import type { Pin } from "../../state/mvcc/pins";
import type { MvccStore } from "../../state/mvcc/store";
import type { Steps } from "../../state/slices";
import { type KeySource, pageBytesMax, pageKeysMax } from "./key-source";
import type { Instant } from "./periods";
import { RemovalScan } from "./removals";
import type { Target } from "./target";

export type HistoryHost = MemberWith<"health" | "state">;

const walkedKeysMax = 1_000;

export class RetainedHistory {
  readonly oldest: Revision;
  readonly newest: Revision;
  readonly #store: MvccStore;
  readonly #pin: Pin;
  readonly #pacer = pacer();
  isOpen = true;

  constructor(
    private readonly member: HistoryHost,
    private readonly call: Pick<Call, "canceled">,
  ) {
    const { state } = member;
    member.health.consistency.requireReadable();
    [this.oldest, this.newest] = [Math.max(1, state.compactedRevision), state.revision];
    this.#store = state.store;
    this.#pin = state.store.pins.hold(this.oldest);
  }

  [Symbol.dispose](): void {
    this.isOpen = false;
    this.#pin.release();
  }

  /** Await this in every loop. It lets other work run, and throws if the history can no longer be read. */
  readonly pace = async (): Promise<void> => {
    await this.#pacer();
    if (this.member.stopping) throw refuse("stopped");
    if (this.call.canceled) throw refuse("canceled");
    if (this.isOpen && this.member.state.store !== this.#store)
      throw new StoreError(GrpcCode.unavailable, "the member's database was replaced meanwhile; try again");
  };

  async run<Outcome>(steps: Steps<Outcome>): Promise<Outcome> {
    for (; ; await this.pace()) {
      const { done, value } = steps.next();
      if (done === true) return value;
    }
  }

  /** `start` is the oldest revision that the scan covers. */
  async scan(
    target: Target,
    isForList = false,
  ): Promise<{ readonly scan: RemovalScan; readonly start: Instant }> {
    const { state } = this.member;
    const scan = new RemovalScan(target, this.oldest, isForList);
    await this.run(scan.scan(state, this.newest));
    return { scan, start: { revision: scan.after, timeMs: state.standby.writtenAtMs(scan.after) } };
  }

  at(revision: Revision): KeySource {
    const { index, rows } = this.#store;
    const { pace } = this;
    return {
      async *keys({ low, high }) {
        for (let from: string | undefined = low; from !== undefined;) {
          await pace();
          const keys: string[] = [];
          const start = from;
          let walked = 0;
          from = undefined;
          index.walk(start, high, (key, entry) => {
            if (walked++ === walkedKeysMax) from = key;
            else if (entry.sequenceAt(revision) > 0) keys.push(key);
            return from === undefined;
          });
          yield keys;
        }
      },
      async *records(keys) {
        for (let at = 0; at < keys.length;) {
          await pace();
          const records: Uint8Array[] = [];
          const end = Math.min(keys.length, at + pageKeysMax);
          for (let bytes = 0; at < end && bytes < pageBytesMax; at++) {
            const sequence = index.find(keys[at]!)?.sequenceAt(revision) ?? 0;
            if (sequence > 0) bytes += records[records.push(rows.readOnce(sequence)) - 1]!.length;
          }
          yield records;
        }
      },
    };
  }
}
