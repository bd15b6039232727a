/** Refuses a `--hold-feature-level` that this release cannot keep, before it raises the level and so ends the way back. */
import { existsSync } from "node:fs";
import { attempt } from "../base/attempt";
import { firstLevel, floorLevel } from "../base/feature-level";
import { databasesIn } from "../command/inspect/stored-state";
import type { ServerOptions } from "../config/server-options";
import { storedFeatureLevel } from "../state/cluster-table";
import { connect } from "../storage/connection";

/** Undefined also if the data has reached the floor already. The member then only warns that the hold is too late. */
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
  // A reader would create the `-wal` file, which the next start takes as the sign of a crash.
  using database = connect(path, existsSync(`${path}-wal`) ? "read" : "immutable");
  return storedFeatureLevel(database);
}
