/**
 * Certificate policies (RFC 5280, section 6.1). Any policy is acceptable to us, so they only matter when a CA requires
 * an explicit one. It is then enough to track which policies the next certificate may assert, instead of the RFC's tree.
 */
import { type Certificate, type Oid, oid } from "./parse";

const anyPolicy = oid("2.5.29.32.0");

/** Whether a chain (leaf first) meets its policy constraints. Those of the trust anchor are ignored, as in Go. */
export function hasValidPolicies(chain: readonly Certificate[]): boolean {
  let expected = new Set<Oid>([anyPolicy]);
  // How many more certificates may follow before each restriction takes effect.
  let [untilExplicit, untilNoMapping, untilNoAny] = [Infinity, Infinity, Infinity];
  for (const certificate of chain.slice(0, -1).toReversed()) {
    const { policies = [], policyMappings = [], requireExplicitPolicy = Infinity } = certificate;
    const isLeaf = certificate === chain[0];
    const isSelfIssued = !isLeaf && certificate.subject === certificate.issuer;
    const allowed = expected;
    const valid = new Set(
      policies.flatMap((policy) => {
        if (policy === anyPolicy) return untilNoAny > 0 || isSelfIssued ? [...allowed] : [];
        return allowed.has(policy) || allowed.has(anyPolicy) ? [policy] : [];
      }),
    );
    if (isLeaf) return valid.size > 0 || (untilExplicit > 1 && requireExplicitPolicy > 0);
    if (valid.size > 0 && untilNoMapping > 0 && policyMappings.flat().includes(anyPolicy)) return false;
    expected = valid.difference(new Set(policyMappings.map(([from]) => from)));
    for (const [from, to] of policyMappings) {
      if (untilNoMapping > 0 && (valid.has(from) || valid.has(anyPolicy))) expected.add(to);
    }
    const step = isSelfIssued ? 0 : 1;
    untilExplicit = Math.min(untilExplicit - step, requireExplicitPolicy);
    untilNoMapping = Math.min(untilNoMapping - step, certificate.inhibitPolicyMapping ?? Infinity);
    untilNoAny = Math.min(untilNoAny - step, certificate.inhibitAnyPolicy ?? Infinity);
  }
  return true;
}
