/** Where a message or a wait of the paper is left out, and where it must not be. */
import { describe, expect, test } from "bun:test";
import { entry, LoneMember } from "./test-support/lone-member";

describe("R13: a follower's ReadIndex request", () => {
  function leaderOf(voters: bigint[], learners: bigint[] = []): LoneMember {
    const leader = new LoneMember(0, { configuration: { voters, learners } }).lead(2n, 3n);
    expect(leader.raft.readIndexWith(2n, 1)).toBeUndefined();
    leader.acknowledge(1, 2n, 3n);
    return leader;
  }

  test("is answered immediately with three voters, only in the leader's term", () => {
    const { raft } = leaderOf([1n, 2n, 3n]);
    expect([0, 1, 2].map((term) => raft.readIndexWith(2n, term))).toEqual([undefined, 1, undefined]);
  });

  test("does not confirm leadership if sent by a learner, or with four voters", () => {
    expect(leaderOf([1n, 2n, 3n], [4n]).raft.readIndexWith(4n, 1)).toBeUndefined();
    expect(leaderOf([1n, 2n, 3n, 4n]).raft.readIndexWith(2n, 1)).toBeUndefined();
  });
});

test("a leader checks for lost appends once per heartbeat interval, however many reads it confirms", () => {
  const leader = new LoneMember(3).lead(2n, 3n);
  leader.acknowledge(1, 2n, 3n);
  leader.raft.propose([new Uint8Array(1)]);
  const answer = { kind: "heartbeat-answer", from: 2n, term: 1, readRound: 0 } as const;
  for (let interval = 0; interval < 2; interval++) {
    leader.tick();
    expect(leader.hear(answer)).toMatchObject([{ kind: "append", previousIndex: 2, entries: [] }]);
    expect(leader.hear(answer)).toEqual([]);
  }
});

describe("a commit notice", () => {
  const notice = {
    kind: "append",
    from: 2n,
    term: 1,
    previousIndex: 1,
    previousTerm: 1,
    entries: [],
    commit: 1,
  } as const;
  function follower(): LoneMember {
    const member = new LoneMember(3);
    member.hear({ ...notice, previousIndex: 0, previousTerm: 0, entries: [entry(1, 1)], commit: 0 });
    return member;
  }

  test("is not acknowledged unless the leader requests it again", () => {
    const member = follower();
    expect(member.hear(notice)).toEqual([]);
    expect(member.status.commit).toBe(1);
    expect(member.hear(notice)).toMatchObject([{ kind: "append-answer", accepted: true, index: 1 }]);
  });

  test("from a leader that has lost a committed entry is refused", () => {
    const member = follower();
    member.hear(notice);
    expect(member.hear({ ...notice, term: 2, previousTerm: 2 })).toMatchObject([{ accepted: false }]);
  });

  test("from a new leader is acknowledged", () => {
    expect(follower().hear({ ...notice, from: 3n, term: 2 })).toMatchObject([{ accepted: true, index: 1 }]);
  });
});

describe("R17: after the leader exits", () => {
  const heartbeat = { kind: "heartbeat", from: 2n, term: 1, commit: 0, readRound: 0 } as const;
  function orphan(id: bigint, preVote = true): LoneMember {
    const member = new LoneMember(3, {}, { id, preVote, checkQuorum: true });
    member.raft.step({ ...heartbeat, to: id });
    member.settle();
    member.raft.leaderEnded();
    return member;
  }
  function ticksUntilCampaign(member: LoneMember): number {
    let ticks = 1;
    while (member.tick().length === 0) ticks++;
    return ticks;
  }

  test("the voters campaign one after the other, long before the election timeout", () => {
    expect([1n, 3n].map((id) => ticksUntilCampaign(orphan(id)))).toEqual([1, 4]);
  });

  test("a pre-vote is granted", () => {
    const request = {
      kind: "pre-vote",
      from: 3n,
      term: 2,
      lastIndex: 0,
      lastTerm: 0,
      transfer: false,
    } as const;
    expect(orphan(1n).hear(request)).toMatchObject([{ granted: true }]);
  });

  test("a message from the leader restores the full election timeout", () => {
    const member = orphan(1n);
    member.hear(heartbeat);
    expect(member.status.leader).toBe(2n);
    expect(ticksUntilCampaign(member)).toBeGreaterThanOrEqual(10);
  });

  test("nothing changes without pre-vote, where a false report would depose the leader", () => {
    expect(ticksUntilCampaign(orphan(1n, false))).toBeGreaterThanOrEqual(10);
  });
});
