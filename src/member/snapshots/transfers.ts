/** Sends and receives snapshots between members, and replaces this member's state with a received or restored one. */
import { dirname, join } from "node:path";
import { assert } from "../../base/assert";
import type { Raft } from "../../consensus/raft";
import type { SnapshotPosition } from "../../consensus/types";
import { type LogIndex, type MemberId, noMember } from "../../base/ids";
import { retiredStateMs } from "../../base/limits";
import type { LoadingState, RetiredState } from "../../state/database/generation";
import type { RestoreEntry } from "../../state/restore/graft";
import type { StateMachine } from "../../state/state-machine";
import type { DurableLog } from "../../storage/wal/types";
import type { WatchHub } from "../../watch/hub";
import type { Applier } from "../applier";
import type { DamageWatch } from "../damage-watch";
import type { Housekeeping } from "../housekeeping/housekeeping";
import type { Lessor } from "../leases/lessor";
import type { ConsensusLoop } from "../loop";
import type { MemberOptions } from "../options";
import type { PeerMessage } from "../requests/peer-message";
import type { CancelTimer, OnCancel, PinnedSnapshot, Ports } from "../../ports";
import type { Proposals } from "../requests/proposals";
import type { Reads } from "../requests/reads";
import type { SpaceGuard } from "../space/space-guard";
import { databaseName, generationOf, removeOpenGeneration } from "./generations";
import { PinnedSnapshots } from "./pinned";
import { type ReceivedState, type ReceivingStatus, SnapshotReceiver } from "./receiver";
import { Restorer } from "../restore/restorer";
import { type SendingStatus, SnapshotSender } from "./sender";
import { StagedFiles } from "../restore/staged-files";

/** The parts of a member that snapshots use. */
interface SnapshotsHost {
  readonly id: MemberId;
  readonly options: Pick<MemberOptions, "dataDirectory" | "observer">;
  readonly state: StateMachine;
  readonly hub: Pick<WatchHub, "flush" | "reset">;
  readonly leases: Pick<Lessor, "demote">;
  readonly damage: Pick<DamageWatch, "note">;
  readonly space: Pick<SpaceGuard, "measureDatabase">;
  readonly housekeeping: Pick<
    Housekeeping,
    "examineSnapshotFile" | "holdImage" | "holding" | "releaseJobs" | "useJobs"
  >;
  /** Resolves after pending I/O was handled. */
  yield(): Promise<void>;
}

interface SnapshotsParts {
  readonly member: SnapshotsHost;
  readonly ports: Ports;
  readonly raft: Raft;
  readonly loop: ConsensusLoop;
  readonly log: DurableLog;
  readonly applier: Applier;
  readonly proposals: Proposals;
  readonly reads: Reads;
  readonly databasePath: string;
  /** Called when the members have changed. */
  readonly configurationChanged: () => void;
  /** Called when users, roles and permissions were replaced. */
  readonly authChanged: () => void;
  readonly report: (level: "info" | "warn", message: string, fields?: Record<string, unknown>) => void;
  readonly fatal: (error: unknown) => void;
}

/** How often to check whether reads of the old state have finished, after a snapshot has replaced it. */
const retiredPollMs = 100;
const replacedReason = "a snapshot takes the place of the state";

export class Snapshots {
  readonly sender: SnapshotSender;
  readonly receiver: SnapshotReceiver;
  readonly staged: StagedFiles;
  readonly #restorer: Restorer;
  readonly #replacedListeners = new Set<() => void>();
  readonly #parts: SnapshotsParts;
  readonly #pinned: PinnedSnapshots;
  #databasePath: string;
  /** The old state that the last snapshot replaced. It is kept open for reads that are still running. */
  #retired: { readonly state: RetiredState; readonly path: string; readonly cancel: CancelTimer } | undefined;
  #stopped = false;

