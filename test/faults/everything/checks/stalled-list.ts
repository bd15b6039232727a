/** A streamed Range response must be exact or fail, also if its client stalls while the keys are overwritten. */
import { prefixRangeEnd } from "../../../../src/base/bytes";
import { KV } from "../../../../src/proto/gen/etcd/rpc_pb";
import { type GrpcClient, refusal } from "../../../tools/grpc-client";
import { utf8 } from "../../workloads";
import type { World } from "../world";

/** The test client can only pause streams. */
const pausableRange = { ...KV.method.range, methodKind: "server_streaming" } as const;

/** Starts a list of more than 4 MiB without reading it. The returned function reads the response and checks it. */
export async function startStalledList(
  { journal }: World,
  client: GrpcClient,
  prefix: string,
): Promise<() => Promise<void>> {
  const keys = { key: utf8(prefix), rangeEnd: prefixRangeEnd(utf8(prefix)) };
  // A filtered range is not streamed, so it serves as the reference.
  const expected = await journal.until("the keys of the load are listed", () =>
    client.call(KV.method.range, { ...keys, minModRevision: 1n }),
  );
  // These keys do not change until the list has started. A fixed revision could be compacted by other clients.
  const request = { ...keys, serializable: true };
  const check = (kvs: unknown): void =>
    journal.check(
      "exactly the expected keys",
      Bun.deepEquals(kvs, expected.kvs) ? [] : ["a streamed list differs from the same list built in memory"],
    );
  check((await client.call(KV.method.range, request)).kvs);

  const list = client.stream(pausableRange);
  list.http2Stream.pause();
  list.send(request);
  list.halfClose();
  await journal.until("the list has started", () => list.closed || list.http2Stream.readableLength > 0);
  if (list.closed) throw new Error(`the list ended before it was read: ${JSON.stringify(list.status)}`);
  return async () => {
    list.http2Stream.resume();
    const { code, text } = await journal.until("the stalled list ends", () => list.closed && list.status);
    journal.count(`stalled lists that were ${code === 0 ? "complete" : "aborted"}`);
    if (code === 0) return check(list.received[0]?.kvs);
    const isCompacted = text === refusal("compacted").text;
    journal.check("slow transfers complete", isCompacted ? [] : [`the stalled list failed: ${text}`]);
  };
}
