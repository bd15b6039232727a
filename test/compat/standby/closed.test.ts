/** A copy of an etcd that requires client certificates is no easier to read than that etcd. */
import { expect, test } from "bun:test";
import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { GrpcClient } from "../../../src/client/grpc-client";
import { TestCa } from "../../../src/transport/tls/test-support";
import { allRoutes, allRpcs } from "../../tools/anonymous-requests";
import { ensureEtcd } from "../../tools/etcd";
import { frame, GrpcClient as RawClient } from "../../tools/grpc-client";
import { freePorts, scratchDir, type Server, startKeelson } from "../../tools/server";
import { atOnce, enableAuth, put, quickEtcd, Stage } from "../migration/support";
import {
  contentsOf,
  fileWith,
  keelson,
  outcomeOf,
  root,
  rootHeaders,
  startStandby,
  untilCaughtUp,
} from "./support";

await ensureEtcd();

const closed = "the source of this standby requires credentials";
const wouldOpen = "a promotion would make this standby easier to read";
const ca = new TestCa(scratchDir("certificates"));
const [server, client] = [ca.issue("server"), ca.issue("client")];
const serverFlags = [
  `--cert-file=${server.certFile}`,
  `--key-file=${server.keyFile}`,
  `--trusted-ca-file=${ca.caFile}`,
  "--client-cert-auth",
];
const certificateFlags = (prefix: string) => [
  `--${prefix}cacert=${ca.caFile}`,
  `--${prefix}cert=${client.certFile}`,
  `--${prefix}key=${client.keyFile}`,
];

/** The plain URL is only for the test's own writes. */
async function startSource(stage: Stage) {
  const [port, tlsPort] = await freePorts(2);
  const url = `https://127.0.0.1:${tlsPort}`;
  const listeners = `--listen-client-urls=http://127.0.0.1:${port},${url}`;
  const etcd = await stage.own(quickEtcd({ port: port!, flags: [...serverFlags, listeners] }));
  await put(stage.client(etcd.url), "/registry/secrets/shop/db", "hunter2");
  const migrate = (...words: string[]) =>
    stage.migrate(`--from=${url}`, ...certificateFlags(""), ...atOnce, ...words);
  return { url, plainUrl: etcd.url, migrate };
}

const tokenFileOf = ({ dataDir }: Server) => join(dataDir, "admin-token");

async function servedWithoutToken({ url }: Server): Promise<string[]> {
  const served: string[] = [];
  const raw = new RawClient(url);
  for (const path of allRpcs.filter((one) => !one.startsWith("/grpc."))) {
    const reply = await raw.raw(path, frame(Buffer.from([0x0a, 1, 0x78])), { timeoutMs: 2_000 });
    if (reply.frames.length > 0 || reply.status?.code === 0) served.push(path);
  }
  raw.close();
  for (const route of allRoutes) {
    const [method, path] = route.split(" ") as [string, string];
    const body = path.startsWith("/v3") ? '{"key":"eA=="}' : null;
    const response = await fetch(url + path, { method, body, redirect: "manual", headers: { origin: url } });
    const isRefused =
      response.status >= 400 ||
      response.headers.get("location")?.startsWith("/ui/login") === true ||
      (await response.text()).includes(closed);
    if (!isRefused) served.push(route);
  }
  return served;
}

test("a standby requires its admin token on every API if its source requires a certificate", async () => {
  await using stage = new Stage();
  const source = await startSource(stage);
  const standby = await startStandby(stage, source.url, certificateFlags("standby-"));
  // A local user must not be able to make itself root before the first copy either.
  expect(await outcomeOf(stage.client(standby.url).call("userAdd", root))).toContain(closed);
  await untilCaughtUp(standby);
  expect(await servedWithoutToken(standby)).toEqual(
    ["/ui/login", "/", "/docs", "/debug/vars", "/metrics", "/version", "/health", "/livez", "/readyz"].map(
      (path) => `GET ${path}`,
    ),
  );

  const file = tokenFileOf(standby);
  const token = readFileSync(file, "utf8").trim();
  expect(statSync(file).mode & 0o077).toBe(0);
  expect(standby.log()).toContain(file);
  expect(standby.log()).not.toContain(token);
  const command = (tokenFile: string, ...words: string[]) =>
    keelson(stage, ...words, `--endpoints=${standby.url}`, `--token-file=${tokenFile}`);
  const get = ["ctl", "get", "--prefix", "/registry/"];
  expect(await command(file, ...get).output()).toContain("hunter2");
  expect(await command(fileWith("a-wrong-token-of-some-length"), ...get).refusal()).toContain(closed);
  const gateway = await fetch(`${standby.url}/v3/kv/range`, {
    method: "POST",
    headers: { authorization: token },
    body: JSON.stringify({ key: btoa("/registry/secrets/shop/db") }),
  });
  expect(await gateway.text()).toContain(btoa("hunter2"));
  expect(await command(file, "status").output(1)).toContain("following");

  // The replicated record protects a member that has lost its flags.
  await standby.kill();
  const again = await stage.own(
    startKeelson({ dataDir: standby.dataDir, port: standby.port, readyWhen: "serving" }),
  );
  expect(await outcomeOf(contentsOf(stage.client(again.url)))).toContain(closed);
  expect((await fetch(`${again.url}/api/v1/overview`)).status).toBe(401);
  expect(await command(file, ...get).output()).toContain("hunter2");
});

