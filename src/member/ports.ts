/** Everything through which a member uses the outside world, so that tests and the simulator can replace it. */
import type { Database } from "bun:sqlite";
import type { DataKeys } from "../base/crypto/data-keys";
import type { EntryCompressor } from "../base/compression/entry-compressor";
import type { FeatureLevels } from "../base/feature-level";
import type { ClusterId, LogIndex, MemberId, Term } from "../base/ids";
import type { Rng } from "../base/rng";
import type { Compress } from "../base/compression/zstd";
import type { StateMachine } from "../state/state-machine";
import type { PeerMessage } from "./requests/peer-message";
import type { Clock, Disk } from "../base/ports";
import type { StartingSnapshot, DatabaseJobs } from "../storage/ports";

/** The URLs at which another member accepts its peers. */
export interface PeerAddress {
  readonly id: MemberId;
  readonly peerUrls: readonly string[];
}

/** The last entry of a Raft log. */
export interface LogEnd {
  readonly index: LogIndex;
  readonly term: Term;
}

/** What a member does with requests of other members. Called by the transport. */
export interface PeerHandler {
  /** Compresses the entries of appends. It is shared with the member's log. */
  readonly compressor?: EntryCompressor | undefined;
  /**
   * Receives a message. The transport has checked that it comes from a member of this cluster and is addressed to this
   * one. Once a message from a restarted peer has arrived, no message from before its restart follows.
   */
  receive(message: PeerMessage): void;
  /**
   * Serves a peer's {@link Peers.fetchPiece}: reads up to `bytesMax` bytes of the file `name`, starting at `offset`.
   * The result is empty at the end of the file, or if the file does not exist. A rate limit may delay the read.
   */
  readPiece(from: MemberId, name: string, offset: number, bytesMax: number): Promise<Uint8Array>;
  /**
   * Whether the member `id` was removed from the cluster. The transport refuses all connections from a removed member
   * and tells it why.
   */
  isRemoved(id: MemberId): boolean;
  /** Called when a peer says that this member was removed from the cluster. */
  removed(by: MemberId): void;
  /**
   * Whether the member `id` is known to have had data before. If such a member connects without data, the transport
   * refuses it and tells it why.
   */
  hasLived?(id: MemberId): boolean;
  /** Called when the peer `by` refuses this member because this member has lost its data. See `hasLived`. */
  lostData?(by: MemberId): void;
  /**
   * Whether a process of the member `id` whose log ends at `logEnd` is refused as an old copy. The transport tells it why.
   * `isSecondProcess` is true while another process of that member is connected.
   */
  isOutdatedCopy?(id: MemberId, logEnd: LogEnd, isSecondProcess: boolean): boolean;
  /** Called when a peer refuses this process as an outdated copy. See `isOutdatedCopy`. */
  outdatedCopy?(): void;
  /**
   * Called when a peer was refused because it is not in the local member list, although its cluster id is right. This
   * member may simply not have applied the entry that added the peer. The peer may even be the leader. To let the peer
   * connect, pass its address to {@link Peers.setMembers}.
   */
  unknownMember?(address: PeerAddress): void;
}

/** What this member tells about itself in each handshake with a peer. */
export interface PeerIdentity {
  readonly clusterId: ClusterId;
  readonly memberId: MemberId;
  /** Random number that differs for each run of the process. */
  readonly incarnation: bigint;
  /** The peer URLs of this member, for peers that do not know it yet. */
  readonly peerUrls?: () => readonly string[];
  /** Whether this member has no data yet, apart from the log entries that bootstrap the cluster. */
  readonly isFresh?: () => boolean;
  readonly logEnd?: () => LogEnd;
  readonly levels: () => FeatureLevels;
}

/**
 * Connections to the other members. `send` never blocks and may lose messages: when a
 * queue is full, new ones are dropped.
 */
export interface Peers {
  /** Starts to accept connections from peers and to dial them. Called once, before anything is sent. */
  start(identity: PeerIdentity, handler: PeerHandler): void;
  /**
   * Sets the list of all other members. Members that are not in it are disconnected.
   * Called again after each change.
   */
  setMembers(members: readonly PeerAddress[]): void;
  /**
   * Sends messages. Messages to the same member stay in order as long as the connection lasts. Returns false if a
   * message was dropped because there is no connection or the queue is full. True does not guarantee delivery.
   */
  send(messages: readonly PeerMessage[]): boolean;
  /** Sends the buffered messages now. Called before work that would delay them. */
  flush?(): void;
  /**
   * Downloads up to `bytesMax` bytes of the file `name` from the peer `from`, starting at `offset`. The result is empty
   * at the end of the file. Downloads use a separate connection, so messages never queue behind them. Rejects if the
   * peer is unreachable or refuses.
   */
  fetchPiece(from: MemberId, name: string, offset: number, bytesMax: number): Promise<Uint8Array>;
  /** When the peer `id` became active, as a monotonic time. Undefined while no messages arrive from that peer. */
  activeSinceMs(id: MemberId): number | undefined;
  /**
   * The newest feature level that the peer `id` announced in its handshake, which is limited by its release and by
   * `--hold-feature-level`. Undefined while no messages come from it.
   */
  newestLevel(id: MemberId): number | undefined;
  /**
   * Whether the peer `id` is running, but is rejected because its release or its `--hold-feature-level` does not allow
   * the required feature level.
   */
  isIncompatible?(id: MemberId): boolean;
  /** Whether all addresses of the peer `id` refuse connections, which means that no process listens there. */
  isAbsent?(id: MemberId): boolean;
  close(): Promise<void>;
}

export interface Ports {
  readonly clock: Clock;
  readonly rng: Rng;
  readonly disk: Disk;
  readonly peers: Peers;
  readonly compress: Compress;
  /** Opens the state database at `path`. Creates it if it does not exist. */
  openDatabase(path: string): Database;
  /**
   * Called after a database commit failed on a full disk. `waitingBytes` is the size of the uncommitted rows. Returns
   * whether the disk now has space for them, and reserves that space if possible.
   */
  hasCommitSpace(database: Database, waitingBytes: number): boolean;
  /** Creates the object that makes checkpoints and copies of the database outside the event loop. */
  startDatabaseJobs(path: string, state: StateMachine): DatabaseJobs;
  /**
   * Begins a snapshot of the committed data in the database at `path`. Compaction must not remove rows from the table
   * `revisions` until the callback `closed` has run, or `copyToDisk` has resolved. The returned `close` may be called before `ready` resolves.
   */
  beginSnapshot(
    path: string,
    closed: () => void,
    onDamage?: (error: Error) => void,
    keys?: DataKeys,
  ): StartingSnapshot;
}
