/** What a standby says about its source, and about a source whose administrators have no passwords. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { GrpcClient } from "../../../src/client/grpc-client";
import { TestCa } from "../../../src/transport/tls/test-support";
import { untilCondition } from "../../tools/conditions";
import { freePorts, scratchDir, startKeelson } from "../../tools/server";
import { until, untilAnswered } from "../../tools/until";
import { etcdReleases } from "../migration/etcd-releases";
import { put, quickEtcd, Stage } from "../migration/support";
import { fill, mebibyte, putLarge, SourceLink } from "./slow-source";
import {
  contentsOf,
  keelson,
  outcomeOf,
  overviewOf,
  patienceMs,
  startStandby,
  untilCaughtUp,
} from "./support";

test.each(etcdReleases)(
  "a standby reports its source's size, alarms and endpoints: etcd %s",
  async (release, start) => {
    await using stage = new Stage();
    const quotaBytes = 8 * mebibyte;
    const etcd = await stage.own(start({ flags: [`--quota-backend-bytes=${quotaBytes}`] }));
    const source = stage.client(etcd.url);
    const alias = await SourceLink.open(stage, etcd.url);
    const removed = `http://127.0.0.1:${(await freePorts(1))[0]}`;
    const standby = await startStandby(stage, [etcd.url, alias.url, removed].join());
    const warns = (text: string) => untilCondition(standby.url, "standby-source", text, {}, patienceMs);
    await warns(`failed: No member of the source advertises or responds at ${removed}.`);
    expect((await overviewOf(standby)).standby!.source).toMatchObject({
      software: "etcd",
      version: expect.stringContaining(`${release}.`),
      leader: "default",
      alarms: [],
      quotaBytes,
      unknownEndpoints: [removed],
    });

    await fill(source, 0.8 * quotaBytes);
    await warns("and its quota is 8");
    expect(await outcomeOf(putLarge(source, "large/", 1_000, 100_000))).toContain("database space exceeded");
    await warns("The source has a NOSPACE alarm");
    await untilCaughtUp(standby);
    expect((await fetch(`${standby.url}/health`)).ok).toBe(true);
    // A single member has no redundancy, which gives exit code 1.
    const status = await keelson(stage, "status", `--endpoints=${standby.url}`).output(1);
    expect(status).toMatch(/Source +etcd 3\.[\d.]+, leader default, .* of 8.* MiB\n +alarms: NOSPACE/);
    expect(status).toContain("rejects writes");
    expect(await (await fetch(`${standby.url}/ui/`)).text()).toMatch(/alarms[^]*NOSPACE/);
  },
);

test("the downloads of a standby and of a migration do not count as backups of a Keelson source", async () => {
  await using stage = new Stage();
  const [source, target] = await Promise.all([stage.own(startKeelson()), stage.own(startKeelson())]);
  await put(stage.client(source.url), "key");
  const standby = await startStandby(stage, source.url);
  await untilCaughtUp(standby);
  await stage.migrate("--from", source.url, "--to", target.url, "--dry-run").output();
  await untilCondition(standby.url, "standby-source", "verified");
  expect((await overviewOf(standby)).standby!.source!.software).toBe("keelson");
  expect((await overviewOf(source)).lastBackup).toBeNull();
  for await (const _piece of await stage.client(source.url).stream("snapshot", {}));
  await until("a client's download counts", async () => (await overviewOf(source)).lastBackup !== null);
});

test("a standby reports that its source has no leader", async () => {
  await using stage = new Stage();
  const etcd = await stage.own(quickEtcd());
  const standby = await startStandby(stage, etcd.url);
  await untilCondition(standby.url, "standby-source", "verified: The source has a leader", {}, patienceMs);
  // A second voter that never starts takes the quorum away.
  const peerURLs = [`http://127.0.0.1:${(await freePorts(1))[0]}`];
  await stage.client(etcd.url).call("memberAdd", { peerURLs });
  await untilCondition(standby.url, "standby-source", "The source has no leader", {}, patienceMs);
});

test.each(etcdReleases)(
  "an administrator can log in even if root has no password: etcd %s",
  async (_, start) => {
    await using stage = new Stage();
    const ca = new TestCa(scratchDir("certificates"), "ca");
    const [server, client] = [ca.issue("server"), ca.issue("root")];
    const tlsFlags = [
      `--cert-file=${server.certFile}`,
      `--key-file=${server.keyFile}`,
      `--trusted-ca-file=${ca.caFile}`,
      "--client-cert-auth",
    ];
    const [plain, secure, own] = await freePorts(3);
    const url = `https://127.0.0.1:${secure}`;
    await stage.own(
      start({ port: plain!, flags: [...tlsFlags, `--listen-client-urls=http://127.0.0.1:${plain},${url}`] }),
    );
    const withCertificate = (endpoint: string) =>
      stage.adopt(new GrpcClient({ endpoints: [endpoint], tls: { caFile: ca.caFile, ...client } }), (one) =>
        one.close(),
      );
    const source = withCertificate(url);
    await put(source, "key");
    await source.call("userAdd", { name: "root", options: { noPassword: true } });
    await source.call("userGrantRole", { user: "root", role: "root" });
    await source.call("authEnable", {});
    const flags = [
      `--standby-cacert=${ca.caFile}`,
      `--standby-cert=${client.certFile}`,
      `--standby-key=${client.keyFile}`,
    ];
    const standby = await startStandby(stage, url, flags);
    await untilCaughtUp(standby);
    const tokenFile = join(standby.dataDir, "admin-token");
    const tokenFlag = `--token-file=${tokenFile}`;
    expect(await keelson(stage, "status", `--endpoints=${standby.url}`, tokenFlag).output(1)).toContain(
      "following",
    );

    // Both ways that the manual names for gRPC work.
    const reads = (copy: GrpcClient) =>
      untilAnswered(
        "it reads",
        () => Bun.sleep(500).then(async () => (await contentsOf(copy)).kvs.length === 1),
        patienceMs,
      );
    await reads(
      stage.adopt(
        new GrpcClient({ endpoints: [standby.url], token: () => readFileSync(tokenFile, "utf8").trim() }),
        (one) => one.close(),
      ),
    );
    await standby.kill();
    const ownUrl = `https://127.0.0.1:${own}`;
    await startStandby(
      stage,
      url,
      [...flags, ...tlsFlags, `--listen-client-urls=${standby.url},${ownUrl}`],
      standby,
    );
    await reads(withCertificate(ownUrl));
  },
);