test("a standby is promoted only once it requires a login of its own", async () => {
  await using stage = new Stage();
  const source = await startSource(stage);
  const standby = await startStandby(stage, source.url, certificateFlags("standby-"));
  await untilCaughtUp(standby);
  const to = `--to=${standby.url}`;
  expect(await source.migrate(to).refusal()).toContain(wouldOpen);
  expect(await stage.migrate(to, "--release", "--freeze-source=false").refusal()).toContain(wouldOpen);

  const token = readFileSync(tokenFileOf(standby), "utf8").trim();
  const options = { endpoints: [standby.url], token: () => token };
  await enableAuth(
    stage.adopt(new GrpcClient(options), (one) => one.close()),
    root.password,
  );
  await source.migrate(to, `--to-user=root:${root.password}`).output();
  expect(await outcomeOf(contentsOf(stage.client(standby.url)))).toContain("user name is empty");
  expect((await contentsOf(stage.client(standby.url, root))).kvs).toHaveLength(1);
  const withToken = await fetch(`${standby.url}/api/v1/overview`, {
    headers: { authorization: `Bearer ${token}` },
  });
  expect(withToken.status).toBe(401);
});

test("a client certificate needs no token, and --admin-token-file replaces the standby's own", async () => {
  await using stage = new Stage();
  const source = await startSource(stage);
  const [port, tlsPort] = await freePorts(2);
  const [url, file] = [`https://127.0.0.1:${tlsPort}`, fileWith("a-token-of-the-operator")];
  const flags = [
    `--standby-of=${source.url}`,
    ...certificateFlags("standby-"),
    ...serverFlags,
    `--listen-client-urls=http://127.0.0.1:${port},${url}`,
    `--admin-token-file=${file}`,
  ];
  const standby = await stage.own(startKeelson({ port: port!, flags, readyWhen: "serving" }));
  await untilCaughtUp(standby);
  const get = (...words: string[]) => keelson(stage, "ctl", "get", "--prefix", "/registry/", ...words);
  expect(await get(`--endpoints=${url}`, ...certificateFlags("")).output()).toContain("hunter2");
  expect(await get(`--endpoints=${standby.url}`, `--token-file=${file}`).output()).toContain("hunter2");
  expect(await get(`--endpoints=${standby.url}`).refusal()).toContain(closed);
  expect(statSync(tokenFileOf(standby), { throwIfNoEntry: false })).toBeUndefined();
  expect(await source.migrate(`--to=${url}`, "--dry-run").refusal()).toContain(wouldOpen);
});

test("a password does not replace the certificate that the source requires too", async () => {
  await using stage = new Stage();
  const source = await startSource(stage);
  const admin = stage.client(source.plainUrl, root);
  await admin.call("userAdd", { name: "client", password: "unused" });
  await admin.call("userGrantRole", { user: "client", role: "root" });
  await enableAuth(admin, root.password);
  const standby = await startStandby(stage, source.url, certificateFlags("standby-"));
  await untilCaughtUp(standby);
  expect(await outcomeOf(contentsOf(stage.client(standby.url, root)))).toContain(closed);
  const overRest = await fetch(`${standby.url}/api/v1/overview`, { headers: rootHeaders });
  expect([overRest.ok, await overRest.text()]).toEqual([false, expect.stringContaining(closed)]);
  const flags = [`--endpoints=${standby.url}`, `--token-file=${tokenFileOf(standby)}`];
  expect(await keelson(stage, "ctl", "get", "--prefix", "/", ...flags).output()).toContain("hunter2");

  const login = `--to-user=root:${root.password}`;
  expect(await source.migrate(`--to=${standby.url}`, login).refusal()).toContain(wouldOpen);
  const target = await stage.own(startKeelson());
  expect(await source.migrate(`--to=${target.url}`, login).refusal()).toContain(
    "requires a client certificate",
  );
});

test("a migration refuses a target that is easier to read than its source", async () => {
  await using stage = new Stage();
  const source = await startSource(stage);
  const target = await stage.own(startKeelson({ flags: ["--bcrypt-cost=4"] }));
  const to = `--to=${target.url}`;
  for (const words of [[to], [to, "--dry-run"]])
    expect(await source.migrate(...words).refusal()).toContain(
      `anyone who can reach ${target.url} needs none`,
    );
  expect((await contentsOf(stage.client(target.url))).kvs).toEqual([]);
  // Credentials that the source does not require are no reason to refuse.
  await stage.migrate(`--from=${source.plainUrl}`, "--user=nobody:unused", to, "--dry-run").output();

  await enableAuth(stage.client(target.url), root.password);
  await source.migrate(to, `--to-user=root:${root.password}`).output();
  expect((await contentsOf(stage.client(target.url, root))).kvs).toHaveLength(1);
});
