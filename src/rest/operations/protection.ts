/** Operations on protected prefixes, in which range deletes need a confirmation. */
import { Type } from "@sinclair/typebox";
import { fromBinaryString } from "../../base/bytes";
import { confirmationOf } from "../../service/safeguards/protection";
import { json } from "../../transport/http/answer";
import { byteField } from "../../transport/http/byte-fields";
import { Problem } from "../../transport/http/problem";
import { operation, type Operation } from "../operation";
import { bytesProperties, named } from "../schemas";
import { codedKey, plainKey } from "./kv";

/** Declares the Keelson-Confirm header, for the operations that can delete a range. */
export const confirmHeader = {
  "Keelson-Confirm": {
    description:
      "The protected prefixes in which a range may be deleted: separated by commas, percent-encoded.",
  },
} as const;

const ProtectedPrefix = named("ProtectedPrefix", {
  ...bytesProperties("prefix", "The prefix"),
  confirm: Type.String({ description: "What Keelson-Confirm must say to delete a range there." }),
});
const rules = { permission: "root", learner: "refuse" } as const;

const paths = [
  {
    suffix: "",
    tail: {
      ...plainKey,
      name: "prefix",
      example: "vault/",
      description: "Everything behind /protected/, as behind /kv/.",
    },
  },
  {
    suffix: "64",
    tail: { ...codedKey, name: "prefix", example: "c2FmZS8", description: "The prefix in base64url." },
  },
];

export const protectionOperations: readonly Operation[] = [
  operation({
    id: "listProtected",
    method: "GET",
    path: "/protected",
    tag: "safety",
    summary: "List protected prefixes",
    rules,
    write: "no",
    answers: {
      200: {
        description: "In key order.",
        content: [
          { kind: "json", schema: named("ProtectedPrefixes", { prefixes: Type.Array(ProtectedPrefix) }) },
        ],
      },
    },
    problems: [],
    examples: [{ summary: "List them", target: "/protected", status: 200 }],
    async handle(request, { protection, history }) {
      const call = request.call();
      await history.catchUp();
      const prefixes = protection.list(call).map((prefix) => ({
        ...byteField("prefix", fromBinaryString(prefix)),
        confirm: confirmationOf([prefix]),
      }));
      return json(200, { prefixes });
    },
  }),
  ...paths.flatMap(({ suffix, tail }) => {
    const common = {
      path: `/protected${suffix}/{prefix}`,
      tag: "safety",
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
        summary: "Protect a prefix",
        description:
          "A range deletion that reaches it then needs Keelson-Confirm, from any client. Single keys and leases do not.",
        answers: { 204: { description: "It is protected." } },
        problems: ["bad-base64", "conflict"],
        examples: [{ summary: "Protect a folder", target, status: 204 }],
        async handle(request, { protection }) {
          await protection.protect(request.tail, request.call());
          return { status: 204, headers: {} };
        },
      }),
      operation({
        ...common,
        id: `unprotect${suffix}`,
        method: "DELETE",
        summary: "End the protection of a prefix",
        answers: { 204: { description: "It is no longer protected. Its keys stay." } },
        problems: ["bad-base64", "not-found"],
        examples: [{ summary: "End it", target, status: 204, after: [`protect${suffix}`] }],
        async handle(request, { protection }) {
          if (await protection.unprotect(request.tail, request.call())) return { status: 204, headers: {} };
          throw new Problem("not-found", "This prefix is not protected.", {
            fix: "List them with GET /protected.",
          });
        },
      }),
    ];
  }),
];
