/** `restore --prefix` and `restore --rev A..B`: undoes the changes between two points in history. */
import { plural } from "../../base/text/format";
import { wasRefused } from "../../client/grpc-client";
import { inBatches, Tally, withinRate, type Write, writeAll } from "../../service/kv/batches";
import { revertOf } from "../../service/restore/revert";
import { skippedDependentsText, skippedLocksText } from "../../service/restore/wording";
import { bytesOf } from "../framework/byte-text";
import { Failure } from "../framework/failure";
import { quote } from "../framework/go-text";
import { complain } from "../framework/output";
import { withProgress } from "../framework/progress";
import { newerKeysLines } from "../restore/scope";
import { changesBetween, pointsOf, rangeOf, type Scope } from "./comparison";
import { badArguments } from "./failure";
import type { Point } from "./history-point";
import { ObjectUndo } from "./object-undo";
import { requestJson, restClientOf } from "./rest";
import type { Session } from "./session";
import { applyAll, checkProtection, confirmWrites, readAll, showDryRun } from "./steps";
import type { RewriteResultJson } from "../../rest/operations/rewrites";

/** The exit code if keys were skipped, as in `keelson restore`. */
const skippedExitCode = 3;

/** Whether a lease exists, and the user may use it. That requires access to the keys that are attached to it. */
export async function hasLease(session: Session, ID: bigint): Promise<boolean> {
  try {
    return (await withinRate(() => session.call("leaseTimeToLive", { ID, keys: true }))).TTL >= 0n;
  } catch (error) {
    if (wasRefused(error, "permissionDenied")) return false;
    throw error;
  }
}

/**
 * Has the member revert a key whose old value is too large to send. Returns the new revision, or undefined if the key
 * was skipped.
 */
export async function undoOnMember(
  session: Session,
  key: Uint8Array,
  points: readonly [Point, Point],
): Promise<bigint | undefined> {
  const key64 = Buffer.from(key).toString("base64");
  const [from, to] = points.map(({ moment, revision }) => moment ?? String(revision));
  const response = await requestJson(
    await restClientOf(session),
    { method: "POST", path: "/keys/undo", body: { prefix64: key64, keys: [{ key64 }], from, to } },
    `restoring the large value of ${quote(key)}`,
    "it exceeds the request limit; increase --max-request-bytes",
  );
  // A single key is always written at once, never by a job.
  const { written, revision } = response as RewriteResultJson;
  return written === "1" ? BigInt(revision) : undefined;
}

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
  const leases = new Map<bigint, Promise<boolean>>();
  const isUsable = (id: bigint) => leases.getOrInsertComputed(id, () => hasLease(session, id));
  const [writes, tally] = [[] as Write[], new Tally()];
  const objects = new ObjectUndo(session);
  let locks = 0;
  async function* changes(report: (done: number, total: number) => void) {
    for await (const { key, before, after } of changesBetween(session, scope, points, report)) {
      await objects.add(key, before?.value, after?.value);
      yield {
        key,
        value: before?.value,
        old: before,
        base: after?.modRevision ?? 0n,
        leaseNow: after?.lease,
      };
    }
  }
  await withProgress((report) =>
    inBatches(changes(report), async (batch) => {
      const current = await readAll(
        session,
        batch.map(({ key }) => key),
        true,
      );
      for (const [at, change] of batch.entries()) {
        const revert =
          (current[at]?.modRevision ?? 0n) === change.base ? await revertOf(change, isUsable) : "modified";
        if (typeof revert === "string") {
          if (revert === "lock") locks++;
          else tally.skip(change.key, revert);
          objects.markSkipped(change.key);
        } else writes.push(revert);
      }
    }),
  );
  if (tally.modified > 0) complain(`Skipping ${plural(tally.modified, "key")} modified after revision ${to}`);
  if (tally.expired > 0)
    complain(`Skipping ${plural(tally.expired, "key")} whose lease has expired or is inaccessible`);
  if (locks > 0) complain(`Skipping ${skippedLocksText(locks)}`);
  const deletes = writes.some(({ value }) => value === undefined);
  if (scope.isPrefix && deletes) await checkProtection(session, rangeOf(scope), writes);
  const notes = newerKeysNotes(session, scope, to, deletes);
  if (session.line.isOn("dry-run"))
    return showDryRun(session, writes, { skipped: tally.modified + tally.expired + locks }, notes);
  if (scope.isPrefix && writes.length > 0)
    await confirmWrites(
      session,
      writes,
      `Restore ${plural(writes.length, "key")} to revision ${from}?`,
      notes,
    );
  const options = {
    total: writes.length,
    verb: "restored",
    skipsModified: true,
    writeLarge: (key: Uint8Array) => undoOnMember(session, key, points),
    write: objects.isNeeded ? objects.write : writeAll,
  };
  const revision = (await applyAll(session, writes, tally, options)) || undefined;
  const { withheld } = objects;
  const skipped = tally.modified + tally.expired + locks + withheld.length;
  const changedMeanwhile = writes.length - tally.written - withheld.length;
  if (changedMeanwhile > 0)
    complain(`Skipped ${plural(changedMeanwhile, "key")} whose value or lease changed during the restore`);
  if (withheld.length > 0)
    complain(`Skipped ${skippedDependentsText(withheld.length)}, such as ${quote(withheld[0]!)}`);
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
  if (skipped > 0) throw new Failure(skippedExitCode, `${plural(skipped, "key")} could not be restored`);
}
