/**
 * Simulates a faulty client: `bun test/tools/list-flood.ts URL CONNECTIONS MILLISECONDS` requests lists of
 * all keys and resets each call at once. Prints the number of requests.
 */
import { create, type DescMethod, toBinary } from "@bufbuild/protobuf";
import { type ClientHttp2Session, connect, constants } from "node:http2";
import { KV, RangeRequestSchema } from "../../src/proto/gen/etcd/rpc_pb";
import { frame, methodPath } from "./grpc-client";

/** The number of calls that are sent before the responses are read. */
const burst = 20;
/** The flood continues past its duration until this many requests were sent. */
const askedMin = 6_000;

const all = Buffer.of(0);
const body = frame(toBinary(RangeRequestSchema, create(RangeRequestSchema, { key: all, rangeEnd: all })));
const [url = "", connections, durationMs] = process.argv.slice(2);
const until = performance.now() + Number(durationMs);
let asked = 0;
const goesOn = (): boolean => performance.now() < until || asked < askedMin;

function ask(session: ClientHttp2Session, method: DescMethod): void {
  const stream = session.request({
    ":method": "POST",
    ":path": methodPath(method),
    "content-type": "application/grpc",
    te: "trailers",
  });
  stream.on("error", () => {});
  stream.end(body);
  setImmediate(() => stream.close(constants.NGHTTP2_CANCEL));
  asked++;
}

/** The server closes a connection on which too many calls were reset. The client then opens the next one. */
async function flood(): Promise<void> {
  while (goesOn()) {
    const session = connect(url);
    session.on("error", () => {});
    while (goesOn() && !session.closed && !session.destroyed) {
      for (let i = 0; i < burst && !session.closed && !session.destroyed; i++) {
        ask(session, i % 4 === 0 ? KV.method.rangeStream : KV.method.range);
      }
      await new Promise<void>((resolve) => setImmediate(resolve));
    }
    session.destroy();
  }
}

await Promise.all(Array.from({ length: Number(connections) }, flood));
console.log(asked);
process.exit(0);
