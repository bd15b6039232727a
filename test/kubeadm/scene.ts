/** What the tests of this folder share: their nodes, and the checks of the stores and the kubelets. */
import { expect } from "bun:test";
import { kubeadmTools } from "../tools/kubeadm";
import { manualBlock } from "../tools/manual";
import { type EtcdSection, init, join } from "./kubeadm";
import { createBridge, Node } from "./node";
import { type Age, prepareSoftware } from "./software";

/** The controller manager and the scheduler exit if they cannot renew their leases for this long. */
export const pauseMsMax = 10_000;

export function installTools(): void {
  for (const tool of kubeadmTools) tool.ensure();
}

/** Boots `count` nodes, which `stack` powers off. */
export async function bootNodes(
  stack: AsyncDisposableStack,
  count: number,
  age: Age = "current",
): Promise<Node[]> {
  createBridge();
  const software = await prepareSoftware(age);
  const nodes = Array.from({ length: count }, (_, at) =>
    stack.adopt(new Node(at + 1, software), (node) => node.powerOff()),
  );
  await Promise.all(nodes.map((node) => node.boot()));
  return nodes;
}

export type ThreeNodes = readonly [Node, Node, Node];

/** Starts a control plane of three nodes with etcd. */
export async function startThreeNodes(stack: AsyncDisposableStack, age?: Age): Promise<ThreeNodes> {
  const nodes = (await bootNodes(stack, 3, age)) as [Node, Node, Node];
  logStep("kubeadm init and join, with etcd");
  await init(nodes[0]);
  for (const node of nodes.slice(1)) await join(node, nodes[0]);
  return nodes;
}

export function logStep(text: string): void {
  console.log(`${process.uptime().toFixed(0).padStart(4)} s  ${text}`);
}

export const etcdSectionOf = (mark: string) => Bun.YAML.parse(manualBlock(mark)) as EtcdSection;

const metricsOf = (nodes: readonly Node[]): Promise<string[]> =>
  Promise.all(nodes.map((node) => node.run("curl --silent --fail http://127.0.0.1:2381/metrics")));

/** Which program answers as each node's etcd pod. */
export async function storesOf(...nodes: readonly Node[]): Promise<string[]> {
  return (await metricsOf(nodes)).map((metrics) =>
    metrics.includes("\nkeelson_build_info") ? "Keelson" : "etcd",
  );
}

export async function etcdLeaderOf(nodes: readonly Node[]): Promise<Node> {
  const metrics = await metricsOf(nodes);
  return nodes.find((_, at) => metrics[at]!.includes("\netcd_server_is_leader 1"))!;
}

export async function etcdFollowerOf(nodes: readonly Node[]): Promise<Node> {
  const leader = await etcdLeaderOf(nodes);
  return nodes.findLast((node) => node !== leader)!;
}

/** Makes the store of a node unresponsive, until something starts its kubelet again. */
export async function stopKubeletAndStore(node: Node): Promise<void> {
  await node.run(
    "systemctl stop kubelet && crictl stop --timeout 0 $(crictl ps --quiet --name '^(etcd|keelson)$')",
  );
}

/** The container ids of the running API servers. A restart changes them. */
export function apiServersOf(...nodes: readonly Node[]): Promise<string[]> {
  return Promise.all(nodes.map((node) => node.run("crictl ps --quiet --name '^kube-apiserver$'")));
}

/** Both signs of a kubelet whose API server had no store. Unlike a pause, they do not depend on the machine's speed. */
export function expectCalmKubelets(...nodes: readonly Node[]): void {
  const stall = /Failed (?:deleting|creating) a mirror pod.*Timeout/;
  const restartByProbe = /Container kube-apiserver failed \w+ probe/;
  for (const node of nodes) {
    const lines = node.read("/var/log/kubelet.log").split("\n");
    expect(
      lines.filter((line) => stall.test(line) || restartByProbe.test(line)),
      node.name,
    ).toEqual([]);
  }
}
