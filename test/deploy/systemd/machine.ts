/**
 * Stands in for a machine with systemd. The unit's command runs as its user, without capabilities, on a read-only
 * root. `strace` records the system calls that the unit forbids, and makes them fail as seccomp would.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { chmodSync, mkdirSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { DatagramReceiver } from "../../tools/datagrams";
import { runToEnd } from "../../tools/install";
import { scratchDir } from "../../tools/server";
import type { Host } from "../containers/network";

/** The values of a setting in a unit or an environment file. */
export function settingsOf(text: string, name: string): string[] {
  return text.match(new RegExp(`(?<=^${name}=).*`, "gm")) ?? [];
}

function systemCallsOf(name: string): string[] {
  if (!name.startsWith("@")) return [name];
  const lines = runToEnd(["systemd-analyze", "syscall-filter", "--no-pager", name]).match(
    /(?<=^ +)[@\w-]+$/gm,
  )!;
  return lines.flatMap(systemCallsOf);
}

export function allowedSystemCalls(unit: string): string[] {
  const allowed = new Set<string>();
  for (const filter of settingsOf(unit, "SystemCallFilter")) {
    for (const name of filter.replace("~", "").split(" ").flatMap(systemCallsOf)) {
      if (filter.startsWith("~")) allowed.delete(name);
      else allowed.add(name);
    }
  }
  return [...allowed];
}

export class Machine {
  readonly #root = scratchDir("machine");
  readonly notifications = new DatagramReceiver(join(this.#root, "notify"));
  #child: ChildProcess | undefined;
  #isStopping = false;
  /** The exit code of each run that ended without a stop. */
  readonly exitCodes: (number | null)[] = [];

  /** `shared` has further folders to mount, by their path on the machine. */
  constructor(
    private readonly host: Pick<Host, "pid" | "files">,
    private readonly shared: Readonly<Record<string, string>>,
  ) {
    for (const folder of ["etc", "lib", "trace"]) mkdirSync(join(this.#root, folder));
    const files = { ...host.files, passwd: "root:x:0:0::/:/bin/sh\n", group: "root:x:0:\n" };
    for (const [name, text] of Object.entries(files)) writeFileSync(join(this.#root, "etc", name), text);
    writeFileSync(join(this.#root, "log"), "");
    chmodSync(join(this.#root, "trace"), 0o777);
    chmodSync(this.notifications.name, 0o777);
    chmodSync(this.#root, 0o755);
  }

  /** The words before a command that is to run on this machine. `setup` runs there first. */
  enter(setup: readonly string[] = []): string[] {
    const mounts = { "/etc": join(this.#root, "etc"), "/var/lib": join(this.#root, "lib"), ...this.shared };
    const script = [...Object.entries(mounts).map(([to, from]) => `mount --bind ${from} ${to}`), ...setup];
    const namespaces = ["nsenter", `--target=${this.host.pid}`, "--net", "--uts", "unshare", "--mount"];
    return [...namespaces, "sh", "-ec", `${script.join("\n")}\nexec "$@"`, "machine"];
  }

  /** Starts the installed unit, and restarts it as its settings ask. */
  start(allowedCalls: readonly string[]): void {
    const unit = this.#read("etc/systemd/system/keelson.service");
    const setting = (name: string): string => settingsOf(unit, name)[0]!;
    const [user, state] = [setting("User"), `/var/lib/${setting("StateDirectory")}`];
    const writable = [
      state,
      ...setting("ReadWritePaths")
        .replaceAll(/(?<=^| )-/g, "")
        .split(" "),
    ];
    const setup = [
      `install -d -o ${user} -g ${user} -m ${setting("StateDirectoryMode")} ${state}`,
      `mount --bind ${this.#root} /mnt`,
      ...writable.map((path) => `mount --bind ${path} ${path}`),
      "mount -t tmpfs tmpfs /tmp",
      ...["/", "/etc", "/var/lib", ...Object.keys(this.shared)].map(
        (path) => `mount -o remount,bind,ro ${path}`,
      ),
      `umask ${setting("UMask")}`,
    ];
    const variables = this.#read(setting("EnvironmentFile")).match(/^\w+=.*/gm)!;
    const except = (names: readonly string[]): string => `!${names.map((name) => `?${name}`).join()}`;
    const [program, ...args] = [
      this.enter(setup),
      [
        "setpriv",
        `--reuid=${user}`,
        `--regid=${user}`,
        "--clear-groups",
        "--no-new-privs",
        "--bounding-set=-all",
      ],
      ["env", "-i", "-C", "/", "PATH=/usr/bin", "NOTIFY_SOCKET=/mnt/notify", ...variables],
      ["strace", "-DD", "-fqq", "--seccomp-bpf", "--signal=none", "--output=/mnt/trace/calls"],
      [`--trace=${except(allowedCalls.filter((name) => name !== "socket"))}`],
      [`--inject=${except(allowedCalls)}:error=${setting("SystemCallErrorNumber")}`],
      setting("ExecStart").split(" "),
    ].flat();
    this.#isStopping = false;
    const log = openSync(join(this.#root, "log"), "a");
    this.#child = spawn(program!, args, { stdio: ["ignore", log, log] });
    this.#child.once("exit", (code) => {
      if (this.#isStopping) return;
      this.exitCodes.push(code);
      const finalCodes = settingsOf(unit, "RestartPreventExitStatus").flatMap((codes) => codes.split(" "));
      if (setting("Restart") !== "always" || finalCodes.includes(String(code))) return;
      setTimeout(() => this.start(allowedCalls), 1_000 * Number.parseInt(setting("RestartSec"), 10)).unref();
    });
  }

  /** Waits for the notification that `systemctl start` waits for. */
  async ready(): Promise<void> {
    for (let state; state !== "READY=1";) {
      state = await this.notifications.next(60_000);
      if (state === undefined) throw new Error(`not ready:\n${this.log()}`);
    }
  }

  /** Resolves to the exit code. */
  async stop(signal: NodeJS.Signals = "SIGTERM"): Promise<unknown> {
    this.#isStopping = true;
    const exited = once(this.#child!, "exit");
    this.#child!.kill(signal);
    return (await exited)[0];
  }

  log(): string {
    return this.#read("log");
  }

  /** The forbidden calls, and those of `socket`. */
  trace(): string {
    return this.#read("trace/calls");
  }

  #read(path: string): string {
    return readFileSync(join(this.#root, path), "utf8");
  }
}
