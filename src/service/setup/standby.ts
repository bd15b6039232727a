/** Which objects of a setup file a standby copies from its source. The file changes only the others. */
import { rootName } from "../../state/auth/auth-table";
import type { StateMachine } from "../../state/state-machine";
import type { SetupObject } from "./section";
import type { Setup } from "./setup";

/** Which users come from a standby's source. If that has authentication disabled, root may be the standby's own. */
export type CopiedUsers = "none" | "all-but-root" | "all";

export function copiedUsersOf({ standby }: Pick<StateMachine, "standby">): CopiedUsers {
  const access = standby.active?.access;
  if (access?.hasUsers !== true) return "none";
  return access.isEnabled ? "all" : "all-but-root";
}

export function isCopied(
  object: SetupObject,
  state: Pick<StateMachine, "auth" | "standby">,
  file: Pick<Setup, "authentication">,
): boolean {
  const { name } = object;
  const kind = object.kind === "password" ? "user" : object.kind;
  const copied = copiedUsersOf(state);
  if (copied === "none") return false;
  const hasOwnRoot = copied === "all-but-root" && (state.auth.enabled || file.authentication === true);
  if (kind === "authentication" || (kind === "user" && name === rootName)) return !hasOwnRoot;
  return kind === "user" || kind === "role";
}
