/** The life of a kubeadm cluster with three control plane nodes: from etcd to Keelson by the manual, and back. */
import { expect } from "bun:test";
import { copyFileSync } from "node:fs";
import { isolatedTest } from "../deploy/containers/isolation";
import { manualBlock } from "../tools/manual";
import type { Command } from "./command";
import { editConfiguration, init, join, reset, runJobs, startUpgrade } from "./kubeadm";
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
import { dropInImage, dropInImageName } from "./software";
import { Workload } from "./workload";

interface Cluster {
  readonly nodes: readonly [Node, Node, Node];
  readonly workload: Workload;
}

/** Starts step 2 on a follower, and waits for its prompt. */
async function startCopy({ nodes }: Cluster): Promise<{ node: Node; copy: Command }> {
  const metrics = await Promise.all(nodes.map((node) => node.run("curl -sf http://127.0.0.1:2381/metrics")));
  const leader = nodes.find((_, at) => metrics[at]!.includes("\netcd_server_is_leader 1"));
  expect(await refusalOf("kubeadm: copy", leader!)).toContain("a node whose etcd is a follower");
  const node = nodes.findLast((node) => node !== leader)!;
  logStep(`kubeadm: copy, on ${node.name}`);
  const copy = node.start(manualBlock("kubeadm: copy"));
  await copy.prints("press Enter");
  return { node, copy };
}

/** Goes as far as a cancellation allows: etcd is frozen, but no node has stopped it. */
async function cancelAtTheLastMoment(cluster: Cluster): Promise<void> {
  const { nodes, workload } = cluster;
  await runBlock("kubeadm: prepare", ...nodes);
  expect(await refusalOf("kubeadm: single node", nodes[0])).toContain("only for a single member");
  await runBlock("kubeadm: start", ...nodes);
  expect(await refusalOf("kubeadm: cut over", nodes[0])).toContain("run step 2 first");
  for (const mark of ["kubeadm: move ports", "kubeadm: roll back: stop", "kubeadm: roll back: save"])
    expect(await refusalOf(mark, nodes[0])).toContain("has not completed step 3");
  expect(await refusalOf("kubeadm: roll back: restore", nodes[0])).toContain("stop the API server first");
  const { copy } = await startCopy(cluster);
  await copy.pressEnter();
  await copy.prints("migration complete");
  // The alarm is stored, so an etcd that is started on its old data by mistake does not become ready either.
  expect(await nodes[0].run("curl --silent http://127.0.0.1:2381/readyz")).toContain("CORRUPT");
  await runBlock("kubeadm: cancel", ...nodes);
  await workload.verify();
  expect(await storesOf(...nodes)).toEqual(["etcd", "etcd", "etcd"]);
}

/** Steps 1 and 2. The node of step 2 reboots, so the step is repeated. */
async function copyAcrossReboot(cluster: Cluster): Promise<Command> {
  const { nodes, workload } = cluster;
  await runBlock("kubeadm: prepare", ...nodes);
  await runBlock("kubeadm: start", ...nodes);
  expect(await nodes[0].run("stat -c %a /var/lib/keelson")).toBe("700\n");
  const { node } = await startCopy(cluster);
  await node.reboot();
  await runBlock("kubeadm: start", node);
  await workload.verify();
  return (await startCopy(cluster)).copy;
}

/** Step 3. Every API server must continue, with its watches. */
async function cutOver({ nodes, workload }: Cluster, copy: Command): Promise<void> {
  const blocks = nodes.map((node) => node.start(manualBlock("kubeadm: cut over")));
  for (const block of blocks) await block.prints("Waiting for the cut-over");
  await workload.verify();
  const before = { apiServers: await apiServersOf(...nodes), relists: workload.relists };
  expect(blocks.map(({ isRunning }) => isRunning)).toEqual([true, true, true]);

  const sinceMs = performance.now();
  await copy.pressEnter();
  expect(await copy.succeeds()).toContain("migration complete: the hashes match");
  for (const block of blocks) expect(await block.succeeds()).toContain("OK: ");
  await workload.verify();
  const [allMs, oneMs] = [workload.longestPauseMs(sinceMs), workload.longestPauseOfOneServerMs(sinceMs)];
  logStep(`the cut-over paused all writes for ${allMs} ms, and those of one API server for ${oneMs} ms`);
  expect(oneMs).toBeLessThan(pauseMsMax);
  expect({ apiServers: await apiServersOf(...nodes), relists: workload.relists }).toEqual(before);
  expect(await refusalOf("kubeadm: cancel", nodes[0])).toContain("Keelson may have newer data");
}

