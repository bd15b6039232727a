/** The operation that revokes a user's credentials. */
import { Type } from "@sinclair/typebox";
import { json } from "../../../api/http/answer";
import { rulesOf } from "../../../api/methods";
import { Auth } from "../../../proto/gen/etcd/rpc_pb";
import { remainingAccessKinds } from "../../../service/auth/revocation";
import { jsonAnswer, operation } from "../../operation";
import * as field from "../../fields";
import { named, oneOf } from "../../schemas";
import { explained, nameParameter } from "./shared";

const Revocation = named("Revocation", {
  user: Type.String(),
  remainingAccess: Type.Array(
    named("RemainingAccess", {
      kind: oneOf(remainingAccessKinds),
      text: Type.String(),
    }),
    { description: "What can still authenticate as the user." },
  ),
  backedUp: field.boolean("True if every backup destination has the revocation."),
  backupText: field.text("A human-readable backup status, with the reason if `backedUp` is false."),
});

export const revokeCredentials = operation({
  id: "revokeCredentials",
  method: "POST",
  path: "/users/{user}/revoke-credentials",
  memory: "small",
  summary: "Revoke a user's credentials",
  description:
    "Ends the user's login tokens, console sessions and open streams, and revokes the certificates issued from the " +
    "cluster secret so far. The password and the roles are unchanged.",
  rules: rulesOf(Auth.method.userChangePassword),
  write: "local",
  pathParameters: { user: nameParameter("The user name.", "alice") },
  answers: { 200: jsonAnswer("The credentials were revoked.", Revocation) },
  problems: ["bad-parameter", "not-found", "conflict"],
  examples: [
    { summary: "Revoke alice's credentials", target: "/users/alice/revoke-credentials", after: ["addUser"] },
  ],
  async handle(request, { revocation }) {
    return json(200, await explained(request.path, revocation.revoke(request.path.user, request.call())));
  },
});
