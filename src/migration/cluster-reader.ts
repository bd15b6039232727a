/** What a migration and a standby both read from a running cluster of etcd or Keelson. */
import {
  type ClientOptions,
  type MethodName,
  type RequestOf,
  type ResponseOf,
  wasRefused,
} from "../client/grpc-client";
import { GrpcCode, type RefusalName, StoreError } from "../base/errors";
import type { LeaseId, Revision } from "../base/ids";
import { leaseTtlSecondsMax } from "../base/limits";
import type { Clock } from "../base/ports";
import type { KeyValue } from "../proto/gen/etcd/kv_pb";
import type { ResponseHeader } from "../proto/gen/etcd/rpc_pb";
import { mayBeMark } from "./marks";
import type { MigrationPorts, StoreClient } from "./ports";

export const allKeys = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };

export function watchRequest(start: Revision, range: { key: Uint8Array } = allKeys): RequestOf<"watch"> {
  return { requestUnion: { case: "createRequest", value: { ...range, startRevision: BigInt(start) } } };
}

/** How long calls are retried when a cluster becomes unavailable, as in an election or a restart. */
export const unavailableMsMax = 30_000;
export const callTimeoutMs = 20_000;
/** The timeout for HashKV and Snapshot. It is long because they read the whole store. */
export const hashTimeoutMs = 600_000;
/** A proxy may send every call to another member, so the attempts to list leases at one member are limited. */
const leaseListsMax = 5;
const pageBytes = 4 * 1024 ** 2;
const pageKeysMax = 10_000;
/** A quota changes only with a restart. */
const metricsIntervalMs = 600_000;

/** A failed call. The message says whether the source or the target failed. `cause` is the server's error. */
export class CallFailed extends Error {
  override readonly name = "CallFailed";
}

export function answerOf(error: unknown): StoreError | undefined {
  const cause = error instanceof CallFailed ? error.cause : error;
  return cause instanceof StoreError ? cause : undefined;
}

/** A handler for `catch` that turns these refusals into undefined. */
export function ignoring(...names: RefusalName[]): (error: unknown) => Promise<never> | undefined {
  return (error) => (wasRefused(answerOf(error), ...names) ? undefined : Promise.reject(error));
}

/** Whether an error is transient, so that a retry may succeed. */
export function isTransient(error: unknown): boolean {
  const answer = answerOf(error);
  return (
    answer?.code === GrpcCode.unavailable ||
    answer?.code === GrpcCode.deadlineExceeded ||
    wasRefused(answer, "requestTooManyRequests")
  );
}

/** It has no method that writes. A subclass decides which calls are permitted, and when they are retried. */
export abstract class ClusterReader {
  readonly clock: Clock;
  /** A subclass counts the calls after which it may talk to another member. */
  failedCalls = 0;
  #quotaInMetrics: number | undefined;
  #metricsReadAtMs = -Infinity;

  constructor(
    readonly options: ClientOptions,
    /** Aborting this signal cancels all calls to the cluster. */
    public signal: AbortSignal,
    private readonly ports: MigrationPorts,
    readonly client: StoreClient,
  ) {
    this.clock = ports.clock;
  }

  [Symbol.dispose](): void {
    this.client.close();
  }

  abstract call<Name extends MethodName>(
    name: Name,
    request: RequestOf<Name>,
    timeoutMs?: number,
  ): Promise<ResponseOf<Name>>;

  /** The error to report when a stream has failed, which does not pass through {@link call}. */
  abstract failure(error: unknown): unknown;

  /** Like {@link call}, but resolves with undefined if the server does not implement the method. */
  async callIfKnown<Name extends MethodName>(
    name: Name,
    request: RequestOf<Name>,
  ): Promise<ResponseOf<Name> | undefined> {
    try {
      return await this.call(name, request);
    } catch (error) {
      if (answerOf(error)?.code === GrpcCode.unimplemented) return undefined;
      throw error;
    }
  }

  /** The current revision, read linearizably: it includes every write acknowledged so far. */
  async revision(): Promise<Revision> {
    return Number((await this.currentHeader()).revision);
  }

