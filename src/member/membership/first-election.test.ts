import { expect, test } from "bun:test";
import { foundingTerm } from "./bootstrap";
import { startsFirstElection } from "./first-election";

function starts({ id = 1n, term = foundingTerm, preVote = true, connected = [1n, 2n, 3n] }): boolean {
  return startsFirstElection({
    options: { preVote },
    raft: { briefStatus: () => ({ id, term, configuration: { voters: [1n, 2n, 3n], learners: [] } }) },
    peers: { activeSinceMs: (peer) => (connected.includes(peer) ? 0 : undefined) },
  });
}

test("only the founder with the lowest id starts the first election early", () => {
  expect([1n, 2n, 3n].map((id) => starts({ id }))).toEqual([true, false, false]);
});

test("the election timeout applies if a voter is not connected, after the first term, and without pre-vote", () => {
  const cases = [{ connected: [2n] }, { term: foundingTerm + 1 }, { preVote: false }];
  expect(cases.map(starts)).toEqual([false, false, false]);
});
