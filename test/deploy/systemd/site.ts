/** Machines that run the real systemd. Each has one shell, in which an operator types the manual's commands. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import {
  chmodSync,
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { shellQuoted } from "../../../src/base/text/shell-words";
import { buildExecutable } from "../../tools/executable";
import { ensureDebianProgram, runToEnd } from "../../tools/install";
import { scratchDir } from "../../tools/server";
import { until, untilAnswered } from "../../tools/until";
import type { Host } from "../containers/network";
import { startMachines } from "../machines/network";

const path = "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const patienceMs = 120_000;

/** The shell runs as root, so `sudo` only drops the variables. /mnt has the homes of all machines. */
const standIns = {
  sudo: `exec env -i ${path} "$@"`,
  scp: `to=\${!#}; exec cp "\${@:1:$#-1}" "/mnt/\${to/://}"`,
  ssh: `cd "/mnt/$1" && shift && exec bash -c "$*"`,
};

export interface Result {
  readonly code: number;
  readonly out: string;
  readonly error: string;
}

function newCgroup(): string {
  const mount = /^\S+ (\S+) cgroup2 /m.exec(readFileSync("/proc/mounts", "utf8"))![1]!;
  const own = /^0::(.*)/m.exec(readFileSync("/proc/self/cgroup", "utf8"))![1]!;
  const cgroup = mkdtempSync(join(mount, own, "keelson-test-"));
  chmodSync(cgroup, 0o755);
  return cgroup;
}

export class SystemdMachine {
  /** Has the machine's `etc`, `var` and `srv`, and /usr/local/bin as `bin`. */
  readonly root = scratchDir("machine");
  #booted: { readonly child: ChildProcess; readonly cgroup: string } | undefined;
  #shell!: { readonly child: ChildProcess; readonly codes: AsyncIterator<string> };
  #queue: Promise<unknown> = Promise.resolve();

  constructor(
    readonly host: Host,
    readonly home: string,
    private readonly backups: string,
    executable: string,
  ) {
    for (const folder of "bin etc/systemd/system home/admin srv var/backups var/lib var/tmp".split(" "))
      mkdirSync(join(this.root, folder), { recursive: true });
    const files = { ...host.files, passwd: "root:x:0:0::/home/admin:/bin/bash\n", group: "root:x:0:\n" };
    for (const [name, text] of Object.entries(files)) writeFileSync(join(this.root, "etc", name), text);
    writeFileSync(join(this.root, "etc/machine-id"), `${crypto.randomUUID().replaceAll("-", "")}\n`);
    for (const [name, text] of Object.entries(standIns))
      writeFileSync(join(this.root, "bin", name), `#!/bin/bash\n${text}\n`, { mode: 0o755 });
    copyFileSync(executable, join(this.root, "bin/keelson"));
  }

  get #initPid(): number {
    const { pid } = this.#booted!.child;
    return Number(readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8"));
  }

  /** The words before a command that is to run on this machine. */
  enter(): string[] {
    return [
      "nsenter",
      "--all",
      `--target=${this.#initPid}`,
      "env",
      "-iC/home/admin",
      "HOME=/home/admin",
      path,
    ];
  }

