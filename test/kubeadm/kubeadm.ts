/** Runs kubeadm on nodes, with the settings that nodes in namespaces need. */
import { hash, X509Certificate } from "node:crypto";
import { copyFileSync, rmSync } from "node:fs";
import { kubeadmVersion, kubernetesNodeTool } from "../tools/kubeadm";
import type { Command } from "./command";
import type { Node } from "./node";
import { kubernetesRepository } from "./software";

const apiVersion = "kubeadm.k8s.io/v1beta4";
const token = "abcdef.0123456789abcdef";
const certificateKey = "7".repeat(64);
const nodeRegistration = {
  taints: [],
  imagePullPolicy: "Never",
  ignorePreflightErrors: ["SystemVerification"],
};

const kubeletConfiguration = {
  apiVersion: "kubelet.config.k8s.io/v1beta1",
  kind: "KubeletConfiguration",
  cgroupDriver: "cgroupfs",
  failCgroupV1: false,
  failSwapOn: false,
  oomScoreAdj: 0,
  maxOpenFiles: 20_000,
  resolvConf: "/etc/resolv.conf",
  // The nodes share this machine's disk, which may be nearly full.
  evictionHard: { "nodefs.available": "100Mi", "imagefs.available": "100Mi" },
  imageGCHighThresholdPercent: 100,
};

/** The section `etcd` of kubeadm's ClusterConfiguration. */
export interface EtcdSection {
  readonly etcd: { readonly local: Readonly<Record<string, string>> };
}

function startKubeadm(node: Node, words: string, documents: readonly object[]): Command {
  node.write("/opt/kubeadm.yaml", documents.map((document) => JSON.stringify(document)).join("\n---\n"));
  return node.start(`kubeadm ${words} --config /opt/kubeadm.yaml`);
}

export async function init(node: Node, etcdSection?: EtcdSection): Promise<void> {
  await startKubeadm(node, "init --upload-certs", [
    {
      apiVersion,
      kind: "InitConfiguration",
      bootstrapTokens: [{ token }],
      certificateKey,
      localAPIEndpoint: { advertiseAddress: node.address },
      nodeRegistration,
    },
    {
      apiVersion,
      kind: "ClusterConfiguration",
      kubernetesVersion: `v${node.software.kubernetesVersion}`,
      imageRepository: kubernetesRepository,
      controlPlaneEndpoint: `${node.address}:6443`,
      dns: { disabled: true },
      proxy: { disabled: true },
      ...etcdSection,
    },
    kubeletConfiguration,
  ]).succeeds();
}

/** Adds a control plane node to the cluster that `first` has founded. */
export async function join(node: Node, first: Node): Promise<void> {
  const { publicKey } = new X509Certificate(first.read("/etc/kubernetes/pki/ca.crt"));
  const caCertHashes = [`sha256:${hash("sha256", publicKey.export({ type: "spki", format: "der" }))}`];
  await startKubeadm(node, "join", [
    {
      apiVersion,
      kind: "JoinConfiguration",
      controlPlane: { localAPIEndpoint: { advertiseAddress: node.address }, certificateKey },
      discovery: { bootstrapToken: { apiServerEndpoint: `${first.address}:6443`, token, caCertHashes } },
      nodeRegistration,
    },
  ]).succeeds();
}

export async function reset(node: Node): Promise<void> {
  await node.run("kubeadm reset --force");
}

/**
 * Runs a Job on each node. The preflight check of an upgrade allows only 15 seconds for one, but after several restarts of
 * their API server, the scheduler and the controllers wait a minute or more before they watch again.
 */
export async function runJobs(nodes: readonly Node[]): Promise<void> {
  for (const node of nodes) {
    const container = { name: "pause", image: node.software.pauseImageName, args: ["-v"] };
    const nodeSelector = { "kubernetes.io/hostname": node.name };
    const template = { spec: { containers: [container], nodeSelector, restartPolicy: "Never" } };
    const job = {
      apiVersion: "batch/v1",
      kind: "Job",
      metadata: { generateName: "check-" },
      spec: { template },
    };
    node.write("/opt/job.json", JSON.stringify(job));
    await node.run("kubectl create -f /opt/job.json");
  }
  await nodes[0]!.run("kubectl wait --for=condition=Complete --timeout=4m job --all");
}

/**
 * kubeadm replaces the store of a running API server. If the kubelet uses that one, it stalls until a probe may restart
 * the API server. So this lets the kubelet use another, as it would behind a load balancer.
 */
export async function useApiServerOf(other: Node, node: Node): Promise<void> {
  await node.run(
    `sed -i 's|server: .*|server: https://${other.address}:6443|' /etc/kubernetes/kubelet.conf && systemctl restart kubelet`,
  );
}

/** Replaces a program of an older node with the current version. */
export function installCurrent(program: "kubeadm" | "kubelet", node: Node): void {
  const path = node.pathOf(`/usr/local/bin/${program}`);
  rmSync(path);
  copyFileSync(`${kubernetesNodeTool(kubeadmVersion).ensure()}/${program}`, path);
}

/** Upgrades a further control plane node, after `startUpgrade` on the first. */
export async function upgradeNode(node: Node): Promise<void> {
  const settings = { imagePullPolicy: "Never", ignorePreflightErrors: ["SystemVerification"] };
  await startKubeadm(node, "upgrade node", [
    { apiVersion, kind: "UpgradeConfiguration", node: settings },
  ]).succeeds();
}

/** Upgrades to the current version of Kubernetes. If the cluster has it, only what the ClusterConfiguration has changed is replaced. */
export function startUpgrade(node: Node, timeouts: Readonly<Record<string, string>> = {}): Command {
  const apply = {
    kubernetesVersion: `v${kubeadmVersion}`,
    imagePullPolicy: "Never",
    // The cluster has no CoreDNS.
    ignorePreflightErrors: ["SystemVerification", "CoreDNSUnsupportedPlugins", "CoreDNSMigration"],
  };
  return startKubeadm(node, "upgrade apply --yes", [
    { apiVersion, kind: "UpgradeConfiguration", apply, timeouts },
  ]);
}

/** Does what `kubectl edit configmap kubeadm-config` does: sets these fields, and keeps all others. */
export async function editConfiguration(node: Node, { etcd }: EtcdSection): Promise<void> {
  const kubectl = (verb: string) => `kubectl -n kube-system ${verb} configmap kubeadm-config`;
  const text = await node.run(`${kubectl("get")} -o jsonpath={.data.ClusterConfiguration}`);
  const old = Bun.YAML.parse(text) as EtcdSection;
  const edited = { ...old, etcd: { local: { ...old.etcd.local, ...etcd.local } } };
  const patch = { data: { ClusterConfiguration: Bun.YAML.stringify(edited, null, 2) } };
  node.write("/opt/patch.json", JSON.stringify(patch));
  await node.run(`${kubectl("patch")} --patch-file /opt/patch.json`);
}