  protected async currentHeader(): Promise<ResponseHeader> {
    return (await this.call("range", { key: allKeys.key, countOnly: true })).header!;
  }

  /** False if the revision is compacted or in the future, or if the cluster refuses reads because it is frozen. */
  async canRead(revision: Revision): Promise<boolean> {
    const read = this.call("range", { key: allKeys.key, countOnly: true, revision: BigInt(revision) });
    return (await read.catch(ignoring("compacted", "futureRev", "corrupt"))) !== undefined;
  }

  async count(revision: Revision = 0): Promise<number> {
    return Number(
      (await this.call("range", { ...allKeys, countOnly: true, revision: BigInt(revision) })).count,
    );
  }

  /** All keys at a revision, in order. */
  async *keys(
    revision: Revision,
    keysOnly = false,
    checkPage?: (request: RequestOf<"range">, page: ResponseOf<"range">) => Promise<void>,
  ): AsyncGenerator<KeyValue, undefined> {
    let key: Uint8Array = allKeys.key;
    for (let limit = 16; ;) {
      const request = { ...allKeys, key, keysOnly, revision: BigInt(revision), limit: BigInt(limit) };
      const page = await this.call("range", request);
      await checkPage?.(request, page);
      const { kvs, more } = page;
      yield* kvs;
      if (!more) return undefined;
      key = Buffer.concat([kvs.at(-1)!.key, allKeys.key]);
      const bytes = kvs.reduce((sum, kv) => sum + kv.key.length + kv.value.length, 0);
      limit = Math.min(pageKeysMax, 4 * limit, Math.ceil((limit * pageBytes) / bytes));
    }
  }

  /** The quota, given what Status reports. Negative if it is disabled, and undefined if it is unknown. */
  async quotaBytes(reported: number | undefined): Promise<number | undefined> {
    if (reported) return reported;
    const nowMs = this.clock.monotonicMs();
    if (nowMs >= this.#metricsReadAtMs + metricsIntervalMs) {
      const { options, ports, signal } = this;
      this.#quotaInMetrics = await ports.quotaInMetrics?.(options.endpoints[0]!, options, signal);
      this.#metricsReadAtMs = nowMs;
    }
    return this.#quotaInMetrics;
  }

  /** The leases of clients, without {@link marks}. */
  async leaseIds(): Promise<Set<LeaseId>> {
    const ids = await this.#allLeaseIds();
    return ids.difference(await this.marks(ids));
  }

  /** See `marks.ts`. */
  async marks(among?: ReadonlySet<LeaseId>): Promise<Set<LeaseId>> {
    const marks = new Set<LeaseId>();
    for (const ID of [...(among ?? (await this.#allLeaseIds()))].filter(mayBeMark))
      if ((await this.call("leaseTimeToLive", { ID })).grantedTTL >= leaseTtlSecondsMax) marks.add(ID);
    return marks;
  }

  /**
   * etcd lists leases from local state, so a linearizable read makes the member catch up first. Both calls are repeated
   * if the list may come from another member, or from one that has restarted since.
   */
  async #allLeaseIds(): Promise<Set<LeaseId>> {
    for (let attempt = 1; ; attempt++) {
      const { memberId } = await this.currentHeader();
      const failedCalls = this.failedCalls;
      const { header, leases } = await this.call("leaseLeases", {});
      const isCurrent = header?.memberId === memberId && failedCalls === this.failedCalls;
      if (isCurrent || attempt === leaseListsMax) return new Set(leases.map(({ ID }) => ID));
    }
  }
}

/** Does some work for each item, for up to `width` of them at a time. */
export async function inParallel<Item>(
  items: Iterable<Item>,
  width: number,
  work: (item: Item) => Promise<unknown>,
): Promise<void> {
  const left = [...items].toReversed();
  const lane = async () => {
    try {
      while (left.length > 0) await work(left.pop()!);
    } finally {
      // Empty the queue, so that the other workers stop after a failure.
      left.length = 0;
    }
  };
  await Promise.all(Array.from({ length: Math.min(width, left.length) }, lane));
}
