/** Starts managed clusters with `--secure` on loopback. */
import { expect } from "bun:test";
import { readRandomSecrets } from "../../src/base/crypto/random-secrets";
import { fetchMember } from "../../src/client/direct-fetch";
import { GrpcClient } from "../../src/client/grpc-client";
import type { ClientTls } from "../../src/client/tls";
import type { ClusterMember, StartOptions } from "./cluster";
import { ManagedCluster, type ManagedClusterOptions } from "./managed-cluster";
import { keelsonCommand } from "./server";
import { until, untilAnswered } from "./until";

export const urlOf = ({ clientPort }: ClusterMember): string => `https://127.0.0.1:${clientPort}`;

export const quickFlags = ["--heartbeat-interval=50", "--election-timeout=500", "--bcrypt-cost=4"];

/** Waits until the member has logged `text`. */
export function logs(member: ClusterMember, text: string): Promise<void> {
  return until(`${member.name} logs "${text}"`, () => member.server!.log().includes(text));
}

/** Sends a request, by default without credentials and without verifying the server. */
export function ask(
  member: ClusterMember,
  path: string,
  init: RequestInit = {},
  tls: ClientTls = { insecureSkipVerify: true },
): Promise<Response> {
  return fetchMember(urlOf(member), path, { signal: AbortSignal.timeout(10_000), ...init }, tls);
}

export class SecureCluster extends ManagedCluster {
  /** For `/readyz`. */
  probeTls: ClientTls = { insecureSkipVerify: true };

  /** The flags of managed mode with https URLs, but without certificates. */
  tlsFlags(member: ClusterMember): string[] {
    return [
      ...super.managedFlags(member).map((flag) => flag.replaceAll("http://", "https://")),
      `--listen-client-urls=${urlOf(member)}`,
      `--advertise-client-urls=${urlOf(member)}`,
      `--listen-peer-urls=https://127.0.0.1:${member.peerPort}`,
    ];
  }

  override managedFlags(member: ClusterMember): string[] {
    return [...this.tlsFlags(member), "--secure"];
  }

  /** The flags of the same member without TLS. */
  plainFlags(member: ClusterMember): string[] {
    return super.managedFlags(member);
  }

  override get endpoints(): string {
    return this.running.map(urlOf).join();
  }

  /** Logs in as root with the secrets that the file has now. */
  get rootTls(): ClientTls {
    return { secrets: readRandomSecrets(this.secretFile) };
  }

  client(tls = this.rootTls): GrpcClient {
    return new GrpcClient({ endpoints: this.members.map(urlOf), tls });
  }

  /** Waits until `/readyz` succeeds on all of `members`. */
  async serving(members = this.running): Promise<void> {
    for (const member of members)
      await until(`${member.name} is ready`, async () => {
        if (!member.running)
          throw new Error(`${member.name} has exited:\n${member.server?.log().slice(-4_000)}`);
        await Bun.sleep(50);
        return (await ask(member, "/readyz", {}, this.probeTls).catch(() => undefined))?.ok === true;
      });
  }

  override async voters(members = this.running): Promise<Record<string, string>> {
    await this.serving(members);
    let ids: Record<string, string> = {};
    await untilAnswered("all members are voters", async () => {
      await Bun.sleep(50);
      const answer = await ask(members[0]!, "/api/v1/members", {}, this.rootTls);
      const listed = (await answer.json()) as { members: { id: string; name: string; learner: boolean }[] };
      ids = Object.fromEntries(
        listed.members.flatMap(({ name, id, learner }) => (learner ? [] : [[name, id]])),
      );
      return members.every(({ name }) => name in ids);
    });
    return ids;
  }

  /** Restarts one member after another. Calls `whileDown` while each is stopped. */
  async roll(
    whileDown: () => Promise<void>,
    optionsOf: (member: ClusterMember) => StartOptions = () => ({}),
  ): Promise<void> {
    for (const member of this.members) {
      await member.stop();
      await whileDown();
      await this.launch(member, optionsOf(member));
      await this.serving([member]);
    }
  }

