/** Users, roles and permissions, with etcd's semantics. */
import { create } from "@bufbuild/protobuf";
import { compareBytes } from "../../base/bytes";
import type { RefusalName } from "../../base/errors";
import {
  firstLevel,
  passwordRevisionsLevel,
  reservedGenerationsLevel,
  revocationLevel,
  singleSignOnLevel,
} from "../../base/feature-level";
import {
  type Permission,
  Permission_Type as Type,
  PermissionSchema,
  type Role,
  RoleSchema,
  type User,
  UserSchema,
} from "../../proto/gen/etcd/auth_pb";
import type { AuthRoleGrantPermissionRequest } from "../../proto/gen/etcd/rpc_pb";
import {
  type AuthChange,
  type Issuer,
  type Issuers,
  IssuersSchema,
  type SetupChange,
} from "../../proto/gen/keelson/command_pb";
import { type KeyRange, keyRange } from "../mvcc/key-range";
import { bigintCodec, fieldsOf, nameCodec, protobufCodec } from "../database/codecs";
import { declareMap, declareValue } from "../database/kinds";
import type { SettingsTable, StoredMap, StoredValue } from "../database/settings-table";
import { CredentialGenerations } from "./generations";
import { withRenewedRules } from "./issuer-rules";
import { PermittedRanges } from "./permitted-ranges";

export const rootName = "root";

type AuthState = Pick<AuthContents, "enabled" | "revision">;

/** The state of a store that has no row of `authStateKind`. */
export const initialAuthState: AuthState = { enabled: false, revision: 1n };

const fates = { scope: "replicated", restore: "with-users", rebase: "keep" } as const;

export const authStateKind = declareValue<AuthState>({
  name: "auth",
  codec: {
    encode: ({ enabled, revision }) => `${enabled ? "on" : "off"} ${revision}`,
    decode(text) {
      const [state, revision] = fieldsOf(text, /^(on|off) (\d+)$/);
      return { enabled: state === "on", revision: BigInt(revision!) };
    },
  },
  ...fates,
  export: "translate",
});

export const userKind = declareMap({
  prefix: "auth user ",
  key: nameCodec,
  codec: protobufCodec(UserSchema),
  ...fates,
  export: "translate",
});

export const roleKind = declareMap({
  prefix: "auth role ",
  key: nameCodec,
  codec: protobufCodec(RoleSchema),
  ...fates,
  export: "translate",
});

/** See {@link AuthTable.passwordRevisionOf}. */
export const passwordRevisionKind = declareMap({
  prefix: "auth password revision ",
  key: nameCodec,
  codec: bigintCodec,
  ...fates,
  export: "keep",
});

/** The identity providers. Their rules name users, so both are restored together. Written from feature level 6 on. */
export const issuersKind = declareValue({
  name: "auth issuers",
  codec: protobufCodec(IssuersSchema),
  ...fates,
  export: "keep",
});

/** The user who makes a request, as recorded in the request's log entry. */
export interface Identity {
  /** Empty for a client that has not logged in. */
  readonly user: string;
  /** The auth revision at which the user logged in. Absent or 0 without a login. */
  readonly authRevision?: bigint;
  /** Who acts as the user, if an identity provider has authenticated the client. */
  readonly subject?: string | undefined;
  /** True if the client's token is invalid. Only set before a request is proposed, never in a log entry. */
  readonly hasBadToken?: boolean;
}

/** All that a store knows about users and roles. */
export interface AuthContents {
  readonly enabled: boolean;
  readonly revision: bigint;
  readonly users: User[];
  readonly roles: Role[];
}

type KeyOrRange = Uint8Array | Pick<KeyRange, "low" | "high">;

interface Ranges {
  readonly read: PermittedRanges;
  readonly write: PermittedRanges;
}

/**
 * What a user may access: "all" if the user has the root role, otherwise the key ranges that the user's roles grant.
 */
type Rights = "all" | Ranges;

