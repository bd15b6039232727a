/** The gRPC client of `keelson migrate` in virtual time. Its connections break, and its requests arrive late. */
import { create, type DescMessage, type MessageInitShape, type MessageShape } from "@bufbuild/protobuf";
import { type Answer, decodeAnswer } from "../../../src/api/call";
import { GrpcCode, StoreError } from "../../../src/base/errors";
import type { Rng } from "../../../src/base/rng";
import {
  type CallOptions,
  type ClientOptions,
  type ClientStream,
  type MethodName,
  type RequestOf,
  type ResponseOf,
  Unreachable,
} from "../../../src/client/grpc-client";
import { sleep, type StoreClient } from "../../../src/migration/ports";
import type { Clock } from "../../../src/base/ports";
import { EncodedMessage } from "../../../src/proto/encoded-message";
import {
  Auth,
  Cluster,
  KV,
  Lease,
  Maintenance,
  type WatchRequest,
  WatchRequestSchema,
  WatchResponseSchema,
} from "../../../src/proto/gen/etcd/rpc_pb";
import { Move } from "../../../src/proto/gen/keelson/move_pb";

const methods = {
  ...KV.method,
  ...Lease.method,
  ...Maintenance.method,
  ...Auth.method,
  ...Cluster.method,
  ...Move.method,
};
type Methods = typeof methods;
type Reply<Output extends DescMessage> = Answer<Output> | MessageInitShape<Output>;

export type Handlers = {
  readonly [Name in keyof Methods]?: (
    request: MessageShape<Methods[Name]["input"]>,
  ) => Reply<Methods[Name]["output"]> | Promise<Reply<Methods[Name]["output"]>>;
};

export interface Server {
  /** Whether a request may still arrive seconds after its connection broke. */
  readonly getsLateRequests: boolean;
  /** Runs `work` on the member `endpoint`, or else on the one that the client is connected to. */
  serve(endpoint: string | undefined, work: (handlers: Handlers) => Promise<unknown>): Promise<unknown>;
  /** Makes the client connect again, possibly to another member. */
  disconnect?(): void;
  /** Each item is what the watch has to send at that time. */
  watch?(request: WatchRequest): Iterable<MessageInitShape<typeof WatchResponseSchema>>;
}

/** One run of the command. */
export interface CommandProcess {
  readonly clock: Clock;
  readonly rng: Rng;
  /** A killed process sends and receives nothing. What it has sent before still arrives. */
  isKilled: boolean;
  /** False once the faults have ended. */
  hasFaults(): boolean;
  fail(error: unknown): void;
}

export function connectionLost(): Unreachable {
  return new Unreachable("connection reset", false);
}

export class SimulatedClient implements StoreClient {
  constructor(
    readonly options: ClientOptions,
    private readonly process: CommandProcess,
    private readonly server: Server,
    private readonly endpoint?: string,
  ) {}

  at(endpoint: string): SimulatedClient {
    return new SimulatedClient(this.options, this.process, this.server, endpoint);
  }

  close(): void {}

  call<Name extends MethodName>(
    name: Name,
    request: RequestOf<Name>,
    { timeoutMs, signal }: CallOptions = {},
  ): Promise<ResponseOf<Name>> {
    const { process, server } = this;
    const { clock, rng } = process;
    const { promise, resolve, reject } = Promise.withResolvers<ResponseOf<Name>>();
    if (process.isKilled) return promise;
    if (signal?.aborted) return Promise.reject(signal.reason);
    let isOver = false;
    const endAfter = (delayMs: number, end: () => void) =>
      clock.after(delayMs, () => {
        if (isOver || process.isKilled) return;
        isOver = true;
        signal?.removeEventListener("abort", abort);
        end();
      });
    const failAfter = (delayMs: number, error: () => unknown) =>
      endAfter(delayMs, () => {
        if (this.endpoint === undefined) server.disconnect?.();
        reject(error());
      });
    const abort = () => failAfter(0, () => signal?.reason);
    signal?.addEventListener("abort", abort);
    if (timeoutMs !== undefined)
      failAfter(timeoutMs, () => new Unreachable("request timed out", false, GrpcCode.deadlineExceeded));
    const breaks = this.#strikes(server.getsLateRequests ? 15 : 60);
    if (breaks) failAfter(rng.below(10), connectionLost);
    const isLate = breaks && server.getsLateRequests && rng.below(3) === 0;
    clock.after(isLate ? rng.below(3_000) : 0.5, () =>
      server
        .serve(this.endpoint, (handlers) => answer(handlers, name, request))
        .then(
          (response) => endAfter(rng.below(5), () => resolve(response as ResponseOf<Name>)),
          (error: unknown) =>
            error instanceof StoreError ? failAfter(0.5, () => error) : process.fail(error),
        ),
    );
    return promise;
  }

  /** The only streams that the simulated migration opens are watches. */
  async stream<Name extends MethodName>(
    name: Name,
    request: RequestOf<Name>,
    { signal, inParts = false }: CallOptions = {},
  ): Promise<ClientStream<Name>> {
    if (name !== "watch" || this.server.watch === undefined) throw new Error(`${name} is not simulated`);
    const responses = this.server.watch(create(WatchRequestSchema, request as RequestOf<"watch">));
    const stream = {
      receivedBytes: 0,
      isWithinResponse: false,
      isCanceled: false,
      send() {},
      cancel: () => void (stream.isCanceled = true),
      [Symbol.asyncIterator]: () => iterator as AsyncIterator<ResponseOf<Name>>,
    };
    const iterator: AsyncIterator<unknown> = this.#deliver(responses, stream, inParts, signal);
    return stream;
  }

  async *#deliver(
    responses: Iterable<MessageInitShape<typeof WatchResponseSchema>>,
    stream: { receivedBytes: number; isWithinResponse: boolean; readonly isCanceled: boolean },
    inParts: boolean,
    signal: AbortSignal | undefined,
  ) {
    const { clock, rng } = this.process;
    for (const response of responses) {
      const { events = [] } = response;
      // A part may end within a revision, and the connection may break there.
      const cut = inParts && events.length > 1 ? rng.below(events.length) : 0;
      const parts = cut > 0 ? [{ events: events.slice(0, cut) }, { events: events.slice(cut) }] : [response];
      for (const part of parts) {
        if (this.process.isKilled) await Promise.withResolvers().promise;
        if (stream.isCanceled) return;
        if (this.#strikes(100)) throw connectionLost();
        stream.receivedBytes += part.events?.length ?? 0;
        stream.isWithinResponse = part !== parts.at(-1);
        yield create(WatchResponseSchema, part);
      }
      // During a long pause, a compaction of the source may overtake the watch.
      await sleep(clock, this.#strikes(50) ? rng.below(3_000) : 10 + rng.below(100), signal);
    }
  }

  #strikes(oneIn: number): boolean {
    return this.process.hasFaults() && this.process.rng.below(oneIn) === 0;
  }
}

async function answer(handlers: Handlers, name: MethodName, request: object): Promise<unknown> {
  const { input, output } = methods[name as keyof Methods] as Record<"input" | "output", DescMessage>;
  const handler = handlers[name as keyof Methods] as ((request: object) => unknown) | undefined;
  if (handler === undefined) throw new Error(`${name} is not simulated`);
  const reply = await handler(create(input, { ...request }));
  return reply instanceof EncodedMessage ? decodeAnswer(output, reply) : create(output, reply as {});
}
