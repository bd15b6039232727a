/** The cluster under test: three managed members with encryption at rest and a log archive, behind a faulty network. */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { Network } from "../../faults/network";
import { untilBackedUp } from "../../tools/backups";
import type { ClusterMember } from "../../tools/cluster";
import { runToEnd } from "../../tools/install";
import { ManagedCluster } from "../../tools/managed-cluster";
import { keelsonCommand } from "../../tools/server";
import { untilAnswered } from "../../tools/until";

/** This timeout detects hangs; it is not a performance threshold. */
const waitMsMax = 90_000;

/** Waits until the condition holds. Polls every 100 ms to leave CPU time for the traffic. */
export function eventually(what: string, holds: () => Promise<boolean>): Promise<void> {
  return untilAnswered(what, () => Bun.sleep(100).then(holds), waitMsMax);
}

/** Calls etcd's Maintenance service, which a member answers from its own state. */
export async function maintenance<Reply>(member: ClusterMember, method: string): Promise<Reply> {
  const request = { method: "POST", body: "{}", signal: AbortSignal.timeout(10_000) };
  const response = await fetch(`${member.clientUrl}/v3/maintenance/${method}`, request);
  if (!response.ok) throw new Error(`${member.name}: ${method}: ${await response.text()}`);
  return (await response.json()) as Reply;
}

export async function statusOf(
  member: ClusterMember,
): Promise<{ id: string; revision: number; isLeader: boolean }> {
  type Status = { header: { member_id: string; revision: string }; leader?: string };
  const { header, leader } = await maintenance<Status>(member, "status");
  return { id: header.member_id, revision: Number(header.revision), isLeader: leader === header.member_id };
}

/** Waits until all members are `count` revisions past the current highest revision. */
export async function moreWrites(members: readonly ClusterMember[], count = 100): Promise<void> {
  let goal: number | undefined;
  await eventually(`${members.map(({ name }) => name).join(", ")} apply ${count} more writes`, async () => {
    const revisions = (await Promise.all(members.map(statusOf))).map(({ revision }) => revision);
    goal ??= Math.max(...revisions) + count;
    return Math.min(...revisions) >= goal;
  });
}

export class FaultyCluster extends ManagedCluster {
  readonly network = new Network();
  readonly backupDir: string;
  readonly #keyFile: string;
  readonly #proxyPorts: number[];

  constructor(directory: string) {
    const proxyPorts: number[] = [];
    const advertisePeerUrl = (position: number): string => `http://127.0.0.1:${proxyPorts[position]}`;
    super({ size: 3, kind: "keelson", directory, advertisePeerUrl });
    this.#proxyPorts = proxyPorts;
    this.#keyFile = join(directory, "master.key");
    this.backupDir = join(directory, "backups");
  }

  override managedFlags(member: ClusterMember): string[] {
    return [
      ...super.managedFlags(member),
      `--initial-advertise-peer-urls=${member.peerUrl}`,
      `--encryption-key-file=${this.#keyFile}`,
      `--backup-to=${this.backupDir}`,
      "--backup-schedule=@daily",
      "--backup-recipient=none",
      "--backup-log-interval=1s",
      // Low values, as in etcd's scenarios, so that a short run has truncations, batches and notifications.
      "--snapshot-count=50",
      "--snapshot-catchup-entries=100",
      "--compaction-batch-limit=10",
      "--watch-progress-notify-interval=100ms",
    ];
  }

  /** Starts the cluster without writing any key, because etcd's model starts at revision 1. */
  async start(): Promise<void> {
    mkdirSync(this.backupDir);
    runToEnd([...keelsonCommand(), "keygen", this.#keyFile]);
    for (let position = 0; position < this.options.size; position++) {
      const peerPort = (): number => this.members[position]!.peerPort;
      this.#proxyPorts.push(await this.network.forward(`m${position + 1}`, peerPort));
      const member = await this.newMember();
      this.network.addMember(member.name, () => member.server?.pid);
    }
    for (const member of this.members) await this.launch(member);
    await this.voters();
    for (const { name, server } of this.members)
      await eventually(`${name} is encrypted`, async () =>
        server!.log().includes("the data directory is encrypted"),
      );
    // The archive starts with the first backup.
    await untilBackedUp(this.members[0]!.clientUrl);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
    this.network.close();
  }
}
