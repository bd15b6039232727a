/** Finds out which file system a backup folder is on, and whether one is missing there. Runs in the helper process. */
import { readdir, readFile, realpath, stat } from "node:fs/promises";
import { dirname, join, relative, resolve } from "node:path";
import { mountRowsOf } from "../base/files/file-mount";

interface ConfiguredMount {
  readonly path: string;
  /** The file that configures it. */
  readonly file: string;
  readonly isBind: boolean;
}

/**
 * Finds the nearest mount point above a path. Device numbers do not show bind mounts, but Linux's table does. A directory
 * that is bound to itself, as by systemd's ReadWritePaths=, does not count.
 */
export async function mountPointOf(path: string): Promise<string> {
  const rows = await rowsOf("/proc/self/mountinfo");
  const byId = new Map(rows.map((row) => [row[0], row]));
  const isSelfBind = ([, parent, device, root, point = ""]: readonly string[]): boolean => {
    const [, , parentDevice, parentRoot = "", parentPoint = ""] = byId.get(parent) ?? [];
    return device === parentDevice && root === join(parentRoot, relative(parentPoint, point));
  };
  const mountPoints = new Set(rows.filter((row) => row.length > 4 && !isSelfBind(row)).map((row) => row[4]));
  const { dev } = await stat(path);
  let folder = path;
  while (folder !== "/" && !mountPoints.has(folder) && (await stat(dirname(folder))).dev === dev)
    folder = dirname(folder);
  return folder;
}

/** Returns a mount point at or above `path` that is configured in `etc`, but has nothing mounted on it. */
export async function unmountedAbove(path: string, etc: string): Promise<ConfiguredMount | undefined> {
  const paths = [path, await realpath(path).catch(() => path)];
  for (const mount of await configuredMounts(etc)) {
    const isAbove = paths.some((one) => `${one}/`.startsWith(`${mount.path}/`));
    if (isAbove && !(await isMounted(mount))) return mount;
  }
  return undefined;
}

async function isMounted({ path, isBind }: ConfiguredMount): Promise<boolean> {
  const real = await realpath(path).catch(() => undefined);
  if (real === undefined) return false;
  if (isBind) return (await rowsOf("/proc/self/mounts")).some(([, point]) => point === real);
  // Linux's table would mislead: systemd's ReadWritePaths= binds a directory to itself.
  return (await stat(real)).dev !== (await stat(dirname(real))).dev;
}

async function configuredMounts(etc: string): Promise<ConfiguredMount[]> {
  const [fstab, units] = [join(etc, "fstab"), join(etc, "systemd/system")];
  const found = (await rowsOf(fstab)).map(([, path = "", , options = ""]) => ({
    file: fstab,
    path,
    options,
  }));
  for (const name of await readdir(units).catch(() => [])) {
    if (!name.endsWith(".mount")) continue;
    const file = join(units, name);
    const text = await textOf(file);
    const setting = (key: string) => new RegExp(`^\\s*${key}\\s*=(.*)`, "m").exec(text)?.[1]!.trim() ?? "";
    found.push({ file, path: setting("Where"), options: setting("Options") });
  }
  return found
    .filter(({ path }) => /^\/+[^/]/.test(path))
    .map(({ file, path, options }) => ({ file, path: resolve(path), isBind: /\br?bind\b/.test(options) }));
}

/** These files do not exist on every system, and a sandbox may hide them. */
const textOf = (file: string): Promise<string> => readFile(file, "utf8").catch(() => "");
const rowsOf = async (file: string): Promise<string[][]> => mountRowsOf(await textOf(file));
