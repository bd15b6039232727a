/** Lists locks and elections with their holders and waiters. */
import type { Call } from "../../api/call";
import { emptyBytes, fromBinaryString } from "../../base/bytes";
import type { MemberWith } from "../../member/member";
import { type Contender, contenderOf, valuesPerLockMax } from "../locks/contender";
import { isPlaceKey } from "../locks/queue";
import { type KeyScanner, prefixBounds } from "./key-scanner";
import type { LeaseBrowser } from "./lease-browser";

export interface LockQueue {
  /** A binary string. */
  readonly name: string;
  /** Locks and elections use the same key layout. A lock whose participants have values is an election. */
  readonly isElection: boolean;
  /** The number of waiters, plus the holder. */
  readonly length: number;
  /** The holder and the first waiters, in queue order. */
  readonly contenders: readonly Contender[];
}

export class LockBrowser {
  constructor(
    private readonly member: MemberWith<"state">,
    private readonly scans: KeyScanner,
    private readonly leases: LeaseBrowser,
  ) {}

  /** The queues that the caller may read, sorted by name. `next` is the `from` of the next page. */
  async page(
    from: string,
    queuesMax: number,
    call: Call,
  ): Promise<{ readonly queues: LockQueue[]; readonly next: string | undefined }> {
    const names = await this.leases.queueNames(from, queuesMax + 1, call);
    const queues: LockQueue[] = [];
    for (const name of names.slice(0, queuesMax)) {
      const queue = await this.#queue(name, call);
      if (queue.length > 0) queues.push(queue);
      await this.member.yield();
    }
    return { queues, next: names[queuesMax] };
  }

  async #queue(name: string, call: Call): Promise<LockQueue> {
    const { scans, member } = this;
    const bounds = prefixBounds(`${name}/`);
    // Query at the revision of the queue's last change, so that an unchanged queue reuses the cached scan.
    const at = Math.min(
      member.state.revision,
      Math.max(member.state.compactedRevision, scans.stamp(bounds, call).revision),
    );
    const { items, hits } = await scans.search(
      { bounds, at, sort: { by: "create", descending: false }, rowsMax: valuesPerLockMax },
      Infinity,
      call,
    );
    const contenders = items.map(({ key }): Contender => {
      const { lease, create, valueBytes } = scans.row(key, at, call);
      const value = (valueBytes === 0 ? undefined : scans.value(key, at, call)) ?? emptyBytes;
      return contenderOf({ key: fromBinaryString(key), lease, createRevision: BigInt(create), value });
    });
    return {
      name,
      isElection: contenders.some((kv) => kv.value.length > 0 && isPlaceKey(fromBinaryString(name), kv)),
      length: hits,
      contenders,
    };
  }
}
