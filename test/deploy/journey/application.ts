/** An application that keeps writing while its cluster is operated, and knows exactly what the cluster must contain. */
import { expect } from "bun:test";
import { StoreError } from "../../../src/base/errors";
import { type ClientOptions, GrpcClient } from "../../../src/client/grpc-client";

const prefix = "web/";
const timeoutMs = 5_000;
const patienceMs = 120_000;
const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

export class Application {
  /** The acknowledged writes. After a restore, set it to its earlier value. */
  expected: Record<string, string> = {};
  #count = 0;
  /** By their endpoints. */
  readonly #clients = new Map<string, GrpcClient>();

  constructor(private readonly options: ClientOptions) {}

  /** Writes before, during and after `operation`, and then checks the data. */
  async writeDuring(operation: () => Promise<unknown>): Promise<void> {
    const done = new AbortController();
    const keepWriting = async (): Promise<void> => {
      for (; !done.signal.aborted; await Bun.sleep(100)) await this.#write();
    };
    await this.#write();
    await Promise.all([keepWriting(), operation().finally(() => done.abort())]);
    await this.#write();
    await this.check();
  }

  /** Each member must have the expected keys and values, and no others. */
  async check(endpoints = this.options.endpoints): Promise<void> {
    const range = { key: Buffer.from(prefix), rangeEnd: Buffer.from(`${prefix}~`) };
    for (const endpoint of endpoints) {
      const { kvs } = await this.#retry([endpoint], (client) => client.call("range", range, { timeoutMs }));
      expect(Object.fromEntries(kvs.map(({ key, value }) => [text(key), text(value)]))).toEqual(
        this.expected,
      );
    }
  }

  /** Every third write replaces an earlier value. */
  async #write(): Promise<void> {
    const count = this.#count++;
    const [key, value] = [prefix + (count % 3 === 0 ? count / 3 : count), `plain value ${count}`];
    const put = { key: Buffer.from(key), value: Buffer.from(value) };
    await this.#retry(this.options.endpoints, (client) => client.call("put", put, { timeoutMs }));
    this.expected[key] = value;
  }

  /** A write with an unknown outcome is repeated too, so that the expected data is never ambiguous. */
  async #retry<Result>(
    endpoints: readonly string[],
    call: (client: GrpcClient) => Promise<Result>,
  ): Promise<Result> {
    for (const endMs = performance.now() + patienceMs; ; await Bun.sleep(250)) {
      const name = endpoints.join();
      const client = this.#clients.get(name) ?? new GrpcClient({ ...this.options, endpoints });
      this.#clients.set(name, client);
      try {
        return await call(client);
      } catch (error) {
        if (!(error instanceof StoreError) || performance.now() > endMs) throw error;
        client.close();
        this.#clients.delete(name);
      }
    }
  }

  [Symbol.dispose](): void {
    for (const client of this.#clients.values()) client.close();
  }
}
