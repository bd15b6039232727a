/**
 * Starts real server processes for the tests, either Keelson or a reference etcd. Each has its own ports and
 * folder. Only processes that were started here are ever stopped.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { appendFileSync, existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { type AddressInfo, createServer, type Server as NetServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { killAtExit, signalChild } from "./children";
import { ensureEtcd } from "./etcd";
import { repositoryDir } from "./install";
import { lanesMax } from "./scheduler";
import { pollPause } from "./until";

export type ServerKind = "etcd" | "keelson";

interface ServerOptions {
  /** The data directory. By default a new one, which is removed after a successful test run. */
  readonly dataDir?: string;
  /** The file for the server's output. By default it is next to the data directory. */
  readonly logFile?: string;
  /** The client port. By default a free one. */
  readonly port?: number;
  /** More flags. */
  readonly flags?: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** A program that runs the server, such as strace, with its options. */
  readonly wrapper?: readonly string[];
  /** The longest time that the start may take. */
  readonly readyTimeoutMs?: number;
  /** The executable that is run instead of this source code, or of the reference etcd. */
  readonly executable?: string;
  /**
   * When the server counts as started. With "serving" it only has to serve reads of its own state.
   * By default it must be healthy.
   */
  readonly readyWhen?: "healthy" | "serving";
}

export interface ExitStatus {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

const scratchDirs = new Set<string>();

/**
 * Creates a new folder for temporary files. It is removed when the process ends successfully: for a tool by the
 * listener below, for a test by `test-process.ts` or `preload.ts`.
 */
export function scratchDir(purpose: string): string {
  const dir = mkdtempSync(join(tmpdir(), `keelson-${purpose}-`));
  scratchDirs.add(dir);
  return dir;
}

process.on("exit", (code) => {
  if (code === 0 && process.env["KEELSON_TEST_KEEP"] === undefined) {
    for (const dir of scratchDirs) rmSync(dir, { recursive: true, force: true });
  } else if (scratchDirs.size > 0) {
    console.error(`kept for inspection: ${[...scratchDirs].join(" ")}`);
  }
});

/** Returns free ports. In this process, no port is returned again until all others have been used. */
export async function freePorts(count: number): Promise<number[]> {
  const listeners: NetServer[] = [];
  while (listeners.length < count) {
    nextPort = (nextPort + 1) % freePortCount;
    const listener = await listenOn(lowestFreePort + nextPort);
    if (listener !== undefined) listeners.push(listener);
  }
  const ports = listeners.map((listener) => (listener.address() as AddressInfo).port);
  await Promise.all(listeners.map((listener) => new Promise((resolve) => listener.close(resolve))));
  return ports;
}

/**
 * The ports from 12,000 to 32,000 are below the range that the system uses for outgoing connections, which could take
 * them. Each lane of the scheduler gets its own part.
 */
const lane = process.env["TEST_LANE"];
const freePortCount = lane === undefined ? 20_000 : 20_000 / lanesMax;
const lowestFreePort = 12_000 + freePortCount * Number(lane ?? 0);
/** A random start, so that tests in other processes use other ports. */
let nextPort = Math.floor(Math.random() * freePortCount);

async function listenOn(port: number): Promise<NetServer | undefined> {
  const listener = createServer();
  const { promise, resolve } = Promise.withResolvers<NetServer | undefined>();
  listener.once("error", () => resolve(undefined));
  listener.listen(port, "127.0.0.1", () => resolve(listener));
  return promise;
}

/**
 * Returns the environment without the variables that configure a server. The tests have
 * such variables for themselves.
 */
function environment(): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(KEELSON|ETCD)_/.test(name)));
}

/** One server process. */
export class Server {
  readonly #child: ChildProcess;
  readonly #exit: Promise<ExitStatus>;
  #exited: ExitStatus | undefined;
  /** A restart appends to the same file. An earlier process's error must not be reported as this one's. */
  readonly #earlierLogLength: number;

