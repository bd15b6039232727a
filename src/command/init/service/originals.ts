/** Compares the copies in /etc/keelson with their originals, and finds the updates that are safe. */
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
  statSync,
} from "node:fs";
import { dirname, isAbsolute, join, resolve } from "node:path";
import { assert } from "../../../base/assert";
import { attempt } from "../../../base/attempt";
import { messageOf } from "../../../base/errors";
import { isDeletedMount } from "../../../base/files/file-mount";
import { outlineSetupFile } from "../../../service/setup/setup-file";
import { standbyFileProblems, startProblemsOf } from "../../check";
import { writeWholeFile } from "../directory";
import { checksumOf, type CopiedFile, type Copy, isInUse, isUnedited } from "./copies";
import type { Variables } from "./environment-file";
import { decideTokenUpdate, requireNotRevoked, tokenVariable } from "./rules/admin-token";
import { type CopyFacts, type CopyVerdict, decideUpdate, groupOf } from "./rules/copy-updates";
import { filesIn, mapFiles, optionsOf, setupInputsOf } from "./settings";
import { hasAccess, isWithin, paths, run, unitVariables } from "./system";

const originalBytesMax = 64 * 1024 ** 2;
const setupVariable = "KEELSON_APPLY_FILE";

/** Whether only root can change which file the path resolves to. */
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
  readonly uid: number;
  readonly mode: number;
  readonly changedAtMs: number;
  /** False for a file of another user, and for a user's link to a file that only root can read. */
  readonly isTrusted: boolean;
}

/** Checks the owner on the open file descriptor, because this runs unattended as root and the file could be swapped. */
function readOriginal({ original, uid }: Pick<CopiedFile, "original" | "uid">): Original {
  const descriptor = openSync(original, constants.O_RDONLY | constants.O_NONBLOCK);
  try {
    const stats = fstatSync(descriptor);
    if (!stats.isFile() || stats.size > originalBytesMax)
      throw new Error("the original is not a regular file, or too large");
    const isOwners =
      stats.uid === 0 ? readlinkSync(`/proc/self/fd/${descriptor}`) === original : stats.uid === uid;
    return {
      content: readFileSync(descriptor),
      uid: stats.uid,
      mode: stats.mode,
      changedAtMs: stats.ctimeMs,
      isTrusted: isOwners || isControlledByRoot(original),
    };
  } finally {
    closeSync(descriptor);
  }
}

function contentToTake(verdict: CopyVerdict, original: Original | undefined): Buffer | undefined {
  if (verdict.kind === "refuse") throw new Error(verdict.reason);
  if (verdict.kind === "keep") return undefined;
  assert(original !== undefined, "cannot update a copy from a missing original");
  return original.content;
}

function copyFactsOf(file: CopiedFile, copy: Copy, original: Original | undefined): CopyFacts {
  if (original === undefined) return { original: "missing" };
  if (checksumOf(original.content) === file.checksum) return { original: "unchanged" };
  return {
    original: "changed",
    variable: copy.variable,
    isConverted: copy.isConverted ?? false,
    equalsCopy: original.content.equals(readFileSync(file.path)),
    isCopyEdited: !isUnedited(file),
    wasDeleted: file.wasDeleted ?? false,
    isTrusted: original.isTrusted,
  };
}

/** Returns undefined if the copy needs no update. Throws if the update requires operator action. */
function newContentOf(file: CopiedFile, copy: Copy): Buffer | undefined {
  if (copy.variable === tokenVariable) return newTokenOf(file);
  const exists = statSync(file.original, { throwIfNoEntry: false }) !== undefined;
  const original = exists ? readOriginal(file) : undefined;
  return contentToTake(decideUpdate(copyFactsOf(file, copy, original)), original);
}

/** Like {@link newContentOf}, but also throws if the admin token is revoked. */
export function newTokenOf(file: CopiedFile): Buffer | undefined {
  const exists = existsSync(file.original) && !isDeletedMount(file.original);
  const original = exists ? readOriginal(file) : undefined;
  requireNotRevoked(original);
  const verdict = decideTokenUpdate({
    isOriginalChanged: checksumOf(original.content) !== file.checksum,
    isCopyEdited: !isUnedited(file),
    isOriginalNewer: original.changedAtMs > statSync(file.path).mtimeMs,
    isSameToken: String(original.content).trim() === readFileSync(file.path, "utf8").trim(),
    isTrusted: original.isTrusted,
  });
  return contentToTake(verdict, original);
}

/**
 * The password files that a setup file names, but that have no copy yet, with their content. `edited` has the new content
 * of changed files. Throws if copying a password file requires operator action.
 */
function newPasswordFilesOf(
  copy: Copy,
  edited: ReadonlyMap<CopiedFile, Buffer>,
  variables: Variables,
): Map<CopiedFile, Buffer> {
  const added = new Map<CopiedFile, Buffer>();
  const setup = copy.files.find(({ path }) => path === copy.path);
  if (copy.variable !== setupVariable || setup === undefined) return added;
  // If the operator has edited only the copy of the setup file, the password files next to the original do not apply.
  const followsOriginal = edited.has(setup) || isUnedited(setup);
  if (!followsOriginal) return added;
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
    const { content, uid, isTrusted } = readOriginal({ original, uid: setup.uid });
    // The owner of the setup file controls this path, and must not be able to use it to access a file owned by root.
    if (!isTrusted || uid !== setup.uid)
      throw new Error(`${original} has another owner than the setup file, or is behind another user's link`);
    if (existsSync(path) && !content.equals(readFileSync(path)))
      throw new Error(`${original} differs from ${path}`);
    added.set({ original, path, checksum: checksumOf(content), uid }, content);
  }
  return added;
}

export interface Update {
  readonly group: readonly Copy[];
  /** The new content of the files whose original has changed, or that have no copy yet. */
  readonly contents: ReadonlyMap<CopiedFile, Buffer>;
  /** Why the group cannot be updated. */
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
    // `startProblemsOf` ran as root, so the service user's read access must be checked separately.
    const { relativeFiles, absoluteFiles } = setupInputsOf(options, all, undefined);
    const hidden = [...relativeFiles, ...absoluteFiles]
      .map(unstaged)
      .find((path) => !written.has(path) && !hasAccess("read", path));
    return hidden && `the service could not read ${hidden}`;
  };
  for (const [{ path }, content] of contents) writeWholeFile(stagedAt(path), content, 0o600);
  const problem = problemOf(staged);
  if (problem !== undefined && problem !== problemOf(variables)) throw new Error(problem);
  // A standby would start with invalid files for its source, but could not connect to it.
  const added = standbyFileProblems(optionsOf(staged))
    .map(unstaged)
    .find((one) => !standbyFileProblems(optionsOf(variables)).includes(one));
  if (added !== undefined) throw new Error(added);
}

/** Throws if any file of the group cannot be updated. */
function newContentsOf(group: readonly Copy[], variables: Variables): Map<CopiedFile, Buffer> {
  const edited = new Map<CopiedFile, Buffer>();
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
  return contents;
}

/** Compares each group of copies that the variables use with its originals. */
export function updatesOf(copies: readonly Copy[], variables: Variables): Update[] {
  const used = copies.filter((copy) => isInUse(copy, variables));
  return Array.from(Map.groupBy(used, ({ variable }) => groupOf(variable)).values(), (group) => {
    try {
      return { group, contents: newContentsOf(group, variables) };
    } catch (error) {
      return { group, contents: new Map(), problem: messageOf(error) };
    }
  });
}
