/** The history of one key: all its revisions that are not compacted, with their times and writers. */
import { KV } from "../../proto/gen/etcd/rpc_pb";
import { rulesOf } from "../../api/methods";
import { type Static, Type } from "@sinclair/typebox";
import type { KeyValue } from "../../proto/gen/etcd/kv_pb";
import { json } from "../../api/http/answer";
import { byteField } from "../../api/http/byte-fields";
import { keyValueJson, metadataJson } from "../../api/http/key-json";
import { jsonAnswer, operation, type Read, type RestRequest, type TailParameter } from "../operation";
import { decimal, flag, integer } from "../parameters";
import * as field from "../fields";
import { changeProperties, Decimal, named, oneOf } from "../schemas";
import type { ApiServices } from "../../service/services";
import { timeText } from "../times";
import { codedKey, plainKey } from "./kv";

const versionsDefault = 100;

const query = {
  before: decimal("Return only versions older than this revision. Used for pagination.", 1n),
  limit: integer("Maximum number of versions to return. Default: 100.", 1, 1_000),
  keysOnly: flag("Omit values."),
  serializable: flag("Read from this member's local data, which may be stale."),
} as const;

export const WriterShape = named("Writer", {
  user: field.text("Empty if authentication was disabled."),
  subject: field.optionalText("Who acted as the user, if an identity provider authenticated the client."),
  address: field.text('The IP address of the client, or "unix". Empty for internal writes.'),
  by: oneOf(["client", "admin-token", "lease-expiry", "rollback"]),
});
export type WriterJson = Static<typeof WriterShape>;
const KeyVersion = named("KeyVersion", {
  ...changeProperties,
  time: field.optionalTime("Time of the write, accurate to one second."),
  writer: Type.Optional(WriterShape),
});
const KeyHistory = named("KeyHistory", {
  revision: Decimal,
  versions: Type.Array(KeyVersion, { description: "Newest first." }),
  more: field.boolean("True if older versions exist. Pass `before` to retrieve them."),
  before: Type.Optional(Decimal),
});

function versionJson(kv: KeyValue, keysOnly: boolean) {
  if (kv.version === 0n)
    return { type: "delete" as const, ...byteField("key", kv.key), modRevision: kv.modRevision };
  return { type: "put" as const, ...(keysOnly ? metadataJson(kv) : keyValueJson(kv)) };
}

async function history(request: RestRequest<unknown, Read<typeof query>, unknown>, services: ApiServices) {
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
        ...versionJson(kv, keysOnly),
        time: timeText(kv.modRevision, services),
        writer: services.history.writerOf(kv.modRevision),
      })),
      more: found.more,
      ...(found.more && last !== undefined ? { before: last.modRevision } : {}),
    },
    { "keelson-revision": String(found.revision) },
  );
}

function at(tail: TailParameter, suffix: "" | "64") {
  return operation({
    id: `getHistory${suffix}`,
    method: "GET",
    path: `/history${suffix}/{key}`,
    memory: "large",
    summary: "Get the history of a key",
    description:
      "Returns all puts and deletes that have not been compacted, newest first, including who made each change.",
    rules: rulesOf(KV.method.range),
    tail,
    query,
    answers: {
      200: jsonAnswer("The versions of the key. Empty if the key has no history.", KeyHistory, {
        "Keelson-Revision": { description: "The current revision of the store." },
      }),
    },
    problems: ["bad-parameter", "bad-base64"],
    examples: [
      {
        summary: "List the versions of a key",
        target: `/history${suffix}/${tail.example}`,
        after: ["putKey"],
      },
    ],
    handle: history,
  });
}

export const historyOperations = [
  at({ ...plainKey, description: "The key: the rest of the path after /history/, encoded as for /kv/." }, ""),
  at(codedKey, "64"),
];
