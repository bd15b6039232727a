/**
 * RPCs between members, for example to promote a learner or to read a lease's remaining TTL. If a message is lost, the
 * call times out. The caller then does not know whether the call had an effect.
 */
import { assert } from "../../base/assert";
import { QuotaError, refuse, type RefusalName, refusals, StoreError } from "../../base/errors";
import { hexId, type MemberId, noMember } from "../../base/ids";
import type { QuotaBreach } from "../../base/domain/quota";
import type { MemberMessage } from "./peer-message";
import type { PeerMethod } from "./peer-method";
import type { CancelTimer, Clock } from "../../base/ports";
import { DuplicateFilter } from "./duplicate-filter";

/** The most calls that may wait for an answer. Further ones are refused. */
const pendingMax = 4_096;
/** The most incoming calls that this member handles concurrently. Further ones are refused. */
const servingMax = 4_096;

/** The prefix of an error message whose remainder is a `QuotaBreach` in JSON. */
const breachPrefix = "quotaExceeded ";

type CallRequest = Extract<MemberMessage, { kind: "call" }>;
type CallReply = Extract<MemberMessage, { kind: "call-answer" }>;

type Handler<Request, Response> = (request: Request, from: MemberId) => Response | Promise<Response>;
type TimeoutArgument<Timeout> = Timeout extends number ? [timeoutMs?: number] : [timeoutMs: number];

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
  readonly leader: () => MemberId;
  readonly members: () => readonly { readonly ID: MemberId; readonly name: string }[];
}

interface PendingCall {
  readonly to: MemberId;
  readonly resolve: (body: Uint8Array) => void;
  readonly reject: (error: Error) => void;
  readonly cancelTimer: CancelTimer;
}

export class PeerCalls {
  /** True while handlers are still being registered. A call without one is then not mistaken for an unsupported one. */
  isStarting = false;
  readonly #methods = new Map<string, Handler<Uint8Array, Uint8Array>>();
  readonly #pending = new Map<number, PendingCall>();
  readonly #received = new DuplicateFilter();
  #lastId = 0;
  #serving = 0;
  #stopped = false;

  constructor(private readonly parts: PeerCallsParts) {}

  /**
   * Registers the handler of a method. It runs at most once for each call. If it throws a `StoreError` made by
   * {@link refuse}, the caller gets the same error. For any other error the caller gets a {@link PeerCallError}.
   */
  answer<Request, Response>(
    method: PeerMethod<Request, Response>,
    handler: Handler<Request, NoInfer<Response>>,
  ): void {
    this.answerLazily(method, (decode, from) => handler(decode(), from));
  }

  /** Like {@link answer}, for a handler whose own state, such as not being the leader, counts before an invalid request. */
  answerLazily<Request, Response>(
    { name, request, response }: PeerMethod<Request, Response>,
    handler: Handler<() => Request, NoInfer<Response>>,
  ): void {
    assert(!this.#methods.has(name), `the peer method "${name}" has two handlers`);
    this.#methods.set(name, async (body, from) =>
      response.encode(await handler(() => request.decode(body), from)),
    );
  }

  /**
   * Calls `method` on a member, and resolves with the response. A call to this member itself sends no message. The
   * promise rejects with one of these:
   * - the `StoreError` that the other member returned
   * - `timeout`, if no response arrived in time
   * - `stopped`, if this member stops
   * - a {@link PeerCallError}
   * - the error of the codec, if the response is invalid
   */
  async call<Request, Response, Timeout extends number | undefined>(
    to: MemberId,
    method: PeerMethod<Request, Response, Timeout>,
    request: NoInfer<Request>,
    ...[timeoutMs]: TimeoutArgument<Timeout>
  ): Promise<Response> {
    const body = method.request.encode(request);
    return method.response.decode(await this.#send(to, method.name, body, timeoutMs ?? method.timeoutMs!));
  }

  /** Like {@link call}, to the member that this one knows as the leader. Rejects with `noLeader` if there is none. */
  callLeader<Request, Response, Timeout extends number | undefined>(
    method: PeerMethod<Request, Response, Timeout>,
    request: NoInfer<Request>,
    ...timeout: TimeoutArgument<Timeout>
  ): Promise<Response> {
    const leader = this.parts.leader();
    return leader === noMember
      ? Promise.reject(refuse("noLeader"))
      : this.call(leader, method, request, ...timeout);
  }

  /**
   * Calls all members at once. `response` is undefined for those whose call failed. If `own` is given, it provides the
   * response of this member, and its errors are thrown.
   */
  callAll<Request, Response extends object>(
    method: PeerMethod<Request, Response, number>,
    request: NoInfer<Request>,
    own?: () => Response | Promise<Response>,
  ): Promise<{ id: MemberId; name: string; response: Response | undefined }[]> {
    const { self, members } = this.parts;
    const ask = (id: MemberId) =>
      own && id === self ? own() : this.call(id, method, request).catch(() => undefined);
    return Promise.all(members().map(async ({ ID, name }) => ({ id: ID, name, response: await ask(ID) })));
  }

  #send(to: MemberId, method: string, body: Uint8Array, timeoutMs: number): Promise<Uint8Array> {
    const { self, incarnation, clock, send } = this.parts;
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
        else if (name === undefined)
          this.#reply(
            request,
            "failed",
            Buffer.from(error instanceof PeerCallError ? error.message : String(error)),
          );
        else this.#reply(request, "refused", Buffer.from(name));
      },
    );
  }

  async #handle(from: MemberId, method: string, body: Uint8Array): Promise<Uint8Array> {
    const handler = this.#methods.get(method);
    if (handler === undefined && this.isStarting) throw new PeerCallError("still starting", true);
    if (handler === undefined) throw new PeerCallError(`unknown method ${JSON.stringify(method)}`, true);
    return handler(body, from);
  }

  #reply({ from, incarnation, id }: CallRequest, outcome: CallReply["outcome"], body: Uint8Array): void {
    if (this.#stopped) return;
    const { self, send } = this.parts;
    send({ kind: "call-answer", from: self, to: from, incarnation, id, outcome, body });
  }

  #settle({ from, incarnation, id, outcome, body }: CallReply): void {
    if (incarnation !== this.parts.incarnation) return;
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
