/** Brings the standby up to date from a snapshot of the source: for the first copy, and after a gap. */
import { formatTime } from "../../base/text/time";
import { isPartial } from "../../state/standby/record";
import type { Display, SourceSnapshot } from "../target";
import type { AccessCopier } from "./access";
import { checkSnapshot } from "./continuity";
import type { StandbyHost, StandbyView } from "./host";
import { inspect, pause, type Session } from "./session";
import { downloadSnapshot, snapshotWaitMs } from "./snapshot-pace";
import { Spool } from "./spool";

/** Call {@link awaitTurn} first. */
export async function copySnapshot(session: Session, access: AccessCopier): Promise<void> {
  const { source, control, downloads } = session;
  const { sizeBytes } = await inspect(session);
  const accessVersion = await access.sourceVersion(session);
  const view = await session.host.view();
  const sourceRevision = await source.revision();
  source.isCopying = control.isCopying = true;
  using spool = new Spool(session, sourceRevision, downloads.newSpoolFile(sizeBytes));
  await importSnapshot(session, view, (snapshot) =>
    access.trustSource(session, { snapshot, version: accessVersion, atMs: view.nowMs }),
  );
  if (session.target.revision >= sourceRevision) await session.host.confirmUntil(view.nowMs);
  await spool.drain();
}

async function importSnapshot(
  session: Session,
  view: StandbyView,
  copyUsers: (snapshot: SourceSnapshot) => Promise<void>,
): Promise<void> {
  const { host, source, target } = session;
  using snapshot = await displayOf(host).during("downloading a snapshot of the source", (progress) =>
    downloadSnapshot(session, "keySnapshotsAtMs", progress),
  );
  if (view.revision > 1) await checkSnapshot(host, snapshot, view);
  const hasGap = snapshot.compactedRevision > view.revision;
  const gap = hasGap ? await prepareGap(host, view, snapshot) : undefined;
  // Users are copied first, so that the keys are never stored without their access control.
  await copyUsers(snapshot);
  await host.save({ source: source.clusterId, gap });
  await target.copy(async () => snapshot, { keepsHistory: !hasGap });
}

/** `cause` says why the snapshot is required, or why the last one has failed. */
export async function awaitTurn(session: Session, cause: string | undefined): Promise<void> {
  const { host } = session;
  const { record, nowMs } = await host.view();
  const waitMs = snapshotWaitMs(record.keySnapshotsAtMs, nowMs);
  if (waitMs === 0) return;
  const text = `a snapshot of the source is required; to limit the load on the source, it is delayed until ${formatTime(nowMs + waitMs)}`;
  await host.report({ kind: "starting", text: cause === undefined ? text : `${text}; ${cause}` });
  await pause(session, waitMs);
}

/** Closing a gap compacts the standby, so this saves its last complete state, unless an earlier attempt has done so. */
async function prepareGap(
  host: StandbyHost,
  { record, revision }: StandbyView,
  { compactedRevision: untilRevision }: SourceSnapshot,
): Promise<StandbyView["record"]["gap"]> {
  const { gap, confirmed } = record;
  if (gap !== undefined && (gap.fromRevision === revision || isPartial(record, revision)))
    return { ...gap, untilRevision };
  const snapshot = confirmed === undefined ? undefined : await host.storeSnapshot();
  return { fromRevision: revision, untilRevision, snapshot };
}

/** Reports progress in steps of 10 %. */
export function displayOf(host: StandbyHost): Display {
  // A report fails only if the engine is being stopped.
  const say = (text: string): void => void host.report({ kind: "starting", text }).catch(() => {});
  return {
    say,
    during(line, work) {
      let shown = 0;
      say(line);
      return work((done, total) => {
        const percent = 10 * Math.floor((10 * done) / Math.max(1, total));
        if (percent > shown && percent < 100) say(`${line} (${(shown = percent)} %)`);
      });
    },
  };
}
