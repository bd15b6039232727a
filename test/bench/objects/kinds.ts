/** Pods, nodes, leases and events in Kubernetes' protobuf encoding, and custom resources in JSON. */
import type { Vocabulary } from "./vocabulary";

/** The objects of one workload. Those with `grow` start small, and are grown to the requested size. */
export interface Draft {
  /** The key, without the name's suffix. */
  readonly keyPrefix: string;
  /** Adds one item, such as an environment variable. Returns about how many bytes that adds. */
  grow?(): number;
  /** `checksum` becomes the value of an annotation. */
  encode(checksum: string): string;
}

type Pairs = Record<string, string>;

function varint(value: number): string {
  return value < 128
    ? String.fromCharCode(value)
    : String.fromCharCode(128 | (value & 127)) + varint(value >> 7);
}
export const integer = (number: number, value: number): string => varint(number << 3) + varint(value);
export function field(number: number, ...parts: string[]): string {
  const content = parts.join("");
  return varint((number << 3) | 2) + varint(content.length) + content;
}
/** Fields 1, 2, and so on. */
export const fields = (...contents: string[]): string =>
  contents.map((content, at) => field(at + 1, content)).join("");
const repeated = (number: number, items: readonly string[]): string =>
  items.map((item) => field(number, item)).join("");
const map = (number: number, pairs: Pairs): string =>
  repeated(
    number,
    Object.entries(pairs).map((pair) => fields(...pair)),
  );
const quantities = (number: number, pairs: Pairs): string =>
  repeated(
    number,
    Object.entries(pairs).map(([name, amount]) => fields(name, fields(amount))),
  );

/** A set of `managedFields`. */
function owned(names: string | readonly string[]): object {
  const list = typeof names === "string" ? names.split(" ") : names;
  return { ".": {}, ...Object.fromEntries(list.map((name) => [`f:${name}`, {}])) };
}

function ownedItems(key: string, values: readonly string[], names: string): object {
  const item = owned(names);
  return Object.fromEntries(values.map((value) => [`k:{"${key}":"${value}"}`, item]));
}

function managedFields(manager: string, time: string, set: object, subresource = ""): string {
  const entry = fields(manager, "Update", "v1", time) + field(6, "FieldsV1");
  return field(17, entry, field(7, fields(JSON.stringify(set))), field(8, subresource));
}

function envelope(kind: string, ...parts: string[]): string {
  return `k8s\0${fields(fields("v1", kind), fields(...parts), "", "")}`;
}

function imageName(v: Vocabulary): string {
  return `${v.pick(["registry", "images", "artifacts"])}.example.com/${v.word()}/${v.phrase(2)}`;
}

