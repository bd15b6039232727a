/** Serves the requests with which `keelson migrate` pauses, resumes and promotes a standby. */
import type { Audit } from "../../api/audit";
import type { Call } from "../../api/call";
import { revisionAbove } from "../../backup/revision-bump";
import { refuse } from "../../base/errors";
import { passwordRemovalLevel } from "../../base/feature-level";
import { waitIn } from "../../base/trace";
import { type StandbyRequest, StandbyRequest_Action as Action } from "../../proto/gen/keelson/move_pb";
import { mayBeOldPassword } from "../../state/standby/outdated-passwords";
import { lacksSpace, type StandbyMember, standbyOperation } from "./host";

export class StandbyTakeover {
  constructor(
    private readonly member: StandbyMember,
    private readonly audit: Audit,
    private readonly storeSnapshot: () => Promise<string>,
  ) {}

  async handle(request: StandbyRequest, call: Call): Promise<void> {
    switch (request.action) {
      case Action.TAKE_OVER:
        await this.#write({ case: "takeOver", value: request }, call);
        return this.audit.record(call, { action: "Move/MoveIn", detail: "pauses the standby" });
      case Action.RENEW:
        return this.#write({ case: "renew", value: request.run }, call);
      case Action.RESUME:
        return this.#write({ case: "resume", value: request.run }, call);
      case Action.RELEASE:
        return this.#release(request, call);
      case Action.RELEASE_WITHOUT_OLD_PASSWORDS:
        if (!(await this.member.reachesLevel(passwordRemovalLevel))) throw refuse("olderMembers");
        return this.#release(request, call);
      default:
        throw refuse("badMove");
    }
  }

  /** The request may be sent again, even while the first attempt is still running. */
  async #release({ action, run, login }: StandbyRequest, call: Call): Promise<void> {
    const { member } = this;
    const { state } = member;
    const isReleased = () =>
      state.standby.record?.role === "promoted" && state.standby.record.takeover?.run === run;
    await waitIn("consensus", call, member.linearizable());
    if (isReleased()) return;
    const { takeover, confirmed } = state.standby.active ?? {};
    if (takeover?.run !== run || confirmed === undefined) throw refuse("moveOutOfStep");
    // The snapshot only preserves the history. That is no reason to stay read-only when the source is lost.
    const snapshot = await this.storeSnapshot().catch((error: unknown) => {
      if (!lacksSpace(error)) throw error;
      return "";
    });
    const seen = Math.max(state.revision, state.standby.record!.divergedSourceRevision ?? 0);
    const revision = revisionAbove(
      [{ revision: seen, atMs: confirmed.untilMs }],
      Math.floor(member.logTimeMs()),
    );
    const removedPasswords =
      action === Action.RELEASE
        ? []
        : state.auth
            .userNames()
            .filter((name) => name !== login && mayBeOldPassword(state.standby.record, name));
    try {
      await this.#write(
        { case: "release", value: { run, snapshot, revision: BigInt(revision), removedPasswords } },
        call,
      );
    } catch (error) {
      if (!isReleased()) throw error;
    }
    this.audit.record(call, { action: "Move/MoveIn", detail: `revision=${revision} promotes the standby` });
  }

  async #write(change: Parameters<typeof standbyOperation>[0], call: Call): Promise<void> {
    await this.member.write(standbyOperation(change), "migration", call);
  }
}
