/** The life of a kubeadm cluster with three control plane nodes: from etcd to Keelson by the manual, and back. */
import { expect } from "bun:test";
import { isolatedTest } from "../deploy/containers/isolation";
import type { Command } from "./command";
import { editConfiguration, init, join, reset, runJobs, startUpgrade, useApiServerOf } from "./kubeadm";
import type { Node } from "./node";
import {
  apiServersOf,
  bootNodes,
  etcdFollowerOf,
  etcdLeaderOf,
  expectCalmKubelets,
  installTools,
  logStep,
  pauseMsMax,
  stopKubeletAndStore,
  storesOf,
  type ThreeNodes,
} from "./scene";
import {
  advisedSectionIn,
  copySnapshot,
  expectHarmlessRepetition,
  expectOutOfOrder,
  emptyKeelsonData,
  installScript,
  nextStepsIn,
  refusalOf,
  rollbackSnapshot,
  runStep,
  startStep,
  statusOf,
  withTinyEtcdQuota,
} from "./script";
import { dropInImage, dropInImageName, upgradedImageTag } from "./software";
import { Workload } from "./workload";

interface Cluster {
  readonly nodes: ThreeNodes;
  readonly workload: Workload;
}

/** Starts the copy on a follower, and waits for its prompt. */
async function startCopy({ nodes }: Cluster): Promise<{ node: Node; copy: Command }> {
  expect(await refusalOf("copy", await etcdLeaderOf(nodes))).toContain("a node whose etcd is a follower");
  const node = await etcdFollowerOf(nodes);
  logStep(`copy, on ${node.name}`);
  const copy = startStep("copy", node);
  await copy.prints("press Enter");
  return { node, copy };
}

const stepsAfterCutOver = [
  "move-ports",
  "finish",
  "undo-move-ports",
  "roll-back stop",
  "roll-back save",
  "roll-back restore",
  "roll-back abandon",
];

/** Goes as far as a cancellation allows: etcd is frozen, but no node has stopped it. */
async function cancelAtTheLastMoment(cluster: Cluster): Promise<void> {
  const { nodes, workload } = cluster;
  await expectOutOfOrder(["start", "copy", "cut-over", "move-ports", "finish"], nodes[0], "prepare");
  await runStep("prepare", ...nodes);
  await expectOutOfOrder(["copy", "cut-over", ...stepsAfterCutOver], nodes[0], "start");
  await runStep("start", ...nodes);
  expect(await refusalOf("cut-over", nodes[0])).toContain('run "copy" first');
  await expectOutOfOrder(["prepare", ...stepsAfterCutOver], nodes[0], "copy");
  const { copy } = await startCopy(cluster);
  await copy.pressEnter();
  await copy.prints("migration complete");
  // The alarm is stored, so an etcd that is started on its old data by mistake does not become ready either.
  expect(await nodes[0].run("curl --silent http://127.0.0.1:2381/readyz")).toContain("CORRUPT");
  await copy.succeeds();
  await runStep("cancel", ...nodes);
  await emptyKeelsonData(...nodes);
  await workload.verify();
  expect(await storesOf(...nodes)).toEqual(["etcd", "etcd", "etcd"]);
}

/** The node of the copy reboots, so the step is repeated. */
async function copyAcrossReboot(cluster: Cluster): Promise<Command> {
  const { nodes, workload } = cluster;
  await runStep("prepare", ...nodes);
  await runStep("start", ...nodes);
  expect(await nodes[0].run("stat -c %a /var/lib/keelson")).toBe("700\n");
  const { node } = await startCopy(cluster);
  await node.reboot();
  await runStep("start", node);
  await workload.verify();
  return (await startCopy(cluster)).copy;
}

