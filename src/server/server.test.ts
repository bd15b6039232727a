import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import dns from "node:dns";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseCommandLine } from "../config/parse";
import type { ServerOptions } from "../config/server-options";
import { type Logger, silentLogger } from "../base/log";
import { CapturingLogger } from "../base/test-support";
import { freePorts } from "../../test/tools/server";
import { startDns } from "../../test/tools/dns";
import { startServer } from "./server";
import { ignorePauses } from "../../test/tools/pauses";
import { until } from "../../test/tools/until";
import { GrpcClient } from "../../test/tools/grpc-client";
import { Member } from "../member/member";
import { Watch } from "../proto/gen/etcd/rpc_pb";

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "keelson-server-"));
});
afterEach(() => rmSync(directory, { recursive: true }));

function optionsOf(...flags: string[]): ServerOptions {
  const anyPort = ["--listen-client-urls=http://127.0.0.1:0", "--listen-peer-urls=http://127.0.0.1:0"];
  const command = parseCommandLine(["server", ...anyPort, ...flags], {});
  if (command.kind !== "server") throw new Error(`not a server: ${JSON.stringify(command)}`);
  return command.options;
}

const socketAt = (name: string) => `unix://${join(directory, name)}`;

const start = (...flags: string[]) => startWith(silentLogger, ...flags);

function startWith(log: Logger, ...flags: string[]) {
  return startServer(optionsOf(...flags), log, {
    fatal(error) {
      throw error;
    },
    removed() {
      throw new Error("a lone member is never removed");
    },
  });
}

test("a log directory is locked by one member at a time, regardless of the data directory", async () => {
  const log = `--wal-dir=${join(directory, "log")}`;
  const first = await start(`--data-dir=${join(directory, "first")}`, log);
  const second = start(`--data-dir=${join(directory, "second")}`, log);
  expect(await second.catch(String)).toContain("is in use by process");
  await first.stop();
  // The log may also be in the data directory itself.
  const shared = join(directory, "shared");
  await (await start(`--data-dir=${shared}`, `--wal-dir=${shared}`)).stop();
  await (await start(`--data-dir=${join(directory, "first")}`, log)).stop();
});

test("a client port in use is detected before anything is written", async () => {
  const other = createServer().listen(0, "127.0.0.1");
  await new Promise((resolve) => other.once("listening", resolve));
  const taken = `http://127.0.0.1:${(other.address() as AddressInfo).port}`;
  const data = join(directory, "data");
  for (const flag of ["listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"]) {
    const started = start(`--data-dir=${data}`, `--${flag}=${taken}`);
    expect(await started.catch(String)).toContain(`cannot listen on ${taken}: `);
    expect(readdirSync(data).filter((name) => name !== "LOCK")).toEqual([]);
  }
  other.close();
  await (await start(`--data-dir=${data}`)).stop();
});

test("a member does not bootstrap in an etcd data directory, but restarts there if it has its own data", async () => {
  const data = join(directory, "data");
  await (await start(`--data-dir=${data}`)).stop();
  const etcd = join(directory, "etcd");
  for (const place of [data, etcd]) {
    mkdirSync(join(place, "member/snap"), { recursive: true });
    writeFileSync(join(place, "member/snap/db"), "");
  }
  expect(await start(`--data-dir=${etcd}`).catch(String)).toContain("contains etcd data");
  expect(readdirSync(etcd).filter((name) => name !== "LOCK")).toEqual(["member"]);
  await (await start(`--data-dir=${data}`)).stop();
});

test("a member with data ignores bootstrap flags", async () => {
  const data = `--data-dir=${join(directory, "data")}`;
  const first = await start(data);
  const { id, clusterId } = first.member;
  await first.stop();
  for (const flags of [
    ["--name=b", "--initial-cluster=a=http://127.0.0.1:1"],
    ["--initial-cluster=default=http://127.0.0.1:1,default=http://127.0.0.1:1"],
    ["--initial-cluster=default=http://127.0.0.1:1,c=https://127.0.0.1:1"],
    ["--initial-cluster=", "--initial-cluster-state=existing"],
    ["--initial-cluster-token=other", "--initial-advertise-peer-urls=http://127.0.0.1:2"],
    ["--discovery-srv=example.invalid", "--initial-cluster=default=http://127.0.0.1:1"],
    ["--join=https://127.0.0.1:1", "--join-as-learner"],
  ]) {
    const again = await start(data, ...flags);
    expect([again.member.id, again.member.clusterId]).toEqual([id, clusterId]);
    await again.stop();
  }
});

