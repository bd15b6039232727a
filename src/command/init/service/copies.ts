/** Remembers the original of each copy in /etc/keelson, and keeps the copies up to date. */
import { hash } from "node:crypto";
import {
  closeSync,
  constants,
  existsSync,
  fstatSync,
  lstatSync,
  mkdtempDisposableSync,
  openSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  type Stats,
  statSync,
  utimesSync,
} from "node:fs";
import { dirname, isAbsolute, join, resolve } from "node:path";
import { attempt } from "../../../base/attempt";
import { messageOf } from "../../../base/errors";
import { isDeletedMount } from "../../../base/files/file-mount";
import { outlineSetupFile } from "../../../service/setup/setup-file";
import { tokenOf } from "../../../transport/http/access/admin-access";
import { startProblemsOf } from "../../check";
import { writeWholeFile } from "../directory";
import { readVariablesFile, type Variables } from "./environment-file";
import { filesIn, mapFiles, optionsOf, setupInputsOf } from "./settings";
import {
  hasAccess,
  installFile,
  isWithin,
  lockInstallation,
  paths,
  run,
  textIn,
  unitVariables,
} from "./system";

const originalBytesMax = 64 * 1024 ** 2;
export const tokenVariable = "KEELSON_ADMIN_TOKEN_FILE";
const setupVariable = "KEELSON_APPLY_FILE";

export interface CopiedFile {
  readonly original: string;
  readonly path: string;
  /** The checksum from when the original and the copy were last equal. It shows which of them has changed. */
  readonly checksum: string;
  /** The owner of the original. */
  readonly uid: number;
  /** The original was missing at some time, so a new file at its path may be unrelated. */
  readonly wasDeleted?: boolean;
}

/** The file or directory that a setting names. */
export interface Copy {
  readonly variable: string;
  readonly path: string;
  /** Undefined if release 0.5.0 may have made the copy, which kept no record. */
  readonly original?: string;
  readonly files: readonly CopiedFile[];
  /** Optional files that the original directory did not have. */
  readonly absent?: readonly string[];
  /** Set for a configuration file, whose copy is part of the environment file. */
  readonly isConverted?: boolean;
}

export const checksumOf = (content: string | Uint8Array): string => hash("sha256", content);
export const readCopies = (): Copy[] => JSON.parse(textIn(paths.copies) ?? "[]") as Copy[];

/** Keys and secrets are not overwritten, because the data or the peers may still need the old ones. */
export const isNeverReplaced = (variable: string): boolean =>
  /^KEELSON_(?:ENCRYPTION_|CLUSTER_SECRET_|RESTORE_IDENTITY_)/.test(variable);

/** A certificate and its key are one group. */
export const groupOf = (variable: string): string => variable.replace(/_KEY(?=(?:_FILE)?$)/, "_CERT");

export const isInUse = ({ variable, path, isConverted }: Copy, variables: Variables): boolean =>
  isConverted || filesIn(variables).some((one) => one.variable === variable && one.path === path);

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

interface Original {
  readonly content: Buffer;
  readonly stats: Stats;
  /** False for a file of another user, and for a user's link to a file that only root can read. */
  readonly isTrusted: boolean;
}

/** Root reads originals unattended, so it checks the owner of the very file that it has opened. */
function readOriginal({ original, uid }: Pick<CopiedFile, "original" | "uid">): Original {
  const descriptor = openSync(original, constants.O_RDONLY | constants.O_NONBLOCK);
  try {
    const stats = fstatSync(descriptor);
    if (!stats.isFile() || stats.size > originalBytesMax)
      throw new Error("the original is not a regular file, or too large");
    const isOwners =
      stats.uid === 0 ? readlinkSync(`/proc/self/fd/${descriptor}`) === original : stats.uid === uid;
    return { content: readFileSync(descriptor), stats, isTrusted: isOwners || isControlledByRoot(original) };
  } finally {
    closeSync(descriptor);
  }
}

