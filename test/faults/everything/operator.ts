/** The operator's access to the cluster: REST calls with root's certificate, and `keelson` commands. */
import { resolve } from "node:path";
import type { SeededRng } from "../../../src/base/rng";
import type { JobJson } from "../../../src/rest/operations/maintenance";
import type { OverviewJson } from "../../../src/rest/operations/overview";
import type { Calendar } from "../../tools/calendar";
import type { ClusterMember } from "../../tools/cluster";
import { keelsonCommand } from "../../tools/server";
import { pick } from "./draw";
import type { Journal } from "./journal";
import { type Members, secureUrl } from "./members";
import { type CommandResult, RunningCommand } from "./running-command";
import type { Secrets } from "./secrets";

export interface CallOptions {
  /** Any object but a file is sent as JSON. */
  readonly body?: object | string | undefined;
  readonly timeoutMs?: number;
  /** By default any member that clients use. */
  readonly at?: ClusterMember;
  readonly headers?: Readonly<Record<string, string>>;
}

export interface RunOptions {
  readonly interruption?: Interruption | undefined;
  readonly input?: string;
  readonly env?: Readonly<Record<string, string>>;
  /** The name under which the executable runs. */
  readonly link?: "etcdutl";
}

/** A signal that a command receives `delayMs` after its standard error matches `after`. */
export interface Interruption {
  readonly after: RegExp;
  readonly delayMs: number;
  readonly signal: NodeJS.Signals;
}

/** Everything that a command has printed, on one line. */
export const outputOf = ({ stdout, stderr }: CommandResult): string =>
  `${stdout} ${stderr}`.replaceAll(/\s+/g, " ").trim();

export interface ListedMember {
  readonly id: string;
  readonly name: string;
  readonly peerUrls: string[];
  readonly learner: boolean;
  readonly leader: boolean;
}

export interface EncryptionJson {
  readonly state: string;
  readonly masterKeyId?: string;
  readonly dataKeyCreatedAt?: string;
}

interface Overview {
  readonly members: readonly { name: string; figures: { encryption?: EncryptionJson } | null }[];
}

type Job = Pick<JobJson, "state" | "error" | "result">;

export class Operator {
  constructor(
    private readonly directory: string,
    private readonly journal: Journal,
    private readonly members: Members,
    private readonly secrets: Secrets,
    private readonly calendar: Calendar,
    private readonly rng: SeededRng,
  ) {}

  keelson(...args: string[]): Promise<CommandResult> {
    return this.run(args);
  }

  etcdutl(args: readonly string[]): Promise<CommandResult> {
    return this.run(args, { link: "etcdutl" });
  }

