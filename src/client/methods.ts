/** The names of the gRPC methods that a client can call, and the types of their messages. */
import type { MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import type { Auth, Cluster, KV, Lease, Maintenance, Watch } from "../proto/gen/etcd/rpc_pb";
import type { Move } from "../proto/gen/keelson/move_pb";

type Methods = (typeof KV)["method"] &
  (typeof Watch)["method"] &
  (typeof Lease)["method"] &
  (typeof Cluster)["method"] &
  (typeof Maintenance)["method"] &
  (typeof Move)["method"] &
  (typeof Auth)["method"];
export type MethodName = keyof Methods;
export type RequestOf<Name extends MethodName> = MessageInitShape<Methods[Name]["input"]>;
export type ResponseOf<Name extends MethodName> = MessageShape<Methods[Name]["output"]>;

/** Whether the client keeps its side of the stream open after the first request. */
export function sendsFurtherRequests(name: MethodName): boolean {
  return name === "watch" || name === "leaseKeepAlive";
}
