/** Replaces the whole store of the running cluster. `member/snapshots/README.md` has the steps. */
import { copyFile, link, mkdir, open, rename } from "node:fs/promises";
import type { Call } from "../../api/call";
import { ownCall } from "../../api/plain-call";
import { GrpcCode, messageOf, refuse, StoreError } from "../../base/errors";
import { hex16, type MemberId, type Revision } from "../../base/ids";
import type { Member } from "../../member/member";
import { type Restore, restoreKind, storedRestore, storedRestores } from "../../state/restore/restores";
import { systemDisk } from "../../storage/disk";
import type { JobContext, Jobs, JobView } from "../jobs";
import { RecordService } from "../records";
import { Standings } from "../../member/restore/progress";
import { Tidy } from "./cleanup";

export type DoneRestore = Restore & Required<Pick<Restore, "done">>;
type Staged = Pick<Restore, "source" | "snapshotRevision" | "bytes" | "sha256" | "withUsers">;

/** The result of a restore job: the id of the restore, and the store's new revision. */
interface Restored {
  readonly restore: string;
  readonly revision: string;
}

const retryMs = 250;
const jobKind = "restore";

function isDone(restore: Restore | undefined): restore is DoneRestore {
  return restore?.done !== undefined;
}

export class Restores {
  readonly #member: Member;
  readonly #jobs: Jobs;
  readonly #records: RecordService;
  readonly #standings: Standings;

