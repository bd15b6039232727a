/** Tests fair scheduling on a real server by checking the order of responses. */
import { expect, test } from "bun:test";
import { KV, RangeRequest_SortOrder, RangeRequest_SortTarget } from "../../src/proto/gen/etcd/rpc_pb";
import { GrpcClient } from "../tools/grpc-client";
import { startKeelson } from "../tools/server";

const floodLists = 100;

async function fill(client: GrpcClient, prefix: string): Promise<void> {
  const value = Buffer.alloc(2_000, "v");
  for (let from = 0; from < 5_000; from += 100) {
    const success = Array.from({ length: 100 }, (_, at) => ({
      request: { case: "requestPut" as const, value: { key: Buffer.from(`${prefix}/${from + at}`), value } },
    }));
    await client.call(KV.method.txn, { success });
  }
}

/** Reads every value but returns one, so that the server decides the order of the responses, and not the network. */
function list(client: GrpcClient, prefix: string): Promise<unknown> {
  const range = { key: Buffer.from(`${prefix}/`), rangeEnd: Buffer.from(`${prefix}0`) };
  const request = {
    ...range,
    sortTarget: RangeRequest_SortTarget.VALUE,
    sortOrder: RangeRequest_SortOrder.DESCEND,
    limit: 1n,
  };
  return client.call(KV.method.range, request, { timeoutMs: 300_000 });
}

/** Returns how many lists of a flood are answered before another client's list that was sent after all of them. */
async function listsAnsweredFirst(flags: readonly string[]): Promise<number> {
  const server = await startKeelson({ flags });
  const [noisy, quiet] = [new GrpcClient(server.url), new GrpcClient(server.url)];
  try {
    await Promise.all([fill(noisy, "noisy"), fill(quiet, "quiet")]);
    let answered = 0;
    const flood = Array.from({ length: floodLists }, () => list(noisy, "noisy").then(() => answered++));
    await Promise.race(flood);
    await list(quiet, "quiet");
    const answeredFirst = answered;
    await Promise.all(flood);
    return answeredFirst;
  } finally {
    noisy.close();
    quiet.close();
    await server.kill();
  }
}

test("a list overtakes another client's flood of lists, but only with fair scheduling", async () => {
  expect(await listsAnsweredFirst([])).toBeLessThan(floodLists / 2);
  expect(await listsAnsweredFirst(["--fair-scheduling=false"])).toBeGreaterThan(floodLists / 2);
});
