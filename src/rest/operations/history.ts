/** The history of one key: all its revisions that are not compacted, with their times and writers. */
import { KV } from "../../proto/gen/etcd/rpc_pb";
import { rulesOf } from "../../api/methods";
import { Type } from "@sinclair/typebox";
import type { KeyValue } from "../../proto/gen/etcd/kv_pb";
import { type Answer, json } from "../../transport/http/answer";
import { byteField } from "../../transport/http/byte-fields";
import { keyValueJson, metadataJson } from "../../transport/http/key-json";
import { operation, type Operation, type Read, type RestRequest, type TailParameter } from "../operation";
import { decimal, flag, integer } from "../parameters";
import { changeProperties, Decimal, named } from "../schemas";
import type { ApiServices } from "../../service/services";
import { timeText } from "../times";
import { codedKey, plainKey } from "./kv";

const versionsDefault = 100;

const query = {
  before: decimal("Only revisions below this one: the next page.", 1n),
  limit: integer("Versions in the answer; 100 unless given.", 1, 1_000),
  keysOnly: flag("Leave values out."),
  serializable: flag("Answer from this member's own state, which may be a little behind."),
} as const;

const WriterShape = named("Writer", {
  user: Type.String({ description: "Empty while authentication is off." }),
  address: Type.String({
    description: 'The IP address of the client, or "unix". Empty for writes of the cluster itself.',
  }),
  by: Type.Union(["client", "admin-token", "lease-expiry", "rollback"].map((by) => Type.Literal(by))),
});
const KeyVersion = named("KeyVersion", {
  ...changeProperties,
  time: Type.Optional(Type.String({ format: "date-time", description: "When, to a second." })),
  writer: Type.Optional(WriterShape),
});
const KeyHistory = named("KeyHistory", {
  revision: Decimal,
  versions: Type.Array(KeyVersion, { description: "Newest first." }),
  more: Type.Boolean({ description: "Older versions are retained: ask again with before." }),
  before: Type.Optional(Decimal),
});

function versionJson(kv: KeyValue, keysOnly: boolean, time: string | undefined): Record<string, unknown> {
  const when = time === undefined ? {} : { time };
  if (kv.version === 0n)
    return { type: "delete", ...byteField("key", kv.key), modRevision: kv.modRevision, ...when };
  return { type: "put", ...(keysOnly ? metadataJson(kv) : keyValueJson(kv)), ...when };
}

async function history(
  request: RestRequest<unknown, Read<typeof query>, unknown>,
  services: ApiServices,
): Promise<Answer> {
  const { before, limit = versionsDefault, keysOnly = false, serializable = false } = request.query;
  const below = before === undefined || before > BigInt(Number.MAX_SAFE_INTEGER) ? Infinity : Number(before);
  const call = request.call();
  const found = await services.history.history(request.tail, below, limit, serializable, call);
  const last = found.versions.at(-1);
  return json(
    200,
    {
      revision: String(found.revision),
      versions: found.versions.map((kv) => ({
        ...versionJson(kv, keysOnly, timeText(kv.modRevision, services)),
        writer: services.history.writerOf(kv.modRevision),
      })),
      more: found.more,
      ...(found.more && last !== undefined ? { before: last.modRevision } : {}),
    },
    { "keelson-revision": String(found.revision) },
  );
}

function at(path: string, tail: TailParameter, suffix: string, example: string): Operation {
  return operation({
    id: `getHistory${suffix}`,
    method: "GET",
    path,
    tag: "lists",
    summary: "All retained revisions of a key",
    description: "Puts and deletions with who made them, newest first, back to what compaction left.",
    rules: rulesOf(KV.method.range),
    write: "no",
    tail,
    query,
    answers: {
      200: {
        description: "The versions; none for a key that never was.",
        headers: { "Keelson-Revision": { description: "The revision of the store when it answered." } },
        content: [{ kind: "json", schema: KeyHistory }],
      },
    },
    problems: ["bad-parameter", "bad-base64"],
    examples: [
      {
        summary: "The past of a key",
        target: `${path.slice(0, path.indexOf("{"))}${example}`,
        status: 200,
        after: ["putKey"],
      },
    ],
    handle: history,
  });
}

export const historyOperations: readonly Operation[] = [
  at(
    "/history/{key}",
    { ...plainKey, description: "Everything behind /history/, as behind /kv/." },
    "",
    "greeting",
  ),
  at("/history64/{key}", codedKey, "64", "Z3JlZXRpbmc"),
];
