/** An operator makes a mistake, and then follows what `migrate.sh` says. No write may be lost, and there must be a way out. */
import { expect } from "bun:test";
import { isolatedTest } from "../deploy/containers/isolation";
import { init, reset } from "./kubeadm";
import type { Node } from "./node";
import {
  bootNodes,
  etcdFollowerOf,
  installTools,
  startThreeNodes,
  stopKubeletAndStore,
  storesOf,
  type ThreeNodes,
} from "./scene";
import {
  copySnapshot,
  emptyKeelsonData,
  installScript,
  nextStepsIn,
  refusalOf,
  runStep,
  signalStep,
  startStep,
  statusOf,
} from "./script";
import { Workload } from "./workload";

const state = "/etc/kubernetes/keelson";

const createConfigMap = (node: Node, name: string) =>
  node.run(`kubectl --server https://${node.address}:6443 create configmap ${name}`);

const ctlOn = (node: Node, args: string) =>
  node.run(`cd /etc/kubernetes/pki/etcd && keelson ctl ${args} --endpoints https://127.0.0.1:12379 \\
    --cacert ca.crt --cert healthcheck-client.crt --key healthcheck-client.key`);

const waitForMetrics = (node: Node) =>
  node.run("until curl --silent --fail --output /dev/null 127.0.0.1:2381/metrics; do sleep 0.5; done");

async function copyAndFreeze(nodes: ThreeNodes): Promise<void> {
  await runStep("prepare", ...nodes);
  await runStep("start", ...nodes);
  const copy = startStep("copy", await etcdFollowerOf(nodes));
  await copy.prints("press Enter");
  await copy.pressEnter();
  await copy.succeeds();
}

/** An etcd that is down fails its health check just as a frozen one does. */
async function cancelOnOneNodeOnly(nodes: ThreeNodes): Promise<void> {
  const [first, second, third] = nodes;
  await copyAndFreeze(nodes);
  await runStep("cancel", first);
  await second.run("systemctl stop kubelet && crictl stop --timeout 0 $(crictl ps --quiet --name '^etcd$')");
  expect(nextStepsIn(await statusOf(second))).toEqual(["cancel"]);
  for (const step of ["cut-over", "copy"])
    expect(await refusalOf(step, second)).toContain("copy is outdated");
  await second.run("systemctl start kubelet");
  await waitForMetrics(second);
  await runStep("cancel", second, third);
  await emptyKeelsonData(...nodes);
}

/** The third node never gets to its cut-over. */
async function cancelAfterCutOver(nodes: ThreeNodes): Promise<void> {
  const [first, second] = nodes;
  await copyAndFreeze(nodes);
  expect(nextStepsIn(await runStep("cut-over", first))).toEqual(["move-ports"]);
  await createConfigMap(first, "only-in-keelson");
  expect(await refusalOf("cancel", second)).toContain("do not start etcd");
  await first.run(`mv ${state}/etcd.yaml /etc/kubernetes/manifests/ && systemctl restart kubelet`);
  await waitForMetrics(first);
  expect(await refusalOf("cancel", second)).toContain("Keelson has writes that etcd lacks");
  // Operators usually go back because Keelson is unhealthy. An alarm makes its /health fail.
  const raiseAlarm = `curl --silent --fail --cacert ca.crt --cert healthcheck-client.crt --key healthcheck-client.key \\
    https://127.0.0.1:12379/v3/maintenance/alarm --data '{"action":"ACTIVATE","alarm":"NOSPACE","memberID":"1"}'`;
  await second.run(`cd /etc/kubernetes/pki/etcd && ${raiseAlarm}`);
  expect(await refusalOf("cancel", second)).toContain("Keelson has writes that etcd lacks");
  await ctlOn(second, "alarm disarm");
  await runStep("cut-over", first, second);
}

async function abandonRollbackBeforeLastCutOver(nodes: ThreeNodes): Promise<void> {
  const [first, second, third] = nodes;
  await first.run("touch /var/lib/etcd/proxy");
  expect(await refusalOf("roll-back stop", first)).toContain("Keelson uses etcd's directory");
  await first.run("rm /var/lib/etcd/proxy");
  await runStep("roll-back stop", ...nodes);
  expect(nextStepsIn(await runStep("roll-back abandon", third, first, second))).toEqual(["cut-over"]);
  await runStep("cut-over", third);
}

