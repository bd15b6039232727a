/** Remembers the original of each copy in /etc/keelson, and keeps the copies up to date. */
import { hash } from "node:crypto";
import {
  closeSync,
  constants,
  existsSync,
  fstatSync,
  lstatSync,
  openSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  statSync,
} from "node:fs";
import { dirname, resolve } from "node:path";
import { parseSetupFile } from "../../../service/setup/setup-file";
import { readVariablesFile, type Variables } from "./environment-file";
import { filesIn } from "./settings";
import { installFile, lockInstallation, paths, textIn } from "./system";

const originalBytesMax = 64 * 1024 ** 2;

export interface CopiedFile {
  readonly original: string;
  readonly path: string;
  /** Of the content that both had last. It shows which of them has changed. */
  readonly checksum: string;
  /** The owner of the original. */
  readonly uid: number;
}

/** The file or directory that a setting names. */
export interface Copy {
  readonly variable: string;
  readonly path: string;
  /** Undefined if release 0.5.0 may have made the copy, which kept no record. */
  readonly original?: string;
  readonly files: readonly CopiedFile[];
  /** For a configuration file, whose copy is part of the environment file: the variables that it has set. */
  readonly settings?: readonly string[];
}

export const checksumOf = (content: string | Uint8Array): string => hash("sha256", content);
export const readCopies = (): Copy[] => JSON.parse(textIn(paths.copies) ?? "[]") as Copy[];

/** The copy may be the only one of a key that data or peers still need. */
export const isNeverReplaced = (variable: string): boolean =>
  /^KEELSON_(?:ENCRYPTION_|CLUSTER_SECRET_|RESTORE_IDENTITY_)/.test(variable);

/** A certificate and its key are one group. */
export const groupOf = (variable: string): string => variable.replace(/_KEY(?=(?:_FILE)?$)/, "_CERT");

export const isInUse = ({ variable, path, settings }: Copy, variables: Variables): boolean =>
  settings !== undefined || filesIn(variables).some((one) => one.variable === variable && one.path === path);

export const isUnedited = ({ path, checksum }: CopiedFile): boolean =>
  existsSync(path) && checksumOf(readFileSync(path)) === checksum;

/** Whether only root decides which file the path leads to. */
function isControlledByRoot(path: string): boolean {
  if (path === "/") return true;
  const { uid, mode } = statSync(dirname(path));
  if (uid !== 0 || (mode & 0o022) !== 0 || !isControlledByRoot(dirname(path))) return false;
  return (
    !lstatSync(path).isSymbolicLink() ||
    isControlledByRoot(resolve(realpathSync(dirname(path)), readlinkSync(path)))
  );
}

/**
 * Undefined if the original is unchanged or deleted. Root reads it unattended, so this throws if another user has reused
 * its name, or has replaced it with a link to a file that only root can read.
 */
function newContentOf({ original, checksum, uid }: CopiedFile): Buffer | undefined {
  if (statSync(original, { throwIfNoEntry: false }) === undefined) return undefined;
  const descriptor = openSync(original, constants.O_RDONLY | constants.O_NONBLOCK);
  try {
    const stats = fstatSync(descriptor);
    if (!stats.isFile() || stats.size > originalBytesMax) throw new Error(`${original} is not a small file`);
    const content = readFileSync(descriptor);
    if (checksumOf(content) === checksum) return undefined;
    const isOwners =
      stats.uid === 0 ? readlinkSync(`/proc/self/fd/${descriptor}`) === original : stats.uid === uid;
    if (isOwners || isControlledByRoot(original)) return content;
    throw new Error(`${original} has another owner`);
  } finally {
    closeSync(descriptor);
  }
}

interface Change {
  readonly file: CopiedFile;
  readonly content: Buffer;
}

/** The files whose original has changed. Undefined if only an operator can decide to take them. */
export function changesOf({ variable, files }: Copy): Change[] | undefined {
  try {
    const changes = files.flatMap((file) => {
      const content = newContentOf(file);
      return content === undefined ? [] : [{ file, content }];
    });
    const isAllowed = (change: Change): boolean =>
      isApplied(change) || (!isNeverReplaced(variable) && isUnedited(change.file));
    return changes.every(isAllowed) ? changes : undefined;
  } catch {
    return undefined;
  }
}

const isApplied = ({ file, content }: Change): boolean => content.equals(readFileSync(file.path));

/**
 * `keelson-copies.service` runs this as root, before each start of the member and once a minute. The member's status
 * shows the originals that it lists as outdated.
 */
export function refreshCopies(lock = lockInstallation()): void {
  const environment = readVariablesFile(textIn(paths.environment) ?? "", paths.environment);
  const checksums = new Map<CopiedFile, string>();
  function refresh(group: readonly Copy[]): void {
    const found = group.map(changesOf);
    const changes = found.flatMap((some) => some ?? []);
    const pending = changes.filter((change) => !isApplied(change));
    if (found.includes(undefined) || (pending.length > 0 && lock === undefined))
      throw new Error("not updated");
    // It may name a new password file, which has no copy.
    const setup = pending.find(({ file }) => file.path === environment["KEELSON_APPLY_FILE"]);
    if (setup) parseSetupFile(setup.content, { name: "", directory: dirname(setup.file.path), environment });
    for (const { file, content } of pending) installFile(file.path, content);
    for (const { file, content } of changes) checksums.set(file, checksumOf(content));
  }
  const copies = readCopies();
  const used = copies.filter((copy) => isInUse(copy, environment));
  const outdated: string[] = [];
  for (const group of Map.groupBy(used, ({ variable }) => groupOf(variable)).values()) {
    try {
      refresh(group);
    } catch {
      outdated.push(...group.flatMap(({ original }) => original ?? []));
    }
  }
  installFile(paths.outdatedCopies, outdated.join(", "));
  if (lock === undefined || checksums.size === 0) return;
  const updated = (file: CopiedFile): CopiedFile => ({
    ...file,
    checksum: checksums.get(file) ?? file.checksum,
  });
  installFile(
    paths.copies,
    JSON.stringify(copies.map((copy) => ({ ...copy, files: copy.files.map(updated) }))),
    0o600,
  );
}