export class AuthTable {
  enabled = false;
  /** The auth revision, which rises with each change. Tokens issued at an earlier revision are refused. */
  revision = 1n;
  /** The identity providers whose tokens are accepted. A change replaces the array. */
  issuers: readonly Issuer[] = [];
  /** The auth revision at which `issuers` last changed; 0 if there never were any. */
  issuersRevision = 0n;
  readonly generations: CredentialGenerations;
  readonly #storedIssuers: StoredValue<Issuers>;
  readonly #storedState: StoredValue<AuthState>;
  readonly #storedUsers: StoredMap<string, User>;
  readonly #storedRoles: StoredMap<string, Role>;
  readonly #passwordRevisions: StoredMap<string, bigint>;
  readonly #users = new Map<string, User>();
  readonly #roles = new Map<string, Role>();
  /** Cache of each user's permissions, rebuilt on demand after a change. */
  readonly #rights = new Map<string, Rights>();

  constructor(settings: SettingsTable) {
    this.generations = new CredentialGenerations(settings);
    this.#storedState = settings.value(authStateKind);
    this.#storedIssuers = settings.value(issuersKind);
    this.#storedUsers = settings.map(userKind);
    this.#storedRoles = settings.map(roleKind);
    this.#passwordRevisions = settings.map(passwordRevisionKind);
  }

