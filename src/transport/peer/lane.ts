/**
 * A lane is a queue and a connection that carry messages to one other member. There are two lanes to each member, so
 * that small urgent messages never wait behind appends. When a connection fails, the queued messages are lost.
 */
import type { Duplex } from "node:stream";
import type { Run } from "../../base/compression/entry-compressor";
import { floorOf } from "../../base/feature-level";
import { hexId, type MemberId } from "../../base/ids";
import type { LogEnd } from "../../member/ports";
import type { PeerMessage } from "../../member/requests/peer-message";
import type { CancelTimer } from "../../base/ports";
import { Http2ClientSession } from "../../client/http2/client-session";
import { type ClientReceiver, type ClientStream, ResponseHeaders } from "../../client/http2/client-stream";
import { NodeSocket } from "../http2/node-socket";
import { ByteWriter } from "./bytes";
import { encodeMessage } from "./codec";
import { isEncrypted } from "../is-encrypted";
import { type PeerContext, Silence, warnSeldom, withoutNumbers } from "./context";
import { dial, targetOf } from "./dial";
import {
  helloHeaders,
  type LaneName,
  messagePaths,
  readId,
  readRefusal,
  refusals,
  saysFresh,
} from "./handshake";
import {
  dialingQueueBytesMax,
  lingerMs,
  messageBytesMax,
  queueBytesKept,
  queueBytesMax,
  queueMessagesMax,
  retryFirstMs,
  retryLastMs,
  retryRefusedMs,
  settledMs,
} from "./limits";
import { etcdLines } from "./etcd-log-lines";

/**
 * The error text for a TLS connection that closes before any response. Most likely the other member has rejected our
 * client certificate. In TLS 1.3 that happens after our side of the handshake has finished, so we see only a closed
 * connection. The words in parentheses are copied from etcd, because scripts search for them.
 */
const certificateRefused =
  "closed without a response; the peer may have rejected this certificate (remote error: tls: bad certificate)";

/** The end offsets of sent messages are removed from `Lane.#ends` in batches of this size. */
const sentEndsMax = 4096;
const refusalBytesMax = 4096;

export interface LaneEvents {
  /** Called with the number of bytes that were passed to the connection. */
  sent(bytes: number): void;
  /** Called when messages were dropped here, because there is no connection or the queue is full. */
  dropped(messages: number): void;
  roundTrip(ms: number): void;
  /** Takes an unused reverse connection opened by the other member, if there is one (`transport/peer/offers.ts`). */
  spare(): Duplex | undefined;
  /** Whether the other member's process `incarnation` has been replaced by a newer process that is now connected. */
  isSuperseded(incarnation: bigint): boolean;
}

export class Lane implements ClientReceiver {
  #urlAt = 0;
  #state: "waiting" | "dialing" | "greeting" | "open" | "closed" = "waiting";
  #bySpare = false;
  #failures = 0;
  /** How many attempts in a row have failed because nothing listens at the URL. */
  #absences = 0;
  #attemptedAtMs = -Infinity;
  #openedAtMs = 0;
  #cancel: CancelTimer | undefined;
  #session: Http2ClientSession | undefined;
  #stream: ClientStream | undefined;
  #silence: Silence | undefined;
  #pingSentAtMs: number | undefined;
  /** Identifies the peer's current process. Taken from the handshake response. */
  #incarnation: bigint | undefined;
  /** The end of this member's log, as it was sent in the last handshake. */
  #introducedLogEnd: LogEnd | undefined;
  #status = 0;
  #answer = new ResponseHeaders();
  #answerBody = "";
  /** The encoded messages. The bytes before offset `#sentTo` have been sent. That offset may be inside a message. */
  #queue = new ByteWriter();
  #sentTo = 0;
  /**
   * The end offset of each queued message. To get an offset into `#queue`, subtract `#shifted`, the number of bytes
   * removed from the front of the queue.
   */
  #ends: number[] = [];
  #firstEnd = 0;
  #shifted = 0;
  #writeWanted = false;
  #gone: (() => void) | undefined;

  constructor(
    private readonly context: PeerContext,
    private readonly to: MemberId,
    private readonly name: LaneName,
    private urls: readonly string[],
    private readonly events: LaneEvents,
  ) {
    this.#attempt();
  }

  get open(): boolean {
    return this.#state === "open";
  }

  /** The peer URL of the open connection. Undefined if the lane is down, or if the other member dialed. */
  get url(): string | undefined {
    return this.open && !this.#bySpare ? this.urls[this.#urlAt % this.urls.length] : undefined;
  }

  /** Whether nothing listens at any of the member's URLs. */
  get isAbsent(): boolean {
    return !this.open && this.#absences >= Math.max(1, this.urls.length);
  }

