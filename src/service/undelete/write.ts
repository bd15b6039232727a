/** Creates the keys of a plan, stage by stage. A key that exists by then is not changed. */
import { fromBinaryString } from "../../base/bytes";
import type { TxnRequest } from "../../proto/gen/etcd/rpc_pb";
import { stages } from "../../values/kubernetes/undelete-rules";
import { type Tally, type Write, writeAll } from "../kv/batches";
import type { Version } from "./key-source";
import type { UndeletePlan } from "./plan";

/**
 * How long API servers get to start serving a restored definition. Until they do, they tell the garbage collector that
 * its resources do not exist, and it would delete their dependents again.
 */
const definitionSettleMs = 1_000;

export interface PlanWriter {
  /** Yields the old versions of `keys`, in that order. */
  read(keys: readonly string[]): AsyncIterable<Version> | Iterable<Version>;
  /** Runs a transaction, and returns whether its conditions held. */
  commit(txn: TxnRequest): Promise<boolean>;
  progress(): void;
  /** If set, collects the writes that are too large for the store, instead of failing. */
  readonly oversized?: Write[];
}

export const createdKeysOf = (plan: UndeletePlan): number =>
  plan.stages.reduce((sum, { length }) => sum + length, 0);

export async function writePlan(plan: UndeletePlan, writer: PlanWriter, tally: Tally): Promise<void> {
  async function* writesOf(keys: readonly string[]): AsyncGenerator<Write> {
    for await (const { key, value, lease } of writer.read(keys))
      yield { key: fromBinaryString(key), value, lease, base: 0n };
  }
  let mustSettle = false;
  for (const [stage, keys] of plan.stages.entries()) {
    if (keys.length === 0) continue;
    if (mustSettle) await Bun.sleep(definitionSettleMs);
    await writeAll(writesOf(keys), writer.commit, tally, writer.progress, writer.oversized);
    mustSettle = stage === stages.definitions;
  }
}
