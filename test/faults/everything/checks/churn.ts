/** A load that overwrites keys and compacts, as Kubernetes does. It fits into the quota only if compaction frees space. */
import { randomBytes } from "node:crypto";
import { KV } from "../../../../src/proto/gen/etcd/rpc_pb";
import type { ClusterMember } from "../../../tools/cluster";
import { GrpcClient } from "../../../tools/grpc-client";
import { RecordingClient } from "../../recorder";
import { utf8 } from "../../workloads";
import { operatorPrefix } from "../epoch";
import { quotaBytes, secureUrl } from "../members";
import type { World } from "../world";

export const churnPrefix = `${operatorPrefix}load/`;
/** What one value takes after compression. */
const valueBytes = 128 * 1024;
const writesPerCompaction = 8;
/** This limits the load to 3 MiB/s, which compaction can easily follow. */
const roundMs = 330;
/** No write may wait for this long, unless the machine is so busy that the members lose each other. */
const stallMs = 12_000;

export class Churn {
  #writes = 0;
  #client: GrpcClient | undefined;

  /** The member that receives a write checks its own quota, so this must be the one that serves the slow reader. */
  constructor(
    private readonly world: World,
    private readonly member: ClusterMember,
    private readonly keyCount: number,
  ) {}

  /** Creates the keys. */
  fill(): Promise<void> {
    return this.#write(this.keyCount);
  }

  /** Fills the quota twice, because a member may exempt one quota of history that a reader holds. */
  overwrite(): Promise<void> {
    return this.#write((2 * quotaBytes) / valueBytes - this.keyCount + writesPerCompaction);
  }

  async clear(): Promise<void> {
    const { operator, epoch } = this.world;
    this.#client?.close();
    await operator.send("DELETE", `/keys?prefix=${churnPrefix}`);
    await epoch.write(this.member);
    await this.#compact(epoch.recorder.revision);
  }

  async #write(count: number): Promise<void> {
    for (let done = 0; done < count; done += writesPerCompaction) {
      const paced = Bun.sleep(roundMs);
      let revision = 0;
      // On a busy machine, a larger burst would delay the heartbeats until there is an election.
      for (let sent = 0; sent < writesPerCompaction; sent += 2)
        revision = Math.max(...(await Promise.all([this.#put(), this.#put()])));
      await this.#compact(revision);
      await paced;
    }
  }

  /** Repeats one write until it is acknowledged, and returns its revision. */
  async #put(): Promise<number> {
    const { journal, secrets } = this.world;
    const request = {
      key: utf8(`${churnPrefix}${this.#writes++ % this.keyCount}`),
      value: utf8(randomBytes(valueBytes).toBase64()),
    };
    let [sinceMs, losses] = [performance.now(), Infinity];
    const reply = await journal.until("a write of the load is acknowledged", async () => {
      if (this.#client?.leaving !== false)
        this.#client = new GrpcClient(secureUrl(this.member), secrets.root);
      const one = await this.#client.unary(KV.method.put, request, { timeoutMs: stallMs });
      if (one.ok || one.text.includes("space exceeded")) return one;
      const lossesBefore = losses;
      if ((losses = this.#contactLosses()) !== lossesBefore) sinceMs = performance.now();
      return performance.now() > sinceMs + stallMs && one;
    });
    journal.check("no write is refused", reply.ok ? [] : [`${this.member.name}: ${reply.text}`]);
    if (!reply.ok) throw new Error(`the load has stopped after ${this.#writes} writes`);
    return Number(reply.message.header!.revision);
  }

  #contactLosses(): number {
    const logs = this.world.members.serving.map(({ server }) => server!.log()).join("");
    return logs.match(/a member is unreachable|lost contact with the leader/g)?.length ?? 0;
  }

  /** The history needs each change before it is compacted, and needs to know of the compaction. */
  async #compact(revision: number): Promise<void> {
    const { journal, epoch, members } = this.world;
    await journal.until("the watches have delivered the load", () => epoch.auditor.through >= revision);
    const client = new RecordingClient(epoch.recorder, members.endpoints);
    await client.call("compaction", { revision: BigInt(revision) }).finally(() => client.close());
  }
}