test("a wrong token file path is detected before anything is written", async () => {
  const data = join(directory, "data");
  const token = join(directory, "token");
  expect(await start(`--data-dir=${data}`, `--admin-token-file=${token}`).catch(String)).toContain(token);
  expect(readdirSync(data).filter((name) => name !== "LOCK")).toEqual([]);
});

test("probes are served before there is a leader, and clients once no election is imminent", async () => {
  using _pauses = ignorePauses();
  const [client = 0, metrics = 0] = await freePorts(2);
  const url = "http://127.0.0.1:0";
  const started = start(
    `--data-dir=${join(directory, "data")}`,
    "--name=a",
    `--listen-client-urls=http://127.0.0.1:${client}`,
    `--listen-metrics-urls=http://127.0.0.1:${metrics}`,
    `--initial-advertise-peer-urls=${url}`,
    // No server listens at the addresses of b and c.
    `--initial-cluster=a=${url},b=http://127.0.0.1:1,c=http://127.0.0.1:2`,
    "--wait-cluster-ready-timeout=1500ms",
  );
  const probe = async (path: string): Promise<number> => {
    for (;;) {
      const answer = await fetch(`http://127.0.0.1:${metrics}${path}`).catch(() => undefined);
      if (answer !== undefined) return answer.status;
      await Bun.sleep(10);
    }
  };
  let served = false;
  void started.then(() => (served = true));
  expect(await probe("/livez")).toBe(200);
  const early = fetch(`http://127.0.0.1:${client}/version`);
  expect(await probe("/health?serializable=true")).toBe(200);
  expect(await probe("/health")).toBe(503);
  expect(served).toBe(false);
  const server = await started;
  const idle = connect(client, "127.0.0.1", () => idle.write("GET /version HTTP/1.1\r\nHost: x\r\n\r\n"));
  await new Promise((resolve) => idle.once("data", resolve));
  const scrape = await (await fetch(`http://127.0.0.1:${metrics}/metrics`)).text();
  expect(scrape).toMatch(/^keelson_client_connections\{door="http"\} [1-9]/m);
  idle.destroy();
  // Some clients fail when the version is "not_decided".
  expect(await (await early).json()).toEqual({
    etcdserver: expect.any(String),
    etcdcluster: "3.7.0",
    storage: "3.7.0",
  });
  await server.stop();
});

test("the metrics port reports readiness only once the client ports are open", async () => {
  const url = `http://127.0.0.1:${(await freePorts(1))[0]}`;
  // Publishing the port that the system chose is the last step before the client ports open.
  const published = Promise.withResolvers<void>();
  using publish = spyOn(Member.prototype, "publish").mockReturnValue(published.promise);
  const started = start(`--data-dir=${join(directory, "data")}`, `--listen-metrics-urls=${url}`);
  await until("the last step has begun", () => publish.mock.calls.length > 0);
  const statuses = () =>
    Promise.all(
      ["/readyz", "/readyz/in_sync", "/health", "/livez"].map(
        async (path) => (await fetch(url + path)).status,
      ),
    );
  const before = await statuses();
  published.resolve();
  const server = await started;
  const after = await statuses();
  await server.stop();
  expect([before, after]).toEqual([
    [503, 503, 503, 200],
    [200, 200, 200, 200],
  ]);
});

test("a watch that its client cancels does not count as a stream failure", async () => {
  const server = await start(`--data-dir=${join(directory, "data")}`);
  const client = new GrpcClient(server.clientUrls[0]!);
  const watch = client.stream(Watch.method.watch);
  watch.send({ requestUnion: { case: "createRequest", value: { key: Buffer.from("a") } } });
  await watch.next();
  watch.cancel();
  await until("the watch has ended", () => server.member.hub.stats.streams === 0);
  const scrape = await (await fetch(`${server.clientUrls[0]}/metrics`)).text();
  client.close();
  await server.stop();
  expect(scrape).not.toMatch(/^etcd_network_server_stream_failures_total\S* [1-9]/m);
});

