/** Keeps the copies in /etc/keelson up to date. */
import { existsSync, readFileSync, statSync, utimesSync } from "node:fs";
import { attempt } from "../../../base/attempt";
import { checksumOf, type CopiedFile, type Copy, isInUse, isUnedited, readCopies } from "./copies";
import { readVariablesFile, type Variables } from "./environment-file";
import { newTokenOf, type Update, updatesOf } from "./originals";
import { mustDisableCopy, placeholderOf, tokenVariable } from "./rules/admin-token";
import { countsAsDeleted } from "./rules/copy-updates";
import { installFile, lockInstallation, paths, textIn } from "./system";

/** Updates or disables the admin token's copy. Adds a placeholder to `contents` if its checksum must be recorded. */
function refreshToken(file: CopiedFile, contents: Map<CopiedFile, Buffer>): void {
  let update: Buffer | "keep" | "refuse";
  try {
    update = newTokenOf(file) ?? "keep";
  } catch {
    update = "refuse";
  }
  if (typeof update !== "string") return installFile(file.path, update);
  if (!mustDisableCopy(update, existsSync(file.path) ? readFileSync(file.path) : undefined)) return;
  const placeholder = Buffer.from(placeholderOf(crypto.randomUUID()));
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
      for (const file of copy.files) refreshToken(file, contents);
  const updates = updatesOf(copies, variables());
  for (const update of updates) for (const [file, content] of update.contents) contents.set(file, content);
  const outdated = updates
    .filter(({ problem, contents }) => problem !== undefined || (lock === undefined && contents.size > 0))
    .flatMap(({ group }) => group);
  if (lock !== undefined) writeUpdates(copies, updates, contents);
  installFile(paths.outdatedCopies, outdated.flatMap(({ original }) => original ?? []).join(", "));
}

/** Writes the new contents, and then their record. The caller must hold the installation's lock. */
function writeUpdates(
  copies: readonly Copy[],
  updates: readonly Update[],
  contents: ReadonlyMap<CopiedFile, Buffer>,
): void {
  const recorded = new Set(copies.flatMap(({ files }) => files));
  for (const [file, content] of contents)
    if (!recorded.has(file) || !content.equals(readFileSync(file.path))) installFile(file.path, content);
  const next = copies.map((copy): Copy => {
    const update = updates.find(({ group }) => group.includes(copy));
    const added = [...(update?.contents.keys() ?? [])].filter((file) => !recorded.has(file));
    const isFollowed = update !== undefined && update.problem === undefined;
    const files = [...copy.files, ...added].map((file) => recordOf(file, contents.get(file), isFollowed));
    return { ...copy, files };
  });
  if (!Bun.deepEquals(next, copies)) installFile(paths.copies, JSON.stringify(next), 0o600);
}

function recordOf(file: CopiedFile, newContent: Buffer | undefined, isFollowed: boolean): CopiedFile {
  const { wasDeleted = false, ...record } = file;
  if (newContent !== undefined) record.checksum = checksumOf(newContent);
  const isDeleted = countsAsDeleted({ originalExists: existsSync(file.original), wasDeleted, isFollowed });
  return isDeleted ? { ...record, wasDeleted: true } : record;
}
