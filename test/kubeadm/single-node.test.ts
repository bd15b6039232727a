/** A kubeadm cluster with one control plane node. */
import { expect } from "bun:test";
import { isolatedTest } from "../deploy/containers/isolation";
import { manualBlock } from "../tools/manual";
import { editConfiguration, init, join, reset } from "./kubeadm";
import type { Node } from "./node";
import {
  apiServersOf,
  bootNodes,
  etcdSectionOf,
  expectCalmKubelets,
  installTools,
  logStep,
  pauseMsMax,
  refusalOf,
  runBlock,
  storesOf,
  withTinyEtcdQuota,
} from "./scene";
import { Workload } from "./workload";

/** Returns while the kubelet is starting the containers of a new pod, as it may be on any busy node. */
async function startUnrelatedPod(node: Node): Promise<void> {
  const containers = Array.from({ length: 12 }, (_, at) => ({
    name: `busy-${at}`,
    image: node.software.pauseImageName,
  }));
  const pod = {
    apiVersion: "v1",
    kind: "Pod",
    metadata: { name: "busy" },
    spec: { hostNetwork: true, containers },
  };
  node.write("/opt/busy.json", JSON.stringify(pod));
  await node.run(
    "cp /opt/busy.json /etc/kubernetes/manifests/; until crictl ps --quiet --name busy | grep .; do sleep 0.05; done",
  );
}

async function changeImage(
  node: Node,
  workload: Workload,
  justBefore?: (node: Node) => Promise<void>,
): Promise<void> {
  await runBlock("kubeadm: prepare", node);
  await workload.verify();
  const before = { apiServers: await apiServersOf(node), relists: workload.relists };
  const sinceMs = performance.now();
  await justBefore?.(node);
  const { length } = node.read("/var/log/kubelet.log");
  await runBlock("kubeadm: single node", node);
  await workload.verify();
  const pauseMs = workload.longestPauseMs(sinceMs);
  logStep(`the change of the image paused writes for ${pauseMs} ms`);
  expect(pauseMs).toBeLessThan(pauseMsMax);
  // The kubelet logs this when an aborted container delays its startup, even if the pause stays below the limit.
  expect(
    node
      .read("/var/log/kubelet.log")
      .slice(length)
      .match(/Failed to create existing container.*/),
  ).toBeNull();
  expect({ apiServers: await apiServersOf(node), relists: workload.relists }).toEqual(before);
  expect(await storesOf(node)).toEqual(["Keelson"]);
  expect(await refusalOf("kubeadm: prepare", node)).toContain("has already started");
}

/** Adds the firewall rule that the migration leaves behind if its shell is killed. */
const leaveRejectRule = (node: Node) =>
  node.run(". /etc/kubernetes/keelson/common.sh; iptables -w -I $reject");

/** The rollback fails with both pods stopped, and the operator stays with Keelson. */
async function returnFromFailedRollback(node: Node, workload: Workload): Promise<void> {
  const rollBack = () => node.start(manualBlock("kubeadm: single node: roll back")).fails();
  expect(await withTinyEtcdQuota(node, rollBack)).toContain("set --quota-backend-bytes");
  await leaveRejectRule(node);
  await runBlock("kubeadm: single node", node);
  await workload.verify();
  expect(await storesOf(node)).toEqual(["Keelson"]);
}

isolatedTest(
  import.meta.path,
  "a single node migrates as the manual says, and a second one can join it",
  async () => {
    await using stack = new AsyncDisposableStack();
    const [first, second] = (await bootNodes(stack, 2)) as [Node, Node];
    await init(first);
    const workload = stack.use(new Workload([first]));
    await runBlock("kubeadm: prepare", first);
    expect(await refusalOf("kubeadm: start", first)).toContain("at least three members");

    await changeImage(first, workload);
    await returnFromFailedRollback(first, workload);
    await leaveRejectRule(first);
    await runBlock("kubeadm: single node: roll back", first);
    await workload.verify();
    expect(await storesOf(first)).toEqual(["etcd"]);

    await changeImage(first, workload, startUnrelatedPod);
    await editConfiguration(first, etcdSectionOf("kubeadm: image"));
    await runBlock("kubeadm: check configuration", first);
    logStep("kubeadm join");
    await join(second, first);
    expect(await refusalOf("kubeadm: single node: roll back", first)).toContain("another node has joined");
    await workload.verify();
    await stack.use(new Workload([second])).verify();
    expect(await storesOf(second)).toEqual(["Keelson"]);
    expectCalmKubelets(first, second);
  },
  installTools,
);

isolatedTest(
  import.meta.path,
  "kubeadm init works with the drop-in image, also after a reset",
  async () => {
    await using stack = new AsyncDisposableStack();
    const [node] = (await bootNodes(stack, 1)) as [Node];
    for (const round of [1, 2]) {
      logStep(`kubeadm init and reset, round ${round}`);
      await init(node, etcdSectionOf("kubeadm: image"));
      using workload = new Workload([node]);
      await workload.verify();
      expect(await storesOf(node)).toEqual(["Keelson"]);
      await reset(node);
      expect(await node.run("ls -A /var/lib/etcd")).toBe("");
    }
    expectCalmKubelets(node);
  },
  installTools,
);
