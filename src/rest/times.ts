/** Converts between revisions and their times. */
import { Type } from "@sinclair/typebox";
import { parseTimeMs } from "../base/time";
import type { Parameter } from "./parameters";
import { Problem } from "../transport/http/problem";
import type { ApiServices } from "../service/services";

const pattern = "^\\d{4}-\\d{2}-\\d{2}T\\d{2}:\\d{2}:\\d{2}(\\.\\d{1,9})?(Z|[+-]\\d{2}:\\d{2})$";
const expression = new RegExp(pattern);

/** A parameter that takes an RFC 3339 time. `read` converts it to milliseconds since 1970. */
export const timeParameter: Parameter<number> = {
  schema: Type.String({ format: "date-time", pattern }),
  description: "As of this moment (RFC 3339), to a second, instead of a revision.",
  example: "2030-01-02T03:04:05Z",
  read(bytes, name) {
    // The plus sign of a time zone is decoded as a space if the client did not escape it.
    const text = Buffer.from(bytes).toString("latin1").replace(" ", "+");
    const timeMs = expression.test(text) ? parseTimeMs(text) : undefined;
    if (timeMs === undefined) {
      throw new Problem(
        "bad-parameter",
        `The parameter ${JSON.stringify(name)} must be a time such as 2030-01-02T03:04:05Z.`,
      );
    }
    return timeMs;
  },
};

/** Returns the revision selected by the query's `revision` or `time`. Defaults to 0, meaning the current revision. */
export async function revisionOf(
  query: {
    readonly revision?: bigint | undefined;
    readonly time?: number | undefined;
    readonly serializable?: boolean | undefined;
  },
  { history }: ApiServices,
): Promise<bigint> {
  if (query.time === undefined) return query.revision ?? 0n;
  if (query.revision !== undefined) throw new Problem("bad-parameter", "Give revision or time, not both.");
  const revision = await history.revisionAt(query.time, query.serializable === true);
  if (revision === undefined) {
    throw new Problem("compacted", "Nothing is known of that time: it lies before all retained history.");
  }
  return BigInt(revision);
}

/** Returns the time of a revision as text. Undefined if it is not recorded. */
export function timeText(revision: bigint, { history }: ApiServices): string | undefined {
  const timeMs = history.timeOf(revision);
  return timeMs === undefined ? undefined : new Date(timeMs).toISOString();
}
