/** Peer calls to the leader about backups. Only the leader takes backups and archives the log. */
import { type Static, Type } from "@sinclair/typebox";
import { refuse } from "../../base/errors";
import type { MemberWith } from "../../member/member";
import { oneOf } from "../../member/requests/peer-json";
import { json, peerMethod } from "../../member/requests/peer-method";
import { answerOf } from "../other-member";

type Host = MemberWith<"cluster">;

const QuestionShape = Type.Object({
  ask: oneOf("activity", "back-up", "archive", "check"),
  /** Limits the work to one destination, so that the others cannot delay it. */
  only: Type.Optional(Type.String()),
});
export type Ask = Static<typeof QuestionShape>["ask"];

const timeoutsMs: Readonly<Record<Ask, number>> = {
  activity: 1_000,
  archive: 30_000,
  check: 8_000,
  "back-up": 6 * 3_600_000,
};

const ActivityShape = Type.Object({
  destination: Type.String(),
  running: Type.Optional(Type.Object({ done: Type.Number(), total: Type.Number() })),
  archivedIndex: Type.Optional(Type.Number()),
  archivedUntilMs: Type.Optional(Type.Number()),
  /** The time since the last successful check or backup. Absent if the destination is suspended. */
  uncheckedMs: Type.Optional(Type.Number()),
  /** The name of the new backup, in the response to a "back-up" peer call. On failure, `error` is set instead. */
  backup: Type.Optional(Type.String()),
  error: Type.Optional(Type.String()),
  /** Why the leader's flags keep it from using the destination. Only release 0.8.0 sends this. */
  suspension: Type.Optional(Type.String()),
});
/** The state of the leader's backup and log archiving at one destination. */
export type Activity = Readonly<Static<typeof ActivityShape>>;
export const backupsMethod = peerMethod("backups", json(QuestionShape), json(Type.Array(ActivityShape)));

export function askLeader(member: Host, ask: Ask, only?: string): Promise<Activity[]> {
  return answerOf(member.calls.callLeader(backupsMethod, { ask, ...(only && { only }) }, timeoutsMs[ask]));
}

export function answerAsLeader(member: Host, answer: (ask: Ask, only?: string) => Promise<Activity[]>): void {
  member.calls.answerLazily(backupsMethod, (question) => {
    if (!member.view.isLeader) throw refuse("leaderChanged");
    const { ask, only } = question();
    return answer(ask, only);
  });
}
