/** Operations that copy keys, rename them, or undo their changes. They plan their writes as the console does. */
import { type Static, Type } from "@sinclair/typebox";
import { rulesOf } from "../../api/methods";
import { fromBinaryString, toBinaryString } from "../../base/bytes";
import { refuse } from "../../base/errors";
import { type CopyPlan, planCopy, planUndo, guardsOf } from "../../bulk/rewrites";
import type { Selection } from "../../bulk/selection";
import type { ServiceAccess } from "../../bulk/store";
import { isAtomic, startWriteJob, writeAtomically, type WriteJobResult } from "../../bulk/write-job";
import { withheldOf } from "../../bulk/planned-objects";
import { planWarnings } from "../../bulk/write-plan";
import { KV } from "../../proto/gen/etcd/rpc_pb";
import { confirmationOf, confirmedBy } from "../../service/safeguards/protection";
import { json } from "../../api/http/answer";
import { byteField, optionalBytes, requiredBytes, requiredKey } from "../../api/http/byte-fields";
import { Problem } from "../../api/http/problem";
import { jsonAnswer, operation } from "../operation";
import * as field from "../fields";
import { bytesProperties, Decimal, named, oneOf } from "../schemas";
import { searchDescription, searchOf, sidesOf } from "./browse";
import { accepted, acceptedAnswer } from "./maintenance";
import { confirmHeader } from "./protection";

const dryRun = field.optionalBoolean("Return the planned changes without writing anything.");

const RewriteResult = named("RewriteResult", {
  revision: Decimal,
  added: Decimal,
  changed: Decimal,
  deleted: Decimal,
  unchanged: Decimal,
  skipped: Type.String({ ...Decimal, description: "The number of keys that were skipped." }),
  locks: Type.String({
    ...Decimal,
    description: "The number of skipped keys that may belong to a lock or an election.",
  }),
  written: Type.String({
    ...Decimal,
    description: "The number of keys written or deleted. 0 for a dry run.",
  }),
  atomic: field.boolean("True if all changes are applied in one transaction."),
  warnings: field.optionalTexts(
    "Effects that the counts do not show, such as a restart of Kubernetes controllers.",
  ),
  confirm: field.optionalText(
    "The required value of the Keelson-Confirm header. Returned by a dry run that would delete keys under protected prefixes.",
  ),
  rejection: field.optionalText("Returned by a dry run whose writes would exceed a quota."),
  firstKeys: Type.Array(
    named("PlannedKey", {
      type: oneOf(["added", "changed", "deleted"]),
      ...bytesProperties("key", "The key"),
    }),
    {
      description: "The first ten keys that differ.",
    },
  ),
});

export type RewriteResultJson = Static<typeof RewriteResult>;

const limits =
  "Up to 2,000 writes are applied in one transaction, if they fit within --max-request-bytes. Larger " +
  "changes, and most that concern Kubernetes objects, run as a job and are applied in batches; keys that are modified in the meantime are " +
  "skipped. The job's result contains the counts `written`, `skipped` and `conflicts`, and for objects `dependents` and `unpaused`. The limit is " +
  "200,000 keys and 64 MiB.";

const rewrite = {
  method: "POST",
  rules: rulesOf(KV.method.put),
  write: "local",
  headers: confirmHeader,
  answers: { 200: jsonAnswer("The result.", RewriteResult), 202: acceptedAnswer<WriteJobResult>() },
  problems: [
    "bad-parameter",
    "bad-base64",
    "conflict",
    "compacted",
    "unprocessable",
    "protected",
    "no-space",
    "corrupt",
  ],
} as const;

async function apply(access: ServiceAccess, prefix: Uint8Array, plan: CopyPlan, isDryRun = false) {
  if (plan.forbidden !== undefined) throw refuse("permissionDenied");
  const guards = await guardsOf(access, prefix, plan.writes);
  if (!isDryRun && !new Set(guards).isSubsetOf(confirmedBy(access.call.confirm ?? ""))) {
    throw new Problem("protected", "The request would delete keys under a protected prefix.", {
      fix: `To confirm, send the header Keelson-Confirm: ${confirmationOf(guards)}`,
    });
  }
  const { writes } = plan;
  const skipped = plan.skipped + plan.locks;
  const warnings = planWarnings(plan);
  const atomic = isAtomic(access, plan);
  let result = { written: 0, revision: plan.revision };
  if (!isDryRun && writes.length > 0) {
    if (plan.overQuota !== undefined) access.services.quotas.reject(plan.overQuota, access.call);
    if (!atomic) return accepted(startWriteJob(access, plan, { skipped }));
    const revision = await writeAtomically(access, plan);
    if (revision === undefined)
      throw new Problem("conflict", "Another client changed one of the keys. Nothing was written.", {
        fix: "Retry the request.",
      });
    result = { written: writes.length, revision };
  }
  return json(200, {
    written: String(result.written),
    revision: String(result.revision),
    added: String(plan.created),
    changed: String(plan.changed),
    deleted: String(plan.deleted),
    unchanged: String(plan.same),
    skipped: String(skipped + withheldOf(plan)),
    locks: String(plan.locks),
    atomic,
    ...(warnings.length > 0 && { warnings }),
    rejection: plan.overQuota?.message,
    ...(isDryRun && guards.length > 0 && { confirm: confirmationOf(guards) }),
    firstKeys: plan.first.map(({ key, kind }) => ({
      type: kind === "new" ? ("added" as const) : kind,
      ...byteField("key", key),
    })),
  });
}

