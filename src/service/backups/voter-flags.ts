/** Asks the voting members which backup flags they were started with, and where they run. */
import { type Static, Type } from "@sinclair/typebox";
import type { VoterSite } from "../../backup/copies";
import { hex16, hexId, type MemberId } from "../../base/ids";
import type { MemberWith } from "../../member/member";
import { emptyObject, json, peerMethod } from "../../member/requests/peer-method";

/** The values are normalized, so that equivalent flags compare as equal. Each is absent if its flag is not set. */
const BackupFlagsShape = Type.Object({
  schedule: Type.Optional(Type.String()),
  recipients: Type.Optional(Type.String()),
  /** Whether its flags would keep this member from writing to a scheduled destination. */
  isSuspended: Type.Boolean(),
  site: Type.Optional(Type.Object({ directory: Type.String(), machine: Type.String() })),
  /** The destinations at which it would look for backups before it starts empty. */
  guarded: Type.Optional(Type.Array(Type.String())),
});
export type BackupFlags = Readonly<Static<typeof BackupFlagsShape>>;

/** Unknown up to release 0.6.0. */
export const backupFlagsMethod = peerMethod("backup-flags", emptyObject, json(BackupFlagsShape), 1_000);

export interface Voter {
  readonly id: MemberId;
  readonly name: string;
  /** Undefined if the member has not responded. */
  readonly flags: BackupFlags | undefined;
}

export function sitesIn(voters: readonly Voter[]): VoterSite[] {
  return voters.map(({ id, flags }) => ({
    member: hexId(id),
    hasResponded: flags !== undefined,
    site: flags?.site,
  }));
}

/** Returns the voters as of the last response, so one that was promoted meanwhile is not overlooked. */
export async function askVoters(member: MemberWith<"cluster" | "state">): Promise<Voter[]> {
  const answers = await member.calls.callAll(backupFlagsMethod, undefined);
  return member.state.cluster
    .members()
    .filter(({ isLearner }) => !isLearner)
    .map(({ ID, name }) => ({
      id: ID,
      name: name || hex16(ID),
      flags: answers.find(({ id }) => id === ID)?.response,
    }));
}
