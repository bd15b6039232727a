/** Transactions as readable JSON: `compare`, `then` and `else`, which may be nested. */
import { rulesOf } from "../../api/methods";
import { create } from "@bufbuild/protobuf";
import { type Static, Type } from "@sinclair/typebox";
import type { KeyValue } from "../../proto/gen/etcd/kv_pb";
import {
  Compare_CompareResult as Result,
  Compare_CompareTarget as Target,
  type Compare,
  CompareSchema,
  DeleteRangeRequestSchema,
  KV,
  PutRequestSchema,
  RangeRequestSchema,
  type RequestOp,
  RequestOpSchema,
  type TxnRequest,
  TxnRequestSchema,
  type TxnResponse,
} from "../../proto/gen/etcd/rpc_pb";
import { refuse } from "../../base/errors";
import { int64Max } from "../../base/ids";
import { isLargeTxn, sizeOf } from "../../service/kv/encode-txn";
import type { LargeResponses } from "../../service/kv/large-responses";
import { json, jsonHeaders } from "../../api/http/answer";
import { optionalBytes, requiredBytes, requiredKey } from "../../api/http/byte-fields";
import { keyValueJson } from "../../api/http/key-json";
import { jsonAnswer, operation } from "../operation";
import { confirmHeader } from "./protection";
import { Problem } from "../../api/http/problem";
import { keysOfBody, keysProperties, keysRules } from "../ranges";
import * as field from "../fields";
import {
  alternativeFields,
  bytesProperties,
  Decimal,
  HexIdIn,
  Key,
  named,
  oneOf,
  PreviousKey,
  strict,
} from "../schemas";
import { answerInPieces, type Frame, frameOf, pieceOf, streamedItems } from "../json-pieces";
import type { Sendable } from "../response-types";

/**
 * A large response is written in chunks of about `pieceCharacters` characters. After `pieceMs` of work, the writer
 * yields to the event loop.
 */
const pieceCharacters = 32 * 1024;
const pieceMs = 4;

const operands = [["exists"], ["value", "value64"], ["number"], ["lease"]];
const CompareShape = named(
  "Compare",
  {
    ...bytesProperties("key", "The key"),
    target: oneOf(["exists", "value", "version", "createRevision", "modRevision", "lease"]),
    is: Type.Optional({
      description: "The comparison operator. Defaults to =.",
      ...oneOf(["=", "!=", "<", ">"]),
    }),
    exists: field.optionalBoolean("For the `exists` target: whether the key must exist."),
    ...bytesProperties("value", "For the `value` target: the value to compare with"),
    number: field.optionalText(
      "For the `version`, `createRevision` and `modRevision` targets: the number to compare with.",
      { pattern: "^(0|[1-9][0-9]{0,18})$" },
    ),
    lease: field.optionalText("For the `lease` target: the lease ID, or 0 for no lease.", {
      pattern: "^[0-9a-fA-F]{1,16}$",
    }),
  },
  alternativeFields({ required: [["key", "key64"], operands.flat()], exclusive: operands }),
);

const GetShape = named(
  "TransactionGet",
  {
    ...keysProperties,
    limit: Type.Optional(Type.Integer({ minimum: 1, maximum: 10_000 })),
    keysOnly: field.optionalBoolean('Do not return values. Each key is returned with "value": "".'),
  },
  keysRules,
);
const PutShape = named(
  "TransactionPut",
  {
    ...bytesProperties("key", "The key"),
    ...bytesProperties("value", "The value"),
    lease: Type.Optional(HexIdIn),
    prev: Type.Optional(Type.Boolean()),
  },
  alternativeFields({
    required: [
      ["key", "key64"],
      ["value", "value64"],
    ],
  }),
);
const DeleteShape = named(
  "TransactionDelete",
  { ...keysProperties, prev: Type.Optional(Type.Boolean()) },
  keysRules,
);

