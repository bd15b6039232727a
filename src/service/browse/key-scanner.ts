/**
 * Runs resumable key scans. Each request scans for a limited time and returns partial
 * results. Repeating the query at the same revision resumes the scan.
 */
import type { Call } from "../../api/call";
import type { FairGate } from "../../member/scheduling/fair-gate";
import { refuse } from "../../base/errors";
import type { Revision } from "../../base/ids";
import type { MemberWith } from "../../member/member";
import { type ListedKey, listedKey, prefixEndOf } from "../../state/mvcc/listing";
import {
  type Bounds,
  Comparison,
  type ComparisonOptions,
  type EventOptions,
  Events,
  type KeyFilter,
  Neighbours,
  type Position,
  type Scan,
  Search,
  type SearchOptions,
} from "../../state/mvcc/scans";
import { recordValue } from "../../state/mvcc/record";
import { remember } from "../auth/remember";
import { filterOf, type SearchText } from "./key-search";

export type { Bounds, ChangeKind, Position, SortField } from "../../state/mvcc/scans";

const sliceMs = 3;
/** The maximum number of cached scans. An evicted scan starts over. */
const keptMax = 64;
/** A scan is not cached if its query asks for more results than this. */
const keptRowsMax = 100;

export const prefixBounds = (prefix: string): Bounds => ({ low: prefix, high: prefixEndOf(prefix) });
export const keyBounds = (key: string): Bounds => ({ low: key, high: `${key}\0` });

export interface Progress {
  readonly done: boolean;
  /** The fraction of the scan that is done, from 0 to 1. */
  readonly share: number;
}

export interface Found extends Progress {
  readonly hits: number;
  readonly items: readonly Position[];
  readonly next: Position | undefined;
}

interface Question {
  readonly bounds: Bounds;
  readonly search?: SearchText | undefined;
  readonly at: Revision;
}

export class KeyScanner {
  /** Limits concurrent scans. A scan queues again after each time slice, so a long scan does not block short ones. */
  readonly #gate: FairGate;
  readonly #kept = new Map<string, Scan>();

  constructor(private readonly member: MemberWith<"health" | "quotas" | "state">) {
    this.#gate = member.scheduler.gate(2, 100);
  }

