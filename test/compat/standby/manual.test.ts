/** Runs every command block of the manual's page on standby clusters, beside a real etcd and kube-apiserver. */
import { expect, test } from "bun:test";
import { cpSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { TestCa } from "../../../src/transport/tls/test-support";
import { startApiServer } from "../../deploy/kubernetes/control-plane";
import { untilArchived, untilBackedUp } from "../../tools/backups";
import { ensureEtcd } from "../../tools/etcd";
import { manualPath, markedBlocks } from "../../tools/manual";
import { freePorts, scratchDir } from "../../tools/server";
import { until, untilAnswered } from "../../tools/until";
import { bytes, put, quickEtcd, Stage, startWriters, valuesOf } from "../migration/support";
import { RecordingProxy } from "./proxy";
import { compactAll, contentsOf, overviewOf, startStandby, untilCaughtUp } from "./support";

const startMs = 180_000;
const configMaps = "/api/v1/namespaces/shop/configmaps";
const prefix = { key: bytes("/registry/configmaps/shop/"), rangeEnd: bytes("/registry/configmaps/shop0") };

/** The API server reaches its store through `balancer`, so it is never restarted. */
async function startKubernetes(stage: Stage, balancer: RecordingProxy) {
  const flags = "--advertise-address=192.0.2.1 --endpoint-reconciler-type=none";
  const { api, child } = startApiServer(
    scratchDir("api-server"),
    balancer.url,
    (await freePorts(1))[0]!,
    flags,
  );
  stage.defer(() => void child.kill("SIGKILL"));
  const create = (path: string, name: string) =>
    untilAnswered(
      `${name} is created`,
      async () => {
        await Bun.sleep(250);
        // An earlier attempt may have succeeded without a response.
        await Promise.allSettled([api.request("POST", path, { metadata: { name } })]);
        return Boolean(await api.request("GET", `${path}/${name}`));
      },
      startMs,
    );
  await create("/api/v1/namespaces", "shop");
  return {
    api,
    create: (name: string) => create(configMaps, name),
    /** Resource version 0 is served from the watch cache, which shows whether the API server's watch works. */
    caches: (...names: string[]) =>
      untilAnswered(
        `the API server lists ${names.join()}`,
        async () => {
          await Bun.sleep(250);
          const { items } = await api.request<{ items: { metadata: { name: string } }[] }>(
            "GET",
            `${configMaps}?resourceVersion=0`,
          );
          return items.map(({ metadata }) => metadata.name).join() === names.join();
        },
        startMs,
      ),
  };
}

test("the standby page works as documented, and the API server survives a cut-over and a lost cluster", async () => {
  await using stage = new Stage();
  const folder = scratchDir("standby-manual");
  const [etcdPort = 0, tlsPort, deadPort, port, peerPort, standbyTlsPort, metricsPort] = await freePorts(7);
  const metrics = { url: `http://127.0.0.1:${metricsPort}` };
  const standby = { url: `http://127.0.0.1:${port}` };
  const standbyTlsUrl = `https://127.0.0.1:${standbyTlsPort}`;
  const blocks = new Map(markedBlocks("web/docs/standby.md").map(({ mark, text }) => [mark, text]));
  const path = `${manualPath()}:${dirname((await ensureEtcd()).etcdctl)}`;
  let chosenTime = "";
  const run = (mark: string, before = `export KEELSON_ENDPOINTS=${standby.url}\n`) => {
    const text = blocks
      .get(mark)!
      .replaceAll("https://127.0.0.1:2379", standbyTlsUrl)
      .replaceAll("etcd-1:2379", `127.0.0.1:${tlsPort}`)
      .replaceAll("etcd-2:2379", `127.0.0.1:${deadPort}`)
      .replaceAll("/var/backups/keelson", join(folder, "backups"))
      .replaceAll("10 min ago", chosenTime)
      .replace("keelson undelete", "$& --yes");
    blocks.delete(mark);
    return stage.start(["bash", "-ec", `export PATH=${path}\n${before}${text}`], folder);
  };
  const ca = new TestCa(scratchDir("ca"));
  const [server, client] = [ca.issue("etcd"), ca.issue("client")];
  for (const [name, file] of Object.entries({
    "ca.crt": ca.caFile,
    "client.crt": client.certFile,
    "client.key": client.keyFile,
  }))
    cpSync(file, join(folder, name));
  const flags = [
    `--cert-file=${server.certFile}`,
    `--key-file=${server.keyFile}`,
    `--trusted-ca-file=${ca.caFile}`,
    "--client-cert-auth",
  ];
  const listeners = `--listen-client-urls=http://127.0.0.1:${etcdPort},https://127.0.0.1:${tlsPort}`;
  const etcd = await stage.own(quickEtcd({ port: etcdPort, flags: [...flags, listeners] }));
  const source = stage.client(etcd.url);
  const balancer = stage.use(await RecordingProxy.start(etcd.url));
  const kubernetes = await startKubernetes(stage, balancer);
  await kubernetes.create("a");
  const peers = `KEELSON_LISTEN_PEER_URLS=http://127.0.0.1:${peerPort}`;
  const start = blocks.get("standby: start")!;
  const trial = run("standby: start", `KEELSON_LISTEN_CLIENT_URLS=${standby.url} ${peers} exec `);
  await untilCaughtUp(standby);
  expect(await run("standby: log in").output(1)).toContain("following");
  await run("standby: schedule").output();
  const token = readFileSync(join(folder, "default.keelson/admin-token"), "utf8").trim();
  const headers = { authorization: `Bearer ${token}` };
  await untilBackedUp(standby.url, headers);
  await kubernetes.create("b");
  for (let round = 0; round < 3; round++) await untilCaughtUp(standby);
  chosenTime = new Date().toISOString();
  const chosen = (await source.call("range", prefix)).kvs;
  await untilCaughtUp(standby);

  await kubernetes.api.request("DELETE", configMaps);
  await kubernetes.caches();
  await untilCaughtUp(standby);
  await compactAll(source);
  expect(await run("standby: undelete").output()).toContain("2 keys created");
  await kubernetes.caches("a", "b");
  expect((await source.call("range", prefix)).kvs.map(({ value }) => value)).toEqual(
    chosen.map(({ value }) => value),
  );

  await untilArchived(standby.url, headers);
  await run("standby: restore etcd").output();
  const restored = await stage.own(quickEtcd({ dataDir: join(folder, "restored") }));
  expect((await stage.client(restored.url).call("range", prefix)).kvs).toEqual(chosen);
  await restored.kill();

  const restart = async (running: typeof trial, urls: string) => {
    running.child.kill();
    await running.output();
    blocks.set("restart", `${start.trimEnd()} ${flags.join(" ")}`);
    return run(
      "restart",
      `KEELSON_LISTEN_METRICS_URLS=${metrics.url} KEELSON_LISTEN_CLIENT_URLS=${urls} ${peers} exec `,
    );
  };
  const withTls = await restart(trial, standbyTlsUrl);
  await untilCaughtUp(metrics);
  const writers = startWriters(source, "writer/");
  const cutOver = run("standby: cut over", "exec ");
  await cutOver.says("press Enter");
  await untilCaughtUp(metrics);
  await cutOver.child.stdin.write("\n");
  await cutOver.child.stdin.flush();
  await cutOver.output();
  expect(cutOver.said()).not.toMatch(/snapshot|copying/);
  expect(new Set(await writers.refusals)).toEqual(new Set(["StoreError: etcdserver: corrupt cluster"]));
  // As on etcd, the API server gets a plain listener of its own.
  const member = await restart(withTls, `${standby.url},${standbyTlsUrl}`);
  const primary = stage.client(standby.url);
  await untilAnswered("it serves again", async () => (await contentsOf(primary)).revision > 0n);
  const written = Object.entries(await valuesOf(primary)).filter(([key]) => key.startsWith("writer/"));
  expect(Object.fromEntries(written)).toEqual(writers.acknowledged);
  balancer.target = standby.url;
  await etcd.kill();
  await kubernetes.create("c");
  await kubernetes.caches("a", "b", "c");

  // The promoted cluster gets a standby of its own, which misses the last write.
  const { ID } = await primary.call("leaseGrant", { TTL: 3_600n });
  await put(primary, "leased", "v", ID);
  const link = stage.use(await RecordingProxy.start(standby.url));
  const second = await startStandby(stage, link.url);
  await untilCaughtUp(second);
  link.cut();
  await kubernetes.create("lost");
  await kubernetes.caches("a", "b", "c", "lost");
  member.child.kill("SIGKILL");
  const release = run("standby: release", `export KEELSON_ENDPOINTS=${second.url}\n`);
  const snapshot = /snapshot +(\S+)/.exec(await release.output())![1];
  expect(release.said()).toContain("Any later writes to the source");
  expect(readdirSync(join(second.dataDir, "snapshots"))).toContain(`${snapshot}.snapshot`);
  balancer.target = second.url;
  await kubernetes.create("d");
  await kubernetes.caches("a", "b", "c", "d");
  const promoted = stage.client(second.url);
  await until("leases count down", async () => (await promoted.call("leaseTimeToLive", { ID })).TTL < 3_599n);

  await second.kill();
  const { conditions, standby: status } = await overviewOf(await startStandby(stage, link.url, [], second));
  expect([status, conditions!.find(({ name }) => name === "standby")]).toEqual([undefined, undefined]);
  await put(promoted, "the flag has no effect");
  expect((await contentsOf(promoted)).revision).toBeGreaterThan(1e9);
  expect([...blocks.keys()]).toEqual([]);
});
