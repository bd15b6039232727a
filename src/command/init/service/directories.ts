/** Decides where the service keeps the member's data. */
import { existsSync, readlinkSync, statSync } from "node:fs";
import { dirname, isAbsolute, join, relative, resolve } from "node:path";
import { bytesOf, written } from "../../../base/text/format";
import { hasDatabase, hasOwnData } from "../../../bootstrap/previous-data";
import type { ServerOptions } from "../../../config/server-options";
import { systemDisk } from "../../../storage/disk";
import { lockFileName } from "../../../storage/lock";
import { logExists } from "../../../storage/wal/open-log";
import type { Move } from "./move-directory";
import { type Contents, contentsOf, requireUsable } from "./ownership";
import { isVisibleToService, isWithin, paths, realPathOf, requireAccess, run, textIn } from "./system";

export type Directories = Pick<ServerOptions, "dataDirectory" | "walDirectory">;

const disk = systemDisk();
const isEmpty = (path: string): boolean => disk.list(path).every((name) => name === "lost+found");
const isUsed = (path: string): boolean =>
  hasDatabase(path, disk) || logExists(path, disk) || logExists(join(path, "log"), disk);
const nearestExisting = (path: string): string => (existsSync(path) ? path : nearestExisting(dirname(path)));

export const mountOf = (path: string): string => run("findmnt", "-fnoTARGET", "-T", nearestExisting(path));
export const hasData = (directories: Directories): boolean => hasOwnData(directories, disk);

export const listOf = ({ dataDirectory, walDirectory }: Directories): string[] =>
  walDirectory === undefined ? [dataDirectory] : [dataDirectory, walDirectory];

/** Resolves relative paths and symbolic links. */
export function located({ dataDirectory, walDirectory }: Directories, workingDirectory = "."): Directories {
  const real = (given: string): string => realPathOf(resolve(workingDirectory, given));
  return { dataDirectory: real(dataDirectory), walDirectory: walDirectory && real(walDirectory) };
}

