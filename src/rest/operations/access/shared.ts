/** The parameters, schemas and errors that the operations on users and roles share. */
import { Type } from "@sinclair/typebox";
import { utf8Text } from "../../../base/bytes";
import { StoreError } from "../../../base/errors";
import type { Permission } from "../../../proto/gen/etcd/auth_pb";
import { nameCharactersMax } from "../../../service/auth/credential-rules";
import { accessNames, scopeOf } from "../../../service/auth/permission-scope";
import type { Grant } from "../../../service/auth/rights";
import { byteField } from "../../../api/http/byte-fields";
import { Problem, type ProblemKind } from "../../../api/http/problem";
import { bad, type Parameter } from "../../parameters";
import { keysProperties } from "../../ranges";
import { named, oneOf } from "../../schemas";

export function nameParameter(description: string, example: string): Parameter<string> {
  return {
    schema: Type.String({ minLength: 1 }),
    description,
    example,
    read: (bytes, name) => utf8Text(bytes) || bad(name, "a non-empty UTF-8 string"),
  };
}

export const NewName = Type.String({ minLength: 1, maxLength: nameCharactersMax });

/** Throws if `fault` describes what is wrong with a field of the body. */
export function checkField(field: string, fault: string | undefined): void {
  if (fault !== undefined) throw new Problem("bad-body", `Invalid request body at /${field}: ${fault}`);
}

const permissionProperties = {
  access: {
    ...oneOf([...accessNames, "none"]),
    description: "`none` is a permission of an unknown type, which can only be granted through gRPC.",
  },
  ...keysProperties,
};
const description = "Applies to one key, a prefix or a range. The empty prefix matches all keys.";
export const PermissionShape = named("Permission", permissionProperties, { description });
export const GrantShape = named(
  "RolePermission",
  { role: Type.String(), ...permissionProperties },
  { description },
);

export function permissionJson({
  permType,
  key,
  rangeEnd,
}: Pick<Permission, "permType" | "key" | "rangeEnd">) {
  const fields = {
    key: () => byteField("key", key),
    all: () => ({ prefix: "" }),
    prefix: () => byteField("prefix", key),
    from: () => byteField("from", key),
    range: () => ({ ...byteField("from", key), ...byteField("to", rangeEnd) }),
  }[scopeOf({ key, rangeEnd })]();
  return { access: accessNames[permType] ?? "none", ...fields };
}

export const grantJson = ({ role, permission }: Grant) => ({ role, ...permissionJson(permission) });

interface Names {
  readonly user?: string;
  readonly role?: string;
}

function explanationOf({ refusal }: StoreError, names: Names): [ProblemKind, string, string] | undefined {
  const [user, role] = [JSON.stringify(names.user), JSON.stringify(names.role)];
  switch (refusal) {
    case "userNotFound":
      return user === undefined
        ? undefined
        : ["not-found", `User ${user} not found.`, "List users with GET /users."];
    case "roleNotFound":
      return names.role === "root"
        ? ["conflict", "The root role is built in and cannot be changed.", "Use a different role."]
        : ["not-found", `Role ${role} not found.`, "List roles with GET /roles."];
    case "userAlreadyExist":
      return ["conflict", `User ${user} already exists.`, "Choose a different name."];
    case "roleAlreadyExist":
      return ["conflict", `Role ${role} already exists.`, "Choose a different name."];
    case "roleNotGranted":
      return [
        "not-found",
        `User ${user} does not have the role ${role}.`,
        "List the user's roles with GET /users/{user}.",
      ];
    case "permissionNotGranted":
      return [
        "not-found",
        `Role ${role} has no permission for exactly these keys.`,
        "List the role's permissions with GET /roles/{role}.",
      ];
    case "invalidAuthMgmt":
      return [
        "conflict",
        "The root user and its root role are required while authentication is enabled.",
        "Disable authentication first.",
      ];
    case "rootUserNotExist":
    case "rootRoleNotExist":
      return [
        "conflict",
        "Authentication requires a user named root that has the root role.",
        "Create the user with POST /users, or grant the role with PUT /users/{user}/roles/root.",
      ];
    default:
      return undefined;
  }
}

/** Replaces etcd's error with one that includes the user or role. Any other error is returned unchanged. */
export function explain(error: unknown, names: Names): unknown {
  if (!(error instanceof StoreError)) return error;
  const [kind, detail = "", fix = ""] = explanationOf(error, names) ?? [];
  return kind === undefined ? error : new Problem(kind, detail, { fix, cause: error });
}

export function explained<Result>(names: Names, result: Promise<Result>): Promise<Result> {
  return result.catch((error: unknown) => Promise.reject(explain(error, names)));
}
