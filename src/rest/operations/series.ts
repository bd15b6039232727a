/** The members' recorded metrics, as on the console's Metrics page and in `keelson top --metrics`. */
import { type Static, Type } from "@sinclair/typebox";
import { refuse } from "../../base/errors";
import { hex16 } from "../../base/ids";
import { type WindowName, windowsMs } from "../../service/status/activity/windows";
import { rings, seriesNames } from "../../service/status/series";
import { json } from "../../api/http/answer";
import { Problem } from "../../api/http/problem";
import { jsonAnswer, operation } from "../operation";
import * as field from "../fields";
import { HexId, named, orNull, Time } from "../schemas";
import { timeParameter, windowParameter } from "../times";
import { memberIdOf, memberParameter } from "./member-parameter";

const pointsMax = 180;
const metrics = seriesNames.filter((name) => name !== "marks" && name !== "term");

const SeriesShape = named("MetricSeries", {
  start: Time,
  stepSeconds: field.number("Interval between consecutive data points."),
  members: Type.Array(
    named("MemberSeries", {
      id: HexId,
      name: Type.String(),
      series: Type.Array(
        named("Series", {
          metric: field.text(`One of ${metrics.join(", ")}. More may be added.`),
          values: Type.Array(orNull(Type.Number()), {
            description: "Oldest first. Null if no value was recorded or the member is unreachable.",
          }),
        }),
      ),
    }),
  ),
});
export type SeriesJson = Static<typeof SeriesShape>;

/** The part of the requested range for which metrics are retained. Throws a Problem if there is none. */
function rangeOf(
  { window, since, before }: Partial<{ window: WindowName; since: number; before: number }>,
  nowMs: number,
): { fromMs: number; toMs: number } {
  if (window !== undefined && since !== undefined)
    throw new Problem("bad-parameter", "Specify either window or since, not both.");
  const toMs = Math.min(before ?? nowMs, nowMs);
  const fromMs = Math.max(since ?? toMs - windowsMs[window ?? "1h"], nowMs - windowsMs["24h"]);
  if (fromMs < toMs) return { fromMs, toMs };
  throw new Problem(
    "bad-parameter",
    "The time range must start before it ends, and overlap the last 24 hours.",
  );
}

export const getSeries = operation({
  id: "getSeries",
  method: "GET",
  path: "/series",
  memory: "medium",
  summary: "Get metric history",
  description:
    `Returns up to ${pointsMax} data points per member and metric. Rates are averaged over each ` +
    "interval; for other metrics, the maximum is reported. Members keep 24 hours of history in memory. " +
    "Does not require a quorum.",
  rules: { permission: "user", learner: "serve" },
  query: {
    window: windowParameter("Length of the time range, unless `since` is specified. Default: 1h."),
    since: timeParameter("Start of the time range.", "30m"),
    before: timeParameter("End of the time range. Default: now.", "now"),
    member: memberParameter("Name or ID of the member to report on. Default: all members."),
  },
  answers: { 200: jsonAnswer("The time series.", SeriesShape) },
  problems: ["bad-parameter", "member-not-found"],
  examples: [{ summary: "Last five minutes", target: "/series?window=5m" }],
  async handle(request, services) {
    const { member } = request.query;
    const nowMs = Date.now();
    const { fromMs, toMs } = rangeOf(request.query, nowMs);
    const only = member === undefined ? undefined : hex16(memberIdOf(services, member));
    const members = services.status.view(request.call()).members.filter(({ id }) => id === (only ?? id));
    if (members.length === 0) throw refuse("memberNotFound");
    const ring = nowMs - fromMs <= windowsMs["1h"] + rings.hour.stepMs ? "hour" : "day";
    const { stepMs } = rings[ring];
    const from = Math.floor(fromMs / stepMs);
    // The last step is left out, because it may not have been recorded yet.
    const steps = Math.max(1, Math.floor(toMs / stepMs) - from);
    const together = Math.ceil(steps / pointsMax);
    const all = await services.status.series(ring);
    return json(200, {
      start: new Date(from * stepMs).toISOString(),
      stepSeconds: (together * stepMs) / 1_000,
      members: members.map(({ id, name }) => ({
        id,
        name,
        series: metrics.map((metric) => ({
          metric,
          values: (all.get(id)?.column(metric, from, from + steps - 1, together) ?? []).map(
            (value) => value && Math.round(value * 1_000) / 1_000,
          ),
        })),
      })),
    });
  },
});
