/** The peer transport: HTTP/2 streams between members. See README.md. */
import { levelsAt } from "../../base/feature-level";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { hexId, type MemberId } from "../../base/ids";
import { OncePerMinute } from "../../base/log";
import type { PeerMessage } from "../../member/requests/peer-message";
import type { PeerAddress, PeerHandler, PeerIdentity } from "../../member/ports";
import type { CancelTimer } from "../../base/ports";
import { reservedFor } from "../connection-limit";
import { OutputBudget } from "../../proto/http2/output";
import { type Listener, listen } from "../listener";
import { CompressingQueue } from "./compressing-queue";
import { type PeerContext, timesOf, warnSeldom } from "./context";
import { FileClient } from "./file-client";
import { offerPath } from "./handshake";
import { managedPath, ManagedRequestServer } from "./managed-requests";
import { Offers } from "./offers";
import { Lane, type LaneEvents } from "./lane";
import {
  answerBytesInFlightMax,
  connectionsMax,
  helloTimeoutMs,
  sparesMax,
  urgentMessageBytesMax,
} from "./limits";
import type { PeerTransport, PeerTransportOptions } from "./options";
import { PeerPageServer } from "./pages";
import type { PortHost } from "./incoming";
import { PeerPort } from "./port";
import { Presence } from "./presence";
import { type SecretGate, secretPath, wrongSecret } from "./secret-gate";
import { leadsHere } from "./self-check";
import type { PageOutcome, PageRequest } from "./single-request";
import { etcdLines } from "./etcd-log-lines";

/** Creates the transport of one member. Nothing is opened before `listen` and `start` are called. */
export function createPeers(options: PeerTransportOptions): PeerTransport {
  return new HttpPeers(options);
}

/** Another member, with all connections to it. */
interface Peer {
  readonly urgent: Lane;
  readonly bulk: Lane;
  /** Appends pass through this queue to `bulk`. */
  readonly appends: CompressingQueue;
  readonly files: FileClient;
  /**
   * A reverse connection is dialed by the member that receives on it; see `transport/peer/offers.ts`. `offers` dials
   * such connections to this peer. `spares` are those that the peer has dialed and that we do not send on yet.
   */
  readonly offers: Offers;
  readonly spares: Duplex[];
  readonly received: { inc(by?: number): void } | undefined;
  readonly receiveFailures: { inc(by?: number): void } | undefined;
  readonly queued: { set(bytes: number): void } | undefined;
  roundTripMs: number | undefined;
}

class HttpPeers implements PeerTransport, PortHost {
  readonly presence: Presence;
  readonly pages: PeerPageServer;
  readonly #seldom: OncePerMinute;
  readonly #port: PeerPort;
  readonly #peers = new Map<MemberId, Peer>();
  #members: readonly PeerAddress[] = [];
  #listener: Listener | undefined;
  #context: PeerContext | undefined;
  #cancelCheck: CancelTimer | undefined;
  #isDialed = false;
  #closed = false;

  constructor(private readonly options: PeerTransportOptions) {
    const { clock } = options;
    this.#seldom = new OncePerMinute(() => clock.monotonicMs());
    this.presence = new Presence(
      () => clock.monotonicMs(),
      (id, active) => this.#activeChanged(id, active),
    );
    this.pages = new PeerPageServer(options.pages, (what, address) =>
      this.#port.warnRefused(what, undefined, address),
    );
    this.#port = new PeerPort(this, { options, seldom: this.#seldom });
  }

