/** A store goes from three members with certificates to a real etcd and back, by `etcdctl snapshot save`. */
import { afterAll, expect, test } from "bun:test";
import { join } from "node:path";
import { TestCa } from "../../src/transport/tls/test-support";
import { Cluster } from "../tools/cluster";
import { ensureEtcd } from "../tools/etcd";
import { Etcdctl } from "../tools/etcdctl";
import { runToEnd } from "../tools/install";
import { RestoreClient } from "../tools/restores";
import { freePorts, keelsonCommand, scratchDir, type ServerKind } from "../tools/server";

const folder = scratchDir("both-ways");
const authority = new TestCa(folder);
const [own, client] = [authority.issue("member"), authority.issue("root")];
const clusters: Cluster[] = [];
afterAll(() => Promise.all(clusters.map((cluster) => cluster.kill())));

/** Starts three members, from a snapshot if one is given. The etcdctl is root by its certificate. */
async function three(kind: ServerKind, file?: string) {
  const flags = [
    `--cert-file=${own.certFile}`,
    `--key-file=${own.keyFile}`,
    `--trusted-ca-file=${authority.caFile}`,
    "--client-cert-auth",
    "--bcrypt-cost=4",
  ];
  const cluster = new Cluster({ size: 3, kind, flags });
  clusters.push(cluster);
  cluster.founders = [await cluster.newMember(), await cluster.newMember(), await cluster.newMember()];
  const { etcdctl, etcdutl } = await ensureEtcd();
  const peers = cluster.founders.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
  const urls = (await freePorts(3)).map((port) => `https://127.0.0.1:${port}`);
  for (const member of cluster.members) {
    const { name, dataDir, peerUrl, clientUrl, position } = member;
    const place = [
      `--name=${name}`,
      `--data-dir=${dataDir}`,
      `--initial-advertise-peer-urls=${peerUrl}`,
      `--initial-cluster=${peers}`,
      "--bump-revision=0",
    ];
    if (file !== undefined)
      runToEnd([...(kind === "etcd" ? [etcdutl] : keelsonCommand()), "snapshot", "restore", file, ...place]);
    await member.launch({ flags: [`--listen-client-urls=${clientUrl},${urls[position]}`] });
  }
  await cluster.ready(60_000);
  const ctl = new Etcdctl(etcdctl, urls[1]!, [
    "--cacert",
    authority.caFile,
    "--cert",
    client.certFile,
    "--key",
    client.keyFile,
    "--command-timeout=60s",
  ]);
  return { cluster, ctl };
}

async function everything(ctl: Etcdctl): Promise<string[]> {
  const keys = Bun.SHA256.hash(await ctl.ok(["get", "", "--prefix"]), "hex");
  const commands = [
    "get history --rev=4",
    "user get ann",
    "role get readers",
    "lease list",
    "get history --user=ann:secret",
  ];
  const answers = await Promise.all(commands.map((command) => ctl.ok(command.split(" "))));
  expect((await ctl.run(["put", "history", "x", "--user=ann:secret"])).stderr).toContain("permission denied");
  return [keys, ...answers, (await ctl.ok(["endpoint", "hashkv"])).split(", ").slice(1).join()];
}

test("all data round-trips through etcd, which can modify the file's B-tree", async () => {
  const first = await three("keelson");
  const api = new RestoreClient(first.cluster.members[0]!.clientUrl);
  for (const value of ["1", "2", "3", "4"]) await api.put({ history: value });
  // Enough leaves for two levels of branches.
  for (let batch = 0; batch < 40; batch++) {
    const puts = Array.from({ length: 100 }, (_, at) => ({
      put: { key: `many/${batch}/${at}`, value: "v".repeat(7 * at) },
    }));
    await api.ok("POST", "/txn", { then: puts });
  }
  await api.ok("POST", "/leases", { id: "7fffffffffffff01", ttl: 9_000 });
  await api.put({ "leased?lease=7fffffffffffff01": "1", large: "x".repeat(1_400_000) });
  for (const command of [
    "del --prefix many/7/",
    "compact 3",
    "user add root:root",
    "user grant-role root root",
    "user add ann:secret",
    "role add readers",
    "role grant-permission readers read history",
    "user grant-role ann readers",
    "auth enable",
  ]) {
    await first.ctl.ok(command.split(" "));
  }
  const before = await everything(first.ctl);
  await first.ctl.ok(["snapshot", "save", join(folder, "out.db")]);
  await first.cluster.kill();

  const etcd = await three("etcd", join(folder, "out.db"));
  expect(await everything(etcd.ctl)).toEqual(before);
  await etcd.ctl.ok(["put", "history", "written by etcd"]);
  const between = await everything(etcd.ctl);
  await etcd.ctl.ok(["snapshot", "save", join(folder, "back.db")]);
  // Removing nearly all records makes bbolt merge pages, which fails on a tree that only looks right.
  await etcd.ctl.ok(["del", "--prefix", "many/"]);
  const { header } = (await etcd.ctl.json(["lease", "revoke", "7fffffffffffff01"])) as {
    header: { revision: number };
  };
  await etcd.ctl.ok(["compact", "--physical", String(header.revision)]);
  expect(await etcd.ctl.ok(["get", "", "--prefix", "--keys-only"])).toBe("history\n\nlarge\n\n");
  await etcd.ctl.ok(["snapshot", "save", join(folder, "emptied.db")]);
  runToEnd([(await ensureEtcd()).etcdutl, "snapshot", "status", join(folder, "emptied.db")]);
  await etcd.cluster.kill();

  const back = await three("keelson", join(folder, "back.db"));
  expect(await everything(back.ctl)).toEqual(between);
});
