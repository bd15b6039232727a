/** Puts that are rolled back unless they are confirmed in time. */
import { create } from "@bufbuild/protobuf";
import { Type } from "@sinclair/typebox";
import { rulesOf } from "../../api/methods";
import { fromBinaryString } from "../../base/bytes";
import { KV, PutRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import { rollbackSecondsDefault } from "../../service/safeguards/rollbacks";
import { json } from "../../transport/http/answer";
import { byteField, requiredBytes, requiredKey } from "../../transport/http/byte-fields";
import { operation, type Operation } from "../operation";
import { decimal } from "../parameters";
import { bytesProperties, Decimal, HexIdIn, named } from "../schemas";

const RollbackShape = named("Rollback", {
  ...bytesProperties("key", "The key"),
  revision: Decimal,
  previousRevision: Type.String({
    description: "The revision whose value returns; 0 if the key is deleted again.",
  }),
  until: Type.String({ format: "date-time" }),
});
const written = [{ kind: "json", schema: named("RollbackRevision", { revision: Decimal }) }] as const;

function ending(how: "keep" | "roll-back", id: string, summary: string): Operation {
  return operation({
    id,
    method: "POST",
    path: `/rollbacks/{revision}/${how}`,
    tag: "safety",
    summary,
    rules: rulesOf(KV.method.put),
    write: "local",
    pathParameters: { revision: decimal("The revision of the put.", 1n) },
    answers: { 200: { description: "The revision of the store afterwards.", content: written } },
    problems: ["bad-parameter", "not-found", "corrupt"],
    examples: [
      {
        summary,
        target: `/rollbacks/{revision}/${how}`,
        status: 200,
        given: { revision: { operation: "putWithRollback", at: ["revision"] } },
      },
    ],
    handle: async (request, { rollbacks }) =>
      json(200, { revision: String(await rollbacks.end(request.path.revision, how, request.call())) }),
  });
}

export const rollbackOperations: readonly Operation[] = [
  operation({
    id: "putWithRollback",
    method: "POST",
    path: "/rollbacks",
    tag: "safety",
    summary: "Put a key, with a way back",
    description:
      "The old value returns after some time, unless the new one is kept or the key is written again.",
    rules: rulesOf(KV.method.put),
    write: "replicated",
    body: {
      kind: "json",
      schema: named("RollbackRequest", {
        ...bytesProperties("key", "The key"),
        ...bytesProperties("value", "The new value"),
        lease: Type.Optional(HexIdIn),
        seconds: Type.Optional(
          Type.Integer({ minimum: 1, maximum: 86_400, description: "300 unless given." }),
        ),
        ifModRevision: Type.Optional(
          Type.String({
            pattern: "^[0-9]{1,18}$",
            description: "The mod revision that the key must have; 0 if it must not exist.",
          }),
        ),
      }),
    },
    answers: { 201: { description: "The revision of the put, which names the rollback.", content: written } },
    problems: ["bad-base64", "empty-key", "conflict", "lease-not-found", "no-space", "corrupt"],
    examples: [
      {
        summary: "Try a value",
        target: "/rollbacks",
        body: { key: "routes/default", value: "via 192.0.2.1" },
        status: 201,
      },
    ],
    async handle(request, { rollbacks }) {
      const { body } = request;
      const lease = BigInt.asIntN(64, BigInt(`0x${body.lease ?? 0}`));
      const put = create(PutRequestSchema, {
        key: requiredKey(body),
        value: requiredBytes(body, "value"),
        lease,
      });
      const guard = body.ifModRevision === undefined ? {} : { ifModRevision: BigInt(body.ifModRevision) };
      const { revision } = await rollbacks.put(
        put,
        { ...guard, seconds: body.seconds ?? rollbackSecondsDefault },
        request.call(KV.method.put),
      );
      return json(201, { revision: String(revision) });
    },
  }),
  operation({
    id: "listRollbacks",
    method: "GET",
    path: "/rollbacks",
    tag: "safety",
    summary: "List pending rollbacks",
    rules: { permission: "user", learner: "refuse" },
    write: "no",
    answers: {
      200: {
        description: "Those whose keys the caller may read. The next one is first.",
        content: [{ kind: "json", schema: named("Rollbacks", { rollbacks: Type.Array(RollbackShape) }) }],
      },
    },
    problems: [],
    examples: [{ summary: "List them", target: "/rollbacks", status: 200, after: ["putWithRollback"] }],
    async handle(request, { rollbacks, history }) {
      const call = request.call();
      await history.catchUp();
      return json(200, {
        rollbacks: rollbacks.list(call).map(({ key, revision, previousRevision, untilMs }) => ({
          ...byteField("key", fromBinaryString(key)),
          revision: String(revision),
          previousRevision: String(previousRevision),
          until: new Date(untilMs).toISOString(),
        })),
      });
    },
  }),
  ending("keep", "keepValue", "Keep the new value"),
  ending("roll-back", "rollBack", "Roll back now"),
];
