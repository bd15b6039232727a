/** A client for a running cluster of etcd or Keelson that is the source or the target of a migration. */
import {
  type ClientOptions,
  type Login,
  type MethodName,
  type RequestOf,
  type ResponseOf,
  wasRefused,
} from "../client/grpc-client";
import { isSecure } from "../client/server-address";
import { GrpcCode, messageOf, type RefusalName, StoreError } from "../base/errors";
import { hexId, type LeaseId, type Revision } from "../base/ids";
import { freezeMemberId } from "../base/domain/migration-freeze";
import type { KeyValue } from "../proto/gen/etcd/kv_pb";
import {
  AlarmRequest_AlarmAction as AlarmAction,
  AlarmType,
  type ResponseHeader,
} from "../proto/gen/etcd/rpc_pb";
import type { Clock } from "../base/ports";
import { leaseTtlSecondsMax } from "../base/limits";
import { mayBeMark } from "./marks";
import { sleep, type StoreClient, systemPorts } from "./ports";

export const allKeys = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };

export function watchRequest(start: Revision, range: { key: Uint8Array } = allKeys): RequestOf<"watch"> {
  return { requestUnion: { case: "createRequest", value: { ...range, startRevision: BigInt(start) } } };
}

/** How long calls are retried when a cluster becomes unavailable, as in an election or a restart. */
export const unavailableMsMax = 30_000;
export const callTimeoutMs = 20_000;
/** The timeout for HashKV and Snapshot. It is long because they read the whole store. */
export const hashTimeoutMs = 600_000;
const retryMs = 200;
/** A proxy may send every call to another member, so the attempts to list leases at one member are limited. */
const leaseListsMax = 5;
const pageBytes = 4 * 1024 ** 2;
const pageKeysMax = 10_000;
/** A quota changes only with a restart. */
const metricsIntervalMs = 600_000;
/** The alarm that blocks writes to the source. */
const freezeAlarm = { memberID: freezeMemberId, alarm: AlarmType.CORRUPT };

/** A failed call. The message says whether the source or the target failed. `cause` is the server's error. */
export class CallFailed extends Error {
  override readonly name = "CallFailed";
}

export class CorruptCluster extends Error {}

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

/** Far above its limit, a server rejects the message before it has read the request. */
export function isTooLarge(error: unknown): boolean {
  return (
    wasRefused(answerOf(error), "requestTooLarge") || /larger than max/.test(answerOf(error)?.message ?? "")
  );
}

/** See {@link Store.hasWeakFreeze}. */
export function freezesWeakly(version: string): boolean {
  return /^3\.[0-5]\./.test(version);
}

export class Store {
  readonly client: StoreClient;
  readonly clock: Clock;
  #hasAnswered = false;
  failedCalls = 0;
  #quotaInMetrics: number | undefined;
  #metricsReadAtMs = -Infinity;
  /**
   * The credentials to try, in order. The target has two: its own, and the source's. Its own may stop working when the
   * migration replaces the target's users with those of the source.
   */
  readonly logins: Login[];

  constructor(
    readonly flag: "--from" | "--to",
    readonly options: ClientOptions,
    /** Aborting this signal cancels all calls to the cluster. */
    public signal: AbortSignal,
    otherLogin?: Login,
    private readonly ports = systemPorts,
  ) {
    const logins = (this.logins = [options.login, otherLogin].filter((login) => login !== undefined));
    this.clock = ports.clock;
    this.client = ports.connect({
      ...options,
      get login() {
        return logins[0];
      },
    });
  }

  [Symbol.dispose](): void {
    this.client.close();
  }

  /** Retries while the cluster is unavailable, so the request must be idempotent. */
  async call<Name extends MethodName>(
    name: Name,
    request: RequestOf<Name>,
    timeoutMs = callTimeoutMs,
  ): Promise<ResponseOf<Name>> {
    const { signal, clock } = this;
    for (const untilMs = clock.monotonicMs() + unavailableMsMax; ; await sleep(clock, retryMs)) {
      try {
        const response = await this.client.call(name, request, {
          timeoutMs,
          signal,
          waitsWhileReceiving: true,
        });
        this.#hasAnswered = true;
        return response;
      } catch (error) {
        this.failedCalls++;
        if (wasRefused(error, "authFailed") && this.logins.length > 1) this.logins.shift();
        else if (!this.#hasAnswered || !isTransient(error) || clock.monotonicMs() > untilMs)
          throw this.failure(error);
      }
    }
  }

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

  failure(error: unknown): unknown {
    if (this.signal.aborted) return this.signal.reason;
    if (error instanceof CallFailed) return error;
    return new CallFailed(`${this.flag}: ${messageOf(error)}${this.#adviceOn(error)}`, { cause: error });
  }

  #adviceOn(error: unknown): string {
    const userFlag = this.flag === "--to" ? "--to-user" : "--user";
    if (wasRefused(error, "authFailed")) return `; check the name and the password in ${userFlag}`;
    if (wasRefused(error, "userEmpty", "permissionDenied"))
      return `; pass a user with the root role as ${userFlag}`;
    if (wasRefused(error, "noSpace"))
      return "; free disk space or raise --quota-backend-bytes on that cluster, then disarm the alarm";
    return isTooLarge(error) ? "; restart that cluster with a higher --max-request-bytes" : "";
  }

