/** The pages about keys and snapshots on a cluster of three: on every member, without a leader, and over a restore. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { spawnSync } from "node:child_process";
import { chmodSync, existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Cluster } from "../tools/cluster";
import { withinDeadline } from "../tools/deadline";
import { freePorts, keelsonCommand, scratchDir, startKeelson } from "../tools/server";
import { until } from "../tools/until";
import { startSteadyCluster } from "./steady-cluster";
import { Visitor, type Visited } from "./visitor";

let cluster: Cluster;

beforeAll(async () => {
  cluster = await startSteadyCluster();
});
afterAll(() => cluster.kill());

test("keys are written and read on leader and followers alike", async () => {
  for (const { clientUrl, name } of cluster.members) {
    const visitor = new Visitor(clientUrl);
    await visitor.get("/ui/");
    const page = await visitor.get("/ui/key/new?prefix=any/");
    const preview = await visitor.submit(page.form("/ui/key/preview"), { key: `any/${name}`, value: name });
    const saved = await visitor.submit(preview.form("/ui/key/save"));
    expect(saved.text).toContain("Created at revision");
    for (const other of cluster.members) {
      expect((await new Visitor(other.clientUrl).get(`/ui/key?k=any/${name}`)).status).toBe(200);
    }
  }
});

test("every member shows the lease TTL that the leader reports", async () => {
  await (await cluster.etcdctl()).ok(["lease", "grant", "600"]);
  for (const { clientUrl } of cluster.members)
    expect((await new Visitor(clientUrl).get("/ui/leases")).text).toMatch(/ 9 min \d+ s /);
});

test("a snapshot taken on another member is downloaded, checked and restored by the commands shown", async () => {
  const [first, second] = cluster.members;
  const visitor = new Visitor(first!.clientUrl);
  await visitor.get("/ui/");
  const page = await visitor.get("/ui/snapshots");
  const take = page.form("/ui/snapshots/take");
  const ids = [...page.html.matchAll(/<option value="([0-9a-f]{16})"[^>]*>([^< ]*)/g)];
  const id = ids.find(([, , name]) => name === second!.name)![1]!;
  const taken = await visitor.ended(await visitor.submit(take, { member: id }));
  const href = taken.links.find((one) => /^\/ui\/snapshots\/[^/]+$/.test(one))!;
  expect(href).toContain(id);
  const one = await visitor.get(href);
  const folder = scratchDir("restore-by-hand");
  writeFileSync(join(folder, "keelson"), `#!/bin/sh\nexec ${keelsonCommand().join(" ")} "$@"\n`);
  chmodSync(join(folder, "keelson"), 0o755);
  const environment = { ...process.env, PATH: `${folder}:${process.env["PATH"] ?? ""}` };
  const [download, restore, start] = one.commands.slice(-3);
  for (const command of [download!, restore!]) {
    const ran = spawnSync("sh", ["-c", command], { cwd: folder, env: environment, encoding: "utf8" });
    expect([command, ran.status, ran.stderr.includes("keelson snapshot:")]).toEqual([command, 0, false]);
  }
  expect(start).toBe("keelson --data-dir restored");
  expect(existsSync(join(folder, "restored"))).toBe(true);
  const [port = 0, peerPort = 0] = await freePorts(2);
  const restored = await startKeelson({
    dataDir: join(folder, "restored"),
    port,
    flags: [`--listen-peer-urls=http://127.0.0.1:${peerPort}`],
  });
  try {
    const there = new Visitor(`http://127.0.0.1:${port}`);
    const list = await there.get("/ui/keys?prefix=any/");
    for (const { name } of cluster.members) expect(list.text).toContain(name);
    const key = await there.get("/ui/key?k=any/m1");
    expect([key.status, key.text.includes("m1")]).toEqual([200, true]);
  } finally {
    await restored.stop();
  }
});

test("without a leader, reads show the age of the data, and writes explain why they fail", async () => {
  const [first, ...others] = cluster.members;
  const visitor = new Visitor(first!.clientUrl);
  await visitor.get("/ui/");
  const edit = await visitor.get("/ui/key/edit?k=any/m1");
  for (const member of others) await member.kill();
  let page!: Visited;
  const isStale = async (): Promise<boolean> => {
    await Bun.sleep(100);
    page = await visitor.get("/ui/keys?prefix=any/");
    return page.text.includes("No leader is reachable: data may be stale");
  };
  await until("the page says that there is no leader", isStale);
  expect(page.text).toContain("m1");
  expect(page.links.some((href) => href.startsWith("/ui/key/new"))).toBe(false);
  // Silent members are known by now, and no page waits for them.
  await Bun.sleep(4_000);
  await visitor.get("/ui/");
  for (const path of ["/ui/key?k=any/m1", "/ui/key/history?k=any/m1", "/ui/snapshots", "/ui/help"]) {
    const { status } = await withinDeadline(2_500, () => visitor.get(path));
    expect([path, status]).toEqual([path, 200]);
  }
  for (const path of ["/ui/watch", "/ui/leases", "/ui/locks", "/ui/keys/compare", "/ui/keys?find=m1"]) {
    expect((await visitor.finished(path)).text).toContain("No leader is reachable: data may be stale");
  }
  const tried = await visitor.submit((await visitor.get("/ui/txn")).form("/ui/txn"), {
    "success-0-key": "kept",
  });
  expect(tried.form("/ui/txn").fields).toContainEqual(["success-0-key", "kept"]);
  const preview = await visitor.submit(edit.form("/ui/key/preview"), { value: "other" });
  expect(preview.status).toBe(200);
  const failed = await visitor.submit(preview.form("/ui/key/save"));
  expect(failed.status).toBeGreaterThanOrEqual(500);
  expect(failed.text).toMatch(/The change may have been applied|Nothing was changed/);
  for (const member of others) await member.start();
  await until("the notice is gone", async () => !(await isStale()));
});
