/** Defines how `grants.ts` compares each kind of grant: a role's permissions, a user's roles and an issuer's rules. */
import { type Permission, Permission_Type } from "../../../proto/gen/etcd/auth_pb";
import type { Issuer_Rule } from "../../../proto/gen/keelson/command_pb";
import { inByteOrder, rootName } from "../../../state/auth/auth-table";
import { ruleText } from "../../auth/oidc/identity";
import { objectText } from "../diff";
import { permissionText, rangeText } from "../sections/roles";
import type { Access } from "./access";
import type { GrantKind } from "./grants";

/** All permissions of a role apply to the same clients, and so do all roles of a user. */
const sameClients = (): string => "";

export const permissionGrants: GrantKind<Permission> = {
  textOf: (permission) => `permission ${permissionText(permission)}`,
  scopeOf: rangeText,
  granteeOf: sameClients,
  accessOf: (permission) => [permission],
  canBeWidened: () => true,
  narrowerFormsOf: (permission) =>
    permission.permType === Permission_Type.READWRITE
      ? [Permission_Type.READ, Permission_Type.WRITE].map((permType) => ({ ...permission, permType }))
      : [],
};

/** The role root works without being stored, so it never counts as deleted. It has no permissions to merge. */
export function permissionsToMerge(
  role: string,
  inCluster: readonly Permission[] | undefined,
): readonly Permission[] | undefined {
  return role === rootName ? [] : inCluster;
}

export function roleGrants(accessOfRole: (name: string) => Access): GrantKind<string> {
  return {
    textOf: (name) => objectText({ kind: "role", name }),
    scopeOf: (name) => name,
    granteeOf: sameClients,
    accessOf: accessOfRole,
    // Any role includes the access of an empty role, so a removed empty role is never treated as widened.
    canBeWidened: (name) => accessOfRole(name).length > 0,
  };
}

/** Authentication cannot be enabled without the user root and its role root, so neither ever counts as removed. */
export function rolesToMerge(
  user: string,
  inCluster: readonly string[] | undefined,
): readonly string[] | undefined {
  return user === rootName ? [rootName, ...(inCluster ?? [])] : inCluster;
}

/** Filters out deleted roles, so that they are not granted even to a new user. */
export function withoutDeletedRoles(
  granted: readonly string[],
  existingRoles: ReadonlySet<string>,
): string[] {
  return inByteOrder(new Set(granted).intersection(existingRoles));
}

/** A rule of an issuer: a token whose `claim` has this `value` is logged in as `user`. */
export type Rule = Pick<Issuer_Rule, "claim" | "value" | "user">;

/** Identifies the tokens that a rule matches. */
export const matchOf = ({ claim, value }: Rule): string => `${claim} ${value}`;

export function ruleGrants(accessOfUser: (name: string) => Access): GrantKind<Rule> {
  return {
    textOf: (rule) => `rule ${ruleText(rule)}`,
    scopeOf: matchOf,
    // A rule can only replace one that matches the same tokens.
    granteeOf: matchOf,
    accessOf: ({ user }) => accessOfUser(user),
    canBeWidened: () => true,
  };
}
