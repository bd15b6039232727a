/** The KV service: ranges, puts, deletes, transactions, compaction (E7–E10, E13). */
import type { MemberWith } from "../../member/member";
import type { SlowApplyFields } from "../../member/slow-apply";
import { refuse, StoreError } from "../../base/errors";
import type { Revision } from "../../base/ids";
import { waitIn } from "../../base/trace";
import type {
  CompactionRequest,
  CompactionResponse,
  DeleteRangeRequest,
  PutRequest,
  RangeRequest,
  RangeRequestSchema,
  RangeStreamResponseSchema,
  TxnRequest,
  TxnResponse,
} from "../../proto/gen/etcd/rpc_pb";
import type { KeyValue } from "../../proto/gen/etcd/kv_pb";
import { parseRecord } from "../../state/mvcc/record";
import { asTxn, costBound, type TxnLimits } from "../../state/txn/txn-cost";
import { checkDeleteRange, checkPut, checkRange, checkTxn, isReadOnlyTxn } from "../../state/txn/validate";
import type { RangeAnswer } from "../../state/mvcc/range";
import { type Call, type ServerStream } from "../../api/call";
import { EncodedMessage } from "../../proto/encoded-message";
import { encodeDeleteRange, encodePut, encodeRangeEnd, encodeRecords, rangeRecordTag } from "./encode";
import { encodeDeletedRecords, encodeTxn, isLargeTxn, sizeOf } from "./encode-txn";
import type { JobContext } from "../jobs";
import { LargeResponses } from "./large-responses";
import { checkRead, checkReadTxn } from "../auth/permissions";
import { type LargeRangeLimits, LargeRanges, sliceMs } from "./large-ranges";
import { checkWanted, ReadPace } from "./read-pace";
import { RangeMeter } from "./range-meter";
import { firstKeysOf } from "../../state/txn/first-keys";
import { keysIn, TracedReadIndex } from "./tracing";
import { RangeStreams, refuseUnstreamable } from "./range-stream";
import { ownLimitsOf } from "../../state/txn/response-limits";
import { checkResponseSize, needsSizeCheck } from "./write-size";

type Host = MemberWith<"health" | "quotas" | "requests" | "state" | "storage">;

/**
 * Ranges over more keys than this, or with more bytes, are read in slices, so that
 * other work can run in between.
 */
const rangeAtOnceKeysMax = 1_000;
const rangeAtOnceBytesMax = 4 * 1024 ** 2;
/**
 * Reads that wait for the same read index all resume in the same turn of the event loop. Once this many bytes have been
 * read, the remaining reads wait for the next turn. Otherwise a thousand reads of a megabyte each would block the event
 * loop for seconds.
 */
const turnBytesMax = 2 * 1024 ** 2;
/** Receiving and answering a request costs about as much as reading this many rows. */
const requestRows = 5;

/** The fields of a stored key-value. The byte arrays belong to the store and must not be changed. */
export type KeyParts = Omit<KeyValue, "$typeName" | "$unknown">;

interface KvServiceOptions extends LargeRangeLimits {
  readonly txnOpsMax: number;
  readonly requestBytesMax: number;
  /** Called for reads that took longer than the member's `warningApplyMs`. */
  readonly slowRead?: (fields: SlowApplyFields) => void;
}

export class KvService {
  readonly largeResponses: LargeResponses;
  readonly #txnLimits: TxnLimits;
  readonly #member: Host;
  readonly #options: KvServiceOptions;
  readonly #largeRanges: LargeRanges;
  readonly #streams: RangeStreams;
  readonly #meter: RangeMeter;
  readonly #readIndex: TracedReadIndex;
  /**
   * Counts the bytes read. When it exceeds `turnBytesMax`, reads wait for the next event-loop turn, which resets it.
   */
  #turnBytes = 0;
  #nextTurn: Promise<void> | undefined;

  constructor(member: Host, options: KvServiceOptions) {
    this.#member = member;
    this.#options = options;
    const { builtTxnBytesMax = Infinity } = member.options;
    this.#txnLimits = ownLimitsOf(builtTxnBytesMax);
    this.largeResponses = new LargeResponses({ builtBytesMax: builtTxnBytesMax });
    this.#readIndex = new TracedReadIndex(member);
    this.#meter = new RangeMeter(member, options.slowRead ?? (() => {}));
    const pace = new ReadPace(member);
    this.#largeRanges = new LargeRanges(member, pace, this.#meter, options);
    this.#streams = new RangeStreams(member, pace, options.requestBytesMax);
  }

  /** The most operations, and the most comparisons, that one transaction may have. */
  get txnOpsMax(): number {
    return this.#options.txnOpsMax;
  }

