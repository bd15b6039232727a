/** A Deployment with a Service and a spare volume, and the daily work that must still succeed after a restore. */
import { expect } from "bun:test";
import { ignoreGone } from "../api";
import { createNamespace, deleteAll, isBound } from "./accidents";
import type { Cluster, Resource } from "./cluster";
import { claim, deployment, kinds, manifest, podSpec, service, volume } from "./manifests";

const replicas = 2;
let lastAddress = 0;

/** Only the pods of an application tolerate the node's taint. Those of other tests stay pending, and so unchanged. */
async function ensureNode(cluster: Cluster): Promise<void> {
  const node = manifest(kinds.node, "worker", {
    spec: { taints: [{ key: "example.com/reserved", effect: "NoSchedule" }] },
    status: { capacity: { pods: "1000" } },
  });
  if ((await cluster.get(node)) === undefined) await cluster.create(node);
}

const imageOf = (spec: unknown): string => (spec as ReturnType<typeof podSpec>).containers[0]!.image;

export class Application {
  #version = 1;
  #claims = 0;

  private constructor(
    private readonly cluster: Cluster,
    readonly namespace: string,
  ) {}

  static async create(cluster: Cluster, namespace: string): Promise<Application> {
    const application = new Application(cluster, namespace);
    await Promise.all([ensureNode(cluster), createNamespace(cluster, namespace)]);
    const labels = { app: "web" };
    const spec = { ...podSpec("web:1"), tolerations: [{ operator: "Exists" }] };
    await cluster.create(
      manifest(kinds.deployment, `${namespace}/web`, {
        spec: { replicas, selector: { matchLabels: labels }, template: { metadata: { labels }, spec } },
      }),
    );
    await cluster.create(service(`${namespace}/web`));
    const spare = await cluster.create(volume(`${namespace}-spare`, namespace));
    await cluster.once(spare, ({ status }) => status!["phase"] === "Available");
    await application.#untilServing();
    return application;
  }

  async delete(): Promise<void> {
    await deleteAll(this.cluster, (await this.cluster.get(manifest(kinds.namespace, this.namespace)))!);
  }

  async replacePod(): Promise<void> {
    const [pod] = await this.#untilServing();
    await this.cluster.delete(pod!);
    await this.cluster.untilGone(pod!);
    await this.#untilServing();
  }

  async rollOut(): Promise<void> {
    const template = { spec: podSpec(`web:${++this.#version}`) };
    await this.cluster.patch(deployment(`${this.namespace}/web`), { spec: { template } });
    await this.#untilServing();
  }

  /** Takes the spare volume, so this works again only if a restore has made that available. */
  async bindClaim(): Promise<void> {
    const created = await this.cluster.create(
      claim(`${this.namespace}/data-${++this.#claims}`, this.namespace),
    );
    await this.cluster.once(created, isBound);
  }

  async use(): Promise<void> {
    await this.replacePod();
    await this.rollOut();
    await this.bindClaim();
  }

  /** Expects that the Deployment is as it was created, and that the cluster still works. */
  async expectRestored(): Promise<void> {
    expect(await this.#image()).toBe("web:1");
    await this.use();
  }

  async #image(): Promise<string | undefined> {
    const found = await this.cluster.get(deployment(`${this.namespace}/web`));
    return found && imageOf((found.spec!["template"] as Resource).spec);
  }

  /** Waits until the Service has exactly the addresses of the current pods, and returns these. */
  async #untilServing(): Promise<Resource[]> {
    const image = await this.#image();
    let pods: Resource[] = [];
    await this.cluster.until(`the pods of ${image} are scheduled in ${this.namespace}`, async () => {
      pods = await this.cluster.list(kinds.pod, this.namespace);
      await Promise.all(pods.map((pod) => this.#startIfScheduled(pod)));
      const isCurrent = ({ spec, status }: Resource) => imageOf(spec) === image && "podIP" in status!;
      return pods.length === replicas && pods.every(isCurrent);
    });
    const addresses = pods.map(({ status }) => status!["podIP"] as string).sort();
    await this.cluster.until(`the Service in ${this.namespace} routes to ${addresses.join()}`, async () => {
      const slices = await this.cluster.list(kinds.endpointSlice, this.namespace);
      const routed = slices.flatMap(({ endpoints }) => endpoints ?? []).flatMap((one) => one.addresses);
      return Bun.deepEquals(routed.sort(), addresses);
    });
    return pods;
  }

  /** Stands in for the kubelet. */
  async #startIfScheduled(pod: Resource): Promise<void> {
    if (!("nodeName" in pod.spec!) || "podIP" in pod.status!) return;
    const podIP = `10.244.${++lastAddress >> 8}.${lastAddress & 255}`;
    const conditions = [{ type: "Ready", status: "True" }];
    await this.cluster
      .patchStatus(pod, { phase: "Running", podIP, podIPs: [{ ip: podIP }], conditions })
      .catch(ignoreGone);
  }
}
