/** Runs the manual's migration of a three-member kubeadm cluster, under a real API server that is being written to. */
import { expect, test } from "bun:test";
import { randomInt } from "node:crypto";
import { cpSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { GrpcClient } from "../../../src/client/grpc-client";
import { ensureEtcd } from "../../tools/etcd";
import { apiServerTool, issueCertificate } from "../../tools/kubernetes";
import { manualBlock, manualPath } from "../../tools/manual";
import { scratchDir } from "../../tools/server";
import { until, untilAnswered } from "../../tools/until";
import { KubeadmNode } from "./kubeadm-node";
import { Stage } from "./support";

const patienceMs = 120_000;
const pki = scratchDir("kubeadm-pki");
const network = `127.${randomInt(1, 255)}.${randomInt(1, 255)}`;
const configMaps = `https://${network}.1:6443/api/v1/namespaces/default/configmaps`;

interface ConfigMap {
  readonly metadata: { readonly name: string; readonly resourceVersion: string };
}
const versionOf = ({ metadata }: ConfigMap) => `${metadata.name}@${metadata.resourceVersion}`;

/** One CA stands in for kubeadm's three, and one certificate of a node for its server and peer certificates. */
function issueCertificates(nodes: readonly KubeadmNode[]): void {
  issueCertificate(pki, "ca", "etcd-ca");
  issueCertificate(pki, "client", "admin/O=system:masters", "extendedKeyUsage=clientAuth");
  for (const node of nodes) {
    const name = `cp-${node.number}`;
    const own = node.localize(`IP:127.0.0.1,IP:10.0.0.${node.number}`);
    const names = `subjectAltName=DNS:${name},DNS:localhost,IP:127.0.0.1,${own}`;
    issueCertificate(pki, name, name, "extendedKeyUsage=serverAuth,clientAuth", names);
    for (const [to, from] of Object.entries({
      ca: "ca",
      server: name,
      peer: name,
      "healthcheck-client": "client",
    })) {
      for (const kind of ["crt", "key"])
        cpSync(join(pki, `${from}.${kind}`), node.localize(`/etc/kubernetes/pki/etcd/${to}.${kind}`));
    }
  }
}

/** kubeadm's flags, without those for kubelets and aggregation. The endpoint reconciler rejects loopback addresses. */
function apiServerCommand(node: KubeadmNode): string[] {
  const flags = `--advertise-address=10.0.0.1 --bind-address=10.0.0.1 --endpoint-reconciler-type=none
    --allow-privileged=true --authorization-mode=Node,RBAC --client-ca-file=${pki}/ca.crt
    --enable-admission-plugins=NodeRestriction --enable-bootstrap-token-auth=true --etcd-cafile=${pki}/ca.crt
    --etcd-certfile=${pki}/client.crt --etcd-keyfile=${pki}/client.key --etcd-servers=https://127.0.0.1:2379
    --secure-port=6443 --service-account-issuer=https://kubernetes.default.svc.cluster.local
    --service-account-key-file=${pki}/ca.key --service-account-signing-key-file=${pki}/ca.key
    --service-cluster-ip-range=10.96.0.0/12 --tls-cert-file=${pki}/cp-1.crt --tls-private-key-file=${pki}/cp-1.key`;
  return [apiServerTool.ensure(), ...node.localize(flags).split(/\s+/)];
}

function request(url: string, init: RequestInit = {}): Promise<Response> {
  const [ca, cert, key] = ["ca.crt", "client.crt", "client.key"].map((name) =>
    readFileSync(join(pki, name), "utf8"),
  );
  return fetch(url, {
    ...init,
    headers: { "content-type": "application/json" },
    tls: { ca: ca!, cert: cert!, key: key! },
  });
}

/** Creates ConfigMaps one after another, and watches them like an informer: it resumes, but never lists again. */
class Workload {
  readonly acknowledged: string[] = [];
  readonly watched: string[] = [];
  readonly #acknowledgedAtMs: number[] = [];
  readonly #stopped = new AbortController();
  readonly #ended = new AbortController();
  readonly #writing = this.#write();

  constructor(resourceVersion: string) {
    this.#watch(resourceVersion).catch((error: unknown) => this.watched.push(String(error)));
  }

  [Symbol.dispose](): void {
    this.#stopped.abort();
    this.#ended.abort();
  }

  async more(): Promise<void> {
    const goal = this.acknowledged.length + 10;
    await until("writes succeed", () => this.acknowledged.length >= goal, patienceMs);
  }

  /** The longest time between two acknowledged writes so far. It is only printed. */
  get longestPauseMs(): number {
    const times = this.#acknowledgedAtMs;
    return Math.max(...times.slice(1).map((atMs, at) => atMs - times[at]!));
  }

  stopWriting(): Promise<void> {
    this.#stopped.abort();
    return this.#writing;
  }

  async #write(): Promise<void> {
    for (let count = 0; !this.#stopped.signal.aborted; count++, await Bun.sleep(25)) {
      const body = JSON.stringify({ metadata: { name: `map-${count}` }, data: { count: String(count) } });
      const answer = await request(configMaps, { method: "POST", body }).catch(() => undefined);
      if (answer?.status !== 201) continue;
      this.acknowledged.push(versionOf((await answer.json()) as ConfigMap));
      this.#acknowledgedAtMs.push(performance.now());
    }
  }

  async #watch(resourceVersion: string): Promise<void> {
    for (const { signal } = this.#ended; ; await Bun.sleep(100)) {
      const answer = await request(`${configMaps}?watch=true&resourceVersion=${resourceVersion}`, { signal });
      let rest = "";
      for await (const piece of answer.body!) {
        const lines = (rest + Buffer.from(piece).toString()).split("\n");
        rest = lines.pop()!;
        for (const line of lines) {
          const { type, object } = JSON.parse(line) as { type: string; object: ConfigMap };
          if (type !== "ADDED") throw new Error(`the watch failed: ${line}`);
          this.watched.push(versionOf(object));
          ({ resourceVersion } = object.metadata);
        }
      }
    }
  }
}

