/** Finds the rules of issuers that look like mistakes. A provider may still send such a value, so these are only warnings. */
import { claimCharactersMax, lowerCase } from "../../auth/oidc/identity";
import { signingKeysIn } from "../../auth/oidc/signing-keys";
import { googleUrl } from "../../auth/oidc/token-text";
import type { Wanted } from "./issuers";

const placeholder =
  /\$\{.+\}|\$\(.+\)|\{\{.+\}\}|(?:^|[/:])(?:\$[A-Z_][A-Z\d_]+|<[\w -]+>|\{[A-Za-z_-]+\})(?:$|[/:])/;

export function unmatchableRules(issuers: readonly Wanted[]): string[] {
  return issuers.flatMap((issuer) => {
    const addresses = new Set<string>();
    const common = issuerFlaw(issuer);
    const warnings = issuer.rules.flatMap(({ user: _user, ...match }, index) => {
      const [claim, value] = Object.entries(match)[0]!;
      const isShadowed = claim === "email" && addresses.has(lowerCase(value));
      if (claim === "email") addresses.add(lowerCase(value));
      const flaw = isShadowed
        ? "an earlier rule has the same address, and case is ignored"
        : (textFlaw("it", value) ?? ruleFlaw(issuer, claim, value) ?? common);
      return flaw === undefined
        ? []
        : `rules[${index}] (${claim} ${JSON.stringify(value)}) will probably never match: ${flaw}`;
    });
    // A wrong audience or client ID breaks only one login method, so it is reported separately from the rules.
    const partial = [
      textFlaw('"audience"', issuer.audience),
      textFlaw('"clientId"', issuer.clientId),
      common,
    ];
    for (const flaw of partial)
      if (flaw !== undefined && !warnings.some((one) => one.endsWith(flaw))) warnings.push(flaw);
    return warnings.map((warning) => `issuer "${issuer.name}": ${warning}`);
  });
}

/** Returns a configuration error that causes all of the issuer's tokens to be rejected, if any. */
function issuerFlaw({ url, audience, clientId, keys }: Wanted): string | undefined {
  if (/^https:\/\/login\.microsoftonline\.com\/(?:common|organizations|consumers)(?:\/|$)/.test(url))
    return '"url" must contain the tenant ID, as the tokens of Entra ID do';
  const problem = keys && signingKeysIn(keys).problem;
  if (problem) return `"keys" contains ${problem}`;
  return textFlaw('"url"', url) ?? (clientId === undefined ? textFlaw('"audience"', audience) : undefined);
}

function textFlaw(what: string, text = ""): string | undefined {
  if (placeholder.test(text))
    return `${what} contains a placeholder, and variables are not expanded; write the value itself`;
  if (/^["'`‘“„].*["'`’”“]$/.test(text)) return `${what} includes quotation marks; remove them`;
  return /[\u00ad\u200b\u2060\ufeff]/.test(text)
    ? `${what} contains an invisible character; type it again`
    : undefined;
}

function ruleFlaw(issuer: Wanted, claim: string, value: string): string | undefined {
  if (claim === "group") return groupFlaw(issuer, value);
  if (value.length > claimCharactersMax) return `it is longer than ${claimCharactersMax} characters`;
  return claim === "email" ? emailFlaw(value) : subjectFlaw(issuer, value);
}

function groupFlaw({ url, groupsClaim }: Wanted, value: string): string | undefined {
  if (groupsClaim?.startsWith("$.")) return '"groupsClaim" is not a JSONPath; remove "$."';
  if (groupsClaim !== undefined) return textFlaw('"groupsClaim"', groupsClaim);
  if (url === googleUrl) return `Google's tokens have no groups; use "email"`;
  return /^system:serviceaccounts(?::|$)/.test(value)
    ? 'service account tokens have no groups; use "subject"'
    : undefined;
}

function emailFlaw(value: string): string | undefined {
  return /^[^\s@<>,;:]+@[^\s@<>,;]+$/.test(value)
    ? undefined
    : "it is not a single, complete address; add a rule for each address, or use a group";
}

function subjectFlaw({ url }: Wanted, value: string): string | undefined {
  if (url === googleUrl && value.includes("@")) return `Google's subjects are not addresses; use "email"`;
  return value.startsWith("system:serviceaccount") &&
    !/^system:serviceaccount:[a-z\d-]+:[a-z\d.-]+$/.test(value)
    ? 'expected "system:serviceaccount:NAMESPACE:NAME", with the names in lower case'
    : undefined;
}
