/** The one writer of restores, undeletes, undos, imports and copies. `README.md` describes its steps. */
import { pacer } from "../../api/pacer";
import { emptyBytes, toBinaryString } from "../../base/bytes";
import { StoreError } from "../../base/errors";
import { isExpiring, isLease, type ObjectChange } from "../../values/kubernetes/write-rules";
import { phases } from "../../values/kubernetes/write-order";
import { isRefused, withinRate } from "../../client/within-rate";
import {
  batchBytesMax,
  batchesOf,
  batchKeysMax,
  inBatches,
  isTooLarge,
  type Many,
  singleWrites,
  sizeOf,
  txnOf,
  type Write,
} from "../kv/batches";
import { ControllerPause, pauseNotesOf, type PausePlan, planPause } from "./controller-pause";
import { Dependencies, type Family, objectChangesOf, type ObjectWrite } from "./dependencies";
import { checkingSpace } from "./quota-space";
import { isSame } from "./revert";
import type { Step } from "./step";
import type { Commit, Current, ReadableStore, Store } from "./store";
import { type Outcome, Tally } from "./tally";

type Sent = Step & Partial<ObjectWrite>;

/** Gets the revision of each transaction that writes the plan, or "unknown" for one that may have been committed. */
export type OnCommit = (revision: bigint | "unknown") => void;

export interface WriteOptions {
  /** Called before each transaction, and while the run waits. Throws to cancel the run. */
  readonly checkpoint?: () => void | Promise<void>;
  readonly onProgress?: () => void;
  readonly onCommit?: OnCommit | undefined;
  /** Yields the values of these keys in order. If it is set, the values of objects are not kept in memory. */
  readonly reread?: (keys: readonly string[]) => Many<Uint8Array>;
  /** If set, a write that exceeds the store's request limit is withheld with this reason, instead of failing the run. */
  readonly oversizedReason?: string;
  /** For deletions that the user has asked for: objects are treated like other keys, as in a range delete. */
  readonly ignoresObjects?: boolean;
}

/** How long API servers get to start serving a restored definition. */
const definitionSettleMs = 1_000;

export class WriteBack<Target extends ReadableStore = Store> {
  /** If a run fails, this still says what it has written. */
  readonly tally = new Tally();
  readonly #dependencies: Dependencies;
  readonly #pace = pacer();
  /** Undefined in a forecast. */
  #commit: Commit | undefined;

  constructor(
    private readonly store: Target,
    private readonly options: WriteOptions = {},
  ) {
    this.#dependencies = new Dependencies(store);
  }

  /** Predicts what {@link write} does now. It is the same run, without the transactions. */
  async forecast(steps: Many<Step>): Promise<Tally> {
    const { byPhase } = await this.#writeOrdinaryKeys(steps);
    for (const families of byPhase) for (const family of families ?? []) await this.#countWritten(family);
    return this.tally;
  }

