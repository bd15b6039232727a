/** The lease-keepalive workload: each client keeps one lease alive over its own stream. */
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";

import {
  Lease,
  LeaseKeepAliveRequestSchema,
  LeaseKeepAliveResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { callOnce } from "./client";
import type { CallHandler, Connection, Stream } from "../../client/grpc-connection";
import type { Pace } from "./measurement";
import { methodPaths } from "./requests";
import type { UnaryLoad } from "./unary-load";

interface LeaseLoad extends Pick<UnaryLoad, "connections" | "clients" | "inFlight" | "measurement"> {
  readonly ttlSeconds: number;
  readonly pace: () => Pace;
}

const notFoundCode = 5;

class Keeper implements CallHandler {
  #stream: Stream | undefined;
  readonly #request: Uint8Array;
  /**
   * The times at which the unanswered keep-alives were due, oldest first. Responses arrive in the same order.
   */
  readonly #open: number[] = [];
  #running = 0;
  #pace: Pace | undefined;
  #done: (() => void) | undefined;
  /** The status with which the stream ended. Undefined while it is open. */
  #end: { readonly code: number; readonly text: string } | undefined;

  constructor(
    private readonly load: LeaseLoad,
    readonly connection: Connection,
    readonly leaseId: bigint,
  ) {
    this.#request = toBinary(
      LeaseKeepAliveRequestSchema,
      create(LeaseKeepAliveRequestSchema, { ID: leaseId }),
    );
  }

  async open(): Promise<void> {
    this.#stream = await this.connection.openStream(methodPaths.leaseKeepAlive, this);
  }

  run(pace: Pace): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#pace = pace;
    this.#done = resolve;
    this.#running = this.load.inFlight;
    for (let i = 0; i < this.load.inFlight; i++) this.#next();
    return promise;
  }

  #next(): void {
    const nowMs = performance.now();
    const dueAtMs = this.#end === undefined ? this.#pace!.next(nowMs) : undefined;
    if (dueAtMs === undefined) {
      if (--this.#running === 0) this.#done!();
    } else if (dueAtMs > nowMs)
      setTimeout(() => this.#send(Math.min(dueAtMs, performance.now())), dueAtMs - nowMs);
    else this.#send(dueAtMs);
  }

  #send(dueAtMs: number): void {
    // The stream may have ended since this keep-alive was scheduled.
    if (this.#end !== undefined) {
      this.load.measurement.failure(this.#end.code, this.#end.text);
      this.#next();
      return;
    }
    this.#open.push(dueAtMs);
    this.#stream!.send(this.#request);
  }

  message(bytes: Uint8Array): void {
    const answer = fromBinary(LeaseKeepAliveResponseSchema, bytes);
    const dueAtMs = this.#open.shift();
    if (dueAtMs === undefined) return;
    if (answer.ID !== this.leaseId || answer.TTL <= 0n) {
      this.load.measurement.failure(notFoundCode, "the lease was not kept alive");
    } else this.load.measurement.success(performance.now() - dueAtMs);
    this.#next();
  }

  end(code: number, text: string): void {
    this.#end = { code, text };
    for (const _ of this.#open.splice(0)) {
      this.load.measurement.failure(code, text);
      this.#next();
    }
  }

  close(): void {
    this.#stream?.finish();
  }
}

/** Grants the leases, keeps them alive until the run ends, and revokes them. */
export async function runLeaseLoad(load: LeaseLoad): Promise<void> {
  const keepers = await Promise.all(
    Array.from({ length: load.clients }, async (_, client) => {
      const connection = load.connections[client % load.connections.length]!;
      const { ID } = await callOnce(connection, Lease.method.leaseGrant, { TTL: BigInt(load.ttlSeconds) });
      const keeper = new Keeper(load, connection, ID);
      await keeper.open();
      return keeper;
    }),
  );
  try {
    const pace = load.pace();
    await Promise.all(keepers.map((keeper) => keeper.run(pace)));
    pace.end();
  } finally {
    await Promise.allSettled(
      keepers.map((keeper) => {
        keeper.close();
        return callOnce(keeper.connection, Lease.method.leaseRevoke, { ID: keeper.leaseId });
      }),
    );
  }
}
