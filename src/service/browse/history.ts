/** Reads the earlier versions of a key, and when and by whom revisions were written. */
import { fromBinary } from "@bufbuild/protobuf";
import type { Call } from "../../api/call";
import { toBinaryString } from "../../base/bytes";
import { GrpcCode, StoreError } from "../../base/errors";
import type { Revision } from "../../base/ids";
import { waitIn } from "../../base/trace";
import type { MemberWith } from "../../member/member";
import { type KeyValue, KeyValueSchema } from "../../proto/gen/etcd/kv_pb";
import { storedClockJumps, uncertainRevisions, uncertaintyText } from "../../state/history/clock-jumps";
import { startsKind, startsName } from "../../state/lineage";
import type { Writer } from "../../state/history/writers";
import { checkRead } from "../auth/permissions";
import { type Delay, delayText } from "../../state/standby/delays";

export type { Writer };

/** Soft size limit of a response. Versions are added until their total size exceeds this limit. */
const answerBytesMax = 4 * 1024 ** 2;

/**
 * The tolerated error of a relative time, as a fraction of its age. A small clock step must not invalidate "7 days
 * ago".
 */
const ageErrorShareMax = 0.1;

interface KeyHistory {
  /** The store's revision when the versions were read. */
  readonly revision: Revision;
  /** The newest version is first. A deletion has version 0. */
  readonly versions: readonly KeyValue[];
  readonly more: boolean;
}

export class HistoryService {
  constructor(private readonly member: MemberWith<"health" | "quotas" | "requests" | "state" | "time">) {}

  /** Returns the versions of a key that are older than the revision `before` and not compacted yet. */
  async history(
    key: Uint8Array,
    before: Revision,
    versionsMax: number,
    serializable: boolean,
    call: Call,
  ): Promise<KeyHistory> {
    if (!serializable) await waitIn("consensus", call, this.member.linearizable());
    checkRead(this.member, call, key);
    this.member.quotas.admitRead(call, key);
    this.member.health.consistency.requireReadable();
    const { state } = this.member;
    const { records, more } = state.keys.versions(toBinaryString(key), before, versionsMax, answerBytesMax);
    return {
      revision: state.revision,
      versions: records.map((record) => fromBinary(KeyValueSchema, record)),
      more,
    };
  }

  /** When a revision was written, exact to a second. Undefined if that time is not recorded. */
  timeOf(revision: bigint): number | undefined {
    return this.member.state.standby.writtenAtMs(Number(revision));
  }

  /** If a standby has received the revision late, the period in which it was written. */
  delayOf(revision: bigint): Delay | undefined {
    return this.member.state.standby.delayOf(Number(revision));
  }

  /**
   * Who wrote a revision, if recorded. Checks no permission, so only use it for a key that the caller may
   * read.
   */
  writerOf(revision: bigint): Writer | undefined {
    return this.member.state.keys.writerOf(Number(revision));
  }

  /** Resolves when this member has applied every write that was acknowledged before this call. */
  catchUp(call: Pick<Call, "trace">): Promise<void> {
    return waitIn("consensus", call, this.member.linearizable());
  }

  /**
   * Returns the log time minus `ageMs`, independent of this member's wall clock. Returns undefined if log time was
   * adjusted within that period by more than the tolerated error.
   */
  timeAgoMs(ageMs: number): number | undefined {
    const timeMs = this.member.logTimeMs() - ageMs;
    const crossesJump = storedClockJumps(this.member.state.namedRecords).some(
      ({ offsetMs, end }) =>
        end !== undefined &&
        timeMs < end.atMs + Math.min(0, offsetMs) &&
        Math.abs(offsetMs) > ageMs * ageErrorShareMax,
    );
    return crossesJump ? undefined : timeMs;
  }

  /**
   * The newest revision at `timeMs`, exact to a second. Undefined if `timeMs` is before all recorded times.
   * Rejects with `failedPrecondition` if a clock jump, a restore or a standby's lag makes the answer uncertain.
   */
  async revisionAt(timeMs: number, serializable: boolean): Promise<Revision | undefined> {
    if (!serializable) await this.member.linearizable();
    this.member.health.consistency.requireReadable();
    const { state } = this.member;
    const revision = state.times.revisionAt(timeMs);
    const oldest = Math.max(1, state.compactedRevision);
    const jumps = storedClockJumps(state.namedRecords);
    const uncertain = uncertainRevisions(jumps, timeMs, revision ?? oldest, state.revision);
    const starts = [state.lineage?.starts ?? [], state.namedRecords.get(startsKind, startsName)?.value ?? []];
    const isLost = starts.flat().some((one) => one.revision === revision && timeMs < one.atMs);
    const delay = state.standby.delayAt(timeMs);
    const problem = isLost
      ? `the cluster was restored or recovered after that time, and its first revision, ${revision}, may be an older state`
      : ((delay && delayText(delay)) ?? (uncertain && uncertaintyText(uncertain)));
    if (problem === undefined) return revision;
    throw new StoreError(GrpcCode.failedPrecondition, `${problem}; specify a revision instead`);
  }
}
