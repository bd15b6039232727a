/**
 * The source or the target of `keelson migrate`. Unlike a standby's source, it waits out an outage, can be frozen, and
 * names the command's flags in its errors.
 */
import {
  type ClientOptions,
  type Login,
  type MethodName,
  type RequestOf,
  type ResponseOf,
  wasRefused,
} from "../client/grpc-client";
import { isSecure } from "../client/server-address";
import { messageOf, refuse } from "../base/errors";
import { hexId } from "../base/ids";
import { freezeMemberId } from "../base/domain/migration-freeze";
import {
  AlarmRequest_AlarmAction as AlarmAction,
  AlarmType,
  type ResponseHeader,
} from "../proto/gen/etcd/rpc_pb";
import { sleep, systemPorts } from "./ports";
import {
  answerOf,
  CallFailed,
  callTimeoutMs,
  ClusterReader,
  isTransient,
  unavailableMsMax,
} from "./cluster-reader";

const retryMs = 200;
/** The alarm that blocks writes to the source. */
const freezeAlarm = { memberID: freezeMemberId, alarm: AlarmType.CORRUPT };

export class CorruptCluster extends Error {}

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

export class Store extends ClusterReader {
  #hasAnswered = false;
  /**
   * The credentials to try, in order. The target has two: its own, and the source's. Its own may stop working when the
   * migration replaces the target's users with those of the source.
   */
  readonly logins: Login[];

  constructor(
    readonly flag: "--from" | "--to",
    options: ClientOptions,
    signal: AbortSignal,
    otherLogin?: Login,
    ports = systemPorts,
  ) {
    const logins = [options.login, otherLogin].flatMap((login) => login ?? []);
    const withCurrentLogin = {
      ...options,
      get login() {
        return logins[0];
      },
    };
    super(options, signal, ports, ports.connect(withCurrentLogin));
    this.logins = logins;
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

  failure(error: unknown): unknown {
    if (this.signal.aborted) return this.signal.reason;
    if (error instanceof CallFailed) return error;
    // `standbyClosed` advises passing the admin token, which does not permit a promotion.
    const shown =
      this.flag === "--to" && wasRefused(error, "standbyClosed") ? refuse("standbyWouldOpen") : error;
    return new CallFailed(`${this.flag}: ${messageOf(shown)}${this.#adviceOn(error)}`, { cause: error });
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

  protected override async currentHeader(): Promise<ResponseHeader> {
    try {
      return await super.currentHeader();
    } catch (error) {
      // etcd may refuse reads under the CORRUPT alarm that `freeze` raised, so ask Status instead. The revision in
      // Status is up to date, because `isFrozen` has just sent a request through Raft.
      if (!wasRefused(answerOf(error), "corrupt") || !(await this.isFrozen())) throw error;
      return (await this.call("status", {})).header!;
    }
  }

  /** False if the command could not log in once authentication is enabled. */
  get hasCredentials(): boolean {
    const { login, tls, endpoints } = this.client.options;
    return (
      login !== undefined || ((tls?.certFile ?? tls?.secrets) !== undefined && endpoints.every(isSecure))
    );
  }

  /** 0 for etcd 3.4, which does not report it. */
  async authRevision(): Promise<number> {
    return Number((await this.callIfKnown("authStatus", {}))?.authRevision ?? 0);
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
