/** Saturates a member's event loop with reads. */
import { KV, RangeRequest_SortOrder, RangeRequest_SortTarget } from "../../../src/proto/gen/etcd/rpc_pb";
import type { ClusterMember } from "../../tools/cluster";
import { GrpcClient } from "../../tools/grpc-client";
import { allKeys } from "./epoch";
import { secureUrl } from "./members";
import type { Secrets } from "./secrets";

const readers = 3;
/** Sorting by value reads every row, and the limit keeps the response cheap for the client. */
const value = {
  ...allKeys,
  limit: 1n,
  serializable: true,
  sortOrder: RangeRequest_SortOrder.ASCEND,
  sortTarget: RangeRequest_SortTarget.VALUE,
};
const request = {
  success: Array.from({ length: 32 }, () => ({ request: { case: "requestRange" as const, value } })),
};

/** The member may stop or restart meanwhile. */
export async function overload(member: ClusterMember, secrets: Secrets, until: Promise<void>): Promise<void> {
  const client = new GrpcClient(secureUrl(member), secrets.root);
  const state = { isOver: false };
  const reading = Array.from({ length: readers }, async () => {
    while (!state.isOver) await client.call(KV.method.txn, request).catch(() => Bun.sleep(100));
  });
  try {
    await until;
  } finally {
    state.isOver = true;
    client.close();
    await Promise.all(reading);
  }
}
