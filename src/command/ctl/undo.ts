/** `restore --prefix` and `restore --rev A..B`: undoes the changes between two points in history. */
import { plural } from "../../base/text/format";
import type { TxnRequest } from "../../proto/gen/etcd/rpc_pb";
import { isTooLarge } from "../../service/kv/batches";
import { skippedLocksText } from "../../service/restore/wording";
import { type Change, planRevert } from "../../service/write-back/revert";
import { WriteBack } from "../../service/write-back/write-back";
import { bytesOf } from "../framework/byte-text";
import { quote } from "../framework/go-text";
import { complain } from "../framework/output";
import { withProgress } from "../framework/progress";
import { safe } from "../inspect/screen";
import { RemoteStore } from "../remote-store";
import { newerKeysLines } from "../restore/scope";
import { changesBetween, pointsOf, rangeOf, type Scope } from "./comparison";
import { badArguments } from "./failure";
import type { Point } from "./history-point";
import { requestJson } from "./rest";
import type { Session } from "./session";
import { applyAll, checkProtection, confirmWrites, requireComplete, showDryRun, writesAmong } from "./steps";
import type { RewriteResultJson } from "../../rest/operations/rewrites";

/** Falls back to `POST /keys/undo` for a key whose old value exceeds the request limit. */
export class UndoStore extends RemoteStore {
  constructor(
    private readonly session: Session,
    private readonly points: readonly [Point, Point],
  ) {
    super(session);
  }

  override async commit(txn: TxnRequest): Promise<bigint | undefined> {
    try {
      return await super.commit(txn);
    } catch (error) {
      const { request } = txn.success[0]!;
      if (txn.success.length > 1 || request.case !== "requestPut" || !isTooLarge(error)) throw error;
      const { key } = request.value;
      // A job on the member would wait for the Leases that this command holds.
      if (!(await this.#undo(key, true)).atomic) throw tooLarge(key);
      const { written, revision } = await this.#undo(key, false);
      return written === "1" ? BigInt(revision) : undefined;
    }
  }

  async #undo(key: Uint8Array, dryRun: boolean): Promise<RewriteResultJson> {
    const key64 = Buffer.from(key).toString("base64");
    const [from, to] = this.points.map(({ moment, revision }) => moment ?? String(revision));
    const response = await requestJson(
      this.session,
      {
        method: "POST",
        path: "/keys/undo",
        body: { prefix64: key64, keys: [{ key64 }], from, to, dryRun },
        isReadOnly: dryRun,
      },
      `restoring the large value of ${quote(key)}`,
      "The value exceeds the request limit; increase --max-request-bytes.",
    );
    return response as RewriteResultJson;
  }
}

export const tooLarge = (key: Uint8Array): Error =>
  new Error(`${quote(key)} is too large to send; use "keelson restore --only-key"`);

/** `deletes` says whether the undo deletes a key. */
function newerKeysNotes(session: Session, { isPrefix, name }: Scope, to: bigint, deletes: boolean): string[] {
  const hasEnd = /\.\../.test(session.line.text("rev"));
  // Without an end, the run after a dry run also deletes the keys that are created under the prefix until then.
  const areKept = !deletes && (hasEnd || !isPrefix);
  const notes = newerKeysLines({ kind: isPrefix ? "prefix" : "key", name: bytesOf(name) }, areKept);
  if (hasEnd && (deletes || isPrefix)) notes.push(`Keys written after revision ${to} are excluded.`);
  if (!areKept) notes.push("To keep newer keys, use keelson restore with --keep-added.");
  return notes;
}

export async function undo(session: Session, scope: Scope): Promise<void> {
  const points = await pointsOf(session, scope);
  const [from, to] = [points[0].revision, points[1].revision];
  if (to < from) throw badArguments(`--rev: revision ${from} is later than revision ${to}`);
  const store = new UndoStore(session, points);
  async function* changes(report: (done: number, total: number) => void): AsyncGenerator<Change> {
    for await (const { key, before, after } of changesBetween(session, scope, points, report))
      yield { key, old: before, base: after?.modRevision ?? 0n };
  }
  const steps = await withProgress((report) => Array.fromAsync(planRevert(changes(report), store)));
  const forecast = await new WriteBack(store).forecast(steps);
  const { modified, expired, lock } = forecast.groups;
  if (modified.count > 0) complain(`Skipping ${plural(modified.count, "key")} modified after revision ${to}`);
  if (expired.count > 0)
    complain(`Skipping ${plural(expired.count, "key")} whose lease has expired or is inaccessible`);
  if (lock.count > 0) complain(`Skipping ${skippedLocksText(lock.count)}`);
  for (const note of forecast.notes) complain(safe(note));
  const writes = writesAmong(steps, forecast);
  const deletes = writes.some(({ value }) => value === undefined);
  if (scope.isPrefix && deletes) await checkProtection(session, rangeOf(scope), writes);
  const notes = newerKeysNotes(session, scope, to, deletes);
  if (session.line.isOn("dry-run")) return showDryRun(session, writes, { skipped: forecast.skipped }, notes);
  if (scope.isPrefix && writes.length > 0)
    await confirmWrites(
      session,
      writes,
      `Restore ${plural(writes.length, "key")} to revision ${from}?`,
      notes,
    );
  const tally = await applyAll(store, steps, { total: writes.length, verb: "restored", skipsModified: true });
  const { revision, skipped, groups } = tally;
  const changedMeanwhile = groups.modified.count + groups.expired.count - modified.count - expired.count;
  if (changedMeanwhile > 0)
    complain(`Skipped ${plural(changedMeanwhile, "key")} whose value or lease changed during the restore`);
  session.show({
    json: { reverted: tally.written, skipped, revision },
    simple: () => [
      revision === undefined
        ? skipped === 0
          ? "Nothing to restore"
          : "No keys were restored"
        : `Restored ${plural(tally.written, "key")} at revision ${revision}`,
    ],
  });
  requireComplete(tally, skipped, "restored");
}
