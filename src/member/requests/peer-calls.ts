/**
 * RPCs between members, for example to promote a learner or to read a lease's remaining TTL. If a message is lost, the
 * call times out. The caller then does not know whether the call had an effect.
 */
import { QuotaError, refuse, type RefusalName, refusals, StoreError } from "../../base/errors";
import { hexId, type MemberId } from "../../base/ids";
import type { QuotaBreach } from "../../base/domain/quota";
import type { MemberMessage } from "./peer-message";
import type { CancelTimer, Clock } from "../../base/ports";
import { DuplicateFilter } from "./duplicate-filter";

/** The most calls that may wait for an answer. Further ones are refused. */
const pendingMax = 4_096;
/** The most incoming calls that this member handles concurrently. Further ones are refused. */
const servingMax = 4_096;

/**
 * Starts an error text that continues with the JSON of a `QuotaBreach`. Quotas require feature level 5, so every member
 * that can receive this text can parse it.
 */
const breachPrefix = "quotaExceeded ";

type CallRequest = Extract<MemberMessage, { kind: "call" }>;
type CallReply = Extract<MemberMessage, { kind: "call-answer" }>;

/**
 * Handles the calls of one method. If it rejects with a `StoreError` made by {@link refuse}, the caller gets
 * the same error. For any other error the caller gets a {@link PeerCallError}.
 */
type AnswerMethod = (from: MemberId, body: Uint8Array) => Promise<Uint8Array>;

/**
 * A call failed: it could not be sent, or the other member's handler failed. The text is meant for the log.
 * If `sent` is false, the call certainly had no effect.
 */
export class PeerCallError extends Error {
  override readonly name = "PeerCallError";

  constructor(
    message: string,
    readonly sent: boolean,
  ) {
    super(message);
  }
}

interface PeerCallsParts {
  readonly self: MemberId;
  readonly incarnation: bigint;
  readonly clock: Clock;
  readonly send: (message: MemberMessage) => void;
}

interface PendingCall {
  readonly to: MemberId;
  readonly resolve: (body: Uint8Array) => void;
  readonly reject: (error: Error) => void;
  readonly cancelTimer: CancelTimer;
}

export class PeerCalls {
  readonly #parts: PeerCallsParts;
  readonly #methods = new Map<string, AnswerMethod>();
  readonly #pending = new Map<number, PendingCall>();
  readonly #received = new DuplicateFilter();
  #lastId = 0;
  #serving = 0;
  #stopped = false;

  constructor(parts: PeerCallsParts) {
    this.#parts = parts;
  }

  /** Registers the handler of a method. It runs at most once for each call. */
  answer(method: string, handler: AnswerMethod): void {
    this.#methods.set(method, handler);
  }

  /**
   * Calls `method` on a member, and resolves with the response body. A call to this member itself sends no message. The
   * promise rejects with one of these:
   * - the `StoreError` that the other member returned
   * - `timeout`, if no response arrived in time
   * - `stopped`, if this member stops
   * - a {@link PeerCallError}
   */
  call(to: MemberId, method: string, body: Uint8Array, timeoutMs: number): Promise<Uint8Array> {
    const { self, incarnation, clock, send } = this.#parts;
    if (this.#stopped) return Promise.reject(refuse("stopped"));
    if (to === self) return this.#handle(self, method, body);
    if (this.#pending.size >= pendingMax) return Promise.reject(refuse("requestTooManyRequests"));
    const id = ++this.#lastId;
    return new Promise((resolve, reject) => {
      const cancelTimer = clock.after(timeoutMs, () => {
        this.#pending.delete(id);
        reject(refuse("timeout"));
      });
      this.#pending.set(id, { to, resolve, reject, cancelTimer });
      send({ kind: "call", from: self, to, incarnation, id, method, body });
    });
  }

  receive(message: CallRequest | CallReply): void {
    if (message.kind === "call") this.#answer(message);
    else this.#settle(message);
  }

  #answer(request: CallRequest): void {
    const { from, incarnation, id, method, body } = request;
    if (this.#stopped || !this.#received.accept(from, incarnation, id)) return;
    if (this.#serving >= servingMax) {
      this.#reply(request, "refused", Buffer.from("requestTooManyRequests"));
      return;
    }
    this.#serving++;
    this.#handle(from, method, body).then(
      (answer) => {
        this.#serving--;
        this.#reply(request, "ok", answer);
      },
      (error: unknown) => {
        this.#serving--;
        const name = error instanceof StoreError ? error.refusal : undefined;
        if (error instanceof QuotaError)
          this.#reply(request, "refused", Buffer.from(breachPrefix + JSON.stringify(error.breach)));
        else if (name === undefined) this.#reply(request, "failed", Buffer.from(String(error)));
        else this.#reply(request, "refused", Buffer.from(name));
      },
    );
  }

  async #handle(from: MemberId, method: string, body: Uint8Array): Promise<Uint8Array> {
    const handler = this.#methods.get(method);
    if (handler === undefined) throw new PeerCallError(`unknown method ${JSON.stringify(method)}`, true);
    return handler(from, body);
  }

  #reply({ from, incarnation, id }: CallRequest, outcome: CallReply["outcome"], body: Uint8Array): void {
    if (this.#stopped) return;
    const { self, send } = this.#parts;
    send({ kind: "call-answer", from: self, to: from, incarnation, id, outcome, body });
  }

  #settle({ from, incarnation, id, outcome, body }: CallReply): void {
    if (incarnation !== this.#parts.incarnation) return;
    const call = this.#pending.get(id);
    if (call === undefined || call.to !== from) return;
    this.#pending.delete(id);
    call.cancelTimer();
    if (outcome === "ok") return call.resolve(body);
    const text = Buffer.from(body).toString();
    if (outcome === "refused" && text.startsWith(breachPrefix))
      return call.reject(new QuotaError(JSON.parse(text.slice(breachPrefix.length)) as QuotaBreach));
    if (outcome === "refused" && Object.hasOwn(refusals, text)) {
      return call.reject(refuse(text as RefusalName));
    }
    call.reject(new PeerCallError(`member ${hexId(from)}: ${text}`, true));
  }

  stop(): void {
    this.#stopped = true;
    for (const { reject, cancelTimer } of this.#pending.values()) {
      cancelTimer();
      reject(refuse("stopped"));
    }
    this.#pending.clear();
  }
}
