/** The users for a target that has authentication enabled, from a source that does not. */
import { type AuthContents, rootName } from "../../state/auth/auth-table";

const isRoot = ({ name }: { readonly name: Uint8Array }) => Buffer.from(name).toString() === rootName;

/** The target keeps its root, because the source may have none, or one whose password was never used. */
export function withAuthOf(target: AuthContents | undefined, source: AuthContents): AuthContents {
  if (target === undefined || source.enabled) return source;
  return {
    ...source,
    enabled: true,
    users: [...source.users.filter((user) => !isRoot(user)), ...target.users.filter(isRoot)],
    roles: source.roles.some(isRoot) ? source.roles : [...source.roles, ...target.roles.filter(isRoot)],
  };
}
