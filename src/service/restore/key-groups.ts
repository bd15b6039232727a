/** The keys that differ between a restore point and the store, grouped by what a restore does with them. */

export interface KeyGroup {
  count: number;
  /** The first keys in key order, as binary strings. */
  readonly first: string[];
}

export interface KeyGroups {
  /** Keys that exist only at the restore point. */
  readonly recreate: KeyGroup;
  /** Keys whose value or lease has changed. */
  readonly overwrite: KeyGroup;
  /** Keys that exist only in the store. The user chooses whether they are deleted or kept. */
  readonly newer: KeyGroup;
  /** Keys that are not restored, because their lease has expired. They are in no other group. */
  readonly expired: KeyGroup;
  /** Keys that stay as they are, because they may be locks. They are in no other group. */
  readonly locks: KeyGroup;
}

/** How many keys of a group the console lists. */
export const listedKeysMax = 10;

export const emptyGroup = (): KeyGroup => ({ count: 0, first: [] });
