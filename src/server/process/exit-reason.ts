/** Decides which errors stop the process, and names the file and the remedy for the log. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { InvariantError } from "../../base/assert";
import { attempt } from "../../base/attempt";
import { EncryptionKeyError } from "../../base/crypto/data-keys";
import { UnknownLevelError } from "../../base/feature-level";
import type { ServerOptions } from "../../config/server-options";
import { LostEntriesError } from "../../consensus/lost-entries";
import { keyRingFileName, UnreadableRingError } from "../../storage/encryption/ring-file";
import { DatabaseJobError } from "../../storage/jobs/job-thread";
import { LogDamagedError, LogFailedError } from "../../storage/wal/errors";
import { keepData } from "../../base/text/keep-data";

type Directories = Pick<ServerOptions, "dataDirectory" | "walDirectory">;

export interface ExitReason {
  readonly file: string;
  readonly remedy: string;
}

const orRestore = "or, in a single-member cluster, restore a backup with --restore-from";
const replaceMember = `remove this member from the cluster and add it again with an empty data directory, ${orRestore}. ${keepData}`;
const repairMember = `start this member with an empty data directory, ${orRestore}. ${keepData}`;
const failedDisk = (replace: string): string =>
  `check the disk and the kernel log, then restart the member; if it fails again, ${replace}`;
const damagedFile = (replace: string): string => `check the disk, then ${replace}`;
const provideKey = "start with the master key and the key ring that belong to this data directory";
const restoreRing = "restore this file from a recent copy of this data directory; without one, ";
const fixPermissions = "grant the user that runs Keelson read and write access to this path";
const fixPath = "check the path and the flag that sets it, and that its file system is mounted";
const freeSpace = "free up disk space on this file system, then restart the member";
const raiseFileLimit = "raise the limit on open files (ulimit -n, or LimitNOFILE in systemd)";

/** Remedies by the error codes of the system and of SQLite. */
export const remedyOfCode = (replace = replaceMember): (readonly [RegExp, string])[] => [
  [/^(?:EACCES|EPERM|SQLITE_(?:CANTOPEN|PERM|READONLY).*)$/, fixPermissions],
  [/^EROFS$/, "mount the file system read-write; if the kernel made it read-only, check the disk first"],
  [/^(?:ENOENT|ENOTDIR|EISDIR|EEXIST|ELOOP|ENAMETOOLONG)$/, fixPath],
  [/^(?:ENOSPC|EDQUOT|SQLITE_FULL)$/, freeSpace],
  [/^(?:EMFILE|ENFILE)$/, raiseFileLimit],
  [/^SQLITE_(?:BUSY|LOCKED)/, "stop the other program that has this database open"],
  [/^SQLITE_(?:CORRUPT|NOTADB)/, damagedFile(replace)],
  [/^(?:EIO|ESTALE|SQLITE_.*)$/, failedDisk(replace)],
];

/**
 * Whether an error that nobody has handled must stop the process. The member reports errors in consensus and in applying
 * entries itself. Any other error affects one request or one background job.
 */
export function isFatal(error: unknown): boolean {
  const classes = [InvariantError, LogDamagedError, LogFailedError, UnknownLevelError];
  if (isDamagedState(error) || classes.some((type) => error instanceof type)) return true;
  return (
    error instanceof Error &&
    /^SQLITE_(?:CORRUPT|NOTADB|IOERR)/.test((error as NodeJS.ErrnoException).code ?? "")
  );
}

/** Undefined for an error that concerns no file, such as a conflict with the cluster. Its message says what to do. */
export function exitReasonOf(
  error: unknown,
  options: Directories & Partial<Pick<ServerOptions, "managed">>,
): ExitReason | undefined {
  const { dataDirectory, walDirectory } = options;
  // The leader of a managed cluster replaces an empty member, so nobody has to remove it.
  const replace = options.managed ? repairMember : replaceMember;
  if (!(error instanceof Error)) return undefined;
  if (error instanceof LogDamagedError) return { file: error.file, remedy: error.advice };
  if (error instanceof LostEntriesError)
    return { file: dataDirectory, remedy: options.managed ? repairMember : error.remedy };
  if (error instanceof LogFailedError)
    return { file: walDirectory ?? join(dataDirectory, "log"), remedy: failedDisk(replace) };
  if (isDamagedState(error)) return { file: databaseIn(dataDirectory), remedy: damagedFile(replace) };
  if (error instanceof DatabaseJobError)
    return { file: databaseIn(dataDirectory), remedy: failedDisk(replace) };
  if (error instanceof EncryptionKeyError) {
    const remedy = error instanceof UnreadableRingError ? restoreRing + replace : provideKey;
    return { file: join(dataDirectory, keyRingFileName), remedy };
  }
  if (error instanceof UnknownLevelError)
    return { file: dataDirectory, remedy: "upgrade this member to the release that the cluster runs" };
  const { code = "", path, syscall = "" } = error as NodeJS.ErrnoException;
  const isMistake = code === "" && (error instanceof TypeError || error instanceof RangeError);
  if (error instanceof InvariantError || isMistake) {
    const remedy = `this is a bug: report it with this log line, keep a copy of the data directory, and restart the member; if it fails again, ${replace}`;
    return { file: dataDirectory, remedy };
  }
  const remedy = remedyOfCode(replace).find(([codes]) => codes.test(code))?.[1];
  if (remedy === undefined || ["listen", "bind", "connect"].includes(syscall))
    return exitReasonOf(error.cause, options);
  return { file: path ?? (code.startsWith("SQLITE") ? databaseIn(dataDirectory) : dataDirectory), remedy };
}

function isDamagedState(error: unknown): boolean {
  return error instanceof Error && error.name === "DamagedStateError";
}

/** The path of the database. While a snapshot is installed there are two, and the data directory is returned. */
function databaseIn(dataDirectory: string): string {
  // The disk may have failed.
  const folders = attempt(() => readdirSync(dataDirectory).filter((name) => /^state-\d+$/.test(name)));
  return folders?.length === 1 ? join(dataDirectory, folders[0]!, "state.db") : dataDirectory;
}