/** Every API server must continue, with its watches. */
async function cutOver({ nodes, workload }: Cluster, copy: Command): Promise<void> {
  const steps = nodes.map((node) => startStep("cut-over", node));
  for (const step of steps) await step.prints("Waiting for the cut-over");
  await workload.verify();
  const before = { apiServers: await apiServersOf(...nodes), relists: workload.relists };
  expect(steps.map(({ isRunning }) => isRunning)).toEqual([true, true, true]);

  const sinceMs = performance.now();
  await copy.pressEnter();
  expect(await copy.succeeds()).toContain("migration complete: the hashes match");
  for (const step of steps) expect(await step.succeeds()).toContain("OK: ");
  await workload.verify();
  const [allMs, oneMs] = [workload.longestPauseMs(sinceMs), workload.longestPauseOfOneServerMs(sinceMs)];
  logStep(`the cut-over paused all writes for ${allMs} ms, and those of one API server for ${oneMs} ms`);
  expect(oneMs).toBeLessThan(pauseMsMax);
  expect({ apiServers: await apiServersOf(...nodes), relists: workload.relists }).toEqual(before);
  await expectOutOfOrder(["cancel", "prepare", "start", "finish"], nodes[0], "move-ports");
}

/** Two nodes lose their redirect in a reboot: one repeats the cut-over, and the other continues with this step. */
async function movePorts({ nodes, workload }: Cluster): Promise<void> {
  const [first, second, third] = nodes;
  await second.powerOff();
  expect(await refusalOf("move-ports", first)).toMatch(/not safe to stop/i);
  await second.boot();
  expect(nextStepsIn(await statusOf(second))).toEqual(["cut-over"]);
  await runStep("cut-over", second);
  await runStep("move-ports", first);
  await runStep("undo-move-ports", first);
  await third.reboot();
  for (const node of [third, second, first]) await runStep("move-ports", node);
  await workload.verify();

  const tls = "--cacert ca.crt --cert healthcheck-client.crt --key healthcheck-client.key";
  const list = `keelson ctl member list --endpoints https://127.0.0.1:2379 ${tls} | cut -d, -f3-5 | sort`;
  expect(await first.run(`cd /etc/kubernetes/pki/etcd && ${list}`)).toBe(
    nodes.map(({ name, address }) => ` ${name}, https://${address}:2380, https://${address}:2379\n`).join(""),
  );
  expect(await storesOf(...nodes)).toEqual(["Keelson", "Keelson", "Keelson"]);
}

/** A node that joins afterwards gets its manifest from the new configuration. */
async function configureAndReplaceNode({ nodes: [first, , third], workload }: Cluster): Promise<void> {
  expect(await refusalOf("finish", first)).toContain('has the image "k8s.example.com/etcd:');
  await editConfiguration(first, { etcd: { local: dropInImage } });
  const refusal = await refusalOf("finish", first);
  expect(refusal).toContain('the dataDir "/var/lib/etcd"');
  expect(advisedSectionIn(refusal)).toEqual({
    etcd: { local: { dataDir: "/var/lib/keelson", ...dropInImage } },
  });
  await editConfiguration(first, advisedSectionIn(refusal));
  expect(await runStep("finish", first)).toContain("There is nothing to run.");

  logStep(`kubeadm reset and join, on ${third.name}`);
  await reset(third);
  await first.run(`kubectl delete node ${third.name}`);
  await join(third, first);
  await first.run("kubectl wait --for=condition=Ready --timeout=5m node --all");
  await workload.verify();
  expect(await storesOf(third)).toEqual(["Keelson"]);
}

async function upgrade({ nodes, workload }: Cluster): Promise<void> {
  const [first, second] = nodes;
  await useApiServerOf(second, first);
  const chooseImage = async (source: string, imageTag: string) => {
    await first.run(`ctr -n k8s.io images tag ${source} ${dropInImage.imageRepository}/etcd:${imageTag}`);
    await editConfiguration(first, { etcd: { local: { imageTag } } });
    await runJobs(nodes);
  };
  const expectUpgradedImage = async () => {
    await workload.verify();
    expect(first.read("/etc/kubernetes/manifests/etcd.yaml")).toContain(`/etcd:${upgradedImageTag}\n`);
    expect(await storesOf(first)).toEqual(["Keelson"]);
  };

  logStep("kubeadm upgrade apply");
  await chooseImage(dropInImageName, upgradedImageTag);
  expect(await startUpgrade(first).succeeds()).toContain('Component "etcd" upgraded successfully');
  await expectUpgradedImage();
  await expectHarmlessRepetition("move-ports", first);

  logStep("kubeadm upgrade apply, to an image that cannot start");
  await chooseImage(first.software.pauseImageName, "3.7.4-2");
  const failure = await startUpgrade(first, { upgradeManifests: "15s" }).fails();
  expect(failure).toContain("Etcd was rolled back and is now available");
  await expectUpgradedImage();

  // kubeadm copied the data directory before each upgrade. The copying may have torn one of the two databases.
  const restored = await first.run(`for copy in /etc/kubernetes/tmp/kubeadm-backup-etcd-*/keelson; do
    keelson snapshot restore "$copy" --data-dir "$(mktemp -d -p /opt)" && exit; done; exit 1`);
  expect(restored).toMatch(/^keys +\d{3,}$/m);
}