  /** Searches and sorts those keys of a range that the caller may read. */
  async search(question: Question & SearchOptions, effortMs: number, call: Call): Promise<Found> {
    const scan = this.#resumed(
      question,
      call,
      new Search(question.bounds, question.at, this.#filter(question, call), question),
    );
    return { ...(await this.#run(scan, effortMs, call)), hits: scan.hits, ...scan.first.page() };
  }

  /** The metadata of a key that a search found at revision `at`. */
  row(key: string, at: Revision, call: Call): ListedKey {
    this.#check(keyBounds(key), call);
    const { store } = this.member.state;
    if (at < store.compactedRevision) throw refuse("compacted");
    return listedKey(store, key, store.index.find(key)!, at);
  }

  /** The value of a listed key, for a preview. Bypasses the row cache. Undefined if `at` has been compacted since. */
  value(key: string, at: Revision, call: Call): Uint8Array | undefined {
    this.#check(keyBounds(key), call);
    this.member.health.consistency.requireReadable();
    const { store } = this.member.state;
    const sequence = at < store.compactedRevision ? 0 : (store.index.find(key)?.sequenceAt(at) ?? 0);
    return sequence > 0 ? recordValue(store.rows.readOnce(sequence)) : undefined;
  }

  async compare(
    question: Question & ComparisonOptions & { readonly before: Revision },
    effortMs: number,
    call: Call,
  ) {
    this.#check(question.bounds, call);
    const scan = this.#resumed(
      question,
      call,
      new Comparison(question.bounds, question.before, question.at, question),
    );
    const progress = await this.#run(scan, effortMs, call);
    const { items, next = scan.rest } = scan.first.page();
    return { ...progress, counts: { ...scan.counts }, items, next };
  }

  /** The newest events of keys that the caller may read. */
  async events(
    question: Question & EventOptions & { readonly after: Revision },
    effortMs: number,
    call: Call,
  ) {
    const fresh = new Events(
      question.bounds,
      question.after,
      question.at,
      this.#filter(question, call),
      question,
    );
    // Scans without a time limit are not cached. The console's watch page starts one every second, and they would push
    // searches out of the cache.
    const scan = effortMs === Infinity ? fresh : this.#resumed(question, call, fresh);
    return { ...(await this.#run(scan, effortMs, call)), ...scan.first.page() };
  }

  /**
   * Finds the nearest revision before or after `at` where the range's content differs from its content at `at`. Returns
   * `at` if there is no such revision, or if it is compacted.
   */
  async neighbour({ bounds, at }: Question, side: "before" | "after", call: Call): Promise<Revision> {
    const scan = new Neighbours(bounds, at);
    const mayRead = this.#refusal(bounds, call) === undefined;
    if (mayRead) await this.#run(scan, Infinity, call);
    const [before, after] = mayRead ? [scan.last - 1, scan.next] : [at - 1, at + 1];
    const found = side === "before" ? before : after;
    const { compactedRevision, revision } = this.member.state;
    return found >= Math.max(1, compactedRevision) && found <= revision ? found : at;
  }

  /**
   * Returns the range's newest revision and its key count, so that a caller can detect changes. The revision alone
   * would miss a deletion whose tombstone has been compacted.
   */
  stamp(bounds: Bounds, call: Call): { readonly revision: Revision; readonly keys: number } {
    const { index, revision } = this.member.state.store;
    // If the caller may not read the whole range, return only the store's revision. This leaks nothing, because every
    // response header contains that revision.
    if (this.#refusal(bounds, call) !== undefined) return { revision, keys: 0 };
    return {
      revision: index.newestIn(bounds.low, bounds.high),
      keys: index.countLive(bounds.low, bounds.high),
    };
  }

  #refusal({ low, high }: Bounds, { caller }: Call) {
    return caller.kind === "member"
      ? undefined
      : this.member.state.auth.refusalOf(caller, { low: low || "\0", high }, "read");
  }

  #check(bounds: Bounds, call: Call): void {
    const refusal = this.#refusal(bounds, call);
    if (refusal !== undefined) throw refuse(refusal);
  }

  #filter({ bounds, search }: Question, call: Call): KeyFilter | undefined {
    const filter = filterOf(search);
    const refusal = this.#refusal(bounds, call);
    if (refusal === undefined) return filter;
    if (refusal !== "permissionDenied") throw refuse(refusal);
    return (key, value) => {
      const own = this.#refusal(keyBounds(key), call);
      // Fail if the login becomes invalid during the scan, instead of silently omitting keys.
      if (own !== undefined && own !== "permissionDenied") throw refuse(own);
      return own === undefined && filter?.(key, value) !== false;
    };
  }

  /** Returns the cached scan for this query, or else `fresh`. */
  #resumed<Kind extends Scan>(question: Question & SearchOptions, { caller }: Call, fresh: Kind): Kind {
    const { auth, revision, resetIndex } = this.member.state;
    if (question.at > revision) throw refuse("futureRev");
    if (question.rowsMax > keptRowsMax) return fresh;
    const name = JSON.stringify([question, resetIndex, caller.kind, caller.user, String(auth.revision)]);
    const scan = (this.#kept.get(name) as Kind | undefined) ?? fresh;
    remember(this.#kept, keptMax, name, scan);
    return scan;
  }

  async #run(scan: Scan, effortMs: number, call: Call): Promise<Progress> {
    const member = this.member;
    const untilMs = member.monotonicMs() + effortMs;
    // Limit the steps as well as the time, so that a large scan returns partial results even on a fast machine. A step
    // takes about a millisecond.
    let stepsLeft = Math.max(1, effortMs);
    const continues = (): boolean => !scan.done && stepsLeft > 0;
    do {
      await this.#gate.pass(async () => {
        if (member.stopping) throw refuse("stopped");
        if (call.canceled) throw refuse("canceled");
        if (scan.oldest < member.state.compactedRevision) throw refuse("compacted");
        member.health.consistency.requireReadable();
        const sliceEndMs = member.monotonicMs() + sliceMs;
        while (continues()) {
          stepsLeft--;
          scan.step(member.state.store);
          if (member.monotonicMs() >= sliceEndMs) return member.scheduler.nextSlice(call, sliceMs);
        }
      }, call);
    } while (continues() && member.monotonicMs() < untilMs);
    return { done: scan.done, share: scan.share };
  }
}
