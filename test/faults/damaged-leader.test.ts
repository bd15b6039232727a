/** A byte of a running member's database changes. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { put, untilBackedUp, untilEachDestination } from "../tools/backups";
import { startCluster } from "../tools/cluster";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { filesUnder, writeGarbageAfter } from "./disks";

const value = "a value that is going to be damaged";

/** Changes the value wherever the database file or SQLite's WAL has it by now. */
async function damage(dataDir: string): Promise<void> {
  for (const { path } of filesUnder(dataDir).filter((file) => /state\.db(-wal)?$/.test(file.path))) {
    const bytes = Buffer.from(await Bun.file(path).bytes());
    for (let at = bytes.indexOf(value); at >= 0; at = bytes.indexOf(value, at + 1))
      writeGarbageAfter(path, at, Buffer.from("A"));
  }
}

test("a leader that finds corruption during a backup transfers leadership and fails its health checks", async () => {
  const flags = ["--backup-schedule=@yearly", `--backup-to=${join(scratchDir("damaged"), "backups")}`];
  const cluster = await startCluster({ size: 3, kind: "keelson", flags });
  try {
    const leader = await cluster.leader();
    const other = cluster.members.find((member) => member !== leader)!.clientUrl;
    await untilBackedUp(other);
    await put(other, "key", value);
    await until("the damage is found", async () => {
      await damage(leader.dataDir);
      await fetch(`${leader.clientUrl}/api/v1/backups`, { method: "POST" });
      await Bun.sleep(300);
      return (await (await fetch(`${leader.clientUrl}/health`)).text()).includes("DATABASE DAMAGED");
    });
    const ready = await fetch(`${leader.clientUrl}/readyz`);
    expect([ready.status, await ready.text()]).toEqual([503, expect.stringContaining("database is damaged")]);
    await until("another member leads", async () => (await cluster.leader()) !== leader);
    await put(other, "key", "after the transfer");
    await fetch(`${other}/api/v1/backups`, { method: "POST" });
    await untilEachDestination(
      other,
      "a backup",
      ({ newest, problem }) => newest?.revision === "3" && !problem,
    );
    const sentence = `The database of ${leader.name} is damaged.`;
    let verdict: { readonly kind: string; readonly sentence: string } | undefined;
    // The overview lacks the status of a member that answers late.
    await until("the overview names the damage", async () => {
      ({ verdict } = (await (await fetch(`${other}/api/v1/overview`)).json()) as { verdict: typeof verdict });
      return verdict?.sentence === sentence;
    });
    expect(verdict?.kind).toBe("degraded");
  } finally {
    await cluster.kill();
  }
});
