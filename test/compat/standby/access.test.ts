/** Who can read a standby. */
import { expect, test } from "bun:test";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { isolatedTest } from "../../deploy/containers/isolation";
import { untilCondition } from "../../tools/conditions";
import { ensureEtcd } from "../../tools/etcd";
import { runToEnd } from "../../tools/install";
import { keelsonCommand, scratchDir, startKeelson } from "../../tools/server";
import { until, untilAnswered } from "../../tools/until";
import { etcdReleases } from "../migration/etcd-releases";
import { atOnce, bytes, enableAuth, put, quickEtcd, Stage } from "../migration/support";
import {
  contentsOf,
  fileWith,
  keelson,
  outcomeOf,
  patienceMs,
  root,
  rootHeaders as headers,
  startStandby,
  untilCaughtUp,
} from "./support";
import { startEtcdFrom } from "../../tools/etcd-restore";
import { newSecureCluster, quickFlags } from "../../tools/secure-cluster";
import { outdatedPasswordsWarning } from "../../../src/state/standby/outdated-passwords";
import { EtcdDatabase } from "../../../src/storage/etcd-files/database";

await ensureEtcd();

/** The backup has no archived log, so nothing is replayed. */
async function expectBackupsToWarn(stage: Stage, url: string): Promise<void> {
  const [backups, folder] = [scratchDir("backups"), scratchDir("restored")];
  const login = [`--endpoints=${url}`, "--user=root:secret"];
  await keelson(stage, "backup", "schedule", "set", "--when=daily", `--to=${backups}`, ...login).output();
  await keelson(stage, "backup", "now", ...login).output();
  await keelson(stage, "snapshot", "fetch", backups, join(folder, "db")).says(outdatedPasswordsWarning);
  await keelson(stage, "snapshot", "restore", backups, `--data-dir=${join(folder, "data")}`).says(
    outdatedPasswordsWarning,
  );
}

test.each(etcdReleases)(
  "users follow, and the setup file's users wait for keelson apply: etcd %s",
  async (release, startEtcd) => {
    await using stage = new Stage();
    const etcd = await stage.own(startEtcd());
    const source = stage.client(etcd.url, root);
    await put(source, "key");
    await source.call("roleAdd", { name: "reader" });
    await source.call("roleGrantPermission", { name: "reader", perm: { key: bytes("key") } });
    for (const name of ["ann", "bob", "eve"]) {
      await source.call("userAdd", { name, password: "old" });
      await source.call("userGrantRole", { user: name, role: "reader" });
    }
    await enableAuth(source, root.password);
    const setup = fileWith(
      `users:\n  - name: local\n    passwordFile: ${fileWith("old")}\n    roles: [root]\n`,
    );
    const standby = await startStandby(stage, etcd.url, [
      "--standby-user=root",
      `--standby-password-file=${fileWith(root.password)}`,
      `--apply-file=${setup}`,
    ]);
    const readAs = (name: string, password = "old") =>
      outcomeOf(stage.client(standby.url, { name, password }).call("range", { key: bytes("key") }));
    const becomes = (text: string, name: string, password?: string) =>
      until(
        `${name}: ${text}`,
        () => Bun.sleep(500).then(async () => (await readAs(name, password)).includes(text)),
        patienceMs,
      );
    await untilCaughtUp(standby);
    expect(await readAs("ann")).toBe("accepted");
    expect(await readAs("local")).toContain("authentication failed");
    expect(await outcomeOf(contentsOf(stage.client(standby.url)))).toContain("user name is empty");
    const copy = stage.client(standby.url, root);
    expect(await outcomeOf(copy.call("userDelete", { name: "ann" }))).toContain("change them there");
    expect(await outcomeOf(copy.call("authDisable", {}))).toContain("change them there");
    await untilCondition(standby.url, "setup-file", "verified", headers);

    await source.call("userChangePassword", { name: "ann", password: "new" });
    await source.call("userDelete", { name: "eve" });
    await source.call("userRevokeRole", { name: "bob", role: "reader" });
    await becomes("permission denied", "bob");
    expect([await readAs("ann", "new"), await readAs("ann"), await readAs("eve")]).toEqual([
      "accepted",
      expect.stringContaining("authentication failed"),
      expect.stringContaining("authentication failed"),
    ]);

    // The next snapshot has to wait. etcd 3.4 does not reveal this change at all.
    await source.call("userChangePassword", { name: "ann", password: "newest" });
    if (release !== "3.4") await becomes("password logins are suspended", "ann", "new");
    await expectBackupsToWarn(stage, standby.url);
    const cutOver = stage.migrate(
      "--from",
      etcd.url,
      "--to",
      standby.url,
      "--user=root:secret",
      "--freeze-source",
      ...atOnce,
    );
    expect(await cutOver.result()).toHaveProperty("passwordsCopiedAt");
    await cutOver.says("the passwords were last copied from the source at");
    expect(await readAs("ann", "newest")).toBe("accepted");
    await untilCondition(standby.url, "setup-file", 'differs from the setup file: user "local"', headers);
    expect((await copy.call("userList", {})).users).not.toContain("local");
    await stage
      .start([...keelsonCommand(), "apply", "-f", setup, "--endpoints", standby.url, "--user=root:secret"])
      .output();
    await untilCondition(standby.url, "setup-file", "verified", headers);
    expect(await readAs("local")).toBe("accepted");
  },
);

