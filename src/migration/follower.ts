/**
 * Watches all keys of the source cluster. Delivers each revision once, complete and in order, even across reconnects.
 */
import type { Revision } from "../base/ids";
import type { KeyValue } from "../proto/gen/etcd/kv_pb";
import { sleep } from "./ports";
import { callTimeoutMs, isTransient, type Store, watchRequest } from "./store";

/** The changes of one revision. A delete has version 0. */
export type Changes = readonly KeyValue[];

/** Thrown when the source has compacted revisions that the target still needs. */
export class FellBehind extends Error {
  override readonly name = "FellBehind";

  /** `skippedAfter` is set if the watch has skipped revisions after this one, without reporting a compaction. */
  constructor(readonly skippedAfter?: Revision) {
    super(
      "--from: the source compacts its history faster than the target can catch up; increase its retention during the migration",
    );
  }
}

const queuedBytesMax = 8 * 1024 ** 2;
const changeOverheadBytes = 200;
const retryMs = 200;
const refusalsMax = 5;

export class Follower {
  readonly #source: Store;
  readonly #ended = new AbortController();
  #queue: KeyValue[][] = [];
  #queuedBytes = 0;
  #received: Revision;
  #failure: unknown;
  #arrived = () => {};
  #taken = () => {};

  constructor(source: Store, after: Revision, { reconnects = true } = {}) {
    this.#source = source;
    this.#received = after;
    const signal = AbortSignal.any([source.signal, this.#ended.signal]);
    (reconnects ? this.#run(signal) : this.#runOnce(signal)).catch((error: unknown) => {
      this.#failure = error instanceof FellBehind ? error : source.failure(error);
      this.#arrived();
    });
  }

  [Symbol.dispose](): void {
    this.#ended.abort();
    this.#taken();
  }

  /** Removes and returns all queued revisions. If there are none, first waits up to `waitMs` for one. */
  async take(waitMs: number): Promise<Changes[]> {
    if (this.#queue.length === 0 && this.#failure === undefined) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const cancel = this.#source.clock.after(waitMs, (this.#arrived = resolve));
      await promise;
      cancel();
    }
    // If the source is lost, the queue has its last writes.
    if (this.#queue.length === 0) this.throwIfEnded();
    this.#queuedBytes = 0;
    this.#taken();
    return this.#queue.splice(0);
  }

  throwIfEnded(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  async #runOnce(signal: AbortSignal): Promise<void> {
    throw new Error(`the source canceled the watch: ${await this.#watch(signal)}`);
  }

  async #run(signal: AbortSignal): Promise<void> {
    for (let refusals = 0; ; await sleep(this.#source.clock, retryMs, signal)) {
      // This call waits until the source is reachable, and renews an expired token.
      await this.#source.revision();
      const before = this.#received;
      try {
        const reason = await this.#watch(signal);
        refusals = this.#received > before ? 0 : refusals + 1;
        if (refusals === refusalsMax) throw new Error(`the source canceled the watch: ${reason}`);
      } catch (error) {
        if (!isTransient(error)) throw error;
      }
    }
  }

  /** Resolves with the reason when the server ends the watch. */
  async #watch(signal: AbortSignal): Promise<string> {
    const options = { signal, timeoutMs: callTimeoutMs, requiresLeader: true };
    const stream = await this.#source.client.stream("watch", watchRequest(this.#received + 1), options);
    for await (const { events, canceled, compactRevision, cancelReason } of stream) {
      if (compactRevision > 0n) throw new FellBehind();
      if (canceled) return cancelReason;
      for (const [revision, changes] of Map.groupBy(
        events.map(({ kv }) => kv!),
        ({ modRevision }) => Number(modRevision),
      )) {
        // Revisions must be consecutive. A gap occurs when an older etcd omits a delete at the compacted
        // revision.
        if (revision !== this.#received + 1) throw new FellBehind(this.#received);
        this.#received = revision;
        this.#queue.push(changes);
        for (const { key, value } of changes)
          this.#queuedBytes += key.length + value.length + changeOverheadBytes;
      }
      if (events.length > 0) this.#arrived();
      if (this.#queuedBytes > queuedBytesMax && !signal.aborted)
        await new Promise<void>((resolve) => (this.#taken = resolve));
    }
    return "no reason given";
  }
}

/** Visits the changes after revision `after`, at least up to `last`. Returns false if the history has a gap. */
export async function readHistory(
  store: Store,
  after: Revision,
  last: Revision,
  visit: (change: KeyValue) => unknown,
): Promise<boolean> {
  if (after >= last) return true;
  using follower = new Follower(store, after);
  try {
    for (let seen = after, heardAtMs = store.clock.monotonicMs(); seen < last;) {
      if (store.clock.monotonicMs() > heardAtMs + callTimeoutMs) return false;
      for (const change of (await follower.take(callTimeoutMs)).flat()) {
        [seen, heardAtMs] = [Number(change.modRevision), store.clock.monotonicMs()];
        visit(change);
      }
    }
    return true;
  } catch (error) {
    if (error instanceof FellBehind) return false;
    throw error;
  }
}
