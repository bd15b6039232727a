/** A server with etcd's API as the store of `WriteBack`. All reads are linearizable. */
import { fromBinaryString, prefixRangeEnd, toBinaryString } from "../base/bytes";
import { type RequestOf, type ResponseOf, wasRefused } from "../client/grpc-client";
import type { RangeResponse, TxnRequest } from "../proto/gen/etcd/rpc_pb";
import { pagesOf } from "../client/pages";
import { withinRate } from "../client/within-rate";
import { inBatches } from "../service/kv/batches";
import type { Current, Store } from "../service/write-back/store";

export interface Server {
  call<Name extends "range" | "txn" | "leaseTimeToLive">(
    name: Name,
    request: RequestOf<Name>,
  ): Promise<ResponseOf<Name>>;
}

export class RemoteStore implements Store {
  constructor(private readonly server: Server) {}

  async read(keys: readonly string[], withValues: boolean): Promise<(Current | undefined)[]> {
    const versions: (Current | undefined)[] = [];
    const wanted = keys.map((key) => ({ key: fromBinaryString(key), value: undefined }));
    await inBatches(wanted, async (batch) => {
      const success = batch.map(({ key }) => ({
        request: { case: "requestRange" as const, value: { key, keysOnly: !withValues } },
      }));
      const { responses } = await withinRate(() => this.server.call("txn", { success }));
      versions.push(...responses.map(({ response }) => (response.value as RangeResponse).kvs[0]));
    });
    return versions;
  }

  async *list(prefix: string): AsyncGenerator<{ readonly key: string; readonly value: Uint8Array }> {
    const key = fromBinaryString(prefix);
    for await (const { kvs } of pagesOf(this.server, { key, rangeEnd: prefixRangeEnd(key) }))
      yield* kvs.map((kv) => ({ key: toBinaryString(kv.key), value: kv.value }));
  }

  /** Using a lease requires access to the keys that are attached to it. */
  async hasLease(ID: bigint, evenIfForbidden = false): Promise<boolean> {
    try {
      return (
        (await withinRate(() => this.server.call("leaseTimeToLive", { ID, keys: !evenIfForbidden }))).TTL >=
        0n
      );
    } catch (error) {
      if (wasRefused(error, "permissionDenied")) return false;
      throw error;
    }
  }

  async commit(txn: TxnRequest): Promise<bigint | undefined> {
    const { succeeded, header } = await this.server.call("txn", txn);
    return succeeded ? header!.revision : undefined;
  }
}
