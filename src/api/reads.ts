/** Tells the unary calls that cannot change anything, so that a refusal after their handler can say to retry. */
import type { DescMethod, Message } from "@bufbuild/protobuf";
import { Election } from "../proto/gen/etcd/election_pb";
import {
  type AlarmRequest,
  AlarmRequest_AlarmAction as AlarmAction,
  Auth,
  Cluster,
  KV,
  Lease,
  Maintenance,
  type TxnRequest,
} from "../proto/gen/etcd/rpc_pb";

/** The responses of other reads are always small. */
const reads: ReadonlySet<DescMethod> = new Set<DescMethod>([
  KV.method.range,
  Lease.method.leaseTimeToLive,
  Lease.method.leaseLeases,
  Cluster.method.memberList,
  Maintenance.method.status,
  Auth.method.userGet,
  Auth.method.userList,
  Auth.method.roleGet,
  Auth.method.roleList,
  Election.method.leader,
]);

export function onlyReads(method: DescMethod, request: Message | undefined): boolean {
  if (request === undefined) return reads.has(method);
  if (method === KV.method.txn) return hasNoWrites(request as TxnRequest);
  if (method === Maintenance.method.alarm) return (request as AlarmRequest).action === AlarmAction.GET;
  return reads.has(method);
}

function hasNoWrites({ success, failure }: TxnRequest): boolean {
  return [...success, ...failure].every(
    ({ request: op }) => op.case === "requestRange" || (op.case === "requestTxn" && hasNoWrites(op.value)),
  );
}