export function pod(v: Vocabulary): Draft {
  const { placeholders } = v;
  const [namespace, app, hash] = [v.phrase(2), v.phrase(2), v.templateHash()];
  const generateName = `${app}-${hash}-`;
  const [uid, ownerUid, podIp, hostIp] = [v.uid(), v.uid(v.sharedHex(30)), v.ip(), v.ip()];
  const [created, started] = [v.timeMessage(), v.timeMessage()];
  const labels: Pairs = { "app.kubernetes.io/name": app, "pod-template-hash": hash };
  const annotations: Pairs = { "cni.projectcalico.org/containerID": placeholders.perObject("hex", 64) };
  const volume = `kube-api-access-${placeholders.perObject("name", 5)}`;
  const node = `ip-${hostIp.replaceAll(".", "-")}.ec2.internal`;
  const conditions = ["Initialized", "Ready", "ContainersReady", "PodScheduled"];
  const newContainer = (name: string) => {
    const repository = imageName(v);
    const image = `${repository}:${v.version()}`;
    const resources = quantities(2, {
      cpu: `${50 * (1 + v.below(40))}m`,
      memory: `${64 * (1 + v.below(64))}Mi`,
    });
    const mount =
      field(1, volume) + integer(2, 1) + field(3, "/var/run/secrets/kubernetes.io/serviceaccount");
    return {
      name,
      env: {} as Pairs,
      head: fields(name, image),
      tail:
        field(8, resources) + field(9, mount) + field(13, "/dev/termination-log") + field(14, "IfNotPresent"),
      status: [
        fields(name, field(2, fields(v.timeMessage())), "") + integer(4, 1) + integer(5, v.below(3)),
        field(6, image) + field(7, `${repository}@sha256:${v.sharedHex(64)}`),
        field(8, `containerd://${placeholders.perVersion("hex", 64)}`),
      ].join(""),
    };
  };
  const containers = [newContainer(app)];
  let items = 0;
  return {
    keyPrefix: `/registry/pods/${namespace}/${generateName}`,
    grow() {
      if (++items % 30 === 0) {
        containers.push(newContainer(v.phrase(2)));
        return 700;
      }
      const name =
        items % 4 === 0 ? `${v.word()}.example.com/${v.phrase(2)}` : v.phrase(3, "_").toUpperCase();
      const value = v.setting();
      if (items % 4 === 0) annotations[name] = value;
      else containers.at(-1)!.env[name] = value;
      return 2 * name.length + value.length + (items % 4 === 0 ? 14 : 58);
    },
    encode(checksum) {
      const ownedContainers = containers.map(({ name, env }) => [
        `k:{"name":"${name}"}`,
        {
          ...owned("image imagePullPolicy name resources terminationMessagePath"),
          "f:env": ownedItems("name", Object.keys(env), "name value"),
        },
      ]);
      const metadata = [
        fields(generateName + placeholders.suffix, generateName, namespace, "", uid, "") + field(8, created),
        map(11, labels) + map(12, { ...annotations, "checksum/config": checksum }),
        field(
          13,
          field(1, "ReplicaSet"),
          field(3, `${app}-${hash}`),
          field(4, ownerUid),
          field(5, "apps/v1"),
        ),
        managedFields("kube-controller-manager", created, {
          "f:metadata": {
            "f:annotations": owned(Object.keys(annotations)),
            "f:labels": owned(Object.keys(labels)),
            "f:ownerReferences": { [`k:{"uid":"${ownerUid}"}`]: {} },
          },
          "f:spec": {
            "f:containers": Object.fromEntries(ownedContainers),
            ...owned("dnsPolicy restartPolicy"),
          },
        }),
        managedFields(
          "kubelet",
          started,
          {
            "f:status": {
              "f:conditions": ownedItems("type", conditions.slice(0, 3), "lastTransitionTime status type"),
              ...owned("containerStatuses hostIP phase podIP podIPs startTime"),
            },
          },
          "status",
        ),
      ];
      const spec = [
        field(1, fields(volume, field(26, field(1, field(3, fields(fields("kube-root-ca.crt"))))))),
        ...containers.map(({ head, env, tail }) => field(2, head, map(7, env), tail)),
        field(3, "Always") + integer(4, 30) + field(6, "ClusterFirst") + field(8, app) + field(10, node),
        field(19, "default-scheduler"),
        ...["not-ready", "unreachable"].map((taint) =>
          field(22, fields(`node.kubernetes.io/${taint}`, "Exists", "", "NoExecute"), integer(5, 300)),
        ),
        field(31, "PreemptLowerPriority"),
      ];
      const status = [
        field(1, "Running"),
        ...conditions.map((type, at) =>
          field(2, fields(type, "True", "", at % 3 === 0 ? created : started, "", "")),
        ),
        field(5, hostIp) + field(6, podIp) + field(7, created),
        ...containers.map((container) => field(8, container.status)),
        field(9, "Burstable") + field(12, fields(podIp)) + field(16, fields(hostIp)),
      ];
      return envelope("Pod", metadata.join(""), spec.join(""), status.join(""));
    },
  };
}

const nodeConditions = [
  ["MemoryPressure", "False", "KubeletHasSufficientMemory", "kubelet has sufficient memory available"],
  ["DiskPressure", "False", "KubeletHasNoDiskPressure", "kubelet has no disk pressure"],
  ["PIDPressure", "False", "KubeletHasSufficientPID", "kubelet has sufficient PID available"],
  ["Ready", "True", "KubeletReady", "kubelet is posting ready status"],
] as const;

