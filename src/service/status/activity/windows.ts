/** The time windows for which activity can be queried. */
import { parseDurationMs } from "../../../base/text/duration";

export const windowsMs = {
  "10s": 10_000,
  "1m": 60_000,
  "5m": 300_000,
  "15m": 900_000,
  "1h": 3_600_000,
  "6h": 21_600_000,
  "24h": 86_400_000,
} as const;
export type WindowName = keyof typeof windowsMs;
export const windowNames = Object.keys(windowsMs) as WindowName[];

/** Converts another spelling of a window to its name: "1d" becomes "24h". Any other text is returned unchanged. */
export function asWindowName(text: string): string {
  return windowNames.find((name) => windowsMs[name] === parseDurationMs(text)) ?? text;
}
