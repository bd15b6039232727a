/** The snapshots that a standby stores of itself, when the disk has no space for them. */
import { expect, test } from "bun:test";
import { noAudit } from "../../api/audit";
import { ownCall } from "../../api/plain-call";
import { GrpcCode, StoreError } from "../../base/errors";
import { type StandbyRequest, StandbyRequest_Action as Action } from "../../proto/gen/keelson/move_pb";
import { LeaderHost, type StandbyMember } from "./host";
import { StandbyTakeover } from "./takeover";

const noSpace = new StoreError(GrpcCode.resourceExhausted, "not enough disk space for a snapshot");

test("a promotion skips its snapshot only for lack of space", async () => {
  const record = { role: "standby", takeover: { run: "run" }, confirmed: { untilMs: 0 } };
  const written: unknown[] = [];
  const member = {
    state: { revision: 5, standby: { record, active: record } },
    reachesLevel: async () => true,
    linearizable: async () => {},
    logTimeMs: () => 0,
    write: async (operation: unknown) => void written.push(operation),
  } as unknown as StandbyMember;
  const request = { action: Action.RELEASE, run: "run" } as StandbyRequest;
  const release = (error: Error) =>
    new StandbyTakeover(member, noAudit, () => Promise.reject(error)).handle(request, ownCall);
  await expect(release(new Error("corrupt"))).rejects.toThrow("corrupt");
  await release(noSpace);
  expect(written).toMatchObject([{ value: { change: { case: "release", value: { snapshot: "" } } } }]);
});

test("a gap waits for space, and reports the cause and a remedy", async () => {
  const reports: string[] = [];
  const host = new LeaderHost({
    member: { pause: async () => {} } as unknown as StandbyMember,
    term: 1,
    signal: new AbortController().signal,
    storeSnapshot: () => (reports.length === 0 ? Promise.reject(noSpace) : Promise.resolve("stored")),
    report: ({ text }) => void reports.push(text),
  });
  expect(await host.storeSnapshot()).toBe("stored");
  expect(reports.join()).toContain(`${noSpace.message}; free disk space`);
});