/** Undefined if the original is unchanged or, except for the admin token, deleted. Throws if only an operator can decide to take it. */
function newContentOf(file: CopiedFile, { variable, isConverted }: Copy): Buffer | undefined {
  const { original, checksum } = file;
  const isToken = variable === tokenVariable;
  if (isToken && (!existsSync(original) || isDeletedMount(original)))
    throw new Error("the original is missing");
  if (statSync(original, { throwIfNoEntry: false }) === undefined) return undefined;
  const { content, stats, isTrusted } = readOriginal(file);
  if (isToken && ((stats.mode & 0o444) === 0 || tokenOf(content).startsWith("#")))
    throw new Error("the original file has no read permission, or its token is commented out");
  const isReverted = isToken && !isUnedited(file) && stats.ctimeMs > statSync(file.path).mtimeMs;
  if (checksumOf(content) === checksum && !isReverted) return undefined;
  if (content.equals(readFileSync(file.path))) return content;
  if (isToken && String(content).trim() === textIn(file.path)?.trim()) return content;
  if (isNeverReplaced(variable) || isConverted) throw new Error("it is never updated automatically");
  if (!isUnedited(file)) throw new Error("both were edited");
  if (file.wasDeleted && !isToken) throw new Error("the original was deleted and created again");
  if (isTrusted) return content;
  throw new Error("the original has another owner, or is behind another user's link");
}

/**
 * The password files that a setup file names, but that have no copy yet, with their content. `edited` has the new content
 * of changed files. Throws if only an operator can decide to take one.
 */
function newPasswordFilesOf(
  copy: Copy,
  edited: ReadonlyMap<CopiedFile, Buffer>,
  variables: Variables,
): Map<CopiedFile, Buffer> {
  const added = new Map<CopiedFile, Buffer>();
  const setup = copy.files.find(({ path }) => path === copy.path);
  // A copy that the operator maintains has nothing to do with the files beside its original.
  if (copy.variable !== setupVariable || !setup || !(edited.has(setup) || isUnedited(setup))) return added;
  const { passwordFiles } = outlineSetupFile(edited.get(setup) ?? readFileSync(setup.path), setup.original);
  const reserved = [
    ...Object.values(paths).filter((path) => dirname(path) === paths.configuration),
    ...filesIn(variables).map(({ path }) => path),
  ];
  for (const name of new Set(passwordFiles.filter((one) => !isAbsolute(one)))) {
    const [original, path] = [join(dirname(setup.original), name), join(dirname(setup.path), name)];
    if (copy.files.some((file) => file.path === path) || !existsSync(original)) continue;
    if (!isWithin(dirname(setup.path), path) || reserved.some((one) => isWithin(one, path)))
      throw new Error(`${original} cannot be copied to ${path}`);
    const { content, stats, isTrusted } = readOriginal({ original, uid: setup.uid });
    // The setup file's owner has chosen the name, and must not get at a file of root's that way.
    if (!isTrusted || stats.uid !== setup.uid)
      throw new Error(`${original} has another owner than the setup file, or is behind another user's link`);
    if (existsSync(path) && !content.equals(readFileSync(path)))
      throw new Error(`${original} differs from ${path}`);
    added.set({ original, path, checksum: checksumOf(content), uid: stats.uid }, content);
  }
  return added;
}

export interface Update {
  readonly group: readonly Copy[];
  /** The new content of the files whose original has changed, or that have no copy yet. */
  readonly contents: ReadonlyMap<CopiedFile, Buffer>;
  /** Why the group stays as it is. */
  readonly problem?: string;
}

/** Throws if the member could not start with the new contents, such as a certificate whose key is still the old one. */
function requireValid({ group, contents }: Update, variables: Variables): void {
  using staging = mkdtempDisposableSync(join(dirname(paths.outdatedCopies), "check-"));
  const stagedAt = (path: string): string => staging.path + path.slice(paths.configuration.length);
  // Link to all files, including those that the operator added. Ignore the error that cp reports for a broken link.
  attempt(() => run("cp", "-rsL", `${paths.configuration}/.`, staging.path));
  const staged = mapFiles(variables, (path) =>
    group.some((copy) => copy.path === path) ? stagedAt(path) : path,
  );
  const unstaged = (text: string): string => text.replaceAll(staging.path, paths.configuration);
  const written = new Set(contents.keys().map(({ path }) => path));
  const problemOf = (all: Variables): string | undefined => {
    const options = optionsOf(all);
    const { problem } = startProblemsOf(options, all);
    if (problem !== undefined) return unstaged(problem);
    // That check ran as root.
    const { relativeFiles, absoluteFiles } = setupInputsOf(options, all, undefined);
    const hidden = [...relativeFiles, ...absoluteFiles]
      .map(unstaged)
      .find((path) => !written.has(path) && !hasAccess("read", path));
    return hidden && `the service could not read ${hidden}`;
  };
  for (const [{ path }, content] of contents) writeWholeFile(stagedAt(path), content, 0o600);
  const problem = problemOf(staged);
  if (problem !== undefined && problem !== problemOf(variables)) throw new Error(problem);
}

