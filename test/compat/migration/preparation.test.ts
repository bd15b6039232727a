/** What `keelson migrate` does before it copies: the report, the choice of credentials, and the reset of the target. */
import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { readdirSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { GrpcClient } from "../../../src/client/grpc-client";
import { resetSourceId } from "../../../src/state/migration";
import { checkSnapshot } from "../../../src/storage/snapshot-file";
import { SmallDisk } from "../../faults/disks";
import { ensureReleased } from "../../tools/released";
import { RestoreClient } from "../../tools/restores";
import { newSecureCluster, quickFlags, urlOf } from "../../tools/secure-cluster";
import { keelsonCommand, scratchDir, startEtcd, startKeelson } from "../../tools/server";
import { Terminal } from "../../tools/terminal";
import { until } from "../../tools/until";
import { atOnce, bytes, hashOf, put, Stage, valuesOf, withoutFreeze } from "./support";

const resetting = ["--reset-target", "--yes", ...atOnce];
const migrateIn = (stage: Stage, folder: string, ...words: string[]) =>
  stage.start([...keelsonCommand(), "migrate", "-w", "json", ...words], folder);

function fileWith(text: string): string {
  const path = join(scratchDir("setup"), "file");
  writeFileSync(path, text, { mode: 0o600 });
  return path;
}
const setupFile = (setup: object) => fileWith(JSON.stringify(setup));

test("a secure, encrypted cluster with a writer, a watcher, backups, a setup file and a stopped member is saved and reset", async () => {
  await using stage = new Stage();
  const folder = scratchDir("reset");
  const [backups, key] = [join(folder, "backups"), join(folder, "master-key")];
  await stage.start([...keelsonCommand(), "keygen", key]).output();
  const setup = setupFile({
    users: [{ name: "web", passwordFile: fileWith("web-pw") }],
    protectedPrefixes: ["own/"],
  });
  const flags = [
    "--bcrypt-cost=4",
    `--apply-file=${setup}`,
    `--encryption-key-file=${key}`,
    `--backup-to=${backups}`,
    "--backup-schedule=24h",
    "--backup-recipient=none",
    "--backup-log-interval=1s",
  ];
  const cluster = await stage.own(newSecureCluster({ size: 3, flags }));
  for (const member of cluster.members) await cluster.launch(member);
  const etcd = await stage.own(startEtcd());
  const source = stage.client(etcd.url);
  for (const name of ["a", "b", "c"]) await put(source, name);
  await source.call("userAdd", { name: "alice", password: "alice-pw" });
  await cluster.voters();
  const target = stage.adopt(cluster.client(), (client) => client.close());
  await target.call("userChangePassword", { name: "root", password: "own-pw" });
  await put(target, "greeting");
  await cluster.succeeds("backup now");
  const seriesOf = () => new Set(readdirSync(backups).flatMap((name) => /^log-(.*)/.exec(name)?.[1] ?? []));
  await until("the log is archived", () => seriesOf().size === 1);
  const [oldSeries] = seriesOf();
  // This member returns with another history for a revision that the others have too.
  const absent = cluster.members[2]!;
  await absent.stop();
  await cluster.serving();
  for (let count = 0; count < 10; count++) await put(target, "own/count", String(count));
  const watch = await target.stream("watch", {
    requestUnion: { case: "createRequest", value: { key: bytes("a") } },
  });
  let acknowledged = 0;
  const writer = (async () => {
    for (; ; await Bun.sleep(5)) acknowledged = Number((await put(target, "own/busy")).header!.revision);
  })().catch(String);

  const sides = ["--from", etcd.url, "--to", cluster.endpoints, "--cluster-secret-file", cluster.secretFile];
  const migration = migrateIn(stage, folder, ...sides, ...resetting);
  const result = (await migration.result()) as { savedTarget: string };
  expect(result).toMatchObject({ comparedBy: "hashkv", revision: 4, keys: 3 });
  expect(migration.said()).toMatch(
    /https:\/\/ endpoints[^]*"alice", which will be able to log in[^]*every client needs a login[^]*Root password: the target keeps[^]*keelson apply[^]*new series[^]*saving/,
  );
  expect(await writer).toContain("after the cut-over");
  expect(checkSnapshot(result.savedTarget, () => {}).revision).toBe(acknowledged);
  expect(statSync(result.savedTarget).mode & 0o777).toBe(0o600);
  for await (const { created, cancelReason } of watch) {
    if (created) continue;
    expect(cancelReason).toContain("reset for a migration");
    break;
  }
  await cluster.launch(absent);
  await cluster.serving();
  for (const member of cluster.members) {
    expect(await hashOf(target.at(urlOf(member)))).toEqual(await hashOf(source));
    expect(member.server!.log()).not.toMatch(/"level":"error"|differs/);
  }

  const as = (name: string, password: string) =>
    stage.adopt(
      new GrpcClient({ endpoints: [urlOf(absent)], tls: cluster.probeTls, login: { name, password } }),
      (client) => client.close(),
    );
  await put(as("root", "own-pw"), "d");
  expect(await put(as("alice", "alice-pw"), "e").catch(String)).toContain("permission denied");
  expect((await target.call("userList", {})).users).toEqual(["alice", "root"]);
  await cluster.succeeds("apply", "-f", setup);
  expect((await target.call("userList", {})).users).toContain("web");
  expect((await target.call("moveIn", {})).settings).toMatchObject({ protectedPrefixes: 1 });

  await until("a new series starts", () => seriesOf().size === 2);
  await cluster.succeeds("backup now");
  await cluster.succeeds("backup verify");
  const own = { greeting: "v", "own/busy": "v", "own/count": "9" };
  await cluster.succeeds(`restore --yes --latest --series ${oldSeries}`);
  expect(await valuesOf(target)).toEqual(own);
  await cluster.succeeds("restore --yes --to-revision 5");
  expect(await valuesOf(target)).toEqual({ a: "v", b: "v", c: "v", d: "v" });
  await cluster.succeeds("restore --yes", "--file", result.savedTarget);
  expect(await valuesOf(target)).toEqual(own);
});

test("a reset needs a confirmation and a saved copy, and can be interrupted", async () => {
  await using stage = new Stage();
  const [etcd, keelson] = await Promise.all([stage.own(startEtcd()), stage.own(startKeelson())]);
  const [source, target] = [stage.client(etcd.url), stage.client(keelson.url)];
  const sides = ["--from", etcd.url, "--to", keelson.url];
  const folder = scratchDir("reset");
  const migrate = (...words: string[]) => migrateIn(stage, folder, ...sides, ...words);
  await put(source, "a");
  await put(target, "large", "x".repeat(1_400_000));
  expect(await migrate("--yes").refusal()).toMatch(/already contains data.*--reset-target.*--overwrite/);
  expect(await migrate("--reset-target").refusal(2)).toContain("--yes");
  expect(
    await migrateIn(stage, folder, "--from", keelson.url, "--to", etcd.url, ...resetting).refusal(),
  ).toContain("requires a Keelson target");
  const small = join(scratchDir("reset"), "small");
  stage.adopt(SmallDisk.mount(small, 1), (disk) => disk.unmount());
  expect(await migrateIn(stage, small, ...sides, ...resetting).refusal()).toMatch(
    /cannot save.*was not reset/,
  );
  expect(readdirSync(small).filter((name) => name.startsWith("keelson"))).toEqual([]);
  await put(target, "after the failure");

  // A command that is killed while it saves has taken this step.
  const block = async () =>
    target.call("moveIn", {
      source: resetSourceId,
      step: (await target.call("moveIn", {})).step,
      hasMore: true,
    });
  const { step, revision } = await block();
  expect(await migrate("--overwrite").refusal()).toContain("its reset was interrupted");
  expect(await migrate("--release").result()).toMatchObject({ keys: 2 });
  await put(target, "after the release");
  await block();
  await expect(target.call("moveIn", { source: 7n, step, resetFromRevision: revision })).rejects.toThrow(
    "modified",
  );

  using terminal = new Terminal(200);
  const start = () => terminal.start(`cd ${folder}; keelson migrate ${sides.join(" ")} --reset-target`);
  await start();
  await terminal.shows(/3 keys[^]*\[y\/N\]/);
  terminal.press("n", "Enter");
  await terminal.shows(/nothing was changed\nexit 1/);
  await start();
  await terminal.shows(/\[y\/N\]/);
  terminal.press("y", "Enter");
  await terminal.shows(/press Enter/);
  terminal.press("C-c");
  await terminal.shows(/run the same command[^]*\$$/);
  await start();
  await terminal.shows(/resuming[^]*press Enter/);
  await Bun.sleep(500);
  terminal.press("Enter");
  await terminal.shows(/migration complete[^]*\nexit 0/);
  expect(await hashOf(target)).toEqual(await hashOf(source));

  await put(target, "in production");
  expect(await migrate(...resetting).refusal()).toContain("may already be complete");
  expect(readdirSync(folder)).toHaveLength(1);
});

test("the last release is a source and a target", async () => {
  await using stage = new Stage();
  const [old, keelson] = await Promise.all([
    stage.own(startKeelson({ executable: ensureReleased(), flags: ["--quota-backend-bytes=8000000"] })),
    stage.own(startKeelson()),
  ]);
  const source = stage.client(keelson.url);
  await put(source, "a");
  const sides = ["--from", keelson.url, "--to", old.url];
  expect(await stage.migrate(...sides, "--cut-over", withoutFreeze).result()).toMatchObject({
    comparedBy: "hashkv",
  });
  for (let number = 0; number < 8; number++)
    await source.call("put", { key: bytes(`large/${number}`), value: randomBytes(1_200_000) });
  const planned = stage.migrate(...sides, "--overwrite", "--dry-run");
  expect((await planned.output()) + planned.said()).toContain(
    "may not fit into the target's --quota-backend-bytes",
  );
  await put(stage.client(old.url), "still writable");

  const startPreview = (...variables: string[]) =>
    stage.start([
      "env",
      `KEELSON_ENDPOINTS=${keelson.url}`,
      ...variables,
      ...keelsonCommand(),
      "migrate",
      "--from",
      old.url,
      "--overwrite",
      "--dry-run",
    ]);
  const ambiguous = startPreview(`ETCDCTL_ENDPOINTS=${old.url}`);
  await expect(ambiguous.output()).rejects.toThrow("conflicts with ETCDCTL_ENDPOINTS");
  const preview = startPreview();
  expect(await preview.output()).toMatch(/^Not copied: stored idempotent results[^]*9 keys will be replaced/);
});

test("a Keelson source is reached with its secret, lists what is not copied first, and each side answers as documented", async () => {
  await using stage = new Stage();
  const setup = setupFile({
    protectedPrefixes: ["a/", "b/"],
    quotas: [{ prefix: "a/", keys: 10 }],
    users: [{ name: "root", passwordFile: fileWith("root-pw"), roles: ["root"] }],
    issuers: [
      {
        name: "corp",
        url: "https://127.0.0.1:1",
        audience: "keelson",
        rules: [{ subject: "a", user: "root" }],
      },
    ],
  });
  const cluster = await stage.own(
    newSecureCluster({ size: 1, flags: [...quickFlags, `--apply-file=${setup}`] }),
  );
  await cluster.launch(cluster.members[0]!);
  const keelson = await stage.own(startKeelson());
  await cluster.serving();
  const source = stage.adopt(cluster.client(), (client) => client.close());
  const target = stage.client(keelson.url, { name: "root", password: "root-pw" });
  await put(source, "key", "first");
  const sides = [
    "--from",
    cluster.endpoints.slice("https://".length),
    "--to",
    keelson.url.slice("http://".length),
    "--cluster-secret-file",
    cluster.secretFile,
  ];
  expect(await stage.migrate(...sides, "--dry-run").refusal()).toContain("--to-user");
  expect(await stage.migrate(...sides, "--dry-run", "--to-user=root:other").refusal()).toContain(
    "a user of the source",
  );
  sides.push("--to-user", "root:root-pw");
  expect(await stage.migrate(...sides, "--dry-run").result()).toMatchObject({
    tls: expect.stringContaining("http://"),
  });
  const first = stage.migrate(...sides);
  await first.says("following");
  expect(first.said()).toMatch(/^[^\n]*Not copied: 1 quota, 2 protected prefixes, 1 issuer, stored/);
  first.child.kill("SIGINT");
  await first.refusal();
  await put(source, "key", "second");
  expect(await valuesOf(target)).toEqual({ key: "first" });
  await stage.migrate(...sides, ...atOnce).result();
  await put(target, "key", "third");
  expect(await valuesOf(source)).toEqual({ key: "second" });
  expect(await put(source, "key").catch(String)).toContain("corrupt");
  await source.call("roleAdd", { name: "late" });
  expect((await cluster.run("status")).out).toContain("reads do not include writes to the target");
});

test("a new cluster from a saved target accepts writes once it is released", async () => {
  await using stage = new Stage();
  const [etcd, keelson] = await Promise.all([stage.own(startEtcd()), stage.own(startKeelson())]);
  await put(stage.client(keelson.url), "own");
  const folder = scratchDir("reset");
  const migration = migrateIn(stage, folder, "--from", etcd.url, "--to", keelson.url, ...resetting);
  const { savedTarget } = (await migration.result()) as { savedTarget: string };
  const dataDir = join(folder, "data");
  await stage
    .start([...keelsonCommand(), "snapshot", "restore", savedTarget, "--data-dir", dataDir])
    .output();
  const { url } = await stage.own(startKeelson({ dataDir }));
  await stage.migrate("--release", "--to", url).result();
  await put(stage.client(url), "new");
  expect(await valuesOf(stage.client(url))).toEqual({ own: "v", new: "v" });
});

test("a comparison from before a reset cannot delete migrated keys", async () => {
  await using stage = new Stage();
  const [etcd, keelson] = await Promise.all([stage.own(startEtcd()), stage.own(startKeelson())]);
  const api = new RestoreClient(keelson.url);
  await put(stage.client(etcd.url), "migrated");
  await api.put({ own: "v" });
  await api.run("/snapshots");
  const preview = await api.open();
  const { revision } = await api.ok("GET", `${preview}/keys`);
  await migrateIn(stage, scratchDir("reset"), "--from", etcd.url, "--to", keelson.url, ...resetting).result();
  const outcome = await api.run(`${preview}/copy`, { prefix: "", deleteAdded: true, revision }).catch(String);
  expect(await api.values("")).toEqual({ migrated: "v" });
  expect(outcome).toContain("open it again");
  expect(await api.run(`${await api.open()}/copy`, { prefix: "" })).toMatchObject({ written: 1 });
});
