/** The life of one pod with one container: volumes, restarts, probes, termination and status. */
import { chmodSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { Container } from "../containers/container";
import type { Image } from "../containers/image";
import type { Host, Network } from "../containers/network";
import { type Api, type Cache, ignoreGone, pathOf } from "./api";
import type { ContainerSpec, Pod } from "./objects";
import { runProbes } from "./probes";
import { clusterDomain } from "./services";
import { environmentOf, expand } from "./variables";
import { applyFsGroup, MissingObject, project, projectionOf } from "./volumes";

export interface NodeParts {
  readonly api: Api;
  readonly cache: Cache;
  readonly network: Network;
  readonly images: Readonly<Record<string, Image>>;
  /** Holds the logs and volumes. */
  readonly directory: string;
  claimDirectory(namespace: string, name: string): string;
  /** Called with failures of the stand-in itself. */
  readonly fail: (error: unknown) => void;
}

/** The kubelet waits 10 s and more. */
const restartDelayMs = 1_000;

export class PodRunner {
  readonly logFile: string;
  /** One for each run of the container that has ended. */
  readonly exitCodes: number[] = [];
  /** Resolves when the container will not run again. */
  readonly finished: Promise<void>;
  container: Container | undefined;
  host: Host | undefined;
  isReady = false;
  /** Why the container has not been started. */
  waitingFor: string | undefined;
  readonly #spec: ContainerSpec;
  readonly #projected = new Map<string, string>();
  #isTerminating = false;
  #reports = Promise.resolve();

  constructor(
    readonly pod: Pod,
    private readonly node: NodeParts,
  ) {
    const { metadata, spec } = pod;
    if (spec.containers.length > 1 || spec.initContainers)
      throw new Error(`${metadata.name} has several containers`);
    this.#spec = spec.containers[0]!;
    this.logFile = join(node.directory, `${metadata.namespace}_${metadata.name}.log`);
    this.finished = this.#run().catch(node.fail);
  }

  async terminate(graceSeconds: number): Promise<void> {
    this.#isTerminating = true;
    await this.container?.stop(graceSeconds * 1000);
    await this.finished;
  }

  /** Updates the mounted Secrets and ConfigMaps. Returns what is missing, if anything. */
  syncVolumes(): string | undefined {
    return missingIn(() => {
      for (const volume of this.pod.spec.volumes ?? []) {
        const projection = projectionOf(this.node.cache, this.pod, volume);
        if (projection === undefined || this.#projected.get(volume.name) === JSON.stringify(projection))
          continue;
        project(this.#volumeDirectory(volume.name), projection, this.pod.spec.securityContext?.fsGroup);
        this.#projected.set(volume.name, JSON.stringify(projection));
      }
    });
  }

  #volumeDirectory(name: string): string {
    const { metadata, spec } = this.pod;
    const claim = spec.volumes!.find((volume) => volume.name === name)!.persistentVolumeClaim;
    if (claim !== undefined) return this.node.claimDirectory(metadata.namespace, claim.claimName);
    return join(this.node.directory, "pods", metadata.uid, name);
  }

  async #run(): Promise<void> {
    const { metadata, spec } = this.pod;
    for (const { name, emptyDir, persistentVolumeClaim } of spec.volumes ?? []) {
      const directory = this.#volumeDirectory(name);
      mkdirSync(directory, { recursive: true });
      if (emptyDir) chmodSync(directory, 0o777);
      if (emptyDir ?? persistentVolumeClaim) applyFsGroup(directory, this.pod);
    }
    const hostname = spec.hostname ?? metadata.name;
    const domain = `${metadata.namespace}.svc.${clusterDomain}`;
    const host = await this.node.network.addHost({
      hostname,
      ...(spec.subdomain && { fullName: `${hostname}.${spec.subdomain}.${domain}` }),
      searchDomains: [domain, `svc.${clusterDomain}`, clusterDomain],
      ndots: 5,
    });
    this.host = host;
    while (!this.#isTerminating) {
      this.waitingFor = this.syncVolumes() ?? missingIn(() => (this.container = this.#start(host)));
      if (this.waitingFor === undefined) {
        const code = await this.#supervise(this.container!, host);
        if (spec.restartPolicy === "Never" || (spec.restartPolicy === "OnFailure" && code === 0)) break;
      }
      if (!this.#isTerminating) await Bun.sleep(restartDelayMs);
    }
    this.#report(this.exitCodes.at(-1) === 0 ? "Succeeded" : "Failed");
    await Promise.all([host.remove(), this.#reports]);
  }

  /** Variables are resolved again for each run, as the kubelet does. */
  #start(host: Host): Container {
    const spec = this.#spec;
    const image = this.node.images[spec.image];
    if (image === undefined) throw new MissingObject(`image ${spec.image} not found`);
    const env = environmentOf(this.node.cache, this.pod, spec, host.address);
    const { runAsUser: uid = image.uid, runAsGroup: gid = 0, fsGroup } = this.pod.spec.securityContext ?? {};
    return new Container({
      host,
      image,
      command: [...(spec.command ?? image.entrypoint), ...(spec.args ?? [])].map((word) => expand(word, env)),
      env,
      mounts: (spec.volumeMounts ?? []).map(({ name, mountPath, readOnly = false }) => ({
        source: this.#volumeDirectory(name),
        target: mountPath,
        readOnly: readOnly || this.#projected.has(name),
      })),
      user: { uid, gid, groups: fsGroup === undefined ? [] : [fsGroup] },
      readOnlyRoot: spec.securityContext?.readOnlyRootFilesystem ?? false,
      logFile: this.logFile,
    });
  }

  async #supervise(container: Container, host: Host): Promise<number> {
    this.#report("Running");
    runProbes(container, this.#spec, host.address, {
      onReady: (isReady) => {
        if (isReady === this.isReady) return;
        this.isReady = isReady;
        this.#report("Running");
      },
      onDead: () => void container.stop(this.pod.spec.terminationGracePeriodSeconds * 1000),
    }).catch(this.node.fail);
    const code = await container.finished;
    this.exitCodes.push(code);
    this.isReady = false;
    this.#report("Running");
    return code;
  }

  #report(phase: "Running" | "Succeeded" | "Failed"): void {
    const { name, image } = this.#spec;
    const { isReady, exitCodes } = this;
    const isRunning = this.container?.isRunning ?? false;
    const now = new Date().toISOString();
    const state = isRunning
      ? { running: {} }
      : { terminated: { exitCode: exitCodes.at(-1) ?? 137, finishedAt: now } };
    const restartCount = Math.max(0, exitCodes.length - (isRunning ? 0 : 1));
    const status = {
      phase,
      podIP: this.host!.address,
      podIPs: [{ ip: this.host!.address }],
      conditions: [{ type: "Ready", status: isReady ? "True" : "False", lastTransitionTime: now }],
      containerStatuses: [{ name, image, imageID: image, ready: isReady, restartCount, state }],
    };
    // With the uid, a late report cannot change a new pod of the same name.
    const patch = { metadata: { uid: this.pod.metadata.uid }, status };
    this.#reports = this.#reports
      .then(() => this.node.api.request<void>("PATCH", `${pathOf("pods", this.pod)}/status`, patch))
      .catch(ignoreGone)
      .catch(this.node.fail);
  }
}

function missingIn(attempt: () => unknown): string | undefined {
  try {
    attempt();
    return undefined;
  } catch (error) {
    if (error instanceof MissingObject) return error.message;
    throw error;
  }
}
