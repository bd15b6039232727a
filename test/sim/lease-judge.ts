/**
 * Checks that leases keep their promises (P15), measured in virtual time: no lease expires early, each
 * expires in the end, and clients are told the truth about them.
 */
import type { LeaseId, Term } from "../../src/base/ids";
import { leaseTtlSecondsMax } from "../../src/base/limits";
import type { Lessor, LeaseTiming, Renewal } from "../../src/member/leases/lessor";
import type { Rng } from "../../src/base/rng";
import type { SimulatedHost } from "./host";
import type { Step, Truth } from "./truth";
import { claim } from "./violation";

interface Known {
  readonly ttlMs: number;
  /** A migration may change the TTL of a lease, while a client is being told the former one. */
  readonly formerTtlsMs?: readonly number[];
  /** When the grant was first applied on any member. */
  readonly grantedAtMs: number;
  /** When the newest acknowledged grant or renewal was sent. */
  acknowledgedAtMs: number;
}

/** The times from which one leader counts the TTLs, on its own clock. */
interface Ruler {
  readonly host: SimulatedHost;
  readonly term: Term;
  readonly counted: Map<LeaseId, { readonly fromMs: number; readonly durationMs: number }>;
}

/** The tolerance for rounding to milliseconds. */
const slackMs = 1;

export class LeaseJudge {
  readonly counts = { granted: 0, expired: 0, revoked: 0, ignored: 0, renewed: 0, handedOver: 0 };
  readonly #truth: Truth;
  /** The speed of the fastest member's clock compared with virtual time. */
  readonly #rateMax: number;
  readonly #minimumMs: number;
  readonly #known = new Map<LeaseId, Known>();
  /** When each lease ended. Clients may still ask for old ones. */
  readonly #ended = new Map<LeaseId, number>();
  readonly #rulers = new WeakMap<Lessor, Ruler>();
  #ids: LeaseId[] = [];
  #lastId = 0n;

  constructor(truth: Truth, rateMax: number, electionTimeoutMs: number) {
    this.#truth = truth;
    this.#rateMax = rateMax;
    this.#minimumMs = Math.ceil((3 * electionTimeoutMs) / 2 / 1_000) * 1_000;
  }

