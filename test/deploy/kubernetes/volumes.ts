/** Volumes as directories, with the owners, modes and symbolic links that the kubelet gives them. */
import {
  chmodSync,
  chownSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join } from "node:path";
import { runToEnd } from "../../tools/install";
import type { Cache } from "./api";
import type { DataReference, Pod, Volume } from "./objects";

/** A pod refers to something that does not exist yet. It waits. */
export class MissingObject extends Error {}

/** Returns the data of a Secret or ConfigMap, by key, or by path if the reference has items. */
export function dataOf(
  cache: Cache,
  kind: "secrets" | "configMaps",
  pod: Pod,
  { name, optional, items }: DataReference,
): Record<string, string> {
  const data = cache.data(kind, pod.metadata.namespace, name);
  const missingKey = items?.find(({ key }) => data?.[key] === undefined)?.key;
  if (!optional && (data === undefined || missingKey !== undefined))
    throw new MissingObject(`${kind}/${name}: ${data === undefined ? "not found" : `no key ${missingKey}`}`);
  if (data === undefined || items === undefined) return data ?? {};
  return Object.fromEntries(
    items.filter(({ key }) => key in data).map(({ key, path }) => [path, data[key]!]),
  );
}

/** The files of a volume of Secrets and ConfigMaps. Undefined for other volumes. */
export function projectionOf(cache: Cache, pod: Pod, { secret, configMap, projected }: Volume) {
  const mode = (secret ?? configMap ?? projected)?.defaultMode;
  if (mode === undefined) return undefined;
  const sources = projected?.sources ?? [
    { configMap, secret: secret && { ...secret, name: secret.secretName } },
  ];
  const files = sources.flatMap((source) => {
    if (source.secret) return Object.entries(dataOf(cache, "secrets", pod, source.secret));
    if (source.configMap) return Object.entries(dataOf(cache, "configMaps", pod, source.configMap));
    throw new Error(`unsupported volume source in ${pod.metadata.name}: ${JSON.stringify(source)}`);
  });
  return { mode, files };
}

/** Writes a new version of the files, and switches to it by renaming the link `..data`. */
export function project(
  directory: string,
  { mode, files }: NonNullable<ReturnType<typeof projectionOf>>,
  fsGroup: number | undefined,
): void {
  mkdirSync(directory, { recursive: true });
  const version = mkdtempSync(join(directory, "..version-"));
  chmodSync(version, 0o755);
  for (const [path, text] of files) {
    mkdirSync(dirname(join(version, path)), { recursive: true });
    writeFileSync(join(version, path), text);
    chmodSync(join(version, path), fsGroup === undefined ? mode : mode | 0o440);
    chownSync(join(version, path), 0, fsGroup ?? 0);
  }
  symlinkSync(basename(version), join(directory, "..data_tmp"));
  renameSync(join(directory, "..data_tmp"), join(directory, "..data"));
  const visible = readdirSync(version);
  for (const name of visible) {
    if (!lstatSync(join(directory, name), { throwIfNoEntry: false }))
      symlinkSync(join("..data", name), join(directory, name));
  }
  const current = new Set([...visible, "..data", basename(version)]);
  for (const name of readdirSync(directory))
    if (!current.has(name)) rmSync(join(directory, name), { recursive: true });
}

/** Creates what a new ext4 volume looks like. */
export function provision(directory: string): void {
  mkdirSync(directory, { recursive: true, mode: 0o755 });
  mkdirSync(join(directory, "lost+found"), { recursive: true, mode: 0o700 });
}

/** Gives a writable volume to the pod's `fsGroup`. */
export function applyFsGroup(directory: string, { spec }: Pod): void {
  const { fsGroup, fsGroupChangePolicy } = spec.securityContext ?? {};
  if (fsGroup === undefined) return;
  const { gid, mode } = statSync(directory);
  if (fsGroupChangePolicy === "OnRootMismatch" && gid === fsGroup && (mode & 0o2770) === 0o2770) return;
  runToEnd(["chgrp", "-R", String(fsGroup), directory]);
  runToEnd(["chmod", "-R", "ug+rwX", directory]);
  runToEnd(["find", directory, "-type", "d", "-exec", "chmod", "g+s", "{}", "+"]);
}