  constructor(parts: SnapshotsParts) {
    const { member, ports, raft, loop, log, report } = parts;
    const { clock, disk, peers } = ports;
    const { dataDirectory, observer } = member.options;
    this.#parts = parts;
    this.#databasePath = parts.databasePath;
    this.#pinned = new PinnedSnapshots({
      state: member.state,
      clock,
      beginSnapshot: ports.beginSnapshot,
      databasePath: () => this.#databasePath,
      holding: () => member.housekeeping.holding,
      observer,
      onDamage: (error) => member.damage.note(error),
      fatal: parts.fatal,
    });
    this.staged = new StagedFiles(dataDirectory, ports, () =>
      // A lagging member's member list may not include the leader yet.
      [...new Set([raft.status().leader, ...member.state.members().map(({ ID }) => ID)])].filter(
        (id) => id !== member.id && id !== noMember,
      ),
    );
    this.#restorer = new Restorer({
      ports,
      dataDirectory,
      files: this.staged,
      databasePath: () => this.#databasePath,
      checkpoint: async () => (await member.housekeeping.holdImage()).close(),
      become: (loaded, path, aside) => this.#becomeRestored(loaded, path, aside),
      wake: () => loop.wake(),
      report,
      fatal: parts.fatal,
    });
    this.sender = new SnapshotSender({
      raft,
      clock,
      disk,
      dataDirectory,
      // `true` allows a snapshot that lacks the newest applied entries. The follower gets those from the log.
      hold: () => member.housekeeping.holdImage(true),
      onFailure: (error) => member.damage.note(error),
      // The log on disk is truncated by whole files, so it may still contain entries that Raft has already dropped.
      firstIndex: () => Math.max(log.firstIndex, raft.status().startIndex + 1),
      wake: () => loop.wake(),
      report,
    });
    this.receiver = new SnapshotReceiver({
      clock,
      disk,
      peers,
      dataDirectory,
      openDatabase: (path) => ports.openDatabase(path),
      examine: (path) => member.housekeeping.examineSnapshotFile(path),
      leader: () => raft.status().leader,
      generation: () => generationOf(this.#databasePath),
      commit: (snapshot) => loop.appendSnapshot(snapshot),
      become: (received) => this.#become(received),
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
  }

  /** Begins a snapshot in etcd's format that includes all applied entries. The caller must close the snapshot. */
  pin(onCancel?: OnCancel): Promise<PinnedSnapshot> {
    return this.#pinned.pin(onCancel);
  }

  /** Like {@link pin}, but reads the old database that a restore has replaced. `restore` is the restore's id. */
  pinBefore(restore: string, onCancel: OnCancel): Promise<PinnedSnapshot> {
    const snapshot = this.#parts.ports.beginSnapshot(
      join(this.staged.pathOf(restore, "before"), databaseName),
      () => {},
    );
    onCancel(() => snapshot.close());
    return snapshot.ready;
  }

  /**
   * Commits the open SQLite transaction, so that another connection sees all applied entries. Then calls `read` with
   * the database's path. Compaction removes no rows until the promise from `read` settles.
   */
  whilePinned<Outcome>(read: (path: string) => Promise<Outcome>): Promise<Outcome> {
    return this.#pinned.during(read);
  }

  /**
   * Starts or continues applying a restore entry. Does nothing while a snapshot from the leader is being
   * received, because that snapshot already includes the restore.
   */
  restore(entry: RestoreEntry): void {
    if (this.receiver.status === undefined) this.#restorer.apply(entry);
  }

  /** True while this member cannot apply entries, because its disk has no space for a committed restore. */
  get restoreNeedsSpace(): boolean {
    return (this.#restorer.blockedIndex ?? 0) > this.#parts.member.state.appliedIndex;
  }

  /** Calls `listener` after a restore has replaced the store. Returns a function that removes the listener. */
  onReplaced(listener: () => void): () => void {
    this.#replacedListeners.add(listener);
    return () => this.#replacedListeners.delete(listener);
  }

  /** The index of the oldest entry in the log on disk. */
  get firstLoggedIndex(): LogIndex {
    return this.#parts.log.firstIndex;
  }

  /** Called with each message before Raft gets it. */
  receive(message: PeerMessage): void {
    if (message.kind === "snapshot") this.receiver.announced(message.from, message.position);
    if (message.kind === "snapshot-status" && !message.ok) this.sender.refusedBy(message.from);
  }

  install(position: SnapshotPosition): void {
    this.receiver.install(position, this.#restorer.attempt);
  }

  wanted(): void {
    this.sender.wanted();
  }

  readPiece(from: MemberId, name: string, offset: number, bytesMax: number): Promise<Uint8Array> {
    const staged = this.staged.readPiece(name, offset, bytesMax);
    return staged === undefined
      ? this.sender.readPiece(from, name, offset, bytesMax)
      : Promise.resolve(staged);
  }

  /** The log must keep all entries after this index, because a follower needs them after installing a snapshot. */
  get keepFrom(): LogIndex | undefined {
    return this.sender.keepFrom;
  }

  get status(): {
    readonly sending: readonly SendingStatus[];
    readonly receiving: ReceivingStatus | undefined;
  } {
    return { sending: this.sender.status, receiving: this.receiver.status };
  }

  /**
   * Replaces the state with a received snapshot, once the Raft log has durably recorded that snapshot. All
   * parts of the member switch to the new state in the same turn of the event loop.
   */
  async #become({ position, loaded, path }: ReceivedState): Promise<void> {
    const { member, raft, loop, applier, proposals, reads } = this.#parts;
    await member.housekeeping.releaseJobs(replacedReason);
    if (this.#stopped) return loaded.generation.database.close();
    loop.dropQueue();
    applier.drop();
    const formerPath = this.#databasePath;
    const retired = this.#replace(loaded, path);
    const { appliedIndex } = member.state;
    assert(
      appliedIndex === position.index,
      `the snapshot of ${position.index} holds the state of ${appliedIndex}`,
    );
    raft.snapshotInstalled(position);
    proposals.skipped(position.term);
    reads.applied(position.index);
    this.#retire(retired, formerPath);
    this.#goOn();
  }

  /**
   * Switches to the restored state. Reads still running on the old state fail.
   *
   * The old database's folder must be renamed to `aside` before `#goOn` lets log truncation resume. Until the rename,
   * a restart would open the old database and would have to replay the restore entry from the log.
   */
  async #becomeRestored(loaded: LoadingState, path: string, aside: string): Promise<void> {
    const { member, ports } = this.#parts;
    await member.housekeeping.releaseJobs(replacedReason);
    if (this.#stopped) return loaded.generation.database.close();
    const former = { folder: dirname(this.#databasePath), database: member.state.database };
    this.#replace(loaded, path).refuseReaders();
    former.database.close(true);
    ports.disk.rename(former.folder, aside);
    for (const folder of [aside, former.folder]) ports.disk.syncDirectory(dirname(folder));
    this.#goOn();
    for (const listener of this.#replacedListeners) listener();
  }

  #replace(loaded: LoadingState, path: string): RetiredState {
    const { state, hub } = this.#parts.member;
    this.#pinned.closeAll(replacedReason);
    this.#removeRetired();
    hub.flush();
    const retired = state.replace(loaded);
    this.#databasePath = path;
    hub.reset(state.history);
    return retired;
  }

  /** Tells the other parts of the member about the new state. */
  #goOn(): void {
    const { member, ports, loop, configurationChanged, authChanged } = this.#parts;
    member.housekeeping.useJobs(ports.startDatabaseJobs(this.#databasePath, member.state));
    member.leases.demote();
    member.space.measureDatabase();
    configurationChanged();
    authChanged();
    loop.wake();
  }

  /** Waits up to `retiredStateMs` for reads of the old state to finish, then removes the old state's folder. */
  #retire(state: RetiredState, path: string): void {
    const { clock } = this.#parts.ports;
    const deadlineMs = clock.monotonicMs() + retiredStateMs;
    const look = (): void => {
      const cancel = clock.after(retiredPollMs, () => {
        if (this.#stopped) return;
        if (state.readers > 0 && clock.monotonicMs() < deadlineMs) return look();
        this.#removeRetired();
      });
      this.#retired = { state, path, cancel };
    };
    look();
  }

  #removeRetired(): void {
    const retired = this.#retired;
    if (retired === undefined) return;
    this.#retired = undefined;
    retired.cancel();
    void this.#remove(retired.state, retired.path);
  }

  async #remove(state: RetiredState, path: string): Promise<void> {
    const { member, ports, report } = this.#parts;
    const { disk } = ports;
    // Make the remaining reads fail before the old database file is truncated. Otherwise they would report a corrupt
    // database.
    state.refuseReaders();
    try {
      await removeOpenGeneration(
        dirname(dirname(path)),
        generationOf(path),
        disk,
        () => member.yield(),
        () => state.close(),
      );
    } catch (error) {
      if (this.#stopped) return;
      report("warn", "could not remove the state that a snapshot replaced; the next start does", {
        path,
        error: String(error),
      });
    }
  }

  #closeRetired(): void {
    const retired = this.#retired;
    if (retired === undefined) return;
    this.#retired = undefined;
    retired.cancel();
    retired.state.close();
  }

  /** Stops all snapshot transfers. Their incomplete files are removed when the member next starts. */
  stop(): void {
    this.#stopped = true;
    this.#pinned.stop();
    this.#restorer.stop();
    this.receiver.stop();
    this.sender.stop();
    this.#closeRetired();
  }
}
