/** Decides which clusters may become a standby, and which commands a standby rejects. */
import type { RefusalName } from "../../base/errors";
import type { AuthChange, Command, SetupChange } from "../../proto/gen/keelson/command_pb";
import { type AuthTable, rootName } from "../auth/auth-table";
import { blockersOf } from "../commands";
import type { StandbyRecord } from "./record";

interface Contents {
  readonly standby: { readonly record: StandbyRecord | undefined };
  readonly store: { readonly revision: number };
  readonly leases: { readonly size: number };
  readonly auth: Pick<AuthTable, "userNames">;
  readonly migration: { readonly isRunning: boolean };
}

/** True if following a source would replace nothing of the cluster's own. Root does not count, because `--secure` creates it. */
export function mayBecomeStandby({ standby: { record }, store, leases, auth, migration }: Contents): boolean {
  if (migration.isRunning) return false;
  if (record !== undefined) return record.role === "recovered" && record.lastRevision === store.revision;
  return store.revision === 1 && leases.size === 0 && auth.userNames().every((name) => name === rootName);
}

export function refusalOnStandby(
  { access, takeover, divergence }: StandbyRecord,
  { operation, byMember }: Command,
): RefusalName | undefined {
  switch (operation.case) {
    // Unlike the target of a migration, a standby has its own retention.
    case "compaction":
      return undefined;
    case "moveIn": {
      const isInCharge = byMember ? takeover === undefined : takeover !== undefined;
      return isInCharge ? undefined : "moveOutOfStep";
    }
    case "auth":
    case "setup": {
      // A standby that has stopped copies no users, so access can only be withdrawn locally.
      if (divergence !== undefined) return undefined;
      const scope =
        operation.case === "auth" ? scopeOfChange(operation.value) : scopeOfSetup(operation.value);
      // If the source has authentication disabled, the standby may require it, and then has its own root.
      const isCopied = scope === "users" || (scope === "root" && access?.isEnabled === true);
      return isCopied && access?.hasUsers === true ? "standbyUsers" : undefined;
    }
    default:
      return blockersOf(operation).migration ? "standby" : undefined;
  }
}

/** What a command changes. "root" is the root user, the root role and the authentication setting. */
type Scope = "users" | "root" | "neither";

function scopeOfChange({ change }: AuthChange): Scope {
  switch (change.case) {
    // A leaked certificate of the standby's own CA can only be revoked here.
    case "userRevoke":
    case "login":
    case undefined:
      return "neither";
    case "enable":
    case "disable":
      return "root";
    case "userAdd":
    case "userChangePassword":
    case "roleAdd":
      return scopeOfNames([change.value.name]);
    case "userGrantRole":
      return scopeOfNames([change.value.user, change.value.role]);
    default:
      return "users";
  }
}

function scopeOfSetup({ users, roles, deletedUsers, deletedRoles, authEnabled }: SetupChange): Scope {
  const written = [...users, ...roles].map(({ name }) => Buffer.from(name).toString());
  const names = [...written, ...deletedUsers, ...deletedRoles];
  return names.length === 0 && authEnabled === undefined ? "neither" : scopeOfNames(names);
}

function scopeOfNames(names: readonly string[]): Scope {
  return names.every((name) => name === rootName) ? "root" : "users";
}
