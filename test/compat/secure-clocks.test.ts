/** A cluster with `--secure` whose clocks are wrong or jump. The members run from source, with a shifted `Date.now`. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ClusterMember } from "../tools/cluster";
import { repositoryDir } from "../tools/install";
import { ask, newSecureCluster, quickFlags, type SecureCluster } from "../tools/secure-cluster";
import { scratchDir } from "../tools/server";
import { untilAnswered } from "../tools/until";

const folder = scratchDir("clocks");
const realNow = Date.now;
let ownDays = 0;
let cluster: SecureCluster;

const clockFileOf = ({ name }: ClusterMember): string => join(folder, name);

function setClock(member: ClusterMember, days: number): void {
  writeFileSync(join(folder, "next"), String(days));
  renameSync(join(folder, "next"), clockFileOf(member));
}

async function startAll(): Promise<void> {
  for (const member of cluster.members)
    await cluster.launch(member, { env: { CLOCK_FILE: clockFileOf(member) } });
  await cluster.serving();
}

/** Each request opens a connection, on which both sides verify a certificate by their own clock. */
async function expectWrites(key: string): Promise<void> {
  for (const member of cluster.members)
    await untilAnswered(`${member.name} writes ${key}`, async () => {
      return (await ask(member, `/api/v1/kv/${key}`, { method: "PUT", body: "x" }, cluster.rootTls)).ok;
    });
}

beforeAll(async () => {
  const executable = join(folder, "keelson");
  const [preload, main] = ["test/tools/shifted-clock.ts", "src/main.ts"].map((path) =>
    join(repositoryDir, path),
  );
  writeFileSync(executable, `#!/bin/sh\nexec "${process.execPath}" --preload "${preload}" "${main}" "$@"\n`, {
    mode: 0o755,
  });
  cluster = await newSecureCluster({ size: 3, flags: quickFlags, executable });
});
const clock = spyOn(Date, "now").mockImplementation(() => realNow() + ownDays * 86_400_000);
afterAll(async () => {
  clock.mockRestore();
  await cluster.kill();
});

test("members whose clocks are a day off form a cluster and serve commands", async () => {
  for (const [at, member] of cluster.members.entries()) setClock(member, at - 1);
  await startAll();
  await expectWrites("first");
});

test("a command whose clock is months off is told to check the clocks", async () => {
  for (const member of cluster.members) setClock(member, 200);
  await untilAnswered("the command fails", async () =>
    (await cluster.run("status")).error.includes("check the clocks"),
  );
});

test("the cluster keeps serving while the clocks advance by three years, and when they are set back", async () => {
  for (const days of [250, 365, 730, 1_100, 1_000]) {
    ownDays = days;
    for (const member of cluster.members) setClock(member, days);
    await expectWrites(`day-${days}`);
  }
});

test("the cluster starts again after it was switched off for two years", async () => {
  await cluster.stop();
  ownDays += 730;
  for (const member of cluster.members) setClock(member, ownDays);
  await startAll();
  await expectWrites("last");
  expect((await ask(cluster.members[0]!, "/api/v1/kv/first", {}, cluster.rootTls)).status).toBe(200);
});
