/** This member's own store, with the permissions of a caller. Its reads are local, so a forecast needs no leader. */
import type { Call } from "../../api/call";
import { pacer } from "../../api/pacer";
import { emptyBytes } from "../../base/bytes";
import { refuse } from "../../base/errors";
import type { MemberWith } from "../../member/member";
import { prefixEndOf } from "../../state/mvcc/listing";
import { recordValue } from "../../state/mvcc/record";
import type { StateMachine } from "../../state/state-machine";
import type { OpenedSnapshot } from "../../storage/jobs/opened-snapshot";
import type { JobContext } from "../jobs";
import { batchBytesMax, batchKeysMax } from "../kv/batches";
import { spaceOf } from "./quota-space";
import type { Current, ReadableStore, Store } from "./store";
import { type OnCommit, WriteBack } from "./write-back";

export function currentOf({ store }: StateMachine, key: string, withValue: boolean): Current | undefined {
  const entry = store.index.find(key);
  if (entry?.live !== true) return undefined;
  const value = withValue ? recordValue(store.rows.readOnce(entry.sequence)) : emptyBytes;
  return { value, lease: entry.lease?.id ?? 0n, modRevision: BigInt(entry.main) };
}

const listedKeysMax = 256;

/** Reads without checking permissions. */
export function readerOf(state: StateMachine): ReadableStore {
  const pace = pacer();
  return {
    async read(keys, withValues) {
      const versions: (Current | undefined)[] = [];
      for (const key of keys) {
        await pace();
        versions.push(currentOf(state, key, withValues));
      }
      return versions;
    },
    async *list(prefix) {
      for (let [low, isDone] = [prefix, false]; !isDone; await pace()) {
        const keys: string[] = [];
        state.store.index.walk(low, prefixEndOf(prefix), (key) => keys.push(key) < listedKeysMax);
        for (const key of keys) {
          const version = currentOf(state, key, true);
          if (version !== undefined) yield { key, value: version.value };
        }
        [low, isDone] = [`${keys.at(-1)}\0`, keys.length < listedKeysMax];
      }
    },
    hasLease: (id) => state.leases.info(id) !== undefined,
  };
}

/**
 * Transactions are not canceled with `call`, because a canceled job must still release its Leases. The caller must have
 * checked the size of values that come from a client.
 */
export function memberStore(
  member: MemberWith<"health" | "requests" | "state">,
  { caller, remote }: Call,
  isRestore = false,
): Store {
  function requireReadable(low: string, high: string | undefined): void {
    const refusal =
      caller.kind === "member" ? undefined : member.state.auth.refusalOf(caller, { low, high }, "read");
    if (refusal !== undefined) throw refuse(refusal);
    member.health.consistency.requireReadable();
  }
  return {
    async read(keys, withValues) {
      for (const key of keys) requireReadable(key, `${key}\0`);
      return readerOf(member.state).read(keys, withValues);
    },
    list(prefix) {
      requireReadable(prefix, prefixEndOf(prefix));
      return readerOf(member.state).list(prefix);
    },
    hasLease: (id, evenIfForbidden = false) =>
      member.state.leases.info(id) !== undefined &&
      (evenIfForbidden || member.state.refusalOfLease(caller, id, "write") === undefined),
    async commit(value) {
      const author = { caller, remote, isRestore, isBounded: true };
      const { response, revision } = await member.write({ case: "txn", value }, "txn", author);
      return response.succeeded ? BigInt(revision) : undefined;
    },
  };
}

/** For a restore or an undelete, which only the database quota limits. */
export function restoredStore(
  member: MemberWith<"health" | "requests" | "space" | "state">,
  call: Call,
): Required<Store> {
  return { ...memberStore(member, call, true), space: () => spaceOf(member) };
}

/** The writer of a job that takes its `total` keys from a preview. */
export function jobWriteBack(
  store: Store,
  job: JobContext,
  total: number,
  snapshot: OpenedSnapshot,
  onCommit?: OnCommit,
): WriteBack {
  const run: WriteBack = new WriteBack(store, {
    checkpoint: () => requireActive(job),
    onProgress: () => job.progress(Math.min(run.tally.done, total), total),
    onCommit,
    async *reread(keys) {
      for await (const records of snapshot.records(keys, batchKeysMax, batchBytesMax))
        yield* records.map((record) => recordValue(record));
    },
  });
  return run;
}

export function requireActive(call: Pick<Call, "canceled">): void {
  if (call.canceled) throw refuse("canceled");
}
