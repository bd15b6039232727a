/** Applies planned writes: in one transaction, or in a background job. */
import { refuse } from "../base/errors";
import { fromBinaryString } from "../base/bytes";
import type { JobView } from "../service/jobs";
import { sizeOfAll, txnOf } from "../service/kv/batches";
import { requireActive } from "../service/write-back/member-store";
import type { ObjectsResult } from "../service/write-back/tally";
import { WriteBack } from "../service/write-back/write-back";
import { plainLine } from "../values/visible";
import { type PlannedWrites, stepsOf } from "./planned-objects";
import type { ServiceAccess } from "./store";

const namedKeysMax = 20;
const kind = "write keys";
/** A batch is copied while it is encoded, replicated and applied. */
const batchMemoryBytes = 8 * 1024 ** 2;

export interface WriteJobResult extends ObjectsResult {
  readonly written: number;
  /** The number of keys that were skipped because they changed after the plan was made. */
  readonly conflicts: number;
  readonly firstConflicts: readonly string[];
  /** Counts keys whose lease has expired, Kubernetes Leases, and the keys in `WriteJobOptions.skipped`. */
  readonly skipped?: number;
  readonly revision: string;
}

interface WriteJobOptions {
  readonly skipped?: number;
  /** Whether the job writes only while a client polls it. A command that is killed cannot cancel its job. */
  readonly isAttended?: boolean;
}

/** Objects need the order and the pause of `WriteBack`, unless there is only one and no rule applies to it. */
export function isAtomic(
  { services: { browser } }: ServiceAccess,
  { writes, objects }: PlannedWrites,
): boolean {
  if (objects !== undefined)
    return writes.length === 1 && objects.forecast.written === 1 && objects.forecast.notes.length === 0;
  const operations = writes.length * (writes.at(0)?.source === undefined ? 1 : 2);
  if (writes.length === 1) return true;
  // The count is checked first, because adding up the sizes of a long list would block the event loop.
  return browser.fitsOneStep(operations, 0) && browser.fitsOneStep(operations, sizeOfAll(writes));
}

/** Requires {@link isAtomic}. Returns the revision, or undefined if a key has changed, and nothing was written. */
export async function writeAtomically(
  { services, call }: ServiceAccess,
  { writes }: PlannedWrites,
): Promise<number | undefined> {
  const { response, revision } = await services.browser.writeInOneStep(txnOf(writes), call);
  return response.succeeded ? revision : undefined;
}

export function startWriteJob(
  { services, call }: ServiceAccess,
  plan: PlannedWrites,
  { skipped, isAttended = false }: WriteJobOptions = {},
): JobView<WriteJobResult> {
  // After a failed job, a client would have to assume that some keys were written.
  const readOnly = services.rights.readOnlyRefusalOf("keys");
  if (readOnly !== undefined) throw refuse(readOnly);
  return services.jobs.start(kind, call, async (context): Promise<WriteJobResult> => {
    // Planning took most of the memory. A job can last long, and should not keep other requests waiting.
    const { writes, objects } = plan;
    if (writes.bytes !== undefined && objects === undefined)
      context.memory?.shrink(writes.bytes + batchMemoryBytes);
    const run: WriteBack = new WriteBack(services.browser.storeOf(context), {
      ignoresObjects: objects === undefined,
      async checkpoint() {
        if (isAttended) await services.jobs.untilPolled(context);
        requireActive(context);
      },
      onProgress: () => context.progress(run.tally.written, writes.length),
    });
    context.progress(0, writes.length);
    const tally = await run.write(stepsOf(writes, objects?.unwritten));
    const { modified, expired, live } = tally.groups;
    const unwritten = expired.count + live.count;
    return {
      written: tally.written,
      conflicts: modified.count,
      firstConflicts: modified.first.slice(0, namedKeysMax).map((key) => plainLine(fromBinaryString(key))),
      ...((skipped !== undefined || unwritten > 0) && { skipped: (skipped ?? 0) + unwritten }),
      ...tally.objectsResult,
      revision: String(services.store.revision),
    };
  });
}

/**
 * Throws unless the caller may see and cancel the job. Users without the root role may access only their write jobs.
 */
export function checkJobAccess({ services: { jobs, rights }, call }: ServiceAccess, id: string): void {
  const isOwn = jobs.get(id)?.kind === kind && jobs.userOf(id) === call.caller.user;
  if (!isOwn && !rights.of(call).root) throw refuse("permissionDenied");
}
