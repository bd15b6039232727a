/** What is installed on every node: programs, and container images in the format of `docker save`. */
import { hash } from "node:crypto";
import { copyFileSync, linkSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { ensureEtcd, olderEtcdTools } from "../tools/etcd";
import { buildExecutable } from "../tools/executable";
import { runToEnd } from "../tools/install";
import {
  containerRuntimeTool,
  crictlTool,
  kubeadmVersion,
  kubernetesClientTool,
  kubernetesNodeTool,
  kubernetesServerTool,
  olderKubeadmVersion,
} from "../tools/kubeadm";
import { ensureReleased } from "../tools/released";
import { scratchDir } from "../tools/server";

/** No registry exists: kubeadm and the kubelet are told never to pull. */
export const kubernetesRepository = "k8s.example.com";
/** The name that the manual gives to the drop-in image. */
export const dropInImage = { imageRepository: "registry.example.com", imageTag: "3.7.4-0" } as const;
export const dropInImageName = `${dropInImage.imageRepository}/etcd:${dropInImage.imageTag}`;

export const upgradedImageTag = "3.7.4-1";

/**
 * An older node has the previous minor version of Kubernetes, the etcd that came with it, and the last release as its
 * drop-in image. It also has the images of an upgrade, in which the current Keelson has `upgradedImageTag`.
 */
export type Age = "current" | "older";

export interface Software {
  /** The directories to overlay on /usr. */
  readonly usrDirectories: readonly string[];
  readonly imagesDirectory: string;
  readonly kubernetesVersion: string;
  readonly pauseImageName: string;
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

function installPrograms(keelson: string, kubernetesVersion: string): string {
  const usr = scratchDir("usr");
  const programs = {
    "local/bin/crictl": crictlTool.ensure(),
    "local/bin/keelson": keelson,
    "local/bin/kube-proxy": join(kubernetesNodeTool(kubernetesVersion).ensure(), "kube-proxy"),
    "local/bin/kubeadm": join(kubernetesNodeTool(kubernetesVersion).ensure(), "kubeadm"),
    "local/bin/kubectl": join(kubernetesClientTool.ensure(), "kubectl"),
    "local/bin/kubelet": join(kubernetesNodeTool(kubernetesVersion).ensure(), "kubelet"),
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

/** The names that this version of kubeadm gives to the images, by program. */
function imageNamesOf(version: string): (program: string) => string {
  const kubeadm = join(kubernetesNodeTool(version).ensure(), "kubeadm");
  const list = ["config", "images", "list", "--image-repository", kubernetesRepository];
  const names = runToEnd([kubeadm, ...list, "--kubernetes-version", version]).split("\n");
  return (program) => names.find((name) => name.includes(`/${program}:`))!;
}

function writeKubernetesImages(directory: string, base: Layer, version: string): void {
  const nameOf = imageNamesOf(version);
  for (const program of ["kube-apiserver", "kube-controller-manager", "kube-scheduler"]) {
    const layer = programLayer(join(kubernetesServerTool(version).ensure(), program), program);
    writeImage(directory, nameOf(program), [base, layer]);
  }
  // kubeadm's preflight check runs this image with the argument -v, and expects it to exit.
  const pause = '[ "$0" = -v ] && exit; trap exit TERM; sleep 86400 & wait';
  writeImage(directory, nameOf("pause"), [base], ["sh", "-c", pause]);
}

export async function prepareSoftware(age: Age): Promise<Software> {
  const isOlder = age === "older";
  const keelson = process.env["KEELSON_BINARY"] || buildExecutable();
  const kubernetesVersion = isOlder ? olderKubeadmVersion : kubeadmVersion;
  const nameOf = imageNamesOf(kubernetesVersion);

  const imagesDirectory = scratchDir("images");
  const base = baseLayer(keelson);
  const write = (name: string, layer: Layer) => writeImage(imagesDirectory, name, [base, layer]);
  const dropInLayer = (program: string) => programLayer(program, "keelson", "etcd", "etcdctl", "etcdutl");
  for (const version of new Set([kubernetesVersion, kubeadmVersion]))
    writeKubernetesImages(imagesDirectory, base, version);
  write(
    nameOf("etcd"),
    programLayer(isOlder ? olderEtcdTools["3.5"].ensure() : (await ensureEtcd()).etcd, "etcd"),
  );
  write(dropInImageName, dropInLayer(isOlder ? ensureReleased() : keelson));
  if (isOlder) write(`${dropInImage.imageRepository}/etcd:${upgradedImageTag}`, dropInLayer(keelson));
  return {
    usrDirectories: [installPrograms(keelson, kubernetesVersion), join(containerRuntimeTool.ensure(), "usr")],
    imagesDirectory,
    kubernetesVersion,
    pauseImageName: nameOf("pause"),
  };
}
