/** Creates the keys of a plan, stage by stage. A key that exists by then is not changed. */
import { pacer } from "../../api/pacer";
import { fromBinaryString } from "../../base/bytes";
import type { TxnRequest } from "../../proto/gen/etcd/rpc_pb";
import { stages } from "../../values/kubernetes/undelete-rules";
import { type Tally, txnOf, type Write } from "../kv/batches";
import type { Version } from "./key-source";
import type { Remark, UndeletePlan } from "./plan";
import type { Present } from "./surroundings";
import { shown } from "./target";
import { checkingSpace, isLarge } from "../restore/quota-space";
import { WriteBack } from "../restore/write-back";

/**
 * How long API servers get to start serving a restored definition, and the garbage collector to see a restored owner.
 * Until then, it would delete the dependents again.
 */
const settleMs = 1_000;
/** The garbage collector looks for new kinds every 30 seconds, and retries a failed watch after up to 60. */
const rewatchMs = 65_000;

export interface PlanWriter {
  /** Yields the old versions of `keys`, in that order. */
  read(keys: readonly string[]): AsyncIterable<Version> | Iterable<Version>;
  /** Runs a transaction, and returns whether its conditions held. */
  commit(txn: TxnRequest): Promise<boolean>;
  progress(): void;
  space: Present["space"];
  /** If set, collects the writes that are too large for the store, instead of failing. */
  readonly oversized?: Write[];
}

export const createdKeysOf = (plan: UndeletePlan): number =>
  plan.stages.reduce((sum, { length }) => sum + length, 0);

/** Returns the objects that were not written because their owner or claim was skipped. */
export async function writePlan(plan: UndeletePlan, writer: PlanWriter, tally: Tally): Promise<Remark[]> {
  async function* writesOf(keys: readonly string[]): AsyncGenerator<Write> {
    for await (const { key, value, lease } of writer.read(keys))
      yield { key: fromBinaryString(key), value, lease, base: 0n };
  }
  const commit = checkingSpace(writer.commit, writer.space, () => isLarge(plan.bytes, plan.space));
  const { dependencies } = plan;
  const writeBack = new WriteBack({
    dependencies,
    commit,
    tally,
    onProgress: writer.progress,
    oversized: writer.oversized,
    // The plan has checked the dependencies that it does not create.
    isPresent: ({ key }) => !dependencies.has(key),
  });
  const pace = pacer();
  let previous: number | undefined;
  for (const [stage, keys] of plan.stages.entries()) {
    if (keys.length === 0) continue;
    await pause(pauseMsBetween(previous, stage), writer);
    const [objects, others]: [string[], string[]] = [[], []];
    for (const key of keys) {
      (dependencies.has(key) ? objects : others).push(key);
      await pace();
    }
    await writeBack.writeObjects(objects, writesOf);
    if (others.length > 0) await writeBack.writeOthers(writesOf(others));
    previous = stage;
  }
  return Array.from(writeBack.withheld, ([key, needed]) => ({
    key,
    text: `it needs ${shown(needed)}, which was not restored`,
  }));
}

function pauseMsBetween(previous: number | undefined, stage: number): number {
  if (stage === stages.ofUnwatchedOwners) return rewatchMs;
  if (previous === undefined) return 0;
  return previous === stages.definitions || stage >= stages.ofClusterOwners ? settleMs : 0;
}

async function pause(durationMs: number, writer: PlanWriter): Promise<void> {
  for (let leftMs = durationMs; leftMs > 0; leftMs -= settleMs) {
    // An empty transaction changes nothing, but fails once the undelete is canceled.
    if (leftMs < durationMs) await writer.commit(txnOf([]));
    await Bun.sleep(settleMs);
  }
}