export function node(v: Vocabulary): Draft {
  const { placeholders } = v;
  const pool = v.phrase(2);
  const namePrefix = `${pool}-${v.sharedHex(8)}-`;
  const name = namePrefix + placeholders.suffix;
  const zone = `${v.pick(["eu-west", "us-east", "ap-south"])}-${1 + v.below(3)}${v.shared("abc", 1)}`;
  const [uid, created, heartbeat] = [v.uid(), v.timeMessage(), v.timeMessage()];
  const labels: Pairs = {
    "kubernetes.io/arch": v.pick(["amd64", "arm64"]),
    "kubernetes.io/hostname": name,
    "node.kubernetes.io/instance-type": `${v.shared("cmr", 1)}${5 + v.below(3)}.${2 << v.below(4)}xlarge`,
    "topology.kubernetes.io/zone": zone,
    [`${v.word()}.example.com/pool`]: pool,
  };
  const spec = field(1, `${v.ip()}/28`) + field(3, `aws:///${zone}/i-${placeholders.perObject("hex", 17)}`);
  const capacity = {
    cpu: String(8 << v.below(4)),
    memory: `${placeholders.perObject("digit", 8)}Ki`,
    pods: "110",
  };
  const system = [placeholders.perObject("hex", 32), v.uid(), v.uid(), `6.${v.below(13)}.${v.below(99)}`];
  const status = [
    quantities(1, capacity) + quantities(2, capacity),
    ...nodeConditions.map(([type, state, reason, text]) =>
      field(4, fields(type, state, heartbeat, created, reason, text)),
    ),
    field(5, fields("InternalIP", v.ip())) + field(5, fields("Hostname", name)),
    field(
      7,
      fields(...system, "Ubuntu 24.04.3 LTS", "containerd://2.1.4", `v1.34.${v.below(9)}`, "", "linux"),
    ),
  ];
  const set = {
    "f:metadata": { "f:labels": owned(Object.keys(labels)) },
    "f:status": {
      "f:conditions": ownedItems(
        "type",
        nodeConditions.map(([type]) => type),
        "lastHeartbeatTime",
      ),
      ...owned("allocatable capacity images nodeInfo"),
    },
  };
  return {
    keyPrefix: `/registry/minions/${namePrefix}`,
    grow() {
      // The nodes of a pool have most of their images in common.
      const digest = v.below(4) === 0 ? placeholders.perObject("hex", 64) : v.sharedHex(64);
      const image = imageName(v);
      const names = repeated(1, [`${image}@sha256:${digest}`, `${image}:${v.version()}`]);
      status.push(field(8, names, integer(2, v.below(2 ** 29))));
      return status.at(-1)!.length;
    },
    encode(checksum) {
      const metadata = [
        fields(name, "", "", "", uid, "") + field(8, created) + map(11, labels),
        map(12, { "checksum/config": checksum }) + managedFields("kubelet", heartbeat, set, "status"),
      ];
      return envelope("Node", metadata.join(""), spec, status.join(""));
    },
  };
}

