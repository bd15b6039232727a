/** The `snapshot restore` commands that a failed start suggests when only the database of a member is usable. */
import { join } from "node:path";
import { shellQuoted } from "../base/text/shell-words";
import { LogDamagedError } from "../storage/wal/errors";

export interface RestoredMember {
  readonly dataDirectory: string;
  readonly walDirectory?: string | undefined;
  readonly name: string;
  readonly initialAdvertisePeerUrls: readonly string[];
}

/** Adds the remedy for a copy of a running member, which a start cannot tell from a log that has lost entries. */
export function withCopyAdvice(error: LogDamagedError, member: RestoredMember): LogDamagedError {
  const preparation = member.walDirectory === undefined ? "" : `${withoutLog(member)} && `;
  const advice =
    `${error.advice}. If this directory was copied while its member was running, as by kubeadm upgrade, it cannot ` +
    "rejoin its cluster, but it can be restored as a new cluster: run " +
    `\`${preparation}${restoreCommand(member)}\`, ` +
    `and start with ${newPlaces(member)}`;
  return new LogDamagedError(error.file, error.offset, error.reason, advice);
}

/** The empty `log` directory tells the restore to use the database alone, and not to ask for a `--wal-dir`. */
export function withoutLog({ dataDirectory }: RestoredMember): string {
  return `mkdir -p ${shellQuoted(join(dataDirectory, "log"))}`;
}

export function restoreCommand(member: RestoredMember): string {
  const { dataDirectory, name, initialAdvertisePeerUrls } = member;
  return (
    `keelson snapshot restore ${shellQuoted(dataDirectory)} ${newPlaces(member)} --name ${shellQuoted(name)} ` +
    `--initial-advertise-peer-urls ${shellQuoted(initialAdvertisePeerUrls.join())}`
  );
}

export function newPlaces({ walDirectory }: RestoredMember): string {
  return `--data-dir NEW${walDirectory === undefined ? "" : " --wal-dir NEW-WAL"}`;
}
