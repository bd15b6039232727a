/** Runs the controller manager and the scheduler with leader election, and restarts them when they exit, as a kubelet does. */
import type { ChildProcess } from "node:child_process";
import type { Tool } from "../../../tools/install";
import { controllerManagerTool, schedulerTool } from "../../../tools/kubernetes";
import { untilAnswered } from "../../../tools/until";
import type { Api } from "../api";
import { startComponent } from "../control-plane";

const controllers = [
  "deployment-controller",
  "endpoints-controller",
  "endpointslice-controller",
  "endpointslice-mirroring-controller",
  "garbage-collector-controller",
  "job-controller",
  "namespace-controller",
  "persistentvolume-binder-controller",
  "persistentvolume-protection-controller",
  "persistentvolumeclaim-protection-controller",
  "replicaset-controller",
  "serviceaccount-controller",
  "serviceaccount-token-controller",
  "statefulset-controller",
];

const electionFlags = {
  default: "",
  // A restore waits for the duration of the Lease, which is 15 seconds by default.
  short:
    "--leader-elect-lease-duration=3s --leader-elect-renew-deadline=2s --leader-elect-retry-period=400ms",
  off: "--leader-elect=false",
};

const leaseNames = ["kube-controller-manager", "kube-scheduler"];
const restartDelayMs = 1_000;

export interface ComponentOptions {
  readonly election?: keyof typeof electionFlags;
  readonly controllerManagers?: number;
}

const isRestore = (holder: string): boolean => holder.startsWith("keelson-restore-");

export class Components implements Disposable {
  readonly #running = new Set<ChildProcess>();
  #isStopped = false;

  constructor(
    private readonly directory: string,
    private readonly api: Api,
  ) {}

  async start({ election = "short", controllerManagers = 1 }: ComponentOptions): Promise<void> {
    const flags = `--kube-api-qps=500 --kube-api-burst=500 ${electionFlags[election]}`;
    const ofManager = `--controllers=${controllers.join(",")} --service-account-private-key-file=server.key
      --pvclaimbinder-sync-period=2s`;
    for (let at = 0; at < controllerManagers; at++)
      this.#keepRunning(controllerManagerTool, `${ofManager} ${flags}`);
    this.#keepRunning(schedulerTool, flags);
    if (election !== "off") await this.leaders();
  }

  #keepRunning(tool: Tool, flags: string): void {
    if (this.#isStopped) return;
    const child = startComponent(this.directory, tool, flags);
    this.#running.add(child);
    child.once("exit", () => {
      this.#running.delete(child);
      setTimeout(() => this.#keepRunning(tool, flags), restartDelayMs).unref();
    });
  }

  /** Waits until Kubernetes holds both Leases, and returns the holders. Each process has a new identity. */
  leaders(): Promise<string[]> {
    return this.#holdersOnce("Kubernetes", (holder) => holder !== "" && !isRestore(holder));
  }

  async untilPaused(): Promise<void> {
    await this.#holdersOnce("a restore", isRestore);
  }

  async #holdersOnce(who: string, matches: (holder: string) => boolean): Promise<string[]> {
    const holderOf = async (name: string) => {
      const path = `/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/${name}`;
      const { spec } = await this.api.request<{ spec: { holderIdentity?: string } }>("GET", path);
      return spec.holderIdentity ?? "";
    };
    let holders: string[] = [];
    const holdsBoth = async () => (holders = await Promise.all(leaseNames.map(holderOf))).every(matches);
    await untilAnswered(`${who} holds the Leases; see ${this.directory}`, holdsBoth, 120_000);
    return holders;
  }

  /** Kills all processes. They restart, unless this is disposed. */
  kill(): void {
    for (const child of this.#running) child.kill("SIGKILL");
  }

  [Symbol.dispose](): void {
    this.#isStopped = true;
    this.kill();
  }
}
