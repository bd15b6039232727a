/** Client activity across the cluster. It is fetched from the members only on demand. */
import { Type } from "@sinclair/typebox";
import type { Call } from "../../../api/call";
import { refuse } from "../../../base/errors";
import { hex16, type MemberId } from "../../../base/ids";
import type { MemberWith } from "../../../member/member";
import { json, peerMethod } from "../../../member/requests/peer-method";
import { type ActivitySources, ownReport } from "./own-report";
import { type Report, reportRowsMax, ReportShape, type Row, type Subject, type TableName } from "./report";
import { type Visibility, visibilityOf } from "./visibility";
import { addRow, byBusyTime, emptyRow, leading, slowest } from "./tally";
import { type WindowName, windowsMs } from "./windows";

const Question = Type.Object({ windowMs: Type.Number({ minimum: 0 }) });
export const activityMethod = peerMethod("activity", json(Question), json(ReportShape), 1_500);

export interface ActivityRow extends Row {
  perSecond: number;
  bytesPerSecond: number;
  /** The fraction of event loop time that these requests take. 1 means one fully busy member. */
  busyShare: number;
}

export interface ActivityView extends Readonly<ReturnType<typeof merged>> {
  /** The members that were asked. Those that did not answer are missing from the statistics. */
  readonly members: readonly { readonly id: string; readonly name: string; readonly answered: boolean }[];
  /** Whether the statistics are filtered by the caller's permissions. */
  readonly restricted: boolean;
}

interface Asked {
  readonly atMs: number;
  readonly report: Promise<Report | undefined>;
}

export class Activity {
  /** The latest report by member id and time window, cached for all callers. */
  readonly #asked = new Map<string, Asked>();
  readonly #views = new WeakMap<Report, { reports: readonly (Report | undefined)[]; view: ActivityView }>();
  readonly #silent = new Set<MemberId>();

  constructor(
    private readonly member: MemberWith<"cluster" | "quotas" | "state">,
    private readonly sources: ActivitySources,
  ) {
    member.calls.answer(activityMethod, ({ windowMs }) => this.#own(windowMs));
  }

  #own(windowMs: number): Report {
    const { id, scheduler } = this.member;
    const { revision } = this.member.state;
    return ownReport(this.sources, windowMs, hex16(id), revision, scheduler.delays.recent());
  }

