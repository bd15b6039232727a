/** A standby's connection to one member of its source. It can only read, and fails when the connection breaks. */
import { assert } from "../../base/assert";
import { freezeMemberId } from "../../base/domain/migration-freeze";
import { GrpcCode, refusals } from "../../base/errors";
import { hexId } from "../../base/ids";
import {
  type ClientOptions,
  type MethodName,
  type RequestOf,
  type ResponseOf,
  Unreachable,
  wasRefused,
} from "../../client/grpc-client";
import type { ResponseHeader } from "../../proto/gen/etcd/rpc_pb";
import { type MigrationPorts, sleep } from "../ports";
import { isTransient, Store, unavailableMsMax } from "../store";

/** Besides these unary methods, a standby uses the streams Watch and Snapshot. */
const permitted: ReadonlySet<MethodName> = new Set<MethodName>([
  "authenticate",
  "authStatus",
  "leaseLeases",
  "leaseTimeToLive",
  "range",
  "roleGet",
  "roleList",
  "status",
  "userGet",
  "userList",
]);
const timeoutMs = 10_000;
const retryMs = 500;

export const frozenSourceText =
  "the source is frozen by keelson migrate; complete that cut-over, or run keelson ctl alarm disarm on the source";

export class StandbySource extends Store {
  /** These two are the results of the last {@link inspect}. */
  wasFrozen = false;
  databaseBytes = 0;
  /** While a snapshot is copied, timeouts and elections are retried, because another download would have to wait. */
  isCopying = false;
  #requiresLogin = false;

  /** If `clusterId` is undefined, the first response sets it. */
  constructor(
    options: ClientOptions,
    signal: AbortSignal,
    ports: MigrationPorts,
    public clusterId: string | undefined,
  ) {
    super("--from", options, signal, undefined, ports);
  }

  override async call<Name extends MethodName>(
    name: Name,
    request: RequestOf<Name>,
  ): Promise<ResponseOf<Name>> {
    assert(permitted.has(name), `a standby must not call ${name} on its source`);
    const response = await this.#send(name, request);
    const { clusterId } = (response as { header?: ResponseHeader }).header ?? {};
    if (!clusterId || (this.clusterId ??= hexId(clusterId)) === hexId(clusterId)) return response;
    throw new Error(
      `the source has the cluster ID ${hexId(clusterId)}, but this standby is a copy of ${this.clusterId}; the source was replaced, or --standby-of is wrong`,
    );
  }

  async #send<Name extends MethodName>(name: Name, request: RequestOf<Name>): Promise<ResponseOf<Name>> {
    const { signal, clock } = this;
    for (const untilMs = clock.monotonicMs() + unavailableMsMax; ; await sleep(clock, retryMs, signal)) {
      try {
        return await this.client.call(name, request, { timeoutMs, signal });
      } catch (error) {
        const isDisconnected = error instanceof Unreachable && error.code !== GrpcCode.deadlineExceeded;
        if (!this.isCopying || !isTransient(error) || isDisconnected || clock.monotonicMs() > untilMs)
          throw error;
      }
    }
  }

  /** The messages of a migration name its flags, which a server does not have. */
  override failure(error: unknown): unknown {
    return error;
  }

  /** `Store` asks this before it falls back to a revision that is not linearizable. A standby must never use that. */
  override async isFrozen(): Promise<boolean> {
    return false;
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

  /** Throws if the source must not be followed. */
  async inspect(): Promise<void> {
    const { errors, dbSize } = await this.call("status", {});
    const corrupt = errors.filter((text) => text.includes("CORRUPT"));
    const isFreeze = (text: string) => text.includes(String(freezeMemberId));
    this.wasFrozen = corrupt.some(isFreeze);
    this.databaseBytes = Number(dbSize);
    if (!corrupt.every(isFreeze)) throw new Error("the source has a CORRUPT alarm, so its data may be wrong");
    if (errors.includes(refusals.standby.text) || errors.includes(refusals.movingIn.text))
      throw new Error(
        "the source is itself a standby or the target of a migration; set --standby-of to the cluster that accepts writes",
      );
  }
}