  constructor(
    readonly kind: ServerKind,
    readonly command: readonly string[],
    readonly port: number,
    readonly dataDir: string,
    readonly logFile: string,
    env: Readonly<Record<string, string>>,
  ) {
    const [program, ...rest] = command;
    if (program === undefined) throw new Error("no program given");
    this.#earlierLogLength = this.log().length;
    this.#child = spawn(program, rest, {
      cwd: repositoryDir,
      env: { ...environment(), ...env },
      stdio: ["ignore", "pipe", "pipe"],
    });
    for (const stream of [this.#child.stdout, this.#child.stderr]) {
      stream?.on("data", (chunk: Buffer) => appendFileSync(logFile, chunk));
    }
    const { promise, resolve } = Promise.withResolvers<ExitStatus>();
    this.#exit = promise;
    const over = (status: ExitStatus): void => {
      this.#exited = status;
      resolve(status);
    };
    this.#child.once("error", (error) => {
      appendFileSync(logFile, `${String(error)}\n`);
      over({ code: -1, signal: null });
    });
    this.#child.once("close", (code, signal) => over({ code, signal }));
    killAtExit(this.#child);
  }

  /** The client URL, such as http://127.0.0.1:34567. */
  get url(): string {
    return `http://127.0.0.1:${this.port}`;
  }

  get pid(): number {
    const pid = this.#child.pid;
    if (pid === undefined) throw new Error(`${this.kind} was never started: ${this.log()}`);
    return pid;
  }

  /** The exit status, or undefined while the process runs. */
  get exited(): ExitStatus | undefined {
    return this.#exited;
  }

  /** Resolves when the process has ended and its whole output is in the log. */
  exit(): Promise<ExitStatus> {
    return this.#exit;
  }

  signal(signal: NodeJS.Signals): void {
    if (this.#exited === undefined) signalChild(this.#child, signal);
  }

  /** Everything that the process printed so far. */
  log(): string {
    return existsSync(this.logFile) ? readFileSync(this.logFile, "utf8") : "";
  }

  /** Kills the process. Unlike in a power failure, written data is not lost, even if it was not synced. */
  async kill(): Promise<ExitStatus> {
    this.signal("SIGKILL");
    return this.#exit;
  }

  /** Stops the process. Kills it if it does not end within `patienceMs`. */
  async stop(patienceMs = 10_000): Promise<ExitStatus> {
    this.signal("SIGTERM");
    const timer = setTimeout(() => this.signal("SIGKILL"), patienceMs);
    const status = await this.#exit;
    clearTimeout(timer);
    return status;
  }

  /** The resident memory in bytes, as the kernel reports it. */
  residentBytes(): number {
    const status = readFileSync(`/proc/${this.pid}/status`, "utf8");
    const kib = /VmRSS:\s+(\d+) kB/.exec(status)?.[1];
    if (kib === undefined) throw new Error(`no VmRSS for ${this.kind}, process ${this.pid}`);
    return Number(kib) * 1024;
  }

  /** Reads `/metrics`, and returns the sum of the samples whose line matches `series`. */
  async metric(series: RegExp): Promise<number> {
    const lines = (await (await fetch(`${this.url}/metrics`)).text()).split("\n");
    const values = lines.filter((line) => !line.startsWith("#") && series.test(line));
    return values.reduce((sum, line) => sum + Number(line.split(" ").at(-1)), 0);
  }

  /**
   * Waits until the server is healthy, or with "serving" until it serves reads of its own state. Throws with
   * the log if it ends before or takes too long.
   */
  async ready(timeoutMs: number, when: "healthy" | "serving" = "healthy"): Promise<void> {
    const startMs = performance.now();
    for (;;) {
      if (this.#exited !== undefined) {
        throw new ServerEndedEarly(this.kind, this.#exited, this.log().slice(this.#earlierLogLength));
      }
      try {
        const page = when === "serving" ? "/livez" : "/health";
        // The limit grows, because on a busy machine every answer may take more than a second.
        const signal = AbortSignal.timeout(Math.ceil(1_000 + (performance.now() - startMs) / 2));
        const answer = await fetch(this.url + page, { signal });
        // etcd 3.4 has no /livez.
        if (when === "serving" && (answer.ok || (this.kind === "etcd" && answer.status === 404))) return;
        const body = (await answer.json()) as { health?: string; reason?: string };
        // With an alarm, or as the target of a migration, the server is unhealthy, but it serves.
        if (body.health === "true" || /alarm|migration/i.test(body.reason ?? "")) return;
      } catch {
        // The server does not listen yet.
      }
      if (performance.now() - startMs > timeoutMs) {
        throw new Error(`${this.kind} is not ready after ${timeoutMs} ms; its log:\n${tail(this.log())}`);
      }
      await pollPause(startMs);
    }
  }
}

/** The process ended before it served. */
class ServerEndedEarly extends Error {
  constructor(
    kind: ServerKind,
    readonly status: ExitStatus,
    readonly log: string,
  ) {
    super(`${kind} ended with ${JSON.stringify(status)} instead of serving; its log:\n${tail(log)}`);
  }
}

function tail(log: string): string {
  return log.split("\n").slice(-30).join("\n");
}

/**
 * Returns the command that runs Keelson: the given executable, or the one in
 * KEELSON_BINARY, or the source code.
 */
export function keelsonCommand(executable = process.env["KEELSON_BINARY"]): string[] {
  if (executable !== undefined && executable !== "") return [executable];
  return [process.execPath, join(repositoryDir, "src/main.ts")];
}

async function start(
  kind: ServerKind,
  options: ServerOptions,
  commandFor: (dataDir: string, port: number, peerPort: number) => string[],
): Promise<Server> {
  const dataDir = options.dataDir ?? join(scratchDir(kind), "data");
  const logFile = options.logFile ?? `${dataDir.replace(/\/$/, "")}.log`;
  for (let attempt = 1; ; attempt++) {
    const [freePort = 0, peerPort = 0] = await freePorts(2);
    const command = [
      ...(options.wrapper ?? []),
      ...commandFor(dataDir, options.port ?? freePort, peerPort),
      ...(options.flags ?? []),
    ];
    const server = new Server(kind, command, options.port ?? freePort, dataDir, logFile, options.env ?? {});
    try {
      await server.ready(options.readyTimeoutMs ?? 20_000, options.readyWhen);
      return server;
    } catch (error) {
      await server.kill();
      // Another process may have taken the port meanwhile. Only then is the start tried again.
      const portTaken =
        error instanceof ServerEndedEarly && /address already in use|EADDRINUSE/.test(error.log);
      if (!portTaken || options.port !== undefined || attempt === 3) throw error;
    }
  }
}

/**
 * Starts a reference etcd with one member, and waits until it serves. By default it does not sync its files.
 */
export async function startEtcd(options: ServerOptions & { fsync?: boolean } = {}): Promise<Server> {
  const tools = await ensureEtcd();
  return start("etcd", options, (dataDir, port, peerPort) => {
    const client = `http://127.0.0.1:${port}`;
    const peer = `http://127.0.0.1:${peerPort}`;
    return [
      options.executable ?? tools.etcd,
      "--name=default",
      `--data-dir=${dataDir}`,
      "--log-level=warn",
      `--listen-client-urls=${client}`,
      `--advertise-client-urls=${client}`,
      `--listen-peer-urls=${peer}`,
      `--initial-advertise-peer-urls=${peer}`,
      `--initial-cluster=default=${peer}`,
      ...(options.fsync === true ? [] : ["--unsafe-no-fsync"]),
    ];
  });
}

/** Returns the flags that every Keelson in the tests gets. */
export function keelsonFlags(dataDir: string, port: number, peerPort: number): string[] {
  return [
    "--listen-client-urls",
    `http://127.0.0.1:${port}`,
    "--listen-peer-urls",
    `http://127.0.0.1:${peerPort}`,
    "--data-dir",
    dataDir,
    "--name",
    "default",
  ];
}

/**
 * Starts a Keelson and waits until it serves. With KEELSON_TEST_SUBJECT=etcd this starts a real etcd instead,
 * to check the tests themselves.
 */
export async function startKeelson(options: ServerOptions = {}): Promise<Server> {
  const { executable, ...common } = options;
  if (process.env["KEELSON_TEST_SUBJECT"] === "etcd") return startEtcd({ ...common, fsync: true });
  return start("keelson", options, (dataDir, port, peerPort) => [
    ...keelsonCommand(executable),
    ...keelsonFlags(dataDir, port, peerPort),
  ]);
}
