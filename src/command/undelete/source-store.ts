/** Reads and writes a standby's source with etcd's API. All reads are linearizable. */
import { fromBinaryString, prefixRangeEnd, toBinaryString } from "../../base/bytes";
import { messageOf } from "../../base/errors";
import {
  type CallOptions,
  type ClientOptions,
  GrpcClient,
  type RequestOf,
  type ResponseOf,
  wasRefused,
} from "../../client/grpc-client";
import { pagesOf } from "../../client/pages";
import type { KeyValue } from "../../proto/gen/etcd/kv_pb";
import type { RangeResponse } from "../../proto/gen/etcd/rpc_pb";
import { inBatches, withinRate } from "../../service/kv/batches";
import type { Version } from "../../service/undelete/key-source";
import type { Present } from "../../service/undelete/plan";
import { Failure } from "../framework/failure";
import { safe } from "../inspect/screen";
import { withIntoFlags } from "./into-flags";

type Pair = Pick<Version, "key" | "value">;

/** Limits the values that are in memory at once. */
const readKeysMax = 64;

const pairOf = ({ key, value }: KeyValue): Pair => ({ key: toBinaryString(key), value });

export class SourceStore implements Present, Disposable {
  readonly url: string;
  readonly #client: GrpcClient;
  readonly #options: CallOptions;

  constructor(connection: ClientOptions, timeoutMs: number) {
    this.url = connection.endpoints[0]!;
    this.#client = new GrpcClient(connection);
    this.#options = { timeoutMs, waitsWhileReceiving: true };
  }

  call<Name extends "range" | "txn" | "leaseTimeToLive">(
    name: Name,
    request: RequestOf<Name>,
  ): Promise<ResponseOf<Name>> {
    return withinRate(() => this.#client.call(name, request, this.#options));
  }

  async *read(keys: readonly string[], withValues: boolean): AsyncGenerator<Pair> {
    for (let from = 0; from < keys.length; from += readKeysMax) {
      const wanted = keys
        .slice(from, from + readKeysMax)
        .map((key) => ({ key: fromBinaryString(key), value: undefined }));
      const found: KeyValue[] = [];
      await inBatches(wanted, async (batch) => {
        const success = batch.map(({ key }) => ({
          request: { case: "requestRange" as const, value: { key, keysOnly: !withValues } },
        }));
        const { responses } = await this.call("txn", { success });
        found.push(...responses.flatMap(({ response }) => (response.value as RangeResponse).kvs));
      });
      yield* found.map(pairOf);
    }
  }

  async *list(prefix: string): AsyncGenerator<Pair> {
    const key = fromBinaryString(prefix);
    for await (const { kvs } of pagesOf(this.#client, { key, rangeEnd: prefixRangeEnd(key) }, this.#options))
      yield* kvs.map(pairOf);
  }

  async hasLease(ID: bigint): Promise<boolean> {
    return (await this.call("leaseTimeToLive", { ID })).TTL >= 0n;
  }

  /** Says that the source has failed, rather than the standby. A `Failure` already names its cause. */
  failureOf(error: unknown): Failure {
    if (error instanceof Failure) return error;
    const text = withIntoFlags(messageOf(error));
    const advice = wasRefused(error, "userEmpty", "permissionDenied")
      ? "; log in to the source as a user with the root role, with --into-user, or --into-cert and --into-key"
      : "";
    return new Failure(1, safe(`--into ${text.startsWith(this.url) ? "" : `${this.url}: `}${text}${advice}`));
  }

  [Symbol.dispose](): void {
    this.#client.close();
  }
}
