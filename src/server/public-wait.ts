/** The fixed sentences that tell callers without a login why the member is waiting. */
import { type PublicText, publicText } from "../base/text/public-text";
import type { PublicWait } from "../console/waiting-page";
import { membersDown, membersIdle } from "../member/managed/lost-quorum";
import type { WaitCause, WaitReason } from "../member/managed/protocol";
import { containsBackups } from "./restore-from/empty-start";

export interface WaitingState {
  readonly reason: WaitReason | "master-key" | "starting";
  /** For the log and for holders of the cluster secret. It may quote anything. */
  readonly message: string;
  readonly cause?: WaitCause;
}

const sentences: Readonly<Record<WaitingState["reason"], PublicText>> = {
  "back-off": publicText`this member was repaired recently, so its next repair is delayed`,
  busy: publicText`waiting to join the cluster`,
  "catching-up": publicText`this member is downloading the cluster's data`,
  configuration: publicText`the flags do not match the data directory`,
  discovery: publicText`--peers cannot be resolved, or does not include this member`,
  disk: publicText`the data directory is full or not writable`,
  duplicate: publicText`another member has the same name, peer URL or data`,
  forming: publicText`the members are forming a cluster, or restoring its data`,
  "master-key": publicText`waiting for the master key`,
  "missing-members": publicText`the cluster has fewer members than its intended size`,
  "no-place": publicText`the cluster is already at its intended size`,
  "no-quorum": publicText`waiting for a quorum`,
  "not-empty": publicText`existing data prevents forming or joining a cluster`,
  "not-managed": publicText`some members are running without --peers`,
  "other-cluster": publicText`the members have the data of different clusters`,
  paused: publicText`automatic actions are paused`,
  removed: publicText`this member was removed from the cluster`,
  restore: publicText`a backup cannot be restored, or its destination cannot be checked`,
  "size-mismatch": publicText`--cluster-size does not match the other members or --peers`,
  starting: publicText`the member is starting`,
  unreachable: publicText`a peer is unreachable, or rejects this member`,
};

/** These causes have fixed remedies, which the waiting page explains. */
const remedied = new Map<WaitCause | undefined, PublicText>([
  ["has-backups", publicText`the backup destination${containsBackups}`],
  ["members-down", membersDown.message],
  ["members-idle", membersIdle.message],
  [
    "unlisted-cluster",
    publicText`this may be a copied or reused machine, because --peers lists no current member of its cluster`,
  ],
]);

export function publicWaitOf({ reason, cause }: WaitingState, hasSecret: boolean): PublicWait {
  const hint = hasSecret
    ? publicText`For details, see the member's log, or run keelson status with --cluster-secret-file`
    : publicText`For details, see the member's log`;
  return { reason, cause, sentence: remedied.get(cause) ?? sentences[reason], hint };
}