  /** Reads users and roles from the `SettingsTable`. Load that table first. */
  load(): void {
    const { enabled, revision } = this.#storedState.get() ?? initialAuthState;
    this.enabled = enabled;
    this.revision = revision;
    this.generations.load();
    const issuers = this.#storedIssuers.get();
    this.issuers = issuers?.list ?? [];
    this.issuersRevision = issuers?.revision ?? 0n;
    for (const user of this.#storedUsers.values()) this.#users.set(textOf(user.name), user);
    for (const role of this.#storedRoles.values()) this.#roles.set(textOf(role.name), role);
  }

  /** Replaces all users, roles and auth settings with those imported from another store. */
  replace({ enabled, revision, users, roles }: AuthContents, level = firstLevel): void {
    if (level >= passwordRevisionsLevel) this.#inheritPasswordRevisions(this, users, revision);
    for (const name of this.#users.keys()) this.#storedUsers.remove(name);
    for (const name of this.#roles.keys()) this.#storedRoles.remove(name);
    for (const known of [this.#users, this.#roles, this.#rights]) known.clear();
    for (const user of users) this.#storeUser(user);
    for (const role of roles) this.#saveRole(role);
    this.enabled = enabled;
    this.revision = revision;
    this.#saveState();
  }

  /**
   * Called when a restore has replaced the users of `previous` with these. Raises the auth revision above both, which
   * invalidates all earlier tokens. From feature level 5 on, also ends the logins of users whose password differs.
   */
  succeed(previous: AuthTable, level: number): void {
    if (previous.revision > this.revision) this.revision = previous.revision;
    this.#changed();
    if (level >= passwordRevisionsLevel)
      this.#inheritPasswordRevisions(previous, [...this.#users.values()], this.revision);
    if (this.issuersRevision + previous.issuersRevision === 0n) return;
    if (level >= revocationLevel)
      this.issuers = this.issuers.map((one) => withRenewedRules(one, previous.issuers, this.revision - 1n));
    if (level >= singleSignOnLevel) return this.#saveIssuers(this.issuers);
    // Members of an older release do not take this row from the snapshot.
    this.#storedIssuers.remove();
    this.issuers = [];
    this.issuersRevision = 0n;
  }

  /** Call this after {@link replace} or {@link succeed}. A revocation that is new here also ends the user's logins. */
  addRevocations(generations: readonly (readonly [name: string, generation: number])[]): void {
    for (const [name, generation] of generations)
      if (generation > this.generationOf(name) && this.#users.has(name))
        this.#passwordRevisions.set(name, this.revision);
    this.generations.merge(generations);
  }

  /** Call this after {@link replace}. Ends the password logins of these users, as if their passwords had changed. */
  endLogins(names: readonly string[]): void {
    for (const name of names) this.#passwordRevisions.set(name, this.revision);
  }

  #saveIssuers(issuers: readonly Issuer[]): void {
    this.issuers = issuers;
    this.issuersRevision = this.revision;
    this.#storedIssuers.set(create(IssuersSchema, { list: [...issuers], revision: this.revision }));
  }

  /** Enables authentication in a restored table. If it has no root, it gets `root`, with only the role root. */
  enableWith(root: User | undefined): void {
    this.#storeUser(asRoot(this.#users.get(rootName) ?? (root && { ...root, roles: [] })));
    if (!this.#roles.has(rootName)) this.#storeRole(create(RoleSchema, { name: Buffer.from(rootName) }));
    this.#enable();
  }

  #inheritPasswordRevisions(previous: AuthTable, users: readonly User[], revision: bigint): void {
    const inherited = users.map((user) => {
      const name = textOf(user.name);
      const before = previous.user(name)?.password;
      const isSame = before !== undefined && compareBytes(before, user.password) === 0;
      return [name, isSame ? previous.passwordRevisionOf(name) : revision] as const;
    });
    for (const name of this.#users.keys()) this.#passwordRevisions.remove(name);
    for (const [name, setAt] of inherited) this.#passwordRevisions.set(name, setAt);
  }

  /**
   * The auth revision at which the user was added, got a new password or had their credentials revoked. Logins from
   * before it are invalid. It is 0 if that happened below feature level 5.
   */
  passwordRevisionOf(name: string): bigint {
    return this.#passwordRevisions.get(name) ?? 0n;
  }

  /** Returns the user's credential generation, which increases on revocation and on deletion. */
  generationOf(name: string): number {
    return this.generations.all.get(name) ?? 0;
  }

  /** Whether a certificate is revoked. Applies only to certificates issued from the cluster secret. */
  isRevoked({
    commonName,
    generation,
  }: {
    readonly commonName: string;
    readonly generation: number | undefined;
  }): boolean {
    return generation !== undefined && generation < this.generationOf(commonName);
  }

  contents(): AuthContents {
    const { enabled, revision } = this;
    return { enabled, revision, users: [...this.#users.values()], roles: [...this.#roles.values()] };
  }

  /** True while there are neither users nor roles. */
  get isEmpty(): boolean {
    return this.#users.size === 0 && this.#roles.size === 0;
  }

  user(name: string): User | undefined {
    return this.#users.get(name);
  }

  /** All user names, in the order of their bytes. */
  userNames(): string[] {
    return inByteOrder(this.#users.keys());
  }

  /** All role names, in the order of their bytes. */
  roleNames(): string[] {
    return inByteOrder(this.#roles.keys());
  }

  /** The permissions of a role. Undefined if there is no such role. */
  permissionsOf(name: string): readonly Permission[] | undefined {
    const role = this.#roles.get(name);
    if (role === undefined || name !== rootName) return role?.keyPermission;
    return [create(PermissionSchema, { permType: Type.READWRITE, rangeEnd: Uint8Array.of(0) })];
  }

  /** The refusal for an operation that needs the root role; undefined if the caller is permitted. */
  refusalOfRoot({ user, hasBadToken }: Identity): RefusalName | undefined {
    if (!this.enabled) return undefined;
    if (hasBadToken === true) return "invalidAuthToken";
    if (user === "") return "userEmpty";
    if (!this.#users.has(user)) return "userNotFound";
    return this.#rightsOf(user) === "all" ? undefined : "permissionDenied";
  }

  /** The reason why the caller may not read or write these keys; undefined if access is permitted. */
  refusalOf(
    { user, authRevision = 0n, hasBadToken }: Identity,
    range: KeyOrRange,
    access: "read" | "write",
  ): RefusalName | undefined {
    if (!this.enabled) return undefined;
    if (hasBadToken === true) return "invalidAuthToken";
    if (authRevision === 0n) return "userEmpty";
    if (authRevision < this.revision) return "authOldRevision";
    return this.permits(user, range, access) ? undefined : "permissionDenied";
  }

  /** Whether the user's roles grant `access` to the range. Ignores whether authentication is enabled. */
  permits(user: string, range: KeyOrRange, access: "read" | "write"): boolean {
    const rights = this.#rightsOf(user);
    if (typeof rights !== "object") return rights === "all";
    return range instanceof Uint8Array ? rights[access].has(range) : rights[access].covers(range);
  }

  #rightsOf(name: string): Rights | undefined {
    const known = this.#rights.get(name);
    if (known !== undefined) return known;
    const user = this.#users.get(name);
    if (user === undefined) return undefined;
    const rights = user.roles.includes(rootName) ? "all" : this.#rangesOf(user);
    this.#rights.set(name, rights);
    return rights;
  }

  #rangesOf({ roles }: User): Ranges {
    const permissions = roles.flatMap((role) => this.#roles.get(role)?.keyPermission ?? []);
    const permitted = (type: Type) => new PermittedRanges(rangesFor(type, permissions));
    return { read: permitted(Type.READ), write: permitted(Type.WRITE) };
  }

  /** Carries out a change by the rules of feature level `level`, or returns the reason for refusing it. */
  change({ change }: AuthChange, level: number, atMs = 0): RefusalName | undefined {
    if (change.case === "userRevoke" && level < revocationLevel) return "olderMembers";
    const refusal = this.#change(change);
    if (refusal !== undefined || level < passwordRevisionsLevel) return refusal;
    if (change.case === "userAdd" || change.case === "userChangePassword" || change.case === "userRevoke")
      this.#passwordRevisions.set(change.value.name, this.revision);
    if (change.case === "userDelete") this.#passwordRevisions.remove(change.value.name);
    if (level >= revocationLevel && (change.case === "userDelete" || change.case === "userRevoke"))
      this.generations.advance(change.value.name, atMs);
    if (level >= reservedGenerationsLevel && change.case === "userAdd")
      this.generations.startReserved(change.value.name);
    return undefined;
  }

  /** The reason why {@link applySetup} must not be called with these changes, if any. */
  refusalOfSetup({
    ifAuthRevision,
    users,
    deletedUsers,
    deletedRoles,
    authEnabled,
  }: SetupChange): RefusalName | undefined {
    if (ifAuthRevision !== this.revision) return "recordChanged";
    if (deletedUsers.includes(rootName) || deletedRoles.includes(rootName)) return "invalidAuthMgmt";
    if (!(authEnabled ?? this.enabled)) return undefined;
    const root = users.findLast(({ name }) => textOf(name) === rootName) ?? this.#users.get(rootName);
    if (root === undefined) return "rootUserNotExist";
    return root.roles.includes(rootName) ? undefined : "rootRoleNotExist";
  }

  /** Replaces and deletes users, roles and issuers in one auth revision. If there are none, the revision stays. */
  applySetup({
    users,
    roles,
    deletedUsers,
    deletedRoles,
    issuers,
    authEnabled = this.enabled,
  }: SetupChange): void {
    for (const role of roles) this.#storeRole(role);
    for (const user of users) {
      const name = textOf(user.name);
      const before = this.#users.get(name)?.password;
      if (before === undefined || compareBytes(before, user.password) !== 0)
        this.#passwordRevisions.set(name, this.revision + 1n);
      this.#storeUser(user);
    }
    for (const name of deletedUsers) {
      this.#users.delete(name);
      this.#storedUsers.remove(name);
      this.#passwordRevisions.remove(name);
    }
    for (const name of deletedRoles) this.#deleteRole(name);
    if (authEnabled && !this.enabled) this.#enable();
    const isDisabling = this.enabled && !authEnabled;
    this.enabled = authEnabled;
    const changes = users.length + roles.length + deletedUsers.length + deletedRoles.length;
    if (isDisabling || changes > 0 || issuers !== undefined) this.#changed();
    if (issuers !== undefined) this.#saveIssuers(issuers.list);
  }

  // oxlint-disable-next-line complexity -- This is a flat switch with one case for each change.
  #change(change: AuthChange["change"]): RefusalName | undefined {
    switch (change.case) {
      case "enable":
        return this.#enable();
      case "disable":
        if (!this.enabled) return undefined;
        this.enabled = false;
        return this.#changed();
      case "userAdd": {
        const { name, options, hashedPassword } = change.value;
        if (name === "") return "userEmpty";
        if (this.#users.has(name)) return "userAlreadyExist";
        const noPassword = options?.noPassword === true;
        const password = noPassword ? new Uint8Array(0) : hashOf(hashedPassword);
        if (password === undefined) return "noPasswordUser";
        return this.#saveUser(
          create(UserSchema, { name: Buffer.from(name), password, options: { noPassword } }),
        );
      }
      case "userDelete": {
        const { name } = change.value;
        if (this.enabled && name === rootName) return "invalidAuthMgmt";
        if (!this.#users.delete(name)) return "userNotFound";
        this.#storedUsers.remove(name);
        return this.#changed();
      }
      case "userChangePassword": {
        const user = this.#users.get(change.value.name);
        if (user === undefined) return "userNotFound";
        const noPassword = user.options?.noPassword === true;
        const password = noPassword ? new Uint8Array(0) : hashOf(change.value.hashedPassword);
        return password === undefined ? "noPasswordUser" : this.#saveUser({ ...user, password });
      }
      case "userRevoke":
        return this.#users.has(change.value.name) ? this.#changed() : "userNotFound";
      case "userGrantRole": {
        const { user: name, role } = change.value;
        const user = this.#users.get(name);
        if (user === undefined) return "userNotFound";
        if (role !== rootName && !this.#roles.has(role)) return "roleNotFound";
        if (user.roles.includes(role)) return undefined;
        return this.#saveUser({ ...user, roles: inByteOrder([...user.roles, role]) });
      }
      case "userRevokeRole": {
        const { name, role } = change.value;
        if (this.enabled && name === rootName && role === rootName) return "invalidAuthMgmt";
        const user = this.#users.get(name);
        if (user === undefined) return "userNotFound";
        if (!user.roles.includes(role)) return "roleNotGranted";
        return this.#saveUser(without(user, role));
      }
      case "roleAdd": {
        const { name } = change.value;
        if (name === "") return "roleEmpty";
        if (this.#roles.has(name)) return "roleAlreadyExist";
        return this.#saveRole(create(RoleSchema, { name: Buffer.from(name) }));
      }
      case "roleDelete": {
        const { role } = change.value;
        if (this.enabled && role === rootName) return "invalidAuthMgmt";
        if (!this.#roles.has(role)) return "roleNotFound";
        this.#deleteRole(role);
        return this.#changed();
      }
      case "roleGrantPermission":
        return this.#grant(change.value);
      case "roleRevokePermission": {
        const { role: name, key, rangeEnd } = change.value;
        const role = this.#roles.get(name);
        if (role === undefined) return "roleNotFound";
        const keyPermission = role.keyPermission.filter((permission) => !isOf(permission, key, rangeEnd));
        if (keyPermission.length === role.keyPermission.length) return "permissionNotGranted";
        return this.#saveRole({ ...role, keyPermission });
      }
      case "login":
        if (!this.enabled) return "authNotEnabled";
        return this.#users.has(change.value.name) ? undefined : "authFailed";
      case undefined:
        return undefined;
    }
  }

  #enable(): RefusalName | undefined {
    if (this.enabled) return undefined;
    const root = this.#users.get(rootName);
    if (root === undefined) return "rootUserNotExist";
    if (!root.roles.includes(rootName)) return "rootRoleNotExist";
    this.enabled = true;
    // As in etcd, enabling authentication does not raise the auth revision.
    this.#saveState();
    return undefined;
  }

  #grant({ name, perm }: AuthRoleGrantPermissionRequest): RefusalName | undefined {
    if (perm === undefined) return "permissionNotGiven";
    const { key, rangeEnd, permType } = perm;
    if (!isPermissionRange(key, rangeEnd)) return "invalidAuthMgmt";
    const role = this.#roles.get(name);
    if (role === undefined) return "roleNotFound";
    const others = role.keyPermission.filter((permission) => !isOf(permission, key, rangeEnd));
    const added = create(PermissionSchema, { key, rangeEnd, permType });
    return this.#saveRole({ ...role, keyPermission: inRangeOrder([...others, added]) });
  }

  #saveUser(user: User): undefined {
    this.#storeUser(user);
    return this.#changed();
  }

  #storeUser(user: User): void {
    const name = textOf(user.name);
    this.#users.set(name, user);
    this.#storedUsers.set(name, user);
  }

  #saveRole(role: Role): undefined {
    this.#storeRole(role);
    return this.#changed();
  }

  #storeRole(role: Role): void {
    const name = textOf(role.name);
    this.#roles.set(name, role);
    this.#storedRoles.set(name, role);
  }

  #deleteRole(name: string): void {
    this.#roles.delete(name);
    this.#storedRoles.remove(name);
    for (const user of this.#users.values()) {
      if (user.roles.includes(name)) this.#storeUser(without(user, name));
    }
  }

  #changed(): undefined {
    this.revision++;
    this.#saveState();
    this.#rights.clear();
  }

  #saveState(): void {
    this.#storedState.set({ enabled: this.enabled, revision: this.revision });
  }
}

/**
 * Whether a permission's range is valid. `key` must not be empty. `rangeEnd` must be empty (one key), "\0" (no upper
 * bound), or greater than `key`.
 */
export function isPermissionRange(key: Uint8Array, rangeEnd: Uint8Array): boolean {
  if (key.length === 0) return false;
  const { low, high } = keyRange(key, rangeEnd);
  return high === undefined || low < high;
}

/** The ranges in which the permissions allow reading, or writing. */
export function rangesFor(type: Type, permissions: readonly Permission[]): KeyRange[] {
  return permissions
    .filter(({ permType }) => permType === type || permType === Type.READWRITE)
    .map(({ key, rangeEnd }) => keyRange(key, rangeEnd));
}

/** The user root with the role root. A new one has an empty hash, which matches no password until one is set. */
export function asRoot(user: User = create(UserSchema, { name: Buffer.from(rootName), options: {} })): User {
  return { ...user, roles: inByteOrder(new Set([...user.roles, rootName])) };
}

function isOf(permission: Permission, key: Uint8Array, rangeEnd: Uint8Array): boolean {
  return compareBytes(permission.key, key) === 0 && compareBytes(permission.rangeEnd, rangeEnd) === 0;
}

function without(user: User, role: string): User {
  return { ...user, roles: user.roles.filter((other) => other !== role) };
}

/** The bytes of a password's hash, which requests carry as base64. Undefined if the text is not valid. */
function hashOf(text: string): Uint8Array | undefined {
  const valid = /^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/.test(text);
  return valid ? Buffer.from(text, "base64") : undefined;
}

function textOf(name: Uint8Array): string {
  return Buffer.from(name).toString();
}

/** The order in which a role stores its permissions. */
export function inRangeOrder(permissions: readonly Permission[]): Permission[] {
  return permissions.toSorted((a, b) => compareBytes(a.key, b.key) || compareBytes(a.rangeEnd, b.rangeEnd));
}

export function inByteOrder(names: Iterable<string>): string[] {
  return [...names].sort((a, b) => compareBytes(Buffer.from(a), Buffer.from(b)));
}
