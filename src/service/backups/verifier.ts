/** Verifies a destination on this member, and records the result for the whole cluster. */
import { join } from "node:path";
import { thisMember } from "../../api/caller";
import type { Destinations } from "../../backup/destinations";
import { hasEncryptedFiles, requireIdentity } from "../../backup/encryption";
import { endOf, type RestorePlan } from "../../backup/restore-plan";
import { failedVerification, type Verification } from "../../backup/verify";
import type { Identity } from "../../base/crypto/age/keys";
import { throwawayKeys } from "../../base/crypto/data-keys";
import { refuse } from "../../base/errors";
import { hex16 } from "../../base/ids";
import { askAgain } from "../../destination/ask-again";
import { BackupError } from "../../destination/backup-error";
import type { MemberWith } from "../../member/member";
import {
  type Progress,
  storedProgress,
  storedSchedule,
  storedVerifications,
  type Verifications,
  verificationsKind,
  verificationsName,
} from "../../state/backup-records";
import type { JobContext } from "../jobs";
import { RecordService } from "../records";
import { previewFolderOf } from "../restore/previews";
import { afterVerification, type VerificationFacts } from "./verification-rules";

const retryMs = 500;

interface Order {
  readonly destination: string;
  readonly series: string | undefined;
  readonly identities: readonly Identity[];
  readonly isBackground: boolean;
}

export class Verifier {
  constructor(
    private readonly member: MemberWith<"requests" | "state" | "storage" | "time">,
    private readonly destinations: Destinations,
  ) {}

  /** Damage is part of the result. Rejects if the verification cannot run. */
  async verify({ series, ...order }: Order, job: Omit<JobContext, "caller">): Promise<Verification> {
    const { member, destinations } = this;
    const { destination, identities } = order;
    const own = storedProgress(member.state.namedRecords, destination);
    const knownFailure = storedVerifications(member.state.namedRecords)[destination]?.failure;
    let plan: RestorePlan | undefined;
    let result: Verification;
    try {
      plan = await this.#plan(destination, series, own?.series === series ? own?.newest : undefined);
      if (identities.length > 0) requireIdentity(order, plan.backup);
      if (job.canceled) throw refuse("canceled");
      result = await destinations.verify(
        {
          ...order,
          plan,
          path: join(previewFolderOf(member), `${hex16(member.randomId())}.verify`),
          // The key exists only in memory, so files left by a crash are unreadable. The next start removes them.
          dataKeys: throwawayKeys().shared,
          checkpointBytes: member.storage.housekeeping.checkpointBytes,
        },
        job,
      );
    } catch (error) {
      result = failedVerification(destination, error);
    }
    if (own?.newest === undefined || own.series !== series) return result;
    if (!result.sound && plan !== undefined) await this.#requireRetained(destination, plan);
    const facts: VerificationFacts = {
      result,
      isRestore: plan !== undefined && (identities.length > 0 || !hasEncryptedFiles(plan)),
      atMs: Math.floor(member.logTimeMs()),
      knownFailure,
    };
    const recorded = this.record(destination, (before) => afterVerification(before, facts));
    // Backups must be verifiable without a quorum too.
    await Promise.race([recorded, member.pause(member.requestTimeoutMs)]);
    return result;
  }

  /** The files alone do not show that the newest backup is gone. An older one will do if its log reaches as far. */
  async #plan(
    destination: string,
    series: string | undefined,
    newest: Progress["newest"],
  ): Promise<RestorePlan> {
    const first = await this.destinations.plan(destination, { series });
    if (newest === undefined) return first;
    return askAgain(
      this.destinations.catalog(destination).store,
      `verify ${newest.name}`,
      async (isRepeat) => {
        const plan = isRepeat ? await this.destinations.plan(destination, { series }) : first;
        const { revision, time } = endOf(plan);
        if (revision > newest.revision || Date.parse(time) >= newest.takenAtMs) return plan;
        throw new BackupError("missing", `the newest backup, ${newest.name}, is missing from ${destination}`);
      },
    );
  }

  /** Changes the record of a scheduled destination. Retries until that is committed, or the member stops. */
  async record(destination: string, change: (before: Verifications) => Verifications): Promise<void> {
    const { member } = this;
    for (; !member.stopping; await member.pause(retryMs)) {
      const [{ status }] = await Promise.allSettled([this.tryRecord(destination, change)]);
      if (status === "fulfilled") return;
    }
  }

  async tryRecord(destination: string, change: (before: Verifications) => Verifications): Promise<void> {
    const records = new RecordService(this.member);
    const { value: all = {}, version = 0 } = (await records.get(verificationsKind, verificationsName)) ?? {};
    const scheduled = storedSchedule(this.member.state.namedRecords)?.schedule?.to ?? [];
    if (!scheduled.includes(destination)) return;
    const value = Object.fromEntries(scheduled.map((one) => [one, all[one] ?? {}]));
    value[destination] = { ...value[destination], unfinished: undefined, ...change(value[destination]!) };
    await records.put(verificationsKind, verificationsName, value, { caller: thisMember }, version);
  }

  /** Files that retention has removed during the verification are not damaged. */
  async #requireRetained(destination: string, { backup }: RestorePlan): Promise<void> {
    const { backups } = await this.destinations.catalog(destination).filesOf(backup.series);
    if (
      backups.some(({ name }) => name === backup.name) ||
      (backups[0]?.appliedIndex ?? 0) <= backup.appliedIndex
    )
      return;
    throw new BackupError(
      "unavailable",
      `backup ${backup.name} was replaced during the verification; try again, or retain more backups`,
    );
  }
}