/** One API server accepts writes again after the snapshot, so no node may restore that. */
async function abandonRollback({ nodes }: Cluster): Promise<void> {
  const [first, second, third] = nodes;
  await expectOutOfOrder(["roll-back save", "roll-back restore"], first, "move-ports");
  await runStep("roll-back stop", second);
  expect(await refusalOf("roll-back save", second)).toContain("is still running");
  await runStep("roll-back stop", first, third);
  await runStep("roll-back save", second);
  expect(await refusalOf("roll-back restore", third)).toContain(rollbackSnapshot);
  copySnapshot(second, first, third);
  await runStep("roll-back abandon", second);
  for (const node of [first, third])
    expect(await refusalOf("roll-back restore", node)).toContain("lacks later writes");
  // A Keelson that does not respond is no evidence for the snapshot.
  await stopKubeletAndStore(third);
  expect(await refusalOf("roll-back restore", third)).toContain("lacks later writes");

  // A repetition must not bring back the manifest that the first run has used.
  const manifest = "/etc/kubernetes/manifests/kube-apiserver.yaml";
  await second.run(`echo '# edited' >> ${manifest}`);
  await runStep("roll-back abandon", second);
  expect(second.read(manifest)).toEndWith("# edited\n");
}

/** Keelson has the temporary ports on the first node, and etcd's ports on the others. */
async function rollBack(cluster: Cluster): Promise<void> {
  const { nodes, workload } = cluster;
  const [first, second, third] = nodes;
  await runStep("undo-move-ports", first);
  expect(first.read("/etc/kubernetes/manifests/keelson.yaml")).toContain(`/etcd:${upgradedImageTag}\n`);
  await abandonRollback(cluster);
  await runStep("roll-back stop", ...nodes);
  await runStep("roll-back save", first);
  copySnapshot(first, second, third);
  const overQuota = await withTinyEtcdQuota(second, () => refusalOf("roll-back restore", second));
  expect(overQuota).toContain("set --quota-backend-bytes");
  await third.reboot();
  const advised = advisedSectionIn(await runStep("roll-back restore", ...nodes));
  expect(advised.etcd.local).toMatchObject({ dataDir: "/var/lib/etcd", imageRepository: "k8s.example.com" });
  await editConfiguration(first, advised);
  expect(await statusOf(first)).toContain("no migration is in progress");
  await workload.verify();
  expect(await storesOf(...nodes)).toEqual(["etcd", "etcd", "etcd"]);
}

isolatedTest(
  import.meta.path,
  "three nodes migrate as the manual says, across reboots, and lose no write",
  async () => {
    await using stack = new AsyncDisposableStack();
    const nodes = (await bootNodes(stack, 3)) as [Node, Node, Node];
    logStep("kubeadm init and join, with etcd");
    await init(nodes[0]);
    await installScript(...nodes);
    await join(nodes[1], nodes[0]);
    expect(await refusalOf("prepare", nodes[0])).toContain("join a third node first");
    await join(nodes[2], nodes[0]);
    const workload = stack.use(new Workload(nodes));
    const cluster = { nodes, workload };
    await workload.verify();

    const sinceMs = performance.now();
    await cancelAtTheLastMoment(cluster);
    await cutOver(cluster, await copyAcrossReboot(cluster));
    await movePorts(cluster);
    await configureAndReplaceNode(cluster);
    await upgrade(cluster);
    const pauseMs = workload.longestPauseMs(sinceMs);
    logStep(`the longest pause of all writes was ${pauseMs} ms`);
    expect(pauseMs).toBeLessThan(pauseMsMax);

    // This stops all API servers, as the manual says.
    await rollBack(cluster);
    expectCalmKubelets(...nodes);
  },
  installTools,
);