test("a kubeadm cluster migrates as the manual says, without a lost write or a restart of the API server", async () => {
  await using stage = new Stage();
  const { etcd } = await ensureEtcd();
  const nodes = [1, 2, 3].map((number) =>
    stage.adopt(new KubeadmNode(number, scratchDir("kubeadm-node"), network, etcd), (node) => node.kill()),
  );
  const first = nodes[0]!;
  issueCertificates(nodes);
  const tls = {
    caFile: join(pki, "ca.crt"),
    certFile: join(pki, "client.crt"),
    keyFile: join(pki, "client.key"),
  };
  const client = stage.adopt(new GrpcClient({ endpoints: [`https://${network}.1:2379`], tls }), (one) =>
    one.close(),
  );
  const accepted = (what: string, call: () => Promise<unknown>) =>
    untilAnswered(what, () => Bun.sleep(100).then(call).then(Boolean), patienceMs);
  const ready = (node: KubeadmNode, port = 2381) =>
    until(
      `cp-${node.number} is ready`,
      () => Bun.sleep(50).then(() => node.probe(port, "/readyz")),
      patienceMs,
    );
  const path = manualPath();
  // The manifests keep the manual's addresses until a pod starts, so only a block that connects gets the node's.
  const shell = (script: string) => stage.start(["bash", "-ec", `PATH=${path}\n${script}`]);
  const edit = async (mark: string, where = nodes) => {
    await Promise.all(
      where.map(async (node) => {
        const block = manualBlock(mark).replace("/etc/kubernetes", node.localize("/etc/kubernetes"));
        await shell(`${node.crictl}\n${block}`).output();
        await node.syncPods();
      }),
    );
  };

  await first.syncPods();
  await ready(first);
  const apiServer = stage.start(apiServerCommand(first));
  for (const node of nodes.slice(1)) {
    let ID = 0n;
    await accepted("a learner is added", async () => {
      const peerURLs = [`https://${network}.${node.number}:2380`];
      return (ID = (await client.call("memberAdd", { peerURLs, isLearner: true })).member!.ID);
    });
    await node.syncPods();
    await accepted("it is promoted", () => client.call("memberPromote", { ID }));
    await ready(node);
  }
  await untilAnswered(
    "the API server is ready",
    async () => (await request(`https://${network}.1:6443/readyz`)).ok,
    patienceMs,
  );
  const list = async () => (await (await request(configMaps)).json()) as ConfigMap & { items: ConfigMap[] };
  await edit("kubeadm: prepare");
  for (const node of nodes) await ready(node, 12381);
  const workload = stage.use(new Workload((await list()).metadata.resourceVersion));
  await workload.more();

  const migration = shell(
    first.localize(manualBlock("kubeadm: migrate")).replace("keelson migrate", "exec $&"),
  );
  await migration.says("press Enter");
  await workload.more();
  for (const node of nodes) expect(await node.probe(12381, "/livez")).toBe(true);
  let sinceMs = performance.now();
  const lap = (step: string) => {
    const fromMs = sinceMs;
    sinceMs = performance.now();
    return `${step} ${Math.round(sinceMs - fromMs)} ms`;
  };
  await migration.child.stdin.write("\n");
  await migration.child.stdin.flush();
  expect(await migration.output()).toContain("hashkv");
  const laps = [lap("freeze and compare")];
  await edit("kubeadm: stop");
  laps.push(lap("stop"));
  await edit("kubeadm: cut over");
  await ready(first);
  laps.push(lap("start"));
  await workload.more();
  console.log(
    `the cut-over paused writes for ${Math.round(workload.longestPauseMs)} ms (${laps.join(", ")})`,
  );

  const members = async () =>
    (await client.call("memberList", { linearizable: true })).members
      .map(({ name, peerURLs, clientURLs }) => `${name} ${peerURLs.join()} ${clientURLs.join()}`)
      .sort();
  const expected = nodes.map(
    ({ number }) => `cp-${number} https://${network}.${number}:2380 https://${network}.${number}:2379`,
  );
  for (const [at, node] of nodes.entries()) {
    await edit("kubeadm: finish", [node]);
    await accepted("the peer URL is updated", async () => (await members())[at] === expected[at]);
    await ready(node);
  }
  await workload.more();
  await workload.stopWriting();

  // A write whose response was lost may be stored without having been acknowledged.
  const stored = (await list()).items.map(versionOf);
  expect(stored).toEqual(expect.arrayContaining(workload.acknowledged));
  await until(
    "the watch has caught up",
    () => workload.watched.length >= stored.length || workload.watched.at(-1)!.includes("failed"),
    patienceMs,
  );
  expect(workload.watched.toSorted()).toEqual(stored.toSorted());
  expect(apiServer.child.exitCode).toBeNull();

  // An etcd that is started on its old directory by mistake must not become ready.
  for (const node of nodes) {
    cpSync(
      node.localize("/etc/kubernetes/etcd-original.yaml"),
      node.localize("/etc/kubernetes/manifests/etcd.yaml"),
    );
  }
  apiServer.child.kill("SIGKILL");
  await Promise.all(nodes.map((node) => node.syncPods()));
  await accepted("etcd has a leader", () => client.call("alarm", {}));
  expect(await first.probe(2381, "/livez")).toBe(true);
  expect(await first.probe(2381, "/readyz")).toBe(false);

  // This is the last step of the manual's rollback.
  const credentials = `--cacert ${tls.caFile} --cert ${tls.certFile} --key ${tls.keyFile}`;
  await shell(`keelson ctl alarm disarm --endpoints https://${network}.1:2379 ${credentials}`).output();
  await ready(first);
  await accepted("etcd is writable", () => client.call("put", { key: Buffer.from("rolled-back") }));
});