  /** Whether the lane is open over a reverse connection, dialed by the other member (`transport/peer/offers.ts`). */
  get isOpenBySpare(): boolean {
    return this.open && this.#bySpare;
  }

  get queuedBytes(): number {
    return this.#queue.end - this.#sentTo;
  }

  get queuedMessages(): number {
    return this.#ends.length - this.#firstEnd;
  }

  setUrls(urls: readonly string[]): void {
    if (urls.length === this.urls.length && urls.every((url, at) => url === this.urls[at])) return;
    this.urls = urls;
    this.#urlAt = 0;
    this.kick();
  }

  /**
   * Queues a message, to be sent at the end of this event-loop turn. Returns false if the queue is full or the lane is
   * down.
   *
   * While the lane is connecting, only proposals are refused. A queued proposal would be lost if connecting failed, so
   * the caller keeps it until the lane is open. With `runs`, an append is sent in compressed form.
   */
  send(message: PeerMessage, runs?: readonly Run[]): boolean {
    if (this.#state === "waiting" || this.#state === "closed") {
      this.events.dropped(1);
      return false;
    }
    if (message.kind === "propose" && this.#state !== "open") return false;
    const start = this.#queue.end;
    encodeMessage(this.#queue, message, runs);
    const bytesMax = this.#state === "open" ? queueBytesMax[this.name] : dialingQueueBytesMax;
    const tooLong = this.#queue.end - start > messageBytesMax;
    // An empty queue accepts even a message larger than `bytesMax`. Otherwise such a message could never be sent.
    const isFull = this.#sentTo < start && this.queuedBytes > bytesMax;
    if (tooLong || isFull || this.queuedMessages >= queueMessagesMax[this.name]) {
      this.#refuseMessage(start, message.kind, tooLong);
      return false;
    }
    this.#ends.push(this.#queue.end + this.#shifted);
    if (this.#state !== "open" || this.#writeWanted) return true;
    this.#writeWanted = true;
    this.#stream!.wantWritable();
    return true;
  }

  /** Sends the queued messages now, as far as flow control and the socket allow. */
  flush(): void {
    if (this.#writeWanted) this.#session?.flush();
  }

  /**
   * Called when the other member has connected to this one. Reconnects if the lane is down. Also reconnects if the
   * other member has restarted since the lane was opened.
   */
  greeted(incarnation: bigint): void {
    if (this.#state !== "open" || this.#incarnation === incarnation) this.kick();
    else this.#session?.destroy("a newer process of the member has connected");
  }

  /** Shortens the wait before the next reconnect. Called when the peer has connected to us, or its URLs changed. */
  kick(): void {
    if (this.#state !== "waiting") return;
    const { clock } = this.context.options;
    const waitMs = this.#attemptedAtMs + retryFirstMs - clock.monotonicMs();
    this.#cancel?.();
    if (waitMs <= 0) this.#attempt();
    else this.#cancel = clock.after(waitMs, () => this.#attempt());
  }

  /**
   * If the lane is down, takes an unused reverse connection that the other member has opened (see
   * `transport/peer/offers.ts`). Returns true if one was taken.
   */
  useSpare(): boolean {
    if (this.#state !== "waiting" && this.#state !== "dialing") return false;
    const socket = this.events.spare();
    if (socket === undefined) return false;
    this.#cancel?.();
    this.#attemptedAtMs = this.context.options.clock.monotonicMs();
    this.#bySpare = true;
    this.#greet(hexId(this.to), socket);
    return true;
  }

  /**
   * Sends a ping, or closes the connection if nothing has been received for too long. `lateMs` is how late the caller's
   * timer fired.
   */
  check(nowMs: number, lateMs: number): void {
    const session = this.#session;
    if (session === undefined || this.#silence === undefined) return;
    const heard = session.heard;
    session.heard = false;
    const silentMs = this.#silence.check(nowMs, heard, lateMs);
    if (silentMs > this.context.deadMs) {
      session.destroy(`no data received for ${Math.round(silentMs)} ms`);
      return;
    }
    if (this.#pingSentAtMs !== undefined) return;
    this.#pingSentAtMs = nowMs;
    session.ping();
  }

  /** Sends as much of the queue as flow control allows, then closes the connection. Resolves once it is closed. */
  close(): Promise<void> {
    if (this.#state === "closed") return Promise.resolve();
    this.#state = "closed";
    this.#cancel?.();
    const session = this.#session;
    if (session === undefined) return Promise.resolve();
    session.finish();
    return new Promise((resolve) => {
      this.#gone = resolve;
      this.#cancel = this.context.options.clock.after(lingerMs, () => session.destroy("closed"));
    });
  }

  // How connections begin and end.

  #attempt(): void {
    const { options, dialTimeoutMs } = this.context;
    this.#attemptedAtMs = options.clock.monotonicMs();
    this.#cancel = undefined;
    const url = this.urls[this.#urlAt % Math.max(1, this.urls.length)];
    const target = url === undefined ? "the member has no peer URL" : targetOf(url);
    if (typeof target === "string") {
      this.#failed(`${url ?? ""}: ${target}`, retryRefusedMs);
      return;
    }
    this.#state = "dialing";
    this.#bySpare = false;
    this.#cancel = dial(
      target,
      dialTimeoutMs,
      options,
      (socket) => {
        this.#greet(target.authority, socket);
      },
      (reason, kind) => {
        this.#absences = kind === "absent" ? this.#absences + 1 : 0;
        this.#failed(reason);
      },
    );
  }

  #greet(authority: string, socket: Duplex): void {
    const { options, identity, budget, dialTimeoutMs } = this.context;
    this.#state = "greeting";
    this.#status = 0;
    this.#answerBody = "";
    const session = new Http2ClientSession(new NodeSocket(socket), {
      budget,
      authority,
      closed: (reason) => {
        if (this.#session !== session) return;
        const isUnanswered = this.#state === "greeting" && !session.heard;
        this.#lost(isUnanswered && isEncrypted(socket) ? certificateRefused : reason);
      },
      pinged: () => this.#pinged(),
    });
    this.#session = session;
    this.#cancel = options.clock.after(dialTimeoutMs, () =>
      session.destroy(`timed out waiting for a response from ${authority}`),
    );
    session.start();
    this.#introducedLogEnd = identity.logEnd?.();
    this.#stream = session.request(
      "POST",
      messagePaths[this.name],
      helloHeaders(identity, this.to),
      true,
      this,
    );
  }

  onHeaders(status: number, headers: ResponseHeaders): void {
    this.#status = status;
    this.#answer = headers;
    if (status !== 200 || this.#state !== "greeting") return;
    const incarnation = readId(headers.get("keelson-incarnation"));
    if (incarnation === undefined || !this.#answeredByPeer()) {
      this.#session?.destroy("a different member responded at this peer URL");
      return;
    }
    if (Number(headers.get("keelson-protocol")) < floorOf(this.context.identity.levels().newest)) {
      this.#session?.destroy(refusals["incompatible-protocol"].text);
      return;
    }
    const { handler } = this.context;
    if (saysFresh((name) => headers.get(name)) && handler.hasLived?.(this.to) === true) {
      this.#session?.destroy(refusals["lost-data"].text);
      return;
    }
    this.#incarnation = incarnation;
    if (this.events.isSuperseded(incarnation)) {
      this.#session?.destroy("an older process of the member responded at this peer URL");
      return;
    }
    const { clock } = this.context.options;
    this.#cancel?.();
    this.#cancel = undefined;
    this.#state = "open";
    this.#absences = 0;
    this.#openedAtMs = clock.monotonicMs();
    this.#silence = new Silence(this.#openedAtMs);
    this.#pingSentAtMs = this.#openedAtMs;
    this.#session?.ping();
    if (this.queuedBytes === 0) return;
    this.#writeWanted = true;
    this.#stream!.wantWritable();
  }

  onData(bytes: Uint8Array, start: number, end: number): void {
    // The peer sends a response body only if it refuses the stream. The body gives the reason.
    if (this.#answerBody.length > refusalBytesMax || this.#state !== "greeting") return;
    this.#answerBody += Buffer.from(bytes.subarray(start, end)).toString("utf8");
  }

  onEnd(): void {
    if (this.#state === "greeting" && this.#status !== 200) this.#refused();
    else this.#session?.destroy("the member closed the stream");
  }

  onAbandoned(reason: string): void {
    this.#session?.destroy(reason);
  }

  /**
   * Writes queued bytes to the stream. The HTTP/2 session calls this after `wantWritable()`: at the end of the event-loop
   * turn, or later if flow control or the socket blocks sending.
   */
  onWritable(stream: ClientStream): void {
    this.#writeWanted = false;
    const queue = this.#queue;
    const bytes = stream.write(queue.bytes, this.#sentTo, queue.end);
    if (bytes > 0) this.events.sent(bytes);
    this.#sentTo += bytes;
    if (this.#sentTo === queue.end) {
      this.#empty();
      return;
    }
    this.#forgetSent();
    this.#writeWanted = true;
    stream.wantWritable();
  }

  #answeredByPeer(): boolean {
    return (
      readId(this.#answer.get("keelson-from")) === this.to &&
      readId(this.#answer.get("keelson-cluster")) === this.context.identity.clusterId
    );
  }

  #refused(): void {
    const { reason, message, retry } = readRefusal(this.#status, this.#answerBody);
    const gone = this.#status === 410 && this.#answeredByPeer();
    this.#endSession();
    this.#failed(`rejected (${reason}): ${message}`, retry ? undefined : retryRefusedMs, reason);
    const { handler, identity } = this.context;
    if (gone && reason === "removed") handler.removed(this.to);
    if (gone && reason === "lost-data") handler.lostData?.(this.to);
    // Ignore the refusal if the log has changed since the handshake: it may now have the required entry. The retry decides.
    if (gone && reason === "outdated-copy" && Bun.deepEquals(identity.logEnd?.(), this.#introducedLogEnd))
      handler.outdatedCopy?.();
  }

  #lost(reason: string): void {
    const lasted = this.#state === "open" ? this.context.options.clock.monotonicMs() - this.#openedAtMs : 0;
    this.#endSession();
    if (this.#state === "closed") {
      this.#cancel?.();
      this.#gone?.();
      return;
    }
    if (lasted >= settledMs) {
      this.#failures = 0;
      // The connection was stable, so retry the same URL. Step back by one, because `#failed` advances `#urlAt`.
      this.#urlAt += this.urls.length - 1;
    }
    this.#failed(reason);
  }

  #endSession(): void {
    const session = this.#session;
    this.#session = undefined;
    this.#stream = undefined;
    this.#silence = undefined;
    this.#pingSentAtMs = undefined;
    this.#writeWanted = false;
    session?.destroy("refused");
  }

  /** Drops all queued messages, and schedules the next connection attempt. */
  #failed(reason: string, pauseMs?: number, refusal?: string): void {
    const { options } = this.context;
    this.#cancel?.();
    if (this.#state === "closed") return;
    if (this.queuedMessages > 0) this.events.dropped(this.queuedMessages);
    this.#empty();
    this.#state = "waiting";
    this.#urlAt++;
    // If the other member has more URLs to try in this round, use the shortest pause instead of backing off.
    const moreUrls = this.urls.length > 1 && this.#urlAt % this.urls.length !== 0;
    const longestMs = moreUrls
      ? retryFirstMs
      : (pauseMs ?? Math.min(retryLastMs, retryFirstMs * 2 ** Math.min(this.#failures, 20)));
    if (!moreUrls) this.#failures++;
    const waitMs = longestMs * (0.5 + options.rng.below(512) / 1024);
    this.#cancel = options.clock.after(waitMs, () => this.#attempt());
    if (this.useSpare()) return;
    const isForeign = refusal === "wrong-cluster";
    const message = isForeign ? etcdLines.otherClusterAnswered : "a member is unreachable";
    warnSeldom(this.context, `${hexId(this.to)}:${withoutNumbers(reason)}`, message, {
      member: hexId(this.to),
      lane: this.name,
      urls: this.urls,
      reason,
      ...(isForeign ? { error: etcdLines.clusterMismatch } : {}),
    });
  }

  #pinged(): void {
    if (this.#pingSentAtMs === undefined) return;
    this.events.roundTrip(this.context.options.clock.monotonicMs() - this.#pingSentAtMs);
    this.#pingSentAtMs = undefined;
  }

  // Management of the send queue.

  #refuseMessage(start: number, kind: string, tooLong: boolean): void {
    const bytes = this.#queue.end - start;
    this.#queue.end = start;
    this.events.dropped(1);
    const message = tooLong
      ? "a message is too long for the peer protocol"
      : "the send queue for a member is full";
    warnSeldom(this.context, `${hexId(this.to)}:${this.name}`, message, {
      member: hexId(this.to),
      lane: this.name,
      kind,
      bytes,
      queuedBytes: this.queuedBytes,
    });
  }

  #empty(): void {
    if (this.#queue.bytes.length > queueBytesKept) this.#queue = new ByteWriter();
    this.#queue.end = 0;
    this.#sentTo = 0;
    this.#shifted = 0;
    this.#firstEnd = 0;
    if (this.#ends.length > 0) this.#ends = [];
  }

  /** Drops sent messages from `#ends`. Their bytes are dropped from `#queue` once half of the queue has been sent. */
  #forgetSent(): void {
    const sent = this.#sentTo + this.#shifted;
    while (this.#firstEnd < this.#ends.length && this.#ends[this.#firstEnd]! <= sent) this.#firstEnd++;
    if (this.#firstEnd >= sentEndsMax) {
      this.#ends.splice(0, this.#firstEnd);
      this.#firstEnd = 0;
    }
    const queue = this.#queue;
    if (this.#sentTo < queueBytesKept || this.#sentTo * 2 < queue.end) return;
    queue.bytes.copyWithin(0, this.#sentTo, queue.end);
    queue.end -= this.#sentTo;
    this.#shifted += this.#sentTo;
    this.#sentTo = 0;
  }
}
