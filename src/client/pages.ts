/** Reads a range of any size in pages. */
import type { RangeResponse } from "../proto/gen/etcd/rpc_pb";
import type { CallOptions, RequestOf } from "./grpc-client";
import { withinRate } from "./within-rate";

const pageBytes = 4 * 1024 ** 2;
const firstPageKeys = 64;
const pageKeysMax = 10_000;

/** Yields the pages of a range, at least one. All are read at the same revision: `range.revision` if it is set. */
export async function* pagesOf(
  client: { call(name: "range", request: RequestOf<"range">, options?: CallOptions): Promise<RangeResponse> },
  range: { readonly key: Uint8Array; readonly rangeEnd: Uint8Array; readonly revision?: bigint },
  options?: CallOptions,
): AsyncGenerator<RangeResponse> {
  let { key, revision = 0n } = range;
  for (let keys = firstPageKeys; ;) {
    const request = { ...range, key, revision, limit: BigInt(keys) };
    const page = await withinRate(() => client.call("range", request, options));
    yield page;
    if (!page.more) return;
    revision ||= page.header!.revision;
    key = Buffer.concat([page.kvs.at(-1)!.key, Buffer.of(0)]);
    const bytes = page.kvs.reduce((sum, kv) => sum + kv.key.length + kv.value.length, 0);
    keys = Math.min(Math.ceil((keys * pageBytes) / bytes), keys * 4, pageKeysMax);
  }
}
