/** Mistakes in a running application, which Keelson undoes beside the real controllers, kubelet and kube-proxy. */
import { expect } from "bun:test";
import { until } from "../tools/until";
import { patienceMs } from "./command";
import type { Node } from "./node";
import { logStep } from "./scene";

const pki = "/etc/kubernetes/pki/etcd";
const replicas = 2;

/** Runs until the node is powered off. */
export function startKubeProxy(node: Node): void {
  const flags = [
    "--kubeconfig $KUBECONFIG --proxy-mode iptables --oom-score-adj 0",
    // The pods have a route only to their own subnet.
    "--masquerade-all",
    // The conntrack limit belongs to this machine's kernel, so a node must not set it.
    "--conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0",
  ];
  node.start(`exec kube-proxy ${flags.join(" ")} > /var/log/kube-proxy.log 2>&1`);
}

const keelson = (node: Node, words: string): string =>
  `kubectl -n kube-system exec etcd-${node.name} -- keelson ${words} \\
    --endpoints https://127.0.0.1:2379 --cacert ${pki}/ca.crt --cert ${pki}/server.crt --key ${pki}/server.key`;

async function fieldOf(node: Node, kinds: string, field: string): Promise<string[]> {
  const text = await node.run(`kubectl -n shop get ${kinds} -o jsonpath='{.items[*].${field}}'`);
  return text.match(/\S+/g) ?? [];
}

/** A restored status says that the pods are ready and where they are, so only a connection can show that. */
async function expectRouting(node: Node): Promise<void> {
  const [address] = await fieldOf(node, "services", "spec.clusterIP");
  const routes = async (): Promise<boolean> => {
    const pods = await fieldOf(node, "pods", "metadata.name");
    const answers = await node.run(`for _ in $(seq 20); do
      curl --silent --fail --max-time 2 http://${address}/hostname || { echo failed; break; }
    done`);
    return pods.length === replicas && Bun.deepEquals(new Set(answers.match(/\S+/g)), new Set(pods));
  };
  await until(`each connection to ${address} reaches a pod, and each pod is reached`, routes, patienceMs);
}

async function expectRoutingToNewPod(node: Node): Promise<void> {
  const [name] = await fieldOf(node, "pods", "metadata.name");
  const addresses = new Set(await fieldOf(node, "pods", "status.podIP"));
  await node.run(`kubectl -n shop delete pod ${name} --timeout=4m`);
  await expectRouting(node);
  expect(new Set(await fieldOf(node, "pods", "status.podIP")).difference(addresses).size).toBe(1);
}

/** Runs a command that pauses the controllers, and waits until the kubelet's new containers lead. */
async function runWithPause(node: Node, script: string): Promise<void> {
  const leaderOf = async (name: string) => {
    const lease = await node.run(`kubectl -n kube-system get lease ${name} -o json`);
    return (JSON.parse(lease) as { spec: { holderIdentity?: string; acquireTime: string } }).spec;
  };
  const names = ["kube-controller-manager", "kube-scheduler"];
  const before = await Promise.all(names.map(leaderOf));
  const startMs = Date.now();
  const output = await node.run(script);
  logStep(`the command took ${Date.now() - startMs} ms`);
  expect(output).toContain("will restart");
  expect(output).not.toContain("could not pause");
  for (const [at, name] of names.entries()) {
    const isLed = async (): Promise<boolean> => {
      const { holderIdentity = "" } = await leaderOf(name);
      return holderIdentity.startsWith(node.name) && holderIdentity !== before[at]!.holderIdentity;
    };
    await until(`${name} has a new leader`, isLed, patienceMs);
    const { acquireTime } = await leaderOf(name);
    logStep(`${name} had a new leader ${Date.parse(acquireTime) - startMs} ms after the command started`);
  }
}

/** Each pod responds with its name. */
export async function deployShop(node: Node): Promise<void> {
  await node.run(`kubectl create namespace shop &&
    kubectl -n shop create deployment web --replicas=${replicas} --image=${node.software.pauseImageName} \\
      -- sh -c 'trap exit TERM; busybox httpd -f -p 80 -h /etc & wait' &&
    kubectl -n shop expose deployment web --port=80`);
  await expectRouting(node);
}

async function expectNoContainers(node: Node): Promise<void> {
  expect(await node.run("crictl ps --quiet --label io.kubernetes.pod.namespace=shop")).toBe("");
}

export async function undeleteNamespace(node: Node): Promise<void> {
  logStep("kubectl delete namespace, and keelson undelete");
  const uidsOf = (kinds: string) => fieldOf(node, kinds, "metadata.uid");
  const kinds = "deployments,replicasets,serviceaccounts,services";
  const [objects, pods] = [await uidsOf(kinds), await uidsOf("pods")];
  await node.run("kubectl delete namespace shop --timeout=4m");
  await expectNoContainers(node);

  await runWithPause(node, keelson(node, "undelete --namespace shop --yes"));
  await expectRouting(node);
  await node.run("kubectl -n shop wait --for=condition=Ready --timeout=4m pods --all");
  expect(await uidsOf(kinds)).toEqual(objects);
  expect(new Set(await uidsOf("pods")).difference(new Set(pods)).size).toBe(replicas);
  await expectRoutingToNewPod(node);
}

/** The EndpointSlice returns with an older generation, which a controller that kept running would never update again. */
export async function restoreKeys(node: Node): Promise<void> {
  logStep("kubectl scale to 0, and keelson restore");
  const pods = await fieldOf(node, "pods", "metadata.uid");
  await node.run(keelson(node, "moment create good"));
  await node.run(`kubectl -n shop scale deployment web --replicas=0 &&
    kubectl -n shop wait --for=delete --timeout=4m pods --all`);
  await expectNoContainers(node);

  // Exit code 3 means skipped keys. Kubernetes may change any key after the preview.
  await runWithPause(node, `${keelson(node, "restore --to good --keep-added --yes")} || [ $? = 3 ]`);
  await expectRouting(node);
  expect(await fieldOf(node, "pods", "metadata.uid")).toEqual(pods);
  await expectRoutingToNewPod(node);
}
