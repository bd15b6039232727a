/** Gives the generated Kubernetes objects names, namespaces, UIDs and owners that fit together. */
import { eachField } from "../../../src/command/bench/watch-response";
import { customResource, field, fields, integer, nodeLease, pod } from "../objects/kinds";
import { KubernetesObjects } from "../objects/objects";

const definitionKind = "CustomResourceDefinition";
/** For each kind, its API version and its folder under `/registry/`. */
const kinds = {
  Namespace: ["v1", "namespaces"],
  Deployment: ["apps/v1", "deployments"],
  ReplicaSet: ["apps/v1", "replicasets"],
  Pod: ["v1", "pods"],
  ConfigMap: ["v1", "configmaps"],
  Secret: ["v1", "secrets"],
  Lease: ["coordination.k8s.io/v1", "leases"],
  Database: ["example.com/v1", "example.com/databases"],
  Queue: ["example.com/v1", "example.com/queues"],
  [definitionKind]: ["apiextensions.k8s.io/v1", "apiextensions.k8s.io/customresourcedefinitions"],
} as const;
type Kind = keyof typeof kinds;

export interface RelatedObject {
  readonly kind: Kind;
  readonly namespace: string;
  readonly name: string;
  readonly key: string;
  readonly uid: string;
  readonly owner: RelatedObject | undefined;
  /** Selects the generated content. */
  readonly index: number;
}

/** What one `kubectl delete` removes. Owners come before their dependents. */
export interface Family {
  readonly root: RelatedObject;
  readonly contents: readonly RelatedObject[];
}

const deletedAt = { text: "2026-09-01T10:00:00Z", message: integer(1, 1_788_256_800) };
/** The fields of `ObjectMeta` that are taken from a generated object: creation time, labels, annotations, managers. */
const [createdField, labelsField, annotationsField, managersField] = [8, 11, 12, 17];

/** The length-delimited fields of a protobuf message, as strings with one character per byte. */
function fieldsIn(message: string, number: number): string[] {
  const found: string[] = [];
  eachField(Buffer.from(message, "latin1"), 0, message.length, (at, _, from, to) => {
    if (at === number) found.push(message.slice(from, to));
  });
  return found;
}

export class RelatedObjects {
  readonly #pods: KubernetesObjects;
  readonly #resources: KubernetesObjects;
  readonly #secrets: KubernetesObjects;
  readonly #leases = new KubernetesObjects({ kind: nodeLease, randomShare: 0, workloads: 10 });
  #count = 0;

  constructor(valueBytes = 4_000) {
    const options = { valueBytes, randomShare: 0, workloads: 200 };
    this.#pods = new KubernetesObjects({ ...options, kind: pod });
    this.#resources = new KubernetesObjects({ ...options, kind: customResource });
    this.#secrets = new KubernetesObjects({ ...options, incompressible: true });
  }

