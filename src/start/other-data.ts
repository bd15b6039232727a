/**
 * Before a new member starts, looks for existing data, such as etcd's. If there is any, the member must import it or
 * refuse to start. It must not start empty.
 */
import { join } from "node:path";
import { readJoinPlan } from "../member/membership/join-plan";
import { unfinishedName } from "../member/snapshots/generations";
import type { Disk } from "../ports";
import { changedSinceTaken } from "../storage/etcd-files/taken-note";
import { logExists } from "../storage/wal/open-log";
import type { Report, TakeOverOptions } from "./take-over";

interface DataPlaces {
  readonly dataDirectory: string;
  readonly walDirectory: string | undefined;
  /**
   * The directory in which an etcd with default flags keeps its data. Undefined if it need not be checked, as
   * when --data-dir was given.
   */
  readonly etcdDefaultDirectory: string | undefined;
}

/**
 * Imports etcd's data directory, if there is one. Skips the import if this member already has data or is joining a
 * cluster. Rejects if the import fails, or if etcd's data have changed since an earlier import.
 */
export async function takeOverEtcd(
  options: TakeOverOptions & { readonly joinEndpoints: readonly unknown[] },
  etcdDefaultDirectory: string | undefined,
  io: { readonly disk: Disk; readonly report: Report },
): Promise<void> {
  const { disk } = io;
  const { dataDirectory, walDirectory = join(dataDirectory, "log") } = options;
  const from = [dataDirectory, etcdDefaultDirectory].find((path) => path && etcdData(path, disk));
  if (from === undefined) return;
  if (hasDatabase(dataDirectory, disk)) {
    const changed = changedSinceTaken(dataDirectory);
    if (changed === undefined) return;
    throw new Error(
      `${changed} has changed since Keelson took it over: etcd has run on it, or a snapshot was restored there. To go on ` +
        `with Keelson's data, move it away. To take it over again, move away ${join(dataDirectory, "state-*")} and ` +
        `Keelson's log in ${walDirectory}`,
    );
  }
  if (options.joinEndpoints.length > 0 || readJoinPlan(dataDirectory, disk) !== undefined) return;
  const { hasUnfinishedLog } = await import("../member/first-state");
  if (logExists(walDirectory, disk) && !hasUnfinishedLog(options)) return;
  const { takeOver } = await import("./take-over");
  await takeOver(from, options, (message, fields) => io.report(message, fields));
}

function hasDatabase(dataDirectory: string, disk: Disk): boolean {
  const folders = disk.list(dataDirectory).filter((name) => /^state-\d+$/.test(name));
  return folders.some((name) => disk.list(join(dataDirectory, name)).includes("state.db"));
}

/**
 * Throws if a member without a Raft log finds existing data: either etcd's files, or its own database, as after a start
 * with the wrong --wal-dir. Otherwise the member would start empty and look healthy.
 */
export function refuseOtherData(places: DataPlaces, disk: Disk): void {
  const { dataDirectory, walDirectory, etcdDefaultDirectory } = places;
  const found =
    etcdData(dataDirectory, disk) ??
    (walDirectory !== undefined && holdsLogOfEtcd(walDirectory, disk) ? walDirectory : undefined) ??
    (etcdDefaultDirectory === undefined ? undefined : etcdData(etcdDefaultDirectory, disk));
  if (found !== undefined) {
    throw new Error(
      `${found} holds the data of an etcd, and there are none of Keelson: it would begin without them. To keep them, ` +
        "use keelson migrate --from-data-dir. To begin empty or to join a cluster, name an empty --data-dir",
    );
  }
  if (disk.list(dataDirectory).includes(unfinishedName)) {
    throw new Error(
      `a restore into ${dataDirectory} was interrupted; run it again, or remove ${unfinishedName} there to begin empty`,
    );
  }
  if (hasDatabase(dataDirectory, disk)) {
    throw new Error(
      `${dataDirectory} holds the database of a member, but its log is not in ${walDirectory ?? join(dataDirectory, "log")}; ` +
        "start it with the --wal-dir that it had before",
    );
  }
}

/**
 * The path of etcd's data in a data directory, if there is any. Empty folders do not
 * count, because nothing can be lost.
 */
function etcdData(dataDirectory: string, disk: Disk): string | undefined {
  const member = join(dataDirectory, "member");
  const hasState = namesIn(join(member, "snap"), disk).some(
    (name) => name === "db" || name.endsWith(".snap"),
  );
  return hasState || holdsLogOfEtcd(join(member, "wal"), disk) ? member : undefined;
}

/** Whether a directory has files named like etcd's WAL segments: `<sequence>-<first index>.wal`. */
function holdsLogOfEtcd(directory: string, disk: Disk): boolean {
  return namesIn(directory, disk).some((name) => /^[0-9a-f]{16}-[0-9a-f]{16}\.wal$/.test(name));
}

/**
 * Like {@link Disk.list}, but empty when the path is a file, because an unrelated file may have the name of an
 * etcd folder, such as `member`.
 */
function namesIn(directory: string, disk: Disk): string[] {
  try {
    return disk.list(directory);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOTDIR") return [];
    throw error;
  }
}
