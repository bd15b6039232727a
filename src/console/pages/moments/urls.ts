/** The URLs of a named moment, and the form field for its expiry. */
import { fromBinaryString } from "../../../base/bytes";
import { parseInformalTimeMs } from "../../../base/time";
import type { MomentInfo } from "../../../service/safeguards/moments";
import { address, escapeBytes } from "../../query";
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

/** The path of a named moment in the REST API. */
export function momentPath(name: string): string {
  return `/moments/${escapeBytes(Buffer.from(name)).replaceAll("/", "%2F")}`;
}

export function dateText(timeMs: number): string {
  return new Date(timeMs).toISOString().slice(0, 16).replace("T", " ");
}

export const untilProblem = "Write a date in the future, such as 2099-01-02 or 2099-01-02 15:40.";

/** Parses an expiry time into milliseconds since 1970. Undefined if it is invalid or not in the future. */
export function untilOf(text: string, nowMs: number): number | undefined {
  const timeMs = parseInformalTimeMs(text.trim(), nowMs);
  return timeMs !== undefined && timeMs > nowMs ? timeMs : undefined;
}