  async boot(): Promise<this> {
    const cgroup = newCgroup();
    const words = [
      ["-c", 'echo 0 > "$0/cgroup.procs" && exec "$@"', cgroup],
      ["nsenter", `--target=${this.host.pid}`, "--net", "--uts"],
      ["unshare", "--mount", "--pid", "--ipc", "--cgroup", "--kill-child", "--mount-proc"],
      ["sh", join(import.meta.dir, "boot.sh"), this.root, join(this.home, ".."), this.backups],
    ];
    const log = join(this.root, "boot.log");
    this.#booted = {
      child: spawn("sh", words.flat(), { stdio: ["ignore", "ignore", openSync(log, "a")] }),
      cgroup,
    };
    await untilAnswered(`systemd has booted; see ${log}`, async () =>
      Boolean(runToEnd([...this.enter(), "systemctl", "is-active", "systemd-journald"])),
    );
    const [program, ...args] = [...this.enter(), "bash", "--norc"];
    const child = spawn(program, args, { stdio: ["pipe", "pipe", "inherit"] });
    this.#shell = { child, codes: createInterface(child.stdout)[Symbol.asyncIterator]() };
    return this;
  }

  /** Kills all processes. */
  async powerOff(): Promise<void> {
    if (this.#booted === undefined) return;
    const { child, cgroup } = this.#booted;
    if (child.exitCode === null) {
      process.kill(this.#initPid, "SIGKILL");
      await once(child, "exit");
    }
    this.#booted = undefined;
    runToEnd(["find", cgroup, "-type", "d", "-delete"]);
  }

  /** Runs commands until one fails. Variables and background jobs remain in the shell. */
  attempt(script: string): Promise<Result> {
    const file = (name: string): string => join(this.root, "var", name);
    const result = this.#queue.then(async () => {
      writeFileSync(file("script"), `trap 'return $? 2>/dev/null' ERR\n${script}\n`);
      this.#shell.child.stdin!.write(". /var/script </dev/null >/var/out 2>/var/error; echo $?\n");
      const code = Number((await this.#shell.codes.next()).value);
      return { code, out: readFileSync(file("out"), "utf8"), error: readFileSync(file("error"), "utf8") };
    });
    this.#queue = result;
    return result;
  }

  /** Resolves to standard output. Rejects if a command fails, or warns of anything but copies of its files. */
  async run(script: string): Promise<string> {
    const { code, out, error } = await this.attempt(script);
    if (code === 0 && !/warning(?!: using copies of files)/i.test(error)) return out;
    throw new Error(
      `${this.host.hostname}: ${script}\nexit code ${code}\n${out}${error}\n${this.log().slice(-2_000)}`,
    );
  }

  /** Runs commands on a terminal, and types each answer when its prompt appears. */
  async answer(
    script: string,
    answers: Readonly<Record<string, string>> = { "[y/N]": "y" },
  ): Promise<string> {
    const keys = join(this.root, "var/keys");
    await this.run("rm -f /var/keys; mkfifo /var/keys");
    let isDone = false;
    const onTerminal = `SHELL=/bin/bash script -qfec ${shellQuoted(`set -e\n${script}`)} /dev/null <>/var/keys`;
    const type = async (): Promise<void> => {
      for (const [prompt, text] of Object.entries(answers)) {
        await until(
          prompt,
          () => isDone || readFileSync(join(this.root, "var/out"), "utf8").includes(prompt),
          patienceMs,
        );
        // `keelson migrate` ignores a key that may have been pressed before its prompt.
        await Bun.sleep(500);
        writeFileSync(keys, `${text}\n`, { flag: "a+" });
      }
    };
    return (await Promise.all([this.run(onTerminal).finally(() => (isDone = true)), type()]))[0];
  }

  /** Runs a command that does not return, as if in another terminal. */
  async start(command: string): Promise<void> {
    await this.run(`(exec ${command}\n) >>/var/terminal.log 2>&1 &`);
  }

  /** Repeats a command that only reports, until it succeeds. */
  async untilSucceeds(script: string): Promise<void> {
    const succeeds = async () => (await this.attempt(script)).code === 0 || Bun.sleep(300).then(() => false);
    await until(script, succeeds, patienceMs).catch(() => this.run(script));
  }

  log(): string {
    return runToEnd([...this.enter(), "journalctl", "--unit=keelson", "--output=cat"]);
  }
}

export function ensureSiteTools(): void {
  for (const program of ["curl", "systemd-analyze"] as const) ensureDebianProgram(program);
}

/** The machines share /var/backups, as with a network file system. */
export async function startSite(executable = process.env["KEELSON_BINARY"] || buildExecutable()) {
  const network = await startMachines();
  const backups = scratchDir("backups");
  chmodSync(backups, 0o755);
  const machines = new Map<string, SystemdMachine>();
  return {
    machines,
    executable,
    async add(name: string, installed = executable): Promise<SystemdMachine> {
      const { host, home } = await network.add(name);
      const machine = new SystemdMachine(host, home, backups, installed);
      machines.set(name, machine);
      return machine.boot();
    },
    async [Symbol.asyncDispose](): Promise<void> {
      for (const machine of machines.values()) await machine.powerOff();
      network[Symbol.dispose]();
    },
  };
}

export type Site = Awaited<ReturnType<typeof startSite>>;
