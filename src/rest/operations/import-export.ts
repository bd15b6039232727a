/** The operations behind `keelson import` and `keelson export`. */
import { type Static, Type } from "@sinclair/typebox";
import { rulesOf } from "../../api/methods";
import { basePath } from "../../api/paths";
import { emptyBytes, toBinaryString } from "../../base/bytes";
import { refuse } from "../../base/errors";
import { keysAt } from "../../bulk/comparison";
import { exportAnswer, exportMemoryBytes } from "../../bulk/files/export-file";
import {
  exportFormats,
  formatChoices,
  importFileBytesMax,
  importFormats,
  supportedFormats,
} from "../../bulk/files/formats";
import { importMemoryBytes, planImport } from "../../bulk/import-plan";
import { kubernetesPart, type ServiceAccess } from "../../bulk/store";
import { selectedKeys } from "../../bulk/selection";
import { startWriteJob } from "../../bulk/write-job";
import { planWarnings, type WritePlan } from "../../bulk/write-plan";
import { KV } from "../../proto/gen/etcd/rpc_pb";
import { filterOf } from "../../service/browse/key-search";
import { json } from "../../api/http/answer";
import { byteField } from "../../api/http/byte-fields";
import { withheldOf } from "../../bulk/planned-objects";
import { Problem } from "../../api/http/problem";
import { plainLine } from "../../values/visible";
import { jsonAnswer, operation, rawOperation, type Read, type RestRequest } from "../operation";
import { base64Parameter, choice, decimal, either, flag, integer, textParameter, word } from "../parameters";
import { rangeOf, rangeParameters } from "../ranges";
import * as field from "../fields";
import { Decimal, named, oneOf } from "../schemas";
import { readPointParameter, revisionOf } from "../times";
import { searchDescription, searchOf } from "./browse";
import { KeyList, KeyListLine } from "./keys";

const fileType = "application/octet-stream";
const previewValueBytesMax = 200;

const ImportedKeyShape = named("ImportedKey", {
  key: field.optionalText("The key, if it is valid UTF-8."),
  key64: field.optionalText("The key in base64url, if it is not valid UTF-8."),
  change: oneOf(["added", "changed"]),
  bytes: field.integer("The size of the value."),
  value: field.optionalText(
    `The first ${previewValueBytesMax} bytes of the value. Omitted for Kubernetes secrets.`,
  ),
  value64: field.optionalText("`value` in base64url, if it is not valid UTF-8."),
});
const ImportShape = named("ImportResult", {
  dryRun: Type.Boolean(),
  format: oneOf(importFormats),
  encoding: Type.String(),
  warnings: field.texts(
    "Parts of the file that may not have been read as intended, leases that an overwrite removes, and effects on Kubernetes.",
  ),
  revision: Decimal,
  keys: field.integer("The number of keys in the file."),
  added: field.integer("Keys that do not exist yet."),
  changed: field.integer("Existing keys with a different value."),
  unchanged: field.integer("Existing keys with the same value."),
  skipped: field.integer("Changed keys that are not written because `overwrite` is not set."),
  locks: field.integer("Keys that are skipped because they may belong to a lock or an election."),
  withheld: Type.Optional(
    field.integer("Kubernetes objects that are skipped, for the reasons in `warnings`."),
  ),
  conflicts: field.integer("Keys that are not written because they were modified after `unchangedSince`."),
  preview: Type.Array(ImportedKeyShape, { description: "The first added or changed keys." }),
  rejection: field.optionalText("Returned by a dry run whose writes would exceed a quota."),
  job: field.optionalText(
    "The ID of the job that writes the keys. Omitted for a dry run, and if there is nothing to write.",
  ),
});
export type ImportJson = Static<typeof ImportShape>;

