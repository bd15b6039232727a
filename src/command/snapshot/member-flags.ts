/** A restore or a migration creates the data directory of a member. These flags describe that member. */
import { bumpMin } from "../../backup/revision-bump";
import { BadUsage } from "../../config/bad-usage";
import { parseEndpoints } from "../../config/endpoint";
import { boolean, custom, text } from "../../config/flag-types";
import { initialCluster, memberName } from "../../config/flags";
import type { InitialMember } from "../../member/membership/bootstrap";
import { directory, flag, textAs, type ValuesOf, wholeNumber } from "../framework/flag";
import type { NewMember } from "./restore";

export const memberFlags = {
  "wal-dir": flag(directory, "directory for the Raft log, if the member uses a separate one"),
  name: flag(memberName, "this member's name", { fallback: "default" }),
  "initial-cluster": flag(initialCluster, "all members of the new cluster"),
  "initial-advertise-peer-urls": flag(
    custom("urls", (urls) => parseEndpoints(urls, "advertise-peer", false).map(({ url }) => url)),
    "this member's peer URLs (default: http://localhost:2380, or its URLs in --initial-cluster)",
  ),
  "initial-cluster-token": flag(
    text,
    "token that determines the new cluster ID (default: derived from the data)",
  ),
  "bump-revision": flag(
    wholeNumber(0, Number.MAX_SAFE_INTEGER),
    "increase the revision by this amount, so that clients never see a revision twice",
    { fallback: "0" },
  ),
  "mark-compacted": flag(
    boolean,
    "mark the new revision as compacted, which cancels earlier watches; requires --bump-revision",
  ),
};

export type MemberFlags = ValuesOf<typeof memberFlags>;

export const skipHashCheckFlag = flag(
  boolean,
  "accept a file whose SHA-256 checksum is missing or does not match",
);

/** The flags that `keelson snapshot restore` and `etcdutl snapshot restore` share. */
export const restoreFlags = {
  ...memberFlags,
  "skip-hash-check": skipHashCheckFlag,
  "ignore-corrupt-alarm": flag(boolean, "accept a snapshot that etcd saved during a CORRUPT alarm"),
  "initial-memory-map-size": flag(textAs("bytes"), "ignored; accepted for compatibility with etcdutl"),
};

/** Unlike etcdutl and a migration, `keelson snapshot restore` raises the revision and compacts by default. */
export const raisingFlags = {
  "bump-revision": flag(
    memberFlags["bump-revision"].type,
    `increase the revision by this amount, so that clients never see a revision twice; 0 keeps the revisions and the history (default ${bumpMin})`,
  ),
  "mark-compacted": flag(
    boolean,
    "mark the new revision as compacted, which cancels earlier watches (default true, unless --bump-revision is 0)",
  ),
};

export function withRaise<Flags extends ValuesOf<typeof raisingFlags>>(
  flags: Flags,
): Flags & { readonly bumpRevision: number } {
  const { bumpRevision = bumpMin, markCompacted = bumpRevision > 0 } = flags;
  return { ...flags, bumpRevision, markCompacted };
}

export function newMemberOf(dataDirectory: string, flags: MemberFlags): NewMember {
  if (flags.markCompacted === true && flags.bumpRevision === 0)
    throw new BadUsage("--mark-compacted requires --bump-revision above 0");
  return {
    dataDirectory,
    walDirectory: flags.walDir || undefined,
    name: flags.name,
    initialCluster: membersOf(flags),
    clusterToken: flags.initialClusterToken,
    bumpRevision: flags.bumpRevision,
    markCompacted: flags.markCompacted ?? false,
  };
}

/** The members of the new cluster. Throws unless --initial-cluster lists this member with its advertised peer URLs. */
function membersOf({
  name,
  initialCluster,
  initialAdvertisePeerUrls: own,
}: MemberFlags): readonly InitialMember[] {
  if (initialCluster === undefined) return [{ name, peerUrls: own ?? ["http://localhost:2380"] }];
  const refuse = (problem: string): never => {
    throw new BadUsage(`--initial-cluster: ${problem}`);
  };
  const urls = initialCluster.flatMap(({ peerUrls }) => peerUrls);
  const twice = urls.find((url, at) => urls.indexOf(url) !== at);
  if (twice !== undefined) refuse(`duplicate URL ${twice}; each member must have unique URLs`);
  const listed = initialCluster.find((member) => member.name === name)?.peerUrls;
  if (listed === undefined) {
    const names = initialCluster.map((member) => member.name).join(", ");
    refuse(`this member's name, "${name}", is not in the list; set --name to one of ${names}`);
  } else if (own !== undefined && new Set(own).symmetricDifference(new Set(listed)).size > 0) {
    refuse(`the URLs of "${name}" differ from --initial-advertise-peer-urls; they must match`);
  }
  return initialCluster;
}
