/** With `--secure`, a client that logs in only once keeps working. These clients use the JSON gateway and pyetcd. */
import { afterAll, expect, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pythonLibrariesTool } from "../tools/client-libraries";
import type { ClusterMember, StartOptions } from "../tools/cluster";
import { isFullLevel } from "../tools/level";
import { ensureReleased } from "../tools/released";
import { ask, newSecureCluster, quickFlags, type SecureCluster } from "../tools/secure-cluster";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { newestLevel } from "../../src/base/feature-level";

const folder = scratchDir("secure-tokens");
const key = btoa("app/key");
const invalid = "etcdserver: invalid auth token";
const cleanups: (() => unknown)[] = [];
afterAll(() => Promise.all(cleanups.map((cleanup) => cleanup())));

async function start(size: number, flags: string[] = [], options: StartOptions = {}) {
  const cluster = await newSecureCluster({ size, flags: [...quickFlags, ...flags] });
  const root = cluster.client();
  cleanups.push(
    () => root.close(),
    () => cluster.kill(),
  );
  for (const member of cluster.members) await cluster.launch(member, options);
  await cluster.voters();
  await root.call("roleAdd", { name: "app" });
  const perm = { permType: 2, key: Buffer.from("app/"), rangeEnd: Buffer.from("app0") };
  await root.call("roleGrantPermission", { name: "app", perm });
  await root.call("userAdd", { name: "app", password: "password" });
  await root.call("userGrantRole", { user: "app", role: "app" });
  return { cluster, root, member: cluster.members[0]! };
}

function post(member: ClusterMember, path: string, body: object, token?: string): Promise<Response> {
  const headers = token === undefined ? {} : { authorization: token };
  return ask(member, `/v3/${path}`, { method: "POST", headers, body: JSON.stringify(body), signal: null });
}

async function logIn(member: ClusterMember): Promise<string> {
  const answer = await post(member, "auth/authenticate", { name: "app", password: "password" });
  return ((await answer.json()) as { token: string }).token;
}

/** Resolves with "ok" or the error of a put. Like any client, it retries while the cluster is unavailable. */
async function putWith(member: ClusterMember, token: string): Promise<string> {
  let outcome = "";
  await until("the cluster is available", async () => {
    const answer = await post(member, "kv/put", { key }, token);
    outcome = ((await answer.json()) as { message?: string }).message ?? "ok";
    return answer.status !== 503;
  });
  return outcome;
}

async function expectEverywhere(cluster: SecureCluster, token: string, outcome: string): Promise<void> {
  for (const member of cluster.running) expect(await putWith(member, token)).toBe(outcome);
}

const restart = (cluster: SecureCluster) => cluster.roll(async () => {});

test.concurrent(
  "a token survives a rolling restart and a restore, and a revoked one stays revoked",
  async () => {
    const { cluster, member } = await start(isFullLevel ? 3 : 1);
    const token = await logIn(member);
    await cluster.roll(() => expectEverywhere(cluster, token, "ok"));
    await expectEverywhere(cluster, token, "ok");

    const snapshot = join(folder, "snapshot.db");
    await cluster.succeeds("snapshot save", snapshot, `--endpoints=${cluster.endpoints.split(",")[0]}`);
    for (const text of [token.split(".")[0]!, "~token:"])
      expect(readFileSync(snapshot).includes(text)).toBe(false);
    const later = await logIn(member);
    await cluster.succeeds("restore --yes", `--file=${snapshot}`);
    await expectEverywhere(cluster, later, "ok");

    await cluster.succeeds("ctl user revoke-credentials app");
    await cluster.succeeds("restore --yes --with-users", `--file=${snapshot}`);
    await restart(cluster);
    await expectEverywhere(cluster, token, invalid);
    await expectEverywhere(cluster, await logIn(member), "ok");
  },
);

test.concurrent.each(["simple", "jwt"])("unrelated changes fail no write with a %s token", async (kind) => {
  writeFileSync(join(folder, kind), crypto.randomUUID());
  const flags = kind === "jwt" ? [`--auth-token=jwt,sign-method=HS256,priv-key=${folder}/jwt`] : [];
  const { cluster, root, member } = await start(1, flags);
  const token = await logIn(member);
  let isWriting = true;
  const changing = (async () => {
    for (let count = 0; ; count++) {
      await root.call("roleAdd", { name: `other-${count}` });
      if (!isWriting) return;
    }
  })();
  const outcomes = new Set<string>();
  for (let count = 0; count < 20; count++) outcomes.add(await putWith(member, token));
  isWriting = false;
  await changing;
  expect([...outcomes]).toEqual(["ok"]);
  await root.call("userRevokeRole", { name: "app", role: "app" });
  expect(await putWith(member, token)).toBe("etcdserver: permission denied");
  await root.call("userGrantRole", { user: "app", role: "app" });
  expect(await putWith(member, token)).toBe("ok");
  const unseen = await logIn(member);
  await root.call("userChangePassword", { name: "app", password: "password" });
  for (const ended of [token, unseen]) expect(await putWith(member, ended)).toBe(invalid);
  const output = await cluster.succeeds("ctl user revoke-credentials app");
  expect(output.includes("signing key")).toBe(kind === "jwt");
});

