/** Lists leases, locks and elections. Callers see only those whose keys they may read. */
import { Type } from "@sinclair/typebox";
import type { Call } from "../../api/call";
import { Gate } from "../../api/gate";
import { emptyBytes } from "../../base/bytes";
import { refuse } from "../../base/errors";
import { hex16, hexId, type LeaseId } from "../../base/ids";
import { waitIn } from "../../base/trace";
import type { MemberWith } from "../../member/member";
import { HexId } from "../../member/requests/peer-json";
import { json, peerMethod } from "../../member/requests/peer-method";
import { type Candidate, SortedRuns } from "../../state/mvcc/sorted-runs";
import { checkLease } from "../auth/permissions";
import { remember } from "../auth/remember";
import { filterOf } from "./key-search";

const timesMax = 1_000;
const TimesQuestion = Type.Array(HexId, { maxItems: timesMax });
const TimesAnswer = Type.Array(Type.Union([Type.Number(), Type.Null()]));
export const timesMethod = peerMethod("lease-times", json(TimesQuestion), json(TimesAnswer), 800);
/** Number of leases and keys to visit before yielding to the event loop. */
const sliceVisits = 10_000;
/** Number of names to sort, or to check permissions for, before yielding to the event loop. */
const sliceNames = 2_000;
/**
 * Determines how long the names of locks and elections are cached. Finding them needs a scan of all leases and their
 * keys. The result is cached for 1 ms per this many leases and keys scanned.
 */
const visitsPerMs = 20;

/**
 * Like `visitsPerMs`, for the cached list of matching leases. That cache expires sooner, so new leases appear quickly.
 */
const selectionVisitsPerMs = 100;
/** Sorting one lease costs about as much as this many visits. */
const sortVisits = 4;
const selectionsMax = 8;
const noValue = (): Uint8Array => emptyBytes;

export const leaseSorts = ["expiry", "granted", "ttl", "keys"] as const;

export interface LeaseQuestion {
  /** A binary string with words that must all occur in the lease's id or in one of its keys. Empty for all leases. */
  readonly search: string;
  readonly sort: (typeof leaseSorts)[number];
  readonly descending: boolean;
}

export interface ListedLease {
  readonly id: LeaseId;
  readonly grantedTtlSeconds: number;
  readonly keyCount: number;
  /** A limited number of the lease's keys, as binary strings. */
  readonly keys: readonly string[];
}

export class LeaseBrowser {
  readonly #gate = new Gate(2, 100);
  readonly #selections = new Map<string, { readonly ids: LeaseId[]; readonly untilMs: number }>();
  #queues = { names: [] as string[], revision: 0, untilMs: 0 };

  constructor(private readonly member: MemberWith<"cluster" | "leases" | "quotas" | "state">) {
    member.calls.answer(timesMethod, (ids) =>
      ids.map((id) => member.leases.remainingMs(BigInt.asIntN(64, BigInt(`0x${id}`))) ?? null),
    );
  }

  /** Returns a lease with at most `keysMax` of its keys. Undefined if the lease does not exist. */
  get(id: LeaseId, keysMax: number, call: Call): ListedLease | undefined {
    checkLease(this.member, call, id, "read");
    const lease = this.member.state.store.leases.get(id);
    if (lease === undefined) return undefined;
    const { grantedTtlSeconds, keys } = lease;
    return { id, grantedTtlSeconds, keyCount: keys.size, keys: keys.values().take(keysMax).toArray().sort() };
  }

  /** Whether the lease exists, and the caller may access all its keys. */
  may(id: LeaseId, access: "read" | "write", { caller }: Call): boolean {
    const { state } = this.member;
    return state.leases.info(id) !== undefined && state.refusalOfLease(caller, id, access) === undefined;
  }

  /** The ids of the leases that match and that the caller may read, in the requested order. */
  async select(question: LeaseQuestion, call: Call): Promise<LeaseId[]> {
    this.member.quotas.admitRead(call);
    return this.#gate.pass(async () => (await this.#select(question, call)).ids, call);
  }

