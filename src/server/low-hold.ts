/**
 * Rejects a `--hold-feature-level` that this release cannot honor, before the member raises the level and makes a
 * downgrade impossible.
 */
import { existsSync } from "node:fs";
import { attempt } from "../base/attempt";
import { firstLevel, floorLevel } from "../base/feature-level";
import { databasesIn } from "../command/inspect/stored-state";
import type { ServerOptions } from "../config/server-options";
import { storedFeatureLevel } from "../state/cluster-table";
import { connect } from "../storage/connection";

/**
 * Returns undefined if the hold is valid, or if the data has already reached `floorLevel`. In the latter case, the
 * member only warns that the hold is too late.
 */
export function refusalOfLowHold({ heldLevel, dataDirectory }: ServerOptions): string | undefined {
  if (heldLevel === undefined || heldLevel >= floorLevel) return undefined;
  const storedLevel = attempt(() => Math.max(...databasesIn(dataDirectory).map(levelIn))) ?? firstLevel;
  if (storedLevel >= floorLevel) return undefined;
  return (
    `--hold-feature-level is ${heldLevel}, but this release cannot run below feature level ${floorLevel}; if the ` +
    `cluster still holds level ${heldLevel}, finish that upgrade with release 0.8.0 first, and otherwise remove the setting`
  );
}

function levelIn(path: string): number {
  // A normal read-only connection would create the `-wal` file, which the next start treats as a sign of a crash.
  using database = connect(path, existsSync(`${path}-wal`) ? "read" : "immutable");
  return storedFeatureLevel(database);
}
