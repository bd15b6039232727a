import { expect, test } from "bun:test";
import { hex16 } from "../../base/ids";
import { freezeMemberId } from "../../base/domain/migration-freeze";
import { type MemberView, stateOf } from "./member-state";
import type { MemberStatus } from "./member-status";

/** The states of the leader "a" and the follower "b". */
function statesOf(ofLeader: Partial<MemberStatus>, ofFollower: Partial<MemberStatus>): string[] {
  const members = Object.entries({ a: ofLeader, b: ofFollower }).map(
    ([id, status]) => ({ id, ageMs: 0, status: { leader: "a", alarms: [], ...status } }) as MemberView,
  );
  return members.map((member) => stateOf(member, { leader: "a", members }));
}

const alarm = (member: string, type: "corrupt" | "nospace" = "corrupt") => ({ alarms: [{ type, member }] });

test("a member with a CORRUPT alarm or a damaged database is not in sync", () => {
  expect(statesOf(alarm("b"), alarm("b"))).toEqual(["in-sync", "corrupt"]);
  expect(statesOf(alarm("b"), {})).toEqual(["in-sync", "corrupt"]);
  expect(statesOf({}, { conditions: [{ name: "history", state: "failed", text: "" }] })).toEqual([
    "in-sync",
    "corrupt",
  ]);
  expect(statesOf({ isDamaged: true }, {})).toEqual(["damaged", "in-sync"]);
});

test("a migration's freeze and a NOSPACE alarm are not damage", () => {
  for (const status of [alarm(hex16(freezeMemberId)), alarm("b", "nospace")])
    expect(statesOf(status, status)).toEqual(["in-sync", "in-sync"]);
});
