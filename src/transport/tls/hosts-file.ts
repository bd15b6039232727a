/** Reverse lookup of a peer's address, for certificates with DNS names. */
import { promises as dns } from "node:dns";
import { readFileSync } from "node:fs";
import { isIP } from "node:net";
import { canonicalAddress } from "../../client/x509/host-names";

/** All names that the text of a hosts file gives to an address. */
export function namesInHostsFile(text: string, address: string): string[] {
  const wanted = canonicalAddress(address);
  return text.split("\n").flatMap((line) => {
    const [first = "", ...names] = line.replace(/#.*/, "").trim().split(/\s+/);
    return isIP(first) !== 0 && canonicalAddress(first) === wanted ? names : [];
  });
}

/**
 * The names of an address, from the hosts file or else from DNS. The runtime's reverse lookup reads that file too, but
 * does not return all names of a line.
 */
export async function namesOfAddress(address: string, hostsFile = "/etc/hosts"): Promise<string[]> {
  let text = "";
  try {
    text = readFileSync(hostsFile, "utf8");
  } catch {
    // A minimal container has no hosts file.
  }
  const listed = namesInHostsFile(text, address);
  const names = listed.length > 0 ? listed : await dns.reverse(address).catch((): string[] => []);
  return names.map((name) => name.replace(/\.$/, ""));
}