  async listen(): Promise<readonly string[]> {
    this.#listener = await listen({
      urls: this.options.listenUrls,
      grpc: this.#port,
      http: this.pages.http1(this.#routes()),
      firstByteTimeoutMs: this.options.helloTimeoutMs ?? helloTimeoutMs,
      connectionsMax,
      reserved: reservedFor.peers,
      ...this.options.security,
      log: (message, fields) => this.options.log.warn(message, { ...fields, port: "peer" }),
    });
    // A managed member can wait for a long time before it starts, and idle connections must not pile up meanwhile.
    if (this.options.answerManaged !== undefined) this.#scheduleCheck(timesOf(this.options).checkMs);
    return this.#listener.urls;
  }

  #routes(): Map<string, (request: PageRequest) => PageOutcome> {
    const { gate, answerManaged } = this.options;
    const routes = new Map<string, (request: PageRequest) => PageOutcome>();
    routes.set(offerPath, (request) => this.#port.offered(request));
    if (gate !== undefined) routes.set(secretPath, (request) => void this.#authenticate(gate, request));
    if (answerManaged !== undefined) {
      const refused = (reason: string, address: string) => this.#port.warnRefused(reason, undefined, address);
      const server = new ManagedRequestServer(answerManaged, gate, refused);
      routes.set(managedPath, (request) => server.answer(request));
    }
    return routes;
  }

  async #authenticate(gate: SecretGate, request: PageRequest): Promise<void> {
    const socket = request.takeOver();
    const outcome = await gate.verify(socket);
    if (outcome === "accepted") this.#listener?.serveAgain(socket as Socket);
    else if (outcome === "wrong") this.#port.warnRefused(wrongSecret, undefined, request.address);
  }

  // The methods of `Peers`.

  start(identity: PeerIdentity, handler: PeerHandler): void {
    const context: PeerContext = {
      options: this.options,
      seldom: this.#seldom,
      identity,
      handler,
      budget: new OutputBudget(answerBytesInFlightMax),
      ...timesOf(this.options),
    };
    this.#context = context;
    this.setMembers(this.#members);
    this.#scheduleCheck(context.checkMs);
  }

  setMembers(members: readonly PeerAddress[]): void {
    const context = this.#context;
    this.#members = members;
    if (context === undefined || this.#closed) return;
    const { identity } = context;
    const present = new Set(members.map(({ id }) => id));
    for (const [id, peer] of this.#peers) if (!present.has(id)) void this.#forget(id, peer);
    this.presence.retain((id) => present.has(id));
    for (const { id, peerUrls } of members) {
      if (id === identity.memberId) continue;
      const known = this.#peers.get(id);
      if (known === undefined) this.#peers.set(id, this.#connect(context, id, peerUrls));
      else for (const way of [known.urgent, known.bulk, known.files]) way.setUrls(peerUrls);
    }
  }

  send(messages: readonly PeerMessage[]): boolean {
    let all = true;
    for (const message of messages) {
      const peer = this.#peers.get(message.to);
      if (peer === undefined || !sendTo(peer, message)) all = false;
    }
    return all;
  }

  flush(): void {
    for (const { urgent, bulk } of this.#peers.values()) {
      urgent.flush();
      bulk.flush();
    }
  }

  fetchPiece(from: MemberId, name: string, offset: number, bytesMax: number): Promise<Uint8Array> {
    const peer = this.#peers.get(from);
    if (peer === undefined) return Promise.reject(new Error(`${hexId(from)} is not a member`));
    return peer.files.fetch({ name, offset, bytesMax });
  }

  activeSinceMs(id: MemberId): number | undefined {
    return this.presence.activeSinceMs(id);
  }

  newestLevel(id: MemberId): number | undefined {
    const levels = this.presence.levels(id);
    // A member that holds a level may have connected before it knew that the cluster is above it.
    return levels && levelsAt(this.#context!.identity.levels().oldest, levels).newest;
  }

  isIncompatible(id: MemberId): boolean {
    return this.#port.isIncompatible(id);
  }

  isAbsent(id: MemberId): boolean {
    return this.#peers.get(id)?.urgent.isAbsent === true;
  }

  roundTripMs(id: MemberId): number | undefined {
    const peer = this.#peers.get(id);
    return peer?.urgent.open === true ? peer.roundTripMs : undefined;
  }

  get isDialed(): boolean {
    return this.#isDialed;
  }

  async leadsHere(url: string): ReturnType<PeerTransport["leadsHere"]> {
    return this.#context !== undefined && leadsHere(this.#context, url);
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    this.#cancelCheck?.();
    this.#listener?.stopAccepting();
    // A member that is stopping must not receive messages.
    this.#port.close();
    const gone = [...this.#peers].map(([id, peer]) => this.#forget(id, peer));
    // Waits until the last messages are sent, such as the one that hands leadership over.
    await Promise.all(gone);
    await this.#listener?.close();
  }

  // These methods implement `PortHost`. `#port` calls them to handle incoming connections.

  get context(): PeerContext | undefined {
    return this.#closed ? undefined : this.#context;
  }

  isMember(id: MemberId): boolean {
    return this.#peers.has(id);
  }

  greeted(id: MemberId, incarnation: bigint, isOffered: boolean): void {
    if (!isOffered) this.#isDialed = true;
    const peer = this.#peers.get(id);
    peer?.urgent.greeted(incarnation);
    peer?.bulk.greeted(incarnation);
  }

  spared(id: MemberId, socket: Duplex): void {
    const peer = this.#peers.get(id);
    if (peer === undefined) {
      socket.destroy();
      return;
    }
    const { spares, urgent, bulk } = peer;
    // At the limit, close the oldest spare connection, which is the most likely to be broken.
    if (spares.length >= sparesMax) spares.shift()!.destroy();
    spares.push(socket);
    socket.on("close", () => {
      if (spares.includes(socket)) spares.splice(spares.indexOf(socket), 1);
    });
    if (!urgent.useSpare()) bulk.useSpare();
  }

  received(id: MemberId, bytes: number): void {
    this.#peers.get(id)?.received?.inc(bytes);
  }

  receiveFailed(id: MemberId): void {
    this.#peers.get(id)?.receiveFailures?.inc();
  }

  // Creates everything that connects this member to another one.

  #connect(context: PeerContext, id: MemberId, urls: readonly string[]): Peer {
    const to = hexId(id);
    const { metrics } = this.options;
    const sent = metrics?.peerSentBytes.of(to);
    const failures = metrics?.peerSendFailures.of(to);
    const roundTrips = metrics?.peerRoundTrip.of(to);
    const local = hexId(context.identity.memberId);
    metrics?.knownPeers.of(local, to).set(1);
    metrics?.activePeers.of(local, to).set(0);
    const spares: Duplex[] = [];
    const events = (measures: boolean): LaneEvents => ({
      spare: () => spares.pop(),
      isSuperseded: (incarnation) => this.presence.isSuperseded(id, incarnation),
      sent: (bytes) => sent?.inc(bytes),
      dropped: (messages) => failures?.inc(messages),
      roundTrip: (ms) => {
        if (!measures) return;
        roundTrips?.observe(ms / 1000);
        const peer = this.#peers.get(id);
        if (peer !== undefined) peer.roundTripMs = ms;
      },
    });
    const urgent = new Lane(context, id, "urgent", urls, events(true));
    const bulk = new Lane(context, id, "bulk", urls, events(false));
    return {
      urgent,
      bulk,
      appends: new CompressingQueue(bulk, context.handler.compressor),
      files: new FileClient(context, id, urls, () => (urgent.isOpenBySpare ? spares.pop() : undefined)),
      offers: new Offers(context, id, (socket) => this.#port.accept(socket, true)),
      spares,
      received: metrics?.peerReceivedBytes.of(to),
      receiveFailures: metrics?.peerReceiveFailures.of(to),
      queued: metrics?.peerQueuedBytes.of(to),
      roundTripMs: undefined,
    };
  }

  #forget(id: MemberId, { urgent, bulk, files, offers, spares }: Peer): Promise<unknown> {
    this.#peers.delete(id);
    files.close();
    offers.close();
    for (const socket of spares.splice(0)) socket.destroy();
    const gone = Promise.all([urgent.close(), bulk.close()]);
    const { metrics } = this.options;
    const local = hexId(this.#context?.identity.memberId ?? 0n);
    metrics?.knownPeers.drop(local, hexId(id));
    metrics?.activePeers.drop(local, hexId(id));
    metrics?.peerQueuedBytes.drop(hexId(id));
    return gone;
  }

  #activeChanged(id: MemberId, active: boolean): void {
    const { metrics, log } = this.options;
    const [local, remote] = [hexId(this.#context?.identity.memberId ?? 0n), hexId(id)];
    if (this.#peers.has(id)) metrics?.activePeers.of(local, remote).set(active ? 1 : 0);
    if (!active) metrics?.disconnectedPeers.of(local, remote).inc();
    if (active) log.info(etcdLines.connected, { member: remote });
    else if (!this.#closed) {
      warnSeldom({ options: this.options, seldom: this.#seldom }, remote, etcdLines.disconnected, {
        member: remote,
      });
    }
  }

  /**
   * Checks all connections at a fixed interval. If the timer fires late, this process was paused. The pause does not
   * count towards the connections' timeouts, because the other members did not cause it.
   */
  #scheduleCheck(checkMs: number): void {
    const { clock } = this.options;
    const dueMs = clock.monotonicMs() + checkMs;
    this.#cancelCheck?.();
    this.#cancelCheck = clock.after(checkMs, () => {
      const nowMs = clock.monotonicMs();
      const lateMs = Math.max(0, nowMs - dueMs);
      for (const [id, { urgent, bulk, files, offers, queued }] of this.#peers) {
        queued?.set(urgent.queuedBytes + bulk.queuedBytes);
        urgent.check(nowMs, lateMs);
        bulk.check(nowMs, lateMs);
        files.check(nowMs, lateMs);
        offers.check(urgent.url, this.presence.activeSinceMs(id) !== undefined);
      }
      this.#port.check(nowMs, lateMs);
      this.options.gate?.check();
      this.#scheduleCheck(checkMs);
    });
  }
}

/**
 * Appends and proposals always take the bulk lane, because they may be large and must stay in order. Peer calls and
 * their answers take it only if they are large.
 */
function sendTo({ urgent, bulk, appends }: Peer, message: PeerMessage): boolean {
  switch (message.kind) {
    case "append":
      return appends.send(message);
    case "propose":
      return bulk.send(message);
    case "call":
    case "call-answer":
      return (message.body.length > urgentMessageBytesMax ? bulk : urgent).send(message);
    default:
      return urgent.send(message);
  }
}
