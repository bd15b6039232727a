/** The client side of streams: renewals of leases, and watch streams with fast and slow readers. */
import { create } from "@bufbuild/protobuf";
import {
  LeaseKeepAliveRequestSchema,
  type WatchRequest,
  type WatchRequestSchema,
  type WatchResponseSchema,
} from "../../src/proto/gen/etcd/rpc_pb";
import type { LeaseService } from "../../src/service/rpc/lease";
import type { WatchService } from "../../src/service/watch/watch";
import { type Answer, type Call } from "../../src/api/call";
import { type Caller, thisMember } from "../../src/api/caller";
import { EncodedMessage } from "../../src/proto/encoded-message";
import { fieldsOf } from "./replies";

/** Renews a lease once. Resolves with its TTL in seconds, or 0 if it no longer exists. */
export async function renewOnce(service: LeaseService, id: bigint, call: Call): Promise<number> {
  let ttlSeconds: number | undefined;
  await service.leaseKeepAlive(
    {
      requests: (async function* () {
        yield create(LeaseKeepAliveRequestSchema, { ID: id });
      })(),
      send(message) {
        ttlSeconds = message instanceof EncodedMessage ? fieldsOf(message).number(3) : Number(message.TTL);
        return true;
      },
      drained: () => Promise.resolve(),
    },
    call,
  );
  if (ttlSeconds === undefined) throw new Error("a renewal ended without an answer");
  return ttlSeconds;
}

/** One watch stream. It ends when the client or the member closes it. */
export class WatchClient {
  readonly #waiting: WatchRequest[] = [];
  #wake: (() => void) | undefined;
  #ended = false;
  #cancelled: (() => void) | undefined;
  #room: number;
  #drained: PromiseWithResolvers<void> | undefined;
  readonly #capacity: number;

  /**
   * `received` is called with each message. `full` is called when the reader is too slow, and must call
   * {@link makeRoom} later. `ended` is called once if the member ends the stream.
   */
  constructor(
    service: WatchService,
    options: {
      /** By default somebody who may watch everything. */
      readonly caller?: Caller;
      readonly capacity: number;
      readonly received: (message: EncodedMessage) => void;
      readonly full: () => void;
      readonly ended: (error: unknown) => void;
    },
  ) {
    this.#capacity = options.capacity;
    this.#room = options.capacity;
    const call: Call = {
      caller: options.caller ?? thisMember,
      canceled: false,
      onCancel: (listener) => {
        this.#cancelled = listener;
      },
    };
    service
      .watch(
        {
          requests: this.#requests(),
          send: (message: Answer<typeof WatchResponseSchema>) => {
            if (!(message instanceof EncodedMessage)) throw new Error("watch answers are encoded by the hub");
            if (!this.#ended) options.received(message);
            if (--this.#room > 0) return true;
            if (this.#drained === undefined) {
              this.#drained = Promise.withResolvers<void>();
              options.full();
            }
            return false;
          },
          drained: () => this.#drained?.promise ?? Promise.resolve(),
        } satisfies Parameters<typeof service.watch>[0],
        call,
      )
      .catch((error: unknown) => {
        if (this.#ended) return;
        this.#ended = true;
        options.ended(error);
      });
  }

  async *#requests(): AsyncGenerator<WatchRequest, void, typeof WatchRequestSchema> {
    while (!this.#ended) {
      const next = this.#waiting.shift();
      if (next !== undefined) yield next;
      else await new Promise<void>((resolve) => (this.#wake = resolve));
    }
  }

  get ended(): boolean {
    return this.#ended;
  }

  ask(request: WatchRequest): void {
    this.#waiting.push(request);
    this.#wake?.();
  }

  makeRoom(): void {
    this.#room = this.#capacity;
    const drained = this.#drained;
    this.#drained = undefined;
    drained?.resolve();
  }

  /** Disconnects the client. */
  close(): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#wake?.();
    this.#cancelled?.();
  }
}
