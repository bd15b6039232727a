/** Reads all keys and values of a range at one revision, piece by piece. */
import { create } from "@bufbuild/protobuf";
import { refuse } from "../base/errors";
import type { KeyValue } from "../proto/gen/etcd/kv_pb";
import { RangeRequestSchema, RangeStreamResponseSchema } from "../proto/gen/etcd/rpc_pb";
import { PlainCall } from "../api/plain-call";
import { PullStream } from "../api/pull-stream";
import type { Range, ServiceAccess } from "./store";

/** Yields the keys of a range, fetching them on demand. A compacted or future revision makes the first `next` throw. */
export async function* keysOf(
  { services, call: asked }: ServiceAccess,
  range: Range,
  revision: number,
): AsyncGenerator<KeyValue, void> {
  const call = new PlainCall(asked.caller);
  const request = create(RangeRequestSchema, { ...range, revision: BigInt(revision), serializable: true });
  const stream = new PullStream<typeof RangeRequestSchema, typeof RangeStreamResponseSchema>(
    RangeStreamResponseSchema,
    [request],
  ).start((self) => services.kv.rangeStream(self, call));
  const stop = (): void => {
    call.cancel();
    stream.close();
  };
  // A request can end without finishing this generator, for example if its response is never started.
  asked.onCancel(stop);
  try {
    for (let chunk = await stream.next(); chunk !== undefined; chunk = await stream.next()) {
      yield* chunk.rangeResponse?.kvs ?? [];
    }
    // A closed stream drops its last keys, so its end must not look like the end of the range.
    if (asked.canceled) throw refuse("canceled");
  } finally {
    stop();
  }
}
