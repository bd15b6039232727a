/** The URLs of a moment, and the form field for its expiry. */
import { fromBinaryString } from "../../../base/bytes";
import { expiryHint, parseExpiryMs } from "../../../base/text/time";
import type { MomentInfo } from "../../../service/safeguards/moments";
import type { PointContext } from "../../../service/browse/history-point";
import type { PageRequest } from "../../page";
import { address } from "../../query";
import { fieldProblem } from "../../refusal";
import { zoneHelp } from "../../time-zone";
import { parameter } from "../keys/list-url";

export function momentHref(
  { name }: Pick<MomentInfo, "name">,
  page: "" | "/key" | "/value" | "/delete" = "",
  more: Parameters<typeof address>[1] = {},
): string {
  return address(`/ui/moment${page}`, { name, ...more });
}

export function compareHref({ name, prefix }: MomentInfo, narrower = fromBinaryString(prefix)): string {
  return address("/ui/keys/compare", { ...parameter("prefix", narrower), from: name });
}

export const untilHelp = (request: PageRequest): string =>
  `A duration such as 7d, or a date and time. ${zoneHelp(request)}`;

/** Parses an expiry time into milliseconds since 1970. Throws if it is invalid or not in the future. */
export function untilOf({ nowMs, zone }: Pick<PointContext, "nowMs" | "zone">, text: string): number {
  const timeMs = parseExpiryMs(text, nowMs, zone);
  if (timeMs === undefined || timeMs <= nowMs) throw fieldProblem("until", `Enter ${expiryHint}.`);
  return timeMs;
}
