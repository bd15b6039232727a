/**
 * Removes entries that the new file omits from a role or an issuer that is otherwise left unchanged (rule 2 in
 * `service/setup/README.md`). A removal never grants access.
 */
import { create } from "@bufbuild/protobuf";
import { type Permission, Permission_Type, RoleSchema } from "../../../proto/gen/etcd/auth_pb";
import type { Issuer, Issuer_Rule as Rule } from "../../../proto/gen/keelson/command_pb";
import { ruleText } from "../../auth/oidc/identity";
import { type Plan, setDetails } from "../section";
import { issuerOf, type Wanted as ListedIssuer } from "../sections/issuers";
import { permissionOf, permissionText, rangeText } from "../sections/roles";
import type { SetupFile } from "./sources";

type ListedRole = NonNullable<SetupFile["roles"]>[number];

const { READ, WRITE, READWRITE } = Permission_Type;
const grantsOf = (type: Permission_Type): Set<Permission_Type> =>
  new Set(type === READWRITE ? [READ, WRITE] : [type]);

export function planRoleRemovals(before: ListedRole, after: ListedRole, plan: Plan): void {
  const { name } = after;
  const current = plan.member.state.auth.permissionsOf(name) ?? [];
  const [had, has] = [grantsByRange(before), grantsByRange(after)];
  const keyPermission = current.flatMap((permission): Permission[] => {
    const range = rangeText(permission);
    if (!had.has(range)) return [permission];
    if (!has.has(range)) return [];
    const left = [...grantsOf(permission.permType).difference(had.get(range)!.difference(has.get(range)!))];
    return left.length === 2 ? [permission] : left.map((permType) => ({ ...permission, permType }));
  });
  const details = setDetails("permission", current.map(permissionText), keyPermission.map(permissionText));
  if (plan.put({ kind: "role", name }, true, details))
    plan.command.roles.push(create(RoleSchema, { name: Buffer.from(name), keyPermission }));
}

function grantsByRange({ permissions = [] }: ListedRole): Map<string, Set<Permission_Type>> {
  return new Map(permissions.map(permissionOf).map((one) => [rangeText(one), grantsOf(one.permType)]));
}

const matchOf = (rule: Rule): string => ruleText({ ...rule, user: "" });

/** The rules of `current`, after applying the removals that an edit of the file makes. */
export function rulesAfterRemovals(
  current: Issuer,
  before: ListedIssuer | undefined,
  after: ListedIssuer,
): ListedIssuer["rules"] {
  const listed = new Set(issuerOf(after).rules.map(ruleText));
  const isUnlisted = (rule: Rule): boolean => !listed.has(ruleText(rule));
  const dropped = new Set(before && issuerOf(before).rules.filter(isUnlisted).map(matchOf));
  return current.rules.map((rule) => {
    const isRemoved = isUnlisted(rule) && dropped.has(matchOf(rule));
    // Deleting the rule would let its clients match a later one. An empty user denies them instead.
    return { [rule.claim]: rule.value, user: isRemoved ? "" : rule.user };
  });
}