  async write(this: WriteBack, steps: Many<Step>): Promise<Tally> {
    const { store, options } = this;
    let commit: Commit = (txn) => store.commit(txn);
    this.#commit = await checkingSpace((txn) => commit(txn), store);
    const { byPhase, pausePlan } = await this.#writeOrdinaryKeys(steps);
    await using pause = new ControllerPause(store, pausePlan, () => options.checkpoint?.());
    await pause.hold();
    commit = pause.commit;
    const hasControllers = pausePlan.leases.length + pausePlan.unpaused.length > 0;
    for (const [phase, families = []] of byPhase.entries()) {
      for await (const round of this.#roundsOf(families)) await this.#sendConcurrently(round);
      if (hasControllers && phase === phases.definitions && families.length > 0)
        await Bun.sleep(definitionSettleMs);
    }
    return this.tally;
  }

  /** Writes the keys that are not objects, and then plans the objects, because all of them are known only now. */
  async #writeOrdinaryKeys(
    steps: Many<Step>,
  ): Promise<{ byPhase: (Family[] | undefined)[]; pausePlan: PausePlan }> {
    await inBatches(this.#withoutObjects(steps), (batch) => this.#send(batch));
    const byPhase = await this.#dependencies.familiesByPhase();
    // The controllers are not paused for writes that will be withheld anyway.
    for (const families of byPhase.filter((one) => one !== undefined))
      for (const [at, family] of families.entries()) families[at] = await this.#admitted(family);
    const pausePlan = await planPause(this.store, await this.#dependencies.prefixesToPause());
    Object.assign(this.tally, { pauseNotes: pauseNotesOf(pausePlan), unpaused: pausePlan.unpaused });
    return { byPhase, pausePlan };
  }

  /** Yields the writes of ordinary keys, counts the skipped ones, and adds the objects to the dependencies. */
  async *#withoutObjects(steps: Many<Step>): AsyncGenerator<Step> {
    const { ignoresObjects = false, reread, checkpoint } = this.options;
    for await (const batch of batchesOf(steps, sizeOf)) {
      await this.#pace();
      await checkpoint?.();
      const changesByStep = ignoresObjects ? undefined : await objectChangesOf(batch, this.store);
      for (const step of batch) {
        const changes = changesByStep?.get(step) ?? [];
        for (const { after } of changes) if (after !== undefined) this.#dependencies.locate(after);
        const skip = isLive(step, changes) ? "live" : step.skip;
        if (skip !== undefined) this.#count(skip, step);
        else if (changes.length === 0) yield step;
        else
          await this.#dependencies.add({
            ...step,
            changes,
            ...(reread && step.value && { value: emptyBytes }),
          });
      }
    }
  }

  /**
   * Divides the families into rounds, which limits the values in memory. A round ends between two families once it has the
   * size of a batch. Only a family that is larger than a batch can continue in the next round.
   */
  async *#roundsOf(families: readonly Family[]): AsyncGenerator<Sent[][]> {
    const puts = Iterator.from(families).flatMap((family) =>
      family.filter(({ value }) => value !== undefined),
    );
    await using values = this.#valuesOf(puts);
    let [round, keys, bytes]: [Sent[][], number, number] = [[], 0, 0];
    for (const family of families)
      for (const [at, write] of family.entries()) {
        const batchesMax = at === 0 ? 1 : 2;
        if (keys >= batchesMax * batchKeysMax || bytes >= batchesMax * batchBytesMax) {
          yield round;
          [round, keys, bytes] = [[], 0, 0];
        }
        if (at === 0 || round.length === 0) round.push([]);
        const whole = { ...write, value: write.value && (await values.next()).value! };
        round.at(-1)!.push(whole);
        keys++;
        bytes += sizeOf(whole);
      }
    if (round.length > 0) yield round;
  }

  async *#valuesOf(puts: Iterable<ObjectWrite>): AsyncGenerator<Uint8Array, undefined> {
    for await (const batch of batchesOf(puts, sizeOf))
      yield* this.options.reread?.(batch.map(({ key }) => toBinaryString(key))) ??
        batch.map(({ value }) => value!);
  }

  /** Concurrent transactions share an fsync. Waits for all of them before throwing, so that the tally is complete. */
  async #sendConcurrently(round: readonly Sent[][]): Promise<void> {
    const results = await Promise.allSettled(
      round.map((family) => inBatches(family, (one) => this.#send(one))),
    );
    for (const result of results) if (result.status === "rejected") throw result.reason;
  }

  /** Writes a batch in one transaction. If some of its writes cannot be applied, it is repeated without them. */
  async #send(writes: readonly Sent[]): Promise<void> {
    if (this.#commit === undefined) return this.#countWritten(writes);
    await this.options.checkpoint?.();
    const batch = await this.#admitted(writes);
    if (batch.length === 0) return;
    let revision: bigint | undefined;
    try {
      revision = await withinRate(() => this.#commit!(txnOf(batch)));
    } catch (error) {
      const { oversizedReason, onCommit } = this.options;
      if (error instanceof StoreError && !error.definite) onCommit?.("unknown");
      if (oversizedReason !== undefined && batch.length === 1 && isTooLarge(error))
        return this.#count("withheld", batch[0]!, oversizedReason);
      const rest = isRefused(error, "leaseNotFound") ? await this.#withoutExpired(batch) : batch;
      if (rest.length === batch.length) throw error;
      return this.#send(rest);
    }
    if (revision === undefined) return this.#sendUnchanged(batch);
    this.options.onCommit?.(revision);
    // Concurrent transactions can return in any order.
    if (revision > (this.tally.revision ?? 0n)) this.tally.revision = revision;
    return this.#countWritten(batch);
  }

  async #admitted<Item extends Sent>(writes: readonly Item[]): Promise<readonly Item[]> {
    const withheld = await this.#dependencies.withhold(writes);
    for (const [write, reason] of withheld) this.#count("withheld", write, reason);
    return withheld.size === 0 ? writes : writes.filter((write) => !withheld.has(write));
  }

  async #withoutExpired(batch: readonly Sent[]): Promise<Sent[]> {
    const rest: Sent[] = [];
    for (const write of batch)
      if ((write.lease ?? 0n) === 0n || (await this.store.hasLease(write.lease!))) rest.push(write);
      else this.#count("expired", write);
    return rest;
  }

  /** After a failed comparison, finds the keys that another client has changed, and sends the others again. */
  async #sendUnchanged(batch: readonly Sent[]): Promise<void> {
    const keys = singleWrites(batch).map(({ key }) => toBinaryString(key));
    const versions = await this.store.read(keys, true);
    const current = new Map(keys.map((key, at) => [key, versions[at]]));
    const rest: Sent[] = [];
    for (const write of batch) {
      const parts = singleWrites([write]).map(
        (part) => [part, current.get(toBinaryString(part.key))] as const,
      );
      const changed = parts.find(
        ([{ base }, now]) => base !== undefined && base !== (now?.modRevision ?? 0n),
      );
      if (changed === undefined) rest.push(write);
      else if (parts.every(([part, now]) => isApplied(part, now))) this.#count("same", write);
      // In a rename, the key that has changed may be the source.
      else this.#count("modified", { ...write, key: changed[0].key });
    }
    if (rest.length < batch.length) return this.#send(rest);
    // The key was created and deleted again meanwhile.
    if (batch.length === 1) return this.#count("modified", batch[0]!);
    for (const write of batch) await this.#send([write]);
  }

  async #countWritten(writes: readonly Step[]): Promise<void> {
    for (const { key, value, base, dropsLease = false } of writes) {
      this.tally.count(value === undefined ? "deleted" : base === 0n ? "created" : "overwritten", key);
      this.tally.dropsLease ||= dropsLease;
    }
    this.options.onProgress?.();
    await this.#pace();
  }

  /** Counts a key that is not written. */
  #count(outcome: Outcome, write: Sent, reason?: string): void {
    this.#dependencies.drop(write);
    this.tally.count(outcome, write.key, reason);
    this.options.onProgress?.();
  }
}

/** Whether the key is a Lease or an event, which keeps its current state without counting as a failure. */
function isLive({ key, base, skip }: Step, changes: readonly ObjectChange[]): boolean {
  if (skip === "lock" || skip === "expired") return isExpiring(toBinaryString(key), changes);
  return skip !== "kept" && base !== 0n && changes.length === 1 && isLease(changes[0]!);
}

const isApplied = ({ value, lease = 0n }: Write, now: Current | undefined): boolean =>
  isSame(value && { value, lease }, now);