const importQuery = {
  dryRun: flag("Report the changes without applying them."),
  overwrite: flag("Overwrite existing keys that have a different value. By default they are skipped."),
  prefix: textParameter("Prepended to every key.", { example: "config/" }),
  prefix64: base64Parameter("`prefix` in base64url. Specify only one of the two."),
  format: choice(formatChoices, "The file format. Detected from the content by default."),
  name: textParameter("The file name. Its extension helps to detect the format.", { example: "keys.yaml" }),
  encoding: word(
    "The character encoding, if it is not Unicode or Windows-1252.",
    "^[A-Za-z0-9_.:-]{1,40}$",
    "utf-8",
  ),
  indexLists: flag("Import list items as numbered keys, such as hosts/0. By default lists are rejected."),
  limit: integer("The maximum number of keys in `preview`. Defaults to 20.", 0, 1_000),
  unchangedSince: decimal(
    "Skip keys that were added, changed or deleted after this revision, such as the `revision` of a " +
      "dry run. The revision must not have been compacted.",
    1n,
  ),
} as const;

async function readFile(pieces: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  let bytes = 0;
  for await (const piece of pieces) {
    bytes += piece.length;
    if (bytes > importFileBytesMax) {
      throw new Problem("too-large", "The file is larger than 32 MiB.", {
        fix: "Split the file.",
        headers: { connection: "close" },
      });
    }
    parts.push(piece);
  }
  return Buffer.concat(parts);
}

function previewJson({ key, kind, bytes, value = emptyBytes }: WritePlan["first"][number]) {
  let end = previewValueBytesMax;
  // Do not cut within a UTF-8 character.
  while (end > previewValueBytesMax - 3 && ((value[end] ?? 0) & 0xc0) === 0x80) end--;
  return {
    ...byteField("key", key),
    change: kind === "new" ? ("added" as const) : ("changed" as const),
    bytes,
    ...(kubernetesPart(key) !== "secret" && byteField("value", value.subarray(0, end))),
  };
}

async function runImport(
  request: RestRequest<unknown, Read<typeof importQuery>, unknown>,
  access: ServiceAccess,
) {
  const { query } = request;
  const {
    dryRun = false,
    overwrite = false,
    limit = 20,
    format,
    encoding,
    indexLists,
    unchangedSince,
  } = query;
  const prefix = either(query, "prefix") ?? emptyBytes;
  const file = await readFile(request.pieces());
  await access.services.history.catchUp(access.call);
  const name = Buffer.from(query.name ?? emptyBytes).toString();
  const {
    plan,
    count: keys,
    ...about
  } = await planImport(access, file, {
    name,
    format,
    encoding,
    indexLists,
    prefix,
    overwrite,
    listedMax: limit,
    unchangedSince,
  });
  if (plan.forbidden !== undefined)
    throw new Problem(
      "permission-denied",
      `You do not have permission to write ${plainLine(plan.forbidden)}.`,
    );
  const { writes } = plan;
  const result = {
    dryRun,
    ...about,
    warnings: [...about.warnings, ...planWarnings(plan)],
    revision: String(plan.revision),
    keys,
    added: plan.created,
    changed: plan.changed,
    unchanged: plan.same,
    skipped: plan.skipped,
    conflicts: plan.conflicts,
    ...(withheldOf(plan) > 0 && { withheld: withheldOf(plan) }),
    preview: plan.first.map(previewJson),
    ...(plan.overQuota && { rejection: plan.overQuota.message }),
  };
  if (dryRun || writes.length === 0) return json(200, result);
  if (plan.overQuota !== undefined) access.services.quotas.reject(plan.overQuota, access.call);
  // A client that has disconnected could neither follow nor cancel the job.
  if (access.call.canceled) throw refuse("canceled");
  const { id } = startWriteJob(access, plan, { isAttended: request.header("keelson-attended") === "true" });
  return json(202, { ...result, job: id }, { location: `${basePath}/jobs/${id}` });
}

