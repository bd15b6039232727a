/**
 * Decides which grants a listed role, user or issuer has after `--apply-file`. A grant is a permission of a role, a role of a
 * user, or a rule of an issuer. The flag does not change objects that the file does not list.
 *
 * This is a three-way merge of the file, the cluster and the baseline. The file takes precedence, except over a change from
 * outside the file that has reduced access. An operator may have made that change in an emergency, so no restart may undo it.
 * Passwords and the settings of issuers have their own rules, in `credentials.ts` and `issuers.ts`.
 */
import { type Access, within } from "./access";

export interface ObjectFacts {
  /** The baseline shows that the file or `keelson apply` has listed the object before. */
  readonly isKnown: boolean;
  readonly isInCluster: boolean;
}

export type ObjectAction = "take-from-file" | "keep-deleted" | "merge-grants";

export function chooseObjectAction({ isKnown, isInCluster }: ObjectFacts): ObjectAction {
  // Without a baseline, nothing shows that access was removed.
  if (!isKnown) return "take-from-file";
  return isInCluster ? "merge-grants" : "keep-deleted";
}

/** How grants of one kind are compared. `grant-kinds.ts` has the three kinds. */
export interface GrantKind<Grant> {
  /** Describes the grant. The baseline stores a hash of this text. */
  textOf(grant: Grant): string;
  /** An object has at most one grant for each scope. */
  scopeOf(grant: Grant): string;
  /** Identifies the clients that get the access. A grant can only replace one for the same clients. */
  granteeOf(grant: Grant): string;
  accessOf(grant: Grant): Access;
  /** Whether this grant is treated as widened, rather than removed, when its replacements include all of its access. */
  canBeWidened(grant: Grant): boolean;
  /** The grants with the same scope that this one may have widened. The baseline's hashes do not show that. */
  narrowerFormsOf?(grant: Grant): Grant[];
}

/** A grant with its id in the baseline. */
export interface Identified<Grant> {
  readonly grant: Grant;
  readonly id: string;
}

export interface GrantFacts<Grant> {
  readonly inFile: readonly Identified<Grant>[];
  readonly inCluster: readonly Identified<Grant>[];
  /** The grants that the previous file listed. */
  readonly previousIds: ReadonlySet<string>;
  /** The grants that the baseline knows, including those of the previous file. `baseline.ts` defines "known". */
  readonly knownIds: ReadonlySet<string>;
  /** The ids of the narrower forms of the cluster's grants. */
  readonly widenedIds: ReadonlySet<string>;
}

export interface MergedGrants<Grant> {
  /** All grants that the object has afterwards. */
  readonly granted: Grant[];
  /** The grants that the file lists, but does not grant again. */
  readonly withheld: Grant[];
  /** The cluster's grants that the file revokes, and the widened ones that it no longer lists. */
  readonly revokedIds: Set<string>;
}

/**
 * 1. A listed grant is granted, unless it was removed outside the file.
 * 2. A removed grant is still granted if it was widened, that is, replaced by grants that include all of its access.
 * 3. An unlisted grant is revoked, unless it is a narrower replacement for removed ones.
 */
export function mergeGrants<Grant>(facts: GrantFacts<Grant>, kind: GrantKind<Grant>): MergedGrants<Grant> {
  const removed = removedOutside(facts);
  const candidates = possibleReplacements(facts, removed, kind);
  const narrowerByScope = narrowerReplacements(candidates, removed, kind);
  const wider = candidates.filter(({ grant }) => !narrowerByScope.has(kind.scopeOf(grant)));
  const wasWidened = widenedBy(wider, kind);

  const granted = new Set<Grant>();
  const withheld: Grant[] = [];
  for (const listed of facts.inFile) {
    const { grant } = listed;
    if (!removed.has(listed)) {
      granted.add(grant);
      continue;
    }
    const replacement = narrowerByScope.get(kind.scopeOf(grant));
    if (replacement !== undefined) {
      // The replacement takes the same position, because the order of an issuer's rules matters.
      granted.add(replacement.grant);
      withheld.push(grant);
    } else if (wasWidened(grant)) granted.add(grant);
    else withheld.push(grant);
  }
  const replacements = [...narrowerByScope.values()];
  for (const { grant } of replacements) granted.add(grant);

  const revokedIds = idsOf(facts.inCluster).difference(idsOf([...facts.inFile, ...replacements]));
  const widenedIds = unlistedKnownIds(facts).intersection(facts.widenedIds);
  return { granted: [...granted], withheld, revokedIds: revokedIds.union(widenedIds) };
}

