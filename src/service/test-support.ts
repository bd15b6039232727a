/**
 * Fakes for the tests of the services: a KV store in memory with a watch hub,
 * and calls that tests can cancel.
 */
import { create } from "@bufbuild/protobuf";
import { assert } from "../base/assert";
import { compareBytes, fromBinaryString, toBinaryString } from "../base/bytes";
import { refuse } from "../base/errors";
import type { LeaseId } from "../base/ids";
import type { KeyValue } from "../proto/gen/etcd/kv_pb";
import { KeyValueSchema } from "../proto/gen/etcd/kv_pb";
import type {
  DeleteRangeRequest,
  DeleteRangeResponse,
  LeaseGrantRequest,
  LeaseGrantResponse,
  RangeRequest,
  RangeResponse,
  TxnRequest,
  TxnResponse,
} from "../proto/gen/etcd/rpc_pb";
import {
  DeleteRangeResponseSchema,
  LeaseGrantResponseSchema,
  RangeRequest_SortOrder as SortOrder,
  RangeResponseSchema,
  ResponseHeaderSchema,
  ResponseOpSchema,
  TxnResponseSchema,
} from "../proto/gen/etcd/rpc_pb";
import type { Answer, ServerStream } from "../api/call";
import { nobody } from "../api/caller";
import { PlainCall } from "../api/plain-call";
import { WatchHub } from "../watch/hub";
import { ModelStore, testHeader } from "../watch/test-support/fakes";
import type { KvBackend, WatchBackend } from "./backend";
import type { DescMessage, MessageShape } from "@bufbuild/protobuf";

/** A call that a test can cancel. */
export class FakeCall extends PlainCall {
  constructor() {
    super(nobody);
  }
}

/** Waits until everything that is ready to run has run. */
export async function turn(): Promise<void> {
  for (let i = 0; i < 3; i++) await new Promise<void>((resolve) => setImmediate(resolve));
}

/**
 * A fake streaming RPC. Tests push requests into it and find the responses in `sent`. After `capacity` responses, the
 * stream counts as full until `drain` is called.
 */
export class FakeStream<Input extends DescMessage, Output extends DescMessage> implements ServerStream<
  Input,
  Output
