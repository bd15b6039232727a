/** Writes one new key after another, and remembers which writes were acknowledged. */
import { StoreError } from "../../../src/base/errors";
import type { GrpcClient } from "../../../src/client/grpc-client";

export const writerPrefix = "web/";
const pauseMs = 50;
const timeoutMs = 3_000;

export interface Write {
  readonly key: string;
  readonly revision: bigint;
}

export class Writer {
  /** In the order of the acknowledgements. */
  acknowledged: Write[] = [];
  failedCount = 0;
  #isStopped = false;
  readonly #running: Promise<void>;

  constructor(private readonly connect: () => GrpcClient) {
    this.#running = this.#run();
  }

  /** The writes acknowledged so far that the cluster does not have, with their value and revision. */
  async missing(): Promise<Write[]> {
    const expected = [...this.acknowledged];
    const client = this.connect();
    try {
      const range = { key: Buffer.from(writerPrefix), rangeEnd: Buffer.from(`${writerPrefix}~`) };
      const { kvs } = await client.call("range", range, { timeoutMs });
      const text = (bytes: Uint8Array) => Buffer.from(bytes).toString();
      const stored = new Set(
        kvs.map(({ key, value, modRevision }) => `${text(key)} ${text(value)} ${modRevision}`),
      );
      return expected.filter(({ key, revision }) => !stored.has(`${key} ${key} ${revision}`));
    } finally {
      client.close();
    }
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#running;
  }

  async #run(): Promise<void> {
    let client = this.connect();
    for (let number = 0; !this.#isStopped; number++) {
      const key = writerPrefix + number;
      try {
        const { header } = await client.call(
          "put",
          { key: Buffer.from(key), value: Buffer.from(key) },
          { timeoutMs },
        );
        this.acknowledged.push({ key, revision: header!.revision });
        await Bun.sleep(pauseMs);
      } catch (error) {
        if (!(error instanceof StoreError)) throw error;
        this.failedCount++;
        client.close();
        await Bun.sleep(10 * pauseMs);
        client = this.connect();
      }
    }
    client.close();
  }
}
