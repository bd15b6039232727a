/** Data without authentication reaches a member with `--secure` in several ways. None is served before it has it. */
import { beforeAll, expect, test } from "bun:test";
import { cpSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { servedDuring } from "../tools/anonymous-requests";
import type { ClusterMember } from "../tools/cluster";
import { ask, newSecureCluster, quickFlags } from "../tools/secure-cluster";
import { keelsonCommand, scratchDir, startEtcd, startKeelson } from "../tools/server";
import { isFullLevel } from "../tools/level";

const folder = scratchDir("secure-data");
const [snapshot, backups] = [join(folder, "open.db"), join(folder, "backups")];
const directories = { keelson: "", etcd: "" };

async function keelson(...words: string[]): Promise<void> {
  const child = Bun.spawn([...keelsonCommand(), ...words], { stdout: "ignore", stderr: "pipe" });
  const [code, error] = await Promise.all([child.exited, child.stderr.text()]);
  expect({ code, error }).toEqual({ code: 0, error });
}

beforeAll(async () => {
  mkdirSync(backups);
  const servers = await Promise.all([startKeelson({ flags: ["--name=m1"] }), startEtcd()]);
  const [open, etcd] = servers;
  try {
    for (const { url } of servers) await keelson("ctl", "put", "old", "x", `--endpoints=${url}`);
    await keelson("snapshot", "save", snapshot, `--endpoints=${open.url}`);
    await keelson("backup", "schedule", "set", "--when=daily", `--to=${backups}`, `--endpoints=${open.url}`);
    await keelson("backup", "now", `--endpoints=${open.url}`);
  } finally {
    await Promise.all(servers.map((server) => server.stop()));
  }
  Object.assign(directories, { keelson: open.dataDir, etcd: etcd.dataDir });
});

const copied =
  (kind: keyof typeof directories, ...flags: string[]) =>
  async ({ dataDir }: ClusterMember) => {
    cpSync(directories[kind], dataDir, { recursive: true });
    return flags;
  };

/** Each prepares the member's data directory, and resolves with its additional flags. */
const origins: Record<string, (member: ClusterMember) => Promise<string[]>> = {
  "a backup": async () => [`--restore-from=${backups}`],
  "a restored snapshot": async ({ dataDir, peerUrl }) => {
    const member = [
      "--name=m1",
      `--initial-cluster=m1=${peerUrl}`,
      `--initial-advertise-peer-urls=${peerUrl}`,
    ];
    await keelson("snapshot", "restore", snapshot, `--data-dir=${dataDir}`, ...member);
    return [];
  },
  // A forced member first listens for its peers for 10 s.
  ...(isFullLevel && { "a forced recovery": copied("keelson", "--force-new-cluster-on=m1") }),
  "etcd's data directory": copied("etcd"),
};

test.concurrent.each(Object.keys(origins))(
  "data from %s gets authentication before it is served",
  async (origin) => {
    const cluster = await newSecureCluster({ size: 1, flags: quickFlags });
    const member = cluster.members[0]!;
    try {
      const flags = await origins[origin]!(member);
      const served = await servedDuring([member], async () => {
        await cluster.launch(member, { flags });
        await cluster.serving();
      });
      expect(served).toEqual([]);
      expect((await ask(member, "/api/v1/kv/old")).status).toBe(401);
      expect(await cluster.succeeds("ctl get old")).toBe("old\nx\n");
    } finally {
      await cluster.kill();
    }
  },
);

test.concurrent("a migration from an etcd without authentication keeps the target's", async () => {
  const cluster = await newSecureCluster({ size: 1, flags: quickFlags });
  const member = cluster.members[0]!;
  await cluster.launch(member);
  const etcd = await startEtcd();
  try {
    await keelson("ctl", "put", "old", "x", `--endpoints=${etcd.url}`);
    await cluster.serving();
    const ends = [
      `--from=${etcd.url}`,
      `--to=${cluster.endpoints}`,
      `--cluster-secret-file=${cluster.secretFile}`,
    ];
    expect(await servedDuring([member], () => keelson("migrate", "--cut-over", ...ends))).toEqual([]);
    expect(await cluster.succeeds("ctl get old")).toBe("old\nx\n");
  } finally {
    await Promise.all([cluster.kill(), etcd.kill()]);
  }
});
