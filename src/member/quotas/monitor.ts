/** Measures how close each quota is to its limits, and warns in the log and the event list. Idle without quotas. */
import {
  type LimitName,
  limitNames,
  limitText,
  quotaWarningRatio,
  targetText,
} from "../../base/domain/quota";
import type { CancelTimer } from "../../base/ports";
import { isCurrent } from "../backlog";
import type { Uses } from "../parts";
import type { Meter } from "./meter";
import type { Meters } from "./meters";

/** "exceeded": usage is at or above a limit, or a request has exceeded it within the last minute. */
export const quotaStates = ["ok", "warning", "exceeded"] as const;
export type QuotaState = (typeof quotaStates)[number];

export interface QuotaFinding {
  readonly quota: string;
  readonly state: Exclude<QuotaState, "ok">;
  readonly text: string;
}

export interface QuotaEvent {
  readonly atMs: number;
  readonly state: QuotaState;
  readonly text: string;
}

const sampleMs = 2_000;
/** A quota must stay in a better state for this long before that is reported, so that a bursty load logs little. */
const recoveryMs = 60_000;
/** The most state changes that one sample reports. The remaining ones are reported after later samples. */
const reportsPerSampleMax = 10;
const findingsMax = 3;
const eventsMax = 10;

interface Reading {
  readonly state: QuotaState;
  readonly limit: LimitName;
  readonly usage: number;
  readonly ratio: number;
}

interface MonitorParts extends Uses<"clock" | "raft" | "report"> {
  readonly meters: Meters;
}

const rankOf = (state: QuotaState): number => quotaStates.indexOf(state);
const byUrgency = (a: Reading, b: Reading): number => rankOf(b.state) - rankOf(a.state) || b.ratio - a.ratio;

export class QuotaMonitor {
  /** This field and the next three are updated at each sample. The most urgent finding comes first. */
  findings: readonly QuotaFinding[] = [];
  counts: Record<QuotaState, number> = { ok: 0, warning: 0, exceeded: 0 };
  /** The highest usage of any quota, as a share of its limit. */
  highestRatios: Partial<Record<LimitName, number>> = {};
  /** Newest first. */
  events: readonly QuotaEvent[] = [];
  /** The state last reported, and when the quota was last seen in it. */
  readonly #reported = new WeakMap<Meter, { readonly state: QuotaState; seenAtMs: number }>();
  #cancel: CancelTimer | undefined;
  #sampledAtMs = 0;
  /** The first entry whose effects the next sample can see for the first time. */
  #unsampledIndex = 0;
  #isStopped = false;

