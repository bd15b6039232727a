/** @jsxImportSource #console */
/** Saves an edited or restored value. The write only succeeds if nobody has changed the key in the meantime. */
import { create } from "@bufbuild/protobuf";
import { Problem } from "../../../api/http/problem";
import { isRefusal, refuse } from "../../../base/errors";
import { planStep } from "../../../bulk/rewrites";
import { getKey, guarded, putOp, unchanged } from "../../../bulk/store";
import { isAtomic, writeAtomically } from "../../../bulk/write-job";
import type { WritePlan } from "../../../bulk/write-plan";
import type { KeyValue } from "../../../proto/gen/etcd/kv_pb";
import { PutRequestSchema } from "../../../proto/gen/etcd/rpc_pb";
import { planVersion, releasedLockText, withoutLeaseWarning } from "../../../service/write-back/revert";
import type { Step } from "../../../service/write-back/step";
import { plainLine } from "../../../values/visible";
import { Commands } from "../../components/values";
import { grantStep } from "../../lease-steps";
import type { Action, Outcome, PageRequest, PostRequest } from "../../page";
import { fieldProblem } from "../../refusal";
import { ctl } from "./commands";
import { conflictContent } from "./conflict";
import { type Draft, draftOf, isSame, keepsLease, postsDraft } from "./draft";
import { keyHref } from "./list-url";
import { previewContent, putCommands, reviewContent, valueInFile } from "./review";
import { carryOut, scriptOf, wayBackScript } from "./write";

/** Plans the restore of an old version. Throws a Problem if a rule forbids it. */
export async function planOfVersion(
  request: PageRequest,
  old: KeyValue,
  base: bigint,
): Promise<WritePlan & Pick<Step, "dropsLease">> {
  const step = await planVersion(old, base, request.services.browser.storeOf(request.call));
  const plan = await planStep(request, step);
  const refusal = step.skip === "lock" ? releasedLockText : plan.objects?.forecast.refusal;
  if (refusal === undefined) return { ...plan, dropsLease: step.dropsLease === true };
  throw new Problem("unprocessable", `This version cannot be restored: ${refusal}.`);
}

interface Saved {
  /** Undefined if the key has changed meanwhile. */
  readonly revision: number | undefined;
  readonly lease?: bigint | undefined;
  readonly dropsLease?: boolean | undefined;
}

async function restore(request: PostRequest, plan: WritePlan & Pick<Step, "dropsLease">): Promise<Saved> {
  const revision = plan.writes.length === 0 ? undefined : await writeAtomically(request, plan);
  return { revision, lease: plan.writes.at(0)?.lease, dropsLease: plan.dropsLease };
}

async function save(request: PostRequest, draft: Draft, ignoreLease: boolean): Promise<Saved> {
  const { services, call } = request;
  const { key, value, base, ttl, hasRollback } = draft;
  const put = async (lease: bigint): Promise<{ revision: number; lease: bigint }> => {
    if (hasRollback) {
      const message = create(PutRequestSchema, { key, value, ignoreLease, lease });
      return {
        ...(await services.rollbacks.put(message, { ifModRevision: base, seconds: 300 }, call)),
        lease,
      };
    }
    const answer = await guarded(request, [unchanged(key, base)], [putOp(key, value, ignoreLease, lease)]);
    if (!answer.succeeded) throw refuse("keyChanged");
    return { revision: Number(answer.header!.revision), lease };
  };
  try {
    return ttl === undefined
      ? await put(draft.lease ?? 0n)
      : (await services.ttlLeases.put(key, ttl, call, put)).result;
  } catch (error) {
    if (isRefusal(error, "keyChanged")) return { revision: undefined };
    throw error;
  }
}

export const saveValue: Action = {
  ...postsDraft,
  path: "/key/save",
  review: reviewContent,
  async run(request): Promise<Outcome> {
    await request.services.browser.confirm();
    const draft = await draftOf(request);
    if (draft.hasRollback && draft.base !== 0n && (draft.ttl ?? draft.lease) !== undefined)
      throw fieldProblem(
        "way-back",
        "A rollback cannot be combined with a new TTL or lease, because the key could expire before it is restored.",
      );
    const before = await getKey(request, draft.key);
    if ((before.kv?.modRevision ?? 0n) === draft.base && isSame(draft, before.kv)) {
      return { kind: "page", content: await previewContent(request, draft, before.kv) };
    }
    const plan = draft.old && (await planOfVersion(request, draft.old, draft.base));
    if (plan?.objects !== undefined && !isAtomic(request, plan))
      return carryOut(request, { ...plan, title: "Restore", done: "restored" });
    const saved = plan
      ? await restore(request, plan)
      : await save(request, draft, keepsLease(draft, before.kv));
    if (saved.revision === undefined) {
      const { kv } = await getKey(request, draft.key);
      return { kind: "page", content: await conflictContent(request, draft, kv) };
    }
    return savedOutcome(request, draft, before.kv, saved);
  },
};

function savedOutcome(
  request: PostRequest,
  draft: Draft,
  before: KeyValue | undefined,
  { revision, lease = 0n, dropsLease }: Saved,
): Outcome {
  const ignoreLease = keepsLease(draft, before);
  const write = { ...draft, lease: ignoreLease ? before!.lease : lease };
  const restoresLease = draft.old !== undefined && lease !== 0n && !ignoreLease;
  const same = draft.hasRollback || restoresLease ? [] : putCommands(request, draft, before);
  const put = draft.hasRollback ? wayBackScript(request, write) : scriptOf(request, [write]);
  // A put with no CLI equivalent is recorded as a shell comment. Omit the lease grant in that case, so that the
  // step consists only of the comment and the script stops there.
  const grants = draft.ttl !== undefined && !put.startsWith("#");
  return {
    kind: "done",
    to: keyHref(draft.key),
    command: grants ? `${grantStep(ctl(request, `lease grant ${draft.ttl}`)!, lease)}\n${put}` : put,
    notice: {
      tone: dropsLease ? "warn" : "ok",
      text: `${draft.base === 0n ? "Created" : "Saved"} at revision ${revision}: ${plainLine(draft.key, 120)}${dropsLease ? `; ${withoutLeaseWarning}` : ""}`,
      body: <Commands note={valueInFile} of={same} />,
    },
  };
}