/** Step 4. Two nodes have lost their redirect in a reboot: one repeats step 3, and the other continues with this step. */
async function movePorts({ nodes, workload }: Cluster): Promise<void> {
  const [first, second, third] = nodes;
  await second.powerOff();
  expect(await refusalOf("kubeadm: move ports", first)).toMatch(/not safe to stop/i);
  await second.boot();
  await runBlock("kubeadm: cut over", second);
  await runBlock("kubeadm: move ports", first);
  await runBlock("kubeadm: undo move", first);
  await third.reboot();
  for (const node of [third, second, first]) await runBlock("kubeadm: move ports", node);
  await workload.verify();

  const list = "keelson ctl member list $tls | cut -d, -f3-5 | sort";
  expect(await first.run(`. /etc/kubernetes/keelson/common.sh; ${list}`)).toBe(
    nodes.map(({ name, address }) => ` ${name}, https://${address}:2380, https://${address}:2379\n`).join(""),
  );
  expect(await storesOf(...nodes)).toEqual(["Keelson", "Keelson", "Keelson"]);
}

/** Step 5. A node that joins afterwards gets its manifest from the new configuration. */
async function configureAndReplaceNode({ nodes: [first, , third], workload }: Cluster): Promise<void> {
  expect(await refusalOf("kubeadm: check configuration", first)).toContain("the image is not");
  await editConfiguration(first, { etcd: { local: dropInImage } });
  expect(await refusalOf("kubeadm: check configuration", first)).toContain("dataDir is not");
  await editConfiguration(first, etcdSectionOf("kubeadm: configuration"));
  await runBlock("kubeadm: check configuration", first);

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
  // kubeadm replaces the store of a running API server. If the kubelet uses that one, it stalls until a probe may restart
  // the API server. So this kubelet uses another, as it would behind a load balancer.
  await first.run(
    `sed -i s/${first.address}/${second.address}/ /etc/kubernetes/kubelet.conf && systemctl restart kubelet`,
  );
  const chooseImage = async (source: string, imageTag: string) => {
    await first.run(`ctr -n k8s.io images tag ${source} ${dropInImage.imageRepository}/etcd:${imageTag}`);
    await editConfiguration(first, { etcd: { local: { imageTag } } });
    await runJobs(nodes);
  };
  const expectUpgradedImage = async () => {
    await workload.verify();
    expect(first.read("/etc/kubernetes/manifests/etcd.yaml")).toContain("/etcd:3.7.4-1\n");
    expect(await storesOf(first)).toEqual(["Keelson"]);
  };

  logStep("kubeadm upgrade apply");
  await chooseImage(dropInImageName, "3.7.4-1");
  expect(await startUpgrade(first).succeeds()).toContain('Component "etcd" upgraded successfully');
  await expectUpgradedImage();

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

const rollbackSnapshot = "/var/lib/keelson-rollback.db";

function copySnapshot(from: Node, ...to: readonly Node[]): void {
  for (const node of to) copyFileSync(from.pathOf(rollbackSnapshot), node.pathOf(rollbackSnapshot));
}

/** One API server accepts writes again after the snapshot, so no node may restore that. */
async function abandonRollback({ nodes }: Cluster): Promise<void> {
  const [first, second, third] = nodes;
  expect(await refusalOf("kubeadm: roll back: save", second)).toContain("is still running");
  await runBlock("kubeadm: roll back: stop", ...nodes);
  await runBlock("kubeadm: roll back: save", second);
  expect(await refusalOf("kubeadm: roll back: restore", third)).toContain(rollbackSnapshot);
  copySnapshot(second, first, third);
  await runBlock("kubeadm: roll back: abandon", second);
  for (const node of [first, third])
    expect(await refusalOf("kubeadm: roll back: restore", node)).toContain("lacks later writes");

  // A repetition must not bring back the manifest that the first run has used.
  const manifest = "/etc/kubernetes/manifests/kube-apiserver.yaml";
  await second.run(`echo '# edited' >> ${manifest}`);
  await runBlock("kubeadm: roll back: abandon", second);
  expect(second.read(manifest)).toEndWith("# edited\n");
}

/** The first node is as after step 3, and the others as after step 5. */
async function rollBack(cluster: Cluster): Promise<void> {
  const { nodes, workload } = cluster;
  const [first, second, third] = nodes;
  await runBlock("kubeadm: undo move", first);
  await abandonRollback(cluster);
  await runBlock("kubeadm: roll back: stop", ...nodes);
  await runBlock("kubeadm: roll back: save", first);
  copySnapshot(first, second, third);
  const overQuota = await withTinyEtcdQuota(second, () => refusalOf("kubeadm: roll back: restore", second));
  expect(overQuota).toContain("set --quota-backend-bytes");
  await third.reboot();
  await runBlock("kubeadm: roll back: restore", ...nodes);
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
    for (const node of nodes.slice(1)) await join(node, nodes[0]);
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
