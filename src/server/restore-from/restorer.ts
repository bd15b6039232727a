/** `--restore-from`: chooses a point at the backup destination, and creates a founder's data from it. */
import { endOf } from "../../backup/restore-plan";
import { pause } from "../../destination/ask-again";
import { BackupError, isDamage, type RestoreFlag } from "../../destination/backup-error";
import { Catalog } from "../../backup/catalog";
import { hasEncryptedFiles, refuseFirstUnencryptedCopy } from "../../backup/encryption";
import type { RestoreSource, S3Settings } from "../../destination/options";
import { planRecovery, type Recovery, type Trial } from "../../backup/recovery";
import { revisionAbove, writeRestoreMark } from "../../backup/revision-bump";
import { openStore } from "../../destination/open-store";
import { type Identity, readIdentityFile } from "../../base/crypto/age/keys";
import { messageOf } from "../../base/errors";
import type { Logger } from "../../base/log";
import type { Founding } from "../../member/membership/bootstrap";
import type { Clock } from "../../base/ports";
import { type MemberPlaces, revisionMax } from "../../bootstrap/first-state";
import type { RestoreHook, RestoreProgress } from "../../bootstrap/managed/io";
import { lostRevocationsWarning } from "../../state/auth/restored-access";
import type { KeyRing } from "../../storage/encryption/key-ring";
import { choiceCodec } from "./choice";
import { runRecoveryJob } from "./recovery-thread";
import type { RecoveryTask } from "./recovery-worker";
import { mayResume, retryDelayMs } from "./retry-rules";
import { keepData } from "../../base/text/keep-data";
import { adviceText } from "../../base/explained-error";

const progressIntervalMs = 2_000;
const grownArchive =
  "the destination has received newer writes since the restore began, which are not restored; the source cluster may still be running";
const unencryptedDirectory =
  "the backup is encrypted, but the data directory is not; to encrypt it, set --encryption-key-file";

interface RestorerOptions extends Omit<MemberPlaces, "dataKeys"> {
  readonly keyRing?: KeyRing | undefined;
  readonly s3: S3Settings;
  readonly backupSchedule?: object | "off" | undefined;
  /** The backup destinations in the member's flags or setup file. */
  readonly declared?: readonly string[];
  /** Set by `--standby-of`. */
  readonly standby?: object | undefined;
  readonly restoreIdentityFile?: string | undefined;
}

export interface RestorerParts {
  readonly clock: Clock;
  readonly log: Pick<Logger, "info" | "warn">;
  /** Called whenever a long step advances. */
  readonly progressed: () => void;
}

export class Restorer implements RestoreHook {
  readonly source: string;
  readonly #catalog: Catalog;
  /** A test cluster must leave nothing at the destination of production. */
  readonly #isTest: boolean;
  /** The last attempt's plan, whether its job is only paused, and when that last made progress. */
  #begun: Recovery | undefined;
  #isPaused = false;
  #advancedAtMs = -Infinity;
  #failure: { readonly task: RecoveryTask; error: unknown; delayMs: number; untilMs: number } | undefined;

  constructor(
    private readonly from: RestoreSource,
    private readonly options: RestorerOptions,
    private readonly parts: RestorerParts,
  ) {
    this.source = sourceText(from);
    this.#isTest = options.backupSchedule === "off";
    this.#catalog = new Catalog(openStore(from.destination, options.s3));
  }

