/** Sends Raft snapshots to followers that lag, and installs those that this member receives. */
import { assert } from "../../base/assert";
import { snapshotPieceBytes } from "../../base/limits";
import type { Uses } from "../parts";
import type { StateMachine } from "../../state/state-machine";
import type { DurableLog } from "../../storage/wal/types";
import { DatabaseDamagedError } from "../../storage/jobs/job-thread";
import type { Applier } from "../applier";
import type { DamageWatch } from "../damage-watch";
import type { Housekeeping } from "../housekeeping/housekeeping";
import type { Scrub } from "../integrity/scrub";
import type { ConsensusLoop } from "../loop";
import type { MemberOptions } from "../options";
import type { PeerMessage } from "../requests/peer-message";
import type { RecordedReceipts } from "../membership/receipts";
import type { Proposals } from "../requests/proposals";
import type { Reads } from "../requests/reads";
import type { CurrentDatabase } from "./current-database";
import { generationOf } from "./generations";
import { type ReceivedState, SnapshotReceiver } from "./receiver";
import { SnapshotSender } from "./sender";
import { TransferRate } from "./transfer-rate";

interface SnapshotTransfersParts extends Uses<"ports" | "keyRing" | "raft" | "fatal" | "report"> {
  readonly options: Pick<MemberOptions, "bounds" | "compression" | "dataDirectory" | "observer">;
  readonly state: Pick<StateMachine, "appliedIndex" | "digests" | "journal">;
  readonly loop: ConsensusLoop;
  readonly log: Pick<DurableLog, "firstIndex" | "lastIndex">;
  readonly applier: Pick<Applier, "drop">;
  readonly proposals: Pick<Proposals, "skipped">;
  readonly reads: Pick<Reads, "applied">;
  readonly receipts: Pick<RecordedReceipts, "applied">;
  readonly damage: Pick<DamageWatch, "note">;
  readonly scrub: Pick<Scrub, "run">;
  readonly isDiskTight: () => boolean;
  readonly housekeeping: Pick<Housekeeping, "examineSnapshotFile" | "holdImage">;
  readonly database: Pick<CurrentDatabase, "path" | "replace" | "retire">;
}

export class SnapshotTransfers {
  readonly sender: SnapshotSender;
  readonly receiver: SnapshotReceiver;

  constructor(private readonly parts: SnapshotTransfersParts) {
    const { ports, raft, loop, log, housekeeping, database, report } = parts;
    const { clock, disk, peers } = ports;
    const { bounds, compression, dataDirectory, observer } = parts.options;
    const appliedIndex = () => parts.state.appliedIndex;
    this.sender = new SnapshotSender({
      raft,
      clock,
      isDiskTight: parts.isDiskTight,
      rate: new TransferRate({ clock, lastIndex: () => log.lastIndex, appliedIndex }),
      compress: compression === false ? undefined : ports.compress,
      // `true` allows a snapshot that lacks the newest applied entries. The follower gets those from the log.
      hold: () => housekeeping.holdImage(true),
      verifyRows: () => this.#verifyRows(),
      onFailure: (error) => parts.damage.note(error),
      // The log on disk is truncated by whole files, so it may still contain entries that Raft has already dropped.
      firstIndex: () => Math.max(log.firstIndex, raft.status().startIndex + 1),
      wake: () => loop.wake(),
      report,
    });
    this.receiver = new SnapshotReceiver({
      state: parts.state,
      clock,
      disk,
      peers,
      dataDirectory,
      pieceBytesMin: bounds?.snapshotPieceBytes ?? snapshotPieceBytes,
      appliedIndex,
      openDatabase: (path) => ports.openDatabase(path),
      keyRing: parts.keyRing,
      examine: (path) => housekeeping.examineSnapshotFile(path),
      leader: () => raft.status().leader,
      generation: () => generationOf(database.path),
      commit: (snapshot) => loop.appendSnapshot(snapshot),
      become: (received) => this.#switchTo(received),
      failed: (position) => {
        raft.snapshotInstallFailed(position);
        loop.wake();
      },
      observer,
      report,
      fatal: parts.fatal,
    });
  }

  start(): void {
    this.sender.start();
    this.receiver.start();
  }

  /** Called with each message before Raft gets it. */
  receive(message: PeerMessage): void {
    if (message.kind === "snapshot") this.receiver.announced(message.from, message.position);
    if (message.kind === "snapshot-status" && !message.ok) this.sender.refusedBy(message.from);
  }

  /**
   * Verifies all rows before a snapshot is sent. The scrub cannot finish while a commit waits for disk space. The
   * snapshot is then sent anyway, because adding a member may be how the operator recovers, and the receiver verifies
   * every row itself.
   */
  async #verifyRows(): Promise<void> {
    try {
      await this.parts.scrub.run();
    } catch (error) {
      if (error instanceof DatabaseDamagedError || !this.parts.state.journal.commitRefused) throw error;
    }
  }

  /** Replaces the state with a received snapshot, once the Raft log has durably recorded that snapshot. */
  #switchTo({ position, loaded, path }: ReceivedState): Promise<void> {
    const { state, raft, loop, applier, proposals, reads, database } = this.parts;
    return database.replace(loaded, path, (former) => {
      loop.dropQueue();
      applier.drop();
      assert(
        state.appliedIndex === position.index,
        `the snapshot for entry ${position.index} contains the state at entry ${state.appliedIndex}`,
      );
      raft.snapshotInstalled(position);
      this.parts.receipts.applied();
      proposals.skipped(position.term);
      reads.applied(position.index);
      database.retire(former);
    });
  }

  /** Stops all transfers. An incomplete download is kept for the next start. */
  stop(): void {
    this.receiver.stop();
    this.sender.stop();
  }
}
