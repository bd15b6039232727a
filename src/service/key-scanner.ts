/**
 * Runs scans of keys for the console. A request works on one for a limited time and gets what is found so
 * far. The same question at the same revision goes on from there.
 */
import type { Call } from "../api/call";
import { Gate } from "../api/gate";
import { refuse } from "../errors";
import type { Revision } from "../ids";
import type { Member } from "../member/member";
import { type ListedKey, listedKey, prefixEndOf } from "../state/mvcc/listing";
import {
  type Bounds,
  Comparison,
  type EventOptions,
  Events,
  type KeyFilter,
  Neighbours,
  type Position,
  type Scan,
  Search,
  type SearchOptions,
} from "../state/mvcc/scans";
import { filterOf, type SearchText } from "./key-search";

export type { Bounds, ChangeKind, Position, SortField } from "../state/mvcc/scans";

const sliceMs = 3;
/** Scans that are remembered. One that was forgotten begins again. */
const keptMax = 64;
/** Scans that keep more rows serve a single action and are not remembered. */
const keptRowsMax = 100;

export const prefixBounds = (prefix: string): Bounds => ({ low: prefix, high: prefixEndOf(prefix) });
export const keyBounds = (key: string): Bounds => ({ low: key, high: `${key}\0` });

export interface Progress {
  readonly done: boolean;
  /** From 0 to 1. */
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
  readonly #member: Member;
  /** Passed once for each slice, so that a long scan does not make short ones wait for its end. */
  readonly #gate = new Gate(2, 100);
  readonly #kept = new Map<string, Scan>();

  constructor(member: Member) {
    this.#member = member;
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

  /** The numbers of a key that a search has found at this revision. */
  row(key: string, at: Revision, call: Call): ListedKey {
    this.#check(keyBounds(key), call);
    const { store } = this.#member.state;
    if (at < store.compactedRevision) throw refuse("compacted");
    return listedKey(store, key, store.index.find(key)!, at);
  }

  async compare(
    question: Question & SearchOptions & { readonly before: Revision },
    effortMs: number,
    call: Call,
  ) {
    this.#check(question.bounds, call);
    const scan = this.#resumed(
      question,
      call,
      new Comparison(question.bounds, question.before, question.at, question),
    );
    return { ...(await this.#run(scan, effortMs, call)), counts: { ...scan.counts }, ...scan.first.page() };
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
    // Open watches ask anew each second, and would push the searches out.
    const scan = effortMs === Infinity ? fresh : this.#resumed(question, call, fresh);
    return { ...(await this.#run(scan, effortMs, call)), ...scan.first.page() };
  }

  /** The nearest retained revision at which a range differs from `at`. If there is none, `at` itself. */
  async neighbour({ bounds, at }: Question, side: "before" | "after", call: Call): Promise<Revision> {
    const scan = new Neighbours(bounds, at);
    const mayRead = this.#refusal(bounds, call) === undefined;
    if (mayRead) await this.#run(scan, Infinity, call);
    const [before, after] = mayRead ? [scan.last - 1, scan.next] : [at - 1, at + 1];
    const found = side === "before" ? before : after;
    const { compactedRevision, revision } = this.#member.state;
    return found >= Math.max(1, compactedRevision) && found <= revision ? found : at;
  }

  /** The last change of a range, and its number of keys, which also tells of a deletion that was compacted. */
  stamp(bounds: Bounds, call: Call): { readonly revision: Revision; readonly keys: number } {
    const { index, revision } = this.#member.state.store;
    // Who may read only a part learns no more than every answer tells him.
    if (this.#refusal(bounds, call) !== undefined) return { revision, keys: 0 };
    return {
      revision: index.newestIn(bounds.low, bounds.high),
      keys: index.countLive(bounds.low, bounds.high),
    };
  }

  #refusal({ low, high }: Bounds, { caller }: Call) {
    return caller.kind === "member"
      ? undefined
      : this.#member.state.auth.refusalOf(caller, { low: low || "\0", high }, "read");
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
      // A login that ends during the scan must not look like keys that are not there.
      if (own !== undefined && own !== "permissionDenied") throw refuse(own);
      return own === undefined && filter?.(key, value) !== false;
    };
  }

  /** The scan that was begun for this question, or else `fresh`. */
  #resumed<Kind extends Scan>(question: Question & SearchOptions, { caller }: Call, fresh: Kind): Kind {
    const { auth, revision } = this.#member.state;
    if (question.at > revision) throw refuse("futureRev");
    if (question.rowsMax > keptRowsMax) return fresh;
    const name = JSON.stringify([question, caller.kind, caller.user, String(auth.revision)]);
    const scan = (this.#kept.get(name) as Kind | undefined) ?? fresh;
    this.#kept.delete(name);
    this.#kept.set(name, scan);
    if (this.#kept.size > keptMax) this.#kept.delete(this.#kept.keys().next().value!);
    return scan;
  }

  async #run(scan: Scan, effortMs: number, call: Call): Promise<Progress> {
    const member = this.#member;
    const untilMs = member.monotonicMs() + effortMs;
    do {
      await this.#gate.pass(async () => {
        if (member.stopping) throw refuse("stopped");
        if (call.canceled) throw refuse("canceled");
        if (scan.oldest < member.state.compactedRevision) throw refuse("compacted");
        member.consistency.refuseWhenDamaged();
        const sliceEndMs = member.monotonicMs() + sliceMs;
        while (!scan.done) {
          scan.step(member.state.store);
          if (member.monotonicMs() >= sliceEndMs) return member.yield();
        }
      });
    } while (!scan.done && member.monotonicMs() < untilMs);
    return { done: scan.done, share: scan.share };
  }
}
