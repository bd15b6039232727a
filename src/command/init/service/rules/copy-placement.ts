/**
 * Decides which files referenced by the settings are copied to /etc/keelson, and what a new copy may overwrite. Reading a
 * file in place is preferred, because changes then take effect without waiting for the refresh timer. See
 * `copy-updates.ts` for the terms.
 */
import type { Variables } from "../environment-file";
import type { NamedFile } from "../settings";
import { isWithin, paths } from "../system";
import { isNeverReplaced } from "./copy-updates";

export const secretVariable = "KEELSON_CLUSTER_SECRET_FILE";

export const isMasterKey = (variable: string): boolean => variable.startsWith("KEELSON_ENCRYPTION_");

/** Whether the file is in /etc/keelson already. */
export const isInstalled = ({ path }: NamedFile): boolean => isWithin(paths.configuration, path);

/** An external cluster secret is always copied to the same path, because the documented rotation procedure writes there. */
export const hasFixedPath = (variable: string): boolean => variable === secretVariable;

export interface PlacementFacts extends NamedFile {
  /** The service cannot see home and temporary directories. */
  readonly isVisibleToService: boolean;
  /** Whether the file is a master key on a different file system from /etc. */
  readonly isKeyOnOtherDisk: boolean;
}

/** The installation is refused if the service cannot read a file that stays in place. */
export type Placement = "in place" | "copy" | "copy unless readable";

export function placementOf(file: PlacementFacts): Placement {
  if (isInstalled(file)) return "in place";
  if (hasFixedPath(file.variable) || !file.isVisibleToService) return "copy";
  // The operator has put the master key on its own disk, and a copy could end up on the disk that has the encrypted data.
  if (file.isKeyOnOtherDisk) return "in place";
  return "copy unless readable";
}

/** Describes an installed copy that differs from the file which this run names for the same setting. */
export interface DifferingCopy {
  readonly variable: string;
  /** A copy without a recorded checksum counts as edited. */
  readonly isCopyEdited: boolean;
  readonly isCopyNewer: boolean;
}

/** Whether to refuse the run because repeating an old command could undo a later edit or a cluster secret rotation. */
export function mayUndoLaterChange({ variable, isCopyEdited, isCopyNewer }: DifferingCopy): boolean {
  if (hasFixedPath(variable)) return true;
  // A different key is copied to a new path, so the installed key is not lost.
  if (isNeverReplaced(variable)) return false;
  return isCopyEdited && isCopyNewer;
}

/** What is at the path that a new copy would get. */
export type Occupant =
  | "used copy of another original"
  | "nothing, or the same content"
  | "unedited copy of the same original"
  | "other content";

/** If the path is not free, the copy goes to another directory (copy-2, copy-3 and so on), so that nothing is lost. */
export function isPathFree(variable: string, occupant: Occupant): boolean {
  if (occupant === "unedited copy of the same original") return !isNeverReplaced(variable);
  return occupant === "nothing, or the same content";
}

/**
 * Whether to tell the operator that a file which the service has used can be deleted. `used` lists the files that the new
 * environment file names, directly or through another file, and `inUnit` has the variables of the systemd unit.
 */
export function isObsolete(file: NamedFile, used: readonly string[], inUnit: Variables): boolean {
  const { variable, path } = file;
  // An old master key may still be needed for copies of the data.
  if (isMasterKey(variable)) return false;
  // The copy of a configuration file is the environment file itself.
  if (variable.startsWith("KEELSON_CONFIG_")) return false;
  const isUsed = variable in inUnit || used.some((one) => isWithin(path, one));
  return isInstalled(file) && !isUsed;
}
