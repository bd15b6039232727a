/** Clients that use the keys of `fillRegistry` well and badly. */
import { create, toBinary } from "@bufbuild/protobuf";
import { prefixRangeEnd } from "../../src/base/bytes";
import { KV, RangeRequestSchema } from "../../src/proto/gen/etcd/rpc_pb";
import { frame, GrpcClient, methodPath } from "./grpc-client";

export const hottestKey = "/registry/leases/kube-system/kube-scheduler";
const value = Buffer.alloc(64, "v");

/** Repeats `work` on a connection of its own until the returned function is called. */
function repeat(
  url: string,
  work: (client: GrpcClient, round: number) => Promise<unknown>,
): () => Promise<void> {
  const client = new GrpcClient(url);
  const stop = new AbortController();
  const done = (async () => {
    for (let round = 0; !stop.signal.aborted; round++) await work(client, round).catch(() => Bun.sleep(100));
    client.close();
  })();
  return () => {
    stop.abort();
    return done;
  };
}

/** Up to 150 requests a second, of which {@link hottestKey} gets the most. */
export function workSteadily(url: string): () => Promise<void> {
  const options = { metadata: { "user-agent": "kube-apiserver/1.34" } };
  return repeat(url, (client, round) =>
    Promise.all([
      client.call(KV.method.put, { key: Buffer.from(hottestKey), value }, options),
      client.call(KV.method.put, { key: Buffer.from(`/registry/minions/node-${round % 6}`), value }, options),
      client.call(
        KV.method.range,
        { key: Buffer.from(`/registry/configmaps/team-0/web-${round % 100}`) },
        options,
      ),
      Bun.sleep(20),
    ]),
  );
}

/** Lists all pods again and again, several times at once. The answers are dropped undecoded. */
export function listInALoop(url: string, atOnce = 8): () => Promise<void> {
  const key = Buffer.from("/registry/pods/");
  const body = frame(
    toBinary(RangeRequestSchema, create(RangeRequestSchema, { key, rangeEnd: prefixRangeEnd(key) })),
  );
  const list = (client: GrpcClient) =>
    new Promise((resolve, reject) => {
      const stream = client.open(methodPath(KV.method.range), { "user-agent": "pod-reporter/0.3" });
      stream.on("close", resolve).on("error", reject).resume().end(body);
    });
  return repeat(url, (client, round) => {
    if (round === 1) {
      // With HTTP/2's small default windows, the server would mostly wait for this client.
      client.session.settings({ initialWindowSize: 2 ** 24 });
      client.session.setLocalWindowSize(2 ** 28);
    }
    return Promise.all(Array.from({ length: round === 0 ? 1 : atOnce }, () => list(client)));
  });
}