test("the snapshot of a secure standby has the source's authentication setting in etcd, and its own in Keelson", async () => {
  await using stage = new Stage();
  const etcd = await stage.own(quickEtcd());
  await put(stage.client(etcd.url), "key");
  const cluster = await stage.own(
    newSecureCluster({ size: 1, flags: [...quickFlags, `--standby-of=${etcd.url}`] }),
  );
  await cluster.launch(cluster.members[0]!);
  const copy = stage.adopt(cluster.client(), (client) => client.close());
  await untilAnswered("it has a copy", async () => (await contentsOf(copy)).kvs.length === 1, patienceMs);
  const folder = scratchDir("standby");
  await cluster.succeeds("credentials", `--dir=${folder}`);
  expect(readdirSync(folder)).not.toContain("root.password");
  const file = join(folder, "saved.db");
  await cluster.succeeds(`snapshot save ${file}`);
  const restored = await stage.own(startEtcdFrom(file));
  expect((await contentsOf(stage.client(restored.url))).kvs).toHaveLength(1);
  using database = new EtcdDatabase(file);
  expect(database.auth().enabled).toBe(true);
});

isolatedTest(import.meta.path, "a standby closes when its source starts to require credentials", async () => {
  await using stage = new Stage();
  for (const words of ["link set lo up", "address add 192.0.2.1/32 dev lo"])
    runToEnd(["ip", ...words.split(" ")]);
  const etcd = await stage.own(quickEtcd());
  await put(stage.client(etcd.url), "key");
  const url = "http://192.0.2.1:2379";
  const flags = [
    `--standby-of=${etcd.url}`,
    "--listen-client-urls=http://0.0.0.0:2379",
    `--advertise-client-urls=${url}`,
  ];
  const standby = await stage.own(startKeelson({ port: 2379, flags }));
  const remote = stage.client(url);
  expect((await contentsOf(remote)).kvs).toHaveLength(1);

  await enableAuth(stage.client(etcd.url), root.password);
  const closed = "the source of this standby requires credentials";
  await until("it closes", async () => (await outcomeOf(contentsOf(remote))).includes(closed), patienceMs);
  for (const call of [
    () => contentsOf(stage.client(standby.url)),
    () => remote.stream("snapshot", {}),
    () => remote.call("userAdd", root),
  ])
    expect(await outcomeOf(call())).toContain(closed);
  const gateway = await fetch(`${url}/v3/kv/range`, {
    method: "POST",
    body: JSON.stringify({ key: btoa("key") }),
  });
  expect(await gateway.text()).toContain(closed);
  for (const base of [url, standby.url]) expect((await fetch(`${base}/api/v1/kv/key`)).status).toBe(401);
  const tokenFlag = `--token-file=${join(standby.dataDir, "admin-token")}`;
  expect(await keelson(stage, "ctl", "get", "key", `--endpoints=${url}`, tokenFlag).output()).toContain(
    "key",
  );
});
