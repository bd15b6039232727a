/** What the tests of this folder share: their nodes, the manual's blocks, and the checks of the kubelets. */
import { expect } from "bun:test";
import { kubeadmTools } from "../tools/kubeadm";
import { manualBlock } from "../tools/manual";
import type { EtcdSection } from "./kubeadm";
import { createBridge, Node } from "./node";
import { prepareSoftware } from "./software";

/** The controller manager and the scheduler exit if they cannot renew their leases for this long. */
export const pauseMsMax = 10_000;

export function installTools(): void {
  for (const tool of kubeadmTools) tool.ensure();
}

/** Boots `count` nodes, which `stack` powers off. */
export async function bootNodes(stack: AsyncDisposableStack, count: number): Promise<Node[]> {
  createBridge();
  const software = await prepareSoftware();
  const nodes = Array.from({ length: count }, (_, at) =>
    stack.adopt(new Node(at + 1, software), (node) => node.powerOff()),
  );
  await Promise.all(nodes.map((node) => node.boot()));
  return nodes;
}

export function logStep(text: string): void {
  console.log(`${process.uptime().toFixed(0).padStart(4)} s  ${text}`);
}

/** Runs a block of the manual on these nodes at the same time. Its last line must be the one that the operator checks. */
export async function runBlock(mark: string, ...nodes: readonly Node[]): Promise<void> {
  logStep(`${mark}, on ${nodes.map(({ name }) => name).join(", ")}`);
  for (const output of await Promise.all(nodes.map((node) => node.run(manualBlock(mark)))))
    expect(output).toMatch(/^OK: .*\n$/m);
}

/** Runs a block where it must not proceed, and returns its output. It must not have touched a manifest. */
export async function refusalOf(mark: string, node: Node): Promise<string> {
  const manifests = () => node.run("tail -n +1 /etc/kubernetes/manifests/*");
  const before = await manifests();
  const output = await node.start(manualBlock(mark)).fails();
  expect(output).not.toContain("OK");
  expect(await manifests()).toBe(before);
  return output;
}

/** Runs `work` while etcd's saved manifest has a quota that the data exceeds. */
export async function withTinyEtcdQuota(node: Node, work: () => Promise<string>): Promise<string> {
  const manifest = "/etc/kubernetes/keelson/etcd-original.yaml";
  await node.run(`sed -i '/- --data-dir=/{p;s/--.*/--quota-backend-bytes=4096/}' ${manifest}`);
  const output = await work();
  await node.run(`sed -i /--quota-backend-bytes=/d ${manifest}`);
  return output;
}

export const etcdSectionOf = (mark: string) => Bun.YAML.parse(manualBlock(mark)) as EtcdSection;

/** Which program answers as each node's etcd pod. */
export function storesOf(...nodes: readonly Node[]): Promise<string[]> {
  return Promise.all(
    nodes.map(async (node) => {
      const metrics = await node.run("curl --silent --fail http://127.0.0.1:2381/metrics");
      return metrics.includes("\nkeelson_build_info") ? "Keelson" : "etcd";
    }),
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
