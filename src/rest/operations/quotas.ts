/** Operations on the quotas of prefixes and users. */
import { type Static, Type } from "@sinclair/typebox";
import { fromBinaryString, toBinaryString } from "../../base/bytes";
import type { QuotaTarget } from "../../base/domain/quota";
import { BadQuota } from "../../service/quotas/quota-input";
import { quotaInputProperties } from "../../service/quotas/quota-shape";
import type { QuotaView } from "../../service/quotas/quotas";
import { json } from "../../api/http/answer";
import { byteField } from "../../api/http/byte-fields";
import { Problem } from "../../api/http/problem";
import { jsonAnswer, noContent, operation, type Read } from "../operation";
import { base64Parameter, either, flag, textParameter } from "../parameters";
import * as field from "../fields";
import { bytesProperties, named, oneOf } from "../schemas";

const amounts = {
  bytes: field.optionalNumber("The uncompressed size of the current keys and values."),
  keys: field.optionalNumber("The number of keys."),
  requestsPerSecond: field.optionalNumber("The request rate, per member."),
  writeBytesPerSecond: field.optionalNumber("The write rate, per member."),
  watches: field.optionalNumber("The number of open watches, per member."),
  leases: field.optionalNumber("The number of leases in the cluster."),
};

const QuotaShape = named("Quota", {
  ...bytesProperties("prefix", "The prefix that the quota applies to"),
  user: field.optionalText("The user that the quota applies to."),
  limits: named("QuotaLimits", {
    ...amounts,
    weight: field.optionalNumber("The weight in fair scheduling. Default: 1."),
    warnOnly: Type.Optional(Type.Boolean()),
  }),
  usage: named("QuotaUsage", amounts, {
    description: "For per-member limits, the usage of the busiest member is reported.",
  }),
  state: oneOf(["ok", "warning", "exceeded"] as const),
  exceeded: field.number("The number of requests that exceeded a limit since the members started."),
  throttled: Type.Array(
    named("ThrottledClient", {
      member: field.text("The member's name."),
      user: Type.String(),
      address: Type.String(),
      limit: Type.String(),
      count: Type.Number(),
      agoMs: Type.Number(),
    }),
    { description: "Up to 4 clients per member that exceeded a limit within the last minute." },
  ),
});
export type QuotaJson = Static<typeof QuotaShape>;

const ListShape = named("Quotas", {
  quotas: Type.Array(QuotaShape),
  unreachable: field.texts(
    "The members that did not respond. Their rates, watches and rejections are not included.",
  ),
});
export type QuotasJson = Static<typeof ListShape>;

const targetParameters = {
  prefix: textParameter("The prefix of the quota.", { example: "/registry/events/" }),
  prefix64: base64Parameter("The prefix in base64url."),
  user: textParameter("The user or certificate name of the quota.", { example: "alice" }),
};

function targetOf(query: Partial<Read<typeof targetParameters>>): QuotaTarget {
  const [prefix, user] = [either(query, "prefix"), query.user];
  if (prefix?.length && user === undefined) return { kind: "prefix", name: toBinaryString(prefix) };
  if (user?.length && prefix === undefined) return { kind: "user", name: Buffer.from(user).toString() };
  throw new Problem(
    "bad-parameter",
    "Specify exactly one of prefix, prefix64 and user, with a non-empty value.",
  );
}

function quotaJson({ target: { kind, name }, throttled, ...rest }: QuotaView) {
  const target = kind === "user" ? { user: name } : byteField("prefix", fromBinaryString(name));
  return { ...target, ...rest, throttled: [...throttled] };
}

const change = { rules: { permission: "root", learner: "refuse" }, write: "local" } as const;
const target = "/quotas?prefix=/registry/events/";

export const quotaOperations = [
  operation({
    id: "listQuotas",
    method: "GET",
    path: "/quotas",
    memory: "large",
    summary: "List quotas and their usage",
    description:
      "Users with the root role see all quotas. Other users see their own quota and the quotas of " +
      "prefixes that they can read.",
    rules: { permission: "user", learner: "refuse" },
    answers: { 200: jsonAnswer("The prefix quotas, followed by the user quotas.", ListShape) },
    examples: [{ summary: "List all quotas", target: "/quotas" }],
    async handle(request, services) {
      const { quotas, unreachable } = await services.quotas.list(request.call());
      return json(200, { quotas: quotas.map(quotaJson), unreachable });
    },
  }),
  operation({
    ...change,
    id: "setQuota",
    method: "PUT",
    path: "/quotas",
    memory: "small",
    summary: "Set a quota",
    description: "A limit below the current usage blocks further growth, but does not delete any data.",
    query: {
      ...targetParameters,
      merge: flag(
        "Keep existing limits that are omitted from the request body. Set a limit to null to remove it.",
      ),
    },
    body: { kind: "json", schema: named("QuotaRequest", quotaInputProperties) },
    answers: {
      200: jsonAnswer("The quota was updated.", QuotaShape),
      201: jsonAnswer("The quota was created.", QuotaShape),
    },
    problems: ["bad-parameter", "conflict"],
    examples: [
      { summary: "Limit the size of Kubernetes events", target, body: { bytes: "500MB" }, status: 201 },
    ],
    async handle(request, { quotas }) {
      const { query, body } = request;
      try {
        const options = { replace: query.merge !== true };
        const { quota, created } = await quotas.set(targetOf(query), body, request.call(), options);
        return json(created ? 201 : 200, quotaJson(quota));
      } catch (error) {
        if (!(error instanceof BadQuota)) throw error;
        const kind = Object.hasOwn(quotaInputProperties, error.field) ? "bad-body" : "bad-parameter";
        throw new Problem(kind, `"${error.field}" ${error.problem}.`);
      }
    },
  }),
  operation({
    ...change,
    id: "removeQuota",
    method: "DELETE",
    path: "/quotas",
    memory: "small",
    summary: "Remove a quota",
    query: targetParameters,
    answers: { 204: { description: "The quota was removed." } },
    problems: ["bad-parameter", "not-found"],
    examples: [{ summary: "Remove the quota of a prefix", target, status: 204, after: ["setQuota"] }],
    async handle(request, { quotas }) {
      if (await quotas.remove(targetOf(request.query), request.call())) return noContent;
      throw new Problem("not-found", "Quota not found.", { fix: "List the quotas with GET /quotas." });
    },
  }),
];
