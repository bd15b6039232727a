/** Writes and reads Kubernetes objects with little CPU time, and checks every response against what it wrote. */
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { messageOf } from "../../../src/base/errors";
import type { Connection } from "../../../src/client/grpc-connection";
import { callOnce } from "../../../src/command/bench/client";
import { methodPaths } from "../../../src/command/bench/requests";
import { eachField } from "../../../src/command/bench/watch-response";
import {
  Compare_CompareTarget,
  KV,
  Maintenance,
  RangeRequestSchema,
  SnapshotResponseSchema,
  WatchRequestSchema,
} from "../../../src/proto/gen/etcd/rpc_pb";
import { varintSize, writeVarint } from "../../../src/proto/wire";
import { methodPath } from "../../tools/grpc-client";
import type { Server } from "../../tools/server";
import type { KubernetesObjects } from "../objects/objects";
import { call, callRaw, expectEqual, withClients } from "./calls";

const writers = 8;
const putsPerTxn = 32;
const connectionsPerMember = 4;
const pageObjects = 10_000;
const sampleObjects = 200;
const everything = { key: Buffer.from("/registry/"), rangeEnd: Buffer.from("/registry0") };

/** Sums of these are compared, so the order of the objects does not matter. */
function checksumOf(key: Uint8Array, value: Uint8Array): number {
  return Math.imul(Bun.hash.crc32(key) | 1, Bun.hash.crc32(value));
}

/** Reads the KeyValue in `bytes[start, end)`. */
function readKeyValue(bytes: Uint8Array, start: number, end: number): { key: Uint8Array; checksum: number } {
  let key: Uint8Array = bytes.subarray(0, 0);
  let value = key;
  eachField(bytes, start, end, (field, _, from, to) => {
    if (field === 1) key = bytes.subarray(from, to);
    else if (field === 5) value = bytes.subarray(from, to);
  });
  return { key, checksum: checksumOf(key, value) };
}

const fieldBytes = (bytes: number): number => 1 + varintSize(bytes) + bytes;

/** Writes the tag and length of a protobuf field. Returns the offset of its content. */
function writeHeader(target: Uint8Array, at: number, field: number, bytes: number): number {
  target[at] = (field << 3) | 2;
  return writeVarint(target, at + 1, bytes);
}

/** The fields of a Compare before and after its key, in the order of etcd's Go client: the mod revision must be 0. */
const compareTarget = Uint8Array.of(2 << 3, Compare_CompareTarget.MOD);
const compareRevision = Uint8Array.of(6 << 3, 0);

/** What a watcher must see of one call of `write`. */
export interface Written {
  readonly afterRevision: bigint;
  readonly count: number;
  readonly checksum: number;
  readonly previousChecksum: number;
}

export class ObjectClient {
  readonly #checksums: Int32Array;
  readonly #txn = Buffer.allocUnsafe(putsPerTxn * 128 * 1024);
  /** The progress of all writes, and of the last snapshot. */
  writeCount = 0;
  snapshotBytes = 0;

  constructor(
    private readonly objects: KubernetesObjects,
    readonly count: number,
  ) {
    this.#checksums = new Int32Array(count);
  }