const TxnShape = Type.Recursive(
  (self) =>
    strict({
      compare: field.optionalList(
        "Conditions that must all be true. An empty list is always true.",
        CompareShape,
      ),
      then: Type.Optional(Type.Array(operationShape(self))),
      else: Type.Optional(Type.Array(operationShape(self))),
    }),
  { $id: "Transaction" },
);

function operationShape(self: Parameters<Parameters<typeof Type.Recursive>[0]>[0]) {
  return named(
    "TransactionOperation",
    {
      get: Type.Optional(GetShape),
      put: Type.Optional(PutShape),
      delete: Type.Optional(DeleteShape),
      txn: Type.Optional(self),
    },
    { minProperties: 1, maxProperties: 1, description: "Exactly one of get, put, delete or txn." },
  );
}

/**
 * The TypeScript types of the schemas above. The recursive ones are written by hand, as they cannot be
 * inferred.
 */
type CompareJson = Static<typeof CompareShape>;
interface OperationJson {
  readonly get?: Static<typeof GetShape>;
  readonly put?: Static<typeof PutShape>;
  readonly delete?: Static<typeof DeleteShape>;
  readonly txn?: TxnJson;
}
interface TxnJson {
  readonly compare?: readonly CompareJson[];
  readonly then?: readonly OperationJson[];
  readonly else?: readonly OperationJson[];
}

/** The results of all operations except a nested transaction. */
const SimpleResult = strict({
  get: Type.Optional(named("GetResult", { keys: Type.Array(Key), count: Decimal, more: Type.Boolean() })),
  put: Type.Optional(named("TransactionPutResult", { prev: Type.Optional(PreviousKey) })),
  delete: Type.Optional(
    named("TransactionDeleteResult", { deleted: Decimal, prev: Type.Optional(Type.Array(Key)) }),
  ),
});
const ResultShape = Type.Recursive(
  (self) =>
    strict({
      succeeded: field.boolean(
        "True if all conditions were met and `then` was executed. False if `else` was executed.",
      ),
      revision: Type.Optional(Decimal),
      results: Type.Array(named("OperationResult", { ...SimpleResult.properties, txn: Type.Optional(self) })),
    }),
  { $id: "TransactionResult" },
);

const results = { "=": Result.EQUAL, "!=": Result.NOT_EQUAL, "<": Result.LESS, ">": Result.GREATER } as const;

function compareOf(json: CompareJson): Compare {
  const key = requiredKey(json);
  const result = results[(json.is ?? "=") as keyof typeof results];
  const given = (["exists", "number", "lease"] as const).filter((name) => json[name] !== undefined);
  if (optionalBytes(json, "value") !== undefined) given.push("value" as never);
  const wanted =
    json.target === "exists" || json.target === "value" || json.target === "lease" ? json.target : "number";
  if (given.length !== 1 || given[0] !== wanted) {
    throw new Problem(
      "bad-body",
      `A comparison with target "${json.target}" requires ${wanted === "value" ? '"value" or "value64"' : `"${wanted}"`} as its only operand.`,
    );
  }
  const compare = (target: Target, targetUnion: Compare["targetUnion"], how = result): Compare =>
    create(CompareSchema, { key, target, result: how, targetUnion });
  switch (json.target) {
    case "exists":
      if (json.is !== undefined)
        throw new Problem("bad-body", 'A comparison with target "exists" does not accept "is".');
      return compare(
        Target.CREATE,
        { case: "createRevision", value: 0n },
        json.exists === true ? Result.GREATER : Result.EQUAL,
      );
    case "value":
      return compare(Target.VALUE, { case: "value", value: requiredBytes(json, "value") });
    case "lease":
      return compare(Target.LEASE, { case: "lease", value: int64(BigInt(`0x${json.lease!}`)) });
    case "version":
      return compare(Target.VERSION, { case: "version", value: int64(BigInt(json.number!)) });
    case "createRevision":
      return compare(Target.CREATE, { case: "createRevision", value: int64(BigInt(json.number!)) });
    default:
      return compare(Target.MOD, { case: "modRevision", value: int64(BigInt(json.number!)) });
  }
}

