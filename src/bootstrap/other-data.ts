/**
 * Before a new member starts, looks for existing data, such as etcd's. If there is any, the member must import it or
 * refuse to start. It must not start empty.
 */
import { join } from "node:path";
import { readJoinPlan } from "../member/membership/join-plan";
import { newPlaces, restoreCommand, type RestoredMember, withoutLog } from "./restore-advice";
import { hasDatabase, hasOwnData, unfinishedReplacement } from "./previous-data";
import { unfinishedName } from "../member/snapshots/generations";
import type { Disk } from "../base/ports";
import { removeTakenNote } from "../storage/etcd-files/taken-note";
import {
  etcdData,
  holdsLogOfEtcd,
  isFreshlyRestored,
  isReplacement,
  refuseWipedMember,
  replaceData,
  retireEtcdFiles,
  type TakeOverIo,
} from "./member-folder";
import { takeOver, type TakeOverOptions } from "./take-over";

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
 * Takes over etcd's data if there is any, and then keeps etcd from using it again. A restored `member` folder replaces
 * this member's data, which is kept. Rejects with instructions if it is unclear which data the operator wants.
 * `etcdDefaultDirectory` is where etcd keeps its data without --data-dir.
 */
export async function takeOverEtcd(
  options: TakeOverOptions & { readonly joinEndpoints: readonly unknown[] },
  etcdDefaultDirectory: string | undefined,
  io: TakeOverIo,
): Promise<void> {
  const { dataDirectory } = options;
  const { disk } = io;
  const from = [dataDirectory, etcdDefaultDirectory].find((path) => path && etcdData(path, disk));
  if (unfinishedReplacement(dataDirectory, disk) !== undefined) await replaceData(options, io);
  else if (hasOwnData(options, disk)) {
    if (from === undefined) refuseWipedMember(options, disk);
    else if (isReplacement(from, options, disk)) await replaceData(options, io);
  } else {
    removeTakenNote(dataDirectory, disk);
    if (from === undefined) return;
    const isJoining = options.joinEndpoints.length > 0 || readJoinPlan(dataDirectory, disk) !== undefined;
    if (isJoining && !isFreshlyRestored(from, options)) return;
    await takeOver(from, options, io.report, io.progressed);
  }
  await retireEtcdFiles(options, etcdDefaultDirectory, io);
}

/** Throws if a member without a Raft log finds etcd's files. */
export function refuseEtcdData(places: DataPlaces, disk: Disk): void {
  const { dataDirectory, walDirectory, etcdDefaultDirectory } = places;
  const found =
    etcdData(dataDirectory, disk) ??
    (walDirectory !== undefined && holdsLogOfEtcd(walDirectory, disk) ? walDirectory : undefined) ??
    (etcdDefaultDirectory === undefined ? undefined : etcdData(etcdDefaultDirectory, disk));
  if (found !== undefined) {
    throw new Error(
      `${found} contains etcd data but no Keelson data, so the member would start empty. To keep the ` +
        "data, use keelson migrate --from-data-dir. To start empty or to join a cluster, specify an empty " +
        "--data-dir",
    );
  }
}

export function lostLogAdvice(member: RestoredMember): string {
  return (
    "If the log is lost and this is the only member, recover its database, possibly without the latest writes: " +
    `stop the member, run \`${withoutLog(member)} && ${restoreCommand(member)}\`, and start it with ${newPlaces(member)}`
  );
}

/**
 * Throws if a member without a Raft log finds existing data: either etcd's files, or its own database, as after a start
 * with the wrong --wal-dir. Otherwise the member would start empty and look healthy.
 */
export function refuseOtherData(places: DataPlaces & RestoredMember, disk: Disk): void {
  const { dataDirectory, walDirectory } = places;
  refuseEtcdData(places, disk);
  if (disk.list(dataDirectory).includes(unfinishedName)) {
    throw new Error(
      `a restore into ${dataDirectory} was interrupted; run it again, or remove ${unfinishedName} from ` +
        "that directory to start empty",
    );
  }
  if (hasDatabase(dataDirectory, disk)) {
    throw new Error(
      `${dataDirectory} contains a member's database, but its Raft log is not in ` +
        `${walDirectory ?? join(dataDirectory, "log")}; start it with its previous --wal-dir, or move the log's files there. ` +
        lostLogAdvice(places),
    );
  }
}
