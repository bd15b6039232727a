/** A watch that resumes after a reconnect, without missing or repeating an event. */
import { GrpcCode, refusals, StoreError } from "../base/errors";
import type { WatchCreateRequest, WatchResponse } from "../proto/gen/etcd/rpc_pb";
import { type CallOptions, type ClientStream, type GrpcClient, wasRefused } from "./grpc-client";
import { staleLoginTexts } from "./retry-rules";

export type WatchWish = Partial<Omit<WatchCreateRequest, "$typeName" | "$unknown">>;

/** The values of etcd's `EventType` enum, copied here because the generated module is slow to load. */
export const eventType = { put: 0, delete: 1 } as const;

const reopenMs = 50;
const loginsMax = 3;

export class Watcher implements AsyncIterable<WatchResponse> {
  #stream: ClientStream<"watch"> | undefined;
  #startRevision: bigint;

  constructor(
    private readonly client: GrpcClient,
    private readonly wish: WatchWish,
    private readonly options: CallOptions = {},
  ) {
    this.#startRevision = wish.startRevision ?? 0n;
  }

  /** Requests a progress notification. The server sends none while this watch is still catching up. */
  requestProgress(): void {
    this.#stream?.send({ requestUnion: { case: "progressRequest", value: {} } });
  }

  /** Yields all responses, including a `created` response after each reconnect. Ends after a `canceled` response. */
  async *[Symbol.asyncIterator](): AsyncGenerator<WatchResponse> {
    for (let logins = 0; ; await Bun.sleep(reopenMs)) {
      const value = { ...this.wish, startRevision: this.#startRevision };
      this.#stream = await this.client.stream(
        "watch",
        { requestUnion: { case: "createRequest", value } },
        this.options,
      );
      try {
        for await (const response of this.#stream) {
          if (staleLoginTexts.some((text) => response.cancelReason.endsWith(text)) && logins++ < loginsMax) {
            await this.client.logIn(this.options);
            break;
          }
          logins = 0;
          this.#advance(response);
          yield response;
          if (response.canceled) return;
        }
      } catch (error) {
        const isBreak =
          error instanceof StoreError &&
          (error.code === GrpcCode.unavailable || error.code === GrpcCode.canceled);
        if (!isBreak || wasRefused(error, "noLeader")) throw error;
      }
    }
  }

  #advance({ created, events, header }: WatchResponse): void {
    if (created && this.#startRevision > 0n) return;
    const seen = events.at(-1)?.kv?.modRevision ?? header?.revision ?? 0n;
    if (seen >= this.#startRevision) this.#startRevision = seen + 1n;
  }
}

/** Why a server canceled a watch. */
export function cancelReasonOf({ compactRevision, cancelReason }: WatchResponse): string {
  return compactRevision > 0n ? refusals.compacted.text : cancelReason;
}