function int64(value: bigint): bigint {
  if (value > int64Max)
    throw new Problem("bad-body", `${value} is out of range for a signed 64-bit integer.`);
  return value;
}

function operationOf(json: OperationJson, operationsMax: number): RequestOp {
  const op = (request: RequestOp["request"]): RequestOp => create(RequestOpSchema, { request });
  if (json.get !== undefined) {
    const { limit = 1_000, keysOnly = false } = json.get;
    const value = create(RangeRequestSchema, { ...keysOfBody(json.get), limit: BigInt(limit), keysOnly });
    return op({ case: "requestRange", value });
  }
  if (json.put !== undefined) {
    const { lease, prev = false } = json.put;
    const value = create(PutRequestSchema, {
      key: requiredKey(json.put),
      value: requiredBytes(json.put, "value"),
      lease: lease === undefined ? 0n : int64(BigInt(`0x${lease}`)),
      prevKv: prev,
    });
    return op({ case: "requestPut", value });
  }
  if (json.delete !== undefined) {
    const value = create(DeleteRangeRequestSchema, {
      ...keysOfBody(json.delete),
      prevKv: json.delete.prev ?? false,
    });
    return op({ case: "requestDeleteRange", value });
  }
  return op({ case: "requestTxn", value: txnOf(json.txn!, operationsMax) });
}

/** Converts JSON to a TxnRequest. Checks the number of operations first, because converting thousands is slow. */
function txnOf(json: TxnJson, operationsMax: number): TxnRequest {
  const { compare = [], then = [], else: otherwise = [] } = json;
  if (Math.max(compare.length, then.length, otherwise.length) > operationsMax) throw refuse("tooManyOps");
  return create(TxnRequestSchema, {
    compare: compare.map(compareOf),
    success: then.map((one) => operationOf(one, operationsMax)),
    failure: otherwise.map((one) => operationOf(one, operationsMax)),
  });
}

type OperationResponse = TxnResponse["responses"][number]["response"];
type OperationRequest = RequestOp["request"] | undefined;

/** Converts a response to JSON. `request` tells whether the client asked for previous values. */
function resultOf(response: TxnResponse, request: TxnRequest): Sendable<Static<typeof ResultShape>> {
  const branch = response.succeeded ? request.success : request.failure;
  return {
    succeeded: response.succeeded,
    results: response.responses.map(({ response: answer }, at) => {
      const asked = branch[at]?.request;
      if (answer.case !== "responseTxn") return simpleResultOf(answer, asked);
      return { txn: resultOf(answer.value, nestedRequestOf(asked)) };
    }),
  };
}

function nestedRequestOf(asked: OperationRequest): TxnRequest {
  return asked?.case === "requestTxn" ? asked.value : create(TxnRequestSchema);
}

function simpleResultOf(answer: OperationResponse, asked: OperationRequest) {
  switch (answer.case) {
    case "responseRange": {
      const { kvs, count, more } = answer.value;
      return { get: { keys: kvs.map(keyValueJson), count, more } };
    }
    case "responsePut": {
      const wanted = asked?.case === "requestPut" && asked.value.prevKv;
      const { prevKv } = answer.value;
      return { put: wanted ? { prev: prevKv === undefined ? null : keyValueJson(prevKv) } : {} };
    }
    case "responseDeleteRange": {
      const wanted = asked?.case === "requestDeleteRange" && asked.value.prevKv;
      const { deleted, prevKvs } = answer.value;
      return { delete: { deleted, ...(wanted ? { prev: prevKvs.map(keyValueJson) } : {}) } };
    }
    default:
      return {};
  }
}

const revisionOf = ({ header }: TxnResponse): bigint => header?.revision ?? 0n;

/** Yields the same JSON as {@link resultOf}, in pieces. Each piece has at most one key-value. */
function* resultPieces(response: TxnResponse, request: TxnRequest, revision?: bigint): Generator<string> {
  const { succeeded, responses } = response;
  const { start, end } = frameOf(ResultShape, { revision, succeeded, results: streamedItems });
  yield start;
  const branch = succeeded ? request.success : request.failure;
  for (const [at, { response: answer }] of responses.entries()) {
    if (at > 0) yield ",";
    yield* operationPieces(answer, branch[at]?.request);
  }
  yield end;
}

