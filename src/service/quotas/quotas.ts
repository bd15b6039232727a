/** Lists, sets and removes quotas, for all interfaces. No limit applies to these calls, so root can always lift one. */
import { create } from "@bufbuild/protobuf";
import type { Audit } from "../../api/audit";
import type { Call } from "../../api/call";
import { pacer } from "../../api/pacer";
import { isRefusal, QuotaError, refuse } from "../../base/errors";
import { type LimitName, type QuotaLimits, type QuotaTarget, targetText } from "../../base/domain/quota";
import { waitIn } from "../../base/trace";
import type { MemberWith } from "../../member/member";
import type { Meter } from "../../member/quotas/meter";
import { type QuotaState, quotaStates } from "../../member/quotas/monitor";
import { changeRecord } from "../../member/requests/change-record";
import type { RequestOp } from "../../proto/gen/etcd/rpc_pb";
import { CommandSchema } from "../../proto/gen/keelson/command_pb";
import { growthCheckOf, mayReadPrefix } from "../../state/quotas/growth";
import { quotaKind, recordNameOf } from "../../state/quotas/quota-records";
import { batchKeys } from "../../state/slices";
import { checkRoot } from "../auth/permissions";
import { txnOf, type WriteList } from "../kv/batches";
import { type MemberReport, MemberReports, type ReportRow } from "./member-reports";
import { checkTarget, limitEntries, type QuotaInput, readLimits } from "./quota-input";

/** The most attempts at a change that conflicts with concurrent changes of the same quota. */
const attemptsMax = 10;

export interface QuotaView {
  readonly target: QuotaTarget;
  readonly limits: QuotaLimits;
  /**
   * The usage, in the same scope as the limits: bytes, keys and leases are cluster-wide, while rates and watches are
   * those of the busiest member. User quotas have no bytes or keys. The leases of a prefix are counted only if it has a
   * lease limit.
   */
  readonly usage: { readonly [Name in LimitName]?: number };
  /** The worst state on any member. */
  readonly state: QuotaState;
  /** Requests that were refused, or that warn-only mode let pass, since each member started. */
  readonly exceeded: number;
  /** The clients that exceeded a limit within the last minute, a few for each member, most recent first. */
  readonly throttled: readonly (ReportRow["clients"][number] & { readonly member: string })[];
}

export interface QuotaList {
  /** Prefixes first, each kind sorted by name. */
  readonly quotas: readonly QuotaView[];
  /** The members that did not answer. Their rates, watches and refusals are missing. */
  readonly unreachable: readonly string[];
}

export class QuotaService {
  readonly #reports: MemberReports;

  constructor(
    private readonly member: MemberWith<"cluster" | "quotas" | "requests" | "state">,
    private readonly audit: Audit,
  ) {
    this.#reports = new MemberReports(member);
  }

