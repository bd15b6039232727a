/** Finds, stops and restarts a member that was started by hand. */
import { existsSync, readdirSync, readFileSync, readlinkSync } from "node:fs";
import { join, resolve } from "node:path";
import { shellQuoted } from "../../../base/text/shell-words";
import { systemDisk } from "../../../storage/disk";
import { isLocked, lockFileName } from "../../../storage/lock";
import { isSameFile, readServerProcess } from "../../running-server";
import { readMember, type RunningMember } from "./running-member";
import { unitProperty } from "./system";

const stopTimeoutMs = 60_000;

const statusOf = (pid: number, field: string): string[] =>
  readFileSync(`/proc/${pid}/status`, "utf8")
    .split("\n")
    .find((line) => line.startsWith(`${field}:`))!
    .match(/\d+/g) ?? [];

const serviceOf = (pid: number): string | undefined =>
  /^\d+:(?:name=systemd)?:.*\/([^/\n]+\.service)$/m.exec(readFileSync(`/proc/${pid}/cgroup`, "utf8"))?.[1];

/** Shells may be in a service too, such as that of sshd or of a terminal. SYSTEMD_EXEC_PID would need systemd 248. */
function unitOf({ pid, environment }: RunningMember): string | undefined {
  const unit = serviceOf(pid);
  if (unit === undefined || unit === serviceOf(process.pid)) return undefined;
  const isMain = [`${pid}`, ...statusOf(pid, "PPid")].includes(unitProperty("MainPID", unit));
  return isMain || "INVOCATION_ID" in environment ? unit : undefined;
}

/** The member that uses this data directory, if any. Throws if this command must not stop it. */
export function memberIn(directory: string): RunningMember | undefined {
  if (!isLocked(directory)) return undefined;
  const lock = join(directory, lockFileName);
  const pid = Number.parseInt(readFileSync(lock, "utf8"), 10);
  // The id of a process in a container belongs to an unrelated process here.
  const descriptors = `/proc/${pid}/fd`;
  if (
    !existsSync(descriptors) ||
    !readdirSync(descriptors).some((fd) => isSameFile(join(descriptors, fd), lock))
  )
    throw new Error(`${resolve(directory)} is in use by an unknown process; stop it first`);
  if (/\/bun(?:\.exe)?$/.test(readlinkSync(`/proc/${pid}/exe`)))
    throw new Error(
      `process ${pid} runs Keelson from its sources; stop it first, and pass its flags after "--"`,
    );
  const member = readMember(pid);
  const unit = unitOf(member);
  if (unit !== undefined)
    throw new Error(
      `process ${pid} belongs to another unit, ${unit}, which would restart it; stop and disable that unit first`,
    );
  return member;
}

export async function stopProcess(pid: number): Promise<void> {
  process.kill(pid, "SIGTERM");
  // The process may remain as a zombie. Its files are closed when its other threads have exited.
  const isRunning = (): boolean =>
    existsSync(`/proc/${pid}/exe`) || systemDisk().list(`/proc/${pid}/task`).length > 1;
  for (const endMs = performance.now() + stopTimeoutMs; isRunning(); await Bun.sleep(50))
    if (performance.now() > endMs)
      throw new Error(`process ${pid} did not stop within ${stopTimeoutMs / 1_000} s`);
}

/**
 * Returns a function that starts the member again as it runs now, with further `flags` and with its output in the journal.
 * Its variables pass through a pipe, so that they neither appear in the process list nor affect a program that root runs.
 */
export function restarterOf({
  pid,
  environment,
  workingDirectory,
}: RunningMember): (flags: readonly string[], executable?: string) => number {
  const own = readlinkSync(`/proc/${pid}/exe`).replace(/ \(deleted\)$/, "");
  const { argv } = readServerProcess(`/proc/${pid}`);
  const [uid, gid, groups] = [
    statusOf(pid, "Uid")[0],
    statusOf(pid, "Gid")[0],
    statusOf(pid, "Groups").join(),
  ];
  const user = [
    "setpriv",
    `--reuid=${uid}`,
    `--regid=${gid}`,
    groups ? `--groups=${groups}` : "--clear-groups",
  ];
  const exports = Object.entries(environment).flatMap(([name, value]) =>
    /^[a-z_]\w*$/i.test(name) ? `command export ${name}=${shellQuoted(value)}\n` : [],
  );
  return (flags, executable = own) => {
    const script = `${exports.join("")}exec ${[executable, ...argv, ...flags].map((word) => shellQuoted(word)).join(" ")} </dev/null\n`;
    const child = Bun.spawn(
      ["systemd-cat", "--identifier=keelson", ...user, "env", "-i", "/bin/bash", "--norc"],
      {
        cwd: workingDirectory,
        stdio: [Buffer.from(script), "ignore", "ignore"],
        detached: true,
      },
    );
    child.unref();
    return child.pid;
  };
}
