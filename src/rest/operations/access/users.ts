/** Operations on users: their passwords, roles and effective permissions. */
import { create } from "@bufbuild/protobuf";
import { Type } from "@sinclair/typebox";
import type { Call } from "../../../api/call";
import { rulesOf } from "../../../api/methods";
import { basePath } from "../../../api/paths";
import { afterEffect, refuse } from "../../../base/errors";
import {
  Auth,
  AuthUserAddRequestSchema,
  AuthUserChangePasswordRequestSchema,
  AuthUserDeleteRequestSchema,
  AuthUserGetRequestSchema,
  AuthUserGrantRoleRequestSchema,
  AuthUserRevokeRoleRequestSchema,
} from "../../../proto/gen/etcd/rpc_pb";
import { faultOfNewName, faultOfNewPassword } from "../../../service/auth/credential-rules";
import { passwordBytesMax } from "../../../service/auth/passwords";
import { inheritedRulesWarning } from "../../../service/auth/reused-names";
import type { UserView } from "../../../service/auth/rights";
import type { ApiServices } from "../../../service/services";
import { json } from "../../../api/http/answer";
import { Problem } from "../../../api/http/problem";
import { jsonAnswer, noContent, operation } from "../../operation";
import { choice } from "../../parameters";
import { checkNotEmpty, keysOfQuery, keysParameters } from "../../ranges";
import * as field from "../../fields";
import { alternativeFields, named } from "../../schemas";
import { checkField, explain, explained, grantJson, GrantShape, nameParameter, NewName } from "./shared";

/** Each role of a new user is a separate write. */
const newRolesMax = 100;

const user = nameParameter("The user name.", "alice");
const role = nameParameter("The role name.", "readers");
const Password = Type.String({
  minLength: 1,
  description: `At most ${passwordBytesMax} bytes. Only a bcrypt hash is stored.`,
});
const userProperties = {
  name: Type.String(),
  roles: Type.Array(Type.String()),
  hasPassword: field.boolean("False if the user authenticates only with a client certificate."),
  passwordUnset: Type.Optional(
    Type.Literal(true, {
      description: "Present if the user can have a password, but none has been set yet.",
    }),
  ),
};
const User = named("User", {
  ...userProperties,
  warning: field.optionalText("On creation, if single sign-on rules name the user."),
});
const UserDetails = named("UserDetails", {
  ...userProperties,
  permissions: Type.Array(GrantShape),
  issuerRules: field.optionalTexts("The single sign-on rules for the user. Shown only to root."),
});
const UserList = named("UserList", {
  users: Type.Array(User),
  revocations: field.optionalList(
    "The generation that a new certificate must state, for each user who was revoked or removed. Absent if there are none.",
    named("CredentialGeneration", { user: Type.String(), generation: Type.Integer() }),
  ),
});

/** Reads a user linearizably. Users may read themselves. */
async function userOf({ auth, rights }: ApiServices, name: string, call: Call): Promise<UserView> {
  await explained({ user: name }, auth.userGet(create(AuthUserGetRequestSchema, { name }), call));
  const found = rights.user(name, call);
  if (found === undefined) throw explain(refuse("userNotFound"), { user: name });
  return found;
}

