/** Keeps a lease alive. */
import { GrpcCode, StoreError } from "../base/errors";
import type { LeaseKeepAliveResponse } from "../proto/gen/etcd/rpc_pb";
import { type CallOptions, type GrpcClient, Unreachable } from "./grpc-client";

const retryMs = 100;
const pauseLongestMs = 3_600_000;

/** Renews a lease once. The response's TTL is not positive if the lease has expired or was revoked. */
export async function renewLease(
  client: GrpcClient,
  id: bigint,
  options: CallOptions,
): Promise<LeaseKeepAliveResponse> {
  for await (const response of await client.stream("leaseKeepAlive", { ID: id }, options)) return response;
  throw new Unreachable("the response is empty", false);
}

/**
 * Renews a lease every third of its TTL, until the lease is gone. Throws if no renewal succeeds for a whole TTL,
 * because the lease may have expired. `ttlMs` is used as the TTL until a server reports the real one.
 */
export async function* keepLease(
  client: GrpcClient,
  id: bigint,
  ttlMs: number,
): AsyncGenerator<{ readonly response: LeaseKeepAliveResponse; readonly askedAtMs: number }> {
  let thirdMs = ttlMs / 3;
  let endMs = performance.now() + ttlMs;
  for (;;) {
    const askedAtMs = performance.now();
    try {
      // Time out after a third of the TTL, which leaves time to try another member.
      const response = await renewLease(client, id, {
        timeoutMs: Math.max(retryMs, Math.min(thirdMs, endMs - askedAtMs)),
      });
      if (response.TTL <= 0n) return;
      thirdMs = (Number(response.TTL) * 1000) / 3;
      endMs = askedAtMs + 3 * thirdMs;
      yield { response, askedAtMs };
      await Bun.sleep(Math.min(thirdMs, pauseLongestMs));
    } catch (error) {
      if (
        !(error instanceof StoreError) ||
        error.code === GrpcCode.permissionDenied ||
        performance.now() + retryMs >= endMs
      )
        throw error;
      await Bun.sleep(retryMs);
    }
  }
}
