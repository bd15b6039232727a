/** Marks destinations that have left the schedule as stale for `--restore-from`, and counts their unencrypted backups. */
import { thisMember } from "../../api/caller";
import type { Destinations } from "../../backup/destinations";
import { recipientsIn } from "../../backup/last-recipients";
import { movedMarkOf } from "../../backup/manifest";
import { whyNotOwn } from "../../backup/ownership";
import { messageOf } from "../../base/errors";
import type { LogIndex } from "../../base/ids";
import type { Logger } from "../../base/log";
import type { MemberWith } from "../../member/member";
import {
  backupProgressKind,
  lineOf,
  type Progress,
  storedProgress,
  storedRecipients,
} from "../../state/backup-records";
import type { NamedRecord } from "../../state/database/named-records";
import { RecordService } from "../records";

interface Parts {
  readonly member: MemberWith<"requests" | "state" | "time">;
  readonly forcedAtIndex?: LogIndex | undefined;
  readonly log: Pick<Logger, "warn">;
}

const repeatMs = 10 * 60_000;
const markText = "After this backup, the cluster continued its backups at another destination.\n";

/** Returns the function that the leader calls at each tick, with the scheduled destinations. */
export function formerDestinationCheck(
  { member, forcedAtIndex, log }: Parts,
  destinations: Pick<Destinations, "catalog">,
  rememberReplaced: (checksums: number[]) => Promise<void>,
) {
  const { state } = member;
  const [checked, running, warned] = [new Map<string, string>(), new Set<string>(), new Set<string>()];

  async function check({ name, value, version }: NamedRecord<Progress>): Promise<void> {
    let count: number | undefined;
    try {
      const catalog = destinations.catalog(name);
      const own = (await catalog.filesOf(value.series)).backups;
      const all = value.ancestors === undefined ? own : (await catalog.contents()).backups;
      count = all.filter(
        (one) => !one.encryption && lineOf(value).some(({ series }) => series === one.series),
      ).length;
      // A copy must not mark production's series. If the destination was added again, `value` lacks the new claim.
      const mark = own[0] && !whyNotOwn(value, own, state.appliedIndex, forcedAtIndex) && movedMarkOf(own[0]);
      if (mark) await rememberReplaced(recipientsIn(own));
      if (mark && !(await catalog.store.list("")).includes(mark))
        await catalog.store.write(mark, [Buffer.from(markText)]);
    } catch (error) {
      // The destination may be gone for good, so neither this warning nor an earlier count may persist.
      if (!warned.has(name))
        log.warn("cannot check or mark a former backup destination", {
          destination: name,
          error: messageOf(error),
        });
      warned.add(name);
    }
    if (count === value.unencryptedBackups || storedRecipients(state.namedRecords).length === 0) return;
    const counted = { ...value, unencryptedBackups: count };
    await new RecordService(member).put(backupProgressKind, name, counted, { caller: thisMember }, version);
  }

  return (scheduled: readonly string[]): void => {
    const newest = scheduled.flatMap((to) => storedProgress(state.namedRecords, to)?.newest?.name ?? []);
    // Until another destination has a backup, the former one still has the latest state.
    if (newest.length === 0) return;
    for (const record of state.namedRecords.list(backupProgressKind)) {
      const { name, version } = record;
      const occasion = [...newest, version, Math.floor(member.monotonicMs() / repeatMs)].join();
      if (scheduled.includes(name) || running.has(name) || checked.get(name) === occasion) continue;
      checked.set(name, occasion);
      running.add(name);
      void Promise.allSettled([check(record)]).then(() => running.delete(name));
    }
  };
}
