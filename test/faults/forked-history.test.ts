/** All volumes of a cluster are copied at different moments and put back, as backups of virtual machines do. */
import { expect, onTestFinished, test } from "bun:test";
import { cpSync, readdirSync, renameSync } from "node:fs";
import { put } from "../tools/backups";
import { type Cluster, type ClusterMember, startCluster } from "../tools/cluster";
import { readiness, startManagedCluster } from "../tools/managed-cluster";
import { until } from "../tools/until";

/** A linearizable read. Undefined if the member does not answer it. */
async function get({ clientUrl }: ClusterMember): Promise<string | undefined> {
  const response = await fetch(`${clientUrl}/api/v1/kv/key`).catch(() => undefined);
  return response?.ok === true ? response.text() : undefined;
}

/** Leaves the last member stopped, with writes that the others have lost and overwritten. */
async function fork(cluster: Cluster, launch: (member: ClusterMember) => Promise<unknown>) {
  const [first, second, newest] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
  const older = [first, second];
  const startOlder = async () => {
    await Promise.all(older.map(launch));
    for (const member of older) await until("it is ready", async () => (await readiness(member)) === "ok");
  };
  await put(first.clientUrl, "key", "first");
  await until("the feature level is raised", () =>
    older.every(({ server }) => /raised the feature level/.test(server!.log())),
  );
  for (const member of older) {
    await member.stop();
    cpSync(member.dataDir, `${member.dataDir}-copy`, { recursive: true });
  }
  await startOlder();
  await until("it follows again", async () => (await get(newest)) === "first");
  for (let i = 0; i < 20; i++) await put(newest.clientUrl, "key", "overwritten");
  await newest.stop();
  for (const member of older) {
    await member.kill();
    renameSync(member.dataDir, `${member.dataDir}-lost`);
    renameSync(`${member.dataDir}-copy`, member.dataDir);
  }
  await startOlder();
  await put(first.clientUrl, "key", "current");
  // The log passes that of the stopped member but the revision does not, so the hash check at its start cannot compare.
  for (let i = 0; i < 40; i++)
    await fetch(`${first.clientUrl}/v3/lease/grant`, { method: "POST", body: '{"TTL":600}' });
  return { first, newest };
}

test("a managed member never serves its own history, is replaced, and its data is kept", async () => {
  const cluster = await startManagedCluster({ size: 3 });
  onTestFinished(() => cluster.kill());
  const { newest } = await fork(cluster, (member) => cluster.launch(member));
  await cluster.launch(newest);
  let value;
  await until("it answers", async () => (value = await get(newest)) !== undefined);
  expect<unknown>(value).toBe("current");
  await cluster.voters();
  expect(readdirSync(newest.dataDir)).toContain("set-aside-1-kept");
});

test("an unmanaged member refuses clients, and the status names it", async () => {
  const cluster = await startCluster({ size: 3, kind: "keelson" });
  onTestFinished(() => cluster.kill());
  const { first, newest } = await fork(cluster, (member) => member.launch());
  await newest.launch();
  await until("it says why it is not ready", async () =>
    (await readiness(newest)).includes("is fenced: its data differs"),
  );
  expect(newest.server!.log()).toContain("its log");
  const refused = await fetch(`${newest.clientUrl}/v3/kv/range`, {
    method: "POST",
    body: JSON.stringify({ key: btoa("key"), serializable: true }),
  });
  expect([refused.status, await refused.text()]).toEqual([503, expect.stringContaining("is fenced")]);
  expect((await fetch(`${newest.clientUrl}/livez`)).status).toBe(200);
  for (const { clientUrl } of [first, newest]) {
    expect(await (await fetch(`${clientUrl}/api/v1/overview`)).json()).toMatchObject({
      verdict: { kind: "degraded", sentence: expect.stringContaining(newest.name) },
    });
  }
  expect(await get(first)).toBe("current");
});
