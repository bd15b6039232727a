/** A stand-in for the one node of a cluster: its kubelet, and also the scheduler and a volume provisioner. */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import type { Image } from "../containers/image";
import { gateway, startNetwork } from "../containers/network";
import { Cache, ignoreGone, pathOf } from "./api";
import { type ControlPlane, startControlPlane } from "./control-plane";
import type { KubeObject, Pod } from "./objects";
import { type NodeParts, PodRunner } from "./pod-runner";
import { clusterIpProxy, zoneOf } from "./services";
import { provision } from "./volumes";

const nodeName = "node";

export class Kubelet {
  /** All pods that were started, by uid. */
  readonly runners = new Map<string, PodRunner>();
  readonly #done = new Set<string>();

  constructor(readonly node: NodeParts) {}

  /** The runner of the pod that has this name now. */
  runner(namespace: string, name: string): PodRunner | undefined {
    return this.runners.get(this.node.cache.pods.get(`${namespace}/${name}`)?.metadata.uid ?? "");
  }

  /** Must be called after each change of the cache. */
  sync(): void {
    const { api, cache } = this.node;
    for (const claim of cache.claims.values()) {
      this.#once("provision", claim, async () => {
        provision(this.node.claimDirectory(claim.metadata.namespace, claim.metadata.name));
        await api.request("PATCH", `${pathOf("persistentvolumeclaims", claim)}/status`, {
          status: { phase: "Bound" },
        });
      });
    }
    for (const pod of cache.pods.values()) this.#syncPod(pod);
    for (const runner of this.runners.values()) {
      const { namespace, name } = runner.pod.metadata;
      if (this.runner(namespace, name) === runner) runner.syncVolumes();
      else this.#once("kill", runner.pod, () => runner.terminate(0));
    }
  }

  #syncPod(pod: Pod): void {
    const { api } = this.node;
    const { name, uid, deletionTimestamp, deletionGracePeriodSeconds = 0 } = pod.metadata;
    const path = pathOf("pods", pod);
    if (deletionTimestamp !== undefined) {
      this.#once("terminate", pod, async () => {
        await this.runners.get(uid)?.terminate(deletionGracePeriodSeconds);
        await api.request("DELETE", path, { gracePeriodSeconds: 0, preconditions: { uid } });
      });
    } else if (pod.spec.nodeName === nodeName) {
      if (!this.runners.has(uid)) this.runners.set(uid, new PodRunner(pod, this.node));
    } else if (this.#hasClaims(pod)) {
      const binding = { metadata: { name, uid }, target: { kind: "Node", name: nodeName } };
      this.#once("bind", pod, () => api.request("POST", `${path}/binding`, binding));
    }
  }

  #hasClaims({ metadata, spec }: Pod): boolean {
    return (spec.volumes ?? []).every(({ persistentVolumeClaim: wanted }) => {
      if (wanted === undefined) return true;
      const claim = this.node.cache.claims.get(`${metadata.namespace}/${wanted.claimName}`);
      return claim?.status.phase === "Bound" && claim.metadata.deletionTimestamp === undefined;
    });
  }

  #once(action: string, { metadata }: KubeObject, run: () => Promise<unknown>): void {
    const key = `${action} ${metadata.uid}`;
    if (this.#done.has(key)) return;
    this.#done.add(key);
    run().catch(ignoreGone).catch(this.node.fail);
  }
}

export interface Kubernetes extends ControlPlane {
  readonly directory: string;
  readonly cache: Cache;
  readonly kubelet: Kubelet;
  /** Rejects if the stand-in itself fails. */
  readonly failure: Promise<never>;
  /** Kills the pods. */
  stop(): Promise<void>;
}

/** Starts a whole cluster in an isolated process. `images` are found by the name that pods use. */
export async function startKubernetes(
  directory: string,
  images: Readonly<Record<string, Image>>,
): Promise<Kubernetes> {
  const cache = new Cache();
  const zone = zoneOf(cache);
  const network = await startNetwork(zone);
  const controlDirectory = join(directory, "control-plane");
  mkdirSync(controlDirectory);
  const controlPlane = await startControlPlane(controlDirectory);
  const { api } = controlPlane;
  const addresses = [{ type: "InternalIP", address: gateway }];
  await api.request("POST", "/api/v1/nodes", { metadata: { name: nodeName }, status: { addresses } });

  const { promise: failure, reject: fail } = Promise.withResolvers<never>();
  const claimDirectory = (namespace: string, name: string) =>
    join(directory, "claims", cache.claims.get(`${namespace}/${name}`)!.metadata.uid);
  const kubelet = new Kubelet({ api, cache, network, images, directory, claimDirectory, fail });
  const syncProxy = clusterIpProxy(cache, network);
  let isStopping = false;
  const onChange = (): void => {
    if (isStopping) return;
    Object.assign(zone, zoneOf(cache));
    syncProxy();
    kubelet.sync();
  };
  cache.follow(api, onChange).catch(fail);
  const stop = async (): Promise<void> => {
    isStopping = true;
    await Promise.all(Array.from(kubelet.runners.values(), (runner) => runner.terminate(0)));
    api.close();
    network.stop();
  };
  return { ...controlPlane, directory, cache, kubelet, failure, stop };
}