test("a member joins over Unix sockets, and is a voter once it serves", async () => {
  const startAt = (name: string, ...flags: string[]) =>
    start(
      `--name=${name}`,
      `--data-dir=${join(directory, `${name}.keelson`)}`,
      `--listen-client-urls=${socketAt(`${name}-clients`)}`,
      `--listen-peer-urls=${socketAt(`${name}:1`)}`,
      `--initial-advertise-peer-urls=${socketAt(`${name}:1`)}`,
      ...flags,
    );
  const first = await startAt("m1");
  const joining = `--join=${socketAt("m1-clients")}`;
  const mistyped = startAt("m2", joining, `--listen-client-urls=${socketAt("m1-clients")}`);
  expect(await mistyped.catch(String)).toContain("cannot listen on");
  expect(first.member.state.cluster.members()).toHaveLength(1);
  const second = await startAt("m2", joining);
  expect(second.member.view.isLearner).toBeTrue();
  while (
    second.member.view.isLearner ||
    first.member.state.cluster.members().some(({ isLearner }) => isLearner)
  )
    await Bun.sleep(20);
  expect(first.member.state.cluster.members()).toHaveLength(2);
  await Promise.all([first.stop(), second.stop()]);
});

test("a joined member keeps serving if it cannot record its promotion", async () => {
  const data = join(directory, "m2.keelson");
  const first = await start(
    `--data-dir=${join(directory, "first")}`,
    `--listen-peer-urls=${socketAt("m1:1")}`,
  );
  const flags = ["--name=m2", `--data-dir=${data}`, `--listen-peer-urls=${socketAt("m2:1")}`];
  const joined = await start(...flags, `--join=${first.clientUrls[0]}`);
  const plan = join(data, "join.json");
  while (!readFileSync(plan, "utf8").includes('"promote": false')) await Bun.sleep(20);
  await joined.stop();
  // Simulates a member that ended before it noted its promotion. The directory keeps the note from being
  // written now, as a full disk would.
  writeFileSync(plan, readFileSync(plan, "utf8").replace('"promote": false', '"promote": true'));
  mkdirSync(`${plan}.tmp`);
  const log = new CapturingLogger();
  const again = await startWith(log, ...flags);
  const refused = "could not record that this member was promoted";
  while (!log.lines.some(({ message }) => message === refused)) await Bun.sleep(20);
  await again.member.linearizable();
  await again.stop();
  // The start does not need the note either.
  writeFileSync(plan, "");
  await (await start(...flags)).stop();
  await first.stop();
});

test("founding members discover each other through DNS", async () => {
  const ports = await freePorts(2);
  const hosts = ["m1.cluster.test", "m2.cluster.test"];
  const zone = await startDns({
    addresses: Object.fromEntries(hosts.map((host) => [host, "127.0.0.1"])),
    services: { "_etcd-server._tcp.cluster.test": hosts.map((name, at) => ({ name, port: ports[at]! })) },
  });
  const before = dns.getServers();
  dns.setServers([`127.0.0.1:${zone.port}`]);
  try {
    const servers = await Promise.all(
      ports.map((port, at) =>
        start(
          `--name=m${at + 1}`,
          `--data-dir=${join(directory, String(at))}`,
          "--discovery-srv=cluster.test",
          `--listen-peer-urls=http://127.0.0.1:${port}`,
          `--initial-advertise-peer-urls=http://${hosts[at]}:${port}`,
        ),
      ),
    );
    const { state } = servers[0]!.member;
    await until("both have published", () =>
      state.cluster.members().every(({ clientURLs }) => clientURLs.length > 0),
    );
    expect(
      state.cluster
        .members()
        .map(({ name, peerURLs }) => [name, ...peerURLs])
        .sort(),
    ).toEqual(hosts.map((host, at) => [`m${at + 1}`, `http://${host}:${ports[at]}`]));
    await Promise.all(servers.map((server) => server.stop()));
  } finally {
    dns.setServers(before);
    zone.stop();
  }
});
