/**
 * The command of kubeadm's static pod, with certificates as kubeadm makes them, and the calls with which it grows a
 * cluster to three members. Keelson and a real etcd get the same; only ports and folders are those of the test.
 */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { MethodName, RequestOf } from "../../src/client/grpc-client";
import { callOnce } from "../../src/client/test-support";
import { messageOf, refusals } from "../../src/base/errors";
import { ensureEtcd } from "../tools/etcd";
import { issueCertificate } from "../tools/kubernetes";
import { freePorts, keelsonCommand, scratchDir, Server, type ServerKind } from "../tools/server";
import { untilAnswered } from "../tools/until";

const pki = scratchDir("kubeadm");
const nodes = ["cp-1", "cp-2", "cp-3"];
const checker = "kube-etcd-healthcheck-client";
const tls = {
  caFile: join(pki, "ca.crt"),
  certFile: join(pki, "client.crt"),
  keyFile: join(pki, "client.key"),
};

function call<Name extends MethodName>(url: string, name: Name, request: RequestOf<Name>) {
  return callOnce(url, name, request, 10_000, tls);
}

/** kubeadm repeats a change until the cluster is ready for it. */
async function repeated<Answer>(ask: () => Promise<Answer>): Promise<Answer> {
  const temporary = new Set<string>([refusals.unhealthy.text, refusals.learnerNotReady.text]);
  for (;;) {
    try {
      return await ask();
    } catch (error) {
      if (!temporary.has(messageOf(error))) throw error;
      await Bun.sleep(200);
    }
  }
}

/** Returns the client URL of the first member, and all answers without ids and ports. */
async function grow(kind: ServerKind, servers: Server[]) {
  const program = kind === "etcd" ? [(await ensureEtcd()).etcd] : keelsonCommand();
  const answers: unknown[] = [];
  const urls: string[] = [];
  const initial: string[] = [];
  for (const name of nodes) {
    const [clientPort, peerPort, metricsPort = 0] = await freePorts(3);
    const [client, peer] = [`https://127.0.0.1:${clientPort}`, `https://127.0.0.1:${peerPort}`];
    const [first] = urls;
    const learner = { peerURLs: [peer], isLearner: true };
    const added = first && (await repeated(() => call(first, "memberAdd", learner))).member!;
    const promote = () => call(first!, "memberPromote", { ID: added ? added.ID : 0n });
    if (added) {
      expect(added).toMatchObject({ ...learner, name: "" });
      // etcd makes ids of URL and second, so within that second it would complain of the id instead.
      await Bun.sleep(1_100);
      answers.push(
        await call(first, "memberAdd", learner).catch(messageOf),
        await promote().catch(messageOf),
      );
    }
    urls.push(client);
    initial.push(`${name}=${peer}`);
    const data = join(pki, `${kind}-${name}`);
    const flags = `--advertise-client-urls=${client} --cert-file=${pki}/${name}-server.crt --client-cert-auth=true
      --data-dir=${data} --feature-gates=InitialCorruptCheck=true --initial-advertise-peer-urls=${peer}
      --initial-cluster=${initial.join(",")} ${added ? "--initial-cluster-state=existing" : ""}
      --key-file=${pki}/${name}-server.key --listen-client-urls=${client} --listen-metrics-urls=http://127.0.0.1:${metricsPort}
      --listen-peer-urls=${peer} --name=${name} --peer-cert-file=${pki}/${name}-peer.crt --peer-client-cert-auth=true
      --peer-key-file=${pki}/${name}-peer.key --peer-trusted-ca-file=${pki}/ca.crt --snapshot-count=10000
      --trusted-ca-file=${pki}/ca.crt --watch-progress-notify-interval=5s`;
    const server = new Server(
      kind,
      [...program, ...flags.split(/\s+/)],
      metricsPort,
      data,
      `${data}.log`,
      {},
    );
    servers.push(server);
    await server.ready(60_000, "serving");
    if (added) await repeated(promote);
    await untilAnswered("the readiness probe passes", async () => (await fetch(`${server.url}/readyz`)).ok);
    // The probe is on the metrics port, which opens before the client port.
    await untilAnswered("the client port is open", () => call(client, "status", {}).then(Boolean));
    const statuses = await Promise.all(urls.map((url) => call(url, "status", {})));
    answers.push(
      statuses.map(({ version, isLearner, errors, leader }) => [
        version.slice(0, 3),
        isLearner,
        errors,
        leader !== 0n,
      ]),
    );
  }
  const { members } = await call(urls[0]!, "memberList", { linearizable: true });
  expect(members.map(({ name, peerURLs }) => `${name}=${peerURLs.join()}`).sort()).toEqual(initial);
  expect(members.flatMap(({ clientURLs }) => clientURLs).sort()).toEqual(urls.toSorted());
  return { url: urls[0]!, answers };
}

test("kubeadm grows a cluster to three members as with etcd, and its certificate works for REST and console", async () => {
  issueCertificate(pki, "ca", "etcd-ca", "subjectAltName=DNS:etcd-ca");
  issueCertificate(pki, "client", checker, "extendedKeyUsage=clientAuth");
  for (const node of nodes) {
    const names = `subjectAltName=DNS:${node},DNS:localhost,IP:127.0.0.1,IP:::1`;
    for (const use of ["server", "peer"])
      issueCertificate(pki, `${node}-${use}`, node, "extendedKeyUsage=serverAuth,clientAuth", names);
  }
  const servers: Server[] = [];
  try {
    const [theirs, { url, answers }] = await Promise.all([grow("etcd", servers), grow("keelson", servers)]);
    expect(answers).toEqual(theirs.answers);

    for (const name of ["root", checker]) await call(url, "userAdd", { name, options: { noPassword: true } });
    await call(url, "userGrantRole", { user: "root", role: "root" });
    await call(url, "authEnable", {});
    const status = async (file: string, path: string, headers = {}) => {
      const read = (name: string) => readFileSync(join(pki, name));
      const shown = { ca: read("ca.crt"), cert: read(`${file}.crt`), key: read(`${file}.key`) };
      return (await fetch(url + path, { tls: shown, headers, redirect: "manual" })).status;
    };
    const paths = ["/api/v1/kv/a", "/api/v1/status", "/ui/account", "/ui/users"];
    expect(await Promise.all(paths.map((path) => status("client", path)))).toEqual([403, 200, 200, 403]);
    expect(await Promise.all(paths.map((path) => status("cp-1-peer", path)))).toEqual([401, 401, 303, 303]);
    expect(await status("client", "/api/v1/status", { "x-forwarded-for": "10.0.0.9" })).toBe(401);
  } finally {
    await Promise.all(servers.map((server) => server.kill()));
  }
});
