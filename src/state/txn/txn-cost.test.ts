import { describe, expect, spyOn, test } from "bun:test";
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { slowTest } from "../../../test/tools/slow-test";
import { byLevel } from "../../../test/tools/level";
import { responseLimitsLevel } from "../../base/feature-level";
import { storedResultsBytesMax } from "../../base/limits";
import { KeyValueSchema } from "../../proto/gen/etcd/kv_pb";
import {
  type RangeRequestSchema,
  type RequestOpSchema,
  type TxnRequest,
  TxnRequestSchema,
  type TxnResponse,
  TxnResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { CommandSchema } from "../../proto/gen/keelson/command_pb";
import { SeededRng } from "../../base/rng";
import { openStateDatabase } from "../../storage/sqlite";
import { ResponseRecords } from "./response-records";
import { encodeResult } from "../idempotency/result-codec";
import type { Steps } from "../slices";
import { StateMachine } from "../state-machine";
import {
  apply,
  bytes,
  compact,
  compactFully,
  type Operation,
  put,
  rangeOf,
  readTxn,
  remove,
  reopened,
} from "../test-support";
import { TxnRun } from "./txn";
import { costBound, keyOverheadBytes, type TxnLimits } from "./txn-cost";

type Op = MessageInitShape<typeof RequestOpSchema>;
type RangeOptions = Omit<MessageInitShape<typeof RangeRequestSchema>, "$typeName">;

const mebibyte = 1024 ** 2;
const newState = () => StateMachine.open(openStateDatabase(":memory:"));
const times = <Item>(count: number, item: Item): Item[] => Array.from({ length: count }, () => item);
const get = (options: RangeOptions = {}): Op => ({
  request: { case: "requestRange", value: rangeOf("/a/", "/a0", options) },
});
const mark: Op = { request: { case: "requestPut", value: { key: bytes("mark") } } };
const nested = (success: Op[]): Op => ({ request: { case: "requestTxn", value: { success } } });
const txnOf = (...success: Op[]): Operation => ({ case: "txn", value: { success } });
const limited = { version: responseLimitsLevel };
const older = { version: responseLimitsLevel - 1 };
const idempotent = (key: string) => ({ idempotencyKey: bytes(key), requestHash: bytes("hash") });
const isMarked = (state: StateMachine) => state.keys.range(rangeOf("mark")).count === 1;

/** A store with `count` values of 1 MiB under /a/. */
function filled(count: number): StateMachine {
  const state = newState();
  for (let at = 0; at < count; at++) put(state, `/a/${at}`, "x".repeat(mebibyte));
  return state;
}

describe("from feature level 5 on", () => {
  test("a transaction with a huge response is refused before it writes or reads a value", () => {
    const state = filled(12);
    const reads = spyOn(state.store.rows, "readSome");
    for (const reading of [times(127, get()), times(64, nested(times(64, get({ limit: 1n }))))]) {
      const { result } = apply(state, txnOf(mark, ...reading), 1, limited);
      expect(result).toMatchObject({ kind: "refused", name: "responseTooLarge" });
    }
    expect([isMarked(state), reads.mock.calls.length]).toEqual([false, 0]);
    expect(() => readTxn(state, create(TxnRequestSchema, { success: times(128, get()) }))).toThrow(
      "response is too large",
    );
  });

  test("counts, keys, pages, filters and the branch that does not run are not charged for all values", () => {
    const state = filled(12);
    const cheap = [{ countOnly: true }, { keysOnly: true }, { minModRevision: 99n }];
    const success = [...cheap.flatMap((options) => times(40, get(options))), ...times(7, get({ limit: 1n }))];
    const operation = { case: "txn", value: { success, failure: times(128, get()) } } as const;
    expect(apply(state, operation, 1, limited).result.kind).toBe("txn");
  });

  test("a transaction's own puts and older revisions are charged", () => {
    const state = newState();
    const value = { key: bytes("/a/0"), value: new Uint8Array(mebibyte) };
    const own = txnOf({ request: { case: "requestPut", value } }, ...times(5, nested(times(60, get()))));
    expect(apply(state, own, 1, limited).result).toMatchObject({ name: "responseTooLarge" });
    const revision = BigInt(apply(state, { case: "put", value }).result.revision);
    remove(state, "/a/0");
    const past = txnOf(...times(5, nested(times(60, get({ revision })))));
    expect(apply(state, past, 1, limited).result).toMatchObject({ name: "responseTooLarge" });
  });

  test("a response that all members store has a lower limit, also for a plain delete", () => {
    const state = filled(17);
    const value = { key: bytes("/a/"), rangeEnd: bytes("/a0"), prevKv: true };
    for (const operation of [txnOf(mark, get()), { case: "deleteRange", value } as const]) {
      const { result } = apply(state, operation, 1, { ...limited, ...idempotent("one") });
      expect(result).toMatchObject({ name: "responseTooLarge" });
    }
    expect(apply(state, { case: "deleteRange", value }, 1, limited).result).toMatchObject({ deleted: 17 });
  });

  test("small responses of expensive scans are limited too", () => {
    const state = filled(12);
    const sorted = times(
      64,
      nested(times(64, get({ sortTarget: 4, sortOrder: 1, limit: 1n, keysOnly: true }))),
    );
    expect(apply(state, txnOf(...sorted), 1, limited).result.kind).toBe("refused");
    const notEmpty = { key: bytes("/a/"), rangeEnd: bytes("/a0"), target: 3, result: 3 };
    const request = create(TxnRequestSchema, { compare: times(128, notEmpty), success: [mark] });
    const limits = { responseBytes: mebibyte, scanBytes: 30 * mebibyte };
    expect(run(state, request, new ResponseRecords(Infinity), limits).refused).toBe("scanTooLarge");
  });
});

describe("an entry of an older level", () => {
  test("is replayed with its effect, without reading its ranges, in slices", () => {
    const state = filled(12);
    const reads = [spyOn(state.store.rows, "readSome"), spyOn(state.store.rows, "readMany")];
    const value = { key: bytes("/a/"), rangeEnd: bytes("/a0"), prevKv: true };
    const deletion: Op = { request: { case: "requestDeleteRange", value } };
    const operation = txnOf(mark, ...times(64, nested(times(64, get()))), deletion);
    const first = state.apply(
      state.appliedIndex + 1,
      1,
      create(CommandSchema, { ...older, operation }),
      false,
    );
    expect(first.pending).toBe(true);
    while (state.pending) state.resume();
    expect(reads.map(({ mock }) => mock.calls.length)).toEqual([0, 0]);
    expect([isMarked(state), state.keys.range(rangeOf("/a/", "/a0")).count]).toEqual([true, 0]);
  });

  slowTest(
    "with an idempotency key is applied once, and fills the stored results as it did originally",
    () => {
      let state = filled(3);
      const operation = txnOf(mark, ...times(127, get()));
      const dropped = { kind: "oversized", revision: 5, keptBytes: storedResultsBytesMax } as const;
      expect(apply(state, operation, 1, { ...older, ...idempotent("one") }).result).toEqual(dropped);
      state = reopened(state);
      expect(apply(state, operation, 1, { ...older, ...idempotent("one") }).result).toEqual(dropped);
      expect(apply(state, txnOf(mark), 1, { ...older, ...idempotent("two") }).result).toMatchObject({
        name: "tooManyIdempotencyKeys",
      });
      expect(encodeResult(dropped)!.length).toBeLessThan(20);
    },
  );
});

test("a compaction does not remove what a read-only transaction reads at an older revision", () => {
  const state = StateMachine.open(openStateDatabase(":memory:"), { sliceKeys: 2 });
  for (const value of ["old", "new"]) for (let at = 0; at < 20; at++) put(state, `/a/${at}`, value);
  const sliced = state.keys.readTxnSliced(create(TxnRequestSchema, { success: [get({ revision: 21n })] }));
  let response = sliced.next();
  compact(state, state.revision);
  for (let step = 0; step < 10; step++) state.compactionStep(100);
  while (response === undefined) response = sliced.next();
  expect(response.responses[0]!.response.value).toMatchObject({ count: 20n });
});

function finish<Outcome>(steps: Steps<Outcome>): Outcome {
  for (;;) {
    const step = steps.next();
    if (step.done) return step.value;
  }
}

function run(state: StateMachine, request: TxnRequest, records: ResponseRecords, limits?: TxnLimits) {
  const txn = new TxnRun(state.store, request, state.revision, { keys: 7, left: 7 }, "write");
  const outcome = finish(txn.run(records, limits));
  return { response: undefined, ...outcome };
}

function chargedBytes({ responses }: TxnResponse): number {
  let sum = 0;
  for (const { response: op } of responses) {
    if (op.case === "responseTxn") sum += chargedBytes(op.value);
    const kvs =
      op.case === "responseRange" ? op.value.kvs : op.case === "responseDeleteRange" ? op.value.prevKvs : [];
    for (const kv of op.case === "responsePut" && op.value.prevKv ? [op.value.prevKv] : kvs)
      sum += toBinary(KeyValueSchema, kv).length + keyOverheadBytes;
  }
  return sum;
}

test("for random transactions, the measurement covers the response and is the same on all members", () => {
  for (let seed = 1; seed <= byLevel({ quick: 4, ci: 60 }); seed++) {
    /** Members with the same log. They differ in whether they have compacted physically and restarted. */
    const member = (hasSwept: boolean): StateMachine => {
      const state = newState();
      const rng = new SeededRng(seed);
      for (let at = 0; at < 60; at++) {
        if (rng.below(3) === 0) remove(state, `/a/${rng.below(20)}`);
        else put(state, `/a/${rng.below(20)}`, "x".repeat(rng.below(3) === 0 ? rng.below(9_000) : 3));
      }
      (hasSwept ? compactFully : compact)(state, 25);
      return hasSwept ? reopened(state) : state;
    };
    const rng = new SeededRng(seed).fork(1);
    const flag = () => rng.below(3) === 0;
    const key = () => bytes(`/a/${rng.below(20)}`);
    const operation = (_: unknown, at: number): Op => {
      const draw = rng.below(6);
      const value = { key: bytes(`/a/${at}`), value: new Uint8Array(rng.below(5_000)), prevKv: flag() };
      if (draw === 0) return { request: { case: "requestPut", value } };
      if (draw === 1)
        return {
          request: { case: "requestDeleteRange", value: { key: key(), rangeEnd: key(), prevKv: flag() } },
        };
      const sort = flag() ? { sortOrder: rng.below(3), sortTarget: rng.below(5) } : {};
      const [revision, minModRevision] = [flag() ? 26n : 0n, flag() ? 20n : 0n];
      const range = get({ ...sort, revision, minModRevision, limit: BigInt(rng.below(4)), keysOnly: flag() });
      return flag() ? nested([range]) : range;
    };
    const compare = [{ key: bytes("/a/"), rangeEnd: bytes("/a0"), target: 3, result: 3 }];
    const operations = Array.from({ length: 6 }, operation);
    const request = create(TxnRequestSchema, { compare, success: operations, failure: operations });
    const whole = run(member(true), request, new ResponseRecords(Infinity)).response!;
    const wholeBytes = chargedBytes(whole);
    expect(costBound(member(true).store, request).responseBytes).toBeGreaterThanOrEqual(wholeBytes);
    const decide = (hasSwept: boolean, limits: TxnLimits) =>
      run(member(hasSwept), request, new ResponseRecords(0), limits).refused;
    expect(decide(false, { responseBytes: wholeBytes - 1, scanBytes: Infinity })).toBe("responseTooLarge");
    const limits = { responseBytes: wholeBytes + rng.below(30_000), scanBytes: rng.below(80_000) };
    expect(decide(false, limits)).toBe(decide(true, limits));
    const counting = new ResponseRecords(500, Infinity);
    const dropped = run(member(true), request, counting).response!;
    expect(counting.encodedBytesOf(dropped)).toBe(toBinary(TxnResponseSchema, whole).length);
  }
});
