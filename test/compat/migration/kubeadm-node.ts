/** A control plane node of kubeadm on loopback: its files, its manifests, and a kubelet that runs them as processes. */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { keelsonCommand, Server } from "../../tools/server";

interface Manifest {
  readonly spec: {
    readonly containers: readonly [{ readonly image: string; readonly command: readonly string[] }];
    readonly volumes: readonly [{ readonly hostPath: { readonly path: string } }];
  };
}

/** The parts of kubeadm's manifest that the manual changes, or that decide how the process runs. */
function etcdManifest(number: number): string {
  const [name, address] = [`cp-${number}`, `10.0.0.${number}`];
  const members = Array.from({ length: number }, (_, at) => `cp-${at + 1}=https://10.0.0.${at + 1}:2380`);
  const pki = "/etc/kubernetes/pki/etcd";
  return `apiVersion: v1
kind: Pod
metadata:
  labels:
    component: etcd
  name: etcd
spec:
  containers:
  - command:
    - etcd
    - --advertise-client-urls=https://${address}:2379
    - --cert-file=${pki}/server.crt
    - --client-cert-auth=true
    - --data-dir=/var/lib/etcd
    - --feature-gates=InitialCorruptCheck=true
    - --initial-advertise-peer-urls=https://${address}:2380
    - --initial-cluster=${members.join()}${number > 1 ? "\n    - --initial-cluster-state=existing" : ""}
    - --key-file=${pki}/server.key
    - --listen-client-urls=https://127.0.0.1:2379,https://${address}:2379
    - --listen-metrics-urls=http://127.0.0.1:2381
    - --listen-peer-urls=https://${address}:2380
    - --name=${name}
    - --peer-cert-file=${pki}/peer.crt
    - --peer-client-cert-auth=true
    - --peer-key-file=${pki}/peer.key
    - --peer-trusted-ca-file=${pki}/ca.crt
    - --snapshot-count=10000
    - --trusted-ca-file=${pki}/ca.crt
    - --watch-progress-notify-interval=5s
    image: registry.k8s.io/etcd:3.6.5-0
    name: etcd
  volumes:
  - hostPath:
      path: /var/lib/etcd
    name: etcd-data
`;
}

export class KubeadmNode {
  /** The running pods, by the text of their manifest. */
  readonly #pods = new Map<string, Server>();
  #starts = 0;

  /** `network` is the first three numbers of the loopback addresses that replace those of the manifests. */
  constructor(
    readonly number: number,
    readonly root: string,
    readonly network: string,
    readonly etcd: string,
  ) {
    for (const folder of ["manifests", "pki/etcd"])
      mkdirSync(this.localize(`/etc/kubernetes/${folder}`), { recursive: true });
    writeFileSync(this.localize("/etc/kubernetes/manifests/etcd.yaml"), etcdManifest(number));
  }

  /** Replaces paths and addresses with this node's. Each node has its own stand-in for 127.0.0.1, so the ports can stay. */
  localize(text: string): string {
    return text
      .replaceAll("/etc/kubernetes", join(this.root, "kubernetes"))
      .replaceAll("127.0.0.1", `${this.network}.1${this.number}`)
      .replaceAll("10.0.0.", `${this.network}.`);
  }

  /** A shell function that stands in for `crictl ps` and `crictl stop --timeout 0`, with process ids as container ids. */
  get crictl(): string {
    const pids = Array.from(this.#pods.values(), ({ pid }) => pid);
    return `crictl() { if [ "$1" = ps ]; then echo ${pids.join(" ")}; else shift 3; kill -KILL "$@"; fi; }`;
  }

  /** Does the kubelet's work once: stops the pods whose manifest is gone or has changed, and starts the new ones. */
  async syncPods(): Promise<void> {
    const folder = this.localize("/etc/kubernetes/manifests");
    const wanted = new Set(readdirSync(folder).map((name) => readFileSync(join(folder, name), "utf8")));
    const gone = [...this.#pods].filter(([text]) => !wanted.has(text));
    await Promise.all(gone.map(([, pod]) => pod.stop(30_000)));
    for (const [text] of gone) this.#pods.delete(text);
    for (const text of wanted) if (!this.#pods.has(text)) this.#pods.set(text, this.#start(text));
  }

  #start(text: string): Server {
    const { containers, volumes } = (Bun.YAML.parse(text) as Manifest).spec;
    const [{ image, command }] = containers;
    const isEtcd = image.startsWith("registry.k8s.io/");
    const data = join(this.root, volumes[0].hostPath.path);
    const flags = command.slice(1).map((flag) => this.localize(flag).replace("/var/lib/etcd", data));
    const program = isEtcd ? [this.etcd] : keelsonCommand();
    const log = join(this.root, `pod-${++this.#starts}.log`);
    return new Server(isEtcd ? "etcd" : "keelson", [...program, ...flags], 0, data, log, {});
  }

  /** Whether one of the kubelet's probes passes. Throws if a pod has exited. */
  async probe(port: number, path: string): Promise<boolean> {
    for (const pod of this.#pods.values())
      if (pod.exited !== undefined)
        throw new Error(`a pod of cp-${this.number} exited:\n${pod.log().slice(-4_000)}`);
    const answer = fetch(this.localize(`http://127.0.0.1:${port}${path}`), {
      signal: AbortSignal.timeout(15_000),
    });
    return answer.then(
      ({ ok }) => ok,
      () => false,
    );
  }

  async kill(): Promise<void> {
    await Promise.all(this.#pods.values().map((pod) => pod.kill()));
  }
}
