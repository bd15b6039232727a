/** Restores from an earlier backup and the archived log when the backup that a plan starts from is damaged. */
import { BackupError, isDamage, MissingIdentity, type RestoreFlag } from "../destination/backup-error";
import { Catalog } from "./catalog";
import { checkSegment } from "./encryption";
import type { Backup } from "./manifest";
import { UnusableBackup } from "./import-backup";
import { earlierPlans, endOf, flagForEndOf, formatPreciseTime, type RestorePlan } from "./restore-plan";
import type { Segment } from "./segment";
import { checkFile } from "../destination/checked";
import type { Store } from "../destination/store";
import { staleStateWarnings } from "./standby";
import { outdatedPasswordsWarning } from "../state/standby/outdated-passwords";
import type { Advice } from "../base/explained-error";

interface Outcome<Result> {
  readonly result: Result;
  /** The backup from which `result` was restored. */
  readonly backup: Backup;
  /** Set if the restored state is a standby's: it has all writes of the source up to this time. */
  readonly standbyUntilMs: number | undefined;
  /** The damage that was bypassed. `warnings` includes it. */
  readonly bypassed: readonly string[];
  readonly warnings: readonly string[];
}

/**
 * Runs `restore` with `plan`. While that fails because of its backup, runs it again with the previous backup, if the log
 * leads from there to the same point. `restore` must leave no files behind when it fails.
 */
export async function restoreWithFallback<Result>(
  store: Store,
  plan: RestorePlan,
  restore: (plan: RestorePlan) => Promise<Result>,
): Promise<Outcome<Result>> {
  const damage: string[] = [];
  let earlier: ReturnType<typeof earlierPlans> | undefined;
  for (let tried = plan; ;) {
    try {
      let { standbyUntilMs } = tried.backup;
      let ofPasswords: string[] = [];
      const result = await restore({
        ...tried,
        onReplayed: (untilMs) => void (standbyUntilMs = untilMs),
        onOutdatedPasswords: () => void (ofPasswords = [outdatedPasswordsWarning]),
      });
      const used = `used backup ${tried.backup.name} and the archived log instead`;
      const bypassed = [...(plan.skipped ?? []), ...damage].map((problem) => `${problem}; ${used}`);
      const warnings = [...bypassed, ...staleStateWarnings(plan, standbyUntilMs), ...ofPasswords];
      return { result, backup: tried.backup, standbyUntilMs, bypassed, warnings };
    } catch (error) {
      if (error instanceof MissingIdentity && damage.length > 0)
        throw new MissingIdentity(
          `${damage.join("; ")}; an earlier backup can be used instead, but ${error.problem}`,
        );
      if (!(error instanceof UnusableBackup)) throw error;
      damage.push(error.message);
    }
    earlier ??= earlierPlans(await new Catalog(store).contents(), plan);
    const next = earlier.next().value;
    if (next?.reachesPoint !== true) {
      const advice = await newestRestorable(store, next === undefined ? [] : [next, ...earlier]);
      throw new BackupError("damaged", { problem: damage.join("; "), advice });
    }
    tried = next.plan;
  }
}

/** Names the newest point of these plans whose files are intact. */
async function newestRestorable(
  store: Store,
  plans: readonly { plan: RestorePlan }[],
): Promise<Advice<RestoreFlag>> {
  for (const { plan } of plans) {
    const { backup } = plan;
    if (!(await isIntact(() => checkFile(store, `${backup.name}.db`, backup)))) continue;
    const segments: Segment[] = [];
    for (const segment of plan.segments) {
      if (!(await isIntact(() => checkSegment(store, segment)))) break;
      segments.push(segment);
    }
    const intact = { ...plan, segments };
    const { revision, time } = endOf(intact);
    return [
      "the archived log does not cover the gap. The latest restorable point before the gap is revision ",
      `${revision} at ${formatPreciseTime(Date.parse(time))}: use `,
      flagForEndOf(intact),
    ];
  }
  return "the backup series has no intact earlier backup";
}

async function isIntact(read: () => Promise<unknown>): Promise<boolean> {
  try {
    await read();
    return true;
  } catch (error) {
    if (isDamage(error)) return false;
    throw error;
  }
}
