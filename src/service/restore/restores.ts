/** Offers restores of the running cluster as jobs. `member/restore/` carries them out. */
import type { Call } from "../../api/call";
import { thisMember } from "../../api/caller";
import { PlainCall } from "../../api/plain-call";
import { GrpcCode, messageOf, StoreError } from "../../base/errors";
import type { MemberWith } from "../../member/member";
import type { DoneRestore, RestoreCoordinator, RestoreRequest } from "../../member/restore/coordinator";
import type { JobContext, Jobs, JobView } from "../jobs";
import { ControllerPause, unpausedText } from "../write-back/controller-pause";
import { requireActive, restoredStore } from "../write-back/member-store";
import type { ObjectsResult } from "../write-back/tally";
import { planWholePause } from "./replacement";

export type { DoneRestore };

/** The result of a restore job: the id of the restore, and the store's new revision. */
export interface Restored extends Pick<ObjectsResult, "unpaused"> {
  readonly restore: string;
  readonly revision: string;
}

const jobKind = "restore";

export class Restores {
  readonly #coordinator: RestoreCoordinator;

  constructor(
    private readonly member: MemberWith<"health" | "requests" | "space" | "state" | "storage">,
    private readonly jobs: Jobs,
  ) {
    this.#coordinator = member.storage.restore.coordinator;
  }

  list(): DoneRestore[] {
    return this.#coordinator.list();
  }

  /** Summarises the store's current leases and auth state, for comparison with a snapshot. */
  present(): { leases: number; users: number; roles: number; authEnabled: boolean } {
    const { state } = this.member;
    return {
      leases: state.leases.size,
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
    prepare: (
      replace: (path: string, request: RestoreRequest) => Promise<Restored>,
      job: JobContext,
    ) => Promise<Restored>,
  ): JobView<Restored> {
    if (this.jobs.list().some(({ kind, state }) => kind === jobKind && state === "running")) {
      throw new StoreError(GrpcCode.failedPrecondition, "another restore is in progress");
    }
    return this.jobs.start(jobKind, call, (job) =>
      prepare((...staged) => this.#replace(...staged, job), job),
    );
  }

  async #replace(path: string, request: RestoreRequest, job: JobContext): Promise<Restored> {
    // The restore may replace the users, and end the access of its own caller.
    const store = restoredStore(this.member, new PlainCall(thisMember));
    const plan = await planWholePause(this.member.state, store);
    let isReplaced = false;
    await using pause = new ControllerPause(store, plan, () => void (isReplaced || requireActive(job)));
    const { id, done } = await this.#coordinator.replace(path, request, job, () => pause.hold());
    isReplaced = true;
    // The restore has overwritten the Leases. Holding them again also gives the API servers time to reload their caches.
    const unpaused = await pause.hold().then(
      () => plan.unpaused,
      (error: unknown) => [...plan.unpaused, unpausedText("the controllers", messageOf(error))],
    );
    return { restore: id, revision: String(done.revision), ...(unpaused.length > 0 && { unpaused }) };
  }

  confirm(id: string, call: Call): Promise<DoneRestore> {
    return this.#coordinator.confirm(id, call.caller);
  }

  findPreviousState(id: string): ReturnType<RestoreCoordinator["findPreviousState"]> {
    return this.#coordinator.findPreviousState(id);
  }
}
