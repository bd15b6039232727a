/**
 * Watches all keys of the source cluster. Delivers each revision once, complete and in order, even across reconnects.
 */
import type { Revision } from "../base/ids";
import type { ClientStream } from "../client/grpc-client";
import type { KeyValue } from "../proto/gen/etcd/kv_pb";
import { sleep } from "./ports";
import { callTimeoutMs, isTransient, type ClusterReader, watchRequest } from "./cluster-reader";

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
/** A suitable wait for {@link Follower.take} between two checks for a stall. */
export const stallCheckMs = 1_000;
const retryMs = 200;
const refusalsMax = 5;

function bytesOfChanges(changes: Changes): number {
  return changes.reduce((sum, { key, value }) => sum + key.length + value.length + changeOverheadBytes, 0);
}

export class Follower {
  /** The size of all revisions that have arrived, as {@link bytesOfChanges} counts it. */
  deliveredBytes = 0;
  readonly #source: ClusterReader;
  readonly #ended = new AbortController();
  #queue: KeyValue[][] = [];
  #queuedBytes = 0;
  #received: Revision;
  #stream: ClientStream<"watch"> | undefined;
  #failure: unknown;
  #arrived = () => {};
  #taken = () => {};

  constructor(
    source: ClusterReader,
    readonly after: Revision,
    { reconnects = true } = {},
  ) {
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

  /** The last revision that has arrived completely. */
  get received(): Revision {
    return this.#received;
  }

  /**
   * Returns a function that tells whether the source has sent no byte for `callTimeoutMs`. Call that regularly while
   * revisions are expected. On a slow link, one revision may take much longer than that.
   */
  watchForStall(): () => boolean {
    const { clock } = this.#source;
    const progressOf = () => `${this.#received} ${this.#stream?.receivedBytes}`;
    let [progress, heardAtMs] = [progressOf(), clock.monotonicMs()];
    return () => {
      // The source has to wait while the queue is not taken.
      if (progress !== progressOf() || this.#queue.length > 0)
        [progress, heardAtMs] = [progressOf(), clock.monotonicMs()];
      return clock.monotonicMs() > heardAtMs + callTimeoutMs;
    };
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

  /**
   * Resolves with the reason when the server ends the watch. etcd sends up to 1,000 revisions in one response, so each
   * response is decoded while it arrives. etcd's own fragments would take it CPU time in the square of their events.
   */
  async #watch(signal: AbortSignal): Promise<string> {
    const stream = await this.#source.client.stream("watch", watchRequest(this.#received + 1), {
      signal,
      timeoutMs: callTimeoutMs,
      waitsWhileReceiving: true,
      requiresLeader: true,
      inParts: true,
    });
    this.#stream = stream;
    let changes: KeyValue[] = [];
    let ending: { readonly reason: string } | undefined;
    for await (const { events, canceled, compactRevision, cancelReason } of stream) {
      if (compactRevision > 0n) throw new FellBehind();
      // Even the fields of a cancellation may arrive in separate parts.
      if (canceled || ending) ending = { reason: cancelReason || (ending?.reason ?? "") };
      if (ending && !stream.isWithinResponse) return ending.reason;
      for (const { kv } of events) {
        if (changes.length > 0 && changes[0]!.modRevision !== kv!.modRevision) {
          this.#enqueue(changes);
          changes = [];
        }
        changes.push(kv!);
      }
      // A response never ends within a revision.
      if (changes.length > 0 && !stream.isWithinResponse) this.#enqueue(changes.splice(0));
      if (this.#queuedBytes > queuedBytesMax && !signal.aborted)
        await new Promise<void>((resolve) => (this.#taken = resolve));
    }
    return "no reason given";
  }

  #enqueue(changes: KeyValue[]): void {
    const revision = Number(changes[0]!.modRevision);
    // Revisions must be consecutive. A gap occurs when an older etcd omits a delete at the compacted revision.
    if (revision !== this.#received + 1) throw new FellBehind(this.#received);
    this.#received = revision;
    this.#queue.push(changes);
    const bytes = bytesOfChanges(changes);
    this.#queuedBytes += bytes;
    this.deliveredBytes += bytes;
    this.#arrived();
  }
}

/** Visits the changes after revision `after`, at least up to `last`. Returns false if the history has a gap. */
export async function readHistory(
  store: ClusterReader,
  after: Revision,
  last: Revision,
  visit: (change: KeyValue) => unknown,
): Promise<boolean> {
  if (after >= last) return true;
  using follower = new Follower(store, after);
  try {
    const isStalled = follower.watchForStall();
    for (let seen = after; seen < last;) {
      if (isStalled()) return false;
      for (const change of (await follower.take(stallCheckMs)).flat()) {
        seen = Number(change.modRevision);
        visit(change);
      }
    }
    return true;
  } catch (error) {
    if (error instanceof FellBehind) return false;
    throw error;
  }
}
