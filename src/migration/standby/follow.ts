/** The tasks of a standby that is following: applying the source's writes, confirming how far it has them, and giving up. */
import type { Changes, Follower } from "../follower";
import { sleep } from "../ports";
import { inspect, pause, type Session } from "./session";
import { ownLeases } from "./host";
import { StandbyLeases } from "./leases";

/** Writes are collected for this long, so that many share one log entry and one fsync. */
const batchIntervalMs = 50;
const leaseIntervalMs = 10_000;
const confirmationIntervalMs = 1_000;

/** `received` was taken from the follower before. */
export async function applyWrites(
  session: Session,
  follower: Follower,
  received: readonly Changes[],
): Promise<void> {
  const { host, source, target } = session;
  const { clock } = source;
  const leases = new StandbyLeases(source, target, await ownLeases(host));
  let leasesDueAtMs = -Infinity;
  for (let revisions = received; ; revisions = await follower.take(confirmationIntervalMs)) {
    const startedAtMs = clock.monotonicMs();
    await leases.grantFor(revisions);
    await target.apply(revisions);
    if (startedAtMs >= leasesDueAtMs) {
      await leases.copy();
      leasesDueAtMs = clock.monotonicMs() + leaseIntervalMs;
    }
    await pause(session, Math.max(0, startedAtMs + batchIntervalMs - clock.monotonicMs()));
  }
}

export async function confirmRegularly(
  session: Session,
  follower: Follower,
  confirmed: () => Promise<void>,
): Promise<void> {
  const { host, source } = session;
  for (;;) {
    const startedAtMs = source.clock.monotonicMs();
    const { nowMs, revision } = await host.view();
    const goal = await source.revision();
    // A proxy may keep the watch open while the cluster behind it is replaced. The next session examines that.
    if (goal < revision) throw new Error("the source's revision has decreased");
    await reach(session, follower, goal);
    // If the watch has ended, the response may have come over a new connection, from another cluster.
    follower.throwIfEnded();
    // The clients of a frozen source may be writing to another cluster by now.
    if (!source.wasFrozen) await host.confirmUntil(nowMs);
    await confirmed();
    await pause(session, Math.max(0, startedAtMs + confirmationIntervalMs - source.clock.monotonicMs()));
  }
}

async function reach(session: Session, follower: Follower, goal: number): Promise<void> {
  const isStalled = follower.watchForStall();
  while (session.target.revision < goal) {
    if (follower.received < goal && isStalled()) throw new Error("the source's watch has stalled");
    await pause(session, batchIntervalMs);
  }
}

/** Throws when so much has not arrived that the watch burdens the source. */
export async function limitBacklog(
  session: Session,
  follower: Follower,
  signal: AbortSignal,
): Promise<never> {
  const { host, control, backlog } = session;
  // Keelson reads a backlog in slices.
  const hasLimit = !(await control.isKeelson());
  for (let { received, deliveredBytes } = follower; ;) {
    await sleep(control.clock, confirmationIntervalMs, signal);
    backlog.noteReceived(follower.received - received, follower.deliveredBytes - deliveredBytes);
    ({ received, deliveredBytes } = follower);
    const { record, nowMs } = await host.view();
    const isInSync = nowMs < (record.confirmed?.untilMs ?? 0) + 2 * confirmationIntervalMs;
    if (isInSync || !hasLimit) continue;
    const { revision } = await inspect(session);
    const excess = backlog.excess(follower.received, revision);
    if (excess !== undefined) throw excess;
  }
}
