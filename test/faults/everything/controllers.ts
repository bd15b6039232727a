/** The leader election of a Kubernetes control plane: its controller manager and scheduler, without their work. */
import { objectJson } from "../../../src/service/undelete/test-support";
import { messageOf } from "../../../src/base/errors";
import type { Keys } from "./checks/effects";
import type { World } from "./world";

export const leasePaths = ["kube-controller-manager", "kube-scheduler"].map(
  (name) => `leases/kube-system/${name}`,
);
const identity = "controller";
const retryMs = 400;

export const leaseSpecOf = (value: string) =>
  (JSON.parse(value) as { spec: { holderIdentity?: string; leaseDurationSeconds: number } }).spec;

export class Controllers {
  /** When each Lease was last renewed or acquired. */
  readonly #renewedAtMs = new Map<string, number>();
  readonly #loops: Promise<void>[] = [];
  #isStopped = false;

  constructor(
    private readonly world: World,
    private readonly prefix: string,
  ) {}

  /** What the prefix must have before {@link start}. */
  keys(): Keys {
    const namespace = "namespaces/kube-system";
    return Object.fromEntries([
      [namespace, objectJson(this.prefix + namespace)],
      ...leasePaths.map((path) => [path, this.#lease(path)]),
    ]) as Keys;
  }

  #lease(path: string): string {
    const renewTime = new Date(this.world.calendar.nowMs()).toISOString().replace("Z", "000Z");
    return JSON.stringify({
      apiVersion: "coordination.k8s.io/v1",
      kind: "Lease",
      metadata: { name: path.split("/").at(-1), namespace: "kube-system", uid: path },
      spec: { holderIdentity: identity, leaseDurationSeconds: 1, renewTime },
    });
  }

  start(): void {
    this.#loops.push(...leasePaths.map((path) => this.#campaign(path)));
  }

  /** Like client-go, it takes another holder's Lease once it has seen no change for the Lease's duration. */
  async #campaign(path: string): Promise<void> {
    const { operator, journal } = this.world;
    const key = this.prefix + path;
    let seen = { revision: "", atMs: 0 };
    const attempt = async (): Promise<void> => {
      const { keys } = await operator.call<{ keys: { value: string; modRevision: string }[] }>(
        "GET",
        `/keys?prefix=${key}`,
      );
      const { value, modRevision } = keys[0]!;
      if (modRevision !== seen.revision) seen = { revision: modRevision, atMs: performance.now() };
      const { holderIdentity, leaseDurationSeconds } = leaseSpecOf(value);
      const isExpired = performance.now() - seen.atMs > 1_000 * leaseDurationSeconds;
      if (holderIdentity && holderIdentity !== identity && !isExpired) return;
      // The comparison is negated, because an object with `then` would pass for a promise.
      const compare = [{ key, target: "modRevision", is: "!=", number: modRevision }];
      const body = { compare, else: [{ put: { key, value: this.#lease(path) } }] };
      const startMs = performance.now();
      const { succeeded } = await operator.call<{ succeeded: boolean }>("POST", "/txn", { body });
      if (!succeeded) this.#renewedAtMs.set(path, startMs);
    };
    for (; !this.#isStopped && !journal.isOver; await Bun.sleep(retryMs))
      await attempt().catch((error: unknown) => journal.note(`could not renew ${key}: ${messageOf(error)}`));
  }

  /** Waits until both lead again, so Keelson has released the Leases or let them expire. */
  async stopOnceLeading(): Promise<void> {
    const sinceMs = performance.now();
    await this.world.journal.until(`the controllers of ${this.prefix} lead again`, () =>
      leasePaths.every((path) => (this.#renewedAtMs.get(path) ?? 0) > sinceMs),
    );
    this.#isStopped = true;
    await Promise.all(this.#loops);
  }
}
