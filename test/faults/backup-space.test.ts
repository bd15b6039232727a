/** Backups and restores on a disk that has no room for them. */
import { expect, test } from "bun:test";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { fetchSnapshot } from "../../src/backup/fetch";
import { planRestore } from "../../src/backup/restore-plan";
import { FolderStore } from "../../src/destination/folder-store";
import { TestCluster } from "../../src/backup/test-support";
import { scratchDir } from "../tools/server";
import { SmallDisk } from "./disks";

test("a full destination keeps no partial files and its reserve stays free, and a second run succeeds", async () => {
  const disk = SmallDisk.mount(join(scratchDir("backup-room"), "disk"), 16);
  try {
    const store = new FolderStore(disk.path);
    const mebibytes = (length: number) => Array.from({ length }, () => new Uint8Array(1024 ** 2));
    await expect(store.write("fits-barely", mebibytes(15))).rejects.toThrow("not enough free disk space");
    await store.write("other", mebibytes(11));

    const cluster = new TestCluster();
    const runner = cluster.elect({ logInterval: "1s" });
    cluster.put("large", "x".repeat(3 * 1024 ** 2));
    await runner.tick();
    await runner.tick();
    const plan = planRestore("/memory", await cluster.contents(), {});
    const fetched = () => fetchSnapshot(cluster.store, plan, join(disk.path, "fetched"), () => {});
    await expect(fetched()).rejects.toThrow("not enough free");
    expect(readdirSync(disk.path)).toEqual(["other"]);
    await store.remove("other");
    expect(await fetched()).toBe(2);
  } finally {
    disk.unmount();
  }
});
