/** Runs every command block of the manual's page on moving, with free ports in place of those that it names. */
import { expect, test } from "bun:test";
import { cpSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { GrpcClient } from "../../../src/client/grpc-client";
import { TestCa } from "../../../src/transport/tls/test-support";
import { etcdFixture } from "../../fixtures/etcd/fixtures";
import { ensureEtcd } from "../../tools/etcd";
import { manualPath, markedBlocks, pageText } from "../../tools/manual";
import { newSecureCluster, quickFlags } from "../../tools/secure-cluster";
import { freePorts, startEtcd, startKeelson } from "../../tools/server";
import { untilAnswered } from "../../tools/until";
import { hashOf, put, Stage, valuesOf } from "./support";

test("the migration page works as documented", async () => {
  await using stage = new Stage();
  const page = "web/docs/migration.md";
  const blocks = new Map(markedBlocks(page).map(({ mark, text }) => [mark, text]));
  expect(blocks.size).toBe(pageText(page).match(/```sh/g)!.length);
  // `runbooks.test.ts` runs these.
  for (const mark of ["runbook: restore", "runbook: roll back", "runbook: roll back to the newest data"])
    blocks.delete(mark);
  const { folder, data, snapshot, expected } = etcdFixture("3.6.16/plain");
  symlinkSync(data, join(folder, "etcd-data"));
  symlinkSync((await ensureEtcd()).etcdutl, join(folder, "etcdutl"));
  cpSync(snapshot, join(folder, "etcd.db"));
  const path = manualPath();
  const [port = 0, peerPort = 0] = await freePorts(2);
  const url = `http://127.0.0.1:${port}`;
  const cluster = await stage.own(newSecureCluster({ size: 1, flags: quickFlags }));
  await cluster.launch(cluster.members[0]!);
  const variables = `export PATH=${path} KEELSON_ENDPOINTS=${cluster.endpoints} KEELSON_SECRET_FILE=${cluster.secretFile}`;
  const run = (mark: string, before = "", after = "") => {
    const text = blocks.get(mark)!.replaceAll("etcd-1:2379", `127.0.0.1:${port}`).trimEnd();
    blocks.delete(mark);
    return stage.start(["bash", "-ec", `${variables}\n${before}${text}${after}`], folder);
  };
  const ca = new TestCa(folder);
  const { certFile, keyFile } = ca.issue("etcd");
  cpSync(ca.caFile, join(folder, "etcd-ca.crt"));
  const root = { name: "root", password: "root-pw" };
  const runWithPassword = (...words: Parameters<typeof run>) => {
    const running = run(...words);
    void running.child.stdin.write(`${root.password}\n`);
    void running.child.stdin.flush();
    return running;
  };
  // The port also serves http, for the test tools.
  const flags = [
    `--cert-file=${certFile}`,
    `--key-file=${keyFile}`,
    `--listen-client-urls=${url},https://127.0.0.1:${port}`,
  ];

  expect(await run("moving from a snapshot").output()).toContain(String(expected.hashkv.hash));
  const restored = await stage.own(startKeelson({ dataDir: join(folder, "from-snapshot") }));
  expect((await hashOf(stage.client(restored.url))).hash).toBe(expected.hashkv.hash);
  await restored.kill();
  expect(await run("moving from a directory").output()).toMatch(new RegExp(`keys +${expected.count}\n`));

  const source = etcdFixture("3.6.16/auth");
  const etcd = await stage.own(startEtcd({ dataDir: source.data, port, flags }));
  await cluster.serving();
  const keelson = stage.adopt(cluster.client(), (client) => client.close());
  await put(keelson, "greeting");
  await keelson.call("userAdd", { name: "web", password: "web" });
  expect((await runWithPassword("migration: report").output()).trimEnd().split("\n")).toEqual(
    [
      /^Not copied: .*alarms/,
      /^Target: .*1 key, revision 2.*saved/,
      /^Freeze: the source rejects writes/,
      /^TLS: clients need the target's CA .*keelson credentials/,
      /^Logins: .*deletes "web"$/,
      /^Root password: replaced by the source's.*secret still logs in/,
    ].map((line) => expect.stringMatching(line)),
  );
  await put(keelson, "the report changes nothing");
  const migration = runWithPassword("migration: run", "exec ", " --yes");
  await migration.says("press Enter");
  await migration.child.stdin.write("\n");
  await migration.child.stdin.flush();
  expect(await migration.output()).toContain(String(source.expected.hashkv.hash));
  const byPassword = new GrpcClient({ endpoints: [cluster.endpoints], login: root, tls: cluster.probeTls });
  stage.defer(() => byPassword.close());
  expect(await valuesOf(byPassword)).toEqual(await valuesOf(stage.client(url, root)));
  await etcd.kill();

  await put(keelson, "before the snapshot");
  // Only this block needs etcdutl, which makes the directory for etcd.
  await run("moving back: the snapshot", `PATH=$PATH:${folder}\n`).output();
  await put(keelson, "after the snapshot");
  const again = await stage.own(startEtcd({ dataDir: join(folder, "etcd-again"), port, flags }));
  const back = stage.client(url, root);
  expect(await runWithPassword("moving back: the rest", "exec ").output()).toContain("hashkv");
  expect(await hashOf(back)).toEqual(await hashOf(keelson));
  expect(await valuesOf(back)).toMatchObject({ "after the snapshot": "v" });
  await run("moving: thaw").output();
  await put(keelson, "thawed");

  await again.kill();
  run(
    "moving in place",
    `KEELSON_LISTEN_CLIENT_URLS=${url} KEELSON_LISTEN_PEER_URLS=http://127.0.0.1:${peerPort} exec `,
  );
  await untilAnswered("the member serves", async () => (await fetch(`${url}/health`)).ok);
  expect((await hashOf(stage.client(url))).hash).toBe(expected.hashkv.hash);
  expect([...blocks.keys()]).toEqual([]);
});