/** Compares each group of copies that the variables use with its originals. */
export function updatesOf(copies: readonly Copy[], variables: Variables): Update[] {
  const used = copies.filter((copy) => isInUse(copy, variables));
  return Array.from(Map.groupBy(used, ({ variable }) => groupOf(variable)).values(), (group) => {
    const edited = new Map<CopiedFile, Buffer>();
    try {
      for (const copy of group) {
        const added = copy.absent?.find((path) => existsSync(path));
        if (added !== undefined) throw new Error(`${added} is new`);
        for (const file of copy.files) {
          const content = newContentOf(file, copy);
          if (content !== undefined) edited.set(file, content);
        }
      }
      // New files are written first, so that an interruption leaves no setup file without its passwords.
      const contents = new Map([
        ...group.flatMap((copy) => [...newPasswordFilesOf(copy, edited, variables)]),
        ...edited,
      ]);
      if (contents.size > 0) requireValid({ group, contents }, { ...unitVariables(), ...variables });
      return { group, contents };
    } catch (error) {
      return { group, contents: new Map(), problem: messageOf(error) };
    }
  });
}

/** Updates or disables the admin token's copy. The placeholder is random, because 0.5.0 would accept it as a token. */
function refreshToken(file: CopiedFile, copy: Copy, contents: Map<CopiedFile, Buffer>): void {
  const original = attempt(() => newContentOf(file, copy) ?? ("unchanged" as const));
  if (original instanceof Buffer) return installFile(file.path, original);
  if (/^#disabled-\S+\n$/.test(textIn(file.path) ?? "")) return;
  if (original === "unchanged" && attempt(() => !tokenOf(readFileSync(file.path)).startsWith("#"))) return;
  const placeholder = Buffer.from(`#disabled-${crypto.randomUUID()}\n`);
  // If the copy was edited, keep its recorded checksum and mtime, so that the original's older token is not restored.
  if (isUnedited(file)) contents.set(file, placeholder);
  const editedAt = statSync(file.path, { throwIfNoEntry: false })?.mtime ?? 0;
  installFile(file.path, placeholder);
  utimesSync(file.path, editedAt, editedAt);
}

/**
 * `keelson-copies.service` runs this as root, before each start of the member and once a minute. The member's status
 * shows the originals that it lists as outdated. During an installation, it updates only the admin token.
 */
export function refreshCopies(lock = lockInstallation()): void {
  const copies = readCopies();
  const variables = (): Variables => readVariablesFile(textIn(paths.environment) ?? "", paths.environment);
  const contents = new Map<CopiedFile, Buffer>();
  // Handle the token first, so that another file that hangs or is invalid cannot delay its revocation.
  for (const copy of copies)
    if (copy.variable === tokenVariable && attempt(() => isInUse(copy, variables())) !== false)
      for (const file of copy.files) refreshToken(file, copy, contents);
  const updates = updatesOf(copies, variables());
  for (const update of updates) for (const [file, content] of update.contents) contents.set(file, content);
  const outdated = updates
    .filter(({ problem, contents }) => problem !== undefined || (lock === undefined && contents.size > 0))
    .flatMap(({ group }) => group);
  if (lock !== undefined) {
    const recorded = new Set(copies.flatMap(({ files }) => files));
    for (const [file, content] of contents)
      if (!recorded.has(file) || !content.equals(readFileSync(file.path))) installFile(file.path, content);
    const filesOf = (copy: Copy): CopiedFile[] => {
      const written = updates.find(({ group }) => group.includes(copy))?.contents.keys() ?? [];
      return [...copy.files, ...[...written].filter((file) => !recorded.has(file))];
    };
    const refreshed = (file: CopiedFile, copy: Copy): CopiedFile => {
      const { wasDeleted, ...rest } = {
        ...file,
        checksum: contents.has(file) ? checksumOf(contents.get(file)!) : file.checksum,
      };
      // A file that returns unchanged was only unavailable.
      const isFollowed = updates.some(({ group, problem }) => group.includes(copy) && problem === undefined);
      return !existsSync(file.original) || (wasDeleted && !isFollowed) ? { ...rest, wasDeleted: true } : rest;
    };
    const next = copies.map((copy) => ({
      ...copy,
      files: filesOf(copy).map((file) => refreshed(file, copy)),
    }));
    if (!Bun.deepEquals(next, copies)) installFile(paths.copies, JSON.stringify(next), 0o600);
  }
  installFile(paths.outdatedCopies, outdated.flatMap(({ original }) => original ?? []).join(", "));
}
