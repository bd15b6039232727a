/**
 * A standby dates a revision when it arrives, because the source does not report when it was written. A delay is a
 * period in which those timestamps are wrong, because the standby was behind.
 */
import { Type } from "@sinclair/typebox";
import { standbyLevel } from "../../base/feature-level";
import { formatTime } from "../../base/text/time";
import { jsonCodec, type JsonOf } from "../database/codecs";
import { declareValue } from "../database/kinds";

/** Outside a delay, a revision arrives at most this long after it was written. */
export const arrivalToleranceMs = 5_000;
const delaysMax = 200;

/** The revisions after `fromRevision`, up to `untilRevision`, were written at unknown times in this period. */
const DelayShape = Type.Object({
  /** 0 for the first copy. */
  fromMs: Type.Number(),
  untilMs: Type.Number(),
  fromRevision: Type.Number(),
  untilRevision: Type.Number(),
});
export type Delay = JsonOf<typeof DelayShape>;

/** The delays qualify the timestamps of revisions, so they stay with these after a promotion or a restore. */
export const delaysKind = declareValue({
  name: "standby delays",
  codec: jsonCodec(Type.Array(DelayShape)),
  scope: "replicated",
  fromLevel: standbyLevel,
  restore: "from-snapshot",
  rebase: "keep",
  export: "keep",
});

/** At the limit, the two oldest delays are merged. That rejects more times than necessary, but accepts no wrong one. */
export function withDelay(delays: readonly Delay[], added: Delay): Delay[] {
  const last = delays.at(-1);
  if (last !== undefined && added.fromMs <= last.untilMs)
    return [...delays.slice(0, -1), merged(last, added)];
  if (delays.length < delaysMax) return [...delays, added];
  return [merged(delays[0]!, delays[1]!), ...delays.slice(2), added];
}

function merged(earlier: Delay, later: Delay): Delay {
  return {
    fromMs: Math.min(earlier.fromMs, later.fromMs),
    untilMs: Math.max(earlier.untilMs, later.untilMs),
    fromRevision: earlier.fromRevision,
    untilRevision: later.untilRevision,
  };
}

/** Explains why the state at a time in this delay is unknown. */
export function delayText({ fromMs, fromRevision }: Delay): string {
  if (fromMs === 0) return "the standby had not copied its source yet at that time";
  return `the standby was behind its source at that time; its last confirmed state before then is revision ${fromRevision}, from ${formatTime(fromMs)}`;
}
