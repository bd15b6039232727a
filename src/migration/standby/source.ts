/** A standby's connection to one member of its source. It can only read, and fails when the connection breaks. */
import { assert } from "../../base/assert";
import { GrpcCode } from "../../base/errors";
import { hexId, type Revision } from "../../base/ids";
import {
  type ClientOptions,
  type MethodName,
  type RequestOf,
  type ResponseOf,
  Unreachable,
  wasRefused,
} from "../../client/grpc-client";
import type { ResponseHeader } from "../../proto/gen/etcd/rpc_pb";
import type { MoveInResponse } from "../../proto/gen/keelson/move_pb";
import { type MigrationPorts, sleep } from "../ports";
import { answerOf, ClusterReader, isTransient, unavailableMsMax } from "../cluster-reader";
import { type SourceStatus, sourceStatusOf } from "./source-status";

/** Besides these unary methods, a standby uses the streams Watch and Snapshot, and the query of `#queryKeelson`. */
const permitted: ReadonlySet<MethodName> = new Set<MethodName>([
  "authenticate",
  "authStatus",
  "leaseLeases",
  "leaseTimeToLive",
  "memberList",
  "range",
  "roleGet",
  "roleList",
  "status",
  "userGet",
  "userList",
]);
const usualTimeoutMs = 10_000;
const retryMs = 500;

export const frozenSourceText =
  "the source is frozen by keelson migrate. If its clients have moved to another cluster, replace this standby with one " +
  "of that cluster. Otherwise complete the cut-over, or run keelson ctl alarm disarm on the source";

/** Another cluster responds at the endpoint. It may be the source after a recovery, which gives it a new id. */
export class OtherCluster extends Error {
  readonly revision: Revision;

  constructor({ clusterId, revision }: ResponseHeader, expectedId: string) {
    super(
      `the source has the cluster ID ${hexId(clusterId)}, but this standby is a copy of ${expectedId}; the source was replaced, or --standby-of is wrong. ` +
        "If it was replaced or recovered, run keelson snapshot save, and then replace this standby, or stop that cluster and promote it",
    );
    this.revision = Number(revision);
  }
}

/** A handler for `catch` that turns a lasting refusal of a request into undefined. */
export function unlessTransient(error: unknown): undefined {
  if (answerOf(error) === undefined || isTransient(error)) throw error;
  return undefined;
}

export class StandbySource extends ClusterReader {
  wasFrozen = false;
  /** While a snapshot is copied, timeouts and elections are retried, because another download would have to wait. */
  isCopying = false;
  #requiresLogin = false;
  #isKeelson: boolean | undefined;

  /** If `clusterId` is undefined, the first response sets it. */
  constructor(
    options: ClientOptions,
    signal: AbortSignal,
    ports: MigrationPorts,
    public clusterId: string | undefined,
  ) {
    super(options, signal, ports, ports.connect(options));
  }

  get endpoint(): string {
    return this.options.endpoints[0]!;
  }

  /** With `timeoutMs`, the call never takes longer than that. Otherwise it waits while data arrives. */
  async call<Name extends MethodName>(
    name: Name,
    request: RequestOf<Name>,
    timeoutMs?: number,
  ): Promise<ResponseOf<Name>> {
    assert(permitted.has(name), `a standby must not call ${name} on its source`);
    const response = await (timeoutMs === undefined
      ? this.#send(name, request)
      : this.client.call(name, request, { timeoutMs, signal: this.signal }));
    const { header } = response as { header?: ResponseHeader };
    if (!header?.clusterId) return response;
    this.clusterId ??= hexId(header.clusterId);
    if (this.clusterId !== hexId(header.clusterId)) throw new OtherCluster(header, this.clusterId);
    return response;
  }

  async #send<Name extends MethodName>(name: Name, request: RequestOf<Name>): Promise<ResponseOf<Name>> {
    const { signal, clock } = this;
    for (const untilMs = clock.monotonicMs() + unavailableMsMax; ; await sleep(clock, retryMs, signal)) {
      try {
        return await this.client.call(name, request, {
          timeoutMs: usualTimeoutMs,
          signal,
          waitsWhileReceiving: true,
        });
      } catch (error) {
        const isDisconnected = error instanceof Unreachable && error.code !== GrpcCode.deadlineExceeded;
        if (!this.isCopying || !isTransient(error) || isDisconnected || clock.monotonicMs() > untilMs)
          throw error;
      }
    }
  }

  /** The engine adds the endpoint and the advice. */
  failure(error: unknown): unknown {
    return error;
  }

  /**
   * For etcd 3.4, which reveals this only in response to a login. It logs each failed login, so a positive result is
   * kept for the session.
   */
  async requiresLogin(): Promise<boolean> {
    return (this.#requiresLogin ||= await this.call("authenticate", this.options.login ?? {}).then(
      () => true,
      (error: unknown) => {
        if (!wasRefused(error, "authFailed", "authNotEnabled")) throw error;
        return wasRefused(error, "authFailed");
      },
    ));
  }

  async status(timeoutMs?: number): Promise<SourceStatus> {
    return sourceStatusOf(await this.call("status", {}, timeoutMs));
  }

  /** etcd does not know the method, and a proxy in front of it may refuse it with any error. */
  async isKeelson(): Promise<boolean> {
    return (this.#isKeelson ??= (await this.#queryKeelson().catch(unlessTransient)) !== undefined);
  }

  /** The revocations of certificates. etcd has none. */
  async generations(): Promise<MoveInResponse["generations"]> {
    return (await this.isKeelson()) ? (await this.#queryKeelson()).generations : [];
  }

  /** An empty MoveIn request changes nothing. */
  #queryKeelson(): Promise<MoveInResponse> {
    return this.#send("moveIn", {});
  }
}
