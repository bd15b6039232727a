/** Checks subject alternative names against the name constraints of a CA (RFC 5280, section 4.2.1.10). */
import { isIP } from "node:net";
import { addressText } from "./host-names";
import type { Certificate, Names } from "./parse";
import { isDomain, isEmailAddress } from "./syntax";

/** Whether `name` is the domain `constraint` or below it. A leading dot in the constraint allows only subdomains. */
function isInDomain(name: string, constraint: string): boolean {
  const [own, domain] = [name.toLowerCase(), constraint.toLowerCase()];
  return domain === "" || own === domain || own.endsWith(domain.startsWith(".") ? domain : `.${domain}`);
}

/** An exclusion also applies to a wildcard that would match the excluded name. */
function overlapsDomain(name: string, constraint: string): boolean {
  const parentOf = (domain: string) => /\..*/s.exec(domain.toLowerCase())?.[0];
  const parent = name.startsWith("*") ? parentOf(name) : undefined;
  return isInDomain(name, constraint) || (parent !== undefined && parent === parentOf(constraint));
}

function isInNetwork(address: Buffer, network: Buffer): boolean {
  const { length } = address;
  return (
    network.length === 2 * length &&
    address.every((byte, at) => ((byte ^ network[at]!) & network[length + at]!) === 0)
  );
}

const domainOf = (email: string): string => email.slice(email.lastIndexOf("@") + 1);

function isMailbox(email: string, constraint: string): boolean {
  if (!constraint.includes("@")) return isInDomain(domainOf(email), constraint);
  const normal = (text: string) => text.replace(/@[^@]*$/, (domain) => domain.toLowerCase());
  return normal(email) === normal(constraint);
}

const uriHost = (uri: string): string =>
  /^[a-z][a-z0-9+.-]*:\/\/(?:[^/?#]*@)?([^/?#:[\]]*)/i.exec(uri)?.[1] ?? "";

/** A name that constraints cannot be applied to. It is rejected by a CA with constraints of any kind. */
function unmatchable({ dns, emails, uris }: Names): string | undefined {
  return (
    dns.find((name) => name !== "" && !isDomain(name)) ??
    emails.find((email) => !isEmailAddress(email) || !isDomain(domainOf(email))) ??
    uris.find((uri) => !isDomain(uriHost(uri)) || isIP(uriHost(uri)) !== 0)
  );
}

function violation(names: Names, permitted: Names, excluded: Names): string | undefined {
  function check<Kind extends keyof Names>(
    kind: Kind,
    title: string,
    isWithin: (name: Names[Kind][number], constraint: Names[Kind][number]) => boolean,
    overlaps = isWithin,
  ): string | undefined {
    for (const name of names[kind]) {
      const shown = `${title} ${JSON.stringify(typeof name === "string" ? name : addressText(name))}`;
      if (permitted[kind].length > 0 && !permitted[kind].some((one) => isWithin(name, one))) {
        return `${shown} is not permitted by any constraint`;
      }
      if (excluded[kind].some((one) => overlaps(name, one))) return `${shown} is excluded by a constraint`;
    }
    return undefined;
  }
  const invalid = unmatchable(names);
  if (invalid !== undefined) return `${JSON.stringify(invalid)} cannot be matched against constraints`;
  return (
    check("addresses", "IP address", isInNetwork) ??
    check("dns", "DNS name", isInDomain, overlapsDomain) ??
    check("uris", "URI", (uri, constraint) => isInDomain(uriHost(uri), constraint)) ??
    check("emails", "email address", isMailbox)
  );
}

/** Checks each certificate of a chain (leaf first) against all CAs above it. Returns the first violation. */
export function nameConstraintProblem(chain: readonly Certificate[]): string | undefined {
  for (const [at, { nameConstraints }] of chain.entries()) {
    if (nameConstraints === undefined) continue;
    for (const { names } of chain.slice(0, at)) {
      const problem = violation(names, nameConstraints.permitted, nameConstraints.excluded);
      if (problem !== undefined) return problem;
    }
  }
  return undefined;
}
