/** The metric `etcd_server_request_duration_seconds` of etcd 3.7: the latency of each type of request. */
import type { Message } from "@bufbuild/protobuf";
import type { Method } from "../api/methods";
import type { TxnRequest } from "../proto/gen/etcd/rpc_pb";
import { isReadOnlyTxn } from "../state/txn/validate";
import type { Catalogue } from "./catalogue";
import { doublingBounds, type Histogram, type Labelled } from "./instruments";

const typesByRpc: Readonly<Record<string, string>> = {
  Range: "Range",
  Put: "Put",
  DeleteRange: "DeleteRange",
  Txn: "Txn",
  Compact: "Compaction",
  LeaseGrant: "LeaseGrant",
  LeaseRevoke: "LeaseRevoke",
  Alarm: "Alarm",
};

/** etcd's `type` label for an RPC. Undefined if etcd does not measure the RPC in this metric. */
function typeOf({ desc: { name }, labels }: Method): string | undefined {
  if (labels.grpc_service === "etcdserverpb.Auth") return name.startsWith("Auth") ? name : `Auth${name}`;
  return typesByRpc[name];
}

export class RequestDurations {
  readonly #histograms: Labelled<Histogram>;
  readonly #types: readonly (string | undefined)[];
  /** The histograms of successful requests by type, so that counting them needs no label lookup. */
  readonly #successes = new Map<string, Histogram>();

  constructor(catalogue: Catalogue, methods: readonly Method[]) {
    this.#types = methods.map(typeOf);
    this.#histograms = catalogue.histograms(
      "etcd_server_request_duration_seconds",
      "Latency of gRPC and gateway requests, by type.",
      doublingBounds(0.001, 14),
      "type",
      "success",
    );
  }

  /** `index` is the method's position in the method table. */
  observe(index: number, request: Message | undefined, succeeded: boolean, durationMs: number): void {
    let type = this.#types[index];
    if (type === undefined) return;
    if (type === "Txn" && request !== undefined && isReadOnlyTxn(request as TxnRequest)) type = "ReadonlyTxn";
    let histogram = succeeded ? this.#successes.get(type) : this.#histograms.of(type, "false");
    if (histogram === undefined) {
      histogram = this.#histograms.of(type, "true");
      this.#successes.set(type, histogram);
    }
    histogram.observe(durationMs / 1_000);
  }
}
