/** Checks that the source continues the standby's history, before a session changes any key. */
import type { Revision } from "../../base/ids";
import { isPartial, seenRevision } from "../../state/standby/record";
import { type Changes, Follower, stallCheckMs } from "../follower";
import { compactionAfter } from "../source";
import type { SourceSnapshot } from "../target";
import { KeyComparison } from "./compare";
import { ownKeys, type StandbyHost, type StandbyView } from "./host";
import { type KeyVersion, versionOfKeyValue, versionOfRecord } from "./key-version";
import { Diverged, type Session } from "./session";

/** How many revisions a new watch repeats. If fewer than the minimum are available, all keys are compared instead. */
const overlapRevisions = { max: 100, min: 10 };
/** If the maximum would be larger than this, only the minimum is repeated. */
const overlapBytesMax = 2 * 1024 ** 2;
/** One revision can delete millions of keys. */
const checkedChangesPerRevision = 10;
const sliceRows = 10_000;

/**
 * Starts a watch that repeats the standby's last revisions, but none up to `floor`. The source must still be able to read
 * the last one.
 */
export async function openWatch(
  { source, host }: Session,
  view: StandbyView,
  floor: Revision,
): Promise<Follower> {
  const { revision } = view;
  // The watch starts above both compactions, because an older etcd omits the deletes of the compacted revision itself.
  let oldest = Math.max(1, revision - overlapRevisions.max, view.compactedRevision, view.lastBump, floor);
  if (!(await host.fitsIn(oldest, overlapBytesMax)))
    oldest = Math.max(oldest, revision - overlapRevisions.min);
  const after = Math.min(revision, (await compactionAfter(source, oldest)) ?? oldest);
  return new Follower(source, after, { reconnects: false });
}

/** Throws unless the repeated revisions are the standby's. Returns the revisions after the standby's that have arrived meanwhile. */
export async function checkWatch(
  session: Session,
  view: StandbyView,
  follower: Follower,
): Promise<Changes[]> {
  const { source, host } = session;
  const { revision } = view;
  const { after } = follower;
  const received: Changes[] = [];
  const isStalled = follower.watchForStall();
  while (received.length < revision - after) {
    if (isStalled()) throw new Error("the source's watch has stalled");
    for (const changes of await follower.take(stallCheckMs)) received.push(changes);
  }
  for (const changes of received.splice(0, revision - after)) await requireSameRevision(host, changes);
  if ((await source.count(revision)) !== view.keys)
    throw new Diverged(`the source has a different number of keys at revision ${revision}`);
  if (revision - after < overlapRevisions.min) {
    await host.report({ kind: "starting", text: "comparing all keys with the source's" });
    await new KeyComparison().run(session, "beforeFollowing");
  }
  follower.throwIfEnded();
  return received;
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
  const survivors = await survivorsIn(host, snapshot, revision, seenRevision(record, revision));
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
async function survivorsIn(
  host: StandbyHost,
  snapshot: SourceSnapshot,
  revision: Revision,
  seen: Revision,
): Promise<Map<string, KeyVersion>> {
  const complete = Math.max(revision, snapshot.compactedRevision);
  const survivors = new Map<string, KeyVersion>();
  let newest = snapshot.compactedRevision;
  let restored = snapshot.restoredRevision();
  let rows = 0;
  for (const { main, record } of snapshot.rows()) {
    // A call to the host lets the other tasks of this thread run, such as the one that withdraws access.
    if (++rows % sliceRows === 0) await host.view();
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
