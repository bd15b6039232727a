/** REST operations that list deletions and undo them. */
import { type Static, Type } from "@sinclair/typebox";
import { json } from "../../api/http/answer";
import { byteField, optionalBytes } from "../../api/http/byte-fields";
import { Problem } from "../../api/http/problem";
import { rulesOf } from "../../api/methods";
import { fromBinaryString, toBinaryString } from "../../base/bytes";
import { pointHint } from "../../base/domain/history-point";
import { Maintenance } from "../../proto/gen/etcd/rpc_pb";
import { listedCommandOf } from "../../service/undelete/deletion-list";
import { type Deletion, namedKeysMax, type UndeleteResult } from "../../service/undelete/report";
import { defaultSinceMs, omittedText, type Target } from "../../service/undelete/target";
import { wantedPointOf } from "../../service/undelete/wanted-point";
import * as field from "../fields";
import { jsonAnswer, operation } from "../operation";
import { integer } from "../parameters";
import { bytesProperties, Decimal, named } from "../schemas";
import { secondsField } from "../seconds";
import { WriterShape } from "./history";
import { identitiesIn, identityHeader } from "./identity-header";
import { accepted, acceptedAnswer } from "./maintenance";
import { ofPreview, opening, openingAnswer } from "./restore";

const targetProperties = {
  namespace: field.optionalText("The name of a Kubernetes namespace.", {
    pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$",
  }),
  ...bytesProperties("key", "A key. A Kubernetes object comes with its dependents"),
  ...bytesProperties("prefix", "A prefix. With `namespace`, the API server's `--etcd-prefix`"),
};
const deletionProperties = {
  ...targetProperties,
  namespace: field.optionalText("The name of a Kubernetes namespace."),
  revision: field.text("The revision just before the deletion began.", { pattern: "^[0-9]+$" }),
  time: field.optionalTime("When the deletion began, accurate to one second."),
  writer: Type.Optional(WriterShape),
};
const ListShape = named("DeletionList", {
  deletions: Type.Array(
    named("ListedDeletion", {
      ...deletionProperties,
      keys: field.integer("The number of deleted keys, without pods, events and the like."),
      missing: field.optionalInteger("The number of deleted keys that have not been recreated."),
      latest: field.boolean(
        "False if there is a later deletion of the same target. Pass `revision` as `at` then.",
      ),
      needsTime: field.boolean(
        "True if encryption hides when the deletion began. `revision` and `time` are then those of its end.",
      ),
      command: field.optionalText("The command that undoes the deletion."),
    }),
    { description: "The largest deletions, newest first." },
  ),
  total: field.integer("The number of deletions, including those that are not listed."),
  sinceRevision: field.text("Only later deletions are covered.", { pattern: "^[0-9]+$" }),
  since: field.optionalTime("The time of `sinceRevision`."),
});
const DeletionShape = named("Deletion", {
  ...deletionProperties,
  exact: field.boolean(
    "False if no archived log covers the deletion, so that `revision` is that of an earlier backup.",
  ),
  omitted: Type.Optional(
    Type.Array(
      named("OmittedDeletion", {
        revision: deletionProperties.revision,
        time: deletionProperties.time,
        keys: field.integer("The number of deleted keys."),
      }),
      {
        description:
          "Earlier deletions that are not undone, largest first. To undo one, pass its `revision` as `at`.",
      },
    ),
  ),
});
const keyProperties = bytesProperties("key", "The key");
const RemarkShape = named("UndeleteRemark", { ...keyProperties, text: Type.String() });
const PlanShape = named("UndeletePlan", {
  deletion: DeletionShape,
  counts: named("UndeleteCounts", {
    create: field.integer("Missing keys that would be created."),
    existing: field.integer("Keys that exist, and are not changed."),
    leftOut: field.integer(
      "Objects that controllers recreate, that have expired, or that were already being deleted.",
    ),
    skipped: field.integer("Missing keys that cannot return."),
    cautions: field.integer("Remarks on keys that would not be as before."),
  }),
  create: Type.Array(named("UndeletedKey", keyProperties), {
    description: "The first keys, in the approximate order of the writes.",
  }),
  skipped: Type.Array(RemarkShape, { description: "The first 1,000 skipped keys, with the reasons." }),
  cautions: Type.Array(RemarkShape, {
    description: "The first 1,000 remarks on keys that would not be as before.",
  }),
  notes: field.texts("Remarks on the undelete as a whole."),
  rejection: field.optionalText("The reason why the request would be rejected."),
});
const DeletedKeysShape = named("DeletedKeys", {
  deletion: DeletionShape,
  kvs: Type.Array(
    named("DeletedKey", {
      ...keyProperties,
      value64: field.text("The value, in base64url."),
      lease: Type.Optional(Decimal),
      context: field.optionalBoolean("True for an owner or a container that is not part of the deletion."),
    }),
  ),
  next: field.optionalInteger("The value of `from` for the next page."),
  recent: field.boolean("On the last page: whether one of the keys was deleted in the last few seconds."),
});

