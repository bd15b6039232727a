/** A cluster may stay partly upgraded for days, and its members must keep comparing their data meanwhile. */
import { expect, test } from "bun:test";
import { untilMembersAgree } from "../tools/agreement";
import { startCluster } from "../tools/cluster";
import { ensureReleased } from "../tools/released";

test("a member compares its stored state with a member of the last release", async () => {
  const released = { executable: ensureReleased() };
  await using held = new AsyncDisposableStack();
  const cluster = await startCluster({ size: 2, firstStart: ({ name }) => (name === "m1" ? released : {}) });
  held.defer(() => cluster.kill());
  const agreement = untilMembersAgree(
    () => fetch(`${cluster.members[1]!.clientUrl}/api/v1/overview`),
    () => cluster.members.map(({ server }) => server!.log()),
  );
  await expect(agreement).resolves.toBeUndefined();
});
