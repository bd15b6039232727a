/** The two tasks of a standby that is following: applying the source's writes, and confirming how far it has them. */
import type { Follower } from "../follower";
import { callTimeoutMs } from "../store";
import type { CheckedWatch } from "./continuity";
import { pause, type Session } from "./session";
import { ownLeases } from "./host";
import { StandbyLeases } from "./leases";

/** Writes are collected for this long, so that many share one log entry and one fsync. */
const batchIntervalMs = 50;
const leaseIntervalMs = 10_000;
const confirmationIntervalMs = 1_000;

export async function applyWrites(session: Session, { follower, received }: CheckedWatch): Promise<void> {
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
    await reach(session, goal);
    // If the watch has ended, the response may have come over a new connection, from another cluster.
    follower.throwIfEnded();
    await host.confirmUntil(nowMs);
    await confirmed();
    await pause(session, Math.max(0, startedAtMs + confirmationIntervalMs - source.clock.monotonicMs()));
  }
}

async function reach(session: Session, goal: number): Promise<void> {
  const { target } = session;
  for (let idleMs = 0; target.revision < goal;) {
    if (idleMs > callTimeoutMs) throw new Error("the source's watch has stalled");
    const { revision } = target;
    await pause(session, batchIntervalMs);
    idleMs = target.revision === revision ? idleMs + batchIntervalMs : 0;
  }
}
