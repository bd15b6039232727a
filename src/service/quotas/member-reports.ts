/** Collects what each member has measured for the quotas: rates, watches and refusals. */
import { type Static, Type } from "@sinclair/typebox";
import { hexId } from "../../base/ids";
import type { MemberWith } from "../../member/member";
import { quotaStates } from "../../member/quotas/monitor";
import { oneOf } from "../../member/requests/peer-json";
import { emptyObject, json, peerMethod } from "../../member/requests/peer-method";
import { recordNameOf } from "../../state/quotas/quota-records";

const RowShape = Type.Object({
  name: Type.String(),
  state: oneOf(...quotaStates),
  requestsPerSecond: Type.Number(),
  writeBytesPerSecond: Type.Number(),
  watches: Type.Number(),
  exceeded: Type.Number(),
  clients: Type.Array(
    Type.Object({
      user: Type.String(),
      address: Type.String(),
      limit: Type.String(),
      count: Type.Number(),
      agoMs: Type.Number(),
    }),
  ),
});
export type ReportRow = Readonly<Static<typeof RowShape>>;
/** The timeout is short, because a console page waits for the answers. */
export const usageMethod = peerMethod("quota-usage", emptyObject, json(Type.Array(RowShape)), 500);

export interface MemberReport {
  readonly member: string;
  /** By record name. Idle quotas have no row. Undefined if the member did not answer. */
  readonly rows: ReadonlyMap<string, ReportRow> | undefined;
}

export class MemberReports {
  #running: Promise<MemberReport[]> | undefined;

  constructor(private readonly member: MemberWith<"cluster" | "quotas">) {
    member.calls.answer(usageMethod, () => this.#own());
  }

  /** Asks all members for their reports. Concurrent callers share one round of requests. */
  ask(): Promise<MemberReport[]> {
    return (this.#running ??= this.#collect().finally(() => (this.#running = undefined)));
  }

  async #collect(): Promise<MemberReport[]> {
    const answers = await this.member.calls.callAll(usageMethod, undefined, () => this.#own());
    return answers.map(({ id, name, response }) => ({
      member: name || hexId(id),
      rows: response && new Map(response.map((row) => [row.name, row])),
    }));
  }

  #own(): ReportRow[] {
    const { quotas, quotaMonitor: monitor } = this.member;
    const nowMs = this.member.monotonicMs();
    const rows: ReportRow[] = [];
    for (const meter of quotas.meters.all()) {
      const { rates, watches, exceeded } = meter;
      if (rates.requestsPerSecond + watches + exceeded === 0) continue;
      rows.push({
        name: recordNameOf(meter.quota.target),
        state: monitor.stateOf(meter),
        requestsPerSecond: Math.round(10 * rates.requestsPerSecond) / 10,
        writeBytesPerSecond: Math.round(rates.writeBytesPerSecond),
        watches,
        exceeded,
        clients: meter
          .recentExcesses(nowMs)
          .map(({ atMs, ...client }) => ({ ...client, agoMs: Math.round(nowMs - atMs) })),
      });
    }
    return rows;
  }
}
