/**
 * Moments are named revisions that stay readable after compaction (`state/safeguards/moments.ts`). Only root creates and
 * deletes them. Reads are checked against current permissions.
 */
import { create, fromBinary } from "@bufbuild/protobuf";
import type { Call } from "../../api/call";
import { emptyBytes } from "../../base/bytes";
import { GrpcCode, refuse, StoreError } from "../../base/errors";
import { faultOfName } from "../../base/domain/history-point";
import { bytesOf, written } from "../../base/text/format";
import type { MemberWith } from "../../member/member";
import { type KeyValue, KeyValueSchema } from "../../proto/gen/etcd/kv_pb";
import { NameMomentSchema } from "../../proto/gen/keelson/command_pb";
import { type Moment, momentKind } from "../../state/safeguards/moments";
import { keyRange } from "../../state/mvcc/key-range";
import { prefixEndOf } from "../../state/mvcc/listing";
import { checkRead, checkRoot } from "../auth/permissions";
import { RecordService } from "../records";
import { overlaps, RightsService } from "../auth/rights";

export const momentRetentionMsDefault = 7 * 86_400_000;
/** Soft size limit of a response. The response ends with the key that takes its size over the limit. */
const answerBytesMax = 4 * 1024 ** 2;

export interface MomentInfo extends Moment {
  /** How many bytes this member retains to keep this moment readable. */
  readonly keptBytes: number;
  /** True if this member dropped the moment's data for lack of space. */
  readonly lost: boolean;
}

interface NewMoment {
  readonly name: string;
  /** Defaults to `momentRetentionMsDefault` from now. */
  readonly untilMs?: number | undefined;
  /** Defaults to the current revision. */
  readonly revision?: bigint | undefined;
  readonly prefix?: Uint8Array | undefined;
}

interface MomentRange {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
  readonly limit: number;
}

export class MomentService {
  readonly #records: RecordService;

  constructor(
    private readonly member: MemberWith<"health" | "quotas" | "requests" | "state" | "time">,
    private readonly wallMs: () => number,
  ) {
    this.#records = new RecordService(member);
  }

  /** Limit on the total bytes that this member retains to keep moments readable. */
  get bytesMax(): number {
    return this.member.state.moments.bytesMax;
  }

  /**
   * Lists the moments from local state, newest revision first. A prefix may reveal others' keys, so a moment with a
   * prefix is listed only if the caller may read some key that has it.
   */
  list(call: Call): MomentInfo[] {
    const { moments } = this.member.state;
    const readable = new RightsService(this.member).of(call).ranges("read");
    const isVisible = ({ prefix }: Moment): boolean =>
      prefix === "" || readable.some((keys) => overlaps(keys, { low: prefix, high: prefixEndOf(prefix) }));
    return moments
      .list()
      .filter(isVisible)
      .map((moment) => ({
        ...moment,
        keptBytes: moments.usageOf(moment).bytes,
        lost: moments.usageOf(moment).lost,
      }))
      .sort((a, b) => b.revision - a.revision);
  }

  /** What a compaction at `revision` would do to the older moments on this member. */
  async forecast(revision: number, call: Call) {
    checkRoot(this.member, call);
    const scan = this.member.state.moments.forecast(revision);
    let step = scan.next();
    for (; !step.done; step = scan.next()) await this.member.yield();
    const { retained, atRisk, bytes } = step.value;
    const warning =
      `${atRisk.length === 1 ? "Moment" : "At least one of the moments"} "${atRisk.join('", "')}" will be dropped: ` +
      `moments need ${written(bytesOf(bytes))}, and their limit is ${written(bytesOf(this.bytesMax))}.`;
    return { retained, atRisk, warning: atRisk.length === 0 ? undefined : warning };
  }

  /** Returns the moment with this name, or throws `momentNotFound`. */
  get(name: string, call: Call): MomentInfo {
    const moment = this.list(call).find((one) => one.name === name);
    if (moment === undefined) throw refuse("momentNotFound");
    return moment;
  }

  /**
   * Creates a moment. Throws `momentExists`, `compacted`, `futureRev` or `tooManyRecords`.
   */
  async name(
    {
      name,
      untilMs = this.member.logTimeMs() + momentRetentionMsDefault,
      revision = 0n,
      prefix = emptyBytes,
    }: NewMoment,
    call: Call,
  ): Promise<MomentInfo> {
    const fault = faultOfName(name);
    if (fault !== undefined) throw new StoreError(GrpcCode.invalidArgument, fault);
    this.#checkUntil(untilMs);
    const value = create(NameMomentSchema, { name, revision, prefix, untilMs: BigInt(untilMs) });
    await this.member.write({ case: "nameMoment", value }, "record", call);
    return this.get(name, call);
  }

  /** Sets a new expiry time for a moment. */
  async keepUntil(name: string, untilMs: number, call: Call): Promise<MomentInfo> {
    this.#checkUntil(untilMs);
    const { value, version } = await this.#record(name);
    if (this.list(call).some(({ id, lost }) => id === value.id && lost)) throw refuse("momentLost");
    await this.#records.put(momentKind, name, { ...value, untilMs }, call, version);
    return this.get(name, call);
  }

  async delete(name: string, call: Call): Promise<void> {
    await this.#records.delete(momentKind, name, call, (await this.#record(name)).version);
  }

  async #record(name: string) {
    const record = await this.#records.get(momentKind, name);
    if (record === undefined) throw refuse("momentNotFound");
    return record;
  }

  #checkUntil(untilMs: number): void {
    // Either clock may be the one that has jumped. A moment ends only when both have passed its end.
    if (untilMs <= Math.min(this.wallMs(), this.member.logTimeMs()))
      throw new StoreError(GrpcCode.invalidArgument, "The expiry time (until) must be in the future.");
  }

  /**
   * Reads a range at a moment's revision. Returns fewer than `limit` keys if the response reaches `answerBytesMax`. A
   * moment retains only the keys under its prefix, so a range that goes beyond the prefix is refused.
   */
  async range(
    name: string,
    { key, rangeEnd, limit }: MomentRange,
    call: Call,
  ): Promise<{ kvs: KeyValue[]; more: boolean }> {
    const member = this.member;
    checkRead(member, call, key, rangeEnd);
    member.quotas.admitRead(call, key);
    member.health.consistency.requireReadable();
    const moment = this.get(name, call);
    const { low, high } = keyRange(key, rangeEnd);
    const end = prefixEndOf(moment.prefix);
    if (low < moment.prefix || (end !== undefined && (high === undefined || high > end))) {
      const prefix = JSON.stringify(Buffer.from(moment.prefix, "latin1").toString());
      throw new StoreError(
        GrpcCode.invalidArgument,
        `This moment covers only the keys with the prefix ${prefix}.`,
      );
    }
    const kvs: KeyValue[] = [];
    for (let from = low, bytes = 0; ; await member.yield()) {
      if (member.stopping) throw refuse("stopped");
      if (call.canceled) throw refuse("canceled");
      const { records, next } = member.state.moments.read(moment, from, high);
      for (const record of records) {
        if (kvs.length >= limit || bytes >= answerBytesMax) return { kvs, more: true };
        kvs.push(fromBinary(KeyValueSchema, record));
        bytes += record.length;
      }
      if (next === undefined) return { kvs, more: false };
      from = next;
    }
  }
}
