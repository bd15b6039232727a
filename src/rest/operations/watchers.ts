/** REST operations that list the clients watching a key. */
import { Type } from "@sinclair/typebox";
import { json } from "../../transport/http/answer";
import { operation, type Operation } from "../operation";
import { named } from "../schemas";
import { codedKey, plainKey } from "./kv";

const Watchers = named("Watchers", {
  watches: Type.Integer(),
  clients: Type.Array(
    named("WatchingClient", {
      member: Type.String(),
      user: Type.String(),
      address: Type.String(),
      watches: Type.Integer(),
    }),
    { description: "Up to 50 connections of each member. Only root is told." },
  ),
  silent: Type.Array(Type.String(), { description: "The members that did not answer." }),
});

export const watcherOperations: readonly Operation[] = [
  { suffix: "", tail: { ...plainKey, description: "Everything behind /watchers/, as behind /kv/." } },
  { suffix: "64", tail: codedKey },
].map(({ suffix, tail }) =>
  operation({
    id: `listWatchers${suffix}`,
    method: "GET",
    path: `/watchers${suffix}/{key}`,
    tag: "watch",
    summary: "Which clients watch a key",
    description: "Watches of the key and of ranges that have it, on all members.",
    rules: { permission: "read", learner: "serve" },
    write: "no",
    tail,
    answers: { 200: { description: "The watches.", content: [{ kind: "json", schema: Watchers }] } },
    problems: ["bad-base64"],
    examples: [
      { summary: "Who would be told of a change", target: `/watchers${suffix}/${tail.example}`, status: 200 },
    ],
    handle: async (request, { watchers }) => json(200, await watchers.of(request.tail, request.call())),
  }),
);
