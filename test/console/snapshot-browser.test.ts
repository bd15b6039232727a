/** A snapshot's whole way in a browser: taken, downloaded, verified, restored by the commands shown, and compared. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { spawnSync } from "node:child_process";
import { chmodSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Cluster } from "../tools/cluster";
import { RestoreClient } from "../tools/restores";
import { freePorts, keelsonCommand, scratchDir, startKeelson } from "../tools/server";
import { TestBrowser } from "./browser";
import { clickThrough, reloadUntil, says, visit } from "./navigation";
import { previewFromRow, restoreFromRow } from "./restoring";
import { startSteadyCluster } from "./steady-cluster";

let cluster: Cluster;
let browser: TestBrowser;

beforeAll(async () => {
  [cluster, browser] = await Promise.all([startSteadyCluster(), TestBrowser.launch()]);
});
afterAll(async () => {
  await browser.close();
  await cluster.kill();
});

/** Every key, value and version of a member, as the console exports them. */
async function everything(base: string): Promise<string> {
  const answer = await fetch(`${base}/ui/keys/export?format=ndjson`);
  expect(answer.ok).toBe(true);
  // The last line says at which revision it was, which a restored member has raised.
  return (await answer.text()).replace(/\n\{"end".*\n$/, "");
}

async function put(base: string, key: string, value: string | Uint8Array<ArrayBuffer>): Promise<void> {
  const coded = Buffer.from(key, "latin1").toString("base64url");
  const answer = await fetch(`${base}/api/v1/kv64/${coded}`, { method: "PUT", body: value });
  expect(answer.ok).toBe(true);
}

test("a snapshot is restored from its row; the choice of keys has the differences, and the safest way first", async () => {
  const api = new RestoreClient(cluster.members[1]!.clientUrl);
  await api.put({ changed: "old", same: "old" });
  await api.run("/snapshots");
  const before = await api.values("");
  await api.put({ changed: "new", newer: "new" });
  const page = await browser.page([api.url]);
  await visit(page, api.url);
  await previewFromRow(page);
  expect(await page.locator("#differences tbody th").allTextContents()).toEqual(["changed", "newer"]);
  expect(await page.locator("#methods a").allTextContents()).toEqual([
    "Restore all keys, and keep newer keys",
    "Restore all keys, and delete newer keys",
    "Replace the whole store, including leases",
  ]);
  expect(await page.locator("#methods .deletes").count()).toBe(2);
  await restoreFromRow(page);
  expect(await api.values("")).toEqual({ ...before, newer: "new" });
  await restoreFromRow(page, "store");
  expect(await api.values("")).toEqual(before);
  await visit(page, `${api.url}/ui/`);
  await says(page, "#live-events", "Store replaced by a restore");
  expect(await page.innerText("#live-events")).not.toContain("Compacted");
  await page.context().close();
});

test.each([true, false])("a restored snapshot has the same data (scripts %p)", async (scripts) => {
  const [first, second] = cluster.members;
  const base = first!.clientUrl;
  for (let at = 0; at < 50; at++) await put(base, `small/${at}`, `value ${at}`);
  for (let at = 0; at < 60; at++) await put(base, `large/${at}`, Buffer.alloc(1_000_000, `${at} `));
  await put(base, "bytes/\xff\0", Buffer.from([0, 255, 13, 10]));
  await fetch(`${base}/api/v1/kv/small/7`, { method: "DELETE" });
  const before = await everything(base);
  expect(before.split("\n").length).toBeGreaterThan(80);

  const page = await browser.page([base], { scripts });
  await visit(page, `${base}/ui/snapshots`);
  const on = page.getByLabel("Member", { exact: true });
  // The leader's entry says more than its name.
  await on.selectOption(await on.locator("option", { hasText: second!.name }).getAttribute("value"));
  await clickThrough(page.getByRole("button", { name: "Take a snapshot" }));
  await new RestoreClient(base).resultOf(new URL(page.url()).searchParams.get("job")!);
  if (!scripts) await clickThrough(page.getByRole("link", { name: "refresh" }));
  await page.locator("#live-job").filter({ hasText: "Done" }).waitFor();
  // What is written afterwards is not in it.
  await put(base, "later", "1");

  if (!scripts) await clickThrough(page.getByRole("link", { name: "refresh" }));
  await clickThrough(page.locator("#live-snapshots tbody th a").first());
  await page.waitForURL(/\/ui\/snapshots\/[^?]+$/);
  const [download] = await Promise.all([
    page.waitForEvent("download"),
    page.getByRole("link", { name: "Download" }).click(),
  ]);
  const folder = scratchDir("restored-by-command");
  const downloaded = join(folder, "downloaded.db");
  await download.saveAs(downloaded);

  await clickThrough(page.getByRole("button", { name: "Verify" }));
  await page.waitForURL(/job=/);
  const sound = page.locator("#live-job", { hasText: "Valid" });
  await (scripts ? sound.waitFor() : reloadUntil(sound));

  writeFileSync(join(folder, "keelson"), `#!/bin/sh\nexec ${keelsonCommand().join(" ")} "$@"\n`);
  chmodSync(join(folder, "keelson"), 0o755);
  const env = { ...process.env, PATH: `${folder}:${process.env["PATH"] ?? ""}` };
  const section = page.locator("section", {
    has: page.getByRole("heading", { name: "Restore to a new cluster" }),
  });
  const commands = await section.locator("pre code").allTextContents();
  const [fetched, restore, start] = commands;
  for (const command of [fetched!, restore!]) {
    const ran = spawnSync("sh", ["-c", command], { cwd: folder, env, encoding: "utf8" });
    expect([command, ran.status, ran.stderr.includes("keelson snapshot:")]).toEqual([command, 0, false]);
  }
  const name = fetched!.split(" ").at(-1)!;
  expect(readFileSync(join(folder, name)).equals(readFileSync(downloaded))).toBe(true);

  expect(start).toBe("keelson --data-dir restored");
  const [port = 0, peerPort = 0] = await freePorts(2);
  const flags = [`--listen-peer-urls=http://127.0.0.1:${peerPort}`];
  const restored = await startKeelson({ dataDir: join(folder, "restored"), port, flags });
  try {
    expect(await everything(restored.url)).toBe(before);
    const keys = await fetch(`${restored.url}/ui/keys?prefix=small/`);
    expect(await keys.text()).toContain("small/49");
  } finally {
    await restored.stop();
  }
  expect(browser.incidents.found).toEqual([]);
  await page.context().close();
});
