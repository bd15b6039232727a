/**
 * The service must never start empty while the member's data is elsewhere. The installer applies these rules in the order of
 * this file, and stops at the first problem.
 */
import { paths } from "../system";

export interface Findings {
  /** Why the installation is refused. */
  readonly problem?: string | undefined;
  readonly warnings?: readonly string[];
}

/** Symbolic links are resolved in all paths except for `targets`. */
export interface AbandonedDataFacts {
  /** The data and log directories as the new settings name them. */
  readonly targets: readonly string[];
  /** The directories that the service will use, and those that the installer will move there. */
  readonly kept: readonly string[];
  /** Whether the kept directories contain a member's data. */
  readonly hasData: boolean;
  /** The directories of the running member, or those of the stopped member if they contain data. */
  readonly earlier: readonly string[];
  /** The directories of earlier installations that contain data. */
  readonly installed: readonly string[];
  /** The directories in the working directory that contain data. */
  readonly nearby: readonly string[];
  /** The log inside the data directory, if there is one and --wal-dir names a directory without a log. */
  readonly bypassedLog: string | undefined;
}

export function checkAbandonedData(facts: AbandonedDataFacts): Findings {
  const required = [...facts.earlier];
  // If the service would start empty, any data on this machine may be the member's.
  if (!facts.hasData) required.push(...facts.installed, ...facts.nearby);
  // The log has acknowledged writes that the database may lack.
  if (facts.bypassedLog !== undefined) required.push(facts.bypassedLog);

  const isUnused = (path: string): boolean => !facts.kept.includes(path);
  const abandoned = required.find(isUnused);
  if (abandoned !== undefined)
    return {
      problem: `${abandoned} belongs to a member, but the service would use ${facts.targets.join(" and ")}; pass that member's --data-dir and --wal-dir, or stop it and move its files there. To start without that data, move it into another directory`,
    };
  return {
    warnings: facts.nearby
      .filter(isUnused)
      .map((path) => `${path} contains data that the service does not use`),
  };
}

export interface MissingDataFacts {
  readonly dataDirectory: string;
  /** A mount point that the last installation recorded for the data or the log, and that is not mounted. */
  readonly missingMount: string | undefined;
  /** Whether the installer has set up the service before. */
  readonly wasInstalled: boolean;
  /** Whether this run sets --restore-from. A value from an earlier installation does not count. */
  readonly requestsRestore: boolean;
  readonly directoryExists: boolean;
  readonly hasData: boolean;
  readonly isMemberRunning: boolean;
}

export function checkMissingData(facts: MissingDataFacts): Findings {
  const { dataDirectory, missingMount } = facts;
  // This check applies even if data exists: files under an unmounted mount point may be a stale copy.
  if (missingMount !== undefined)
    return {
      problem: `${missingMount} is not mounted, so the installed service would start without its data; mount it. If the disk is lost or no longer used, remove its line from ${paths.dropIn}`,
    };
  const expectsData = facts.wasInstalled && !facts.requestsRestore;
  if (!expectsData) return {};
  // Every installation creates the directory, and a deliberate wipe only empties it.
  if (!facts.directoryExists)
    return {
      problem: `${dataDirectory} does not exist, so the installed service would start without its data; pass the data's location as --data-dir. To start empty, create that directory first`,
    };
  if (facts.hasData || facts.isMemberRunning) return {};
  return {
    warnings: [`${dataDirectory} has no data; if you have moved it, pass its location as --data-dir`],
  };
}
