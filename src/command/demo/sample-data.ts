/** The demo's sample data: a small Kubernetes cluster that keeps rolling out new versions, and some plain settings. */
import * as objects from "./objects";

/** A put, or a delete if there is no value. `expires` attaches the key to the lease for Kubernetes events. */
export interface Write {
  readonly key: string;
  readonly value?: string;
  readonly expires?: true;
}

export const nodeCount = 12;

/** The sample data includes the deletion of this namespace, so that the user has something to undelete. */
export const deletedNamespace = "billing";

/** There is no `kube-system`, because a restore would take that for a control plane whose controllers it must pause. */
const replicasByApp = {
  "shop/checkout": 4,
  "shop/cart": 6,
  "shop/catalog": 8,
  "shop/search": 6,
  "shop/storefront": 12,
  "payments/gateway": 4,
  "payments/ledger": 3,
  "payments/fraud-check": 5,
  "monitoring/prometheus": 2,
  "monitoring/grafana": 1,
  "platform/coredns": 2,
  "platform/ingress": 3,
};

const json = (value: object): string => JSON.stringify(value, undefined, 2);

/** The versions of each key, oldest first. The workload never changes these, so that the user's edits stay. */
const settings = {
  "config/checkout/settings.json": [200, 350, 500].map((maxConnections) =>
    json({ currency: "EUR", maxConnections, timeoutMs: 2500, providers: ["card", "invoice"] }),
  ),
  "config/gateway/routes.yaml": [100, 250].map(
    (limit) =>
      `routes:\n  - path: /cart\n    service: cart\n  - path: /pay\n    service: checkout\nrateLimit: ${limit}\n`,
  ),
  "config/features/new-checkout": ["false", "true"],
  "config/features/dark-mode": ["true"],
  "config/database/host": ["db-1.example.com", "db-2.example.com"],
  "config/log-level": ["info", "debug", "info"],
};

export class SampleData {
  readonly apps: readonly objects.App[] = Object.entries(replicasByApp).map(([path, replicas]) => {
    const [namespace = "", name = ""] = path.split("/");
    return { namespace, name, replicas, generation: 1 };
  });
  readonly namespaces = [...new Set(this.apps.map(({ namespace }) => namespace))];

  /** Yields the writes that create the data and its first history, one revision at a time. */
  *initial(): Generator<readonly Write[]> {
    yield [...this.namespaces, "kube-node-lease"].map(objects.namespace);
    for (let index = 0; index < nodeCount; index++) yield [objects.node(index), nodeLease(index)];
    for (const [index, app] of this.apps.entries()) {
      yield [
        objects.configMap(app, "debug"),
        objects.service(app, index),
        objects.deployment(app, app.replicas),
      ];
      yield Array.from({ length: app.replicas }, (_, replica) => this.#pod(app, replica, "Running"));
      yield [objects.configMap(app, "info")];
    }
    for (const [key, values] of Object.entries(settings)) for (const value of values) yield [{ key, value }];
    yield* this.#rollout(this.apps[0]!);
    yield* this.#createAndDeleteNamespace();
  }

  *#createAndDeleteNamespace(): Generator<readonly Write[]> {
    const namespace = objects.namespace(deletedNamespace);
    const contents = ["invoices", "reminders"].flatMap((name, index) => {
      const app = { namespace: deletedNamespace, name, replicas: 2, generation: 1 };
      return [
        objects.configMap(app, "info"),
        objects.service(app, this.apps.length + index),
        objects.deployment(app, app.replicas),
      ];
    });
    yield [namespace, ...contents];
    yield [objects.terminatingNamespace(deletedNamespace)];
    for (const { key } of [...contents, namespace]) yield [{ key }];
  }

  /** Yields the steps of rolling updates, without end. */
  *rollouts(): Generator<readonly Write[], never> {
    for (;;) for (const app of this.apps) yield* this.#rollout(app);
  }

  *#rollout(app: objects.App): Generator<readonly Write[]> {
    const previous = { ...app };
    app.generation++;
    yield [objects.deployment(app, 0)];
    for (let replica = 0; replica < app.replicas; replica++) {
      yield [this.#pod(app, replica, "Pending")];
      yield [this.#pod(app, replica, "Running"), { ...objects.startedEvent(app, replica), expires: true }];
      yield [{ key: this.#pod(previous, replica, "Running").key }];
      yield [objects.deployment(app, replica + 1)];
    }
  }

  #pod(app: objects.App, replica: number, phase: "Pending" | "Running"): Write {
    return objects.pod(app, replica, (app.name.length + app.generation + replica) % nodeCount, phase);
  }
}

export function nodeLease(index: number): Write {
  return objects.lease(`kube-node-lease/${objects.nodeName(index)}`, objects.nodeName(index), 40);
}

export function controllerLease(round: number): Write {
  const name = round % 2 === 0 ? "ingress-controller" : "cert-manager";
  return objects.lease(`platform/${name}`, "control-1", 15);
}
