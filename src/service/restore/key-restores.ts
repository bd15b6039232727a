/**
 * Remembers which revisions each restore of keys has written, so that an undo reverts only those. Such a restore has the
 * ID of its job. The record is in the memory of the job's member, so it is also complete if a loss of quorum or a full
 * disk has stopped the job.
 */
import { type Static, Type } from "@sinclair/typebox";
import { GrpcCode, StoreError } from "../../base/errors";
import type { Revision } from "../../base/ids";
import type { MemberWith } from "../../member/member";
import { remember } from "../auth/remember";
import type { Jobs, JobView } from "../jobs";
import { json, peerMethod, Relay } from "../relay";
import type { OnCommit } from "../write-back/write-back";
import type { RetainedKeys } from "./preview";
import { RevisionSet } from "./revision-set";

const rememberedMax = 64;

/** The transactions that one restore has committed. */
class OwnWrites {
  readonly revisions = new RevisionSet();
  /** 0 until a transaction has been committed. */
  first: Revision = 0;
  /** Set if the restore has failed without learning whether its last transactions were committed. */
  isIncomplete = false;
  /** The latest job of the restore. An interrupted restore is finished by another job. */
  job = "";

  constructor(
    /** Identifies the preview and the keys that are restored from it. */
    readonly order: string,
    readonly resetIndex: number,
    /** The revision of the first comparison. Keys that were written later are skipped. */
    readonly seenRevision: Revision,
  ) {}

  readonly add: OnCommit = (committed) => {
    if (committed === "unknown") return void (this.isIncomplete = true);
    const revision = Number(committed);
    this.revisions.add(revision);
    this.first = Math.min(this.first || revision, revision);
  };
}

const WritesShape = Type.Object({
  words: Type.Array(Type.Tuple([Type.Integer(), Type.Integer()])),
  first: Type.Integer(),
  isIncomplete: Type.Boolean(),
  isRunning: Type.Boolean(),
  resetIndex: Type.Integer(),
});
export const writesMethod = peerMethod(
  "restore-writes",
  json(Type.String()),
  json(Type.Object({ writes: Type.Optional(WritesShape) })),
  10_000,
);

const incompleteWarning =
  "The outcome of the restore's last writes is unknown. If they were applied, this undo does not revert them.";
const alternativeText = (flags: string): string =>
  `keelson restore ${flags} --prefix PREFIX returns to the earlier values, but also reverts the later writes of other clients`;

export class KeyRestores {
  readonly #byId = new Map<string, OwnWrites>();
  readonly #relay: Relay;

  constructor(
    private readonly member: MemberWith<"cluster" | "requests" | "state">,
    private readonly jobs: Jobs,
  ) {
    this.#relay = new Relay(member);
    this.#relay.answer(writesMethod, (id) => this.#localWrites(id));
  }

  /** The latest restore of these keys from this preview, if it has failed or was canceled. */
  #interruptedOf(order: string): OwnWrites | undefined {
    const latest = [...this.#byId.values()].findLast((one) => one.order === order);
    return latest && this.jobs.get(latest.job)?.error !== undefined ? latest : undefined;
  }

  /** The job that finishes an interrupted restore must skip what was written since the first comparison. */
  seenRevisionOf(order: string): Revision {
    return this.#interruptedOf(order)?.seenRevision ?? Infinity;
  }

  /**
   * Calls `start`, and records the writes of its job. If that finishes an interrupted restore, one undo covers both,
   * unless the earlier writes can no longer be undone.
   */
  track<Job extends JobView>(order: string, seenRevision: Revision, start: (onCommit: OnCommit) => Job): Job {
    const { compactedRevision, resetIndex } = this.member.state;
    const interrupted = this.#interruptedOf(order);
    const isUndoable =
      interrupted !== undefined && (interrupted.first === 0 || interrupted.first > compactedRevision);
    const writes = isUndoable ? interrupted : new OwnWrites(order, resetIndex, seenRevision);
    const job = start(writes.add);
    writes.job = job.id;
    remember(this.#byId, rememberedMax, job.id, writes);
    return job;
  }

  /** Returns the source of the preview that undoes the restore `id`, which may have run on any member. */
  async undoOf(id: string): Promise<RetainedKeys> {
    const { member } = this;
    const owner = this.#relay.ownerOf(id);
    const { writes } = owner ? await this.#relay.ask(owner, writesMethod, id) : this.#localWrites(id);
    if (writes === undefined)
      throw new StoreError(
        GrpcCode.notFound,
        `restore ${id} not found: a member remembers its last ${rememberedMax} restores of keys, until it restarts; ${alternativeText("--to-time TIME")}`,
      );
    const refusal = (reason: string) =>
      new StoreError(GrpcCode.failedPrecondition, `restore ${id} cannot be undone: ${reason}`);
    if (writes.isRunning) throw refusal("it is still running; wait for it to finish, or cancel it");
    if (writes.first === 0)
      throw refusal(writes.isIncomplete ? "none of its writes was confirmed" : "it did not change any key");
    if (owner !== undefined) await member.linearizable();
    const revision = writes.first - 1;
    if (writes.resetIndex !== member.state.resetIndex) throw refusal("the store was reset for a migration");
    if (revision < member.state.compactedRevision)
      throw refusal(
        `the history before it has been compacted; if the log is archived, ${alternativeText(`--to-revision ${revision}`)}`,
      );
    const warnings = writes.isIncomplete ? [incompleteWarning] : [];
    return {
      revision,
      prefix: "",
      undo: { restore: id, revisions: new RevisionSet(writes.words), warnings },
    };
  }

  #localWrites(id: string): { writes?: Static<typeof WritesShape> } {
    const found = this.#byId.get(id);
    if (found === undefined) return {};
    const { revisions, first, isIncomplete, resetIndex, job } = found;
    const isRunning = this.jobs.get(job)?.state === "running";
    return { writes: { words: revisions.words(), first, isIncomplete, isRunning, resetIndex } };
  }
}