  /** Founders cannot take back their agreement, so the point is restored on trial before it is proposed. */
  async choose(progress: RestoreProgress): Promise<string> {
    const { clock, log } = this.parts;
    // A stale listing cannot be detected. The lost cluster wrote its last files before this process started, so wait
    // until listings must include them.
    await pause({ clock }, (this.#catalog.store.staleMs ?? 0) - 1_000 * process.uptime());
    const newest = await planRecovery(this.#catalog, this.from).catch(throwWithServerFlags);
    const recovery = (this.#begun = this.#mayContinue(newest) ? this.#begun! : newest);
    const { plan, ancestors, lastRecipients, marks } = recovery;
    if (!this.options.keyRing?.hasMasterKey) refuseFirstUnencryptedCopy(plan);
    const needsNewest = !this.#isTest && (this.from.backup ?? this.from.revision) === undefined;
    const { point, time, warnings, standbyUntilMs } = await this.#inWorker<Trial>(
      { kind: "try", plan, needsNewest, declared: this.options.declared },
      (percent) => progress(`verifying backup ${plan.backup.name} from ${this.source}: ${percent} %`),
    );
    const { backup, revision } = point;
    const atMs = Math.floor(clock.wallMs());
    // A standby that continues to follow must keep its source's revisions.
    const staysStandby = standbyUntilMs !== undefined && this.options.standby !== undefined;
    const newRevision = staysStandby
      ? revision
      : revisionAbove([...marks, { revision, atMs: standbyUntilMs ?? atMs }], atMs);
    if (newRevision > revisionMax) {
      throw new BackupError(
        "invalid",
        `the new revision would exceed ${revisionMax}; check the restore-r*.txt files at the destination`,
      );
    }
    const source = this.from.destination;
    const exposure =
      hasEncryptedFiles(plan) && !this.options.keyRing?.hasMasterKey ? [unencryptedDirectory] : [];
    const growth = endOf(newest.plan).revision > endOf(plan).revision ? [grownArchive] : [];
    for (const warning of [...recovery.warnings, ...warnings, ...exposure, ...growth])
      log.warn(`--restore-from: ${warning}`, { source });
    const restored = {
      source,
      series: plan.backup.series,
      backup,
      revision,
      time: standbyUntilMs === undefined ? time : new Date(standbyUntilMs).toISOString(),
      newRevision,
    };
    return choiceCodec.encode({ point, ancestors, restored, isCopy: this.#isTest, lastRecipients });
  }

  #mayContinue({ plan }: Recovery): boolean {
    return mayResume({
      isPaused: this.#isPaused,
      isSameBackup: this.#begun?.plan.backup.name === plan.backup.name,
      idleMs: this.parts.clock.monotonicMs() - this.#advancedAtMs,
    });
  }

  async build(text: string, founding: Founding, progress: RestoreProgress): Promise<void> {
    const choice = choiceCodec.decode(text);
    const { restored } = choice;
    try {
      const contents = await this.#inWorker<{ users: number }>(
        { kind: "build", choice, founding },
        (percent) => progress(`restoring revision ${restored.revision} from ${this.source}: ${percent} %`),
      );
      // The field "time" is the log line's own.
      const { time: restoredTime, ...fields } = restored;
      this.parts.log.info("restored from a backup", { ...fields, restoredTime, ...contents });
      if (contents.users > 0)
        this.parts.log.warn(`--restore-from: ${lostRevocationsWarning}`, { restoredTime });
    } catch (error) {
      if (!isDamage(error)) throw error;
      throw new BackupError(error.kind, {
        problem: error.problem,
        advice:
          "every member requires the same files and the same release. If the files are lost, empty the data " +
          `directories and any --wal-dir of the waiting members and restart them. ${keepData}`,
      });
    }
    if (this.#isTest) return;
    // Written last, because a later restore takes the mark for a cluster that may have accepted writes.
    const mark = { revision: restored.newRevision, atMs: Math.floor(this.parts.clock.wallMs()) };
    await writeRestoreMark(this.#catalog.store, mark).catch(
      // Read-only credentials must be enough for a restore.
      (error: unknown) =>
        this.parts.log.warn(
          "--restore-from: cannot record the new revision at the destination; a later restore will derive " +
            "its revision from the clock",
          { error: messageOf(error) },
        ),
    );
  }

  /**
   * Reads the identity file. Each attempt reads it again, so the file can be mounted while the member waits, and
   * removed after the restore.
   */
  #readIdentities(): Identity[] {
    const path = this.options.restoreIdentityFile;
    try {
      return path === undefined ? [] : readIdentityFile(path);
    } catch (error) {
      throw new BackupError("invalid", `--restore-identity-file: ${messageOf(error)}`);
    }
  }

  async #inWorker<Result>(task: RecoveryTask, report: (percent: number) => void): Promise<Result> {
    const { clock, progressed } = this.parts;
    const { s3, dataDirectory, walDirectory, keyRing } = this.options;
    const failure = Bun.deepEquals(this.#failure?.task, task) ? this.#failure : undefined;
    if (failure !== undefined && clock.monotonicMs() < failure.untilMs) throw failure.error;
    const identities = this.#readIdentities();
    // There is no data key yet if the directory had unencrypted data when the process started.
    await keyRing?.begin(clock.wallMs());
    const job = {
      task,
      destination: this.from.destination,
      s3,
      identities,
      places: { dataDirectory, walDirectory },
      dataKeys: keyRing?.keys.shared,
    };
    // A retry that fails at once does not replace the error that the operator sees.
    let reportAtMs = clock.monotonicMs() + progressIntervalMs;
    if (failure === undefined) report(0);
    let hasDownloaded = false;
    let isPaused = false;
    this.#isPaused = false;
    const running = runRecoveryJob<Result>(job, (done, total) => {
      hasDownloaded = true;
      this.#advancedAtMs = clock.monotonicMs();
      progressed();
      if (clock.monotonicMs() < reportAtMs) return;
      reportAtMs = clock.monotonicMs() + progressIntervalMs;
      report(Math.floor((100 * done) / Math.max(1, total)));
    });
    try {
      const outcome = await running;
      isPaused = "failure" in outcome && outcome.isPaused;
      this.#isPaused = isPaused;
      if ("result" in outcome) return outcome.result;
      return throwWithServerFlags(new BackupError(outcome.failure.kind, outcome.failure));
    } catch (error) {
      const delayMs = retryDelayMs({ hasDownloaded, isPaused, previousDelayMs: failure?.delayMs ?? 0 });
      this.#failure = { task, error, delayMs, untilMs: clock.monotonicMs() + delayMs };
      throw error;
    }
  }
}

const serverFlags: Readonly<Record<RestoreFlag, string>> = {
  backup: "--restore-backup",
  identity: "--restore-identity-file",
  series: "--restore-series",
  "to-revision": "--restore-to-revision",
};

function throwWithServerFlags(error: unknown): never {
  if (!(error instanceof BackupError) || error.advice === undefined) throw error;
  const advice = adviceText(error.advice, (flag) => serverFlags[flag]);
  throw new BackupError(error.kind, { problem: error.problem, advice });
}

/** Includes the flags that name a point, because founders must agree on these too. */
function sourceText({ destination, series, backup, revision }: RestoreSource): string {
  const named = Object.entries({ series, backup, revision }).filter(([, value]) => value !== undefined);
  return named.length === 0
    ? destination
    : `${destination} (${named.map((pair) => pair.join(" ")).join(", ")})`;
}