  /**
   * Root sees all quotas. Other users see their own, and those of the prefixes that they may read. With `serializable`
   * no leader is needed, but the list may be stale.
   */
  async list(call: Call, { serializable = false } = {}): Promise<QuotaList> {
    const member = this.member;
    if (!serializable) await waitIn("consensus", call, member.linearizable());
    this.#isRoot(call);
    const reports = member.quotas.meters.size === 0 ? [] : await this.#reports.ask();
    const isRoot = this.#isRoot(call);
    const { user } = call.caller;
    const isVisible = ({ kind, name }: QuotaTarget): boolean =>
      isRoot || (kind === "user" ? name === user : mayReadPrefix(member.state.auth, user, name));
    const quotas = [...member.quotas.meters.all()]
      .filter(({ quota }) => isVisible(quota.target))
      .map((meter) => ({ meter, name: recordNameOf(meter.quota.target) }))
      .sort((a, b) => (a.name < b.name ? -1 : 1))
      .map(({ meter }) => this.#viewOf(meter, reports, isRoot ? undefined : user));
    return { quotas, unreachable: reports.filter(({ rows }) => rows === undefined).map((one) => one.member) };
  }

  /**
   * Creates a quota, or changes the given fields of an existing one. With `replace`, absent fields are removed. Rejects
   * with `BadQuota` or `tooManyRecords`.
   */
  async set(
    target: QuotaTarget,
    input: QuotaInput,
    call: Call,
    { replace = false } = {},
  ): Promise<{ readonly quota: QuotaView; readonly created: boolean }> {
    const before = await this.#change(target, call, (limits) =>
      readLimits(target, input, replace ? {} : limits),
    );
    const meter = this.member.quotas.meters.get(target);
    if (meter === undefined) throw refuse("recordChanged", false);
    return { quota: this.#viewOf(meter, await this.#reports.ask()), created: before === undefined };
  }

  /** Predicts from local state whether the writes, taken together, would exceed a limit on bytes or keys. */
  async forecast(writes: WriteList, { caller }: Call): Promise<QuotaError | undefined> {
    const { state } = this.member;
    const check = growthCheckOf(
      state,
      create(CommandSchema, { version: state.featureLevel, user: caller.user }),
    );
    if (check === undefined) return undefined;
    const pace = pacer();
    // The operations of a large import would need many times the memory of its writes, so each is created on demand.
    const operations = {
      *toReversed(): Generator<RequestOp, void> {
        for (let index = writes.length - 1; index >= 0; index--)
          yield* txnOf([{ ...writes.at(index)!, base: undefined }]).success.toReversed();
      },
    };
    for (const steps = check.ofOperations(operations, { keys: batchKeys, left: batchKeys }); ; await pace()) {
      const { done, value: breach } = steps.next();
      if (done) return breach && new QuotaError(breach);
    }
  }

  /** Counts a request as rejected because of a {@link forecast}, and throws. */
  reject(error: QuotaError, call: Call): never {
    this.member.quotas.recordRefusal(call, error.breach);
    throw error;
  }

  /** Returns false if there was no such quota. */
  async remove(target: QuotaTarget, call: Call): Promise<boolean> {
    return (await this.#change(target, call, () => undefined)) !== undefined;
  }

  /** Returns the limits from before the change. */
  async #change(
    target: QuotaTarget,
    call: Call,
    changed: (limits: QuotaLimits | undefined) => QuotaLimits | undefined,
  ): Promise<QuotaLimits | undefined> {
    const member = this.member;
    const name = recordNameOf(target);
    checkTarget(target);
    for (let attempt = 1; ; attempt++) {
      await waitIn("consensus", call, member.linearizable());
      checkRoot(member, call);
      const version = member.state.namedRecords.versionOf(quotaKind, name);
      const before = member.state.quotas.get(target)?.limits;
      const value = changed(before);
      if (Bun.deepEquals(value, before)) return before;
      const fields = limitEntries(value ?? {}).map(([field, text]) => ` ${field}=${text}`);
      const event = {
        action: value ? "Quota/Set" : "Quota/Remove",
        detail: targetText(target) + fields.join(""),
      };
      try {
        await changeRecord(member, { kind: quotaKind, name, ...(value && { value }) }, call.caller, version);
      } catch (error) {
        if (isRefusal(error, "recordChanged") && attempt < attemptsMax) continue;
        this.audit.record(call, { ...event, error });
        throw error;
      }
      this.audit.record(call, event);
      return before;
    }
  }

  /** Returns whether the caller is root. Throws if the caller is not authenticated. */
  #isRoot({ caller }: Call): boolean {
    const refusal = caller.kind === "member" ? undefined : this.member.state.auth.refusalOfRoot(caller);
    if (refusal !== undefined && refusal !== "permissionDenied") throw refuse(refusal);
    return refusal === undefined;
  }

  /** If `onlyUser` is given, other users' clients are left out. */
  #viewOf(meter: Meter, reports: readonly MemberReport[], onlyUser?: string): QuotaView {
    const { target, limits, bytes, keys, leases } = meter.quota;
    const monitor = this.member.quotaMonitor;
    const name = recordNameOf(target);
    const rows = reports.flatMap(({ member, rows: all }) => {
      const row = all?.get(name);
      return row === undefined ? [] : [{ ...row, member }];
    });
    const highest = (field: "requestsPerSecond" | "writeBytesPerSecond" | "watches"): number =>
      Math.max(0, ...rows.map((row) => row[field]));
    const states = new Set([monitor.stateOf(meter), ...rows.map(({ state }) => state)]);
    return {
      target,
      limits,
      usage: {
        ...(target.kind === "prefix" && { bytes, keys }),
        requestsPerSecond: highest("requestsPerSecond"),
        writeBytesPerSecond: highest("writeBytesPerSecond"),
        watches: highest("watches"),
        ...((target.kind === "user" || leases !== undefined) && { leases: monitor.usageOf(meter, "leases") }),
      },
      state: quotaStates.findLast((state) => states.has(state))!,
      exceeded: rows.reduce((sum, { exceeded }) => sum + exceeded, 0),
      throttled: rows
        .flatMap(({ clients, member }) => clients.map((client) => ({ ...client, member })))
        .filter(({ user }) => onlyUser === undefined || user === onlyUser)
        .sort((a, b) => a.agoMs - b.agoMs),
    };
  }
}
