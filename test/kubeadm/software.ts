/** What is installed on every node: programs, and container images in the format of `docker save`. */
import { hash } from "node:crypto";
import { copyFileSync, linkSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { ensureEtcd } from "../tools/etcd";
import { buildExecutable } from "../tools/executable";
import { runToEnd } from "../tools/install";
import {
  containerRuntimeTool,
  crictlTool,
  kubeadmVersion,
  kubernetesClientTool,
  kubernetesNodeTool,
  kubernetesServerTool,
} from "../tools/kubeadm";
import { scratchDir } from "../tools/server";

/** No registry exists: kubeadm and the kubelet are told never to pull. */
export const kubernetesRepository = "k8s.example.com";
/** The name that the manual gives to the drop-in image. */
export const dropInImage = { imageRepository: "registry.example.com", imageTag: "3.7.4-0" } as const;
export const dropInImageName = `${dropInImage.imageRepository}/etcd:${dropInImage.imageTag}`;

export interface Software {
  /** The directories to overlay on /usr. */
  readonly usrDirectories: readonly string[];
  readonly imagesDirectory: string;
  readonly pauseImageName: string;
  readonly etcdImageName: string;
}

/** The path of a layer's archive, whose name is its SHA-256. */
type Layer = string;

function install(source: string, root: string, path: string): void {
  mkdirSync(dirname(join(root, path)), { recursive: true });
  copyFileSync(source, join(root, path));
}

function makeLayer(fill: (root: string) => void): Layer {
  const directory = scratchDir("layer");
  const root = join(directory, "root");
  mkdirSync(root);
  fill(root);
  const archive = join(directory, "layer.tar");
  runToEnd(["tar", "-C", root, "-cf", archive, "."]);
  rmSync(root, { recursive: true });
  const layer = join(directory, hash("sha256", readFileSync(archive)));
  linkSync(archive, layer);
  return layer;
}

function writeImage(directory: string, name: string, layers: readonly Layer[], entrypoint?: string[]): void {
  const digests = layers.map((layer) => layer.split("/").at(-1)!);
  const files = scratchDir("image");
  const config = {
    architecture: process.arch === "x64" ? "amd64" : process.arch,
    os: "linux",
    config: { Env: ["PATH=/usr/local/bin:/bin"], Entrypoint: entrypoint },
    rootfs: { type: "layers", diff_ids: digests.map((digest) => `sha256:${digest}`) },
  };
  const manifest = [{ Config: "config.json", RepoTags: [name], Layers: digests }];
  writeFileSync(join(files, "config.json"), JSON.stringify(config));
  writeFileSync(join(files, "manifest.json"), JSON.stringify(manifest));
  for (const [at, layer] of layers.entries()) linkSync(layer, join(files, digests[at]!));
  runToEnd(["tar", "-C", files, "-cf", join(directory, `${name.replaceAll(/\W/g, "-")}.tar`), "."]);
}

/** Takes the place of debian:bookworm-slim, on which the Dockerfile builds: its C library, and a shell. */
function baseLayer(keelson: string): Layer {
  return makeLayer((root) => {
    for (const library of runToEnd(["ldd", keelson]).match(/\/\S+/g) ?? []) install(library, root, library);
    install(join(containerRuntimeTool.ensure(), "bin/busybox"), root, "bin/busybox");
    for (const program of ["sh", "sleep"]) symlinkSync("busybox", join(root, "bin", program));
    mkdirSync(join(root, "tmp"));
  });
}

const programLayer = (source: string, name: string, ...links: string[]): Layer =>
  makeLayer((root) => {
    const bin = join(root, "usr/local/bin");
    install(source, bin, name);
    for (const link of links) linkSync(join(bin, name), join(bin, link));
  });

function installPrograms(keelson: string): string {
  const usr = scratchDir("usr");
  const programs = {
    "local/bin/crictl": crictlTool.ensure(),
    "local/bin/keelson": keelson,
    "local/bin/kubeadm": join(kubernetesNodeTool.ensure(), "kubeadm"),
    "local/bin/kubectl": join(kubernetesClientTool.ensure(), "kubectl"),
    "local/bin/kubelet": join(kubernetesNodeTool.ensure(), "kubelet"),
    "local/sbin/systemctl": join(import.meta.dir, "systemctl.sh"),
  };
  for (const [path, source] of Object.entries(programs)) install(source, usr, path);
  // A node must not load modules into this machine's kernel.
  symlinkSync("/bin/false", join(usr, "local/sbin/modprobe"));
  // Debian's package creates these links only when it is installed.
  for (const version of ["iptables", "ip6tables"])
    for (const suffix of ["", "-save", "-restore"])
      symlinkSync("/usr/sbin/xtables-nft-multi", join(usr, "local/sbin", version + suffix));
  return usr;
}

export async function prepareSoftware(): Promise<Software> {
  const keelson = process.env["KEELSON_BINARY"] || buildExecutable();
  const usr = installPrograms(keelson);
  const list = ["config", "images", "list", "--image-repository", kubernetesRepository];
  const names = runToEnd([join(usr, "local/bin/kubeadm"), ...list, "--kubernetes-version", kubeadmVersion]);
  const nameOf = (program: string) => names.split("\n").find((name) => name.includes(`/${program}:`))!;

  const imagesDirectory = scratchDir("images");
  const base = baseLayer(keelson);
  const write = (name: string, layer: Layer) => writeImage(imagesDirectory, name, [base, layer]);
  for (const program of ["kube-apiserver", "kube-controller-manager", "kube-scheduler"])
    write(nameOf(program), programLayer(join(kubernetesServerTool.ensure(), program), program));
  write(nameOf("etcd"), programLayer((await ensureEtcd()).etcd, "etcd"));
  write(dropInImageName, programLayer(keelson, "keelson", "etcd", "etcdctl", "etcdutl"));
  // kubeadm's preflight check runs this image with the argument -v, and expects it to exit.
  const pause = '[ "$0" = -v ] && exit; trap exit TERM; sleep 86400 & wait';
  writeImage(imagesDirectory, nameOf("pause"), [base], ["sh", "-c", pause]);
  return {
    usrDirectories: [usr, join(containerRuntimeTool.ensure(), "usr")],
    imagesDirectory,
    pauseImageName: nameOf("pause"),
    etcdImageName: nameOf("etcd"),
  };
}