  /** The longest time that any current lease can exist without renewals. */
  get longestMs(): number {
    let longest = 0;
    for (const id of this.leftOver()) longest = Math.max(longest, this.#known.get(id)!.ttlMs);
    return longest;
  }
  get living(): number {
    return this.#known.size;
  }

  newId(): LeaseId {
    return ++this.#lastId;
  }

  /** Returns the id of a lease, which in most cases exists. */
  some(rng: Rng): LeaseId {
    if (this.#ids.length === 0 || rng.below(20) === 0) return BigInt(1 + rng.below(Number(this.#lastId) + 2));
    return this.#ids[rng.below(this.#ids.length)]!;
  }

  /** Called when a grant or a renewal was acknowledged. */
  acknowledged(id: LeaseId, sentAtMs: number): void {
    const known = this.#known.get(id);
    const endedAtMs = this.#ended.get(id);
    claim(
      known !== undefined || (endedAtMs !== undefined && endedAtMs >= sentAtMs),
      () => `P15: lease ${id} was renewed although it had ended at ${endedAtMs} ms`,
    );
    if (known !== undefined) known.acknowledgedAtMs = Math.max(known.acknowledgedAtMs, sentAtMs);
  }

  /** Called when a client was told that the lease does not exist. */
  saidGone(id: LeaseId, sentAtMs: number): void {
    const known = this.#known.get(id);
    claim(
      known === undefined || known.grantedAtMs >= sentAtMs,
      () => `P15: lease ${id} was said to be gone, but it was granted at ${known!.grantedAtMs} ms and lives`,
    );
  }

  saidRemaining(id: LeaseId, ttlSeconds: number, grantedTtlSeconds: number): void {
    const known = this.#known.get(id);
    if (known === undefined || ttlSeconds < 0) return;
    claim(
      [known.ttlMs, ...(known.formerTtlsMs ?? [])].includes(grantedTtlSeconds * 1_000),
      () => `P15: lease ${id}: granted TTL ${grantedTtlSeconds}`,
    );
  }

  /** Called when an entry is applied for the first time on any member. */
  step({ command, outcome, atMs }: Step): void {
    const operation = command?.operation;
    if (operation?.case === "leaseGrant" && outcome.kind === "other") {
      const { ID: id, TTL: ttl } = operation.value;
      this.counts.granted++;
      claim(Number(ttl) * 1_000 >= this.#minimumMs, () => `P15: lease ${id} got a TTL of ${ttl} s`);
      this.#known.set(id, { ttlMs: Number(ttl) * 1_000, grantedAtMs: atMs, acknowledgedAtMs: atMs });
      this.#ids.push(id);
    }
    if (operation?.case !== "leaseRevoke") return;
    if (outcome.kind === "ignored") this.counts.ignored++;
    if (outcome.kind !== "other") return;
    const { id, expiredInTerm } = operation.value;
    const known = this.#known.get(id)!;
    this.#known.delete(id);
    this.#ids = this.#ids.filter((one) => one !== id);
    this.#ended.set(id, atMs);
    if (expiredInTerm === 0n) {
      this.counts.revoked++;
      return;
    }
    this.counts.expired++;
    const sinceMs = atMs - known.acknowledgedAtMs;
    claim(
      sinceMs + slackMs >= known.ttlMs / this.#rateMax,
      () =>
        `P15: lease ${id} of ${known.ttlMs} ms was revoked ${sinceMs} ms after the last acknowledged renewal was sent`,
    );
  }

  /** Called when a restore is first applied. Leases that are not in its snapshot end, and the others return. */
  restored(atMs: number): void {
    const { leases } = this.#truth.model;
    for (const id of this.#ids.filter((one) => !leases.has(one))) {
      this.#known.delete(id);
      this.#ended.set(id, atMs);
    }
    for (const [id, { granted }] of leases) {
      if (!this.#known.has(id))
        this.#known.set(id, { ttlMs: granted * 1_000, grantedAtMs: atMs, acknowledgedAtMs: atMs });
    }
    this.#ids = [...this.#known.keys()];
  }

  /** Called when a step of a migration is first applied. The TTLs count from the last step. */
  imported(atMs: number): void {
    this.restored(atMs);
    for (const [id, known] of this.#known) {
      const ttlMs = this.#truth.model.leases.get(id)!.granted * 1_000;
      const formerTtlsMs = [...new Set([known.ttlMs, ...(known.formerTtlsMs ?? [])])];
      this.#known.set(id, { ...known, ttlMs, formerTtlsMs, acknowledgedAtMs: atMs });
    }
  }

  /**
   * Called when a leader begins to expire leases. Each lease then has its full TTL
   * or the rest from its checkpoint.
   */
  promoted(host: SimulatedHost, lessor: Lessor, term: Term, leases: readonly LeaseTiming[]): void {
    const counted: Ruler["counted"] = new Map();
    const fromMs = host.monotonicMs();
    for (const { id, ttlSeconds, remainingTtlSeconds } of leases) {
      this.counts.handedOver++;
      counted.set(id, { fromMs, durationMs: (remainingTtlSeconds || ttlSeconds) * 1_000 });
    }
    this.#rulers.set(lessor, { host, term, counted });
  }

  renewed(lessor: Lessor, id: LeaseId, outcome: Renewal): void {
    if (typeof outcome !== "number") return;
    this.counts.renewed++;
    const ruler = this.#rulers.get(lessor);
    ruler?.counted.set(id, { fromMs: ruler.host.monotonicMs(), durationMs: outcome * 1_000 });
  }

  grantApplied(lessor: Lessor, id: LeaseId, ttlSeconds: number): void {
    const ruler = this.#rulers.get(lessor);
    ruler?.counted.set(id, { fromMs: ruler.host.monotonicMs(), durationMs: ttlSeconds * 1_000 });
  }

  /** Called when a leader proposes to revoke an expired lease. By its own clock the TTL must have passed. */
  askedToExpire(host: SimulatedHost, lessor: Lessor, id: LeaseId, term: bigint): void {
    const ruler = this.#rulers.get(lessor);
    claim(ruler !== undefined, () => `P15: ${host.name} ends leases without ever having led`);
    claim(BigInt(ruler.term) === term, () => `P15: ${host.name} ends a lease in term ${term}`);
    const counted = ruler.counted.get(id);
    if (counted === undefined) return;
    const passedMs = host.monotonicMs() - counted.fromMs;
    claim(
      passedMs + slackMs >= counted.durationMs,
      () =>
        `P15: ${host.name} ends lease ${id} after ${passedMs} of ${counted.durationMs} ms of its own clock`,
    );
  }

  /**
   * Returns the leases that still exist. There must be none after a time without renewals, except for the
   * placeholders of a migration that was released.
   */
  leftOver(): LeaseId[] {
    return [...this.#known.keys()].filter(
      (id) => (this.#truth.model.leases.get(id)?.granted ?? Infinity) < leaseTtlSecondsMax,
    );
  }
}
