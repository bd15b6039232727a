/** Describes the encryption of the members' data directories, for the console and the commands. */
import type { Condition } from "../../base/domain/condition";
import type { EncryptionReport } from "./encryption";
import type { ReportFacts } from "./report";

type Report = Pick<EncryptionReport, "state" | "progress" | "masterKeyId" | "masterKeyVerified">;

export interface EncryptedMember<Known = Report> {
  readonly name: string;
  /** Undefined if the member does not respond. */
  readonly encryption: Known | undefined;
}

export function encryptedMembers({ members }: ReportFacts) {
  return members.map(({ name, id, figures }) => ({
    name: name || id,
    encryption: figures?.encryption,
  }));
}

export function usesEncryption(members: readonly EncryptedMember[]): boolean {
  return members.some(({ encryption }) => (encryption?.state ?? "off") !== "off");
}

export function encryptionText({ encryption }: Omit<EncryptedMember, "name">): string {
  if (encryption === undefined) return "unknown";
  const { state, progress } = encryption;
  if (state === "encrypting" || state === "decrypting") return `${state} (${Math.floor(100 * progress)} %)`;
  return { off: "not encrypted", waiting: "not encrypted yet", encrypted: "encrypted" }[state];
}

/** Such as "A on m1, m2; B on m3". */
function grouped(members: readonly EncryptedMember[], textOf: (member: EncryptedMember) => string): string {
  return [...Map.groupBy(members, textOf)]
    .map(([text, group]) => `${text} on ${group.map(({ name }) => name).join(", ")}`)
    .join("; ");
}

export function statesText(members: readonly EncryptedMember[]): string {
  return grouped(members, encryptionText);
}

/** Says which master keys the members need in order to start, and whether the others can be discarded. */
export function masterKeysText(
  members: readonly EncryptedMember[],
  conditions?: readonly Condition[],
): string {
  const holders = members.filter(({ encryption }) => encryption?.masterKeyId !== undefined);
  const needed = grouped(holders, ({ encryption }) => encryption!.masterKeyId!) || "none";
  return `Master key: ${needed}. ${otherKeysText(members, conditions)}`.trim();
}

/** Without `conditions`, nothing is known about kept data, so no key is released. */
export function otherKeysText(
  members: readonly EncryptedMember[],
  conditions: readonly Condition[] | undefined,
): string {
  const unknown = members.filter(({ encryption }) => encryption === undefined).map(({ name }) => name);
  if (unknown.length > 0) return `Do not discard old keys yet: no response from ${unknown.join(", ")}.`;
  const unverified = members
    .filter(({ encryption }) => encryption?.masterKeyId !== undefined && !encryption.masterKeyVerified)
    .map(({ name }) => name);
  if (unverified.length > 0)
    return `Do not discard old keys yet: the current key is not verified on ${unverified.join(", ")}.`;
  if (conditions === undefined) return "";
  const open = conditions.filter(
    ({ name, state, reason = "" }) =>
      name === "old-keys" && state !== "verified" && !["backup-identity", "data-key"].includes(reason),
  );
  if (open.length === 0) return "No other master key is required.";
  // A member that has not searched its data directory gives no reason.
  const unclear = open.filter(({ reason }) => reason !== "master-key").map(({ memberName }) => memberName);
  if (unclear.length > 0)
    return `Do not discard old keys yet: see the old-keys check of ${unclear.join(", ")}.`;
  // Only root sees the ids.
  const kept = open.map(({ keyIds = ["one"], memberName }) => `${keyIds.join(", ")} on ${memberName}`);
  return `Members start without the old keys, but do not discard them: kept data requires ${kept.join("; ")}.`;
}
