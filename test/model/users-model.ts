/**
 * A simple model of users and permissions: root, who may do everything, and guest, who may use all keys with its
 * role and none without.
 */
import type { RefusalName } from "../../src/base/errors";
import { passwordRevisionsLevel, singleSignOnLevel, strictAuthLevel } from "../../src/base/feature-level";
import type { AuthChange, Command, SetupChange } from "../../src/proto/gen/keelson/command_pb";
import type { AuthContents } from "../../src/state/auth/auth-table";

export class UsersModel {
  enabled = false;
  revision = 1n;
  /** The names of the issuers, and the revision at which they last changed. */
  issuers: readonly string[] = [];
  issuersRevision = 0n;
  /** The users, each with its roles. */
  readonly #users = new Map<string, Set<string>>();
  /** The roles, and whether each permits to read and write. */
  readonly #roles = new Map<string, boolean>();
  /** The revisions at which guest's role gave it the keys. Members that are behind are judged by these. */
  readonly #permittedAt = new Set<bigint>();

  /** The revision at which each user was added or got a new password, from feature level 5 on. */
  readonly #passwordSetAt = new Map<string, bigint>();

  guestMayRead({ enabled, revision }: { readonly enabled: boolean; readonly revision: bigint }): boolean {
    return !enabled || this.#permittedAt.has(revision);
  }

  #changed(): void {
    this.revision++;
    if (this.#users.get("guest")?.has("guest") === true && this.#roles.get("guest") === true)
      this.#permittedAt.add(this.revision);
  }

  /** The users and roles for a snapshot. */
  copy(): UsersModel {
    const copy = new UsersModel();
    copy.#takeFrom(this);
    copy.issuers = this.issuers;
    copy.issuersRevision = this.issuersRevision;
    return copy;
  }

  /** Takes the users and roles of a snapshot. Nobody has a password, so only the logins of returning users end. */
  restore(snapshot: UsersModel, level: number): void {
    this.#replaceUsers(snapshot, level);
    if (level < singleSignOnLevel || this.issuersRevision + snapshot.issuersRevision === 0n) return;
    this.issuers = snapshot.issuers;
    this.issuersRevision = this.revision;
  }