  create(kind: Kind, namespace: string, name: string, owner?: RelatedObject): RelatedObject {
    const key = `/registry/${kinds[kind][1]}/${namespace && `${namespace}/`}${name}`;
    return { kind, namespace, name, key, uid: Bun.randomUUIDv5(key, "url"), owner, index: this.#count++ };
  }

  /**
   * A namespace with `count` objects that an undelete returns, and a pod for every ten of them. A ConfigMap's key is
   * before that of its owner, so the order of the keys is not a valid order of writes.
   */
  namespace(name: string, count: number): Family {
    const contents: RelatedObject[] = [];
    const pods: RelatedObject[] = [];
    for (let app = 0; contents.length < count; app++) {
      const add = (kind: Kind, suffix: string, owner?: RelatedObject): RelatedObject => {
        const object = this.create(kind, name, `app-${app}${suffix}`, owner);
        if (contents.length < count) (kind === "Pod" ? pods : contents).push(object);
        return object;
      };
      const queue = add("Queue", "");
      const deployment = add("Deployment", "", queue);
      add("ReplicaSet", "-old", deployment);
      add("Pod", "-new-0", add("ReplicaSet", "-new", deployment));
      add("ConfigMap", "-queue", queue);
      add("ConfigMap", "-settings", deployment);
      add("ConfigMap", "-flags");
      add("ReplicaSet", "-worker", add("Deployment", "-worker"));
      add("Secret", "");
    }
    return { root: this.create("Namespace", "", name), contents: [...contents, ...pods] };
  }

  /** A definition with `count` resources in `namespaces`. Every second one has an owner, and every tenth a ConfigMap. */
  definition(namespaces: readonly string[], count: number): Family {
    const contents: RelatedObject[] = [];
    for (let at = 0, primary: RelatedObject | undefined; at < count; at++) {
      const namespace = namespaces[(at >> 1) % namespaces.length]!;
      const isPrimary = at % 2 === 0;
      const name = `${isPrimary ? "primary" : "copy"}-${at}`;
      const resource = this.create("Database", namespace, name, isPrimary ? undefined : primary);
      primary = resource;
      contents.push(resource);
      if (at % 10 === 0) contents.push(this.create("ConfigMap", namespace, name, resource));
    }
    return { root: this.create(definitionKind, "", "databases.example.com"), contents };
  }

  value(object: RelatedObject, version = 0, isTerminating = false): Buffer {
    const { kind, index } = object;
    if (kind === "Secret") return this.#secrets.value(index, version);
    return kinds[kind][1].includes("/")
      ? Buffer.from(this.#json(object, version, isTerminating))
      : Buffer.from(this.#protobuf(object, version, isTerminating), "latin1");
  }

  #json(
    { kind, name, namespace, uid, owner, index }: RelatedObject,
    version: number,
    isTerminating: boolean,
  ) {
    const generated = JSON.parse(this.#resources.value(index, version).toString()) as { metadata: object };
    const metadata = {
      ...generated.metadata,
      deletionTimestamp: isTerminating ? deletedAt.text : undefined,
      name,
      namespace: namespace || undefined,
      ownerReferences: owner && [
        {
          apiVersion: kinds[owner.kind][0],
          controller: true,
          kind: owner.kind,
          name: owner.name,
          uid: owner.uid,
        },
      ],
      uid,
    };
    return `${JSON.stringify({ ...generated, apiVersion: kinds[kind][0], kind, metadata })}\n`;
  }

  #protobuf(object: RelatedObject, version: number, isTerminating: boolean): string {
    const { kind, name, namespace, uid, owner, index } = object;
    const source = kind === "Lease" || kind === "Namespace" ? this.#leases : this.#pods;
    const raw = fieldsIn(source.value(index, version).toString("latin1", 4), 2)[0]!;
    const [generated = "", spec = "", status = ""] = [1, 2, 3].map((number) => fieldsIn(raw, number)[0]);
    const copied = (number: number): string[] => fieldsIn(generated, number).map((one) => field(number, one));
    const reference = ({ kind: ownerKind, ...of }: RelatedObject): string =>
      field(
        13,
        field(1, ownerKind),
        field(3, of.name),
        field(4, of.uid),
        field(5, kinds[ownerKind][0]),
        integer(6, 1),
      );
    const metadata = [
      fields(name, "", namespace, "", uid, ""),
      ...copied(createdField),
      isTerminating ? field(9, deletedAt.message) : "",
      ...copied(labelsField),
      ...copied(annotationsField),
      owner === undefined ? "" : reference(owner),
      ...copied(managersField),
    ].join("");
    const body =
      kind === "Namespace"
        ? [fields("kubernetes"), fields(isTerminating ? "Terminating" : "Active")]
        : kind === "ConfigMap"
          ? [fields("config", Buffer.from(spec, "latin1").toString("base64"))]
          : kind === "Deployment" || kind === "ReplicaSet"
            ? [integer(1, 1) + field(3, fields(copied(labelsField).join(""), spec)), integer(1, version + 1)]
            : [spec, status];
    return `k8s\0${fields(fields(kinds[kind][0], kind), fields(metadata, ...body), "", "")}`;
  }
}

/** The objects that an undelete creates. Controllers recreate the pods. */
export const returningOf = ({ root, contents }: Family): RelatedObject[] => [
  ...contents.filter(({ kind }) => kind !== "Pod"),
  root,
];