if (isFullLevel)
  test("an open watch keeps its token, and an idle token expires for good", async () => {
    const { cluster, root, member } = await start(1, ["--auth-token-ttl=2"]);
    const gateway = await logIn(member);
    const watches = [await post(member, "watch", { create_request: { key } }, gateway)];
    const rest = await logIn(member);
    const headers = { authorization: `Bearer ${rest}` };
    watches.push(await ask(member, "/api/v1/watch?key=app/key", { headers, signal: null }));
    expect(watches.map(({ status }) => status)).toEqual([200, 200]);
    const idle = await logIn(member);
    // Polling with the token would renew it, so count log entries instead.
    // It expires after 23 ticks, and both watches renew their tokens at every second tick.
    const expiredAt = Number(idle.split(".")[1]) + 2 * 24;
    await until("the token is idle", async () => {
      await Bun.sleep(100);
      return (await root.call("status", {})).raftAppliedIndex > expiredAt;
    });
    await member.kill();
    // The kill resets these connections, so reading them is expected to fail.
    for (const watch of watches) await watch.text().catch(() => {});
    await restart(cluster);
    const outcomes = await Promise.all([gateway, rest, idle].map((token) => putWith(member, token)));
    expect(outcomes).toEqual(["ok", "ok", invalid]);
  });

if (isFullLevel)
  test("members of the last release accept the tokens of upgraded ones, which are durable after the upgrade", async () => {
    const { cluster, member } = await start(3, [], { executable: ensureReleased() });
    await member.stop();
    await cluster.launch(member);
    await cluster.serving();
    await expectEverywhere(cluster, await logIn(member), "ok");
    await restart(cluster);
    await until("the feature level is raised", async () =>
      new RegExp(`"featureLevel": ?${newestLevel}`).test((await cluster.run("status -w json")).out),
    );
    const token = await logIn(member);
    await restart(cluster);
    await expectEverywhere(cluster, token, "ok");
  });

/** Logs in once. For each line of its input, writes a key and prints the outcome. */
const pythonClient = `
import sys, time, grpc, pyetcd
tls = pyetcd.Etcd3Client.get_secure_creds(sys.argv[1])
endpoints = [pyetcd.Endpoint("127.0.0.1", int(port), creds=tls, time_retry=0.2) for port in sys.argv[2:]]
client = pyetcd.MultiEndpointEtcd3Client(endpoints, user="app", password="password", timeout=30, failover=True)
def put():
    for _ in range(300):
        try:
            client.put("app/key", "value")
            return "ok"
        except pyetcd.exceptions.Etcd3Exception:
            time.sleep(0.1)
        except grpc.RpcError as error:
            return error.details()
for line in sys.stdin:
    print(put(), flush=True)
`;

if (isFullLevel)
  test("the manual's Python library works through restarts, a repair and a role change", async () => {
    const { cluster, member } = await start(3);
    await cluster.succeeds("credentials --client=app", `--dir=${folder}/credentials`);
    const ports = cluster.members.map(({ clientPort }) => String(clientPort));
    await using python = Bun.spawn(
      ["python3", "-c", pythonClient, `${folder}/credentials/ca.crt`, ...ports],
      {
        stdin: "pipe",
        env: { PATH: process.env["PATH"], PYTHONPATH: pythonLibrariesTool.ensure() },
      },
    );
    const output = python.stdout.getReader();
    const expectPut = async (outcome = "ok") => {
      await python.stdin.write("\n");
      await python.stdin.flush();
      expect(new TextDecoder().decode((await output.read()).value)).toBe(`${outcome}\n`);
    };
    await expectPut();
    const token = await logIn(member);
    await cluster.roll(expectPut);
    await cluster.succeeds("ctl role add other");
    await expectPut();
    await cluster.wipe(member);
    await cluster.launch(member);
    await cluster.voters();
    await expectEverywhere(cluster, token, "ok");
    await Promise.all(cluster.members.map((one) => one.kill()));
    for (const one of cluster.members) await cluster.launch(one);
    await cluster.serving();
    await expectPut();
    await cluster.succeeds("ctl user revoke-credentials app");
    await restart(cluster);
    await expectPut(invalid);
  });
