/**
 * Serves the peer port. Connections come from other members, from joining members that ask for the member list, and
 * from clients that use the wrong port.
 */
import type { Duplex } from "node:stream";
import { commonLevel, type FeatureLevels } from "../../base/feature-level";
import { hexId, type MemberId } from "../../base/ids";
import type { PeerHandler } from "../../member/ports";
import { OutputBudget } from "../../proto/http2/output";
import { warnSeldom, withoutNumbers } from "./context";
import { answerHeaders, type Hello, readHello, refusalBody, type RefusalReason, refusals } from "./handshake";
import { IncomingConnection, type IncomingPort, type PortHost } from "./incoming";
import { answerBytesInFlightMax, helloTimeoutMs, retryRefusedMs } from "./limits";
import type { PageAnswer, PageRequest } from "./single-request";
import { etcdLines } from "./etcd-log-lines";

export class PeerPort implements IncomingPort {
  readonly #connections = new Set<IncomingConnection>();
  readonly #incompatibleAtMs = new Map<MemberId, number>();
  readonly budget = new OutputBudget(answerBytesInFlightMax);

  constructor(
    readonly host: PortHost,
    readonly logging: Parameters<typeof warnSeldom>[0],
  ) {}

  /**
   * Serves an HTTP/2 connection. `isOffered` is true for a reverse connection: this member dialed, but the other one is
   * the HTTP/2 client (see `offers.ts`).
   */
  accept(socket: Duplex, isOffered = false): void {
    const closed = () => void this.#connections.delete(connection);
    const connection = new IncomingConnection(this, socket, closed, isOffered);
    this.#connections.add(connection);
    connection.start();
  }

  get helloTimeoutMs(): number {
    return this.logging.options.helloTimeoutMs ?? helloTimeoutMs;
  }

  nowMs(): number {
    return this.logging.options.clock.monotonicMs();
  }

  /** Runs the liveness check of every incoming connection. `lateMs` is how late the check's timer fired. */
  check(nowMs: number, lateMs: number): void {
    for (const connection of this.#connections) connection.check(nowMs, lateMs);
  }

  close(): void {
    for (const connection of this.#connections) connection.cut();
  }

  /** The reason for refusing a peer handshake. Undefined if the member may connect. */
  judge(hello: Hello | undefined, socket: Duplex): RefusalReason | undefined {
    const { context } = this.host;
    if (hello === undefined) return "malformed-hello";
    if (context === undefined) return "not-ready";
    const { identity, handler, options } = context;
    if (options.gate?.admits(socket) === false) return "secret-required";
    if (hello.clusterId !== identity.clusterId) return "wrong-cluster";
    if (!this.#acceptsLevels(hello, identity.levels())) return "incompatible-protocol";
    if (hello.from === identity.memberId) return "myself";
    if (hello.to !== identity.memberId) return "wrong-member";
    if (handler.isRemoved(hello.from)) return "removed";
    if (!this.host.isMember(hello.from)) {
      const { from: id, peerUrls } = hello;
      if (peerUrls.length > 0) for (const told of [handler, options]) told.unknownMember?.({ id, peerUrls });
      return "unknown-member";
    }
    return this.#judgeProcess(hello, handler);
  }

  #acceptsLevels({ from, levels }: Hello, own: FeatureLevels): boolean {
    const isCompatible = commonLevel(levels, own) !== undefined;
    if (isCompatible) this.#incompatibleAtMs.delete(from);
    else if (this.host.isMember(from)) this.#incompatibleAtMs.set(from, this.nowMs());
    return isCompatible;
  }

  /** Whether the member's latest handshake was refused for its feature levels, and it is still retrying. */
  isIncompatible(id: MemberId): boolean {
    return this.nowMs() - (this.#incompatibleAtMs.get(id) ?? -Infinity) < 2 * retryRefusedMs;
  }

  /** The reason for refusing one process of a known member. */
  #judgeProcess(
    { from, isFresh, logEnd, incarnation }: Hello,
    handler: PeerHandler,
  ): RefusalReason | undefined {
    if (isFresh && handler.hasLived?.(from) === true) return "lost-data";
    const isSecondProcess = this.host.presence.hasOtherProcess(from, incarnation);
    if (logEnd !== undefined && handler.isOutdatedCopy?.(from, logEnd, isSecondProcess) === true)
      return "outdated-copy";
    if (this.host.presence.isSuperseded(from, incarnation)) return "superseded";
    return undefined;
  }

  /**
   * Handles another member's request for a reverse connection (see `offers.ts`). Returns the error response, or
   * undefined if the connection was accepted.
   */
  offered(request: PageRequest): PageAnswer | undefined {
    const hello = readHello((name) => request.header(name));
    const reason = this.judge(hello, request.socket);
    if (reason === undefined) {
      this.host.spared(hello!.from, request.takeOver());
      return undefined;
    }
    this.warnRefused(reason, hello, request.address);
    const headers = [["content-type", "application/json"] as const, ...this.ownHeaders()];
    return { status: refusals[reason].status, headers, body: refusalBody(reason) };
  }

  /** The headers with which this member identifies itself. Empty before it has started. */
  ownHeaders(): readonly (readonly [string, string])[] {
    const { context } = this.host;
    return context === undefined ? [] : answerHeaders(context.identity);
  }

  /** Logs that a connection was refused, at most once per minute for the same cause. */
  warnRefused(reason: string, hello: Hello | undefined, address: string): void {
    // "not-ready" is normal while a cluster starts, and the other member retries.
    if (reason === "not-ready") return;
    // Do not warn when this process has dialed itself to test a peer URL (see `self-check.ts`).
    const own = this.host.context?.identity;
    if (hello !== undefined && hello.from === own?.memberId && hello.incarnation === own.incarnation) return;
    // A non-member can claim any member id, so its warnings are rate-limited by address instead of by id.
    const known = hello !== undefined && this.host.isMember(hello.from);
    const who = known ? hexId(hello.from) : address.replace(/:\d+$/, "");
    let message: string = "rejected a connection on the peer port";
    if (reason === "wrong-cluster") message = etcdLines.otherClusterCame;
    else if (reason === "wrong-member" && known) message = etcdLines.idMismatch;
    warnSeldom(this.logging, `${reason}:${who}`, message, {
      reason: reason === "secret-required" ? refusals[reason].text : reason,
      remoteAddress: address,
      ...(hello && {
        from: hexId(hello.from),
        to: hexId(hello.to),
        cluster: hexId(hello.clusterId),
        version: hello.version,
      }),
    });
  }

  /** Logs that a connection was ended, at most once per minute for the same cause. */
  warnEnded(reason: string, from: MemberId | undefined, address: string): void {
    const who = from === undefined ? address.replace(/:\d+$/, "") : hexId(from);
    warnSeldom(this.logging, `${withoutNumbers(reason)}:${who}`, "closed a connection on the peer port", {
      reason,
      remoteAddress: address,
      ...(from === undefined ? {} : { from: hexId(from) }),
    });
  }
}