const addUser = operation({
  id: "addUser",
  method: "POST",
  path: "/users",
  memory: "small",
  summary: "Create a user",
  description:
    "Specify either `password` or `noPassword`. Roles are granted after the user is created. If " +
    "granting a role fails, the outcome is `unknown`, and the user may exist with only some of the " +
    "roles.",
  rules: rulesOf(Auth.method.userAdd),
  write: "local",
  auditedFields: ["name", "noPassword", "roles"],
  body: {
    kind: "json",
    schema: named(
      "NewUser",
      {
        name: NewName,
        password: Type.Optional(Password),
        noPassword: field.optionalBoolean("Create a user that authenticates only with a client certificate."),
        roles: Type.Optional(
          Type.Array(Type.String({ minLength: 1 }), {
            maxItems: newRolesMax,
            description: "Existing roles to grant.",
          }),
        ),
      },
      alternativeFields({ required: [["password", "noPassword"]] }),
    ),
  },
  answers: {
    201: jsonAnswer("The user was created.", User, { Location: { description: "The URL of the user." } }),
  },
  problems: ["not-found", "conflict"],
  examples: [
    {
      summary: "Create a user",
      target: "/users",
      body: { name: "alice", password: "change-me" },
      status: 201,
    },
    {
      summary: "Create the root user, which is required to enable authentication",
      target: "/users",
      body: { name: "root", password: "change-me", roles: ["root"] },
      status: 201,
    },
  ],
  async handle(request, { auth, revocation }) {
    const { name, password, noPassword = false } = request.body;
    if ((password === undefined) !== noPassword)
      throw new Problem("bad-body", 'Specify exactly one of "password" or "noPassword": true.');
    checkField("name", faultOfNewName(name, !noPassword));
    if (password !== undefined) checkField("password", faultOfNewPassword(password));
    const roles = [...new Set(request.body.roles)];
    const call = request.call();
    const existing = new Set(["root", ...(await auth.roleList(undefined, call)).roles]);
    const missing = roles.find((one) => !existing.has(one));
    if (missing !== undefined) throw explain(refuse("roleNotFound"), { role: missing });
    const added = create(AuthUserAddRequestSchema, {
      name,
      password: password ?? "",
      options: { noPassword },
    });
    await explained({ user: name }, auth.userAdd(added, call));
    for (const one of roles) {
      try {
        await auth.userGrantRole(create(AuthUserGrantRoleRequestSchema, { user: name, role: one }), call);
      } catch (error) {
        throw explain(afterEffect(error), { user: name, role: one });
      }
    }
    const location = `${basePath}/users/${encodeURIComponent(name)}`;
    const warning = inheritedRulesWarning(revocation.issuerRules(name));
    return json(201, { name, roles, hasPassword: !noPassword, warning }, { location });
  },
});

const testPermission = operation({
  id: "testPermission",
  method: "GET",
  path: "/users/{user}/access",
  memory: "medium",
  summary: "Test a permission",
  description:
    "Checks whether the user can read or write a key, a prefix or a range when authentication is " +
    "enabled. Users without the root role can test only their own permissions.",
  rules: rulesOf(Auth.method.userGet),
  pathParameters: { user },
  query: { access: choice(["read", "write"], "The type of access. Defaults to `read`."), ...keysParameters },
  answers: {
    200: jsonAnswer(
      "The result of the test.",
      named("PermissionTest", {
        allowed: field.boolean("True if the access is allowed for all of the keys."),
        roles: field.texts("The roles that grant the access. Empty if access is denied."),
        permissions: Type.Array(GrantShape, {
          description: "The user's permissions of this type that cover at least some of the keys.",
        }),
      }),
    ),
  },
  problems: ["bad-parameter", "empty-key", "not-found"],
  examples: [
    {
      summary: "Check whether alice can write a key",
      target: "/users/alice/access?access=write&key=config/flags",
      after: ["addUser"],
    },
  ],
  async handle(request, services) {
    const { user: name } = request.path;
    const keys = keysOfQuery(request.query);
    checkNotEmpty(keys);
    const call = request.call();
    await userOf(services, name, call);
    const { isPermitted, roles, grants } = services.rights.test(
      name,
      request.query.access ?? "read",
      keys,
      call,
    );
    return json(200, { allowed: isPermitted, roles, permissions: grants.map(grantJson) });
  },
});

const userRole = {
  path: "/users/{user}/roles/{role}",
  write: "local",
  pathParameters: { user, role },
  problems: ["bad-parameter", "not-found", "conflict"],
} as const;

