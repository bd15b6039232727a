/** Operations on protected prefixes, in which range deletes need a confirmation. */
import { type Static, Type } from "@sinclair/typebox";
import { fromBinaryString } from "../../base/bytes";
import { confirmationOf } from "../../service/safeguards/protection";
import { json } from "../../api/http/answer";
import { byteField } from "../../api/http/byte-fields";
import { Problem } from "../../api/http/problem";
import { jsonAnswer, noContent, operation } from "../operation";
import * as field from "../fields";
import { bytesProperties, named } from "../schemas";
import { codedKey, plainKey } from "./kv";

/** Declares the Keelson-Confirm header, for the operations that can delete a range. */
export const confirmHeader = {
  "Keelson-Confirm": {
    description:
      "Confirms a range delete in these protected prefixes. A comma-separated list of percent-encoded prefixes.",
  },
} as const;

const ProtectedPrefix = named("ProtectedPrefix", {
  ...bytesProperties("prefix", "The prefix"),
  confirm: field.text("The Keelson-Confirm value that allows a range delete in this prefix."),
  keys: field.optionalInteger("The number of keys with this prefix."),
});
const ProtectedPrefixes = named("ProtectedPrefixes", { prefixes: Type.Array(ProtectedPrefix) });
export type ProtectedPrefixesJson = Static<typeof ProtectedPrefixes>;
const rules = { permission: "root", learner: "refuse" } as const;

const paths = [
  {
    suffix: "",
    tail: {
      ...plainKey,
      name: "prefix",
      example: "vault/",
      description: "The prefix: the rest of the path after /protected/, encoded as for /kv/.",
    },
  },
  {
    suffix: "64",
    tail: { ...codedKey, name: "prefix", example: "c2FmZS8", description: "The prefix in base64url." },
  },
] as const;

export const protectionOperations = [
  operation({
    id: "listProtected",
    method: "GET",
    path: "/protected",
    memory: "medium",
    summary: "List protected prefixes",
    rules,
    answers: { 200: jsonAnswer("The protected prefixes, in key order.", ProtectedPrefixes) },
    examples: [{ summary: "List all protected prefixes", target: "/protected" }],
    async handle(request, { protection, history, space }) {
      const call = request.call();
      await history.catchUp(call);
      const prefixes = protection.list(call).map((prefix) => ({
        ...byteField("prefix", fromBinaryString(prefix)),
        confirm: confirmationOf([prefix]),
        keys: space.usage(prefix, call).keys,
      }));
      return json(200, { prefixes });
    },
  }),
  ...paths.flatMap(({ suffix, tail }) => {
    const common = {
      path: `/protected${suffix}/{prefix}`,
      rules,
      write: "local",
      tail,
    } as const;
    const target = `/protected${suffix}/${tail.example}`;
    return [
      operation({
        ...common,
        id: `protect${suffix}`,
        method: "PUT",
        memory: "small",
        summary: "Protect a prefix",
        description:
          "Range deletes that overlap the prefix then require the Keelson-Confirm header. This applies to " +
          "all APIs. Single-key deletes and lease expiry are not affected.",
        answers: { 204: { description: "The prefix is protected." } },
        problems: ["bad-base64", "conflict"],
        examples: [{ summary: "Protect a prefix", target, status: 204 }],
        async handle(request, { protection }) {
          await protection.protect(request.tail, request.call());
          return noContent;
        },
      }),
      operation({
        ...common,
        id: `unprotect${suffix}`,
        method: "DELETE",
        memory: "small",
        summary: "Remove the protection of a prefix",
        answers: { 204: { description: "The protection was removed. No keys were changed." } },
        problems: ["bad-base64", "not-found"],
        examples: [{ summary: "Remove the protection", target, status: 204, after: [`protect${suffix}`] }],
        async handle(request, { protection }) {
          if (await protection.unprotect(request.tail, request.call())) return noContent;
          throw new Problem("not-found", "This prefix is not protected.", {
            fix: "List the protected prefixes with GET /protected.",
          });
        },
      }),
    ];
  }),
];
