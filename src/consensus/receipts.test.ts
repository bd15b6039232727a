/** R18: a member counts only while its log has its receipt. `random-network.test.ts` tests the rule in whole clusters. */
import { describe, expect, test } from "bun:test";
import { encodeConfigurationChange } from "./configuration-change";
import { LostEntriesError } from "./lost-entries";
import { entry, LoneMember } from "./test-support/lone-member";
import type { Entry, Receipt } from "./types";

const tail = [entry(1, 1), entry(2, 1), entry(3, 2)];
const hardState = { term: 2, vote: 0n, commit: 1 };
const receipt: Receipt = { index: 3, term: 2 };

/** Member 1, which has recorded receipts for members 2 and 3, and asks for votes in term 3. */
function candidate(voters: number, log: readonly Entry[] = tail): LoneMember {
  const member = new LoneMember(voters, { tail: log, hardState, applied: 1 }, { preVote: false });
  member.raft.setReceipts(new Map([2n, 3n].map((id) => [id, receipt])));
  member.raft.campaign();
  member.settle();
  return member;
}

const granted = { kind: "vote-answer", term: 3, granted: true, commit: 0, commitTerm: 0 } as const;
const outdated = { ...granted, isOutdated: true } as const;

describe("a voter", () => {
  test.each<[string, Receipt, boolean]>([
    ["has the entry", receipt, false],
    ["has a shorter log", { index: 4, term: 2 }, true],
    ["has a replaced entry at that index", { index: 3, term: 3 }, true],
  ])("that %s says whether it is outdated", (_, asked, isOutdated) => {
    const member = new LoneMember(3, { tail, hardState });
    const request = { kind: "vote", from: 2n, term: 4, lastIndex: 9, lastTerm: 3, transfer: false } as const;
    const [answer] = member.hear({ ...request, receipt: asked });
    expect(answer).toMatchObject({ granted: true });
    expect("isOutdated" in answer!).toBe(isOutdated);
    expect(member.status.outdated).toEqual(isOutdated ? [1n] : []);
  });
});

describe("a candidate", () => {
  test("gets no majority from an outdated vote, and reports the voter until there is a leader", () => {
    const member = candidate(3);
    member.hear({ ...outdated, from: 2n });
    expect(member.status).toMatchObject({ role: "candidate", outdated: [2n] });
    member.hear({ ...granted, from: 3n });
    expect(member.status).toMatchObject({ role: "leader", outdated: [] });
    // No append may start before the receipt, so member 2 cannot catch up.
    expect(member.status.progress.map(({ match }) => match)).toEqual([3, 3]);
  });

  test("wins if all voters vote for it, and then lets the outdated ones catch up", () => {
    const member = candidate(3);
    member.hearFrom([2n, 3n], outdated);
    expect(member.status.role).toBe("leader");
    expect(member.status.progress.map(({ match }) => match)).toEqual([0, 0]);
    expect([...member.raft.newestReceipts().keys()]).toEqual([1n]);
  });

  test("does not count an outdated vote if its log may have added a voter", () => {
    const data = encodeConfigurationChange({ type: "add-voter", memberId: 3n, context: new Uint8Array(0) });
    const members = [tail, [...tail, { index: 4, term: 2, kind: "configuration", data } as const]].map(
      (log) => candidate(2, log),
    );
    for (const member of members) member.hear({ ...outdated, from: 2n });
    expect(members.map(({ status }) => status.role)).toEqual(["leader", "candidate"]);
  });

  test("that lacks its own receipt does not count a vote that was meant for the original", () => {
    const member = candidate(3);
    member.hear({ ...granted, from: 2n, receipt: { index: 4, term: 2 } });
    expect(member.status).toMatchObject({ role: "follower", outdated: [1n] });
  });
});

test("a restarted member does not campaign before it has applied its log up to the stored commit index", () => {
  const member = new LoneMember(3, { tail, hardState: { ...hardState, commit: 3 }, applied: 0 });
  member.raft.campaign();
  expect(member.status.role).toBe("follower");
  member.settle();
  member.raft.campaign();
  expect(member.status.role).not.toBe("follower");
});

describe("a follower", () => {
  const heartbeat = { kind: "heartbeat", from: 2n, term: 4, commit: 3, readRound: 1 } as const;
  const position = { index: 9, term: 4, configuration: { voters: [1n, 2n, 3n], learners: [] } };
  const replaced = { index: 3, term: 3 };

  test.each([
    ["heartbeat", heartbeat],
    ["snapshot", { kind: "snapshot", from: 2n, term: 4, position } as const],
  ])("that lacks its receipt accepts no %s", (_, message) => {
    const member = new LoneMember(3, { tail, hardState });
    expect(() => member.hear({ ...message, receipt: replaced })).toThrow(LostEntriesError);
    expect(member.raft.ready()).toMatchObject({ sendNow: [], sendAfterPersist: [], install: undefined });
  });

  test("commits by a heartbeat only as far as its log is known to match", () => {
    const member = new LoneMember(3, { tail, hardState });
    member.hear(heartbeat);
    expect(member.status.commit).toBe(1);
    member.hear({ ...heartbeat, receipt });
    expect(member.status.commit).toBe(3);
  });
});
