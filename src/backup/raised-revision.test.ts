import { expect, test } from "bun:test";
import { raisedRevision, raiseMin } from "../state/restore/raised-revision";
import { revisionAbove } from "./revision-bump";

const nowMs = Date.UTC(2030, 0);

test.each([undefined, 0, nowMs - 60_000, nowMs, nowMs + 60_000])(
  "--restore-from starts above a forced recovery that left no backup (last write at %p)",
  (writtenAtMs) => {
    const raised = raisedRevision(700, writtenAtMs, nowMs);
    expect(raised).toBeGreaterThanOrEqual(700 + raiseMin);
    expect(revisionAbove([{ revision: 600, atMs: nowMs }], nowMs + 1_000)).toBeGreaterThan(raised);
  },
);
