/** What the data directory of a managed member contributes to its settings: where the data is, and whose it is. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { attempt } from "../base/attempt";
import { crc32c } from "../base/checksum";
import { firstLabel } from "../base/net/host-url";
import { isLoopbackHost } from "../base/net/loopback";
import { BadUsage } from "./settings";

/** `bootstrap/managed/volume.ts` writes this file, and reports what is wrong with it. */
export const volumeFileName = "managed.json";

export function noteChecksumOf(note: unknown): number {
  return crc32c(Buffer.from(JSON.stringify(note) ?? ""));
}

export interface Note {
  readonly member?: { readonly name: string };
  readonly members?: readonly { readonly name: string; readonly peerUrls: readonly string[] }[];
}

/** Empty if the file is damaged. */
export function noteOf(text: string): Note {
  const { checksum, note = {} } = Object(attempt(() => JSON.parse(text)));
  return checksum === noteChecksumOf(note) ? note : {};
}

export function noteIn(directory: string): Note {
  return attempt(() => noteOf(readFileSync(join(directory, volumeFileName), "utf8"))) ?? {};
}

export const nameOfHost = (hostName: string): string => firstLabel(hostName) ?? hostName;

export interface StoredMember {
  readonly name: string;
  readonly peerUrl: string | undefined;
}

/**
 * The member of a volume, which keeps its name when the host name changes. Undefined if the host has the name of another
 * member, so that the start refuses the swapped volume.
 */
export function storedMember({ member, members }: Note, hostName: string): StoredMember | undefined {
  const host = nameOfHost(hostName);
  // Release 0.5.0 did not store the other members.
  const mayBeSwapped = host !== member?.name && (members?.some(({ name }) => name === host) ?? true);
  if (member === undefined || (mayBeSwapped && !isLoopbackHost(host))) return undefined;
  return { name: member.name, peerUrl: members?.find(({ name }) => name === member.name)?.peerUrls[0] };
}

const hasData = (directory: string): boolean =>
  noteIn(directory).member !== undefined || existsSync(join(directory, "log"));

/**
 * The data directory without `--data-dir`. It depends on whether `--name` is given, but a member must find its data when that
 * flag is added, changed or dropped. Throws {@link BadUsage} if the member might start empty beside its data.
 */
export function managedDataDirectory(givenName: string, hostName: string, isLocalCluster: boolean): string {
  const usual = `${givenName || "default"}.keelson`;
  if (hasData(usual)) return usual;
  const nameIn = (directory: string) => noteIn(directory).member?.name ?? directory.replace(/\.keelson$/, "");
  // Members that share a machine have directories side by side.
  const ownNames = new Set([givenName, ...(isLocalCluster ? [] : [hostName])].map(nameOfHost));
  const others = directoriesHere().filter(
    (one) => hasData(one) && (givenName === "" || ownNames.has(nameOfHost(nameIn(one)))),
  );
  const own = others.find((one) => nameIn(one) === (givenName || nameOfHost(hostName)));
  if (own !== undefined || others.length === 0) return own ?? usual;
  throw new BadUsage(
    `--data-dir is required, because ${others.join(", ")} may contain this member's data; specify that directory, or ` +
      `${usual} to start without data`,
  );
}

function directoriesHere(): string[] {
  // The start reports a working directory that cannot be used.
  return attempt(() => readdirSync(".").filter((name) => name.endsWith(".keelson"))) ?? [];
}
