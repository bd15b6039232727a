import { refuse, type StoreError } from "../base/errors";
import type { MemberView } from "./member-view";

interface Stream {
  cancelWith(status: StoreError): void;
}

/** A stream is canceled when this many consecutive calls of `check` find no leader. */
const leaderlessChecksMax = 3;

/** Cancels streams that require a leader (`hasleader` metadata) if none is known for a while, as etcd does (E4). */
export class LeaderWatch {
  /** For each stream, how many consecutive calls of `check` have found no leader. */
  readonly #streams = new Map<Stream, number>();

  constructor(readonly member: Pick<MemberView, "leaderKnown">) {}

  add(stream: Stream): void {
    this.#streams.set(stream, 0);
  }

  delete(stream: Stream): void {
    this.#streams.delete(stream);
  }

  /** Call this once per election timeout. */
  check(): void {
    const known = this.member.leaderKnown();
    for (const [stream, before] of this.#streams) {
      const checks = known ? 0 : before + 1;
      this.#streams.set(stream, checks);
      if (checks >= leaderlessChecksMax) stream.cancelWith(refuse("noLeader"));
    }
  }
}