  async range(request: RangeRequest, call: Call): Promise<EncodedMessage> {
    checkRange(request);
    call.trace?.touches(request);
    if (!request.serializable) this.#readIndex.passed(call, await this.#readIndex.wait(call));
    while (this.#turnBytes > turnBytesMax) await this.#turn(call);
    const { scheduler } = this.#member;
    return scheduler.delaysRead(call, request.serializable)
      ? scheduler.read(call, () => this.#range(request, call))
      : this.#range(request, call);
  }

  #range(request: RangeRequest, call: Call): EncodedMessage | Promise<EncodedMessage> {
    if (call.canceled) throw refuse("canceled");
    this.#admitRead(request, call);
    const answer = this.#rangeAtOnce(request, call);
    if (answer === undefined) return this.#largeRanges.answer(request, call);
    const { revision, records, more, count } = answer;
    const chunks = [this.#member.headers.field(revision)];
    if (records.length > 0) {
      const encoded = encodeRecords(rangeRecordTag, records);
      chunks.push(encoded);
      this.#spend(encoded.length);
    }
    if (count > 0 || more) chunks.push(encodeRangeEnd(more, count));
    return new EncodedMessage(chunks);
  }

  #admitRead({ key, rangeEnd }: RangeRequest, call: Call): void {
    checkRead(this.#member, call, key, rangeEnd);
    this.#member.quotas.admitRead(call, key);
  }

  /** Adds to `#turnBytes`. If the sum exceeds `turnBytesMax`, it is reset in the next turn of the event loop. */
  #spend(bytes: number): void {
    this.#member.scheduler.didRead(0, bytes);
    this.#turnBytes += bytes;
    if (this.#turnBytes <= turnBytesMax) return;
    this.#nextTurn ??= this.#member.yield().then(() => {
      this.#nextTurn = undefined;
      this.#turnBytes = 0;
    });
  }

  /**
   * Waits for the next turn of the event loop. Call this in a loop: other reads may resume first and exceed
   * `turnBytesMax` again.
   */
  async #turn(call: Call): Promise<void> {
    call.trace?.enter("queue");
    await this.#nextTurn;
    checkWanted(this.#member, call);
  }

