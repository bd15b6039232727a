/** Matches an issuer in the file to one in the cluster, and decides which settings it has after `--apply-file`. */
import type { Issuer as StoredIssuer } from "../../../proto/gen/keelson/command_pb";
import { acceptSameTokens, type Wanted as ListedIssuer } from "../sections/issuers";
import { type Baseline, objectIdOf, settingValueOf, valueIdOf } from "./baseline";
import type { Rule } from "./grant-kinds";

/**
 * An issuer's settings, grouped if they only make sense together. Stored baselines depend on this order.
 * The OAuth scopes are not merged, and always come from the file.
 */
const settingGroups = [
  ["url"],
  ["audience"],
  ["groupsClaim"],
  ["keys"],
  ["caFile"],
  ["bearerTokenFile"],
  ["clientId", "clientSecretFile", "clientSecretEnv"],
] as const;
type Setting = (typeof settingGroups)[number][number];

export function settingIdsOf(issuer: ListedIssuer): string[] {
  return settingGroups.map((group) => valueIdOf(JSON.stringify(group.map((field) => issuer[field]))));
}

export function rulesOf({ rules }: ListedIssuer): Rule[] {
  return rules.flatMap(({ user, ...match }) =>
    Object.entries(match).map(([claim, value]) => ({ claim, value, user })),
  );
}

/** Finds the cluster's issuer by name, or else by URL and audience. In the second case, the file renames the issuer. */
export function findIssuer(
  listed: ListedIssuer,
  inCluster: readonly StoredIssuer[],
): StoredIssuer | undefined {
  return (
    inCluster.find(({ name }) => name === listed.name) ??
    inCluster.find((stored) => acceptSameTokens(stored, listed))
  );
}

/**
 * Whether the issuer is missing from the cluster, and the baseline has a deleted issuer with the same URL and audience. This
 * prevents the file from recreating a deleted issuer under a new name.
 */
export function wasDeletedUnderAnyName(
  listed: ListedIssuer,
  inCluster: readonly StoredIssuer[],
  baseline: Baseline,
): boolean {
  if (findIssuer(listed, inCluster) !== undefined) return false;
  const [urlId, audienceId] = settingIdsOf(listed);
  const existing = new Set(inCluster.map(({ name }) => objectIdOf({ kind: "issuer", name })));
  return baseline
    .values()
    .some(({ id, settings }) => settings?.startsWith(`${urlId},${audienceId}`) && !existing.has(id));
}

/**
 * Returns the settings that were changed outside the file: the baseline knows the file's value, but the cluster's differs. The
 * cluster keeps its value until the file changes a setting in the same group (`settingGroups`).
 */
export function replacedSettings(
  listed: ListedIssuer,
  stored: StoredIssuer,
  known: ReadonlySet<string>,
): Setting[] {
  const values = settingIdsOf(listed).map(settingValueOf);
  const unchangedInFile = settingGroups.filter((_, position) => known.has(values[position]!)).flat();
  return unchangedInFile.filter((setting) => listed[setting] !== stored[setting]);
}
