/** A member that has no disk space for a committed restore behaves as `web/docs/space.md#full-disks` says. */
import { expect, test } from "bun:test";
import { cpSync, renameSync } from "node:fs";
import { startCluster } from "../tools/cluster";
import { RestoreClient } from "../tools/restores";
import { untilAnswered } from "../tools/until";
import { SmallDisk } from "./disks";

test("the member forwards writes to the leader, also after a restart, and catches up once it has space", async () => {
  const cluster = await startCluster({
    size: 3,
    kind: "keelson",
    flags: ["--wait-cluster-ready-timeout=1s"],
  });
  let disk: SmallDisk | undefined;
  try {
    const leader = await cluster.leader();
    const full = cluster.members.find((member) => member !== leader)!;
    const [api, fullApi] = [new RestoreClient(leader.clientUrl), new RestoreClient(full.clientUrl)];
    await api.put({ "app/a": "old" });
    await api.run("/snapshots");
    await api.put({ "app/a": "new" });
    await full.stop();
    renameSync(full.dataDir, `${full.dataDir}.moved`);
    disk = SmallDisk.mount(full.dataDir, 256);
    cpSync(`${full.dataDir}.moved`, full.dataDir, { recursive: true });
    disk.fill(8 * 1024 ** 2);
    await api.run(`${await api.open()}/restore`, { withUsers: false });

    for (const key of ["app/b", "app/c"]) {
      await full.kill();
      await full.launch();
      await untilAnswered("the member takes a write", () => fullApi.put({ [key]: "1" }).then(() => true));
    }
    const values = { "app/a": "old", "app/b": "1", "app/c": "1" };
    expect(await api.values("app/")).toEqual(values);
    await expect(fullApi.values("app/")).rejects.toThrow();
    disk.free();
    await untilAnswered("the member has caught up", () => fullApi.values("app/").then(Boolean));
    expect(await fullApi.values("app/")).toEqual(values);
  } finally {
    await cluster.kill();
    disk?.unmount();
  }
});
