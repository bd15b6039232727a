/** A machine on the test network, with its own host name and home directory, on which an operator types commands. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { killAtExit } from "../../tools/children";
import { scratchDir } from "../../tools/server";
import type { Host } from "../containers/network";
import { runShell } from "../manual-shell";

export class Machine {
  readonly home: string;
  readonly #log: string;
  readonly #wrapper: readonly string[];
  #running: ChildProcess | undefined;

  /** The homes of all machines are in `homes`, so that `scp FILE HOST:` can be a copy. */
  constructor(
    readonly host: Host,
    private readonly homes: string,
    private readonly path: string,
  ) {
    this.home = join(homes, host.hostname);
    mkdirSync(this.home);
    const files = scratchDir("etc");
    this.#log = join(files, "log");
    writeFileSync(this.#log, "");
    const mounts = ["hosts", "resolv.conf"].map((name) => {
      writeFileSync(join(files, name), host.files[name]!);
      return `mount --bind ${join(files, name)} /etc/${name}`;
    });
    const namespaces = ["nsenter", `--target=${host.pid}`, "--net", "--uts", "unshare", "--mount"];
    this.#wrapper = [...namespaces, "sh", "-ec", `${mounts.join("\n")}\nexec "$@"`, "machine"];
  }

  /** Resolves to standard output. Rejects if the command fails or warns. */
  run(command: string): Promise<string> {
    const scp = `scp() { cp "$1" "${this.homes}/\${2%:}/"; }`;
    return runShell(`${scp}\n${command}`, { cwd: this.home, path: this.path, wrapper: this.#wrapper });
  }

  /** Runs a command that does not return, as if in another terminal. It ends with the isolated process. */
  start(command: string): void {
    const log = openSync(this.#log, "a");
    const [program, ...args] = [...this.#wrapper, "bash", "-ec", `PATH=${this.path}\nexec ${command}`];
    this.#running = spawn(program!, args, { cwd: this.home, stdio: ["ignore", log, log] });
    killAtExit(this.#running);
  }

  /** Presses Ctrl+C in that terminal. */
  async stop(): Promise<void> {
    const child = this.#running!;
    if (child.kill("SIGINT")) await once(child, "exit");
  }

  /** Changes only what the machine calls itself. The others still resolve its old name. */
  async setHostName(name: string): Promise<void> {
    await this.run(`printf %s ${name} > /proc/sys/kernel/hostname`);
  }

  log(): string {
    return readFileSync(this.#log, "utf8");
  }
}
