/** Starts managed clusters of real processes on loopback. */
import { randomBytes } from "node:crypto";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { RestClient } from "../../src/client/rest-client";
import { readSecretFile } from "../../src/transport/peer/cluster-secret";
import { askCause } from "../../src/transport/peer/sealed-cause";
import { Cluster, type ClusterMember, listed, type StartOptions } from "./cluster";
import { scratchDir, type Server } from "./server";
import { until } from "./until";

export interface ManagedClusterOptions {
  /** `--cluster-size`, and the number of members in `--peers`. */
  readonly size: number;
  /** More flags for every member. */
  readonly flags?: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  readonly executable?: string;
  /** The directory for the members' folders. By default a new temporary one. */
  readonly directory?: string;
}

/** Writes a new cluster secret, and returns the path of its file. */
export function newSecretFile(): string {
  const path = join(scratchDir("secret"), "secret");
  writeFileSync(path, randomBytes(32).toString("hex"), { mode: 0o600 });
  return path;
}

/** The members share a host, so each has its own name and ports. Everything else is the same for all. */
export class ManagedCluster extends Cluster {
  readonly secretFile = newSecretFile();

  /** `--peers` lists all members that `newMember` has added so far. Later flags override earlier ones. */
  managedFlags(member: ClusterMember): string[] {
    return [
      `--name=${member.name}`,
      `--peers=${this.members.map(({ peerUrl }) => peerUrl).join(",")}`,
      `--cluster-size=${this.options.size}`,
      `--cluster-secret-file=${this.secretFile}`,
    ];
  }

  /** Starts the process in managed mode, without waiting. */
  launch(member: ClusterMember, options: StartOptions = {}): Promise<Server> {
    return member.launch({ begin: this.managedFlags(member), ...options });
  }

  /** Kills the process and deletes its data directory. */
  async wipe(member: ClusterMember): Promise<void> {
    await member.kill();
    rmSync(member.dataDir, { recursive: true, force: true });
  }

  /** Waits until exactly `members` are voters and all of them are ready. Resolves with their ids by name. */
  async voters(members: readonly ClusterMember[] = this.running): Promise<Record<string, string>> {
    const wanted = members.map(({ name }) => name).sort();
    let ids: Record<string, string> = {};
    await until(`${wanted.join(", ")} are ready voters`, async () => {
      for (const member of members) {
        if (!member.running)
          throw new Error(`${member.name} has exited:\n${member.server?.log().slice(-4_000)}`);
        if ((await readiness(member)) !== "ok") return false;
      }
      const all = await listed(members[0]!);
      ids = Object.fromEntries(all.map(({ name, id }) => [name, id]));
      return (
        all.every(({ learner }) => !learner) &&
        all
          .map(({ name }) => name)
          .sort()
          .join() === wanted.join()
      );
    });
    return ids;
  }
}

/**
 * The body of `/readyz`: "ok", or the reason why not. Empty if the member does not answer. If it waits and has a cluster
 * secret, the fixed sentence is replaced with the cause that `keelson status` would show.
 */
export async function readiness({
  clientUrl,
  server,
  secretFile = server?.command.findLast((word) => word.startsWith("--cluster-secret-file="))?.split("=")[1],
}: Pick<ClusterMember, "clientUrl"> & {
  server?: Server | undefined;
  secretFile?: string | undefined;
}): Promise<string> {
  // Callers poll, and each check costs the member a linearizable read.
  await Bun.sleep(50);
  const timeoutMs = 10_000;
  try {
    const answer = await fetch(`${clientUrl}/readyz`, { signal: AbortSignal.timeout(timeoutMs) });
    const text = (await answer.text()).trim();
    const head = /^\[-\]\w+ failed: [\w-]+: (?=.*keelson status with)/.exec(text)?.[0];
    if (head === undefined || secretFile === undefined) return text;
    const client = new RestClient(clientUrl, { authorization: undefined, tls: undefined, timeoutMs });
    const cause = await askCause(client, readSecretFile(secretFile, false).keys);
    return head + (cause ?? "");
  } catch {
    return "";
  }
}

/** Waits until {@link readiness} gives a reason that contains `text`. */
export function waitsWith(member: ClusterMember, text: string): Promise<void> {
  return until(`${member.name} waits with "${text}"`, async () => (await readiness(member)).includes(text));
}

/** Creates the members without starting them. */
export async function newManagedCluster(options: ManagedClusterOptions): Promise<ManagedCluster> {
  const cluster = new ManagedCluster({ ...options, kind: "keelson" });
  for (let position = 0; position < options.size; position++) await cluster.newMember();
  cluster.founders = [...cluster.members];
  return cluster;
}

/** Starts a managed cluster with a secret, and waits until all members are ready voters. */
export async function startManagedCluster(options: ManagedClusterOptions): Promise<ManagedCluster> {
  const cluster = await newManagedCluster(options);
  try {
    await Promise.all(cluster.members.map((member) => cluster.launch(member)));
    await cluster.voters();
  } catch (error) {
    await cluster.kill();
    throw error;
  }
  return cluster;
}