  /**
   * Returns a page of leases, starting at index `from`, and the number of all matches. Pages are requested every
   * second, so an expensive selection is reused for a time that grows with its cost.
   */
  async page(
    question: LeaseQuestion,
    from: number,
    rowsMax: number,
    call: Call,
  ): Promise<{ readonly rows: ListedLease[]; readonly count: number }> {
    const member = this.member;
    member.quotas.admitRead(call);
    const name = JSON.stringify([
      question,
      call.caller.kind,
      call.caller.user,
      String(member.state.auth.revision),
    ]);
    for (const [other, { untilMs }] of this.#selections)
      if (untilMs <= member.monotonicMs()) this.#selections.delete(other);
    let ids = this.#selections.get(name)?.ids;
    if (ids === undefined) {
      const found = await this.#gate.pass(() => this.#select(question, call), call);
      ({ ids } = found);
      const untilMs = member.monotonicMs() + found.visits / selectionVisitsPerMs;
      if (found.visits >= sliceVisits) remember(this.#selections, selectionsMax, name, { ids, untilMs });
    }
    const shown = ids.slice(from, from + rowsMax).filter((id) => this.may(id, "read", call));
    return { rows: shown.map((id) => this.get(id, 1, call)!), count: ids.length };
  }

  async #select(
    { search, sort, descending }: LeaseQuestion,
    call: Call,
  ): Promise<{ ids: LeaseId[]; visits: number }> {
    const { leases } = this.member.state.store;
    const matches = filterOf({ text: search, inValues: false, matchCase: false })!;
    const ids: LeaseId[] = [];
    const ranks: number[] = [];
    let [visits, yieldAt] = [0, sliceVisits];
    for (const { id, grantedTtlSeconds } of leases.each()) {
      const { keys } = leases.get(id)!;
      // The permission check visits the keys of the lease.
      visits += 1 + keys.size;
      let isWanted = this.may(id, "read", call);
      if (isWanted && search !== "" && !matches(hex16(id), noValue)) {
        isWanted = false;
        for (const key of keys) {
          if ((isWanted = matches(key, noValue))) break;
          if ((visits += 2 + (key.length >> 6)) < yieldAt) continue;
          yieldAt = visits + sliceVisits;
          await this.#yield();
        }
      }
      if (isWanted) {
        ranks.push(sort === "granted" ? ids.length : sort === "keys" ? keys.size : grantedTtlSeconds * 1_000);
        ids.push(id);
      }
      if (visits < yieldAt) continue;
      yieldAt = visits + sliceVisits;
      await this.#yield();
    }
    if (sort === "granted") return { ids: descending ? ids.toReversed() : ids, visits };
    // Without a response from the leader, the granted TTL stands in for the remaining time.
    const timed = sort === "expiry" ? ids.length : 0;
    for (let from = 0; from < timed; from += timesMax) {
      if (from > 0) await this.#yield();
      const batch = ids.slice(from, from + timesMax);
      const times = await waitIn("consensus", call, this.remainingMs(batch));
      if (times.size === 0) break;
      for (const [at, id] of batch.entries()) ranks[from + at] = times.get(id) ?? ranks[from + at]!;
    }
    const order = await this.#order(ranks, descending);
    return { ids: order.map((at) => ids[at]!), visits: visits + sortVisits * ids.length };
  }

  /** Asks the leader for the remaining time of each lease. The map is empty if the leader does not answer. */
  async remainingMs(ids: readonly LeaseId[]): Promise<ReadonlyMap<LeaseId, number | undefined>> {
    if (ids.length === 0) return new Map();
    try {
      const times = await this.member.calls.callLeader(timesMethod, ids.map(hexId));
      return new Map(ids.map((id, at) => [id, times[at] ?? undefined]));
    } catch {
      // There is no leader, or it is unreachable.
      return new Map();
    }
  }

  /**
   * The first `namesMax` names of locks and elections, starting at `from`. They are recognised by keys of the form
   * `<name>/<id of the key's lease>`.
   */
  async queueNames(from: string, namesMax: number, call: Call): Promise<string[]> {
    const { caller } = call;
    const { state, quotas } = this.member;
    quotas.admitRead(call);
    if (this.#queues.revision !== state.revision && this.member.monotonicMs() >= this.#queues.untilMs)
      await this.#findQueues();
    const page: string[] = [];
    let visits = 0;
    for (const name of this.#queues.names) {
      if (page.length === namesMax) break;
      const range = name < from ? undefined : { low: `${name}/`, high: `${name}0` };
      if (range !== undefined && state.auth.refusalOf(caller, range, "read") === undefined) page.push(name);
      if (++visits % sliceNames === 0) await this.#yield();
    }
    return page;
  }

  async #findQueues(): Promise<void> {
    const { store, revision } = this.member.state;
    const names: string[] = [];
    let visits = 0;
    for (const { id } of store.leases.each()) {
      const end = `/${hexId(id)}`;
      for (const key of store.leases.get(id)!.keys) {
        if (key.endsWith(end)) names.push(key.slice(0, -end.length));
        if (++visits % sliceVisits === 0) await this.#yield();
      }
      if (++visits % sliceVisits === 0) await this.#yield();
    }
    this.#queues = {
      names: await this.#sortedOnce(names),
      revision,
      untilMs: visits < sliceVisits ? 0 : this.member.monotonicMs() + visits / visitsPerMs,
    };
  }

  /** Sorts in slices, and removes duplicates. */
  async #sortedOnce(names: readonly string[]): Promise<string[]> {
    const order = await this.#order(names, false);
    return order.map((at) => names[at]!).filter((name, at, sorted) => name !== sorted[at - 1]);
  }

  /** Sorts in slices, and returns the indexes of `ranks` in that order. */
  async #order(ranks: readonly string[] | readonly number[], descending: boolean): Promise<number[]> {
    const runs = new SortedRuns(descending);
    for (let from = 0; from < ranks.length; from += sliceNames) {
      if (from > 0) await this.#yield();
      const candidateOf = (rank: string | number, at: number): Candidate => ({
        sequence: from + at,
        position: from + at,
        rank,
      });
      runs.add(ranks.slice(from, from + sliceNames).map(candidateOf));
    }
    const order: number[] = [];
    for (let from = 0; from < ranks.length; from += sliceNames) {
      if (from > 0) await this.#yield();
      order.push(...runs.take(sliceNames));
    }
    return order;
  }

  async #yield(): Promise<void> {
    await this.member.yield();
    if (this.member.stopping) throw refuse("stopped");
  }
}
