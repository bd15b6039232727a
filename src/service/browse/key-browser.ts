/** Lists keys page by page for the console. Each page does a bounded amount of work, and needs no leader. */
import type { Call } from "../../api/call";
import { fromBinaryString } from "../../base/bytes";
import { refuse } from "../../base/errors";
import type { Revision } from "../../base/ids";
import type { MemberWith } from "../../member/member";
import type { ListedRow, ListingQuery } from "../../state/mvcc/listing";
import type { FairGate } from "../../member/scheduling/fair-gate";
import { checkReadPrefix, checkReadTxn } from "../auth/permissions";
import type { TxnRequest, TxnResponse } from "../../proto/gen/etcd/rpc_pb";
import { checkTxn } from "../../state/txn/validate";
import { memberStore } from "../write-back/member-store";
import type { Store } from "../write-back/store";
import { KeyScanner } from "./key-scanner";
import { LeaseBrowser } from "./lease-browser";
import { LockBrowser } from "./lock-browser";

type Host = MemberWith<"cluster" | "health" | "leases" | "quotas" | "requests" | "state">;

export type { ListedKey, ListedPrefix, ListedRow } from "../../state/mvcc/listing";

/** Keys scanned in one slice, which takes a millisecond or two. Between two slices other work runs. */
const sliceVisitsMax = 8_000;
/** A page ends early after this many scanned keys or after `pageMs`. The next page continues from there. */
const pageVisitsMax = 100_000;
const pageMs = 20;
/** A page scans at least this many keys, even if that takes longer than `pageMs`. */
const pageVisitsMin = 15_000;
/** How many pages are read at the same time, and how many more requests may wait. */
const pagesMax = 4;
const waitingPagesMax = 100;
/** How long to wait for a read index. After that the console shows this member's data, which may be stale. */
const confirmMs = 1_500;
/** The most operations in a transaction that the console builds, such as for a rename or an undo. */
const stepOperationsMax = 2_000;

export interface KeyPage {
  /** The store's newest revision when the page was read. */
  readonly revision: Revision;
  /** The revision whose keys the page lists. */
  readonly at: Revision;
  readonly rows: readonly ListedRow[];
  /** The key at which the next page begins, as a binary string. Undefined on the last page. */
  readonly next: string | undefined;
  /** The number of scanned keys. */
  readonly visited: number;
  /** False if the page ended early because it had scanned too many keys or taken too long. */
  readonly full: boolean;
}

export class KeyBrowser {
  readonly scans: KeyScanner;
  readonly leases: LeaseBrowser;
  readonly locks: LockBrowser;
  readonly #gate: FairGate;

  constructor(private readonly member: Host) {
    this.#gate = member.scheduler.gate(pagesMax, waitingPagesMax);
    this.scans = new KeyScanner(member);
    this.leases = new LeaseBrowser(member);
    this.locks = new LockBrowser(member, this.scans, this.leases);
  }

  /** Whether a transaction of this size is within `stepOperationsMax` and --max-request-bytes. */
  fitsOneStep(operations: number, bytes: number): boolean {
    return operations <= stepOperationsMax && bytes <= this.requestBytesMax;
  }

  get requestBytesMax(): number {
    return this.member.options.requestBytesMax;
  }

  /**
   * Runs a transaction that this member has built, regardless of --max-txn-ops and --max-request-bytes. The caller must
   * check values that come from a client with {@link fitsOneStep}.
   */
  async writeInOneStep(
    request: TxnRequest,
    call: Call,
  ): Promise<{ readonly response: TxnResponse; readonly revision: Revision }> {
    checkTxn(request, stepOperationsMax);
    const { caller, remote, confirm, trace, idempotency } = call;
    const author = { caller, remote, confirm, trace, idempotency, isBounded: true };
    Object.defineProperty(author, "canceled", { get: () => call.canceled });
    return this.member.write({ case: "txn", value: request }, "txn", author);
  }

  /** Returns a store for `WriteBack` that enforces the caller's permissions. */
  storeOf(call: Call): Store {
    return memberStore(this.member, call);
  }

  /** Counts a scan of a prefix against the rate quotas. */
  admitScan(prefix: Uint8Array, call: Call): void {
    this.member.quotas.admitRead(call, prefix);
  }

  /** Throws if a transaction is malformed, or the caller may not run it. */
  authorizeTxn(request: TxnRequest, operationsMax: number, call: Call): void {
    checkTxn(request, operationsMax);
    checkReadTxn(this.member, call, request);
  }

  /**
   * Waits up to `confirmMs` for this member to catch up with the leader's read index. If this returns false, the pages
   * read next may be stale.
   */
  async confirm(): Promise<boolean> {
    const member = this.member;
    if (member.view.leader === 0n) return false;
    const confirmed = member.linearizable().then(
      () => true,
      () => false,
    );
    return Promise.race([confirmed, member.pause(confirmMs).then(() => false)]);
  }

  /**
   * Reads one page from this member's data at `revision`, where 0 means the newest. Throws the refusals
   * `compacted`, `futureRev` and `corrupt`.
   */
  page(query: ListingQuery, revision: Revision, call: Call): Promise<KeyPage> {
    return this.#gate.pass(() => this.#page(query, revision, call), call);
  }

  async #page(query: ListingQuery, revision: Revision, call: Call): Promise<KeyPage> {
    checkReadPrefix(this.member, call, query.prefix);
    this.member.quotas.admitRead(call, fromBinaryString(query.prefix));
    this.member.health.consistency.requireReadable();
    const run = this.member.state.keys.listing(query, revision);
    try {
      const rows: ListedRow[] = [];
      const untilMs = this.member.monotonicMs() + pageMs;
      for (let visited = 0; ;) {
        const sinceMs = this.member.monotonicMs();
        const slice = run.next(sliceVisitsMax);
        rows.push(...slice.rows);
        visited += slice.visited;
        const late = visited >= pageVisitsMin && this.member.monotonicMs() >= untilMs;
        const enough = late || visited >= pageVisitsMax;
        if (slice.done || enough) {
          return { revision: run.revision, at: run.at, rows, next: slice.next, visited, full: slice.done };
        }
        await this.member.scheduler.nextSlice(call, this.member.monotonicMs() - sinceMs);
        if (this.member.stopping) throw refuse("stopped");
        if (call.canceled) throw refuse("canceled");
      }
    } finally {
      run.close();
    }
  }
}