export const importExportOperations = [
  rawOperation({
    id: "importKeys",
    method: "POST",
    path: "/import",
    memory: ({ bodyBytes }) => importMemoryBytes(bodyBytes),
    summary: "Import keys from a file",
    description:
      `${supportedFormats} Nested keys are joined with "/". The whole file is validated and compared with the store first. ` +
      "A job then writes the keys in batches, skipping any that were modified in the meantime. " +
      "Requires read and write permission on the keys.",
    rules: rulesOf(KV.method.put),
    write: "local",
    audited: true,
    query: importQuery,
    headers: {
      "Keelson-Attended": {
        description:
          "If `true`, the job writes only while the client polls it at least every 2 seconds, and is canceled after a minute without a poll.",
      },
    },
    body: {
      kind: "raw",
      description: "The file: at most 32 MiB and 200,000 keys.",
      mayBeEmpty: false,
      streamed: true,
    },
    answers: {
      200: jsonAnswer("The request was a dry run, or there is nothing to write.", ImportShape),
      202: jsonAnswer("The import has started.", ImportShape, {
        Location: { description: "The URL of the job." },
      }),
    },
    problems: ["bad-parameter", "bad-body", "too-large", "unprocessable", "compacted"],
    examples: [
      {
        summary: "Preview the import of a YAML file",
        target: "/import?prefix=config/&dryRun=true",
        body: "db:\n  host: db.example\n  port: 5432\n",
      },
    ],
    async handle(request, services) {
      const call = request.call();
      // Rejected before the upload is read.
      if (services.rights.of(call).ranges("write").length === 0) throw refuse("permissionDenied");
      return runImport(request, { services, call });
    },
  }),
  operation({
    id: "exportKeys",
    method: "GET",
    path: "/export",
    memory: ({ query }) => exportMemoryBytes(query.search !== undefined),
    summary: "Export keys to a file",
    description:
      "Streams the keys and values at a single revision. Every format preserves binary data and can be " +
      "imported again. YAML omits the keys of locks and elections. The file ends with a marker, so truncation can be detected. Exports are recorded " +
      "in the audit log.",
    rules: rulesOf(KV.method.range),
    audited: true,
    query: {
      ...rangeParameters,
      search: textParameter(
        `${searchDescription} Exports only the matching keys, up to 200,000. Cannot be combined with \`from\` or \`to\`.`,
      ),
      values: flag("Search values as well as keys."),
      caseSensitive: flag("Make the search case-sensitive."),
      format: choice(exportFormats, "The file format. Defaults to ndjson."),
      revision: decimal("Export the keys as of this revision.", 1n),
      time: readPointParameter,
    },
    answers: {
      200: {
        description: `The export. Its media type is that of \`format\`, unless the Accept header prefers ${fileType}.`,
        content: [
          // A generated client decodes every response as the first type that it knows, but `format` selects the type.
          { kind: "raw", mediaType: fileType, description: "The file, in the requested format." },
          {
            kind: "stream",
            mediaType: "application/x-ndjson",
            schema: KeyListLine,
            description: "One object per line.",
          },
          { kind: "json", schema: KeyList },
          { kind: "raw", mediaType: "application/yaml", description: "A mapping from keys to values." },
        ],
      },
    },
    problems: ["bad-parameter", "compacted"],
    examples: [
      { summary: "Export a prefix as YAML", target: "/export?prefix=gr&format=yaml", after: ["putKey"] },
    ],
    async handle(request, services) {
      const { query } = request;
      const call = request.call();
      const { key, rangeEnd } = rangeOf(query);
      const search = query.search && searchOf(query.search, query.values, query.caseSensitive);
      if (search !== undefined && (either(query, "from") ?? either(query, "to")) !== undefined)
        throw new Problem("bad-parameter", "Specify either search or from/to, not both.");
      const prefix = either(query, "prefix") ?? emptyBytes;
      if (search !== undefined) services.browser.admitScan(prefix, call);
      await services.history.catchUp(call);
      const name = query.revision === undefined ? query.time?.trim() : undefined;
      const moment = services.moments
        .list(call)
        .find((one) => one.name === name && one.revision < services.store.compactedRevision);
      const revision =
        moment?.revision ?? (Number(await revisionOf(query, call, services)) || services.store.revision);
      async function* keys() {
        const access = { services, call };
        if (search && !moment) return yield* selectedKeys(access, { prefix, search }, revision);
        const [side, matches] = [{ revision, ...(moment && { moment: moment.name }) }, filterOf(search)];
        for await (const kv of keysAt(access, side, { key, rangeEnd }))
          if (matches?.(toBinaryString(kv.key), () => kv.value) ?? true) yield kv;
      }
      const answer = await exportAnswer(keys(), revision, query.format ?? "ndjson");
      if (!request.prefers(fileType, answer.headers["content-type"]!)) return answer;
      return { ...answer, headers: { ...answer.headers, "content-type": fileType } };
    },
  }),
];
