/** Reads and writes a standby's source with etcd's API. All reads are linearizable. */
import {
  type CallOptions,
  type ClientOptions,
  GrpcClient,
  type RequestOf,
  type ResponseOf,
  wasRefused,
  withoutEndpoint,
} from "../../client/grpc-client";
import type { TxnRequest } from "../../proto/gen/etcd/rpc_pb";
import { withinRate } from "../../client/within-rate";
import type { Present } from "../../service/undelete/surroundings";
import { growthBytesOf } from "../../service/write-back/quota-space";
import type { Space } from "../../service/write-back/store";
import { Failure } from "../framework/failure";
import { RemoteStore } from "../remote-store";
import { safe } from "../inspect/screen";

/** etcd's status counts a write only after its next commit, which by default comes within 100 ms. */
const statusLagMs = 300;
/** Within this share of the quota, an estimate of those writes is not good enough. */
const closeShare = 0.25;

export class SourceStore extends RemoteStore implements Present, Disposable {
  readonly url: string;
  /** What the standby knows. etcd before 3.6 reports its quota only in its metrics. */
  knownQuotaBytes: number | undefined;
  #recentWrites: { readonly atMs: number; readonly bytes: number }[] = [];
  readonly #client: GrpcClient;
  readonly #options: CallOptions;

  constructor(connection: ClientOptions, timeoutMs: number) {
    super({ call: (name, request) => this.call(name, request) });
    this.url = connection.endpoints[0]!;
    this.#client = new GrpcClient(connection);
    this.#options = { timeoutMs, waitsWhileReceiving: true };
  }

  call<Name extends "range" | "txn" | "leaseTimeToLive" | "status">(
    name: Name,
    request: RequestOf<Name>,
  ): Promise<ResponseOf<Name>> {
    return withinRate(() => this.#client.call(name, request, this.#options));
  }

  async space(): Promise<Space | undefined> {
    const status = await this.call("status", {}).catch((error: unknown) => {
      // A user may be allowed to write keys, but not to read the status.
      if (wasRefused(error, "permissionDenied", "userEmpty")) return undefined;
      throw error;
    });
    const quotaBytes = Number(status?.dbSizeQuota ?? 0) || (this.knownQuotaBytes ?? 0);
    if (status === undefined || quotaBytes <= 0) return undefined;
    const nowMs = performance.now();
    this.#recentWrites = this.#recentWrites.filter(({ atMs }) => nowMs - atMs < statusLagMs);
    const pendingBytes = this.#recentWrites.reduce((sum, { bytes }) => sum + bytes, 0);
    // etcd compares the whole file with its quota, including the free pages.
    const reportedBytes = Number(status.dbSize);
    if (pendingBytes === 0 || reportedBytes + pendingBytes < (1 - closeShare) * quotaBytes)
      return { quotaBytes, freeBytes: quotaBytes - reportedBytes - pendingBytes };
    await Bun.sleep(statusLagMs);
    return this.space();
  }

  override async commit(txn: TxnRequest): Promise<bigint | undefined> {
    const revision = await super.commit(txn);
    this.#recentWrites.push({ atMs: performance.now(), bytes: growthBytesOf(txn) });
    return revision;
  }

  /** Says that the source has failed, rather than the standby. A `Failure` already names its cause. */
  failureOf(error: unknown): Failure {
    if (error instanceof Failure) return error;
    const advice = wasRefused(error, "userEmpty", "permissionDenied")
      ? "; log in to the source as a user with the root role, with --into-user, or --into-cert and --into-key"
      : "";
    return new Failure(1, safe(`--into ${this.url}: ${withoutEndpoint(error)}${advice}`));
  }

  [Symbol.dispose](): void {
    this.#client.close();
  }
}