async function restoreUntilWaiting(node: Node): Promise<void> {
  const restore = startStep("roll-back restore", node);
  await restore.prints("Waiting for etcd to be ready");
  await signalStep("roll-back restore", node, "SIGINT");
  await restore.fails();
}

async function saveOnEachNode(nodes: ThreeNodes): Promise<void> {
  const ctl = (args: string) => ctlOn(nodes[0], args);
  for (const { name } of nodes) await ctl(`put /expiring/${name} value`);
  await runStep("roll-back stop", ...nodes);
  for (const node of nodes) {
    // As when a lease expires between two snapshots.
    await ctl(`del /expiring/${node.name}`);
    await runStep("roll-back save", node);
  }
  await Promise.all(nodes.map(restoreUntilWaiting));
  await runStep("roll-back stop", ...nodes);
}

/** The second node's step has ended early, so only its database shows that etcd has had a quorum. */
async function startAgainAfterEtcdHasServed([first, second, third]: ThreeNodes): Promise<void> {
  await runStep("roll-back save", first);
  copySnapshot(first, second, third);
  await restoreUntilWaiting(second);
  await runStep("roll-back restore", first);
  await createConfigMap(first, "only-in-etcd");
  await stopKubeletAndStore(first);
  expect(await refusalOf("roll-back stop", second)).toContain("etcd may have accepted writes");
  await first.run("systemctl start kubelet");
  await runStep("roll-back restore", second);
  // The third node looks as if it had been off during the rollback.
  await third.run(`rm ${state}/rolling-back && mv ${state}/kube-apiserver.yaml /etc/kubernetes/manifests/`);
  expect(nextStepsIn(await statusOf(third))).toEqual(["roll-back stop"]);
  await runStep("roll-back stop", third);
  copySnapshot(first, third);
  await runStep("roll-back restore", third);
}

isolatedTest(
  import.meta.path,
  "steps on too few or too many nodes lose no write, and leave a way out",
  async () => {
    await using stack = new AsyncDisposableStack();
    const nodes = await startThreeNodes(stack);
    const workload = stack.use(new Workload(nodes));
    await installScript(...nodes);
    await cancelOnOneNodeOnly(nodes);
    await workload.verify();
    await cancelAfterCutOver(nodes);
    await abandonRollbackBeforeLastCutOver(nodes);
    await workload.verify();
    await saveOnEachNode(nodes);
    await startAgainAfterEtcdHasServed(nodes);
    await workload.verify();
    await nodes[2].run("kubectl get configmap only-in-keelson only-in-etcd");
    expect(await storesOf(...nodes)).toEqual(["etcd", "etcd", "etcd"]);
  },
  installTools,
);

isolatedTest(
  import.meta.path,
  "a single node notices a moved data directory, and the files of an earlier cluster",
  async () => {
    await using stack = new AsyncDisposableStack();
    const [node] = (await bootNodes(stack, 1)) as [Node];
    await init(node);
    await installScript(node);
    await runStep("prepare", node);
    await runStep("cut-over", node);

    await reset(node);
    await init(node);
    const status = await statusOf(node);
    expect(status).toContain("delete that directory");
    expect(nextStepsIn(status)).toEqual([]);
    await refusalOf("roll-back restore", node);
    await node.run(`rm -r ${state}`);
    await runStep("prepare", node);
    await runStep("cut-over", node);

    const changePathIn = (manifest: string) =>
      node.run(`sed -i 's|/var/lib/etcd$|/var/lib/moved|' ${manifest}`);
    await stopKubeletAndStore(node);
    await node.run("cp -a /var/lib/etcd /var/lib/moved");
    await changePathIn("/etc/kubernetes/manifests/etcd.yaml");
    await runStep("cut-over", node);
    await createConfigMap(node, "only-in-moved");
    expect(await refusalOf("roll-back stop", node)).toContain("no longer in /var/lib/etcd");
    await changePathIn(`${state}/etcd-original.yaml`);
    await runStep("roll-back stop", node);
    await runStep("roll-back restore", node);
    await node.run("kubectl get configmap only-in-moved");
    expect(await storesOf(node)).toEqual(["etcd"]);
  },
  installTools,
);
