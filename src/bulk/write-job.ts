/** Applies planned writes in a background job. */
import { refuse } from "../base/errors";
import type { TxnRequest } from "../proto/gen/etcd/rpc_pb";
import type { JobView } from "../service/jobs";
import { Tally, type WriteList, writeAll } from "../service/kv/batches";
import { plainLine } from "../values/visible";
import type { ServiceAccess } from "./store";

const kind = "write keys";
/** A batch is copied while it is encoded, replicated and applied. */
const batchMemoryBytes = 8 * 1024 ** 2;

export interface WriteJobResult {
  readonly written: number;
  /** The number of keys that were skipped because they changed after the plan was made. */
  readonly conflicts: number;
  readonly firstConflicts: readonly string[];
  /** The number of keys that the plan left out, unless the response reports them, or whose lease has expired since. */
  readonly skipped?: number;
  readonly revision: string;
}

interface WriteJobOptions {
  readonly skipped?: number;
  /** Whether the job writes only while a client polls it. A command that is killed cannot cancel its job. */
  readonly isAttended?: boolean;
}

export function startWriteJob(
  { services, call }: ServiceAccess,
  writes: WriteList & { readonly bytes?: number },
  { skipped, isAttended = false }: WriteJobOptions = {},
): JobView<WriteJobResult> {
  // After a failed job, a client would have to assume that some keys were written.
  const readOnly = services.rights.readOnlyRefusalOf("keys");
  if (readOnly !== undefined) throw refuse(readOnly);
  return services.jobs.start(kind, call, async (context): Promise<WriteJobResult> => {
    // Planning took most of the memory. A job can last long, and should not keep other requests waiting.
    if (writes.bytes !== undefined) context.memory?.shrink(writes.bytes + batchMemoryBytes);
    const tally = new Tally();
    const commit = async (txn: TxnRequest): Promise<boolean> => {
      if (isAttended) await services.jobs.untilPolled(context);
      if (context.canceled) throw refuse("canceled");
      return (await services.browser.writeInOneStep(txn, context)).response.succeeded;
    };
    context.progress(0, writes.length);
    await writeAll(writes, commit, tally, () => context.progress(tally.written, writes.length));
    return {
      written: tally.written,
      conflicts: tally.modified,
      firstConflicts: tally.firstModified.map((key) => plainLine(key)),
      ...((skipped !== undefined || tally.expired > 0) && { skipped: (skipped ?? 0) + tally.expired }),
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
