/** Decides which problems a running member reports to the operator, because it cannot fix them itself. */
import { bytesOf, written } from "../../base/text/format";
import type { Waiting } from "../../member/managed/protocol";
import { keepData } from "../../base/text/keep-data";

export interface NoticeFacts {
  readonly name: string;
  readonly dataDirectory: string;
  /** The member's registered peer URL, while the other members cannot connect to it. */
  readonly unreachableAt: string | undefined;
  readonly isVoter: boolean;
  /** Whether the member is waiting for disk space. */
  readonly isStuck: boolean;
  /** The free space that the leader's snapshot requires, if the snapshot does not fit. */
  readonly requiredBytes: number | undefined;
  /** The name of a peer that has been running as a separate cluster since a forced recovery. */
  readonly outsider: string | undefined;
  /** The folders with old data that only an operator deletes. */
  readonly keptFolders: readonly string[];
}

export function noticesOf(facts: NoticeFacts): Waiting[] {
  const { name, unreachableAt, requiredBytes, outsider, keptFolders } = facts;
  const isFullLearner = !facts.isVoter && (requiredBytes !== undefined || facts.isStuck);
  const notices: Waiting[] = [];
  if (unreachableAt !== undefined) notices.push(notReachable(name, unreachableAt));
  if (isFullLearner) notices.push(lacksSpace(name, facts.dataDirectory, requiredBytes));
  if (outsider !== undefined) notices.push(split(outsider));
  if (keptFolders.length > 0) notices.push(kept(name, keptFolders));
  return notices;
}

const split = (name: string): Waiting => ({
  reason: "other-cluster",
  member: name,
  message:
    `${name} runs as a separate cluster since a forced recovery; stop it, save any writes that it has ` +
    `accepted, empty its data directory and any --wal-dir, and start it without --force-new-cluster-on. ${keepData}`,
});

const kept = (name: string, folders: readonly string[]): Waiting => ({
  reason: "not-empty",
  member: name,
  message:
    `${name} retains ${folders.join(", ")}, which may contain writes that the cluster does not have; ` +
    "recover what you need with `keelson snapshot restore`, and then delete it",
});

const notReachable = (name: string, url: string): Waiting => ({
  reason: "unreachable",
  member: name,
  message:
    `${name} is not reachable at its registered peer URL ${url}, and the other members have confirmed no other ` +
    "address; check DNS and firewalls, or restart it with --initial-advertise-peer-urls",
});

function lacksSpace(name: string, directory: string, requiredBytes: number | undefined): Waiting {
  const amount = requiredBytes === undefined ? "more" : `${written(bytesOf(requiredBytes))} of`;
  const message =
    `the learner ${name} requires ${amount} free disk space in ${directory} to catch up; free up space or ` +
    "enlarge the disk";
  return { reason: "disk", member: name, message };
}