  /** The variables that configure the tests are not passed to the command. */
  #spawn(args: readonly string[], { input, env, link }: RunOptions = {}) {
    const tested = this.calendar.startOptions(this.members.builds.all[0]);
    const [executable, ...words] = keelsonCommand(tested.executable);
    return Bun.spawn([resolve(executable!), ...words, ...args], {
      ...(link && { argv0: link }),
      env: { PATH: process.env["PATH"], TMPDIR: process.env["TMPDIR"], ...tested.env, ...env },
      cwd: this.directory,
      stdin: input === undefined ? "ignore" : new Blob([input]),
      stderr: "pipe",
      timeout: 120_000,
    });
  }

  /** Starts a command as root against a member, without waiting. */
  start(words: readonly string[], at: ClusterMember): RunningCommand {
    this.journal.note(`keelson ${words.join(" ")} at ${at.name}`);
    return new RunningCommand(this.journal, this.#spawn([...words, ...this.connectionFlags(at)]));
  }

  /** Runs a `keelson` command in the seed's directory. */
  async run(args: readonly string[], options: RunOptions = {}): Promise<CommandResult> {
    const { interruption } = options;
    const child = this.#spawn(args, options);
    const stdout = child.stdout.text();
    let stderr = "";
    let timer: Timer | undefined;
    for await (const text of child.stderr.pipeThrough(new TextDecoderStream())) {
      stderr += text;
      if (interruption?.after.test(stderr))
        timer ??= setTimeout(() => child.kill(interruption.signal), interruption.delayMs);
    }
    clearTimeout(timer);
    return { code: await child.exited, stdout: await stdout, stderr };
  }

  /** Runs a command as root against a member. One attempt. */
  async command(words: readonly string[], at: ClusterMember, options?: RunOptions): Promise<CommandResult> {
    this.journal.note(`keelson ${words.join(" ")} at ${at.name}`);
    const result = await this.run([...words, ...this.connectionFlags(at)], options);
    this.journal.note(`exit code ${result.code}: ${outputOf(result)}`);
    return result;
  }

  /** Repeats a command until it succeeds, so it must be idempotent. Returns its standard output. */
  repeatCommand(words: readonly string[], at?: ClusterMember): Promise<string> {
    return this.journal.until(`keelson ${words.join(" ")} succeeds`, async () => {
      const result = await this.command(words, at ?? this.anyMember());
      if (result.code === 0) return result.stdout;
      await Bun.sleep(1_000);
      throw new Error(outputOf(result));
    });
  }

  anyMember(): ClusterMember {
    return pick(this.rng, this.members.serving);
  }

  /** One attempt. Throws unless it succeeds. */
  async call<Answer>(method: string, path: string, options: CallOptions = {}): Promise<Answer> {
    const { body, at = this.anyMember(), headers, timeoutMs = 15_000 } = options;
    const isJson = typeof body === "object" && !(body instanceof Blob);
    const response = await fetch(`${secureUrl(at)}/api/v1${path}`, {
      method,
      headers: { ...headers, ...(isJson && { "content-type": "application/json" }) },
      body: isJson ? JSON.stringify(body) : (body ?? null),
      tls: this.secrets.root.tls,
      signal: AbortSignal.timeout(timeoutMs),
    });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path} at ${at.name}: ${response.status} ${text}`);
    return JSON.parse(text || "{}") as Answer;
  }

  /** Repeats a call until it succeeds, so the call must be idempotent. */
  send<Answer>(method: string, path: string, body?: object | string): Promise<Answer> {
    if (method !== "GET") this.journal.note(`${method} ${path}`);
    return this.journal.until(`${method} ${path} succeeds`, () =>
      this.call<Answer>(method, path, body === undefined ? {} : { body }),
    );
  }

  /** Repeats a call until it succeeds or, after an attempt with an unknown outcome, finds nothing left to do. */
  async remove(path: string): Promise<void> {
    this.journal.note(`DELETE ${path}`);
    await this.journal.until(`DELETE ${path} succeeds`, () =>
      this.call("DELETE", path).catch((error: unknown) => {
        if (!/: 404 /.test(String(error))) throw error;
        return true;
      }),
    );
  }

  /** Waits for the job and returns its result. Throws if it fails or its member restarts. */
  async finish<Result = void>(id: string, at: ClusterMember): Promise<Result> {
    const job = await this.journal.until(`job ${id} ends`, async () => {
      const current = await this.call<Job>("GET", `/jobs/${id}`, { at }).catch((error: unknown): Job => ({
        state: "failed",
        error: String(error),
      }));
      return current.state !== "running" && current;
    });
    if (job.state !== "done") throw new Error(job.error);
    return job.result as Result;
  }

  /** Starts a job and waits for it. One attempt. */
  async runJob(path: string, options: CallOptions = {}): Promise<true> {
    const { at = this.anyMember() } = options;
    await this.finish((await this.call<{ id: string }>("POST", path, { ...options, at })).id, at);
    return true;
  }

  async listed(): Promise<ListedMember[]> {
    return (await this.send<{ members: ListedMember[] }>("GET", "/members")).members;
  }

  leader(): Promise<ClusterMember> {
    return this.journal.until("there is a leader", async () => {
      const name = (await this.listed()).find(({ leader }) => leader)?.name;
      return this.members.serving.find((member) => member.name === name);
    });
  }

  overview(): Promise<OverviewJson> {
    return this.call("GET", "/overview");
  }

  /** What each member reports about its encryption, by name. Undefined for a member that does not respond. */
  async encryption(at = this.anyMember()): Promise<Map<string, EncryptionJson | undefined>> {
    const { members } = await this.call<Overview>("GET", "/overview", { at });
    return new Map(members.map(({ name, figures }) => [name, figures?.encryption]));
  }

  /** The flags with which a command connects as root. */
  connectionFlags(at = this.anyMember()): string[] {
    return [`--endpoints=${secureUrl(at)}`, ...this.tlsFlags()];
  }

  tlsFlags(): string[] {
    const { tls } = this.secrets.root;
    const files = Object.entries({ cacert: tls.ca, cert: tls.cert, key: tls.key });
    return files.map(([flag, content]) => `--${flag}=${this.secrets.write(`root-${flag}.pem`, content)}`);
  }

  /** Waits until exactly the members that clients use are voters, and all of them are ready. Returns them. */
  async converged(): Promise<ListedMember[]> {
    const { serving } = this.members;
    const wanted = serving.map(({ name }) => name).join();
    for (const member of serving) await this.members.ready(member);
    return this.journal.until(`the voters are ${wanted}`, async () => {
      const listed = await this.listed();
      const found = listed.map(({ name, learner }) => (learner ? `${name} (learner)` : name)).sort();
      if (found.join() !== wanted) throw new Error(found.join());
      return listed;
    });
  }
}
