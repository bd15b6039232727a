/** Operations that show, enable and disable authentication. */
import { create } from "@bufbuild/protobuf";
import { Type } from "@sinclair/typebox";
import { rulesOf } from "../../../api/methods";
import { Auth, AuthDisableRequestSchema, AuthEnableRequestSchema } from "../../../proto/gen/etcd/rpc_pb";
import { json } from "../../../api/http/answer";
import { jsonAnswer, noContent, operation } from "../../operation";
import * as field from "../../fields";
import { Decimal, named } from "../../schemas";
import { explained } from "./shared";

const getAuth = operation({
  id: "getAuth",
  method: "GET",
  path: "/auth",
  memory: "small",
  summary: "Get the authentication status",
  rules: rulesOf(Auth.method.authStatus),
  answers: {
    200: jsonAnswer(
      "The authentication status.",
      named("AuthStatus", {
        enabled: Type.Boolean(),
        authRevision: { ...Decimal, description: "Increases with every change to users and roles." },
        user: field.optionalText("The authenticated user of this request."),
        subject: field.optionalText("Who acts as the user, if an identity provider issued the token."),
      }),
    ),
  },
  examples: [{ summary: "Check whether authentication is enabled", target: "/auth" }],
  async handle(request, { auth }) {
    const call = request.call();
    const { enabled, authRevision } = await auth.authStatus(undefined, call);
    return json(200, {
      enabled,
      authRevision,
      ...(enabled && { user: call.caller.user, subject: call.caller.subject }),
    });
  },
});

export const authenticationOperations = [
  getAuth,
  operation({
    id: "enableAuth",
    method: "POST",
    path: "/auth/enable",
    memory: "small",
    summary: "Enable authentication",
    description:
      "Requires a user named root that has the root role. Takes effect immediately on all members: open watches are " +
      "canceled, and clients without credentials are rejected. GET /activity lists recent clients.",
    rules: rulesOf(Auth.method.authEnable),
    write: "local",
    answers: { 204: { description: "Authentication is enabled." } },
    problems: ["conflict"],
    examples: [{ summary: "Enable authentication", target: "/auth/enable", status: 204, after: ["addUser"] }],
    async handle(request, { auth }) {
      await explained({}, auth.authEnable(create(AuthEnableRequestSchema), request.call()));
      return noContent;
    },
  }),
  operation({
    id: "disableAuth",
    method: "POST",
    path: "/auth/disable",
    memory: "small",
    summary: "Disable authentication",
    description:
      "Users and roles are retained. Any etcd client can then read and write all keys. The REST API then requires " +
      "the admin token or, if none is configured, a local connection.",
    rules: rulesOf(Auth.method.authDisable),
    write: "local",
    answers: { 204: { description: "Authentication is disabled." } },
    problems: ["conflict"],
    examples: [{ summary: "Disable authentication", target: "/auth/disable", status: 204 }],
    async handle(request, { auth }) {
      await auth.authDisable(create(AuthDisableRequestSchema), request.call());
      return noContent;
    },
  }),
];