  #replaceUsers(snapshot: UsersModel, level: number): void {
    const revision = snapshot.revision > this.revision ? snapshot.revision : this.revision;
    for (const name of this.#users.keys()) if (!snapshot.#users.has(name)) this.#passwordSetAt.delete(name);
    for (const name of snapshot.#users.keys())
      if (level >= passwordRevisionsLevel && !this.#users.has(name))
        this.#passwordSetAt.set(name, revision + 1n);
    this.#takeFrom(snapshot);
    this.revision = revision;
    this.#changed();
  }

  /** Takes the users and roles of a migration's source. */
  replace({ enabled, revision, users, roles }: AuthContents, level: number): void {
    const source = new UsersModel();
    source.enabled = enabled;
    // Unlike a restore, a migration keeps the revision of the source if that is higher.
    source.revision = revision - 1n;
    for (const user of users) source.#users.set(Buffer.from(user.name).toString(), new Set(user.roles));
    for (const role of roles)
      source.#roles.set(Buffer.from(role.name).toString(), role.keyPermission.length > 0);
    this.#replaceUsers(source, level);
  }

  /** A standby ends the logins of the users whose passwords may have changed on its source. */
  endLoginsExcept(verified: readonly string[]): void {
    for (const name of this.#users.keys())
      if (!verified.includes(name)) this.#passwordSetAt.set(name, this.revision);
  }

  #takeFrom(other: UsersModel): void {
    this.enabled = other.enabled;
    this.revision = other.revision;
    this.#users.clear();
    this.#roles.clear();
    for (const [name, roles] of other.#users) this.#users.set(name, new Set(roles));
    for (const [name, permits] of other.#roles) this.#roles.set(name, permits);
  }

  /** Whether guest may write now, with a login of now. */
  get guestMayWrite(): boolean {
    return this.guestMayRead(this);
  }

  /** Why a command must be refused, whatever it does to the keys. */
  refusalOf({ user, subject, authRevision, operation, version, byMember }: Command): RefusalName | undefined {
    if (!this.enabled) return undefined;
    if (version >= strictAuthLevel && !byMember) {
      if (authRevision === 0n) return "userEmpty";
      if (authRevision < (this.#passwordSetAt.get(user) ?? 0n)) return "authOldRevision";
      if (subject !== undefined && authRevision < this.issuersRevision) return "authOldRevision";
      const needsRoot = operation.case === "compaction" || operation.case === "alarm";
      if (needsRoot && user !== "root") return "permissionDenied";
    }
    const isWrite = operation.case === "put" || operation.case === "deleteRange" || operation.case === "txn";
    if (!isWrite) return undefined;
    if (authRevision === 0n) return "userEmpty";
    if (authRevision < this.revision) return "authOldRevision";
    return user === "root" || this.guestMayWrite ? undefined : "permissionDenied";
  }

  /** Carries out a setup that contains root and deletes no role, or returns the reason for refusing it. */
  setUp({
    ifAuthRevision,
    users,
    roles,
    deletedUsers,
    issuers,
    authEnabled,
  }: SetupChange): RefusalName | undefined {
    if (ifAuthRevision !== this.revision) return "recordChanged";
    for (const role of roles)
      this.#roles.set(Buffer.from(role.name).toString(), role.keyPermission.length > 0);
    for (const user of users) {
      const name = Buffer.from(user.name).toString();
      if (!this.#users.has(name)) this.#passwordSetAt.set(name, this.revision + 1n);
      this.#users.set(name, new Set(user.roles));
    }
    for (const name of deletedUsers) {
      this.#users.delete(name);
      this.#passwordSetAt.delete(name);
    }
    this.enabled = authEnabled ?? this.enabled;
    this.#changed();
    if (issuers === undefined) return undefined;
    this.issuers = issuers.list.map(({ name }) => name);
    this.issuersRevision = this.revision;
    return undefined;
  }

  /** Carries out a change, or returns the reason for refusing it. */
  change({ change }: AuthChange, level: number): RefusalName | undefined {
    const users = this.#users;
    switch (change.case) {
      case "enable":
        if (this.enabled) return undefined;
        if (!users.has("root")) return "rootUserNotExist";
        if (users.get("root")?.has("root") !== true) return "rootRoleNotExist";
        this.enabled = true;
        return undefined;
      case "disable":
        if (this.enabled) this.#changed();
        this.enabled = false;
        return undefined;
      case "userAdd":
        if (users.has(change.value.name)) return "userAlreadyExist";
        users.set(change.value.name, new Set());
        if (level >= passwordRevisionsLevel) this.#passwordSetAt.set(change.value.name, this.revision + 1n);
        break;
      case "userRevoke":
      case "userChangePassword":
        if (!users.has(change.value.name)) return "userNotFound";
        if (level >= passwordRevisionsLevel) this.#passwordSetAt.set(change.value.name, this.revision + 1n);
        break;
      case "userDelete":
        if (!users.delete(change.value.name)) return "userNotFound";
        if (level >= passwordRevisionsLevel) this.#passwordSetAt.delete(change.value.name);
        break;
      case "userGrantRole": {
        const { user, role } = change.value;
        const roles = users.get(user);
        if (roles === undefined) return "userNotFound";
        if (role !== "root" && !this.#roles.has(role)) return "roleNotFound";
        if (roles.has(role)) return undefined;
        roles.add(role);
        break;
      }
      case "userRevokeRole": {
        const roles = users.get(change.value.name);
        if (roles === undefined) return "userNotFound";
        if (!roles.delete(change.value.role)) return "roleNotGranted";
        break;
      }
      case "login":
        if (change.value.stored?.digest === "") return undefined;
        if (!this.enabled) return "authNotEnabled";
        return users.has(change.value.name) ? undefined : "authFailed";
      case "roleAdd":
        if (this.#roles.has(change.value.name)) return "roleAlreadyExist";
        this.#roles.set(change.value.name, false);
        break;
      case "roleGrantPermission":
        if (!this.#roles.has(change.value.name)) return "roleNotFound";
        this.#roles.set(change.value.name, true);
        break;
      default:
        throw new Error(`the model knows no ${change.case}`);
    }
    this.#changed();
    return undefined;
  }
}
