/** Reverse lookup of a peer's address, for certificates with DNS names. */
import { promises as dns } from "node:dns";
import { isIP } from "node:net";
import { canonicalAddress } from "../../client/x509/host-names";
import { CachedFile, readTail } from "../../base/files/outside-files";

const hostsBytesMax = 16 * 1024 ** 2;
/** Each read starts a Worker, so a peer that keeps reconnecting must not cause one each time. */
const maxAgeMs = 5_000;
const timeoutMs = 1_000;
const files = new Map<string, CachedFile>();

/** All names that the text of a hosts file gives to an address. */
function namesInHostsFile(text: string, address: string): string[] {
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
  const file =
    files.get(hostsFile) ?? new CachedFile(() => readTail(hostsFile, hostsBytesMax), maxAgeMs, timeoutMs);
  files.set(hostsFile, file);
  const text = Buffer.from(await file.read()).toString();
  const listed = namesInHostsFile(text, address);
  const names = listed.length > 0 ? listed : await dns.reverse(address).catch((): string[] => []);
  return names.map((name) => name.replace(/\.$/, ""));
}