  constructor(member: Member, jobs: Jobs) {
    this.#member = member;
    this.#jobs = jobs;
    this.#records = new RecordService(member);
    this.#standings = new Standings(member);
    new Tidy(member, this.#standings).start();
  }

  /** Lists the completed restores that this member's state still has a named record for, newest first. */
  list(_call: Call): DoneRestore[] {
    const all = storedRestores(this.#member.state.records).map(({ restore }) => restore);
    return all.filter(isDone).sort((a, b) => b.done.index - a.done.index);
  }

  /** Summarises the store's current leases and auth state, for comparison with a snapshot. */
  present(_call: Call): { leases: number; users: number; roles: number; authEnabled: boolean } {
    const { state } = this.#member;
    const leases = state.eachLease().reduce((count) => count + 1, 0);
    return {
      leases,
      users: state.auth.userNames().length,
      roles: state.auth.roleNames().length,
      authEnabled: state.auth.enabled,
    };
  }

  /**
   * Starts a restore job. `prepare` must convert the snapshot to a state database, then call `replace` with the path of
   * that database.
   */
  start(
    call: Call,
    prepare: (replace: (path: string, staged: Staged) => Promise<Restored>) => Promise<Restored>,
  ): JobView {
    if (this.#jobs.list(call).some(({ kind, state }) => kind === jobKind && state === "running")) {
      throw new StoreError(GrpcCode.failedPrecondition, "another restore is under way");
    }
    return this.#jobs.start(jobKind, call, (job) =>
      prepare((path, staged) => this.#replace(path, staged, job)),
    );
  }

  async #replace(path: string, staged: Staged, job: JobContext): Promise<Restored> {
    const member = this.#member;
    const { quotaBytes } = member.options;
    if (quotaBytes > 0 && staged.bytes > quotaBytes) {
      throw unchanged(
        `the snapshot needs ${staged.bytes} bytes, and --quota-backend-bytes allows ${quotaBytes}`,
      );
    }
    const id = hex16(member.randomId());
    const restore: Restore = { id, coordinator: hex16(member.id), ...staged };
    this.#standings.coordinated = id;
    try {
      let version: number;
      try {
        version = await this.#records.put(restoreKind, id, JSON.stringify(restore), job, 0);
        await this.#offer(path, id);
        await this.#stage(restore, job);
      } catch (error) {
        // No cleanup is needed here: `service/restore/cleanup.ts` removes the named record and the files of an abandoned
        // restore.
        throw unchanged(messageOf(error));
      }
      const { revision } = await this.#commit(id, version, job);
      return { restore: id, revision: String(revision) };
    } finally {
      this.#standings.coordinated = undefined;
    }
  }

  async #offer(path: string, id: string): Promise<void> {
    const { staged } = this.#member.snapshots;
    const part = staged.pathOf(id, "part");
    await mkdir(staged.folder, { recursive: true, mode: 0o700 });
    await link(path, part).catch(() => copyFile(path, part));
    await using file = await open(part, "r");
    await file.sync();
    await rename(part, staged.pathOf(id, "db"));
    for (const folder of [staged.folder, this.#member.options.dataDirectory])
      await systemDisk().syncDirectoryLater(folder);
  }

  /** Waits until all reachable members have the snapshot file. Fails if one of them cannot store it. */
  async #stage({ id, bytes }: Restore, job: JobContext): Promise<void> {
    const member = this.#member;
    for (; ; await member.pause(retryMs)) {
      const members = await Promise.all(
        member.state
          .members()
          .map(async (one) => ({ ...one, standing: await this.#standings.ask(one.ID, id, true) })),
      );
      if (job.canceled) throw refuse("canceled");
      if (storedRestore(member.state.records, id) === undefined)
        throw new Error("the leader lost sight of this member");
      for (const { name, standing } of members) {
        if (standing?.problem !== undefined)
          throw new Error(`${name} cannot take the snapshot: ${standing.problem}`);
      }
      const voters = members.filter(({ isLearner }) => !isLearner);
      const silent = voters.filter(({ standing }) => standing === undefined).map(({ name }) => name);
      if (2 * silent.length >= voters.length) throw new Error(`no answer from ${silent.join(", ")}`);
      const standings = members.flatMap(({ standing }) => standing ?? []);
      // Distributing the file counts as the first 50 % of the job's progress. Applying the restore is the
      // rest.
      job.progress(Math.min(...standings.map(({ stagedBytes }) => stagedBytes)), 2 * bytes);
      if (standings.every(({ isStaged }) => isStaged)) return;
    }
  }

  /**
   * Proposes the restore's Raft entry and waits for the outcome. Keeps waiting even while the cluster has no leader.
   */
  async #commit(id: string, version: number, { caller }: JobContext): Promise<DoneRestore["done"]> {
    const member = this.#member;
    const failure = await member
      .write({ case: "restore", value: { $typeName: "keelson.RestoreStore", id } }, "nothing", { caller })
      .then(() => "", messageOf);
    while (!member.stopping) {
      const restore = storedRestore(member.state.records, id)?.restore;
      if (isDone(restore)) return restore.done;
      if (restore === undefined) throw unchanged(failure);
      await this.#records.delete(restoreKind, id, ownCall, version).catch(() => member.pause(retryMs));
    }
    throw new Error("this member stops, and the store may have been replaced: see the list of restores");
  }

  async #find(id: string): Promise<{ readonly restore: DoneRestore; readonly version: number }> {
    await this.#member.linearizable();
    const { restore, version = 0 } = storedRestore(this.#member.state.records, id) ?? {};
    if (!isDone(restore)) throw new StoreError(GrpcCode.notFound, "there is no such restore");
    return { restore, version };
  }

  /** Confirms a restore, which lets all members delete their copy of the previous state. */
  async confirm(id: string, call: Call): Promise<DoneRestore> {
    const { restore, version } = await this.#find(id);
    const confirmed: DoneRestore = { ...restore, confirmed: true };
    if (!restore.confirmed)
      await this.#records.put(restoreKind, id, JSON.stringify(confirmed), call, version);
    return confirmed;
  }

  /**
   * Finds a member that still has a copy of the store from before the restore `id`. A member that caught up by snapshot
   * never applied the restore, so it has no such copy.
   */
  async keptAside(
    id: string,
    _call: Call,
  ): Promise<{ readonly holder: MemberId; readonly revision: Revision }> {
    const member = this.#member;
    const { confirmed, done } = (await this.#find(id)).restore;
    if (confirmed)
      throw new StoreError(
        GrpcCode.failedPrecondition,
        "the restore was confirmed, so the state from before is gone",
      );
    for (const holder of new Set([member.id, ...member.state.members().map(({ ID }) => ID)])) {
      if ((await this.#standings.ask(holder, id))?.keepsAside)
        return { holder, revision: done.revisionBefore };
    }
    throw new StoreError(GrpcCode.unavailable, "no member that has the state from before answers");
  }
}

function unchanged(reason: string): StoreError {
  return new StoreError(GrpcCode.aborted, `${reason}; the store was not replaced`);
}