  /** Writes a version of every `step`th object, in transactions of 32 puts from eight clients. */
  async write(servers: readonly Server[], signal: AbortSignal, version: number, step = 1): Promise<Written> {
    const afterRevision = await this.revision(servers[0]!, signal);
    const written = { afterRevision, count: 0, checksum: 0, previousChecksum: 0 };
    let index = 0;
    await withClients(servers, writers, signal, async (connection) => {
      while (index < this.count) {
        let end = 0;
        let puts = 0;
        for (; puts < putsPerTxn && index < this.count; puts++, index += step) {
          written.previousChecksum = (written.previousChecksum + this.#checksums[index]!) | 0;
          end = this.#encodePut(index, version, end);
          written.checksum = (written.checksum + this.#checksums[index]!) | 0;
        }
        let responses = 0;
        await callRaw(connection, methodPaths.txn, this.#txn.subarray(0, end), (bytes) =>
          eachField(bytes, 0, bytes.length, (field) => (responses += field === 3 ? 1 : 0)),
        );
        expectEqual("responses of a transaction", responses, puts);
        written.count += puts;
        this.writeCount += puts;
      }
    });
    return written;
  }

  /**
   * Creates all objects as an API server does, each with one transaction: compare the revision, put, else get.
   * Continues after a failed request. Returns the errors.
   */
  async create(
    servers: readonly Server[],
    signal: AbortSignal,
    inFlight: number,
    perSecond = Infinity,
  ): Promise<string[]> {
    const startedAtMs = performance.now();
    const errors: string[] = [];
    const connections = connectionsPerMember * servers.length;
    let next = 0;
    const send = async (connection: Connection): Promise<void> => {
      while (next < this.count) {
        signal.throwIfAborted();
        const index = next++;
        const earlyMs = startedAtMs + (1_000 * index) / perSecond - performance.now();
        if (earlyMs > 0) await Bun.sleep(earlyMs);
        let succeeded = false;
        try {
          await callRaw(connection, methodPaths.txn, this.#encodeCreate(index), (bytes) =>
            eachField(
              bytes,
              0,
              bytes.length,
              (field, _, from) => (succeeded ||= field === 2 && bytes[from] === 1),
            ),
          );
          if (!succeeded) errors.push("the comparison failed for a new key");
        } catch (error) {
          errors.push(messageOf(error));
        }
      }
    };
    await withClients(servers, connections, signal, (connection, at) =>
      Promise.all(Array.from({ length: Math.floor((inFlight + at) / connections) }, () => send(connection))),
    );
    return errors;
  }

  /** The result is valid until the next request is encoded. */
  #encodeCreate(index: number): Uint8Array {
    const txn = this.#txn;
    const keyBytes = this.objects.keyBytes(index);
    const key = (at: number, field: number): number => {
      const keyAt = writeHeader(txn, at, field, keyBytes);
      this.objects.writeKey(index, txn, keyAt);
      return keyAt + keyBytes;
    };
    const keyFieldBytes = fieldBytes(keyBytes);
    const targetAt = writeHeader(txn, 0, 1, compareTarget.length + keyFieldBytes + compareRevision.length);
    txn.set(compareTarget, targetAt);
    const revisionAt = key(targetAt + compareTarget.length, 3);
    txn.set(compareRevision, revisionAt);
    const failureAt = this.#encodePut(index, 0, revisionAt + compareRevision.length);
    const rangeAt = writeHeader(txn, failureAt, 3, fieldBytes(keyFieldBytes));
    return txn.subarray(0, key(writeHeader(txn, rangeAt, 1, keyFieldBytes), 1));
  }

  /** Appends an item of `TxnRequest.success`. Returns the offset after it. */
  #encodePut(index: number, version: number, offset: number): number {
    const { objects } = this;
    const txn = this.#txn;
    const [keyBytes, valueBytes] = [objects.keyBytes(index), objects.valueBytes(index)];
    const header = (at: number, field: number, bytes: number) => writeHeader(txn, at, field, bytes);
    const putBytes = fieldBytes(keyBytes) + fieldBytes(valueBytes);
    const keyAt = header(header(header(offset, 2, fieldBytes(putBytes)), 2, putBytes), 1, keyBytes);
    const valueAt = header(keyAt + keyBytes, 2, valueBytes);
    const end = valueAt + valueBytes;
    objects.writeKey(index, txn, keyAt);
    objects.writeValue(index, version, txn, valueAt);
    this.#checksums[index] = checksumOf(txn.subarray(keyAt, keyAt + keyBytes), txn.subarray(valueAt, end));
    return end;
  }

  async revision(server: Server, signal: AbortSignal): Promise<bigint> {
    return (await call(server, signal, KV.method.range, { key: everything.key })).header!.revision;
  }