  constructor(private readonly parts: MonitorParts) {
    parts.meters.onChange(() => this.#schedule());
    this.#schedule();
    // The first sample after a start sees the effects of all earlier entries.
    this.#unsampledIndex = 0;
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancel?.();
  }

  /** Bytes, keys and leases are those of the cluster. Rates and watches are those of this member. */
  usageOf(meter: Meter, limit: LimitName): number {
    if (limit === "bytes") return meter.quota.chargedBytes;
    if (limit === "keys") return meter.quota.keys;
    if (limit === "leases") return this.parts.meters.leasesOf(meter).size;
    return limit === "watches" ? meter.watches : Math.round(meter.rates[limit]);
  }

  stateOf(meter: Meter): QuotaState {
    return this.#readingsOf(meter, this.parts.clock.monotonicMs())[0]?.state ?? "ok";
  }

  #schedule(): void {
    const { meters, clock, raft } = this.parts;
    if (this.#isStopped || this.#cancel !== undefined || meters.size === 0) return;
    this.#sampledAtMs = clock.monotonicMs();
    this.#unsampledIndex = raft.briefStatus().applied + 1;
    this.#cancel = clock.after(sampleMs, () => {
      this.#cancel = undefined;
      this.#sample();
      this.#schedule();
    });
  }

  #sample(): void {
    const nowMs = this.parts.clock.monotonicMs();
    const concerns: { meter: Meter; reading: Reading }[] = [];
    let reportsLeft = reportsPerSampleMax;
    this.counts = { ok: 0, warning: 0, exceeded: 0 };
    this.highestRatios = {};
    for (const meter of this.parts.meters.all()) {
      meter.sample(Math.max(1, nowMs - this.#sampledAtMs));
      const readings = this.#readingsOf(meter, nowMs);
      for (const { limit, ratio } of readings)
        this.highestRatios[limit] = Math.max(this.highestRatios[limit] ?? 0, ratio);
      const [reading] = readings;
      const state = reading?.state ?? "ok";
      this.counts[state]++;
      if (state !== "ok") concerns.push({ meter, reading: reading! });
      if (this.#isNews(meter, state, nowMs) && reportsLeft-- > 0) this.#report(meter, reading, nowMs);
    }
    this.findings = concerns
      .sort((a, b) => byUrgency(a.reading, b.reading))
      .slice(0, findingsMax)
      .map(({ meter, reading }) => ({
        quota: targetText(meter.quota.target),
        state: reading.state === "exceeded" ? "exceeded" : "warning",
        text: textOf(meter, reading),
      }));
  }

  /** One reading for each limit that is set, the most urgent first. */
  #readingsOf(meter: Meter, nowMs: number): Reading[] {
    const excesses = meter.recentExcesses(nowMs);
    const readings: Reading[] = [];
    for (const limit of limitNames) {
      const max = meter.quota.limits[limit];
      if (max === undefined) continue;
      const usage = this.usageOf(meter, limit);
      const ratio = max === 0 ? Math.min(1, usage) : usage / max;
      // Bursts are allowed, so a measured rate above the limit does not mean that requests were refused.
      const isFull = ratio >= 1 && !limit.endsWith("PerSecond");
      const isExceeded = isFull || excesses.some((excess) => excess.limit === limit);
      const state = isExceeded ? "exceeded" : ratio >= quotaWarningRatio ? "warning" : "ok";
      readings.push({ state, limit, usage, ratio });
    }
    return readings.sort(byUrgency);
  }

  #isNews(meter: Meter, state: QuotaState, nowMs: number): boolean {
    const reported = this.#reported.get(meter);
    if (reported === undefined) return state !== "ok";
    if (reported.state === state) reported.seenAtMs = nowMs;
    return rankOf(state) > rankOf(reported.state) || nowMs - reported.seenAtMs >= recoveryMs;
  }

  #report(meter: Meter, reading: Reading | undefined, nowMs: number): void {
    const { clock, raft, report } = this.parts;
    const { target, limits } = meter.quota;
    const state = reading?.state ?? "ok";
    const quota = targetText(target);
    this.#reported.set(meter, { state, seenAtMs: nowMs });
    // The event text contains no numbers, so that it is identical on all members and is listed only once.
    let text = `Quota on ${quota} is back to normal`;
    if (reading === undefined || state === "ok") report("info", "quota usage is back to normal", { quota });
    else {
      const { limit, usage } = reading;
      const fields = { quota, limit, max: limits[limit], usage, "warn-only": limits.warnOnly === true };
      report("warn", state === "exceeded" ? "quota exceeded" : "quota is nearly exhausted", fields);
      const extent = state === "exceeded" ? "reached" : "nearly reached";
      text = `Quota on ${quota} has ${extent} its limit on ${limitText(limit)}${limits.warnOnly === true ? " (warn-only)" : ""}`;
    }
    // The log line states a present condition, but an event claims that it has just begun.
    if (!isCurrent(this.#unsampledIndex, raft.briefStatus())) return;
    this.events = [{ atMs: clock.wallMs(), state, text }, ...this.events.slice(0, eventsMax - 1)];
  }
}

function textOf({ quota: { target, limits } }: Meter, { state, limit, usage, ratio }: Reading): string {
  const amounts = `${usage} of ${limits[limit]!} ${limitText(limit)}`;
  if (state !== "exceeded")
    return `Quota on ${targetText(target)} is at ${Math.floor(100 * ratio)} %: ${amounts}`;
  const effect =
    limits.warnOnly === true
      ? "warn-only, so no requests are rejected"
      : "requests that exceed it are rejected";
  return `Quota on ${targetText(target)} is exhausted: ${amounts}; ${effect}`;
}
