/** A kubeadm cluster with one control plane node. */
import { expect } from "bun:test";
import { isolatedTest } from "../deploy/containers/isolation";
import { editConfiguration, init, join, reset } from "./kubeadm";
import type { Node } from "./node";
import { deployShop, restoreKeys, startKubeProxy, undeleteNamespace } from "./restores";
import {
  apiServersOf,
  bootNodes,
  etcdSectionOf,
  expectCalmKubelets,
  installTools,
  logStep,
  pauseMsMax,
  stopKubeletAndStore,
  storesOf,
} from "./scene";
import {
  expectHarmlessRepetition,
  expectOutOfOrder,
  installScript,
  refusalOf,
  runStep,
  startStep,
  withTinyEtcdQuota,
} from "./script";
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
  await runStep("prepare", node);
  await workload.verify();
  const before = { apiServers: await apiServersOf(node), relists: workload.relists };
  const sinceMs = performance.now();
  await justBefore?.(node);
  const { length } = node.read("/var/log/kubelet.log");
  await runStep("cut-over", node);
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
  await expectOutOfOrder(["prepare", "cancel"], node, "finish");
}

/** The rollback fails with both pods stopped, and the operator stays with Keelson. */
async function returnFromFailedRollback(node: Node, workload: Workload): Promise<void> {
  await runStep("roll-back stop", node);
  const restore = () => startStep("roll-back restore", node).fails();
  expect(await withTinyEtcdQuota(node, restore)).toContain("set --quota-backend-bytes");
  await runStep("roll-back abandon", node);
  await workload.verify();
  expect(await storesOf(node)).toEqual(["Keelson"]);
}

/** The node's data may lack writes of the second member, so it must not go to etcd, even if Keelson cannot be asked. */
async function refuseRollbackWithoutResponse(node: Node, workload: Workload): Promise<void> {
  await stopKubeletAndStore(node);
  await runStep("roll-back stop", node);
  expect(await startStep("roll-back restore", node).fails()).toContain("a node has joined or left");
  await runStep("roll-back abandon", node);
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
    await installScript(first);
    await runStep("prepare", first);
    for (const step of ["start", "copy"])
      expect(await runStep(step, first)).toContain("does not need this step");

    await changeImage(first, workload);
    await returnFromFailedRollback(first, workload);
    for (const step of ["roll-back stop", "roll-back save", "roll-back restore"]) await runStep(step, first);
    await workload.verify();
    expect(await storesOf(first)).toEqual(["etcd"]);

    await changeImage(first, workload, startUnrelatedPod);
    await editConfiguration(first, etcdSectionOf("kubeadm: image"));
    await runStep("finish", first);
    // An upgrade changes the manifest. Adding a comment does too, but does not restart the pod.
    await first.run("echo '# edited' >> /etc/kubernetes/manifests/etcd.yaml");
    for (const step of ["cut-over", "move-ports"]) await expectHarmlessRepetition(step, first);
    logStep("kubeadm join");
    await join(second, first);
    expect(await refusalOf("roll-back stop", first)).toContain("a node has joined or left");
    await workload.verify();
    await stack.use(new Workload([second])).verify();
    expect(await storesOf(second)).toEqual(["Keelson"]);
    expectCalmKubelets(first, second);
    await refuseRollbackWithoutResponse(first, workload);
  },
  installTools,
);

isolatedTest(
  import.meta.path,
  "kubeadm init works with the drop-in image, also after a reset, and a Service routes to its undeleted and restored pods",
  async () => {
    await using stack = new AsyncDisposableStack();
    const [node] = (await bootNodes(stack, 1)) as [Node];
    for (const round of [1, 2]) {
      logStep(`kubeadm init and reset, round ${round}`);
      await init(node, etcdSectionOf("kubeadm: image"));
      using workload = new Workload([node]);
      await workload.verify();
      expect(await storesOf(node)).toEqual(["Keelson"]);
      if (round === 2) {
        startKubeProxy(node);
        await deployShop(node);
        await undeleteNamespace(node);
        await restoreKeys(node);
        await workload.verify();
      }
      await reset(node);
      expect(await node.run("ls -A /var/lib/etcd")).toBe("");
    }
    expectCalmKubelets(node);
  },
  installTools,
);
