/** Promotes this member from learner to voter after `--join`. */
import { refusals, StoreError } from "../base/errors";
import { hexId } from "../base/ids";
import type { Member } from "../member/member";

interface PromotionIo {
  /** Called once, when the member has become a voter. */
  promoted(): Promise<void>;
  report(level: "info" | "warn", message: string, fields: Readonly<Record<string, unknown>>): void;
}

const askEveryMs = 500;
const reportEveryMs = 60_000;

/** Errors that are normal while the learner catches up or the cluster is busy. */
const expected: ReadonlySet<string> = new Set<string>([
  refusals.learnerNotReady.text,
  refusals.noLeader.text,
  refusals.memberNotFound.text,
  // The leader already counts this member as a voter, but the change is not applied here yet.
  refusals.memberNotLearner.text,
]);

/** Resolves when this member is a voter or stops. */
export async function becomeVoter(
  member: Pick<Member, "id" | "state" | "stopping" | "view" | "membership" | "pause" | "monotonicMs">,
  io: PromotionIo,
): Promise<void> {
  let reportedAtMs = member.monotonicMs();
  let reported = "";
  for (;;) {
    if (member.stopping || member.view.isRemoved) return;
    const own = member.state.cluster.members().find(({ ID }) => ID === member.id);
    if (own !== undefined && !own.isLearner) {
      await io.promoted();
      io.report("info", "this member is a voting member of the cluster", { memberId: hexId(member.id) });
      return;
    }
    // `own` is undefined until this member has applied the entry that added it. Until then it is too far behind
    // to be promoted.
    if (own !== undefined) {
      try {
        await member.membership.promote(member.id);
        continue;
      } catch (error) {
        const text = error instanceof StoreError ? error.message : String(error);
        const due = member.monotonicMs() - reportedAtMs >= reportEveryMs;
        if (due || (!expected.has(text) && text !== reported)) {
          reportedAtMs = member.monotonicMs();
          reported = text;
          io.report(expected.has(text) ? "info" : "warn", `waiting to be promoted: ${text}`, {});
        }
      }
    }
    await member.pause(askEveryMs);
  }
}
