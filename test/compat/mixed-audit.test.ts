/** The audit log during a rolling upgrade from 0.8.0, which does not support entries for job results. */
import { expect, test } from "bun:test";
import { startCluster } from "../tools/cluster";
import { ensureReleased } from "../tools/released";
import { RestoreClient } from "../tools/restores";

test("a member of 0.8.0 lists the start of an upgraded member's job", async () => {
  await using stack = new AsyncDisposableStack();
  const cluster = await startCluster({
    size: 2,
    kind: "keelson",
    firstStart: ({ name }) => (name === "m1" ? { executable: ensureReleased() } : {}),
  });
  stack.defer(() => cluster.kill());
  const [old, upgraded] = cluster.members.map(({ clientUrl }) => new RestoreClient(clientUrl));
  await upgraded!.run("/snapshots");
  const resultAt = async (api: RestoreClient) => {
    const { entries } = await api.ok<{ entries: Record<string, string>[] }>("GET", "/audit");
    return entries.find(({ action }) => action === "POST /api/v1/snapshots")?.["result"];
  };
  expect([await resultAt(upgraded!), await resultAt(old!)]).toEqual(["started", "unknown"]);
});
