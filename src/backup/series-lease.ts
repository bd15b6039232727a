/**
 * A leader holds a lease on its series, as a file that it renews even while nothing else is written. It shows whether the
 * cluster of a series was lost when another was recovered from it, or whether that recovery was only a rehearsal.
 */
import { seriesLeaseLevel } from "../base/feature-level";
import { parseDurationMs } from "../base/text/duration";
import { isDamage } from "../destination/backup-error";
import { readWhole } from "../destination/checked";
import type { BackupSchedule } from "../destination/options";
import type { Store } from "../destination/store";
import type { Progress } from "../state/backup-records";
import type { Catalog } from "./catalog";
import { clockErrorMs } from "./health";
import type { Leader } from "./leader";

const renewalMsMax = 30_000;
/** Covers an election. */
const marginMsMin = 5_000;
const pollMs = 1_000;
const fileBytesMax = 1_024;

export interface Lease {
  /** By the clock of the series' cluster. */
  readonly renewedAtMs: number;
  readonly durationMs: number;
}

const fileOf = (series: string): string => `lease-${series}.txt`;
const durationMsOf = (renewalMs: number): number => renewalMs + Math.max(renewalMs / 2, marginMsMin);

/** A recovered cluster waits for the lease to expire, so a shorter log interval also shortens the lease. */
export function renewalMsOf({ logInterval }: BackupSchedule): number {
  return Math.min(parseDurationMs(logInterval) ?? renewalMsMax, renewalMsMax);
}

/** Writes none while a rollback is possible. The earlier release would not renew it, and its cluster would look lost. */
export async function renewLease(
  leader: Leader,
  store: Store,
  series: string,
  renewalMs: number,
): Promise<void> {
  if (leader.featureLevel() < seriesLeaseLevel) return;
  const [seconds, time] = [
    Math.ceil(durationMsOf(renewalMs) / 1_000),
    new Date(leader.wallMs()).toISOString(),
  ];
  const text = `While the cluster of this series runs, it renews this file within ${seconds} s after ${time}\n`;
  await store.write(fileOf(series), [Buffer.from(text)]);
}

/** The readable leases of these series. */
export async function readLeases(store: Store, all: readonly string[]): Promise<Map<string, Lease>> {
  const files = new Set(await store.list(""));
  const leases = new Map<string, Lease>();
  for (const series of all.filter((one) => files.has(fileOf(one)))) {
    const text = await readWhole(store, fileOf(series), fileBytesMax).then(String, (error: unknown) => {
      if (isDamage(error)) return "";
      throw error;
    });
    const [, seconds, time = ""] = / (\d+) s after (\S+)$/m.exec(text) ?? [];
    const durationMs = Math.min(1_000 * Number(seconds), durationMsOf(renewalMsMax));
    if (Date.parse(time) >= 0) leases.set(series, { renewedAtMs: Date.parse(time), durationMs });
  }
  return leases;
}

/** Watches the leases of other clusters at a destination, for as long as one leader leads. */
export class OtherLeases {
  /** The lease of each series as this leader first saw it, and when it expires on the monotonic clock. */
  readonly #first = new Map<string, { readonly renewedAtMs: number; readonly expiresAtMs: number }>();

  constructor(
    private readonly leader: Leader,
    private readonly catalog: Catalog,
  ) {}

  /** Whether the original of a recovered cluster may still be running. Waits for the leases that were first seen to expire. */
  async mayBeRunning({ series: own, ancestors = [], newest }: Progress): Promise<boolean> {
    const { leader, catalog } = this;
    const present = await catalog.presentSeries();
    const earlier = ancestors.flatMap(({ series }) => (present.has(series) ? series : []));
    // The restored state need not know the original's current series here, so any may be it. Later, a new cluster may share the destination.
    const watched =
      newest === undefined ? [...present].filter((series) => series !== own) : earlier.slice(0, 1);
    for (; ; await leader.pause(pollMs)) {
      const nowMs = leader.monotonicMs();
      const leases = await readLeases(catalog.store, watched);
      // Nothing shows that a cluster without a lease is lost.
      if (newest === undefined && earlier.length > 0 && !leases.has(earlier[0]!)) return true;
      let expiresAtMs = nowMs;
      for (const [series, { renewedAtMs, durationMs }] of leases) {
        const isLongExpired = leader.wallMs() > renewedAtMs + clockErrorMs;
        const first = this.#first.getOrInsert(series, {
          renewedAtMs,
          expiresAtMs: isLongExpired ? nowMs : nowMs + durationMs,
        });
        if (renewedAtMs !== first.renewedAtMs) return true;
        expiresAtMs = Math.max(expiresAtMs, first.expiresAtMs);
      }
      if (nowMs >= expiresAtMs) return false;
      await leader.confirm();
    }
  }
}