  /** The current revision, read linearizably: it includes every write acknowledged so far. */
  async revision(): Promise<Revision> {
    return Number((await this.#currentHeader()).revision);
  }

  async #currentHeader(): Promise<ResponseHeader> {
    try {
      return (await this.call("range", { key: allKeys.key, countOnly: true })).header!;
    } catch (error) {
      // etcd may refuse reads under the CORRUPT alarm that `freeze` raised, so ask Status instead. The revision in
      // Status is up to date, because `isFrozen` has just sent a request through Raft.
      if (!wasRefused(answerOf(error), "corrupt") || !(await this.isFrozen())) throw error;
      return (await this.call("status", {})).header!;
    }
  }

  /** False if the revision is compacted or in the future, or if the cluster refuses reads because it is frozen. */
  async canRead(revision: Revision): Promise<boolean> {
    const read = this.call("range", { key: allKeys.key, countOnly: true, revision: BigInt(revision) });
    return (await read.catch(ignoring("compacted", "futureRev", "corrupt"))) !== undefined;
  }

  /** False if the command could not log in once authentication is enabled. */
  get hasCredentials(): boolean {
    const { login, tls, endpoints } = this.client.options;
    return (
      login !== undefined || ((tls?.certFile ?? tls?.secrets) !== undefined && endpoints.every(isSecure))
    );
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

  /** 0 for etcd 3.4, which does not report it. */
  async authRevision(): Promise<number> {
    return Number((await this.callIfKnown("authStatus", {}))?.authRevision ?? 0);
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
      const { memberId } = await this.#currentHeader();
      const failedCalls = this.failedCalls;
      const { header, leases } = await this.call("leaseLeases", {});
      const isCurrent = header?.memberId === memberId && failedCalls === this.failedCalls;
      if (isCurrent || attempt === leaseListsMax) return new Set(leases.map(({ ID }) => ID));
    }
  }

  /**
   * Raises or clears a CORRUPT alarm, the only way in etcd's API to block all writes, including deletes and
   * lease expiry.
   */
  async freeze(on: boolean): Promise<void> {
    await this.call("alarm", { ...freezeAlarm, action: on ? AlarmAction.ACTIVATE : AlarmAction.DEACTIVATE });
  }

  /**
   * When an alarm changes, etcd 3.4 and 3.5 replace all their checks of writes. So the freeze turns off the permission
   * checks for users and roles, and a NOSPACE alarm ends the freeze, although that stays in the list of alarms.
   */
  async hasWeakFreeze(): Promise<boolean> {
    return freezesWeakly((await this.call("status", {})).version);
  }

  /** Tests the freeze with a write that has no effect. */
  async rejectsWrites(): Promise<boolean> {
    const error = await this.call("leaseRevoke", { ID: 0n }).catch((thrown: unknown) => thrown);
    if (!wasRefused(answerOf(error), "corrupt", "leaseNotFound")) throw error;
    return wasRefused(answerOf(error), "corrupt");
  }

  /** Any member may answer behind a proxy, and etcd may blame the wrong one. So every CORRUPT alarm but the freeze counts. */
  async requireIntact(): Promise<void> {
    for (const { alarm, memberID } of (await this.call("alarm", {})).alarms)
      if (alarm === AlarmType.CORRUPT && memberID !== freezeMemberId)
        throw new CorruptCluster(
          `${this.flag}: the cluster has a CORRUPT alarm${memberID ? ` for member ${hexId(memberID)}` : ""}, so a copy may be wrong. Remove or replace the corrupt member, disarm the alarm, and migrate to an empty target`,
        );
  }

  async isFrozen(): Promise<boolean> {
    return (await this.call("alarm", {})).alarms.some(({ memberID }) => memberID === freezeAlarm.memberID);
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
