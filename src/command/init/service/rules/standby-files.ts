/** Decides when the files for a standby's source must be usable. A promoted cluster keeps the flags, but needs no files. */
import type { Variables } from "../environment-file";
import { filesIn, type NamedFile } from "../settings";

export const isStandbyFile = ({ variable }: NamedFile): boolean => variable.startsWith("KEELSON_STANDBY_");

/** A wrong path must not replace a working one. But a problem that the member has already must not prevent an upgrade. */
export function requiresStandbyFiles(flags: Variables, before: Variables): boolean {
  return filesIn(flags).some((file) => isStandbyFile(file) && file.path !== before[file.variable]);
}