> {
  readonly sent: Answer<Output>[] = [];
  readonly #queue: MessageShape<Input>[] = [];
  #halfClosed = false;
  #wake: (() => void) | undefined;
  #drained: (() => void)[] = [];
  room: number;

  constructor(readonly capacity = Infinity) {
    this.room = capacity;
  }

  push(request: MessageShape<Input>): void {
    this.#queue.push(request);
    this.#wake?.();
  }

  halfClose(): void {
    this.#halfClosed = true;
    this.#wake?.();
  }

  /** Lets the client read all responses, so that there is space for new ones. */
  drain(): void {
    this.room = this.capacity;
    for (const resolve of this.#drained.splice(0)) resolve();
  }

  /** The number of requests that the service has not read yet. */
  get unread(): number {
    return this.#queue.length;
  }

  get requests(): AsyncIterable<MessageShape<Input>> {
    return this.#read();
  }

  async *#read() {
    for (;;) {
      const next = this.#queue.shift();
      if (next !== undefined) yield next;
      else if (this.#halfClosed) return;
      else await new Promise<void>((resolve) => (this.#wake = resolve));
    }
  }

  send(message: Answer<Output>): boolean {
    assert(this.room > 0, "sent to a stream that had refused");
    this.sent.push(message);
    return --this.room > 0;
  }

  drained(): Promise<void> {
    if (this.room > 0) return Promise.resolve();
    return new Promise((resolve) => this.#drained.push(resolve));
  }
}

/** The KV, lease and watch operations that the lock, election and watch services need. */
export class FakeBackend implements KvBackend, WatchBackend {
  readonly store = new ModelStore();
  readonly hub = new WatchHub({ history: this.store, header: testHeader, wake: () => this.#wake() });
  readonly #live = new Map<string, KeyValue>();
  readonly #leases = new Set<LeaseId>();
  readonly #stopListeners = new Set<() => void>();
  #lastLease = 0x1000n;
  stopping = false;
  /** A hook that runs before each operation. Tests use it to throw an error or to change the store. */
  before: (operation: string) => void = () => {};

  monotonicMs(): number {
    return 0;
  }

  onStop(listener: () => void): () => void {
    if (this.stopping) listener();
    else this.#stopListeners.add(listener);
    return () => this.#stopListeners.delete(listener);
  }

  stop(): void {
    this.stopping = true;
    for (const listener of this.#stopListeners) listener();
  }

  get listeners(): number {
    return this.#stopListeners.size;
  }

  get keys(): string[] {
    return [...this.#live.keys()].sort();
  }

  /** Adds a lease, so that keys can be attached to it. */
  lease(id: LeaseId): LeaseId {
    this.#leases.add(id);
    return id;
  }

  put(key: string, value: string, lease: LeaseId = 0n): void {
    if (lease !== 0n && !this.#leases.has(lease)) throw refuse("leaseNotFound");
    const changes = this.store.write([key, value]);
    assert(changes !== undefined, "a put changes");
    const old = this.#live.get(key);
    this.#live.set(
      key,
      create(KeyValueSchema, {
        key: fromBinaryString(key),
        value: Buffer.from(value),
        createRevision: old?.createRevision ?? BigInt(changes.revision),
        modRevision: BigInt(changes.revision),
        version: (old?.version ?? 0n) + 1n,
        lease,
      }),
    );
    this.hub.publish(changes);
    this.hub.flush();
  }

  remove(key: string): bigint {
    const changes = this.store.write([key, null]);
    if (changes === undefined) return 0n;
    this.#live.delete(key);
    this.hub.publish(changes);
    this.hub.flush();
    return 1n;
  }

  revoke(lease: LeaseId): void {
    this.#leases.delete(lease);
    for (const [key, kv] of this.#live) if (kv.lease === lease) this.remove(key);
  }

  async range(request: RangeRequest): Promise<RangeResponse> {
    await this.#enter("range");
    return this.#range(request);
  }

  async deleteRange(request: DeleteRangeRequest): Promise<DeleteRangeResponse> {
    await this.#enter("deleteRange");
    if (request.key.length === 0) throw refuse("emptyKey");
    const deleted = this.remove(toBinaryString(request.key));
    return create(DeleteRangeResponseSchema, { header: this.#header(), deleted });
  }

  async txn(request: TxnRequest): Promise<TxnResponse> {
    await this.#enter("txn");
    const compare = request.compare[0]!;
    if (compare.key.length === 0) throw refuse("emptyKey");
    const field = compare.targetUnion.case === "modRevision" ? "modRevision" : "createRevision";
    const revision = this.#live.get(toBinaryString(compare.key))?.[field] ?? 0n;
    const succeeded = revision === compare.targetUnion.value;
    const responses = (succeeded ? request.success : request.failure).map(({ request: op }) => {
      switch (op.case) {
        case "requestPut":
          this.put(toBinaryString(op.value.key), Buffer.from(op.value.value).toString(), op.value.lease);
          return create(ResponseOpSchema, {});
        case "requestDeleteRange":
          this.remove(toBinaryString(op.value.key));
          return create(ResponseOpSchema, {});
        case "requestRange":
          return create(ResponseOpSchema, {
            response: { case: "responseRange", value: this.#range(op.value) },
          });
        default:
          throw new Error("not in these programs");
      }
    });
    return create(TxnResponseSchema, { header: this.#header(), succeeded, responses });
  }

  async leaseGrant(request: LeaseGrantRequest): Promise<LeaseGrantResponse> {
    await this.#enter("leaseGrant");
    const ID = this.lease(++this.#lastLease);
    return create(LeaseGrantResponseSchema, { header: this.#header(), ID, TTL: request.TTL });
  }

  async discardLease(): Promise<void> {
    await this.#enter("discardLease");
  }

  async #enter(operation: string): Promise<void> {
    await Promise.resolve();
    this.before(operation);
  }

  #header() {
    return create(ResponseHeaderSchema, { revision: BigInt(this.store.revision), memberId: 7n });
  }

  #range(request: RangeRequest): RangeResponse {
    const inRange = (key: Uint8Array) =>
      request.rangeEnd.length === 0
        ? compareBytes(key, request.key) === 0
        : compareBytes(key, request.key) >= 0 && compareBytes(key, request.rangeEnd) < 0;
    const up = request.sortOrder === SortOrder.DESCEND ? -1 : 1;
    const kvs = [...this.#live.values()]
      .filter(({ key }) => inRange(key))
      .filter(
        ({ createRevision }) =>
          request.maxCreateRevision === 0n || createRevision <= request.maxCreateRevision,
      )
      .sort((a, b) => up * Number(a.createRevision - b.createRevision));
    return create(RangeResponseSchema, {
      header: this.#header(),
      kvs: request.limit > 0n ? kvs.slice(0, Number(request.limit)) : kvs,
      count: BigInt(kvs.length),
    });
  }

  #wake(): void {
    setImmediate(() => {
      while (this.hub.work()) {
        // Repeat until every watcher has all its events.
      }
    });
  }
}
