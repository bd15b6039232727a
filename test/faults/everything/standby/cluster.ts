/** The processes of a standby with `--secure` and encryption. They use the real clock, and the weather spares them. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { OverviewJson } from "../../../../src/rest/operations/overview";
import type { StoreState } from "../../../check/history";
import type { ClusterMember } from "../../../tools/cluster";
import { ask, newSecureCluster, type SecureCluster, urlOf } from "../../../tools/secure-cluster";
import type { Server } from "../../../tools/server";
import { allKeys } from "../epoch";
import type { Journal } from "../journal";
import { newSecret } from "../secrets";

export class StandbyCluster {
  readonly #expectedExits = new Set<Server | undefined>();

  private constructor(
    private readonly journal: Journal,
    private readonly cluster: SecureCluster,
  ) {}

  /** Does not start the members. */
  static async create(
    journal: Journal,
    directory: string,
    size: number,
    sourceFlags: readonly string[],
  ): Promise<StandbyCluster> {
    const keyFile = join(directory, "master.key");
    writeFileSync(keyFile, newSecret(), { mode: 0o600 });
    const flags = [...sourceFlags, `--encryption-key-file=${keyFile}`, "--bcrypt-cost=4"];
    return new StandbyCluster(journal, await newSecureCluster({ size, directory, flags }));
  }

  get members(): readonly ClusterMember[] {
    return this.cluster.members;
  }

  /** For `keelson migrate`. */
  get targetFlags(): string[] {
    return [`--to=${this.cluster.endpoints}`, `--cluster-secret-file=${this.cluster.secretFile}`];
  }

  async launch(members = this.members, flags: readonly string[] = []): Promise<void> {
    for (const member of members) {
      this.journal.note(`start the standby's ${member.name} ${flags.join(" ")}`);
      const server = await this.cluster.launch(member, { flags });
      void server.exit().then(() => {
        if (!this.#expectedExits.has(server))
          this.journal.abort(`the standby's ${member.name} exited:\n${server.log().slice(-1_000)}`);
      });
    }
  }

  async stop(members = this.members, how: "stop" | "kill" = "kill"): Promise<void> {
    this.journal.note(`${how} the standby's ${members.map(({ name }) => name).join()}`);
    for (const { server } of members) this.#expectedExits.add(server);
    await Promise.all(members.map((member) => member[how]()));
  }

  async wipe(): Promise<void> {
    await this.stop();
    for (const member of this.members) await this.cluster.wipe(member);
  }

  /** One attempt, with the cluster secret. */
  async call<Answer>(at: ClusterMember, method: string, path: string, body?: object): Promise<Answer> {
    const content = body && { body: JSON.stringify(body), headers: { "content-type": "application/json" } };
    const response = await ask(at, `/api/v1${path}`, { method, ...content }, this.cluster.rootTls);
    const text = await response.text();
    if (!response.ok)
      throw new Error(`${method} ${path} at the standby's ${at.name}: ${response.status} ${text}`);
    return JSON.parse(text || "{}") as Answer;
  }

  overview(at: ClusterMember): Promise<OverviewJson> {
    return this.call(at, "GET", "/overview");
  }

  /** The member's own state, which it also serves without a leader. */
  async read(at: ClusterMember): Promise<StoreState> {
    const client = this.cluster.client();
    const { header, kvs } = await client
      .at(urlOf(at))
      .call("range", { ...allKeys, serializable: true }, { timeoutMs: 5_000 })
      .finally(() => client.close());
    return { revision: Number(header!.revision), kvs };
  }

  leader(): Promise<ClusterMember> {
    return this.journal.until("the standby has a leader", async () => {
      const { running } = this.cluster;
      const { leader, members } = await this.overview(running[0]!);
      return running.find(({ name }) => name === members.find(({ id }) => id === leader)?.name);
    });
  }

  async hasAllVoters(): Promise<boolean> {
    const { members } = await this.overview(this.members[0]!);
    return members.filter(({ learner }) => !learner).length === this.members.length;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}
