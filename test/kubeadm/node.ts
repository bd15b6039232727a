/** A machine with containerd and a kubelet, in its own namespaces. Its disk is a directory, so it can reboot. */
import type { Subprocess } from "bun";
import { randomUUID } from "node:crypto";
import { existsSync, mkdirSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { isIsolated } from "../deploy/containers/isolation";
import { runToEnd } from "../tools/install";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { createCgroups, removeCgroups } from "./cgroups";
import { Command, patienceMs } from "./command";
import type { Software } from "./software";

/** The address at which the nodes reach the test process. */
export const gateway = "10.0.0.254";
const environment = {
  HOME: "/root",
  KUBECONFIG: "/etc/kubernetes/admin.conf",
  PATH: "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
};

const ip = (command: string) => runToEnd(["ip", ...command.split(" ")]);

/** Creates the bridge between the nodes and the test. It has no link to the outside. */
export function createBridge(): void {
  if (!isIsolated) throw new Error("createBridge would change the host: call it in isolatedTest");
  ip("link set lo up");
  ip("link add switch address 02:00:00:00:00:fe up type bridge");
  ip(`address add ${gateway}/24 dev switch`);
}

function containerdConfig({ pauseImageName }: Software): string {
  const snapshotters = ["aufs", "btrfs", "devmapper", "zfs"].map(
    (name) => `io.containerd.snapshotter.v1.${name}`,
  );
  return `version = 2
disabled_plugins = ${JSON.stringify(snapshotters)}
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "${pauseImageName}"
restrict_oom_score_adj = true
disable_apparmor = true
disable_hugetlb_controller = true
cni.bin_dir = "/usr/lib/cni"
`;
}

interface Boot {
  /** The parent of the node's first process. It is in all of the node's namespaces, except that of process ids. */
  readonly holder: Subprocess;
  readonly cgroups: readonly string[];
}

export class Node {
  readonly name: string;
  readonly address: string;
  readonly #disk: string;
  #boot: Boot | undefined;

  constructor(
    readonly number: number,
    readonly software: Software,
  ) {
    this.name = `cp-${number}`;
    this.address = `10.0.0.${number}`;
    this.#disk = scratchDir(this.name);
    const ipam = { type: "host-local", subnet: `10.244.${number}.0/24` };
    const plugins = [{ type: "bridge", bridge: "cni0", isGateway: true, ipam }];
    const files = {
      "/etc/cni/net.d/10-pods.conflist": JSON.stringify({ cniVersion: "0.4.0", name: "pods", plugins }),
      "/etc/containerd/config.toml": containerdConfig(software),
      "/etc/crictl.yaml": "runtime-endpoint: unix:///run/containerd/containerd.sock\ntimeout: 60\n",
      "/etc/hosts": `127.0.0.1 localhost\n${this.address} ${this.name}\n`,
      "/etc/machine-id": `${randomUUID().replaceAll("-", "")}\n`,
      "/etc/resolv.conf": "nameserver 127.0.0.1\n",
    };
    for (const [path, text] of Object.entries(files)) {
      mkdirSync(dirname(join(this.#disk, path)), { recursive: true });
      writeFileSync(join(this.#disk, path), text);
    }
  }

  /** The path at which the test finds a file of the running node. */
  pathOf(path: string): string {
    return join(`/proc/${this.#boot!.holder.pid}/root`, path);
  }

  read(path: string): string {
    return readFileSync(this.pathOf(path), "utf8");
  }

  write(path: string, text: string): void {
    writeFileSync(this.pathOf(path), text);
  }

  async boot(): Promise<void> {
    const { name, number, software } = this;
    const cgroups = createCgroups(`keelson-${name}-${randomUUID()}`);
    const enterCgroups = cgroups.map((directory) => `echo $$ > '${directory}/cgroup.procs'`).join("\n");
    const logFile = join(this.#disk, "boot.log");
    const log = openSync(logFile, "a");
    const holder = Bun.spawn(
      [
        ["sh", "-ec", `${enterCgroups}\nexec "$@"`, "sh"],
        "unshare --net --mount --uts --ipc --cgroup --pid --fork --kill-child --mount-proc".split(" "),
        ["bash", join(import.meta.dir, "boot.sh"), name, this.#disk],
        [software.usrDirectories.join(":"), software.imagesDirectory],
      ].flat(),
      { cwd: "/", env: environment, stdio: ["ignore", log, log] },
    );
    this.#boot = { holder, cgroups };
    const reaches = (stage: string) =>
      until(
        `${name} is ${stage}`,
        () => {
          if (holder.exitCode !== null)
            throw new Error(`${name} did not boot:\n${readFileSync(logFile, "utf8")}`);
          return existsSync(this.pathOf(`/run/${stage}`));
        },
        patienceMs,
      );
    await reaches("mounted");
    // The MAC address is fixed, so that the neighbors' ARP caches stay valid across a reboot.
    ip(
      `link add ${name} up master switch type veth peer name eth0 address 02:00:00:00:00:0${number} netns ${holder.pid}`,
    );
    await this.run(`ip link set lo up && ip link set eth0 up && ip address add ${this.address}/24 dev eth0 &&
      ip route add default via ${gateway} && touch /run/connected`);
    await reaches("booted");
  }

  /** Kills all processes at once. Mounts, /run and firewall rules are lost, but not unsynced writes. */
  async powerOff(): Promise<void> {
    if (this.#boot === undefined) return;
    const { holder, cgroups } = this.#boot;
    this.#boot = undefined;
    if (existsSync(`/proc/sys/net/ipv4/conf/${this.name}`)) ip(`link delete ${this.name}`);
    holder.kill("SIGKILL");
    await holder.exited;
    await removeCgroups(cgroups);
  }

  async reboot(): Promise<void> {
    await this.powerOff();
    await this.boot();
  }

  /** Starts a script as root. As in an operator's shell, a failed command does not end it. */
  start(script: string): Command {
    const { pid } = this.#boot!.holder;
    const namespaces = ["--mount", "--net", "--uts", "--ipc", `--pid=/proc/${pid}/ns/pid_for_children`];
    const command = ["nsenter", `--target=${pid}`, ...namespaces, "bash", "-c", script];
    return new Command(`${this.name}: ${script}`, command, environment);
  }

  /** Returns the output of a script, and throws if it fails. */
  run(script: string): Promise<string> {
    return this.start(script).succeeds();
  }
}
