/** Collects what each member has measured for the quotas: rates, watches and refusals. */
import { type Static, Type } from "@sinclair/typebox";
import { StoreError } from "../../base/errors";
import { hexId } from "../../base/ids";
import type { Member } from "../../member/member";
import { quotaStates } from "../../member/quotas/monitor";
import { PeerCallError } from "../../member/requests/peer-calls";
import { decodeJson, encodeJson, oneOf, PeerJsonError } from "../../member/requests/peer-json";
import { recordNameOf } from "../../state/quotas/quota-records";

const method = "quota-usage";
/** The timeout is short, because a console page waits for the answers. */
const timeoutMs = 500;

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

export interface MemberReport {
  readonly member: string;
  /** By record name. Idle quotas have no row. Undefined if the member did not answer. */
  readonly rows: ReadonlyMap<string, ReportRow> | undefined;
}

export class MemberReports {
  readonly #member: Member;
  #running: Promise<MemberReport[]> | undefined;

  constructor(member: Member) {
    this.#member = member;
    member.calls.answer(method, () => Promise.resolve(encodeJson(this.#own())));
  }

  /** Asks all members for their reports. Concurrent callers share one round of requests. */
  ask(): Promise<MemberReport[]> {
    const reports = () =>
      this.#member.state.cluster.members().map(async ({ ID, name }) => ({
        member: name || hexId(ID),
        rows: await this.#rowsOf(ID),
      }));
    return (this.#running ??= Promise.all(reports()).finally(() => (this.#running = undefined)));
  }

  async #rowsOf(id: bigint): Promise<MemberReport["rows"]> {
    try {
      const rows =
        id === this.#member.id
          ? this.#own()
          : decodeJson(
              Type.Array(RowShape),
              await this.#member.calls.call(id, method, encodeJson({}), timeoutMs),
            );
      return new Map(rows.map((row) => [row.name, row]));
    } catch (error) {
      if (error instanceof StoreError || error instanceof PeerCallError || error instanceof PeerJsonError)
        return undefined;
      throw error;
    }
  }

  #own(): ReportRow[] {
    const { quotas, quotaMonitor: monitor } = this.#member;
    const nowMs = this.#member.monotonicMs();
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
