/** REST operations that list the clients watching a key. */
import { type Static, Type } from "@sinclair/typebox";
import { json } from "../../api/http/answer";
import { jsonAnswer, operation } from "../operation";
import * as field from "../fields";
import { named } from "../schemas";
import { codedKey, plainKey } from "./kv";

export const Watchers = named("Watchers", {
  watches: Type.Integer(),
  clients: Type.Array(
    named("WatchingClient", {
      member: Type.String(),
      user: Type.String(),
      address: Type.String(),
      watches: Type.Integer(),
    }),
    { description: "Up to 50 connections per member. Requires the root role." },
  ),
  silent: field.texts("The members that did not respond."),
});
export type WatchersJson = Static<typeof Watchers>;

const paths = [
  {
    suffix: "",
    tail: {
      ...plainKey,
      description: "The key: the rest of the path after /watchers/, encoded as for /kv/.",
    },
  },
  { suffix: "64", tail: codedKey },
] as const;

export const watcherOperations = paths.map(({ suffix, tail }) =>
  operation({
    id: `listWatchers${suffix}`,
    method: "GET",
    path: `/watchers${suffix}/{key}`,
    memory: "medium",
    summary: "List the watchers of a key",
    description: "Returns the watches on the key, or on a range that contains it, across all members.",
    rules: { permission: "read", learner: "serve" },
    tail,
    answers: { 200: jsonAnswer("The watches.", Watchers) },
    problems: ["bad-base64"],
    examples: [
      {
        summary: "List the clients that a change would notify",
        target: `/watchers${suffix}/${tail.example}`,
      },
    ],
    handle: async (request, { watchers }) => json(200, await watchers.of(request.tail, request.call())),
  }),
);
