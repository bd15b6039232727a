/** Checks that the source continues the standby's history, before a session changes any key. */
import type { Revision } from "../../base/ids";
import { isPartial, seenRevision } from "../../state/standby/record";
import { type Changes, Follower } from "../follower";
import { compactionAfter } from "../source";
import { callTimeoutMs } from "../store";
import type { SourceSnapshot } from "../target";
import { KeyComparison } from "./compare";
import { ownKeys, type StandbyHost, type StandbyView } from "./host";
import { type KeyVersion, versionOfKeyValue, versionOfRecord } from "./key-version";
import { Diverged, type Session } from "./session";

/** How many revisions a new watch repeats. If fewer than the minimum are available, all keys are compared instead. */
const overlapRevisions = { max: 100, min: 10 };
/** One revision can delete millions of keys. */
const checkedChangesPerRevision = 10;

/** A watch of the source, and the revisions after the standby's that it has already delivered. */
export interface CheckedWatch {
  readonly follower: Follower;
  readonly received: readonly Changes[];
}

/** Requires that the source can still read the standby's revision. The watch ends with the session. */
export async function openCheckedWatch(session: Session, view: StandbyView): Promise<CheckedWatch> {
  const { source, host } = session;
  const { revision } = view;
  // The watch starts above both compactions, because an older etcd omits the deletes of the compacted revision itself.
  const oldest = Math.max(1, revision - overlapRevisions.max, view.compactedRevision, view.lastBump);
  const after = Math.min(revision, (await compactionAfter(source, oldest)) ?? oldest);
  const follower = new Follower(source, after, { reconnects: false });
  source.signal.addEventListener("abort", () => follower[Symbol.dispose]());
  const received: Changes[] = [];
  while (received.length < revision - after) {
    const more = await follower.take(callTimeoutMs);
    if (more.length === 0) throw new Error("the source's watch has stalled");
    for (const changes of more) received.push(changes);
  }
  for (const changes of received.splice(0, revision - after)) await requireSameRevision(host, changes);
  if ((await source.count(revision)) !== view.keys)
    throw new Diverged(`the source has a different number of keys at revision ${revision}`);
  if (revision - after < overlapRevisions.min) {
    await host.report({ kind: "starting", text: "comparing all keys with the source's" });
    await new KeyComparison().run(session, "beforeFollowing");
  }
  follower.throwIfEnded();
  return { follower, received };
}

/**
 * A transaction can both put and delete a key, in either order. Only a key's last change shows its state after the
 * revision, and only its first shows whether it existed before.
 */
export async function requireSameRevision(host: StandbyHost, changes: Changes): Promise<void> {
  const checked = changes.slice(-checkedChangesPerRevision);
  for (const change of checked) {
    const isOfKey = ({ key }: Changes[number]) => Buffer.compare(key, change.key) === 0;
    if (checked.findLast(isOfKey) !== change) continue;
    const last = versionOfKeyValue(change);
    const hasExisted = changes.find(isOfKey)!.version === 0n;
    const isSame =
      Bun.deepEquals(await host.version(last.key, last.mod), last.version === 0 ? undefined : last) &&
      (!hasExisted || (await host.version(last.key, last.mod - 1)) !== undefined);
    if (!isSame) throw new Diverged(`revision ${last.mod} is a different write on the source`);
  }
}

/** Throws unless the standby's keys can be an earlier state of the snapshot. */
export async function checkSnapshot(
  host: StandbyHost,
  snapshot: SourceSnapshot,
  { record, revision }: StandbyView,
): Promise<void> {
  const survivors = survivorsIn(snapshot, revision, seenRevision(record, revision));
  const differs = () =>
    new Diverged(`the source's keys at or below revision ${revision} differ from the standby's`);
  // Only a compaction can have removed the deletion of a key that the snapshot lacks.
  const mayLackKeys = snapshot.compactedRevision > revision;
  for await (const own of ownKeys(host, revision)) {
    const theirs = survivors.get(own.key);
    survivors.delete(own.key);
    if (theirs === undefined ? !mayLackKeys : !succeeds(theirs, own, revision)) throw differs();
  }
  // A partial copy does not have the keys yet whose versions come later in the snapshot.
  const isExcused = ({ mod }: KeyVersion) => mod > revision && isPartial(record, revision);
  if (!survivors.values().every(isExcused)) throw differs();
}

/** Whether `theirs` is the version that the standby has at `revision`, or can be a later version of that key. */
function succeeds(theirs: KeyVersion, own: KeyVersion, revision: Revision): boolean {
  if (theirs.mod <= revision) return Bun.deepEquals(theirs, own);
  return theirs.create === own.create && theirs.version > own.version;
}

/**
 * The keys that existed at `revision`, as of the snapshot's oldest complete state that is not before `revision`.
 * Throws if the source was restored after revision `seen`.
 */
function survivorsIn(snapshot: SourceSnapshot, revision: Revision, seen: Revision): Map<string, KeyVersion> {
  const complete = Math.max(revision, snapshot.compactedRevision);
  const survivors = new Map<string, KeyVersion>();
  let newest = snapshot.compactedRevision;
  let restored = snapshot.restoredRevision();
  for (const { main, record } of snapshot.rows()) {
    newest = Math.max(newest, main);
    // Only `--bump-revision` writes a row without a key.
    if (record.length === 0) restored = Math.max(restored, main);
    else if (main <= complete) {
      const one = versionOfRecord(record);
      if (one.version > 0 && one.create <= revision) survivors.set(one.key, one);
      else survivors.delete(one.key);
    }
  }
  // A restore above the newest revision belongs to a history that a migration has since reset.
  if (restored > seen && restored <= newest)
    throw new Diverged(`the source was restored at revision ${restored}`);
  // Behind a proxy, a lagging member may have sent the snapshot.
  if (newest < revision) throw new Error("the source's snapshot is older than the standby");
  return survivors;
}
