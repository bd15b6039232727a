/** Decides which issuer an entry of the file stands for, and which settings it has after `--apply-file`. */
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

/** The name identifies an issuer. If no issuer has it, the file renames the one with the same URL and audience. */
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
 * A new name must not bring a deleted issuer back. So a missing issuer also counts as known, and stays deleted, if the
 * baseline has one with the same URL and audience that the cluster lacks.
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
 * Returns the settings that were replaced outside the file: the file's value was set once, but the cluster has another one.
 * Like a password, such a setting keeps its value in the cluster until the file's own value for its group changes.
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