function* operationPieces(answer: OperationResponse, asked: OperationRequest): Generator<string> {
  const wantsDeletedKeys = asked?.case === "requestDeleteRange" && asked.value.prevKv;
  if (answer.case === "responseRange") {
    const { kvs, count, more } = answer.value;
    yield* listPieces(frameOf(SimpleResult, { get: { keys: streamedItems, count, more } }), kvs);
  } else if (answer.case === "responseDeleteRange" && wantsDeletedKeys) {
    const { deleted, prevKvs } = answer.value;
    yield* listPieces(frameOf(SimpleResult, { delete: { deleted, prev: streamedItems } }), prevKvs);
  } else if (answer.case === "responseTxn") {
    yield '{"txn":';
    yield* resultPieces(answer.value, nestedRequestOf(asked));
    yield "}";
  } else yield pieceOf(SimpleResult, simpleResultOf(answer, asked));
}

function* listPieces({ start, end }: Frame, kvs: readonly KeyValue[]): Generator<string> {
  yield start;
  for (const [at, kv] of kvs.entries()) yield (at > 0 ? "," : "") + pieceOf(Key, keyValueJson(kv));
  yield end;
}

/** About how much memory a decoded key-value takes beside its bytes. */
const keyValueObjectBytes = 400;

/** Writes a large response in pieces, with pauses, and not faster than the client reads it. */
function largeAnswer(
  response: TxnResponse,
  request: TxnRequest,
  large: LargeResponses,
  remote: string | undefined,
) {
  const { keys, bytes } = sizeOf(response);
  return answerInPieces(ResultShape, {
    headers: jsonHeaders,
    body: (writer) =>
      large.whileUnread(bytes + keys * keyValueObjectBytes, remote, async () => {
        let text = "";
        let sinceMs = performance.now();
        for (const piece of resultPieces(response, request, revisionOf(response))) {
          text += piece;
          if (text.length < pieceCharacters) continue;
          if (!writer.write(text)) await writer.drained();
          text = "";
          if (writer.over) return;
          if (performance.now() - sinceMs < pieceMs) continue;
          await new Promise<void>((resolve) => setImmediate(resolve));
          sinceMs = performance.now();
        }
        writer.write(`${text}\n`);
      }),
  });
}

export const txnOperations = [
  operation({
    id: "transact",
    method: "POST",
    path: "/txn",
    memory: "small",
    summary: "Execute a transaction",
    description:
      "All comparisons, including nested ones, are evaluated first. The operations in `then` or `else` are then executed in order, in a single revision. A key cannot be " +
      "modified more than once in a transaction.",
    rules: rulesOf(KV.method.txn),
    write: "replicated",
    body: { kind: "json", schema: TxnShape },
    headers: confirmHeader,
    answers: { 200: jsonAnswer("The transaction was executed.", ResultShape) },
    problems: [
      "bad-base64",
      "empty-key",
      "lease-not-found",
      "key-not-found",
      "protected",
      "no-space",
      "corrupt",
    ],
    examples: [
      {
        summary: "Create a key unless it exists",
        target: "/txn",
        body: {
          compare: [{ key: "leader", target: "exists", exists: false }],
          then: [{ put: { key: "leader", value: "me" } }],
          else: [{ get: { key: "leader" } }],
        },
      },
    ],
    async handle(request, { kv }) {
      const txn = txnOf(request.body as TxnJson, kv.txnOpsMax);
      const call = request.call(KV.method.txn);
      const response = await kv.txnResponse(txn, call);
      if (isLargeTxn(response)) return largeAnswer(response, txn, kv.largeResponses, call.remote);
      return json(200, { revision: revisionOf(response), ...resultOf(response, txn) });
    },
  }),
];