  /** Checks the number of objects, and the values of a sample. */
  async verify(server: Server, signal: AbortSignal): Promise<void> {
    await withClients([server], 1, signal, async (connection) => {
      const { count } = await callOnce(connection, KV.method.range, { ...everything, countOnly: true });
      expectEqual("objects", Number(count), this.count);
      const reads = Array.from({ length: sampleObjects }, async (_, at) => {
        const index = (at * 1_000_003) % this.count;
        const key = this.objects.key(index);
        const [found] = (await callOnce(connection, KV.method.range, { key })).kvs;
        if (found === undefined) throw new Error(`${key.toString()} is missing`);
        expectEqual(`checksum of ${key.toString()}`, checksumOf(key, found.value), this.#checksums[index]!);
      });
      await Promise.all(reads);
    });
  }

  /** Two clients list all objects at one revision, in pages of 10,000. */
  async list(server: Server, signal: AbortSignal): Promise<void> {
    const revision = await this.revision(server, signal);
    const expected = this.#checksums.reduce((sum, one) => (sum + one) | 0, 0);
    await withClients([server], 2, signal, async (connection) => {
      let [key, more, count, checksum] = [everything.key, true, 0, 0];
      while (more) {
        const request = create(RangeRequestSchema, {
          ...everything,
          key,
          revision,
          limit: BigInt(pageObjects),
        });
        more = false;
        await callRaw(connection, methodPaths.range, toBinary(RangeRequestSchema, request), (bytes) => {
          let lastKey: Uint8Array = key;
          eachField(bytes, 0, bytes.length, (field, _, from, to) => {
            if (field === 3) more = bytes[from] === 1;
            if (field !== 2) return;
            const found = readKeyValue(bytes, from, to);
            lastKey = found.key;
            checksum = (checksum + found.checksum) | 0;
            count++;
          });
          key = Buffer.concat([lastKey, Buffer.alloc(1)]);
        });
      }
      expectEqual("listed objects", count, this.count);
      expectEqual("checksum of the list", checksum, expected);
    });
  }

  /** A new watcher catches up on an earlier `write`, with previous values. */
  async watch(server: Server, signal: AbortSignal, written: Written): Promise<void> {
    const value = { ...everything, startRevision: written.afterRevision + 1n, prevKv: true };
    const request = create(WatchRequestSchema, { requestUnion: { case: "createRequest", value } });
    const seen = { count: 0, checksum: 0, previousChecksum: 0 };
    await withClients([server], 1, signal, async (connection) => {
      const done = Promise.withResolvers<void>();
      const message = (bytes: Uint8Array) => {
        eachField(bytes, 0, bytes.length, (field, _, start, end) => {
          if (field === 4 && bytes[start] === 1) done.reject(new Error("the server canceled the watch"));
          if (field !== 11) return;
          seen.count++;
          eachField(bytes, start, end, (inner, __, from, to) => {
            const sum = inner === 2 ? "checksum" : "previousChecksum";
            if (inner > 1) seen[sum] = (seen[sum] + readKeyValue(bytes, from, to).checksum) | 0;
          });
        });
        if (seen.count >= written.count) done.resolve();
      };
      const end = (_: number, text: string) => done.reject(new Error(`the watch ended: ${text}`));
      const stream = await connection.openStream(methodPaths.watch, { message, end });
      stream.send(toBinary(WatchRequestSchema, request));
      await done.promise;
    });
    for (const name of ["count", "checksum", "previousChecksum"] as const) {
      expectEqual(`${name} of the events`, seen[name], written[name]);
    }
  }

  /** Streams a snapshot, checks its hash and discards it. */
  async snapshot(server: Server, signal: AbortSignal): Promise<void> {
    const hasher = new Bun.CryptoHasher("sha256");
    this.snapshotBytes = 0;
    let isIntact = false;
    await withClients([server], 1, signal, (connection) =>
      callRaw(connection, methodPath(Maintenance.method.snapshot), new Uint8Array(0), (response) => {
        const { blob } = fromBinary(SnapshotResponseSchema, response);
        // The last message has the hash of all earlier ones.
        isIntact = blob.length === 32 && hasher.copy().digest().equals(blob);
        hasher.update(blob);
        this.snapshotBytes += blob.length;
      }),
    );
    if (!isIntact) throw new Error("the snapshot does not end with its hash");
    const bytes = this.snapshotBytes;
    const valueBytes = this.#checksums.reduce((sum, _, index) => sum + this.objects.valueBytes(index), 0);
    if (bytes < valueBytes)
      throw new Error(`the snapshot has ${bytes} bytes, the values alone ${valueBytes}`);
  }
}
