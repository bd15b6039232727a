import { expect, test } from "bun:test";
import { refuse } from "../../base/errors";
import { type ProbeParts, Probes } from "./probes";

test("a leader that was blocked reports only the members whose probes have failed, and never itself", async () => {
  const ids = [1n, 2n, 3n];
  let nowMs = 0;
  let answering = ids;
  const status = { term: 1, commit: 0, progress: [] };
  const probes = new Probes({
    self: 1n,
    raft: { briefStatus: () => status, status: () => status },
    state: { cluster: { members: () => ids.map((ID) => ({ ID })) } },
    peers: { activeSinceMs: () => 0 },
    clock: { monotonicMs: () => nowMs },
    calls: {
      call: (id: bigint) =>
        answering.includes(id) ? Promise.resolve({ appliedIndex: 0 }) : Promise.reject(refuse("timeout")),
    },
  } as unknown as ProbeParts);
  await probes.refresh();
  nowMs = 20_000;
  expect(ids.map((id) => probes.silentMs(id))).toEqual([0, 0, 0]);
  answering = [2n];
  await probes.refresh();
  expect(ids.map((id) => probes.silentMs(id))).toEqual([0, 0, 20_000]);
});
