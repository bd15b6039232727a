/** The paths, the user and the state of `keelson.service` on this machine. */
import { spawnSync } from "node:child_process";
import { existsSync, realpathSync } from "node:fs";
import { isAbsolute } from "node:path";

export const paths = {
  executable: "/usr/local/bin/keelson",
  configuration: "/etc/keelson",
  environment: "/etc/keelson/keelson.env",
  unfinished: "/etc/keelson/unfinished-install.json",
  state: "/var/lib/keelson",
  backups: "/var/backups",
  user: "/etc/sysusers.d/keelson.conf",
  unit: "/etc/systemd/system/keelson.service",
  dropIn: "/etc/systemd/system/keelson.service.d/writable-paths.conf",
} as const;

/** The id that `keelson.sysusers` asks for. */
const preferredId = 2379;
const accessTimeoutMs = 10_000;

/** Returns standard output. Throws if the program fails. */
export function run(program: string, ...args: string[]): string {
  const { status, stdout, stderr, error } = spawnSync(program, args, { encoding: "utf8" });
  if (status === 0) return stdout.trim();
  throw new Error(`${[program, ...args].join(" ")} failed: ${error?.message ?? stderr.trim()}`);
}

export const unitProperty = (name: string): string =>
  run("systemctl", "show", "--value", `--property=${name}`, "keelson");

export const hasServiceUser = (): boolean => spawnSync("id", ["keelson"]).status === 0;

export function serviceIds(): { readonly uid: number; readonly gid: number } {
  if (!hasServiceUser()) return { uid: preferredId, gid: preferredId };
  return { uid: Number(run("id", "-u", "keelson")), gid: Number(run("id", "-g", "keelson")) };
}

export const isWithin = (directory: string, path: string): boolean =>
  `${path}/`.startsWith(directory.replace(/\/?$/, "/"));

/** Whether the path means the same to the service, which starts in / with `ProtectHome=` and `PrivateTmp=`. */
export function isVisibleToService(path: string): boolean {
  const hidden = /^\/(?:home|root|tmp|var\/tmp|run\/user)(?:\/|$)/;
  return isAbsolute(path) && !hidden.test(path) && !(existsSync(path) && hidden.test(realpathSync(path)));
}

const accessTests = { read: "-r", "write to": "-w", enter: "-x" } as const;

type Access = keyof typeof accessTests;

export function hasAccess(access: Access, path: string): boolean {
  const { uid, gid } = serviceIds();
  const groups = hasServiceUser() ? "--init-groups" : "--clear-groups";
  const test = [`--reuid=${uid}`, `--regid=${gid}`, groups, "test", accessTests[access], path];
  const { status, error } = spawnSync("setpriv", test, { timeout: accessTimeoutMs, killSignal: "SIGKILL" });
  if (error !== undefined) throw new Error(`cannot check the permissions of ${path}: ${error.message}`);
  return status === 0 && isVisibleToService(path);
}

/** Throws unless the service would have this access. `source` is the setting that names the path. */
export function requireAccess(source: string, access: Access, path: string): void {
  if (hasAccess(access, path)) return;
  const fix = isVisibleToService(path)
    ? `make sure that it exists, and that user ID ${serviceIds().uid} has access to it`
    : "use an absolute path outside home and temporary directories";
  throw new Error(`${source}: the service could not ${access} ${path}; ${fix}`);
}
