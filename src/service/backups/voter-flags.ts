/** Asks the voting members where they run, and which destinations their flags guard. */
import { type Static, Type } from "@sinclair/typebox";
import type { VoterSite } from "../../backup/copies";
import { hex16, hexId, type MemberId } from "../../base/ids";
import type { MemberWith } from "../../member/member";
import { emptyObject, json, peerMethod } from "../../member/requests/peer-method";

const BackupFlagsShape = Type.Object({
  /** Always false. Release 0.8.0 requires it. */
  isSuspended: Type.Boolean(),
  site: Type.Optional(Type.Object({ directory: Type.String(), machine: Type.String() })),
  /** The destinations at which it would look for backups before it starts empty. */
  guarded: Type.Optional(Type.Array(Type.String())),
});
export type BackupFlags = Readonly<Static<typeof BackupFlagsShape>>;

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
