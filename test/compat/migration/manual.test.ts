/** Runs every command block of the manual's page on moving, with free ports in place of those that it names. */
import { expect, test } from "bun:test";
import { cpSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { etcdFixture } from "../../fixtures/etcd/fixtures";
import { ensureEtcd } from "../../tools/etcd";
import { manualPath, markedBlocks, pageText } from "../../tools/manual";
import { freePorts, startEtcd } from "../../tools/server";
import { untilAnswered } from "../../tools/until";
import { hashOf, put, Stage, valuesOf } from "./support";

test("the migration page works as documented", async () => {
  await using stage = new Stage();
  const page = "web/docs/migration.md";
  const blocks = new Map(markedBlocks(page).map(({ mark, text }) => [mark, text]));
  expect(blocks.size).toBe(pageText(page).match(/```sh/g)!.length);
  // `runbooks.test.ts` runs these.
  for (const mark of ["runbook: restore", "runbook: roll back"]) blocks.delete(mark);
  const { folder, data, snapshot, expected } = etcdFixture("3.6.16/plain");
  symlinkSync(data, join(folder, "etcd-data"));
  symlinkSync((await ensureEtcd()).etcdutl, join(folder, "etcdutl"));
  cpSync(snapshot, join(folder, "etcd.db"));
  const path = manualPath();
  const free = await freePorts(5);
  const port = (named: string) => free[["2379", "2380", "12379", "12380", "22379"].indexOf(named)]!;
  const url = (named: string) => `http://127.0.0.1:${port(named)}`;
  const run = (mark: string, before = "") => {
    const text = blocks.get(mark)!.replaceAll(/(?<=127\.0\.0\.1:)\d+/g, (named) => String(port(named)));
    blocks.delete(mark);
    return stage.start(["bash", "-ec", `PATH=${path}\n${before}${text}`], folder);
  };
  const serving = async (named: string) => {
    await untilAnswered("the member serves", async () => (await fetch(`${url(named)}/health`)).ok);
    return stage.client(url(named));
  };

  expect(await run("moving from a snapshot").output()).toContain(String(expected.hashkv.hash));
  expect(await run("moving from a directory").output()).toMatch(new RegExp(`keys +${expected.count}\n`));

  run("moving: the target", "exec ");
  const etcd = await stage.own(startEtcd({ dataDir: data, port: port("2379") }));
  const keelson = await serving("12379");
  const migration = run("moving while it runs", "exec ");
  await migration.says("press Enter");
  await migration.child.stdin.write("\n");
  await migration.child.stdin.flush();
  expect(await migration.output()).toContain(String(expected.hashkv.hash));

  await put(keelson, "before the snapshot");
  // Only this block needs etcdutl, which makes the directory for etcd.
  await run("moving back: the snapshot", `PATH=$PATH:${folder}\n`).output();
  await put(keelson, "after the snapshot");
  const back = stage.client(
    (await stage.own(startEtcd({ dataDir: join(folder, "etcd-again"), port: port("22379") }))).url,
  );
  expect(await run("moving back: the rest", "exec ").output()).toContain("hashkv");
  expect(await hashOf(back)).toEqual(await hashOf(keelson));
  expect(await valuesOf(back)).toMatchObject({ "after the snapshot": "v" });
  await run("moving: thaw").output();
  await put(keelson, "thawed");

  await etcd.stop();
  run(
    "moving in place",
    `KEELSON_LISTEN_CLIENT_URLS=${url("2379")} KEELSON_LISTEN_PEER_URLS=${url("2380")} exec `,
  );
  expect((await hashOf(await serving("2379"))).hash).toBe(expected.hashkv.hash);
  expect([...blocks.keys()]).toEqual([]);
});