export type DeletionListJson = Static<typeof ListShape>;
export type DeletionJson = Static<typeof DeletionShape>;
export type UndeletePlanJson = Static<typeof PlanShape>;
export type DeletedKeysJson = Static<typeof DeletedKeysShape>;

const timeJson = (timeMs: number | undefined): string | undefined =>
  timeMs === undefined ? undefined : new Date(timeMs).toISOString();

function startJson({ target, revision, timeMs, writer }: Omit<Deletion, "isExact">) {
  const { kind, name, apiPrefix } = target;
  return {
    ...(kind === "namespace" ? { namespace: name } : byteField(kind, fromBinaryString(name))),
    ...(apiPrefix !== undefined && byteField("prefix", fromBinaryString(apiPrefix))),
    revision: String(revision),
    time: timeJson(timeMs),
    writer,
  };
}

const deletionJson = (deletion: Deletion) => ({
  ...startJson(deletion),
  exact: deletion.isExact,
  omitted: deletion.omitted?.map(({ revision, timeMs, keys }) => ({
    revision: String(revision - 1),
    time: timeJson(timeMs),
    keys,
  })),
});

function targetOf(body: Readonly<Record<string, unknown>> & { readonly namespace?: string }): Target {
  const [key, prefix] = ["key", "prefix"]
    .map((name) => optionalBytes(body, name))
    .map((bytes) => bytes && toBinaryString(bytes));
  if (key === "") throw new Problem("empty-key", '"key" must not be empty.');
  if (key === undefined && body.namespace !== undefined)
    return { kind: "namespace", name: body.namespace, apiPrefix: prefix };
  if (key === undefined && prefix !== undefined) return { kind: "prefix", name: prefix };
  if (key !== undefined && (prefix ?? body.namespace) === undefined) return { kind: "key", name: key };
  throw new Problem("bad-body", 'Specify one of "namespace", "key" and "prefix".');
}

const rules = rulesOf(Maintenance.method.snapshot);
const since = secondsField(
  "since",
  "How far back to search the backups. Defaults to two days.",
  1,
  10 * 366 * 86_400,
);
const openedDeletion = {
  after: ["putKey", "deleteKey", "openDeletion"],
  given: { id: { operation: "listPreviews", at: ["previews", 0, "id"] } },
} as const;

