/** Starts managed clusters with `--secure` on loopback. */
import { expect } from "bun:test";
import { readRandomSecrets } from "../../src/base/crypto/secret-ca";
import { fetchMember } from "../../src/client/direct-fetch";
import { GrpcClient } from "../../src/client/grpc-client";
import type { ClientTls } from "../../src/client/tls";
import type { ClusterMember } from "./cluster";
import { ManagedCluster, type ManagedClusterOptions } from "./managed-cluster";
import { keelsonCommand } from "./server";
import { until, untilAnswered } from "./until";

export const urlOf = ({ clientPort }: ClusterMember): string => `https://127.0.0.1:${clientPort}`;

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
        return (await ask(member, "/readyz").catch(() => undefined))?.ok === true;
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

  /** Runs a command against the running members. Later flags override the secret and the endpoints. */
  async run(words: string, ...more: string[]): Promise<{ code: number; out: string; error: string }> {
    const connection = [`--cluster-secret-file=${this.secretFile}`, `--endpoints=${this.endpoints}`];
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
