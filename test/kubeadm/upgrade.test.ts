/** `migrate.sh` continues a migration that the last release's script started, on an older Kubernetes and etcd. */
import { expect } from "bun:test";
import { isolatedTest } from "../deploy/containers/isolation";
import { repositoryDir, runToEnd } from "../tools/install";
import { kubeadmVersion } from "../tools/kubeadm";
import { releasedCommit } from "../tools/released";
import type { Command } from "./command";
import {
  editConfiguration,
  installCurrent,
  runJobs,
  startUpgrade,
  upgradeNode,
  useApiServerOf,
} from "./kubeadm";
import type { Node } from "./node";
import {
  etcdFollowerOf,
  expectCalmKubelets,
  installTools,
  logStep,
  pauseMsMax,
  startThreeNodes,
  storesOf,
  type ThreeNodes,
} from "./scene";
import {
  advisedSectionIn,
  commandOf,
  copySnapshot,
  expectHarmlessRepetition,
  installScript,
  nextStepsIn,
  refusalOf,
  runStep,
  startStep,
  statusOf,
} from "./script";
import { upgradedImageTag } from "./software";
import { Workload } from "./workload";

const releasedScript = "/opt/released-migrate.sh";

function installReleasedScript(...nodes: readonly Node[]): void {
  const text = runToEnd([
    "git",
    "-C",
    repositoryDir,
    "show",
    `${releasedCommit}:src/deploy/kubeadm/migrate.sh`,
  ]);
  for (const node of nodes) node.write(releasedScript, text);
}

function startReleasedStep(step: string, node: Node): Command {
  return node.start(commandOf(step).replace(/^\S+/, `bash ${releasedScript}`));
}

async function runReleasedStep(step: string, ...nodes: readonly Node[]): Promise<void> {
  logStep(`${step} of the last release, on ${nodes.map((node) => node.name).join(", ")}`);
  for (const output of await Promise.all(nodes.map((node) => startReleasedStep(step, node).succeeds())))
    expect(output).toMatch(/^OK: /m);
}

const nextStepsOn = async (node: Node) => nextStepsIn(await statusOf(node));

/** The script takes over at a different point on each node. */
async function migrate(nodes: ThreeNodes): Promise<void> {
  const [first, second, third] = nodes;
  await runReleasedStep("prepare", ...nodes);
  expect(await nextStepsOn(third)).toEqual(["start"]);
  await Promise.all([runReleasedStep("start", first, second), runStep("start", third)]);
  expect(await nextStepsOn(first)).toEqual(["copy"]);

  const copy = startStep("copy", await etcdFollowerOf(nodes));
  await copy.prints("press Enter");
  const cutOvers = [
    startReleasedStep("cut-over", first),
    startStep("cut-over", second),
    startStep("cut-over", third),
  ];
  for (const cutOver of cutOvers) await cutOver.prints("Waiting for the cut-over");
  await copy.pressEnter();
  await Promise.all([copy, ...cutOvers].map((command) => command.succeeds()));

  expect(await nextStepsOn(first)).toEqual(["move-ports"]);
  for (const node of nodes) await runStep("move-ports", node);
  await editConfiguration(first, advisedSectionIn(await refusalOf("finish", first)));
  await runStep("finish", first);
}

/**
 * A kubelet of another version recreates the static pods a few seconds after its start. Upgrading the next node before
 * they are back would stop a second member.
 */
async function upgradeKubelet(node: Node): Promise<void> {
  installCurrent("kubelet", node);
  await node.run("systemctl restart kubelet");
  const isReady = `curl --silent --fail --max-time 2 127.0.0.1:2381/readyz &&
    curl --silent --fail --max-time 2 --insecure https://127.0.0.1:6443/readyz`;
  await node.run(`ready_since=$SECONDS
    while ((SECONDS - ready_since < 15)); do { ${isReady}; } > /dev/null || ready_since=$SECONDS; sleep 0.5; done`);
}

/** Upgrades Kubernetes by one minor version, and Keelson to the current version with it. */
async function upgrade(nodes: ThreeNodes): Promise<void> {
  const [first] = nodes;
  await editConfiguration(first, { etcd: { local: { imageTag: upgradedImageTag } } });
  await runJobs(nodes);
  for (const [at, node] of nodes.entries()) {
    logStep(`kubeadm upgrade to ${kubeadmVersion}, on ${node.name}`);
    await useApiServerOf(nodes.at(at - 1)!, node);
    installCurrent("kubeadm", node);
    if (node === first) await startUpgrade(node).succeeds();
    else await upgradeNode(node);
    await upgradeKubelet(node);
  }
  for (const node of nodes) {
    const version = `jsonpath={.status.nodeInfo.kubeletVersion}=v${kubeadmVersion}`;
    await first.run(`kubectl wait --timeout=4m --for=${version} node ${node.name}`);
    const served = await node.run(`kubectl --server https://${node.address}:6443 version`);
    expect(served).toContain(`Server Version: v${kubeadmVersion}`);
    expect(node.read("/etc/kubernetes/manifests/etcd.yaml")).toContain(`/etcd:${upgradedImageTag}\n`);
  }
}

isolatedTest(
  import.meta.path,
  "three nodes finish a migration of the last release, upgrade Kubernetes by a minor version, and roll back",
  async () => {
    await using stack = new AsyncDisposableStack();
    const nodes = await startThreeNodes(stack, "older");
    const [first, second, third] = nodes;
    const workload = stack.use(new Workload(nodes));
    await installScript(...nodes);
    installReleasedScript(...nodes);
    await workload.verify();

    const sinceMs = performance.now();
    await migrate(nodes);
    await workload.verify();
    await upgrade(nodes);
    await workload.verify();
    expect(await storesOf(...nodes)).toEqual(["Keelson", "Keelson", "Keelson"]);
    const pauseMs = workload.longestPauseMs(sinceMs);
    logStep(`the longest pause of all writes was ${pauseMs} ms`);
    expect(pauseMs).toBeLessThan(pauseMsMax);
    for (const node of nodes) await expectHarmlessRepetition("move-ports", node);
    expect(await runStep("finish", first)).toContain("There is nothing to run.");

    await Promise.all([runReleasedStep("roll-back stop", first), runStep("roll-back stop", second, third)]);
    await runStep("roll-back save", first);
    copySnapshot(first, second, third);
    await runStep("roll-back restore", ...nodes);
    await workload.verify();
    expect(await storesOf(...nodes)).toEqual(["etcd", "etcd", "etcd"]);
    expectCalmKubelets(...nodes);
  },
  installTools,
);
