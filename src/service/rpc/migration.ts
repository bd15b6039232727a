/** The service through which `keelson migrate` imports another cluster's history; see `state/migration.ts`. */
import { create } from "@bufbuild/protobuf";
import type { Audit } from "../../api/audit";
import type { Call } from "../../api/call";
import { ownCall } from "../../api/plain-call";
import { fromBinaryString } from "../../base/bytes";
import { refuse } from "../../base/errors";
import { hexId } from "../../base/ids";
import { waitIn } from "../../base/trace";
import type { MemberWith } from "../../member/member";
import {
  type MoveInRequest,
  type MoveInResponse,
  MoveInResponseSchema,
} from "../../proto/gen/keelson/move_pb";
import { storedSchedule } from "../../state/backup-records";
import { labelKind } from "../../state/label-record";
import { lastMigrationKind, resetSourceId } from "../../state/migration";
import { quotaKind, targetOf } from "../../state/quotas/quota-records";
import { isAsSaved } from "../../state/restore/restores";
import { momentKind } from "../../state/safeguards/moments";
import { protectedKind } from "../../state/safeguards/protected-prefixes";
import { rollbackKind } from "../../state/safeguards/rollback-records";
import { grantedAccessKind } from "../../state/setup";
import { openStateDatabase } from "../../storage/sqlite";
import { RecordService } from "../records";
import { standbyKind } from "../../state/standby/record";
import type { StandbyTakeover } from "../standby/takeover";

const recordName = "last";

function emptyDatabaseFile(): Uint8Array {
  using database = openStateDatabase(":memory:");
  return database.serialize();
}

export class MigrationService {
  /** `requiresAuth` is set by `--secure`. */
  constructor(
    private readonly member: MemberWith<"requests" | "state" | "storage">,
    private readonly audit: Audit,
    private readonly requiresAuth = false,
    private readonly takeover?: StandbyTakeover,
  ) {}

  async moveIn(request: MoveInRequest, call: Call): Promise<MoveInResponse> {
    const member = this.member;
    if (request.standby !== undefined) await this.takeover?.handle(request.standby, call);
    if (request.source === 0n) await waitIn("consensus", call, member.linearizable());
    if (request.resetFromRevision > 0n && request.source !== 0n) {
      await this.#reset(request, call);
      await this.#remember(request, true, false);
    } else if (request.source !== 0n) await this.#step(request, call);
    const last = member.state.namedRecords.get(lastMigrationKind, recordName)?.value;
    const { source, step } = member.state.migration.status();
    const standby = member.state.standby.record;
    const revision = BigInt(member.state.revision);
    return create(MoveInResponseSchema, {
      source,
      step: BigInt(step),
      revision,
      keepsGenerations: true,
      canReset: true,
      standby: standby === undefined ? "" : standbyKind.codec.encode(standby),
      ...(last && {
        last: { ...last, source: BigInt(`0x${last.source}`), authRevision: BigInt(last.authRevision) },
      }),
      ...(request.source === 0n && { settings: this.#settings(), generations: this.#generations() }),
    });
  }

  /** Updates the record of the latest migration after a step. If that fails, the caller repeats the step. */
  async #remember(request: MoveInRequest, begins: boolean, hasSourceUsers: boolean): Promise<void> {
    const { namedRecords, auth } = this.member.state;
    const last = namedRecords.get(lastMigrationKind, recordName)?.value;
    const isSaving = request.source === resetSourceId;
    const source = hexId(isSaving ? 0n : request.source);
    if (
      isSaving
        ? last !== undefined || request.step > 0n
        : last?.source === source && !begins && !hasSourceUsers
    )
      return;
    // A first migration may replace the users that it finds. After that, their changes belong to the target's clients.
    const isFirst = begins && (last === undefined ? request.step === 0n : last.source === hexId(0n));
    const authRevision = hasSourceUsers || isFirst ? Number(auth.revision) : (last?.authRevision ?? 0);
    const value = { source, authRevision, hasSourceUsers };
    // The step may have replaced the caller's user.
    await new RecordService(this.member).put(lastMigrationKind, recordName, value, ownCall);
  }

  #generations() {
    const { all } = this.member.state.auth.generations;
    return Array.from(all, ([user, generation]) => ({ user, generation: BigInt(generation) }));
  }

  #settings() {
    const { namedRecords, auth } = this.member.state;
    return {
      quotas: namedRecords.count(quotaKind),
      prefixQuotas: namedRecords.namesOf(quotaKind).flatMap((name) => {
        const [target, limits] = [targetOf(name), namedRecords.get(quotaKind, name)!.value];
        return (["keys", "bytes"] as const)
          .filter((unit) => target?.kind === "prefix" && !limits.warnOnly && limits[unit] !== undefined)
          .map((unit) => ({ prefix: fromBinaryString(target!.name), unit, max: BigInt(limits[unit]!) }));
      }),
      protectedPrefixes: namedRecords.count(protectedKind),
      issuers: auth.issuers.length,
      moments: namedRecords.count(momentKind),
      rollbacks: namedRecords.count(rollbackKind),
      backupDestinations: storedSchedule(namedRecords)?.schedule?.to.length ?? 0,
      hasLabel: namedRecords.count(labelKind) > 0,
      hasSetupFile: namedRecords.count(grantedAccessKind) > 0,
    };
  }

  /** Like every step, a reset may be sent again, even while the first attempt is still running. */
  async #reset({ source, step, resetFromRevision }: MoveInRequest, call: Call): Promise<void> {
    const member = this.member;
    await waitIn("consensus", call, member.linearizable());
    const reset = { source: hexId(source), step: Number(step), revision: Number(resetFromRevision) };
    try {
      if (!isAsSaved(member.state, reset)) throw refuse("moveOutOfStep");
      const file = emptyDatabaseFile();
      const restore = {
        source: "an empty store, for a migration",
        snapshotRevision: 1,
        bytes: file.length,
        sha256: Bun.SHA256.hash(file, "hex"),
        withUsers: false,
        reset,
        // The caller has saved the store, so members keep no copy.
        confirmed: true,
      } as const;
      await member.storage.restore.coordinator.replace(file, restore, {
        caller: call.caller,
        get canceled() {
          return call.canceled;
        },
        progress() {},
      });
    } catch (error) {
      const now = member.state.migration.status();
      if (now.source === source && now.step === reset.step + 1 && member.state.revision === 1) return;
      // The outcome is unknown, so the command must repeat the step at another member.
      throw member.stopping ? refuse("timeout") : error;
    }
    this.audit.record(call, {
      action: "Move/MoveIn",
      detail: `source=${reset.source} revision=${reset.revision} resets the store, begins`,
    });
  }

  /**
   * Applies one step of a migration. A step goes to the audit log only if it is the first or last, or replaces users.
   */
  async #step(request: MoveInRequest, call: Call): Promise<void> {
    if (this.requiresAuth && this.member.state.migration.disablesAuth(request)) throw refuse("authRequired");
    const who = { caller: call.caller, remote: call.remote };
    const begins = !this.member.state.migration.isRunning;
    const { batch, revision } = await this.member.write(
      { case: "moveIn", value: request },
      "migration",
      call,
    );
    const what = [begins && "begins", batch?.auth && "replaces users and roles", batch?.isLast && "ends"]
      .filter(Boolean)
      .join(", ");
    if (what !== "")
      this.audit.record(who, {
        action: "Move/MoveIn",
        detail: `source=${hexId(request.source)} revision=${revision} ${what}`,
      });
    await this.#remember(request, batch !== undefined && begins, batch?.auth !== undefined);
  }
}
