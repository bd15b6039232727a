/** Leads a restore through its steps, on the member that has the snapshot. `README.md` describes the steps. */
import { isMajority } from "../../base/domain/majority";
import { GrpcCode, messageOf, refuse, StoreError } from "../../base/errors";
import { bytesOf, written } from "../../base/text/format";
import { restoreKeepsLocksLevel } from "../../base/feature-level";
import { hex16, type MemberId, type Revision } from "../../base/ids";
import { type Restore, storedRestore, storedRestores } from "../../state/restore/restores";
import { deleteRestore, type RestoreCaller, type RestoreHost, saveRestore } from "./host";
import type { RestoreProgress } from "./progress";
import type { StagedFiles } from "./staged-files";

export type DoneRestore = Restore & Required<Pick<Restore, "done">>;
export type RestoreRequest = Pick<
  Restore,
  | "source"
  | "snapshotRevision"
  | "bytes"
  | "sha256"
  | "dataKeys"
  | "withUsers"
  | "keepsAuth"
  | "reset"
  | "confirmed"
>;

/** Who has asked for the restore, and follows its progress. */
export interface RestoreJob {
  readonly caller: RestoreCaller;
  readonly canceled: boolean;
  progress(done: number, total: number): void;
}

const retryMs = 250;

export class RestoreCoordinator {
  constructor(
    private readonly member: RestoreHost,
    private readonly files: StagedFiles,
    private readonly progress: RestoreProgress,
  ) {}

  /** Lists the completed restores that this member's state still has a named record for, newest first. */
  list(): DoneRestore[] {
    const all = storedRestores(this.member.state.namedRecords).map(({ restore }) => restore);
    return all.filter(isDone).sort((a, b) => b.done.index - a.done.index);
  }

  /**
   * Replaces the store on all members with a state database, given by its path or bytes. A rejection with the code
   * ABORTED means that the store was not replaced, and never will be by this call. `beforeCommit` runs once the members
   * have the database.
   */
  async replace(
    database: string | Uint8Array,
    request: RestoreRequest,
    job: RestoreJob,
    beforeCommit?: () => Promise<void>,
  ): Promise<DoneRestore> {
    const member = this.member;
    const { quotaBytes } = member.options;
    if (member.state.standby.active !== undefined)
      throw unchanged("this cluster is a standby; restore into its source or into a new cluster");
    if (quotaBytes > 0 && request.bytes > quotaBytes) {
      throw unchanged(
        `the snapshot requires ${written(bytesOf(request.bytes))}, but --quota-backend-bytes is ${written(bytesOf(quotaBytes))}`,
      );
    }
    const id = hex16(member.randomId());
    const keepsLocks = request.reset === undefined && member.state.featureLevel >= restoreKeepsLocksLevel;
    const restore: Restore = {
      id,
      coordinator: hex16(member.id),
      ...request,
      ...(keepsLocks && { keepsLocks }),
    };
    this.progress.coordinated.add(id);
    try {
      let version: number;
      try {
        version = await saveRestore(member, restore, 0, job.caller);
        await this.files.add(id, database);
        await this.#stage(restore, job);
        await beforeCommit?.();
      } catch (error) {
        // `cleanup.ts` removes the named record and the files of an abandoned restore.
        throw unchanged(messageOf(error));
      }
      return await this.#commit(id, version, job);
    } finally {
      this.progress.coordinated.delete(id);
    }
  }

  /** Waits until all reachable members have the staged file. Fails if one of them cannot store it. */
  async #stage({ id, bytes }: Restore, job: RestoreJob): Promise<void> {
    const member = this.member;
    for (; ; await member.pause(retryMs)) {
      const members = await Promise.all(
        member.state.cluster
          .members()
          .map(async (one) => ({ ...one, progress: await this.progress.ask(one.ID, id, true) })),
      );
      if (job.canceled) throw refuse("canceled");
      if (storedRestore(member.state.namedRecords, id) === undefined)
        throw new Error("the leader lost contact with this member");
      for (const { name, progress } of members) {
        if (progress?.problem !== undefined)
          throw new Error(`${name} cannot install the snapshot: ${progress.problem}`);
      }
      const voters = members.filter(({ isLearner }) => !isLearner);
      const unreachable = voters.filter(({ progress }) => progress === undefined).map(({ name }) => name);
      if (!isMajority(voters.length - unreachable.length, voters.length))
        throw new Error(`no response from ${unreachable.join(", ")}`);
      const answers = members.flatMap(({ progress }) => progress ?? []);
      // Staging counts as the first half of the job, and applying the restore as the second.
      job.progress(Math.min(...answers.map(({ stagedBytes }) => stagedBytes)), 2 * bytes);
      if (answers.every(({ isStaged }) => isStaged)) return;
    }
  }

  /** Proposes the restore's Raft entry and waits for the outcome, even while the cluster has no leader. */
  async #commit(id: string, version: number, { caller }: RestoreJob): Promise<DoneRestore> {
    const member = this.member;
    const failure = await member
      .write({ case: "restore", value: { $typeName: "keelson.RestoreStore", id } }, "nothing", { caller })
      .then(() => "", messageOf);
    while (!member.stopping) {
      const restore = storedRestore(member.state.namedRecords, id)?.restore;
      if (isDone(restore)) return restore;
      if (restore === undefined) throw unchanged(failure);
      await deleteRestore(member, id, version).catch(() => member.pause(retryMs));
    }
    throw new Error(
      "this member is shutting down, and the store may have been replaced; check the list of restores",
    );
  }

  async #find(id: string): Promise<{ readonly restore: DoneRestore; readonly version: number }> {
    await this.member.linearizable();
    const { restore, version = 0 } = storedRestore(this.member.state.namedRecords, id) ?? {};
    if (!isDone(restore)) throw new StoreError(GrpcCode.notFound, "restore not found");
    return { restore, version };
  }

  /** Confirms a restore, which lets all members delete their copy of the previous state. */
  async confirm(id: string, caller: RestoreCaller): Promise<DoneRestore> {
    const { restore, version } = await this.#find(id);
    const confirmed: DoneRestore = { ...restore, confirmed: true };
    if (!restore.confirmed) await saveRestore(this.member, confirmed, version, caller);
    return confirmed;
  }

  /**
   * Finds a member that still has the state from before the restore `id`. A member that caught up by snapshot never
   * applied the restore, so it has no such copy.
   */
  async findPreviousState(id: string): Promise<{ readonly holder: MemberId; readonly revision: Revision }> {
    const member = this.member;
    const { confirmed, done } = (await this.#find(id)).restore;
    if (confirmed)
      throw new StoreError(
        GrpcCode.failedPrecondition,
        "the restore cannot be undone, because the previous state was discarded",
      );
    for (const holder of new Set([member.id, ...member.state.cluster.members().map(({ ID }) => ID)])) {
      if ((await this.progress.ask(holder, id))?.keepsAside) return { holder, revision: done.revisionBefore };
    }
    throw new StoreError(GrpcCode.unavailable, "the previous state is not available on any reachable member");
  }
}

function isDone(restore: Restore | undefined): restore is DoneRestore {
  return restore?.done !== undefined;
}

function unchanged(reason: string): StoreError {
  return new StoreError(GrpcCode.aborted, `${reason}; the store was not replaced`);
}