export function customResource(v: Vocabulary): Draft {
  const { placeholders } = v;
  const [group, kind, namespace, namePrefix] = [
    `${v.word()}.example.com`,
    v.word(),
    v.phrase(2),
    `${v.phrase(2)}-`,
  ];
  const apiVersion = `${group}/${v.pick(["v1", "v1beta1", "v1alpha1"])}`;
  const [uid, created, updated, generation] = [v.uid(), v.timeText(), v.timeText(), 1 + v.below(40)];
  const labels = { "app.kubernetes.io/instance": v.phrase(2), "app.kubernetes.io/version": v.version() };
  const spec: Record<string, Pairs> = {};
  const status = {
    conditions: [] as object[],
    resources: [] as object[],
    revision: placeholders.perVersion("hex", 40),
  };
  const manager = (name: string, time: string, fieldsV1: object) => ({
    apiVersion,
    fieldsType: "FieldsV1",
    fieldsV1,
    manager: name,
    operation: "Update",
    time,
  });
  const add = (list: object[], item: object): number => {
    list.push(item);
    return JSON.stringify(item).length;
  };
  return {
    keyPrefix: `/registry/${group}/${kind}s/${namespace}/${namePrefix}`,
    grow() {
      const choice = v.below(6);
      if (choice === 0) {
        const [lastTransitionTime, message] = [v.timeText(), v.phrase(4 + v.below(6), " ")];
        const condition = {
          lastTransitionTime,
          message,
          reason: v.camelCase(),
          status: "True",
          type: v.camelCase(),
        };
        return add(status.conditions, condition);
      }
      if (choice === 1) {
        const name = `${v.phrase(2)}-${placeholders.perObject("name", 5)}`;
        const resource = {
          kind: v.pick(["Service", "Deployment", "ConfigMap"]),
          name,
          namespace,
          uid: v.uid(),
        };
        return add(status.resources, resource);
      }
      const section = Object.fromEntries(
        Array.from({ length: 1 + v.below(4) }, () => [v.camelCase(), v.setting()]),
      );
      spec[v.camelCase()] = section;
      return JSON.stringify([section, owned(Object.keys(section))]).length + 34;
    },
    encode(checksum) {
      const ownedSpec = Object.entries(spec).map(([name, section]) => [
        `f:${name}`,
        owned(Object.keys(section)),
      ]);
      const metadata = {
        annotations: { "checksum/config": checksum },
        creationTimestamp: created,
        generation,
        labels,
        managedFields: [
          manager("helm", created, { "f:spec": Object.fromEntries(ownedSpec) }),
          {
            ...manager(`${kind}-operator`, updated, { "f:status": owned(Object.keys(status)) }),
            subresource: "status",
          },
        ],
        name: namePrefix + placeholders.suffix,
        namespace,
        uid,
      };
      return `${JSON.stringify({ apiVersion, kind: kind[0]!.toUpperCase() + kind.slice(1), metadata, spec, status })}\n`;
    },
  };
}

/** What a kubelet renews every ten seconds. About 500 bytes. */
export function nodeLease(v: Vocabulary): Draft {
  const namePrefix = `${v.phrase(2)}-${v.sharedHex(8)}-`;
  const name = namePrefix + v.placeholders.suffix;
  const [nodeUid, renewed] = [v.uid(), v.timeMessage()];
  const metadata = [
    fields(name, "", "kube-node-lease", "", v.uid(), "") + field(8, v.timeMessage()),
    field(13, field(1, "Node"), field(3, name), field(4, nodeUid), field(5, "v1")),
    managedFields("kubelet", renewed, {
      "f:metadata": { "f:ownerReferences": { ".": {}, [`k:{"uid":"${nodeUid}"}`]: {} } },
      "f:spec": owned("holderIdentity leaseDurationSeconds renewTime"),
    }),
  ].join("");
  return {
    keyPrefix: `/registry/leases/kube-node-lease/${namePrefix}`,
    encode: () => envelope("Lease", metadata, field(1, name) + integer(2, 40) + field(4, renewed)),
  };
}

/** An event about a pod. About 650 bytes. */
export function event(v: Vocabulary): Draft {
  const { placeholders } = v;
  const [namespace, time] = [v.phrase(2), v.timeMessage()];
  const namePrefix = `${v.phrase(2)}-${v.templateHash()}-`;
  const podName = namePrefix + placeholders.suffix;
  const metadata = [
    fields(`${podName}.${placeholders.perObject("hex", 16)}`, "", namespace, "", v.uid(), "") +
      field(8, time),
    managedFields(
      "kubelet",
      time,
      owned("count firstTimestamp involvedObject lastTimestamp message reason reportingInstance source type"),
    ),
  ].join("");
  const involved = fields("Pod", namespace, podName, v.uid(), "v1", placeholders.perObject("digit", 9));
  const message = `Container image "${imageName(v)}:${v.version()}" already present on machine`;
  const source = fields("kubelet", `ip-${v.ip().replaceAll(".", "-")}.ec2.internal`);
  return {
    keyPrefix: `/registry/events/${namespace}/${namePrefix}`,
    encode: () => envelope("Event", metadata, involved, "Pulled", message, source, time, time),
  };
}
