/** Permission queries for the console and REST. They use the same auth table that authorizes requests. */
import type { Call } from "../../api/call";
import { emptyBytes } from "../../base/bytes";
import type { RefusalName } from "../../base/errors";
import type { MemberWith } from "../../member/member";
import { type Permission, Permission_Type as Type } from "../../proto/gen/etcd/auth_pb";
import type { AuthTable } from "../../state/auth/auth-table";
import { type KeyRange, keyRange } from "../../state/mvcc/key-range";
import { type Changed, readOnlyRefusalOf } from "../read-only";
import { isPassword } from "./passwords";
import type { Keys } from "./permission-scope";
import { checkRoot } from "./permissions";

export type KeyAccess = "read" | "write";

/** What one caller may do. */
export interface Rights {
  /** True for holders of the role root, and for everybody while authentication is off. */
  readonly root: boolean;
  read(key: Uint8Array, rangeEnd?: Uint8Array): boolean;
  write(key: Uint8Array, rangeEnd?: Uint8Array): boolean;
  /** The key ranges on which the caller has this access. They may overlap. */
  ranges(access: KeyAccess): readonly Keys[];
}

export interface UserView {
  readonly name: string;
  readonly roles: readonly string[];
  readonly hasPassword: boolean;
  /** The user may have a password, but none is set. `--secure` creates root in this way. */
  readonly passwordUnset?: true;
}

export interface RoleView {
  readonly name: string;
  readonly permissions: readonly Permission[];
}

/** A permission, and the role by which a user has it. */
export interface Grant {
  readonly role: string;
  readonly permission: Permission;
}

const allKeys: Keys = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
const everything: Rights = { root: true, read: () => true, write: () => true, ranges: () => [allKeys] };

export class RightsService {
  constructor(private readonly member: MemberWith<"state">) {}

  of({ caller }: Call): Rights {
    const { auth } = this.member.state;
    if (caller.kind === "member" || auth.refusalOfRoot(caller) === undefined) return everything;
    const may =
      (access: KeyAccess) =>
      (key: Uint8Array, rangeEnd: Uint8Array = emptyBytes) =>
        auth.refusalOf(caller, keyRange(key, rangeEnd), access) === undefined;
    return {
      root: false,
      read: may("read"),
      write: may("write"),
      ranges: (access) => grantsOf(auth, caller.user, access).map(({ permission }) => permission),
    };
  }

  /** The refusal that even root would get for such a change, because the cluster copies another one. */
  readOnlyRefusalOf(changed: Changed): RefusalName | undefined {
    return readOnlyRefusalOf(this.member, changed);
  }

  users(call: Call): UserView[] {
    checkRoot(this.member, call);
    return this.member.state.auth.userNames().map((name) => this.user(name, call)!);
  }

  /** Lists all roles. "root" is always last, because it can be granted even if it was never created. */
  roles(call: Call): RoleView[] {
    checkRoot(this.member, call);
    const { auth } = this.member.state;
    const names = auth.roleNames().filter((name) => name !== "root");
    return [
      ...names.map((name) => ({ name, permissions: auth.permissionsOf(name)! })),
      { name: "root", permissions: [] },
    ];
  }

  /** Returns a user's roles and whether it has a password. Undefined if the user does not exist. */
  user(name: string, call: Call): UserView | undefined {
    const user = this.#tableFor(name, call).user(name);
    if (user === undefined) return undefined;
    const hasPassword = user.options?.noPassword !== true;
    return {
      name,
      roles: user.roles,
      hasPassword,
      ...(hasPassword && user.password.length === 0 && { passwordUnset: true }),
    };
  }

  /** Returns the permissions from all of a user's roles except "root". */
  grants(name: string, call: Call): Grant[] {
    return grantsOf(this.#tableFor(name, call), name);
  }

  /**
   * Returns whether the user may access the key range when authentication is on, and by which roles. Also returns the
   * user's permissions that overlap the range.
   */
  test(name: string, access: KeyAccess, { key, rangeEnd }: Keys, call: Call) {
    const auth = this.#tableFor(name, call);
    const asked = keyRange(key, rangeEnd);
    const grants = grantsOf(auth, name, access).filter(({ permission }) => overlaps(permission, asked));
    const isPermitted = auth.permits(name, asked, access);
    const roles = auth.user(name)?.roles.includes("root") ? ["root"] : grants.map(({ role }) => role);
    return { isPermitted, roles: isPermitted ? [...new Set(roles)] : [], grants };
  }

  /** Whether a user could log in with this password once authentication is on. */
  async hasPassword(name: string, password: string, call: Call): Promise<boolean> {
    checkRoot(this.member, call);
    const user = this.member.state.auth.user(name);
    return user !== undefined && (await isPassword(password, user.password));
  }

  /** Returns the auth table, after checking that the caller is root or the named user. */
  #tableFor(name: string, call: Call): AuthTable {
    if (call.caller.user !== name) checkRoot(this.member, call);
    return this.member.state.auth;
  }
}

/** Whether some key is in both ranges. */
export function overlaps({ key, rangeEnd }: Keys, other: Pick<KeyRange, "low" | "high">): boolean {
  const { low, high } = keyRange(key, rangeEnd);
  return (high === undefined || other.low < high) && (other.high === undefined || low < other.high);
}

function grantsOf(auth: AuthTable, user: string, access?: KeyAccess): Grant[] {
  const wanted = access === "read" ? Type.READ : Type.WRITE;
  return (auth.user(user)?.roles ?? [])
    .filter((role) => role !== "root")
    .flatMap((role) => (auth.permissionsOf(role) ?? []).map((permission) => ({ role, permission })))
    .filter(
      ({ permission: { permType } }) =>
        access === undefined || permType === wanted || permType === Type.READWRITE,
    );
}