  /**
   * Reads a range synchronously. Returns undefined if the range is so large that it must be read in slices.
   */
  #rangeAtOnce(request: RangeRequest, { trace }: Call): RangeAnswer | undefined {
    this.#member.health.consistency.requireReadable();
    const beganAtMs = this.#meter.begins(request, trace);
    try {
      const answer = this.#readAtOnce(request);
      // Too large: `#largeRanges` will read the range and record its duration.
      if (answer === undefined) return undefined;
      const tookMs = this.#meter.ended(request, trace, beganAtMs, answer);
      trace?.worked(beganAtMs, tookMs, answer.records.length);
      return answer;
    } catch (error) {
      if (error instanceof StoreError) this.#meter.ended(request, trace, beganAtMs, error);
      throw error;
    }
  }

  #readAtOnce(request: RangeRequest): RangeAnswer | undefined {
    const { state } = this.#member;
    this.#member.scheduler.didRead(requestRows, 0);
    if (request.rangeEnd.length === 0) return state.keys.range(request);
    const keys = state.keys.rangeCost(request);
    if (keys > rangeAtOnceKeysMax) return undefined;
    this.#member.scheduler.didRead(keys, 0);
    if (keys * state.store.rows.longestBytes <= rangeAtOnceBytesMax) return state.keys.range(request);
    // The store has some large values, so the range may exceed the byte limit. Read up to that limit to find
    // out.
    const sliced = state.keys.rangeSliced(request);
    try {
      const { records, done, more, count } = sliced.next(rangeAtOnceKeysMax, rangeAtOnceBytesMax);
      if (done) return { revision: sliced.revision, records, more, count };
      // The partial result is discarded, but reading it took time, so it counts towards `turnBytesMax`.
      this.#spend(rangeAtOnceBytesMax);
      return undefined;
    } finally {
      sliced.close();
    }
  }

  /** Streams the result of a range request as several responses. See {@link RangeStreams}. */
  async rangeStream(
    stream: ServerStream<typeof RangeRequestSchema, typeof RangeStreamResponseSchema>,
    call: Call,
  ): Promise<void> {
    for await (const request of stream.requests) {
      checkRange(request);
      refuseUnstreamable(request);
      call.trace?.touches(request);
      if (!request.serializable) this.#readIndex.passed(call, await this.#readIndex.wait(call));
      this.#admitRead(request, call);
      this.#member.health.consistency.requireReadable();
      await this.#streams.answer(request, stream, call);
    }
  }

  async put(request: PutRequest, call: Call): Promise<EncodedMessage> {
    checkPut(request);
    call.trace?.touches(request);
    const result = await this.#member.write({ case: "put", value: request }, "put", call);
    return encodePut(this.#member.headers.field(result.revision), result.previous);
  }

  /** Reads a single key for the REST API. Cheaper than `range`, because it builds no RangeResponse. */
  async getKey(request: RangeRequest, call: Call): Promise<{ revision: number; kv: KeyParts | undefined }> {
    checkRange(request);
    call.trace?.touches(request);
    if (!request.serializable) this.#readIndex.passed(call, await this.#readIndex.wait(call));
    while (this.#turnBytes > turnBytesMax) await this.#turn(call);
    const { scheduler } = this.#member;
    return scheduler.delaysRead(call, request.serializable)
      ? scheduler.read(call, () => this.#getKey(request, call))
      : this.#getKey(request, call);
  }

  #getKey(request: RangeRequest, call: Call): { revision: number; kv: KeyParts | undefined } {
    checkRead(this.#member, call, request.key);
    this.#member.quotas.admitRead(call, request.key);
    const { revision, records } = this.#rangeAtOnce(request, call)!;
    const record = records[0];
    if (record === undefined) return { revision, kv: undefined };
    this.#spend(record.length);
    const { create, mod, version, lease, keyStart, keyEnd, valueStart, valueEnd } = parseRecord(record);
    return {
      revision,
      kv: {
        key: record.subarray(keyStart, keyEnd),
        createRevision: BigInt(create),
        modRevision: BigInt(mod),
        version: BigInt(version),
        lease,
        value: record.subarray(valueStart, valueEnd),
      },
    };
  }

  /** Like {@link put}, but also returns the key's new version. The version is 1 if the put created the key. */
  async putVersion(request: PutRequest, call: Call): Promise<{ revision: number; version: number }> {
    checkPut(request);
    call.trace?.touches(request);
    return this.#member.write({ case: "put", value: request }, "put", call);
  }

  async deleteRange(request: DeleteRangeRequest, call: Call): Promise<EncodedMessage> {
    checkDeleteRange(request);
    call.trace?.touches(request);
    const remove = () => this.#deleteRange(request, call);
    return request.prevKv ? this.#admit(asTxn(request), call, remove) : remove();
  }

  async #deleteRange(value: DeleteRangeRequest, call: Call): Promise<EncodedMessage> {
    const member = this.#member;
    const { revision, deleted, previous } = await member.write(
      { case: "deleteRange", value },
      "delete-range",
      call,
    );
    const header = member.headers.field(revision);
    if (previous.length <= 1) return encodeDeleteRange(header, deleted, previous);
    const records = await encodeDeletedRecords(previous, () => this.#yieldWhileEncoding(call));
    return new EncodedMessage([...encodeDeleteRange(header, deleted, []).chunks, ...records]);
  }

  async txn(request: TxnRequest, call: Call): Promise<TxnResponse | EncodedMessage> {
    checkTxn(request, this.#options.txnOpsMax);
    return this.#admit(request, call, async () => {
      const response = await this.#runTxn(request, call);
      return isLargeTxn(response) ? encodeTxn(response, () => this.#yieldWhileEncoding(call)) : response;
    });
  }

  /** Like {@link txn}, but never returns an `EncodedMessage`, even for a large response. */
  async txnResponse(request: TxnRequest, call: Call): Promise<TxnResponse> {
    checkTxn(request, this.#options.txnOpsMax);
    return this.#admit(request, call, () => this.#runTxn(request, call));
  }

  #admit<Result>(request: TxnRequest, call: Call, run: () => Promise<Result>): Promise<Result> {
    const { responseBytes } = costBound(this.#member.state.store, request);
    if (!needsSizeCheck(request, responseBytes, this.#txnLimits, call))
      return this.largeResponses.admit(responseBytes, call, run);
    const yieldToOthers = () => this.#largeRanges.yieldToOthers(call, sliceMs);
    return this.largeResponses.admit(responseBytes, call, async () => {
      await checkResponseSize(this.#member, request, this.#txnLimits, call, yieldToOthers);
      return run();
    });
  }

  async #yieldWhileEncoding(call: Call): Promise<void> {
    await this.#member.scheduler.nextSlice(call, sliceMs);
    if (call.canceled) throw refuse("canceled");
  }

  async #runTxn(request: TxnRequest, call: Call): Promise<TxnResponse> {
    call.trace?.touches(firstKeysOf(request));
    if (isReadOnlyTxn(request)) {
      if (!isSerializableTxn(request)) this.#readIndex.passed(call, await this.#readIndex.wait(call));
      checkReadTxn(this.#member, call, request);
      this.#member.quotas.admitReadTxn(call, request);
      const response = await this.#readTxn(request, call);
      this.#member.options.observer?.txnRead(request, response);
      return response;
    }
    const result = await this.#member.write({ case: "txn", value: request }, "txn", call);
    return this.#withHeader(result.response, result.revision);
  }

  /** Runs a read-only transaction. A large one shares the concurrency limit of large ranges. */
  async #readTxn(request: TxnRequest, call: Call): Promise<TxnResponse> {
    const { scheduler } = this.#member;
    const keys = this.#keysOf(request);
    while (this.#turnBytes > turnBytesMax) await this.#turn(call);
    const isDelayed = scheduler.delaysRead(call, isSerializableTxn(request));
    if (keys <= rangeAtOnceKeysMax) {
      const read = () => this.#readTxnAtOnce(request, keys, call);
      const response = isDelayed ? await scheduler.read(call, read) : read();
      if (response !== undefined) return response;
    }
    return this.#largeRanges.gate.pass(() => this.#readTxnInSlices(request, call), call);
  }

  /** Returns an upper bound on the number of keys scanned by a transaction's range operations. */
  #keysOf({ success, failure }: TxnRequest): number {
    let keys = 0;
    for (const { request } of [...success, ...failure]) {
      if (request.case === "requestRange") keys += this.#member.state.keys.rangeCost(request.value);
      else if (request.case === "requestTxn") keys += this.#keysOf(request.value);
    }
    return keys;
  }

  /**
   * Runs a read-only transaction in one step. Returns undefined if it is so large that it must be read in
   * slices.
   */
  #readTxnAtOnce(request: TxnRequest, keys: number, call: Call): TxnResponse | undefined {
    this.#member.scheduler.didRead(requestRows + keys, 0);
    checkReadTxn(this.#member, call, request);
    this.#member.health.consistency.requireReadable();
    const { revision } = this.#member.state;
    const sliced = this.#member.state.keys.readTxnSliced(request, this.#txnLimits);
    try {
      const response = this.#nextSlice(sliced, call);
      if (response === undefined) return undefined;
      this.#spend(sizeOf(response).bytes);
      return this.#withHeader(response, revision);
    } finally {
      sliced.close();
    }
  }

  async #readTxnInSlices(request: TxnRequest, call: Call): Promise<TxnResponse> {
    checkReadTxn(this.#member, call, request);
    this.#member.health.consistency.requireReadable();
    const { revision } = this.#member.state;
    const sliced = this.#member.state.keys.readTxnSliced(request, this.#txnLimits);
    try {
      for (;;) {
        const sinceMs = this.#member.monotonicMs();
        const response = this.#nextSlice(sliced, call);
        if (response !== undefined) return this.#withHeader(response, revision);
        await this.#largeRanges.yieldToOthers(call, this.#member.monotonicMs() - sinceMs);
      }
    } finally {
      sliced.close();
    }
  }

  #nextSlice(sliced: { next(): TxnResponse | undefined }, { trace }: Call): TxnResponse | undefined {
    const beganAtMs = this.#member.monotonicMs();
    const response = sliced.next();
    trace?.worked(
      beganAtMs,
      this.#member.monotonicMs() - beganAtMs,
      response === undefined ? 0 : keysIn(response),
    );
    return response;
  }

  #withHeader(response: TxnResponse, revision: Revision): TxnResponse {
    response.header = this.#member.headers.message(revision);
    return response;
  }

  /** Resolves when this member has removed the rows of compacted revisions. */
  compactionFinished(job: JobContext): Promise<void> {
    return this.#member.storage.housekeeping.compaction.finished(job);
  }

  async compact(request: CompactionRequest, call: Call): Promise<CompactionResponse> {
    const result = await this.#member.write({ case: "compaction", value: request }, "compaction", call);
    if (request.physical)
      await waitIn("execute", call, this.#member.storage.housekeeping.compaction.finished());
    return {
      $typeName: "etcdserverpb.CompactionResponse",
      header: this.#member.headers.message(result.revision),
    };
  }
}

/**
 * Whether a read-only transaction may be answered without a read index: it has operations, and all are serializable
 * ranges. etcd also skips the read index if there are only comparisons, although the client has not asked for that.
 */
function isSerializableTxn({ success, failure }: TxnRequest): boolean {
  const operations = [...success, ...failure];
  return (
    operations.length > 0 &&
    operations.every(({ request }) => request.case === "requestRange" && request.value.serializable)
  );
}
