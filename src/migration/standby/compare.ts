/** Compares all keys of the standby with the source's, one page at a time, while the standby follows. */
import { fromBinaryString } from "../../base/bytes";
import { hourMs } from "../../base/text/duration";
import type { StandbyRecord } from "../../state/standby/record";
import { allKeys, ignoring } from "../cluster-reader";
import { firstKey } from "./host";
import { versionOfKeyValue } from "./key-version";
import { Diverged, pause, type Session } from "./session";

const comparisonIntervalMs = 24 * hourMs;
const dueCheckMs = 60_000;
/** After each page, the comparison pauses this many times as long as the source took to respond. */
const pauseFactors = { inBackground: 9, beforeFollowing: 1 };
const pauseMsMin = 10;
const compactedRetryMs = 1_000;

export function isComparisonDue({ compared, gap }: StandbyRecord, nowMs: number): boolean {
  if (compared === undefined || compared.revision < (gap?.untilRevision ?? 0)) return true;
  return Math.abs(nowMs - compared.atMs) >= comparisonIntervalMs;
}

/** An interrupted comparison continues in the next session, so it also completes over an unreliable link. */
export class KeyComparison {
  #unfinished: { readonly compared: StandbyRecord["compared"]; from: string | undefined } | undefined;

  async runDaily(session: Session): Promise<void> {
    for (;;) {
      const { record, nowMs } = await session.host.view();
      // After a compaction of the source, the standby has to catch up first.
      const isDone =
        !isComparisonDue(record, nowMs) || (await this.run(session).then(() => true, ignoring("compacted")));
      await pause(session, isDone ? dueCheckMs : compactedRetryMs);
    }
  }

  async run(session: Session, pace: keyof typeof pauseFactors = "inBackground"): Promise<void> {
    const { host, source } = session;
    const { revision, nowMs } = await host.view();
    const progress = (this.#unfinished ??= { compared: { atMs: nowMs, revision }, from: firstKey });
    while (progress.from !== undefined) {
      const startedAtMs = source.clock.monotonicMs();
      progress.from = await comparePage(session, progress.from);
      await pause(
        session,
        Math.max(pauseMsMin, pauseFactors[pace] * (source.clock.monotonicMs() - startedAtMs)),
      );
    }
    await host.save({ compared: progress.compared });
    this.#unfinished = undefined;
  }
}

/** Returns the start of the next page. */
async function comparePage({ host, source, target }: Session, from: string): Promise<string | undefined> {
  const { revision } = target;
  const { versions, next } = await host.page(from, revision);
  const { kvs } = await source.call("range", {
    key: fromBinaryString(from),
    rangeEnd: next === undefined ? allKeys.rangeEnd : fromBinaryString(next),
    revision: BigInt(revision),
    limit: BigInt(versions.length + 1),
  });
  if (!Bun.deepEquals(kvs.map(versionOfKeyValue), versions))
    throw new Diverged(`the source's keys at revision ${revision} differ from the standby's`);
  return next;
}
