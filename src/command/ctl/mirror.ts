/** `make-mirror`: copies keys to another cluster, and then keeps copying every change to them. */
import { GrpcClient } from "../../client/grpc-client";
import { pagesOf } from "../../client/pages";
import { cancelReasonOf, eventType, Watcher } from "../../client/watcher";
import type { Event } from "../../proto/gen/etcd/kv_pb";
import { bytesOf } from "../framework/byte-text";
import { printLines } from "../framework/output";
import { withProgress } from "../framework/progress";
import { exit, failsWith } from "./failure";
import { notBoth, prefixRange } from "./keys";
import type { Session } from "./session";
import { deleteOperation, type Operation, putOperation } from "./txn";

const reportMs = 30_000;

class Mirror {
  changes = 0;

  constructor(
    private readonly source: GrpcClient,
    private readonly destination: GrpcClient,
    private readonly prefix: string,
    private readonly newPrefix: string,
  ) {}

  #moved(key: Uint8Array): Buffer {
    return Buffer.concat([bytesOf(this.newPrefix), key.subarray(bytesOf(this.prefix).length)]);
  }

  /** Copies all keys under the prefix. Returns the source's revision at which they were read. */
  async copy(report: (done: number, total: number) => void): Promise<bigint> {
    let revision = 0n;
    let total = 0;
    for await (const { header, count, kvs } of pagesOf(this.source, prefixRange(this.prefix), {})) {
      revision ||= header!.revision;
      total ||= Number(count);
      for (const { key, value } of kvs) {
        await this.destination.call("put", { key: this.#moved(key), value });
        report(++this.changes, total);
      }
    }
    return revision;
  }

  #operationOf({ type, kv }: Event): Operation {
    const key = this.#moved(kv!.key);
    return type === eventType.put ? putOperation({ key, value: kv!.value }) : deleteOperation({ key });
  }

  /** Mirrors each revision as one transaction, or as several if it is too large. */
  async follow(startRevision: bigint, operationsMax: number): Promise<void> {
    for await (const response of new Watcher(this.source, { ...prefixRange(this.prefix), startRevision })) {
      if (response.canceled) throw new Error(cancelReasonOf(response));
      for (const events of Map.groupBy(response.events, ({ kv }) => kv!.modRevision).values()) {
        while (events.length > 0) {
          const success = events.splice(0, operationsMax).map((event) => this.#operationOf(event));
          await this.destination.call("txn", { success });
          this.changes += success.length;
        }
      }
    }
  }
}

async function reportChanges(mirror: Mirror): Promise<never> {
  for (;;) {
    await Bun.sleep(reportMs);
    printLines([String(mirror.changes)]);
  }
}

export async function makeMirror(session: Session): Promise<void> {
  const { line } = session;
  const [endpoint] = session.exactly(1, "make-mirror takes one destination argument");
  if (line.isOn("no-dest-prefix") && line.text("dest-prefix") !== "")
    throw notBoth("dest-prefix", "no-dest-prefix");
  const source = await session.lastingClient();
  const destination = new GrpcClient(await session.clientOptions(endpoint, "dest-"));
  await destination.logIn(session.limited).catch(failsWith(exit.connection));
  const prefix = line.text("prefix");
  const mirror = new Mirror(
    source,
    destination,
    prefix,
    line.isOn("no-dest-prefix") ? "" : line.text("dest-prefix") || prefix,
  );
  const work = async () => {
    const startRevision =
      line.number("rev") > 1n
        ? line.number("rev")
        : (await withProgress((report) => mirror.copy(report))) + 1n;
    await mirror.follow(startRevision, Number(line.number("max-txn-ops")) || Infinity);
  };
  await Promise.race([work(), reportChanges(mirror)]);
}