  /** Waits until the condition of the secret's rotation contains all of `parts`. */
  async reportsRotation(...parts: string[]): Promise<void> {
    let texts: string[] = [];
    await untilAnswered(parts.join(), async () => {
      await Bun.sleep(100);
      const answer = await ask(this.running[0]!, "/api/v1/overview", {}, this.rootTls);
      const { conditions } = (await answer.json()) as { conditions: { name: string; text: string }[] };
      texts = conditions.filter(({ name }) => name === "secret-rotation").map(({ text }) => text);
      return texts.some((text) => parts.every((part) => text.includes(part)));
    }).catch((cause: unknown) => {
      throw new Error(`the status has ${JSON.stringify(texts)}`, { cause });
    });
  }

  /** Runs a command against the running members. A flag in `more` replaces the secret or the endpoints. */
  async run(words: string, ...more: string[]): Promise<{ code: number; out: string; error: string }> {
    const connection = [`--cluster-secret-file=${this.secretFile}`, `--endpoints=${this.endpoints}`].filter(
      (flag) => !more.some((word) => word.split("=")[0] === flag.split("=")[0]),
    );
    const child = Bun.spawn([...keelsonCommand(), ...words.split(" "), ...connection, ...more], {
      stdin: "ignore",
      stderr: "pipe",
    });
    const [code, out, error] = await Promise.all([child.exited, child.stdout.text(), child.stderr.text()]);
    return { code, out, error };
  }

  /** Like {@link run}, but the command must succeed. Resolves with its output. */
  async succeeds(words: string, ...more: string[]): Promise<string> {
    const result = await this.run(words, ...more);
    expect(result).toEqual({ ...result, code: 0 });
    return result.out;
  }
}

/** Creates the members without starting them. */
export async function newSecureCluster(options: ManagedClusterOptions): Promise<SecureCluster> {
  const cluster = new SecureCluster({ ...options, kind: "keelson" });
  for (let position = 0; position < options.size; position++) await cluster.newMember();
  return cluster;
}

/** Writes keys to any member that answers, until it is stopped. */
export class Writer {
  readonly #acknowledged: string[] = [];
  readonly #finished: Promise<void>;
  #isStopped = false;

  /** `tls` is called for each write, so that the credentials can change. */
  constructor(
    private readonly cluster: SecureCluster,
    private readonly tls: () => ClientTls,
  ) {
    this.#finished = this.#run();
  }

  async #run(): Promise<void> {
    const { members } = this.cluster;
    for (let count = 0; !this.#isStopped; count++) {
      const key = `written/${crypto.randomUUID()}`;
      const init = { method: "PUT", body: "x", signal: AbortSignal.timeout(2_000) };
      const answer = await ask(members[count % members.length]!, `/api/v1/kv/${key}`, init, this.tls()).catch(
        () => undefined,
      );
      if (answer?.ok === true) this.#acknowledged.push(key);
      await answer?.text().catch(() => {});
      await Bun.sleep(30);
    }
  }

  /** Waits for a write that is acknowledged from now on. */
  progresses(): Promise<void> {
    const wanted = this.#acknowledged.length + 2;
    return until("writes succeed", () => this.#acknowledged.length >= wanted);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true;
    await this.#finished;
  }

  /** Stops, and checks that every member has every acknowledged write. */
  async expectNothingLost(): Promise<void> {
    await this[Symbol.asyncDispose]();
    const client = this.cluster.client();
    const range = { key: Buffer.from("written/"), rangeEnd: Buffer.from("written0"), keysOnly: true };
    for (const member of this.cluster.running) {
      const { kvs } = await client.at(urlOf(member)).call("range", range);
      const found = new Set(kvs.map(({ key }) => Buffer.from(key).toString()));
      expect(this.#acknowledged.filter((key) => !found.has(key))).toEqual([]);
    }
    client.close();
  }
}