const CopyRequest = named("CopyRequest", {
  ...bytesProperties("key", "The source key"),
  ...bytesProperties("prefix", "The source prefix"),
  ...bytesProperties("to", "The destination key or prefix"),
  search: field.optionalText(`Select only the matching keys under the prefix. ${searchDescription}`),
  values: field.optionalBoolean("Search values as well as keys."),
  caseSensitive: field.optionalBoolean("Make the search case-sensitive."),
  overwrite: field.optionalBoolean(
    "Overwrite existing keys that have a different value. By default, they are skipped.",
  ),
  dryRun,
});

function selectionOf(body: typeof CopyRequest.static): Selection {
  const [key, prefix] = [optionalBytes(body, "key"), optionalBytes(body, "prefix")];
  if ((key === undefined) === (prefix === undefined))
    throw new Problem("bad-body", 'Specify either "key" or "prefix".');
  const text = optionalBytes(body, "search");
  if (prefix !== undefined)
    return { prefix, search: text && searchOf(text, body.values, body.caseSensitive) };
  if (text !== undefined) throw new Problem("bad-body", '"search" requires "prefix" instead of "key".');
  return { prefix: requiredKey(body), ticked: { keys: [key!], prefixes: [] } };
}

function copyOperation(verb: "copy" | "rename", summary: string, description: string) {
  return operation({
    ...rewrite,
    id: `${verb}Keys`,
    path: `/keys/${verb}`,
    memory: "bulk",
    summary,
    description: `${description} The keys of locks and elections are skipped. ${limits}`,
    body: { kind: "json", schema: CopyRequest },
    examples: [
      {
        summary: `${summary} to another prefix`,
        target: `/keys/${verb}`,
        body: { prefix: "staging/", to: "production/" },
      },
    ],
    async handle(request, services) {
      const { body } = request;
      const access = { services, call: request.call() };
      const selection = selectionOf(body);
      const options = {
        to: requiredBytes(body, "to"),
        renames: verb === "rename",
        overwrite: body.overwrite === true,
      };
      await services.history.catchUp(access.call);
      const plan = await planCopy(access, selection, options);
      if (plan instanceof Problem) throw plan;
      return apply(access, selection.prefix, plan, body.dryRun);
    },
  });
}

const undoChanges = operation({
  ...rewrite,
  id: "undoChanges",
  path: "/keys/undo",
  memory: "bulk",
  summary: "Undo the changes between two revisions",
  description:
    "Restores the keys under a prefix to their state at `from`, and deletes keys that were added since. Keys that were " +
    `modified after \`to\`, whose lease has expired, or that may belong to a lock, are skipped. ${limits}`,
  body: {
    kind: "json",
    schema: named("UndoRequest", {
      ...bytesProperties("prefix", "The prefix (required; empty for all keys)"),
      from: Type.String({ minLength: 1, description: "The revision, time or moment name to revert to." }),
      to: field.optionalText("Undo the changes up to this revision, time or moment. Default: now.", {
        minLength: 1,
      }),
      keys: Type.Optional(
        Type.Array(named("UndoKey", bytesProperties("key", "The key")), {
          maxItems: 1_000,
          description: "Revert only these keys.",
        }),
      ),
      dryRun,
    }),
  },
  examples: [
    {
      summary: "Preview reverting a prefix to a moment",
      target: "/keys/undo",
      body: { prefix: "staging/", from: "before-deploy", dryRun: true },
      after: ["nameMoment"],
    },
  ],
  async handle(request, services) {
    const { body } = request;
    const access = { services, call: request.call() };
    const prefix = requiredBytes(body, "prefix");
    const keys = body.keys && [...new Set(body.keys.map((one) => toBinaryString(requiredKey(one))))];
    if (keys?.some((key) => !key.startsWith(toBinaryString(prefix))))
      throw new Problem("bad-body", 'All "keys" must start with "prefix".');
    const plan = await planUndo(
      access,
      await sidesOf(access, prefix, body.from, body.to),
      keys?.map(fromBinaryString),
    );
    const { modified, expired, lock } = plan.skips;
    return apply(access, prefix, { ...plan, skipped: modified + expired, locks: lock }, body.dryRun);
  },
});

export const rewriteOperations = [
  copyOperation("copy", "Copy keys", "Copies the values of a key or prefix, without leases or history."),
  copyOperation(
    "rename",
    "Rename keys",
    "Moves the values and leases of a key or prefix. History remains under the old names.",
  ),
  undoChanges,
];
