/** Decides whether `--apply-file` sets a user's password, and whether it disables authentication. */
import type { BaselineEntry } from "../../../state/setup";
import { knownValues, valueIdOf } from "./baseline";

/** The facts about a user for whom the file lists a password. */
export interface PasswordFacts {
  /** The baseline shows that the listed password has been set before. */
  readonly isKnown: boolean;
  readonly userExists: boolean;
  /** The user has the listed password. */
  readonly isCurrent: boolean;
}

/**
 * A password that was replaced outside the file may have leaked. So the user keeps the replacement until the file lists a
 * password that the baseline does not know. In all other cases, the file's password takes precedence.
 */
export function keepsReplacedPassword({ isKnown, userExists, isCurrent }: PasswordFacts): boolean {
  return isKnown && userExists && !isCurrent;
}

/** `noPassword: true` is a value like any password: if the previous file had it too, a password from elsewhere stays. */
export function listedNoPassword(entry: BaselineEntry | undefined): boolean {
  return entry?.grants !== undefined && entry.password === undefined;
}

/** The baseline stores `authentication: false` as a grant with this id. */
export const authenticationOffId = valueIdOf("off");

export interface AuthenticationFacts {
  readonly inFile: boolean | undefined;
  readonly isEnabled: boolean;
  /** The baseline's entry for the setting. */
  readonly entry: BaselineEntry | undefined;
}

/**
 * Whether authentication stays enabled although the file has `authentication: false`. An operator may have enabled it
 * outside the file, so the file disables it only if the baseline shows that the file's own value has changed.
 */
export function keepsAuthentication({ inFile, isEnabled, entry }: AuthenticationFacts): boolean {
  const wouldDisable = inFile === false && isEnabled;
  const hasPreviousFile = entry?.grants !== undefined;
  const hasChangedToOff = hasPreviousFile && !knownValues(entry).has(authenticationOffId);
  return wouldDisable && !hasChangedToOff;
}