/**
 * Whether the file adds access to an object that lacks a known grant. The baseline has only a hash of that grant, so any new
 * one might overlap it. `versions.ts` lets such a file wait.
 */
export function addsAfterRemoval<Grant>(
  facts: GrantFacts<Grant>,
  { withheld }: MergedGrants<Grant>,
  kind: GrantKind<Grant>,
): boolean {
  if (!lacksKnownGrant(facts, withheld)) return false;
  const existingIds = facts.knownIds.union(idsOf(facts.inCluster));
  const isHeld = coveredBy(facts.inCluster, kind);
  const addsNothing = (grant: Grant): boolean =>
    kind.canBeWidened(grant) && (kind.accessOf(grant).length === 0 || isHeld(grant));
  return facts.inFile.some(({ grant, id }) => !existingIds.has(id) && !addsNothing(grant));
}

/**
 * Whether {@link addsAfterRemoval} can hold for an edit of this file. The edit may keep the listed grants, or drop them: a grant
 * that was replaced by a wider one counts as removed once the file no longer lists it.
 */
export function canDelayEdit<Grant>(facts: GrantFacts<Grant>, { withheld }: MergedGrants<Grant>): boolean {
  return lacksKnownGrant(facts, withheld) || lacksKnownGrant({ ...facts, inFile: [] }, []);
}

function lacksKnownGrant<Grant>(facts: GrantFacts<Grant>, withheld: readonly Grant[]): boolean {
  return withheld.length > 0 || !unlistedKnownIds(facts).isSubsetOf(facts.widenedIds);
}

/** Returns the known grants that neither the file nor the cluster has. */
function unlistedKnownIds<Grant>({ inFile, inCluster, knownIds }: GrantFacts<Grant>): Set<string> {
  return knownIds.difference(idsOf([...inFile, ...inCluster]));
}

/** Returns the grants that were removed outside the file: those in the file and the baseline, but not in the cluster. */
function removedOutside<Grant>({ inFile, inCluster, knownIds }: GrantFacts<Grant>): Set<Identified<Grant>> {
  const clusterIds = idsOf(inCluster);
  return new Set(inFile.filter(({ id }) => knownIds.has(id) && !clusterIds.has(id)));
}

/**
 * Returns the grants that were added outside the file, and so may have replaced a removed grant. Excludes a grant if the file
 * grants another with the same scope, because an object has only one grant per scope.
 */
function possibleReplacements<Grant>(
  { inFile, inCluster, previousIds }: GrantFacts<Grant>,
  removed: ReadonlySet<Identified<Grant>>,
  { scopeOf }: GrantKind<Grant>,
): Identified<Grant>[] {
  if (removed.size === 0) return [];
  const takenScopes = new Set(inFile.filter((one) => !removed.has(one)).map(({ grant }) => scopeOf(grant)));
  return inCluster.filter(({ grant, id }) => !previousIds.has(id) && !takenScopes.has(scopeOf(grant)));
}

/** Returns the candidates that grant no more than the removed grants. They are kept to avoid locking out their clients. */
function narrowerReplacements<Grant>(
  candidates: readonly Identified<Grant>[],
  removed: ReadonlySet<Identified<Grant>>,
  kind: GrantKind<Grant>,
): Map<string, Identified<Grant>> {
  const isCovered = coveredBy([...removed], kind);
  const narrower = candidates.filter(({ grant }) => isCovered(grant));
  return new Map(narrower.map((one) => [kind.scopeOf(one.grant), one]));
}

/**
 * Returns a function that tells whether `wider` includes all the access of a removed grant. Granting it again is then safe,
 * because its clients never lost that access.
 */
function widenedBy<Grant>(
  wider: readonly Identified<Grant>[],
  kind: GrantKind<Grant>,
): (grant: Grant) => boolean {
  const isCovered = coveredBy(wider, kind);
  return (grant) => isCovered(grant) && kind.canBeWidened(grant);
}

/** Returns a function that tells whether `others` together give the same clients all the access of a grant. */
function coveredBy<Grant>(
  others: readonly Identified<Grant>[],
  { granteeOf, accessOf }: GrantKind<Grant>,
): (grant: Grant) => boolean {
  const grants = others.map(({ grant }) => grant);
  const checks = new Map<string, (access: Access) => boolean>();
  for (const [grantee, own] of Map.groupBy(grants, granteeOf))
    checks.set(grantee, within(own.flatMap(accessOf)));
  return (grant) => {
    const isWithin = checks.get(granteeOf(grant));
    return isWithin !== undefined && isWithin(accessOf(grant));
  };
}

function idsOf(grants: readonly Identified<unknown>[]): Set<string> {
  return new Set(grants.map(({ id }) => id));
}
