/** Puts that are rolled back unless they are confirmed in time. */
import { create } from "@bufbuild/protobuf";
import { type Static, Type } from "@sinclair/typebox";
import { rulesOf } from "../../api/methods";
import { fromBinaryString } from "../../base/bytes";
import { KV, PutRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import { rollbackSecondsDefault, rollbackSecondsMax } from "../../service/safeguards/rollbacks";
import { json } from "../../api/http/answer";
import { byteField, requiredBytes, requiredKey } from "../../api/http/byte-fields";
import { jsonAnswer, operation } from "../operation";
import { decimal } from "../parameters";
import * as field from "../fields";
import { bytesProperties, Decimal, HexIdIn, named } from "../schemas";
import { secondsField } from "../seconds";

const RollbackShape = named("Rollback", {
  ...bytesProperties("key", "The key"),
  revision: Decimal,
  previousRevision: field.text("The revision whose value will be restored, or 0 if the key will be deleted."),
  until: Type.String({ format: "date-time", description: "When the rollback is due." }),
  leftMs: field.optionalInteger("The time until the rollback is due. Clock jumps do not affect it."),
});
const Rollbacks = named("Rollbacks", { rollbacks: Type.Array(RollbackShape) });
export type RollbacksJson = Static<typeof Rollbacks>;
const delay = secondsField("seconds", "The time until the rollback. Default: 300.", 1, rollbackSecondsMax);
const Written = named("RollbackRevision", { revision: Decimal });

function ending(how: "keep" | "roll-back", id: string, summary: string) {
  return operation({
    id,
    method: "POST",
    path: `/rollbacks/{revision}/${how}`,
    memory: "small",
    summary,
    rules: rulesOf(KV.method.put),
    write: "local",
    pathParameters: { revision: decimal("The revision of the put.", 1n) },
    answers: { 200: jsonAnswer("The current revision after the operation.", Written) },
    problems: ["bad-parameter", "not-found", "corrupt"],
    examples: [
      {
        summary,
        target: `/rollbacks/{revision}/${how}`,
        given: { revision: { operation: "putWithRollback", at: ["revision"] } },
      },
    ],
    handle: async (request, { rollbacks }) =>
      json(200, { revision: String(await rollbacks.end(request.path.revision, how, request.call())) }),
  });
}

export const rollbackOperations = [
  operation({
    id: "putWithRollback",
    method: "POST",
    path: "/rollbacks",
    memory: "small",
    summary: "Put a key with an automatic rollback",
    description:
      "The previous value is restored after a timeout, unless the change is confirmed or the key is written again.",
    rules: rulesOf(KV.method.put),
    write: "replicated",
    body: {
      kind: "json",
      schema: named("RollbackRequest", {
        ...bytesProperties("key", "The key"),
        ...bytesProperties("value", "The new value"),
        lease: Type.Optional(HexIdIn),
        seconds: Type.Optional(delay.schema),
        ifModRevision: field.optionalText(
          "Write only if the key has this mod revision. 0 means that the key must not exist.",
          { pattern: "^[0-9]{1,18}$" },
        ),
      }),
    },
    answers: {
      201: jsonAnswer("The revision of the put, which identifies the rollback.", Written),
    },
    problems: ["bad-base64", "empty-key", "conflict", "lease-not-found", "no-space", "corrupt"],
    examples: [
      {
        summary: "Change a route with an automatic rollback",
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
        { ...guard, seconds: delay.read(body.seconds ?? rollbackSecondsDefault) },
        request.call(KV.method.put),
      );
      return json(201, { revision: String(revision) });
    },
  }),
  operation({
    id: "listRollbacks",
    method: "GET",
    path: "/rollbacks",
    memory: "large",
    summary: "List pending rollbacks",
    rules: { permission: "user", learner: "refuse" },
    answers: {
      200: jsonAnswer("The pending rollbacks of keys that the caller can read, earliest first.", Rollbacks),
    },
    examples: [{ summary: "List all pending rollbacks", target: "/rollbacks", after: ["putWithRollback"] }],
    async handle(request, { rollbacks, history }) {
      const call = request.call();
      await history.catchUp(call);
      return json(200, {
        rollbacks: rollbacks.list(call).map(({ key, revision, previousRevision, untilMs, leftMs }) => ({
          ...byteField("key", fromBinaryString(key)),
          revision: String(revision),
          previousRevision: String(previousRevision),
          until: new Date(untilMs).toISOString(),
          leftMs,
        })),
      });
    },
  }),
  ending("keep", "keepValue", "Confirm a change and cancel its rollback"),
  ending("roll-back", "rollBack", "Roll back a change immediately"),
];
