/** The part of a setup file that a standby applies. The rest waits for the promotion. */
import { rootName } from "../../state/auth/auth-table";
import type { StandbyRecord } from "../../state/standby/record";
import type { Setup } from "./setup";

/** Which users come from a standby's source. If that has authentication disabled, root is the standby's own. */
export type CopiedUsers = "none" | "all-but-root" | "all";

export function copiedUsersOf(standby: StandbyRecord | undefined): CopiedUsers {
  if (standby?.access?.hasUsers !== true) return "none";
  return standby.access.isEnabled ? "all" : "all-but-root";
}

/** Issuers and the quotas of users wait too, because they name users. */
export function applicablePart(setup: Setup, copied: CopiedUsers): Setup {
  if (copied === "none") return setup;
  const { users, roles: _roles, issuers: _issuers, authentication, quotas, ...rest } = setup;
  const part = { ...rest, ...(quotas && { quotas: quotas.filter(({ user }) => user === undefined) }) };
  if (copied === "all" || authentication !== true) return part;
  const root = users?.find(({ name }) => name === rootName);
  return { ...part, authentication, ...(root && { users: [{ ...root, roles: [rootName] }] }) };
}