  /** The activity of all members, or of the member `only`. Throws `memberNotFound`. */
  async view(window: WindowName, only: MemberId | undefined, call: Call): Promise<ActivityView> {
    const members = this.member.state.cluster
      .members()
      .filter(({ ID }) => only === undefined || ID === only)
      .sort((a, b) => (a.name < b.name ? -1 : 1));
    if (members.length === 0) throw refuse("memberNotFound");
    const reports = await Promise.all(members.map(({ ID }) => this.#reportOf(ID, windowsMs[window])));
    const sight = visibilityOf(this.member.state.auth, call.caller);
    // Return the same view object until a report changes, so that pages need not be rendered again.
    const first = sight.seesAll && only === undefined ? reports[0] : undefined;
    const known = first && this.#views.get(first);
    if (
      known?.reports.length === reports.length &&
      known.reports.every((report, at) => report === reports[at])
    )
      return known.view;
    const view = {
      ...merged(
        reports.filter((report) => report !== undefined),
        sight,
      ),
      members: members.map(({ ID, name }, at) => ({
        id: hex16(ID),
        name,
        answered: reports[at] !== undefined,
      })),
      restricted: !sight.seesAll,
    };
    if (first !== undefined) this.#views.set(first, { reports, view });
    return view;
  }

  #reportOf(id: MemberId, windowMs: number): Promise<Report | undefined> {
    const nowMs = this.member.monotonicMs();
    const name = `${id} ${windowMs}`;
    let asked = this.#asked.get(name);
    // Reports for long windows change slowly, so they are cached longer.
    if (asked === undefined || nowMs - asked.atMs >= (windowMs <= windowsMs["1m"] ? 900 : 2_900)) {
      for (const [other, { atMs }] of this.#asked) if (nowMs - atMs > 10_000) this.#asked.delete(other);
      this.#asked.set(name, (asked = { atMs: nowMs, report: this.#ask(id, windowMs) }));
    }
    // Wait only briefly for a member that did not answer last time.
    return this.#silent.has(id)
      ? Promise.race([asked.report, this.member.pause(50).then(() => undefined)])
      : asked.report;
  }

  async #ask(id: MemberId, windowMs: number): Promise<Report | undefined> {
    if (id === this.member.id) return this.#own(windowMs);
    try {
      const report = await this.member.calls.call(id, activityMethod, { windowMs });
      this.#silent.delete(id);
      return report;
    } catch {
      this.#silent.add(id);
      return undefined;
    }
  }
}

/**
 * Merges the members' reports, omitting rows that the caller may not see. Reports cover different lengths of
 * time, so rates are computed per report and then summed.
 */
export function merged(reports: readonly Report[], sight: Visibility) {
  const seen = <Item extends { readonly of: Subject }>(items: readonly Item[]): Item[] =>
    items.filter(({ of }) => sight.sees(of));
  const rated = (rowsOf: (report: Report) => readonly Row[]): ActivityRow[] => {
    const sums = new Map<string, ActivityRow>();
    for (const report of reports) {
      const coveredMs = Math.max(1_000, report.coveredMs);
      for (const row of seen(rowsOf(report))) {
        const id = JSON.stringify(row.of);
        const sum = sums.getOrInsertComputed(id, () => unrated(row.of));
        addRow(sum, row);
        sum.perSecond += (1_000 * row.requests) / coveredMs;
        sum.bytesPerSecond += (1_000 * row.bytes) / coveredMs;
        sum.busyShare += row.busyMs / coveredMs;
      }
    }
    return leading(sums.values(), reportRowsMax);
  };
  const table = (name: TableName): ActivityRow[] => rated((report) => report[name]);
  const causes = table("causes");
  const count = (name: keyof Report["counts"]): number =>
    reports.reduce((sum, { counts }) => sum + counts[name], 0);
  return {
    coveredMs: Math.max(0, ...reports.map(({ coveredMs }) => coveredMs)),
    slowMs: Math.max(0, ...reports.map(({ slowMs }) => slowMs)),
    total: rated(({ total }) => [total])[0] ?? unrated({}),
    methods: table("methods"),
    clients: table("clients"),
    prefixes: table("prefixes"),
    keys: table("keys"),
    loads: table("loads").sort(byBusyTime),
    errors: table("errors"),
    causes,
    errorsPerSecond: causes.reduce((sum, { perSecond }) => sum + perSecond, 0),
    slowRequests: slowest(seen(reports.flatMap(({ slowRequests }) => slowRequests))),
    slowWatchers: seen(reports.flatMap(({ slowWatchers }) => slowWatchers))
      .sort((a, b) => b.revisionsBehind - a.revisionsBehind)
      .slice(0, reportRowsMax),
    connections: seen(reports.flatMap(({ connections }) => connections))
      .sort((a, b) => b.unreadBytes - a.unreadBytes || b.calls - a.calls)
      .slice(0, reportRowsMax),
    delays: seen(reports.flatMap(({ delays }) => delays))
      .sort((a, b) => b.totalMs - a.totalMs)
      .slice(0, reportRowsMax),
    counts: {
      slowRequests: count("slowRequests"),
      watchers: count("watchers"),
      slowWatchers: count("slowWatchers"),
      grpcConnections: count("grpcConnections"),
      httpConnections: count("httpConnections"),
    },
  };
}

const unrated = (of: Subject): ActivityRow => ({
  ...emptyRow(of),
  perSecond: 0,
  bytesPerSecond: 0,
  busyShare: 0,
});
