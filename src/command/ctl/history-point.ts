/** Resolves a time or a moment's name to a revision. That requires Keelson's REST API; etcd has only revisions. */
import { parseHistoryPoint, pointHint } from "../../base/domain/history-point";
import { complain } from "../framework/output";
import { describePoint, revisionPath } from "../history-point";
import { safe } from "../inspect/screen";
import { badArguments } from "./failure";
import { connect, requestJson, type RestSession } from "./rest";

export interface Point {
  readonly revision: bigint;
  /** Set if the revision has been compacted, but this moment retains its keys. */
  readonly moment?: string | undefined;
}

/**
 * Returns the revision that `text` specifies. A number is returned without a request. Otherwise the
 * result is echoed on standard error. `source` is the flag or argument, for error messages.
 */
export async function pointAt(session: RestSession, text: string, source: string): Promise<Point> {
  if (/^\d{1,18}$/.test(text)) return { revision: BigInt(text) };
  const point = parseHistoryPoint(text, Date.now());
  if (point === undefined || text.trim() === "")
    throw badArguments(`${source}: ${JSON.stringify(text)} is not ${pointHint}`);
  if (point.kind === "revision") return { revision: BigInt(point.revision) };
  await connect(session);
  const request = { method: "GET", path: revisionPath(text), requiredField: "revision" } as const;
  const body = await requestJson(session, request, source, "Specify a revision number.");
  complain(safe(`Using ${describePoint(body)}.`));
  return { revision: BigInt(body.revision), moment: body.compacted ? body.moment : undefined };
}
