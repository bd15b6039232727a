/** A real etcd behind a link that can be slowed and cut, and clients that keep it busy. */
import { randomBytes } from "node:crypto";
import { SeededRng } from "../../../src/base/rng";
import type { GrpcClient } from "../../../src/client/grpc-client";
import { Network } from "../../faults/network";
import type { Server } from "../../tools/server";
import { bytes, type Stage } from "../migration/support";

export const mebibyte = 1024 ** 2;
export const fourMbitPerSecond = 500_000;

/**
 * Disables fsync, because a stall of the shared disk makes etcd time out, which the tests would count as a refused
 * write.
 */
export const sourceFlags = (quotaBytes: number) => [
  `--quota-backend-bytes=${quotaBytes}`,
  "--unsafe-no-fsync",
];

export class SourceLink {
  private constructor(
    private readonly network: Network,
    readonly url: string,
  ) {}

  static async open(stage: Stage, target: string, bytesPerSecond = Infinity): Promise<SourceLink> {
    const network = stage.adopt(new Network(), (one) => one.close());
    const port = await network.forward("source", () => Number(new URL(target).port), "standby");
    const link = new SourceLink(network, `http://127.0.0.1:${port}`);
    link.limit(bytesPerSecond);
    return link;
  }

  /** Also ends an outage. */
  limit(bytesPerSecond: number): void {
    this.network.heal({ reset: true });
    this.network.slow("source", "standby", 0, bytesPerSecond);
  }

  /** Connections stay open, so neither side is told. */
  cut(): void {
    this.network.part(["source"], ["standby"]);
  }
}

export const snapshotsRequested = (etcd: Server) =>
  etcd.metric(/^grpc_server_started_total.*grpc_method="Snapshot"/);

/** etcd counts a snapshot when it releases its pages. */
export const snapshotsReleased = (etcd: Server) =>
  etcd.metric(/^etcd_disk_backend_snapshot_duration_seconds_count/);

export async function putLarge(client: GrpcClient, prefix: string, count: number, valueBytes: number) {
  for (let at = 0; at < count; at++)
    await client.call("put", { key: bytes(`${prefix}${at}`), value: randomBytes(valueBytes) });
}

/** Writes keys that are never changed again, until the database has this many bytes in use. */
export async function fill(client: GrpcClient, usedBytes: number): Promise<void> {
  for (let round = 0; (await client.call("status", {})).dbSizeInUse < usedBytes; round++) {
    await putLarge(client, `filler/${round}/`, 10, Math.ceil(usedBytes / 500));
    // This commits, which updates the size.
    await client.call("compact", {
      revision: (await client.call("put", { key: bytes("key") })).header!.revision,
    });
  }
}

/** Overwrites a few keys with values of up to 1 MB, about 300 kB a second, and retains five seconds of history. */
export class Writer {
  /** The outcome of each write. The writes depend only on the seed. */
  readonly outcomes: string[] = [];
  #isStopped = false;
  readonly #done: Promise<void>;

  constructor(private readonly client: GrpcClient) {
    this.#done = this.#run();
  }

  get refusals(): string[] {
    return [...new Set(this.outcomes)].filter((outcome) => outcome !== "accepted");
  }

  async #run(): Promise<void> {
    const { client } = this;
    const rng = new SeededRng(1);
    for (let round = 1; !this.#isStopped; round++, await Bun.sleep(100)) {
      const isLarge = round % 40 === 0;
      const value = randomBytes(isLarge ? 1_000_000 : rng.below(10_000));
      const key = bytes(isLarge ? "busy/large" : `busy/${rng.below(10)}`);
      try {
        const { header } = await client.call("put", { key, value });
        if (round > 50 && round % 10 === 0)
          await client.call("compact", { revision: header!.revision - 50n });
        this.outcomes.push("accepted");
      } catch (error) {
        this.outcomes.push(String(error));
      }
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true;
    await this.#done;
  }
}
