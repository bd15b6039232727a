/** The time windows for which activity can be queried. */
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
