/** `--restore-from` with real processes. `src/backup/recovery.test.ts` tests the choice of the point. */
import { expect, test } from "bun:test";
import { existsSync, mkdirSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { generateIdentity } from "../../src/base/crypto/age/keys";
import { Permission_Type } from "../../src/proto/gen/etcd/auth_pb";
import { KV, Lease, Maintenance, Watch } from "../../src/proto/gen/etcd/rpc_pb";
import type { ManagedJson } from "../../src/rest/operations/managed";
import { put, type StatusJson, untilArchived, untilBackedUp } from "../tools/backups";
import type { ClusterMember } from "../tools/cluster";
import { GrpcClient } from "../tools/grpc-client";
import { type ManagedCluster, readiness, startManagedCluster, waitsWith } from "../tools/managed-cluster";
import { RestoreClient } from "../tools/restores";
import { s3Error, startS3Mock } from "../tools/s3-mock";
import { scratchDir, startKeelson } from "../tools/server";
import { until } from "../tools/until";
import { enableUsers, loggedIn } from "../tools/users";

const destination = "s3://backups/production";
const restoring = { flags: [`--restore-from=${destination}`] };
const everyKey = { key: Buffer.from("/"), rangeEnd: Buffer.from("0") };

async function asRoot({ clientUrl }: ClusterMember) {
  const client = new GrpcClient(clientUrl);
  const login = await loggedIn(client, "root");
  const rest = async <Json>(path: string, method = "GET"): Promise<Json> => {
    const headers = { authorization: `Bearer ${login.metadata.token}` };
    const response = await fetch(`${clientUrl}/api/v1${path}`, { method, headers });
    expect(response.ok).toBe(true);
    return (method === "GET" ? await response.json() : undefined) as Json;
  };
  return { client, login, rest, [Symbol.dispose]: () => client.close() };
}

/** Writes until all members are lost. Returns the keys that were reported as archived, and the last revision seen. */
async function writeUntilDisaster(cluster: ManagedCluster, prefix: string) {
  using root = await asRoot(cluster.members[0]!);
  const keys: string[] = [];
  let seenRevision = 0n;
  const write = async (): Promise<void> => {
    const key = `/${prefix}/${keys.length}`;
    const { header } = await root.client.call(KV.method.put, { key: Buffer.from(key) }, root.login);
    keys.push(key);
    seenRevision = header!.revision;
  };
  while (keys.length < 20) await write();
  const [archived, writtenAt] = [[...keys], new Date().toISOString()];
  await until("the log is archived", async () => {
    await Bun.sleep(20);
    await write();
    const [{ archivedUntil = "" } = {}] = (await root.rest<StatusJson>("/backups/status")).destinations;
    return archivedUntil > writtenAt;
  });
  await write();
  await Promise.all(cluster.members.map((member) => cluster.wipe(member)));
  return { archived, seenRevision };
}

/** Like `ManagedCluster.voters`, but with authentication. */
async function untilVoters({ members }: ManagedCluster): Promise<void> {
  for (const member of members)
    await until(`${member.name} is ready`, async () => (await readiness(member)) === "ok");
  using root = await asRoot(members[0]!);
  await until(
    "all are voters",
    async () => (await root.rest<ManagedJson>("/managed")).voters === members.length,
  );
}

async function expectRestored(cluster: ManagedCluster, keys: readonly string[], seenRevision: bigint) {
  await untilVoters(cluster);
  const hashes = new Set<number>();
  for (const member of cluster.members) {
    using root = await asRoot(member);
    const { kvs, header } = await root.client.call(KV.method.range, everyKey, root.login);
    expect(kvs.map(({ key }) => Buffer.from(key).toString())).toEqual(expect.arrayContaining([...keys]));
    expect(header!.revision).toBeGreaterThan(seenRevision + 900_000_000n);
    hashes.add((await root.client.call(Maintenance.method.hashKV, {}, root.login)).hash);
    const watch = root.client.stream(Watch.method.watch, root.login);
    watch.send({
      requestUnion: { case: "createRequest", value: { ...everyKey, startRevision: seenRevision + 1n } },
    });
    expect((await watch.next()).created).toBe(true);
    expect(await watch.next()).toMatchObject({ canceled: true, compactRevision: header!.revision });
  }
  expect(hashes.size).toBe(1);
}

test("three members are restored from a bucket after each of two disasters", async () => {
  let isDown = false;
  using s3 = startS3Mock({ intercept: () => (isDown ? s3Error(403, "AccessDenied") : undefined) });
  const cluster = await startManagedCluster({
    size: 3,
    flags: [
      `--s3-endpoint=${s3.endpoint}`,
      "--audit-log=stderr",
      "--backup-schedule=1h",
      `--backup-to=${destination}`,
      "--backup-log-interval=1s",
    ],
    env: { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "secret" },
  });
  try {
    const [first, ...others] = cluster.members as [ClusterMember, ...ClusterMember[]];
    await untilBackedUp(first.clientUrl);
    const open = new GrpcClient(first.clientUrl);
    const { ID } = await open.call(Lease.method.leaseGrant, { TTL: 600n });
    await enableUsers(open, { app: [Permission_Type.READ, "/"] });
    open.close();
    {
      using root = await asRoot(first);
      await root.rest("/protected/precious", "PUT");
      await root.rest("/managed/pause", "POST");
    }
    const one = await writeUntilDisaster(cluster, "one");

    await Promise.all([cluster.launch(first), ...others.map((member) => cluster.launch(member, restoring))]);
    for (const member of cluster.members) await waitsWith(member, "--restore-from differs");
    await first.kill();
    isDown = true;
    await cluster.launch(first, restoring);
    await until("a member names the destination's error", async () =>
      (await Promise.all(cluster.members.map(readiness))).some((text) => text.includes("AccessDenied")),
    );
    isDown = false;
    await expectRestored(cluster, one.archived, one.seenRevision);
    {
      using root = await asRoot(first);
      const app = await loggedIn(root.client, "app");
      expect((await root.client.unary(KV.method.put, { key: Buffer.from("/x") }, app)).ok).toBe(false);
      expect((await root.client.call(Lease.method.leaseTimeToLive, { ID }, app)).grantedTTL).toBe(600n);
      expect(JSON.stringify(await root.rest("/protected"))).toContain("precious");
      await until("the step is recorded", async () =>
        JSON.stringify(await root.rest("/managed")).includes("restored"),
      );
      const reason = expect.stringMatching(/restored revision \d+ of 2.*Z from s3:\/\/backups\/production/);
      expect(await root.rest<object>("/managed")).toMatchObject({
        paused: false,
        steps: [{ kind: "restored", reason }],
      });
    }

    await until("the step is audited", () =>
      cluster.members.some(({ server }) => server!.log().includes("Managed/restored")),
    );

    // Beside a living cluster, an empty member is repaired.
    await cluster.wipe(others[0]!);
    await cluster.launch(others[0]!, restoring);
    await untilVoters(cluster);
    const two = await writeUntilDisaster(cluster, "two");
    // As in the Helm chart: the members restart first, and are then told to restore.
    const file = join(scratchDir("restore-from"), "file");
    writeFileSync(file, "");
    const flags = [`--restore-from-file=${file}`, `--prevent-empty-start=${destination}`];
    await Promise.all(cluster.members.map((member) => cluster.launch(member, { flags })));
    for (const member of cluster.members) await waitsWith(member, "an empty cluster is not created");
    writeFileSync(file, destination);
    await expectRestored(cluster, [...one.archived, ...two.archived], two.seenRevision);
    const marked = [...s3.objects.keys()].flatMap((key) => /\/restore-r(\d+)/.exec(key)?.[1] ?? []);
    expect(new Set(marked).size).toBe(2);
  } finally {
    await cluster.kill();
  }
});

test("a single member waits for its folder, restores once, and never starts empty", async () => {
  const folder = scratchDir("disaster");
  const [dataDir, backups, away] = ["data", "backups", "away"].map((name) => join(folder, name)) as [
    string,
    string,
    string,
  ];
  const logFile = join(folder, "log");
  const flags = [`--restore-from=${backups}`];
  mkdirSync(backups);
  await expect(startKeelson({ dataDir, flags })).rejects.toThrow("contains no backups");
  await expect(startKeelson({ dataDir, flags: [...flags, "--join=http://127.0.0.1:1"] })).rejects.toThrow(
    "use --peers",
  );
  let server = await startKeelson({
    flags: ["--backup-schedule=1h", `--backup-to=${backups}`, "--backup-log-interval=1s"],
  });
  try {
    await untilBackedUp(server.url);
    await put(server.url, "old", "1");
    await untilArchived(server.url);
    await server.kill();
    renameSync(backups, away);
    // What a crash during a restore leaves.
    mkdirSync(join(dataDir, ".restoring"));
    writeFileSync(join(dataDir, ".restoring", "state"), "");
    const starting = startKeelson({ dataDir, flags, logFile });
    await until(
      "it waits",
      async () => existsSync(logFile) && (await Bun.file(logFile).text()).includes("does not exist"),
    );
    renameSync(away, backups);
    server = await starting;
    // The schedule is restored too.
    await untilBackedUp(server.url);
    await put(server.url, "new", "2");
    await server.kill();
    // Unlike a removal, this cannot collide with a last write by the killed member's helper process.
    renameSync(backups, away);
    server = await startKeelson({ dataDir, flags });
    for (const key of ["old", "new"])
      expect((await fetch(`${server.url}/api/v1/kv/${key}`)).status).toBe(200);
  } finally {
    await server.kill();
  }
});

test("a managed cluster waits for the identity of its encrypted backups, and then restores them", async () => {
  const [folder, identityFile] = [scratchDir("backups"), join(scratchDir("identity"), "identity")];
  const { recipient, text } = generateIdentity();
  const cluster = await startManagedCluster({
    size: 3,
    flags: [
      "--backup-schedule=1h",
      `--backup-to=${folder}`,
      "--backup-log-interval=1s",
      `--backup-recipient=${recipient}`,
    ],
  });
  const { members } = cluster;
  const someoneSays = (reason: string) =>
    until(reason, async () =>
      (await Promise.all(members.map(readiness))).some((one) => one.includes(reason)),
    );
  try {
    const url = members[0]!.clientUrl;
    await put(url, "app/a", "in the backup");
    await untilBackedUp(url);
    await put(url, "app/b", "in the log");
    await untilArchived(url);
    await Promise.all(members.map((member) => cluster.wipe(member)));

    writeFileSync(identityFile, generateIdentity().text);
    const flags = [`--restore-from=${folder}`, `--restore-identity-file=${identityFile}`];
    await Promise.all(members.map((member) => cluster.launch(member, { flags })));
    await someoneSays(recipient);
    writeFileSync(identityFile, text);
    await cluster.voters(members);
    for (const { clientUrl, server } of members) {
      const values = await new RestoreClient(clientUrl).values("app/");
      expect(values).toEqual({ "app/a": "in the backup", "app/b": "in the log" });
      expect(server!.log()).not.toContain("AGE-SECRET-KEY");
    }
  } finally {
    await cluster.kill();
  }
});
