import { expect, test } from "bun:test";
import { awaitTurn } from "./copy";
import type { Activity } from "./host";
import type { Session } from "./session";

test("a delayed snapshot names the failure of the last attempt", async () => {
  const host = {
    view: async () => ({ record: { keySnapshotsAtMs: [0] }, nowMs: 0 }),
    // Rejecting ends the wait.
    report: ({ text }: Activity) => Promise.reject(new Error(text)),
  };
  await expect(
    awaitTurn({ host } as unknown as Session, "the last attempt failed: no space"),
  ).rejects.toThrow(/delayed until .*; the last attempt failed: no space/);
});
