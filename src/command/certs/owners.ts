/** Parses the certificate owners given to `keelson certs`: members with their addresses, and clients. */
import { parseHost } from "../../config/certificate-hosts";
import { BadValue } from "../../config/flag-types";
import { memberName } from "../../config/flags";

export interface MemberHosts {
  readonly name: string;
  /** The names and IP addresses at which others reach the member. Undefined when none were given. */
  readonly hosts: readonly string[] | undefined;
}

/** The name reserved for the certificate authority. */
export const caName = "ca";
/** The name reserved for the CA of the members' peer certificates. */
export const peerCaName = "peer-ca";

/**
 * Parses arguments such as "m1=10.0.0.1,m1.example" and "m2". The syntax of `--initial-cluster` works too: addresses
 * may be URLs, and a comma may be followed by the next member. Throws {@link BadValue}.
 */
export function parseMembers(words: readonly string[]): MemberHosts[] {
  const hostsByName = new Map<string, string[] | undefined>();
  for (const word of words) {
    let last: string[] | undefined;
    for (const part of word.split(",").filter((one) => one !== "")) {
      const equals = part.indexOf("=");
      if (equals >= 0) {
        const name = ownerName(part.slice(0, equals));
        last = hostsByName.get(name) ?? [];
        hostsByName.set(name, last);
      }
      if (last === undefined) hostsByName.set(ownerName(part), hostsByName.get(part));
      else {
        const host = parseHost(part.slice(equals + 1));
        if (!last.includes(host)) last.push(host);
      }
    }
  }
  return [...hostsByName].map(([name, hosts]) => ({ name, hosts }));
}

/**
 * Validates the name of a member or client. It is used as a file name, and as a common name (at most 64 characters).
 */
export function ownerName(text: string): string {
  const name = memberName.parse(text);
  if (/^[.-]|\//.test(name)) {
    throw new BadValue(`invalid name "${name}": it must not contain "/" or start with "." or "-"`);
  }
  if (name.length > 64) throw new BadValue(`"${name}" is longer than 64 characters`);
  return name;
}
