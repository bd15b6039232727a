import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import { majorityOf } from "../base/domain/majority";
import type { MemberId } from "../base/ids";
import { isAlone, quorumHolds, quorumIndex, voteResult, type Voters } from "./quorum";

// Slow second implementations to compare with, written as the definitions say.

function naiveIndex(voters: Voters, match: ReadonlyMap<MemberId, number>): number {
  let index = 0;
  const held = (candidate: number): boolean =>
    voters.filter((id) => match.get(id)! >= candidate).length > voters.length / 2;
  while (held(index + 1)) index++;
  return index;
}

function naiveResult(voters: Voters, votes: ReadonlyMap<MemberId, boolean>): string {
  const open = voters.filter((id) => !votes.has(id));
  const outcomes = new Set<boolean>();
  // Tries every possible answer of the voters that have not answered.
  for (let bits = 0; bits < 2 ** open.length; bits++) {
    const granted = (id: MemberId): boolean => votes.get(id) ?? (bits & (1 << open.indexOf(id))) !== 0;
    outcomes.add(voters.filter(granted).length > voters.length / 2);
  }
  return outcomes.size === 2 ? "pending" : outcomes.has(true) ? "won" : "lost";
}

const sets = fc.uniqueArray(fc.bigInt({ min: 1n, max: 7n }), { minLength: 1, maxLength: 7 });

describe("quorum", () => {
  test("the committed index is the highest that a majority holds", async () => {
    const matches = fc.array(fc.nat(12), { minLength: 8, maxLength: 8 });
    await fc.assert(
      fc.property(sets, matches, (voters, all) => {
        const match = new Map(all.map((index, id) => [BigInt(id), index]));
        expect(quorumIndex(voters, (id) => match.get(id)!)).toBe(naiveIndex(voters, match));
      }),
    );
  });

  test("a vote is decided exactly when the missing votes cannot change the result", async () => {
    const answers = fc.array(fc.option(fc.boolean(), { nil: undefined }), { minLength: 8, maxLength: 8 });
    await fc.assert(
      fc.property(sets, answers, (voters, all) => {
        const votes = new Map<MemberId, boolean>();
        all.forEach((vote, id) => vote !== undefined && votes.set(BigInt(id), vote));
        expect(voteResult(voters, (id) => votes.get(id))).toBe(naiveResult(voters, votes) as "won");
      }),
    );
  });

  test("two quorums of the same voters always share a member", async () => {
    await fc.assert(
      fc.property(sets, fc.nat(255), fc.nat(255), (voters, a, b) => {
        const holds = (bits: number) => (id: MemberId) => (bits & (1 << Number(id))) !== 0;
        fc.pre(quorumHolds(voters, holds(a)) && quorumHolds(voters, holds(b)));
        expect(voters.some((id) => holds(a)(id) && holds(b)(id))).toBe(true);
      }),
    );
  });

  test("majorities of sets that differ by one member share a member", () => {
    for (let count = 1; count < 50; count++)
      expect(majorityOf(count) + majorityOf(count + 1)).toBeGreaterThan(count + 1);
  });

  test("an empty voter set wins no election and commits nothing", () => {
    const nobody: Voters = [];
    expect(voteResult(nobody, () => true)).not.toBe("won");
    expect(quorumIndex(nobody, () => 9)).toBe(0);
    expect(isAlone(nobody, 1n)).toBe(false);
  });
});
