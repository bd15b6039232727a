import { expect, test } from "bun:test";
import { Backlog } from "./backlog";
import type { SourceStatus } from "./source-status";

const megabyte = 1_000_000;
const status = (revision: number, megabytes: number, member = "a") =>
  ({ member, revision, usedBytes: megabytes * megabyte }) as SourceStatus;

/** A standby at revision 1,000 of a source with 500 MB, after a restart. */
function restarted(revisionBytes = 1_000): Backlog {
  const earlier = new Backlog(undefined, 1);
  earlier.noteStatus(status(1, 1), 0);
  earlier.noteStatus(status(1_000, 500), 0);
  earlier.noteReceived(999, 999 * revisionBytes);
  return new Backlog(earlier.basisAt(1_000), 1_000);
}

test.each([
  ["a small backlog", status(2_000, 510), 60_000, undefined],
  ["many revisions", status(21_001, 510), 60_000, "20,001 revisions"],
  ["large revisions", status(1_100, 600), 60_000, "about 95"],
  ["growth without writes, as during a backup", status(1_001, 900), 60_000, undefined],
  ["a failover to a member with a larger database", status(1_100, 700, "b"), 5_000, undefined],
  ["another member after a long outage", status(1_100, 700, "b"), 60_000, "about 19"],
])("a watch is too costly only for a large backlog: %s", (_what, now, atMs, amount) => {
  const backlog = restarted();
  backlog.noteStatus(now, atMs);
  expect(backlog.excess(1_000, now.revision)?.message).toEqual(amount && expect.stringContaining(amount));
});

test("the size of recent revisions counts if a compaction hides the growth", () => {
  const backlog = restarted(100_000);
  backlog.noteStatus(status(2_000, 400), 60_000);
  expect(backlog.excess(1_000, 2_000)?.message).toContain("about 95");
});

test("growth counts only from the revision that has arrived", () => {
  const backlog = restarted();
  for (const step of [1, 2, 3]) backlog.noteStatus(status(1_000 + 50 * step, 500 + 50 * step), 0);
  expect(backlog.excess(1_050, 1_150)).toBeDefined();
  expect(backlog.excess(1_100, 1_150)).toBeUndefined();
});
