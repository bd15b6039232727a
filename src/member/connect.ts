/** Connects a member to the peer transport. The transport gets the member's identity and its message handlers. */
import { LostEntriesError } from "../consensus/lost-entries";
import type { BriefStatus } from "../consensus/raft";
import { type ClusterId, hexId, noMember } from "../base/ids";
import type { ManagedCluster } from "./managed/managed-cluster";
import { predatesMove } from "./managed/moves";
import { foundingTerm } from "./membership/bootstrap";
import { type LevelOptions, ownLevels } from "./membership/held-level";
import type { PeerDirectory } from "./membership/peer-directory";
import { endsBefore, type RecordedReceipts } from "./membership/receipts";
import type { PeerMessage } from "./requests/peer-message";
import type { PeerHandler, Peers } from "./ports";
import type { StagedFiles } from "./restore/staged-files";
import type { StateMachine } from "../state/state-machine";
import { readKeyPiece } from "./encryption/key-exchange";
import type { DataKeys } from "../base/crypto/data-keys";
import type { FromMember } from "./parts";

/** What the transport needs from its member. */
export interface ConnectedMember extends FromMember<"id" | "view"> {
  readonly clusterId: ClusterId;
  readonly options: LevelOptions;
  readonly state: Pick<StateMachine, "featureLevel" | "cluster">;
  readonly storage: {
    readonly transfers: { readonly sender: Pick<PeerHandler, "readPiece"> };
    readonly encryption: { readonly keys: DataKeys };
    readonly restore: { readonly files: Pick<StagedFiles, "readPiece"> };
  };
  readonly raft: { briefStatus(): Pick<BriefStatus, "lastIndex" | "lastTerm"> };
}

interface ConnectParts {
  readonly member: ConnectedMember;
  readonly incarnation: bigint;
  readonly opened: Pick<PeerHandler, "compressor">;
  readonly directory: PeerDirectory;
  readonly managed: Pick<
    ManagedCluster,
    "isEnabled" | "record" | "isReportedRemoved" | "rolledBack" | "lostEntries"
  >;
  readonly receipts: Pick<RecordedReceipts, "of">;
  readonly receive: (message: PeerMessage) => void;
  /** Called when other members report that this one was removed. */
  readonly removed: () => void;
  /** Called when the process must end. */
  readonly fatal: (error: Error) => void;
}

/**
 * Starts the peer transport, whose handshake also detects a member that has lost its data.
 *
 * Such a member must not return under its old id, because it has forgotten its votes and the entries it acknowledged.
 * To the member itself, an empty or newly restored data directory looks like a first start, so its peers must detect the loss.
 *
 * A member publishes its client URLs only after it has stored entries from a leader
 * (`member/membership/publication.ts`). So data was lost if a peer knows the member's client URLs (`hasLived`), but the
 * member has no entries from a leader (`isFresh`).
 */
export function connect(
  peers: Peers,
  { member, incarnation, opened, directory, managed, receipts, receive, removed, fatal }: ConnectParts,
): void {
  const { clusterId, id: memberId, state } = member;
  const { transfers, restore } = member.storage;
  const isFresh = () => member.raft.briefStatus().lastTerm <= foundingTerm;
  const logEnd = () => {
    const { lastIndex: index, lastTerm: term } = member.raft.briefStatus();
    return { index, term };
  };
  // A learner never campaigns, so it does not forget a leader that is gone.
  const isStrandedLearner = () =>
    state.cluster.members().some(({ ID, isLearner }) => ID === memberId && isLearner) &&
    peers.activeSinceMs(member.view.leader) === undefined;
  peers.start(
    {
      clusterId,
      memberId,
      incarnation,
      peerUrls: () => state.cluster.members().find(({ ID }) => ID === memberId)?.peerURLs ?? [],
      isFresh,
      logEnd,
      levels: () => ownLevels(member.options, state.featureLevel),
    },
    {
      compressor: opened.compressor,
      receive,
      readPiece: async (from, name, offset, bytesMax) =>
        directory.isUnknown(from)
          ? new Uint8Array(0)
          : (readKeyPiece(member.storage.encryption.keys, name, offset) ??
            restore.files.readPiece(name, offset, bytesMax) ??
            transfers.sender.readPiece(from, name, offset, bytesMax)),
      isRemoved: (id) => state.cluster.isRemoved(id),
      removed(by) {
        // A peer that was forced into a cluster of its own says the same, while this cluster still works.
        if (by === member.view.leader || isStrandedLearner()) removed();
        else if (managed.isEnabled) managed.isReportedRemoved = true;
        else if (member.view.leader === noMember) removed();
      },
      hasLived: (id) =>
        state.cluster.members().some(({ ID, clientURLs }) => ID === id && clientURLs.length > 0),
      lostData(by) {
        // A peer reports that this member has lost its data, because the member had no entries from a leader at the
        // handshake. Ignore the report if such entries have arrived since.
        if (!isFresh()) return;
        if (managed.isEnabled)
          return managed.rolledBack(
            "its disk was rolled back: it has run before, but has no log entries from a leader",
          );
        const id = hexId(memberId);
        fatal(
          new Error(
            `member ${id} has already been bootstrapped according to member ${hexId(by)}, but its data ` +
              "directory is empty; start it with its original --data-dir, or remove it (keelson ctl member " +
              `remove ${id}) and start it with --join. To restore a snapshot, stop and restore all members ` +
              "before you start any of them",
          ),
        );
      },
      // The only process of a member is accepted, because its vote may be needed after all disks were restored (R18).
      isOutdatedCopy: (id, end, isSecondProcess) =>
        (isSecondProcess && endsBefore(end, receipts.of(id))) || predatesMove(managed.record, id, end),
      outdatedCopy: () => managed.lostEntries(new LostEntriesError(memberId)),
      unknownMember(address) {
        if (directory.introduce(address, member.view.leader)) peers.setMembers(directory.addresses());
      },
    },
  );
}