export const undeleteOperations = [
  operation({
    rules,
    id: "listDeletions",
    method: "GET",
    path: "/deletions",
    memory: "bulk",
    summary: "List recent deletions",
    description:
      "Groups the deletions in the retained history by Kubernetes namespace, by owner, or by prefix and period. " +
      `${omittedText} To find an older deletion in the backups, pass its name to POST /deletion-previews.`,
    query: { limit: integer("The maximum number of deletions. Defaults to 20.", 0, 100) },
    answers: { 200: jsonAnswer("The deletions.", ListShape) },
    problems: ["bad-parameter"],
    examples: [{ summary: "Recent deletions", target: "/deletions" }],
    async handle(request, { history, undeletes }) {
      await history.catchUp(request.call());
      const { rows, total, start } = await undeletes.list(request.query.limit ?? 20, request.call());
      return json(200, {
        deletions: rows.map((row) => ({
          ...startJson(row),
          keys: row.keys,
          missing: row.missing,
          latest: row.isLatest,
          needsTime: row.needsTime,
          command: listedCommandOf(row),
        })),
        total,
        sinceRevision: String(start.revision),
        since: timeJson(start.timeMs),
      });
    },
  }),
  operation({
    rules,
    id: "openDeletion",
    method: "POST",
    path: "/deletion-previews",
    memory: "bulk",
    summary: "Find a deletion and open it",
    description:
      "Finds the latest deletion of a namespace, key or prefix in the retained history, and otherwise in the " +
      "backups. Opens its keys as a preview, whose job fails if there is no such deletion. The store is not " +
      "modified; continue with POST /previews/{id}/undelete. If an undelete of the same target is unfinished, returns " +
      "its preview instead, unless `at` names another point. Without `at`, responds with 503 if another member has that preview.",
    write: "local",
    headers: identityHeader,
    body: {
      kind: "json",
      schema: named("DeletionRequest", {
        ...targetProperties,
        at: field.optionalText(
          `Instead of searching, use the keys at this point: ${pointHint}. The default time zone is UTC.`,
          {
            minLength: 1,
            maxLength: 200,
          },
        ),
        since: Type.Optional(since.schema),
        destination: field.optionalText("Use this backup destination instead of the retained history."),
        series: field.optionalText("The ID of the backup series to use.", { pattern: "^[0-9a-f]{8}$" }),
      }),
    },
    answers: { 202: openingAnswer },
    problems: ["bad-parameter", "bad-request", "bad-base64", "empty-key", "conflict"],
    examples: [
      {
        summary: "A deleted key",
        target: "/deletion-previews",
        body: { key: "greeting" },
        status: 202,
        after: ["putKey", "deleteKey"],
      },
    ],
    async handle(request, services) {
      const { body } = request;
      const { at, destination, series } = body;
      const call = request.call();
      const wanted = {
        target: targetOf(body),
        sinceMs: body.since === undefined ? defaultSinceMs : since.read(body.since) * 1_000,
        destination,
        series,
        identities: identitiesIn(request),
      };
      const usesHistory = (destination ?? series) === undefined;
      const point =
        at === undefined
          ? undefined
          : await wantedPointOf({ services, call, nowMs: Date.now() }, at, usesHistory);
      return opening(await services.undeletes.open({ ...wanted, point }, call));
    },
  }),
  operation({
    ...ofPreview,
    id: "undelete",
    method: "POST",
    path: "/previews/{id}/undelete",
    memory: "bulk",
    summary: "Create the missing keys of a deletion",
    description:
      "Never overwrites or deletes a key, so an interrupted request can be repeated. The job's result contains " +
      "the counts `created`, `existing`, `leftOut`, `skipped` and `conflicts`, and the lists `firstSkipped` and `firstConflicts`.",
    write: "local",
    body: {
      kind: "json",
      optional: true,
      schema: named("UndeleteRequest", {
        dryRun: field.optionalBoolean("If true, report what would happen without changing the store."),
        limit: Type.Optional(
          Type.Integer({
            minimum: 0,
            maximum: namedKeysMax,
            description: "How many keys a dry run lists in `create`. Defaults to 20.",
          }),
        ),
      }),
    },
    answers: {
      200: jsonAnswer("The result of a dry run.", PlanShape),
      202: acceptedAnswer<UndeleteResult>(),
    },
    examples: [
      {
        summary: "Undo the deletion",
        target: "/previews/{id}/undelete",
        body: {},
        status: 202,
        ...openedDeletion,
      },
    ],
    async handle(request, { undeletes }) {
      const { path, body } = request;
      if (body.dryRun !== true) return accepted(await undeletes.undelete(path.id, request.call()));
      const {
        deletion,
        warnings: _,
        ...report
      } = await undeletes.preview(path.id, body.limit ?? 20, request.call());
      return json(200, { deletion: deletionJson(deletion), ...report });
    },
  }),
  operation({
    ...ofPreview,
    id: "listDeletedKeys",
    method: "GET",
    path: "/previews/{id}/deleted-keys",
    memory: "large",
    summary: "Read the keys of a deletion",
    description:
      "Returns the keys as they were before the deletion, whether or not they exist now. `keelson undelete --into` " +
      "reads them from a standby, and writes the missing ones to its source.",
    query: { from: integer("The position of the first key. Defaults to 0.", 0, 2 ** 31 - 1) },
    answers: { 200: jsonAnswer("A page of keys.", DeletedKeysShape) },
    examples: [{ summary: "The first page", target: "/previews/{id}/deleted-keys", ...openedDeletion }],
    async handle({ path, query }, { undeletes }) {
      const { deletion, versions, next, isRecent } = await undeletes.deletedKeys(path.id, query.from ?? 0);
      return json(200, {
        deletion: deletionJson(deletion),
        kvs: versions.map(({ key, value, lease, isContext }) => ({
          ...byteField("key", fromBinaryString(key)),
          value64: value.toBase64({ alphabet: "base64url", omitPadding: true }),
          ...(lease !== 0n && { lease: String(lease) }),
          ...(isContext && { context: true }),
        })),
        next,
        recent: isRecent,
      });
    },
  }),
];
