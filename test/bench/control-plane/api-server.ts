/** The requests of one API server, on one connection. They use the generated codecs, to leave the cores to the members. */
import { create, type DescMessage, fromBinary, type MessageShape, toBinary } from "@bufbuild/protobuf";
import type { Connection, Stream } from "../../../src/client/grpc-connection";
import { callOnce } from "../../../src/command/bench/client";
import { methodPaths } from "../../../src/command/bench/requests";
import { decodeUsual } from "../../../src/proto/codec/decode";
import { Encoder } from "../../../src/proto/codec/encode";
import {
  Compare_CompareTarget,
  Lease,
  PutRequestSchema,
  RangeRequestSchema,
  RangeResponseSchema,
  TxnRequestSchema,
  TxnResponseSchema,
  WatchRequestSchema,
  WatchResponseSchema,
} from "../../../src/proto/gen/etcd/rpc_pb";
import { callRaw } from "../large/calls";

/** Events share leases as in Kubernetes. The TTL is shorter, so that expiry starts before the measurement. */
const eventLease = { ttlSeconds: 30n, reuseMs: 10_000, objectsMax: 1_000 };

const encoder = new Encoder();
// All requests reuse these messages, because creating one costs more than sending it.
const range = create(RangeRequestSchema);
const put = create(PutRequestSchema);
const txn = create(TxnRequestSchema, {
  compare: [{ target: Compare_CompareTarget.MOD }],
  success: [{ request: { case: "requestPut", value: put } }],
  failure: [{ request: { case: "requestRange", value: range } }],
});

function decode<Schema extends DescMessage>(schema: Schema, bytes: Uint8Array): MessageShape<Schema> {
  return decodeUsual(schema, bytes) ?? fromBinary(schema, bytes);
}

export function rangeOf(resource: string): { key: Uint8Array; rangeEnd: Uint8Array } {
  return { key: Buffer.from(`/registry/${resource}/`), rangeEnd: Buffer.from(`/registry/${resource}0`) };
}

/** The comparison of a conditional write failed. */
export class Conflict extends Error {}

export class ApiServer {
  /** For each watch, the function that restarts it on the current connection. */
  readonly #watchStarts: (() => Promise<void>)[] = [];
  #lease: { readonly id: Promise<bigint>; readonly untilMs: number; objects: number } | undefined;

  constructor(public connection: Connection) {}

  /** Fails over to another connection. The previous one is closed once its in-flight requests have completed. */
  async moveTo(connection: Connection): Promise<void> {
    const previous = this.connection;
    this.connection = connection;
    await Promise.all(this.#watchStarts.map((start) => start()));
    previous.retire();
  }

  /** A linearizable get. Returns the key's mod revision, or 0. */
  async get(key: Uint8Array): Promise<number> {
    range.key = key;
    let revision = -1;
    await callRaw(this.connection, methodPaths.range, encoder.encode(RangeRequestSchema, range), (bytes) => {
      revision = Number(decode(RangeResponseSchema, bytes).kvs[0]?.modRevision ?? 0);
    });
    return revision;
  }

  /** Writes a key that must have this mod revision. Returns the new one. */
  async write(key: Uint8Array, value: Uint8Array, modRevision: number, lease = 0n): Promise<number> {
    const compare = txn.compare[0]!;
    compare.key = put.key = range.key = key;
    compare.targetUnion = { case: "modRevision", value: BigInt(modRevision) };
    put.value = value;
    put.lease = lease;
    let revision = 0;
    await callRaw(this.connection, methodPaths.txn, encoder.encode(TxnRequestSchema, txn), (bytes) => {
      const { succeeded, header } = decode(TxnResponseSchema, bytes);
      if (succeeded) revision = Number(header!.revision);
    });
    if (revision === 0) throw new Conflict(`${Buffer.from(key)} does not have revision ${modRevision}`);
    return revision;
  }

  /**
   * Returns the shared lease for a new event. Grants a new lease if the current one is too old or has too many keys.
   */
  eventLease(): Promise<bigint> {
    const [lease, nowMs] = [this.#lease, performance.now()];
    if (lease !== undefined && nowMs < lease.untilMs && lease.objects++ < eventLease.objectsMax)
      return lease.id;
    const granted = callOnce(this.connection, Lease.method.leaseGrant, { TTL: eventLease.ttlSeconds });
    granted.catch(() => (this.#lease = undefined));
    this.#lease = { id: granted.then(({ ID }) => ID), untilMs: nowMs + eventLease.reuseMs, objects: 1 };
    return this.#lease.id;
  }

  /** Watches the updates after a revision, with previous values. Rejects when the watch ends or an event is wrong. */
  async watch(resource: string, after: number, delivered: (revision: number) => void): Promise<never> {
    const { promise, reject } = Promise.withResolvers<never>();
    const fail = (reason: string) => reject(new Error(`watch of ${resource}: ${reason}`));
    let last = after;
    const message = (bytes: Uint8Array): void => {
      const { events, canceled, cancelReason } = decode(WatchResponseSchema, bytes);
      if (canceled) fail(cancelReason || `revision ${last + 1} was compacted`);
      for (const { kv, prevKv } of events) {
        const revision = Number(kv!.modRevision);
        if (revision <= last) fail(`revision ${revision} follows ${last}`);
        if (prevKv?.value.length !== kv!.value.length) fail(`revision ${revision} lacks its previous value`);
        delivered((last = revision));
      }
    };
    let stream: Stream | undefined;
    const start = async (): Promise<void> => {
      const { connection } = this;
      stream?.cancel();
      stream = await connection.openStream(methodPaths.watch, {
        message,
        end: (code, text) => connection === this.connection && fail(`code ${code}, ${text}`),
      });
      const value = {
        ...rangeOf(resource),
        startRevision: BigInt(last + 1),
        prevKv: true,
        progressNotify: true,
      };
      const request = create(WatchRequestSchema, { requestUnion: { case: "createRequest", value } });
      stream.send(toBinary(WatchRequestSchema, request));
    };
    this.#watchStarts.push(start);
    await start();
    return promise;
  }
}
