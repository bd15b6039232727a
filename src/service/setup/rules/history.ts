/** Decides what the baseline retains after a setup is applied. `baseline.ts` explains the fields of an entry. */
import type { BaselineEntry } from "../../../state/setup";
import { type Baseline, isGrantId, isPasswordHash, valueIdOf, valuesOf } from "./baseline";

/** Limits the password history, because a new password needs one bcrypt comparison per stored hash. */
const passwordsMax = 4;
/**
 * An entry must fit in one stored record, so `former` and `applied` keep only their newest values. Once a value is evicted,
 * the file can grant it again.
 */
const valuesMax = 1_500;

/** The effects of applying a file. Users, roles and issuers are identified by their object ids. */
export interface AppliedFile {
  /** What the file lists, including the access that it does not grant again. */
  readonly listed: Baseline;
  /** The grants of each object that the cluster has before the file is applied, but not afterwards. */
  readonly revoked: ReadonlyMap<string, ReadonlySet<string>>;
  /** The users who have the listed password once the file is applied. */
  readonly usersWithListedPassword: ReadonlySet<string>;
  readonly usersInCluster: readonly string[];
  readonly issuersInCluster: readonly string[];
}

/** Returns the baseline after `--apply-file`. If it is too large to store, the caller drops its first unlisted entries. */
export function baselineAfterFile(before: Baseline, file: AppliedFile): BaselineEntry[] {
  const listed = new Map(file.listed);
  for (const entry of [...unlistedPasswords(before, file), ...unlistedIssuers(before, file)])
    listed.set(entry.id, entry);

  const after = new Map(before);
  for (const id of new Set([...before.keys(), ...listed.keys()])) {
    const entry = entryAfterFile(before.get(id) ?? { id }, listed.get(id) ?? { id }, file.revoked.get(id));
    // Move the entries of listed objects to the end, so that they are evicted last.
    if (entry.grants !== undefined) after.delete(id);
    after.set(id, file.usersWithListedPassword.has(id) ? release(entry, isPasswordHash) : entry);
  }
  return [...after.values()];
}

/**
 * The password of an existing user stays known when the file drops that user. Otherwise, listing the user again would
 * bring back a replaced password.
 */
function unlistedPasswords(before: Baseline, { listed, usersInCluster }: AppliedFile): BaselineEntry[] {
  return usersInCluster.flatMap((id) => {
    const password = before.get(id)?.password;
    return listed.has(id) || password === undefined ? [] : [{ id, password }];
  });
}

/**
 * An existing issuer keeps its baseline entry when it is removed from the file. Otherwise, if the file listed the issuer
 * again, its rules would be mistaken for restrictions added outside the file.
 */
function unlistedIssuers(
  before: Baseline,
  { listed, revoked, issuersInCluster }: AppliedFile,
): BaselineEntry[] {
  return issuersInCluster.flatMap((id) => {
    // The file revokes the rules of an unlisted issuer only by renaming it.
    const isListedOrRenamed = listed.has(id) || revoked.has(id);
    if (isListedOrRenamed) return [];
    const { grants, settings } = before.get(id) ?? {};
    return grants === undefined || settings === undefined ? [] : [{ id, grants, settings }];
  });
}

/**
 * Returns an object's new baseline entry. Reverting the file may restore only the grants that the file itself revoked, so only
 * those move to `former`. A grant that was removed outside the file stays known, and so does the object's existence. A setting
 * or password that the file replaces always moves to `former`.
 */
function entryAfterFile(
  before: BaselineEntry,
  listed: BaselineEntry,
  revoked: ReadonlySet<string> = new Set(),
): BaselineEntry {
  const { former = [], applied = [], grants } = before;
  const grantedByFile = grants === undefined ? [] : valuesOf({ grants });
  const stillKnown = new Set([...withoutGrantSet(applied), ...grantedByFile]).difference(revoked);
  const entry = withHistory(listed, {
    former: [...former, ...valuesOf(before).difference(stillKnown)],
    applied: [...stillKnown],
  });
  const followsCommand = listed.grants !== undefined && applied.includes(grantSetOf(listed.grants));
  return followsCommand ? release(entry, isGrantId) : entry;
}

/**
 * Identifies all grants of an object, in any order. `applied` has this value for the last `keelson apply`, until the next file
 * is applied. Earlier releases retain it like any other value.
 */
function grantSetOf(grants: string): string {
  return `=${valueIdOf([...valuesOf({ grants })].toSorted().join())}`;
}

function withoutGrantSet(values: readonly string[]): string[] {
  return values.filter((one) => !one.startsWith("="));
}

/**
 * Returns the baseline after `keelson apply`. What the command sets becomes known, because the same file may reach a member
 * later, after some of its access was removed.
 *
 * Once the command and the file have given an object the same grants, in either order, nothing counts as removed from it.
 */
export function baselineAfterCommand(before: Baseline, listed: Baseline): BaselineEntry[] {
  const after = new Map(before);
  for (const [id, given] of listed) {
    const stored = before.get(id) ?? { id };
    const [ofCommand, ofFile] = [given, stored].map(({ grants }) =>
      grants === undefined ? undefined : grantSetOf(grants),
    );
    const { applied: earlier = [], ...rest } = stored;
    const applied = [...withoutGrantSet(earlier), ...valuesOf(given)];
    if (ofCommand !== undefined && ofCommand !== ofFile) applied.push(ofCommand);
    let entry = withHistory(rest, { applied });
    if (ofCommand !== undefined && ofCommand === ofFile) entry = release(entry, isGrantId);
    const setsFilePassword = given.password !== undefined && given.password === stored.password;
    after.set(id, setsFilePassword ? release(entry, isPasswordHash) : entry);
  }
  return [...after.values()];
}

/**
 * Allows later edits of the file to reuse the known passwords or grants that it does not list. Call it only when those of
 * the object were set to the file's, so that such an edit cannot undo a change made outside the file.
 */
function release(
  { former = [], applied = [], ...entry }: BaselineEntry,
  isReleased: (value: string) => boolean,
): BaselineEntry {
  return withHistory(entry, {
    former: [...former, ...applied.filter(isReleased)],
    applied: applied.filter((one) => !isReleased(one)),
  });
}

/** Returns `entry` with the given history lists, excluding the entry's current values. Lists that become empty are skipped. */
export function withHistory(
  entry: BaselineEntry,
  history: Partial<Record<"former" | "applied", readonly string[]>>,
): BaselineEntry {
  const listed = valuesOf(entry);
  const lists = Object.entries(history).flatMap(([name, all]) => {
    const values = [...new Set(all).difference(listed)];
    return values.length === 0 ? [] : [[name, newestOf(values)]];
  });
  return { ...entry, ...Object.fromEntries(lists) };
}

function newestOf(values: readonly string[]): string[] {
  const passwords = values.filter(isPasswordHash);
  const others = values.filter((one) => !isPasswordHash(one));
  return [...others.slice(-valuesMax), ...passwords.slice(-passwordsMax)];
}
