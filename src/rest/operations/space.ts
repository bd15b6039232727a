/** Operations that report the database's space usage. */
import { Type } from "@sinclair/typebox";
import { emptyBytes, fromBinaryString, toBinaryString } from "../../base/bytes";
import type { Group, RankedKey } from "../../service/browse/space";
import { fullIn } from "../../service/status/growth";
import { json } from "../../transport/http/answer";
import { byteField } from "../../transport/http/byte-fields";
import { operation, type Operation } from "../operation";
import { decimal, either } from "../parameters";
import { rangeParameters } from "../ranges";
import { bytesProperties, Decimal, named } from "../schemas";

const count = (description: string) => Type.Integer({ description });
const usage = {
  bytes: count("Of current versions: keys, values and revisions."),
  historyBytes: count("Of older versions and deletions."),
  versions: count("All that are stored."),
};
const PrefixSpace = named("PrefixSpace", {
  ...bytesProperties("prefix", "The prefix"),
  keys: Type.Integer(),
  ...usage,
  recentBytes: count("Written in the last recentMs. An estimate."),
});
const KeySpace = named("KeySpace", {
  ...bytesProperties("key", "The key"),
  exists: Type.Boolean(),
  ...usage,
  recentVersions: count("Written in the last recentMs."),
});
const Space = named("Space", {
  revision: Decimal,
  recentMs: Type.Number(),
  total: PrefixSpace,
  prefixes: Type.Array(PrefixSpace, { description: "The 30 largest of the next level." }),
  rest: PrefixSpace,
  largest: Type.Array(KeySpace),
  mostChanged: Type.Array(KeySpace),
  compactable: named("Compactable", {
    versions: Type.Integer(),
    bytes: count("An estimate, unless all history goes."),
  }),
  cause: Type.Optional(
    named("GrowthCause", {
      ...bytesProperties("prefix", "The longest prefix with most of the recent bytes"),
      bytes: Type.Integer(),
      newKeyBytes: count("The part that is not history."),
    }),
  ),
  growth: Type.Optional(
    named("Growth", {
      bytesPerDay: count("Of the whole database."),
      spanMs: count("Measured over this time."),
      fullInMs: Type.Optional(Type.Number()),
    }),
  ),
});

function withPrefix({ prefix, ...figures }: Pick<Group, "prefix">): Record<string, unknown> {
  return { ...byteField("prefix", fromBinaryString(prefix)), ...figures };
}

function withKey({ key, ...figures }: RankedKey): Record<string, unknown> {
  return { ...byteField("key", fromBinaryString(key)), ...figures };
}

export const spaceOperations: readonly Operation[] = [
  operation({
    id: "getSpace",
    method: "GET",
    path: "/space",
    tag: "maintenance",
    summary: "What takes the space",
    description: "On this member, by prefix. In a large store the figures may be a minute old: see revision.",
    rules: { permission: "root", learner: "serve" },
    write: "no",
    query: {
      prefix: rangeParameters.prefix,
      prefix64: rangeParameters.prefix64,
      compactAt: decimal(
        "Count what a compaction at this revision would remove, by default at the newest.",
        1n,
      ),
    },
    answers: { 200: { description: "The figures.", content: [{ kind: "json", schema: Space }] } },
    problems: ["bad-parameter", "bad-base64", "compacted"],
    examples: [{ summary: "The whole store", target: "/space", status: 200, after: ["putKey"] }],
    async handle(request, { space }) {
      const { query } = request;
      const call = request.call();
      const prefix = toBinaryString(either(query, "prefix") ?? emptyBytes);
      const survey = await space.survey(
        prefix,
        query.compactAt === undefined ? undefined : Number(query.compactAt),
        call,
      );
      const own = space.own(call);
      const full = fullIn(own);
      return json(200, {
        revision: String(survey.revision),
        recentMs: survey.recentMs,
        total: withPrefix(survey.total),
        prefixes: survey.groups.map(withPrefix),
        rest: withPrefix(survey.rest),
        largest: survey.largest.map(withKey),
        mostChanged: survey.mostChanged.map(withKey),
        compactable: survey.compactable,
        cause: survey.cause && withPrefix(survey.cause),
        growth: own.growthSpanMs && {
          bytesPerDay: Math.round(own.growthBytesPerDay ?? 0),
          spanMs: own.growthSpanMs,
          fullInMs: full && Math.round(full.ms),
        },
      });
    },
  }),
];
