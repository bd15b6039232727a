/** One member of the demo cluster, as a child process. Its state is read from its log. */
import { join } from "node:path";
import { attempt } from "../../base/attempt";
import { GrpcClient } from "../../client/grpc-client";
import type { Environment } from "../../config/parse";
import { becameLeaderMessage } from "../../member/membership/cluster-changes";

export interface MemberListener {
  elected(member: DemoMember, term: number): void;
  /** The process has exited after it was ready. `problem` is undefined if the demo stopped it. */
  exited(member: DemoMember, problem: string | undefined): void;
}

interface LogLine {
  readonly level?: string;
  readonly msg?: string;
  readonly error?: string;
  readonly reason?: string;
  readonly term?: number;
}

function parseLogLine(line: string): LogLine {
  return attempt(() => ({ ...(JSON.parse(line) as LogLine) })) ?? { level: "error", msg: line };
}

function ownProgram(): string[] {
  if (Bun.isStandaloneExecutable) return [process.execPath];
  const main = Bun.fileURLToPath(new URL("../../main.ts", import.meta.url));
  return [process.execPath, ...process.execArgv, "--no-env-file", main];
}

/** Drops the settings for servers and for systemd. The runtime kills a member if the demo itself is killed. */
function environmentOf(inherited: Environment): Environment {
  const kept = Object.entries(inherited).filter(
    ([name]) => !/^(?:ETCD|KEELSON_|NOTIFY_SOCKET$|WATCHDOG_)/.test(name),
  );
  return { ...Object.fromEntries(kept), BUN_FEATURE_FLAG_NO_ORPHANS: "1" };
}

export class DemoMember {
  readonly url: string;
  readonly logFile: string;
  /**
   * One client for each simulated program. They exist only from the member's "ready" log line until it stops. At any
   * other time, the port may belong to an unrelated server, which the demo must not write to.
   */
  #clients: Map<string, GrpcClient> | undefined;
  #process: Bun.Subprocess | undefined;
  #exited: Promise<void> = Promise.resolve();
  #isStopping = false;
  readonly #command: string[];

  constructor(
    readonly name: string,
    settings: { port: number; directory: string; flags: readonly string[] },
    private readonly environment: Environment,
    private readonly listener: MemberListener,
  ) {
    this.url = `http://127.0.0.1:${settings.port}`;
    this.logFile = join(settings.directory, `${name}.log`);
    this.#command = [
      ...ownProgram(),
      `--name=${name}`,
      `--data-dir=${join(settings.directory, name)}`,
      `--listen-client-urls=${this.url}`,
      `--log-outputs=stderr,${this.logFile}`,
      "--log-format=json",
      ...settings.flags,
    ];
  }

  /** Undefined while no process runs. */
  get pid(): number | undefined {
    return this.#process?.pid;
  }

  get isServing(): boolean {
    return this.#clients !== undefined;
  }

  /** Each program has its own connection, because the server records one program per connection. */
  clientOf(program: string): GrpcClient | undefined {
    return this.#clients?.getOrInsertComputed(
      program,
      () => new GrpcClient({ endpoints: [this.url], userAgent: program }),
    );
  }

  get consoleUrl(): string {
    return `${this.url}/ui/`;
  }

  /** Resolves when the member serves clients, and rejects if it exits before that. */
  start(): Promise<void> {
    const ready = Promise.withResolvers<void>();
    // In its own session, the member does not receive the terminal's Ctrl+C.
    const child = Bun.spawn(this.#command, {
      env: environmentOf(this.environment),
      stdio: ["ignore", "ignore", "pipe"],
      detached: true,
    });
    this.#process = child;
    this.#isStopping = false;
    let wasReady = false;
    let cause: string | undefined;
    const read = ({ level, msg, error, reason, term }: LogLine): void => {
      if (level === "error") cause = error ?? msg;
      else if (msg === "stopping") cause = reason;
      else if (msg === becameLeaderMessage) this.listener.elected(this, Number(term));
      else if (msg === "ready to serve client requests" && !this.#isStopping) {
        this.#clients = new Map();
        wasReady = true;
        ready.resolve();
      }
    };
    this.#exited = Promise.all([readLines(child.stderr, read), child.exited]).then(() => {
      this.#disconnect();
      this.#process = undefined;
      const problem = String(child.signalCode ?? cause ?? `exit code ${child.exitCode}`);
      if (wasReady) this.listener.exited(this, this.#isStopping ? undefined : problem);
      else ready.reject(new Error(`${this.name} failed to start: ${problem}`));
    });
    return ready.promise;
  }

  stop(signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    this.#isStopping = true;
    this.#disconnect();
    this.#process?.kill(signal);
    return this.#exited;
  }

  #disconnect(): void {
    for (const client of this.#clients?.values() ?? []) client.close();
    this.#clients = undefined;
  }
}

async function readLines(stream: ReadableStream<Uint8Array>, read: (line: LogLine) => void): Promise<void> {
  const decoder = new TextDecoder();
  let rest = "";
  for await (const chunk of stream) {
    const lines = (rest + decoder.decode(chunk, { stream: true })).split("\n");
    rest = lines.pop()!;
    for (const line of lines) if (line !== "") read(parseLogLine(line));
  }
}
