/** A point in history as people type it: a revision, a time, or the name of a moment. */
import { parseInformalTimeMs } from "../text/time";

export type HistoryPoint =
  | { readonly kind: "now" }
  | { readonly kind: "revision"; readonly revision: number }
  | { readonly kind: "time"; readonly timeMs: number }
  | { readonly kind: "moment"; readonly name: string };

/** Completes "must be …" in an error message. */
export const pointHint =
  "a revision, a time such as 5 min ago, 15:40 or 2030-01-02T03:04:05Z, or the name of a moment";

/** Returns why a moment's name is invalid, or undefined if it is valid. It must not look like a revision or a time. */
export function faultOfName(name: string): string | undefined {
  if (!/^\p{L}[^\p{C}\p{Zl}\p{Zp}]{0,79}$/u.test(name) || name !== name.trim())
    return "A moment name must start with a letter and have at most 80 printable characters, such as before-deploy.";
  return /^(now|today|yesterday)$/i.test(name)
    ? `"${name}" is reserved for times. Choose another name.`
    : undefined;
}

/** Determines the kind of point from the text alone. Empty text and revision 0 mean now. Undefined if invalid. */
export function parseHistoryPoint(given: string, nowMs: number, zone?: string): HistoryPoint | undefined {
  const text = given.trim();
  if (/^(?:now|0*)$/i.test(text)) return { kind: "now" };
  // Separators must group thousands, so that "15 40" and "1,5" are not read as revisions.
  const digits = /^[1-9]\d{0,2}(?:[\s,_']\d{3})+$/.test(text) ? text.replace(/\D/g, "") : text;
  if (/^\d{1,15}$/.test(digits)) return { kind: "revision", revision: Number(digits) };
  if (faultOfName(text) === undefined) return { kind: "moment", name: text };
  const timeMs = parseInformalTimeMs(text, nowMs, zone);
  return timeMs === undefined ? undefined : { kind: "time", timeMs };
}

/**
 * Whether `text` explicitly specifies a point. Empty text and 0 do not count, because they may come from an unset
 * variable.
 */
export function isExplicitPoint(text: string): boolean {
  return !/^[\s0,_']*$/.test(text) && parseHistoryPoint(text, Date.now()) !== undefined;
}