/** A mount point that the checks of `unit-files.ts` require for `directory`, but that is not mounted. */
export function missingMountOf(directory: string): string | undefined {
  return (textIn(paths.dropIn)?.match(/(?<=^ExecStartPre=.*findmnt.*' )".*"$/gm) ?? [])
    .map((text) => (JSON.parse(text) as string).replaceAll(/([%$])\1/g, "$1"))
    .find((path) => isWithin(path, directory) && mountOf(path) !== path);
}

export interface Layout {
  /** Where the data is, without links. */
  readonly present: Directories;
  /** What the service's settings name. */
  readonly targets: Directories;
  readonly contents: readonly Contents[];
}

/** One directory of a {@link Layout}. */
interface Place {
  readonly present: string;
  readonly target: string;
}

/**
 * A directory that the service can reach stays where it is, because it may be on a disk that was chosen for it. If such a
 * directory is empty, the data in `movable` is moved into it. Any other directory moves to `fallback`.
 */
function placeDirectory(path: string, fallback: string, movable: string | undefined): Place {
  const real = realPathOf(path);
  const spellings = real === resolve(path) ? [path] : [path, real];
  const reachable = spellings.find(isVisibleToService);
  const target = resolve(reachable ?? fallback);
  const realTarget = realPathOf(target);
  const candidates = [real, realTarget];
  if (reachable && movable && isEmpty(real)) candidates.push(movable);
  // A start that failed because the service was using the ports leaves a directory without data.
  const isLeftover = isEmpty(real) || (existsSync(join(real, lockFileName)) && !isEmpty(target));
  return { present: candidates.find(isUsed) ?? (isLeftover ? realTarget : real), target };
}

/** A log inside the data directory moves with it. A log directory outside it is placed separately. */
function placeLog(given: Directories, data: Place, movable: string | undefined): Place | undefined {
  const { dataDirectory, walDirectory } = located(given);
  if (given.walDirectory === undefined || walDirectory === undefined) return undefined;
  const parent = [dataDirectory, data.present].find((path) => isWithin(path, walDirectory));
  if (parent === undefined) return placeDirectory(given.walDirectory, join(paths.state, "wal"), movable);
  const inner = relative(parent, walDirectory);
  return { present: join(data.present, inner), target: join(data.target, inner) };
}

export function planLayout(given: Directories, movable: Directories | undefined): Layout {
  const data = placeDirectory(given.dataDirectory, join(paths.state, "data"), movable?.dataDirectory);
  const log = placeLog(given, data, movable?.walDirectory);
  const present = { dataDirectory: data.present, walDirectory: log?.present };
  const contents = listOf(present).flatMap((path) => contentsOf(path, listOf(present)));
  return { present, targets: { dataDirectory: data.target, walDirectory: log?.target }, contents };
}

/** Throws if a directory must not be moved, or if the service could not use it. */
export function planMoves({ present, targets, contents }: Layout): Move[] {
  const destinations = listOf(located(targets));
  const moves = listOf(present).flatMap((from, at): Move[] => {
    if (at > 0 && isWithin(present.dataDirectory, from)) return [];
    if (!isUsed(from) && !isEmpty(from) && !existsSync(join(from, lockFileName)))
      throw new Error(`${from} is not empty, and is not a Keelson data directory`);
    return from === destinations[at] ? [] : [{ from, to: destinations[at]! }];
  });
  const linked = contents.flatMap(({ directory, link }) => (link === undefined ? [] : directory));
  for (const path of new Set([...listOf(targets), ...destinations, ...linked])) {
    if (isWithin("/dev/shm", path))
      throw new Error(
        `systemd may delete ${path} whenever the service stops, because it is in /dev/shm; use another file system`,
      );
    if (!isVisibleToService(path)) requireAccess("linked directory", "write to", path);
    if (![paths.state, ...destinations, ...listOf(targets)].some((own) => isWithin(own, dirname(path))))
      requireAccess(path, "enter", nearestExisting(dirname(path)));
  }
  for (const one of contents) {
    requireMovable(one, moves);
    requireUsable(one);
  }
  for (const move of moves) checkMove(move);
  return moves;
}

/** Throws if a directory to be moved contains another program's file, the working directory or a relative symbolic link. */
function requireMovable({ foreign, link }: Contents, moves: readonly Move[]): void {
  // A relative link would point to a different path after the move.
  const pinned = [...foreign, process.cwd(), ...(link && !isAbsolute(readlinkSync(link)) ? [link] : [])];
  for (const { from } of moves) {
    const path = pinned.find((file) => isWithin(from, file));
    if (path !== undefined)
      throw new Error(
        `cannot move ${from}, because it contains ${path}; ${path === link ? "make that link absolute" : "move that elsewhere"} first`,
      );
  }
}

function checkMove({ from, to }: Move): void {
  const refuse = (reason: string): never => {
    throw new Error(`cannot move ${from} to ${to}: ${reason}`);
  };
  for (const path of [from, to]) {
    if (existsSync(path) && statSync(path).dev !== statSync(dirname(path)).dev)
      refuse(
        `${path} is a mount point; ${path === to ? "use a subdirectory" : `mount that disk at ${paths.state}`} instead`,
      );
  }
  if (disk.list(to).length > 0) refuse("both contain data; move away the one that you do not need");
  for (const path of [`${from}.copied`, `${to}.copy`, `${from}.copy`, `${to}.copied`])
    if (existsSync(path)) refuse(`${path} exists; move it away`);
  const parent = nearestExisting(to);
  if (statSync(parent).dev === statSync(from).dev) return;
  // du fails if the running member deletes a file meanwhile.
  const sizeBytes = Number.parseInt(run("sh", "-c", 'du -sb "$0" || true', from), 10);
  if (disk.freeBytes(parent) < sizeBytes)
    refuse(
      `${parent} needs ${written(bytesOf(sizeBytes))} of free space; to use another disk, pass --data-dir after "--"`,
    );
}