export const userOperations = [
  operation({
    id: "listUsers",
    method: "GET",
    path: "/users",
    memory: "large",
    summary: "List users",
    rules: rulesOf(Auth.method.userList),
    answers: { 200: jsonAnswer("All users, sorted by name.", UserList) },
    examples: [{ summary: "List all users", target: "/users" }],
    async handle(request, { auth, rights, revocation }) {
      const call = request.call();
      await auth.userList(undefined, call);
      const revocations = revocation.generations(call);
      return json(200, { users: rights.users(call), ...(revocations.length > 0 && { revocations }) });
    },
  }),
  addUser,
  operation({
    id: "getUser",
    method: "GET",
    path: "/users/{user}",
    memory: "medium",
    summary: "Get a user",
    description: "Users without the root role can retrieve only their own account.",
    rules: rulesOf(Auth.method.userGet),
    pathParameters: { user },
    answers: {
      200: jsonAnswer(
        "The user and the permissions of their roles. The root role allows everything, so no permissions " +
          "are listed for it.",
        UserDetails,
      ),
    },
    problems: ["bad-parameter", "not-found"],
    examples: [{ summary: "Get a user", target: "/users/alice", after: ["addUser"] }],
    async handle(request, services) {
      const call = request.call();
      const found = await userOf(services, request.path.user, call);
      const permissions = services.rights.grants(found.name, call).map(grantJson);
      const issuerRules = services.rights.of(call).root ? services.revocation.issuerRules(found.name) : [];
      return json(200, { ...found, permissions, ...(issuerRules.length > 0 && { issuerRules }) });
    },
  }),
  operation({
    id: "deleteUser",
    method: "DELETE",
    path: "/users/{user}",
    memory: "small",
    summary: "Delete a user",
    description:
      "Immediately invalidates the user's sessions, tokens and certificates from the cluster secret, and cancels their watches.",
    rules: rulesOf(Auth.method.userDelete),
    write: "local",
    pathParameters: { user },
    answers: { 204: { description: "The user was deleted." } },
    problems: ["bad-parameter", "not-found", "conflict"],
    examples: [{ summary: "Delete a user", target: "/users/alice", status: 204, after: ["addUser"] }],
    async handle(request, { auth }) {
      const message = create(AuthUserDeleteRequestSchema, { name: request.path.user });
      await explained(request.path, auth.userDelete(message, request.call()));
      return noContent;
    },
  }),
  operation({
    id: "changePassword",
    method: "PUT",
    path: "/users/{user}/password",
    memory: "small",
    summary: "Change a user's password",
    description:
      "Invalidates the user's sessions and tokens on all members. As in etcd, this requires the root role, even for " +
      "your own password.",
    rules: rulesOf(Auth.method.userChangePassword),
    write: "local",
    auditedFields: [],
    pathParameters: { user },
    body: { kind: "json", schema: named("NewPassword", { password: Password }) },
    answers: { 204: { description: "The password was changed." } },
    problems: ["bad-parameter", "not-found", "conflict"],
    examples: [
      {
        summary: "Change a password",
        target: "/users/alice/password",
        body: { password: "change-me-again" },
        status: 204,
        after: ["addUser"],
      },
    ],
    async handle(request, services) {
      const { password } = request.body;
      checkField("password", faultOfNewPassword(password));
      const call = request.call();
      const { name, hasPassword } = await userOf(services, request.path.user, call);
      // etcd's RPC would report success and store nothing.
      if (!hasPassword) {
        throw new Problem(
          "conflict",
          `User ${JSON.stringify(name)} authenticates only with a client certificate.`,
          {
            fix: "To use a password, delete the user and create it again.",
          },
        );
      }
      const message = create(AuthUserChangePasswordRequestSchema, { name, password });
      await explained(request.path, services.auth.userChangePassword(message, call));
      return noContent;
    },
  }),
  operation({
    ...userRole,
    id: "grantRole",
    method: "PUT",
    memory: "small",
    summary: "Grant a role to a user",
    rules: rulesOf(Auth.method.userGrantRole),
    answers: { 204: { description: "The user has the role." } },
    examples: [
      {
        summary: "Grant a role",
        target: "/users/alice/roles/readers",
        status: 204,
        after: ["addUser", "addRole"],
      },
    ],
    async handle(request, { auth }) {
      const message = create(AuthUserGrantRoleRequestSchema, request.path);
      await explained(request.path, auth.userGrantRole(message, request.call()));
      return noContent;
    },
  }),
  operation({
    ...userRole,
    id: "revokeRole",
    method: "DELETE",
    memory: "small",
    summary: "Revoke a role from a user",
    rules: rulesOf(Auth.method.userRevokeRole),
    answers: { 204: { description: "The role was revoked." } },
    examples: [
      {
        summary: "Revoke a role",
        target: "/users/alice/roles/readers",
        status: 204,
        after: ["addUser", "addRole", "grantRole"],
      },
    ],
    async handle(request, { auth }) {
      const message = create(AuthUserRevokeRoleRequestSchema, {
        name: request.path.user,
        role: request.path.role,
      });
      await explained(request.path, auth.userRevokeRole(message, request.call()));
      return noContent;
    },
  }),
  testPermission,
];
