/** Decides what a caller may learn about the requests of others. */
import type { Caller } from "../../../api/caller";
import { emptyBytes, fromBinaryString, prefixRangeEnd } from "../../../base/bytes";
import type { AuthTable } from "../../../state/auth/auth-table";
import { keyRange } from "../../../state/mvcc/key-range";
import type { Subject } from "./report";

export interface Visibility {
  /** True for root, and for everybody while authentication is off. */
  readonly seesAll: boolean;
  /**
   * Whether the caller may see the activity of this client or key. A non-root user sees only clients that are logged in
   * as that user, and only keys that the user may read.
   */
  sees(subject: Subject): boolean;
}

export const fullVisibility: Visibility = { seesAll: true, sees: () => true };

export function visibilityOf(auth: AuthTable, caller: Caller): Visibility {
  if (!auth.enabled || auth.refusalOfRoot(caller) === undefined) return fullVisibility;
  return {
    seesAll: false,
    sees({ client, user, key, isPrefix }) {
      if (client !== undefined && (caller.user === "" || user !== caller.user)) return false;
      if (key === undefined) return true;
      const end = isPrefix === true ? prefixRangeEnd(fromBinaryString(key)) : emptyBytes;
      return auth.refusalOf(caller, keyRange(fromBinaryString(key || "\0"), end), "read") === undefined;
    },
  };
}
