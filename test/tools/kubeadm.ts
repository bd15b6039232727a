/** The programs of a kubeadm control plane node. None of them is installed on this machine: they stay in the tool cache. */
import { join } from "node:path";
import { etcdTool, olderEtcdTools } from "./etcd";
import { runGo } from "./go";
import {
  cachedTool,
  condaPackageTool,
  debianTool,
  entryName,
  type Tool,
  unpackDebianPackages,
} from "./install";
import { releaseTool } from "./released";

export const kubeadmVersion = "1.34.3";
/** The minor version before it, from which a test upgrades. */
export const olderKubeadmVersion = "1.33.4";
const crictlVersion = "1.34.0";

/** Folders with the programs of conda-forge's three Kubernetes packages. */
export const kubernetesServerTool = (version: string): Tool => condaPackageTool("kubernetes-server", version);
export const kubernetesNodeTool = (version: string): Tool => condaPackageTool("kubernetes-node", version);
export const kubernetesClientTool = condaPackageTool("kubernetes-client", kubeadmVersion);

/** Neither Debian nor conda-forge has it. */
export const crictlTool = cachedTool(
  `crictl ${crictlVersion}`,
  "built with go",
  `crictl-${crictlVersion}`,
  (folder) => {
    runGo(folder, "mod", "init", "crictl");
    runGo(folder, "get", `sigs.k8s.io/cri-tools/cmd/crictl@v${crictlVersion}`);
    runGo(folder, "build", "-o", "crictl", "sigs.k8s.io/cri-tools/cmd/crictl");
    return join(folder, "crictl");
  },
);

const runtimePackages =
  `busybox-static containerd containernetworking-plugins iptables libip4tc2 libip6tc2 libmnl0
  libnetfilter-conntrack3 libnfnetlink0 libnftnl11 libxtables12 runc`.split(/\s+/);

/** A root directory with the files of these packages. Installing them would start containerd as a service. */
export const containerRuntimeTool = cachedTool(
  "containerd, runc, iptables",
  "unpacked from Debian's packages; versions not pinned",
  entryName("container-runtime", ...runtimePackages),
  (folder) => unpackDebianPackages(runtimePackages, folder),
);

export const kubeadmTools: readonly Tool[] = [
  debianTool("curl"),
  debianTool("ip"),
  etcdTool,
  olderEtcdTools["3.5"],
  releaseTool,
  ...[kubeadmVersion, olderKubeadmVersion].flatMap((version) => [
    kubernetesServerTool(version),
    kubernetesNodeTool(version),
  ]),
  kubernetesClientTool,
  crictlTool,
  containerRuntimeTool,
];
