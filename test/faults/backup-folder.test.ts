/** Real members whose backup folder hangs, loses its files or is shared with a copy of the member. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { startFolderHelper } from "../../src/backup/stores/folder-helper";
import type { FolderHelper } from "../../src/backup/stores/folder-port";
import { FolderStore } from "../../src/backup/stores/folder-store";
import { put, untilArchived, untilBackedUp } from "../tools/backups";
import { scratchDir, startKeelson } from "../tools/server";
import { FreezableDisk } from "./disks";

function flagsFor(folders: string, ...more: string[]): string[] {
  return ["--backup-schedule=@yearly", `--backup-to=${folders}`, "--backup-log-interval=1s", ...more];
}

function backUpNow(url: string): Promise<Response> {
  return fetch(`${url}/api/v1/backups`, { method: "POST" });
}

test("a frozen folder stops neither writes, nor a shutdown, nor the next start", async () => {
  await using disk = new FreezableDisk(join(scratchDir("frozen"), "disk"));
  // Eight operations hang: more than the runtime has threads for files on a small machine.
  const flags = flagsFor(["a", "b", "c", "d"].map((name) => join(disk.path, name)).join());
  let server = await startKeelson({ flags });
  try {
    await untilBackedUp(server.url);
    await untilArchived(server.url);
    await disk.freeze();
    await backUpNow(server.url);
    for (let at = 0; at < 15; at++) {
      await put(server.url, "key", String(at));
      await Bun.sleep(100);
    }
    expect((await server.stop(60_000)).code).toBe(0);
    server = await startKeelson({ flags, dataDir: server.dataDir, port: server.port });
    await put(server.url, "key", "after the restart");
    await disk.thaw();
    await untilArchived(server.url);
  } finally {
    await disk.thaw();
    await server.kill();
  }
});

test("an operation on a frozen folder times out, and the folder works again after the thaw", async () => {
  await using disk = new FreezableDisk(join(scratchDir("timeout"), "disk"));
  const timers = new Set<() => void>();
  const after = (_delayMs: number, callback: () => void) => {
    timers.add(callback);
    return () => void timers.delete(callback);
  };
  const helpers: FolderHelper[] = [];
  const store = new FolderStore(disk.path, {
    clock: { after },
    startHelper: (root, idle) => helpers[helpers.push(startFolderHelper(root, idle)) - 1]!,
  });
  await store.write("before", [Buffer.from("1")]);
  await disk.freeze();
  const written = store.write("during", [Buffer.from("2")]).catch(String);
  await Bun.sleep(100);
  for (const fire of timers) fire();
  expect(await written).toContain(`${disk.path}: timed out after 20s`);
  await disk.thaw();
  await helpers[0]!.exited;
  await store.write("after", [Buffer.from("3")]);
  expect((await store.list("")).filter((name) => !/lost|\.part$/.test(name)).sort()).toEqual([
    "after",
    "before",
  ]);
  await store.close();
});
