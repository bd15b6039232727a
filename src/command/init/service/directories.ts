/** Decides where the service keeps the member's data, and which other directories it may write to. */
import { existsSync, realpathSync, statSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";
import { socketPathOf } from "../../../base/net/socket-url";
import { bytesOf, written } from "../../../base/text/format";
import { hasOwnData } from "../../../bootstrap/previous-data";
import { logStreams } from "../../../config/flags";
import { auditFileOf, type ServerOptions } from "../../../config/server-options";
import { systemDisk } from "../../../storage/disk";
import { lockFileName } from "../../../storage/lock";
import type { Move } from "./move-directory";
import { isVisibleToService, isWithin, paths, requireAccess, run } from "./system";

export type Directories = Pick<ServerOptions, "dataDirectory" | "walDirectory">;

const disk = systemDisk();
const isEmpty = (path: string): boolean => disk.list(path).every((name) => name === "lost+found");
const nearestExisting = (path: string): string => (existsSync(path) ? path : nearestExisting(dirname(path)));

export const hasData = (directories: Directories): boolean => hasOwnData(directories, disk);

export const listOf = ({ dataDirectory, walDirectory }: Directories): string[] =>
  walDirectory === undefined ? [dataDirectory] : [dataDirectory, walDirectory];

/** Resolves relative paths and symbolic links. */
export function located({ dataDirectory, walDirectory }: Directories, workingDirectory: string): Directories {
  const real = (given: string): string => {
    const path = resolve(workingDirectory, given);
    return existsSync(path) ? realpathSync(path) : path;
  };
  return { dataDirectory: real(dataDirectory), walDirectory: walDirectory && real(walDirectory) };
}

/** A directory that the service can reach stays where it is, because it may be on a disk that was chosen for it. */
export function targetsOf(given: Directories, present: Directories): Directories {
  const targetOf = (path: string, real: string, name: string): string => {
    if (isVisibleToService(path)) return resolve(path);
    const isLink = real !== resolve(path);
    return isLink && isVisibleToService(real) ? real : join(paths.state, name);
  };
  const dataDirectory = targetOf(given.dataDirectory, present.dataDirectory, "data");
  if (present.walDirectory === undefined) return { dataDirectory, walDirectory: undefined };
  if (isWithin(present.dataDirectory, present.walDirectory))
    return {
      dataDirectory,
      walDirectory: join(dataDirectory, relative(present.dataDirectory, present.walDirectory)),
    };
  return { dataDirectory, walDirectory: targetOf(given.walDirectory!, present.walDirectory, "wal") };
}

/** Throws if a directory must not be moved, or be given to the service's user. `keptPaths` must stay as they are. */
export function planMoves(present: Directories, targets: Directories, keptPaths: readonly string[]): Move[] {
  const isUsed = hasData(present);
  return listOf(present).flatMap((from, at): Move[] => {
    const to = listOf(located(targets, "/"))[at]!;
    if (at > 0 && isWithin(present.dataDirectory, from)) return [];
    if (!isUsed && !isEmpty(from) && !existsSync(join(from, lockFileName)))
      throw new Error(`${from} is not empty, and is not a Keelson data directory`);
    if (from === to) {
      if (!isWithin(paths.state, to)) requireAccess(to, "enter", nearestExisting(dirname(to)));
      return [];
    }
    // A start that failed because the service has the ports leaves a directory without data.
    if (isEmpty(from) || (!isUsed && !isEmpty(to))) return [];
    const kept = keptPaths.find((path) => isWithin(from, path));
    if (kept !== undefined) throw new Error(`cannot move ${from}, because it contains ${kept}`);
    checkMove({ from, to });
    return [{ from, to }];
  });
}

function checkMove({ from, to }: Move): void {
  const refuse = (reason: string): never => {
    throw new Error(`cannot move ${from} to ${to}: ${reason}`);
  };
  for (const path of [from, to]) {
    if (existsSync(path) && statSync(path).dev !== statSync(dirname(path)).dev)
      refuse(`${path} is a mount point; mount that disk at ${paths.state} instead`);
  }
  if (disk.list(to).length > 0) refuse("both contain data; move away the one that you do not need");
  for (const path of [`${from}.copied`, `${to}.copy`])
    if (existsSync(path)) refuse(`${path} exists; move it away`);
  const parent = nearestExisting(to);
  if (statSync(parent).dev === statSync(from).dev) return;
  // du fails if the running member deletes a file meanwhile.
  const sizeBytes = Number.parseInt(run("sh", "-c", 'du -sb "$0" || true', from), 10);
  if (disk.freeBytes(parent) < sizeBytes)
    refuse(`${parent} needs ${written(bytesOf(sizeBytes))} of free space`);
}

/** The directories besides the data that the member writes to. Throws if the service could not use one of its paths. */
export function outputDirectoriesOf(options: ServerOptions, backupDestinations: readonly string[]): string[] {
  const { auditLog, logOutputs, backupSchedule, restoreFrom, preventEmptyStart, effectiveFlags } = options;
  const isLocal = (destination: string): boolean => !destination.includes("://");
  for (const path of [restoreFrom?.destination ?? [], preventEmptyStart].flat().filter(isLocal))
    requireAccess("restore source", "read", path);
  const kms = effectiveFlags["encryption-kms-endpoint"];
  if (kms !== undefined && !kms.includes("@"))
    requireAccess("KMS plugin", "write to", socketPathOf(kms) ?? kms);

  const scheduled = typeof backupSchedule === "object" ? backupSchedule.to : [];
  const backups = [...backupDestinations, ...scheduled].filter(isLocal);
  for (const path of backups) requireAccess("backup destination", "write to", path);
  const files = [
    ...logOutputs.filter((output) => !logStreams.has(output)),
    ...(auditLog === "default" || auditFileOf(options) === undefined ? [] : [auditLog]),
    ...options.listenClientEndpoints.flatMap(({ url }) => socketPathOf(url) ?? []),
  ];
  for (const file of files) {
    requireAccess(file, "write to", dirname(file));
    if (statSync(file, { throwIfNoEntry: false })?.isFile() === true)
      requireAccess("log file", "write to", file);
  }
  return [...backups, ...files.map((file) => dirname(file))];
}
