/** Inspects a file that is bind-mounted by itself. Such a file stays readable when its source is moved or deleted. */
import { readFileSync, realpathSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { attempt } from "../attempt";

/** Parses a table in the format of fstab. */
export function mountRowsOf(text: string): string[][] {
  const unescapeOctal = (field: string): string =>
    field.replace(/\\(\d{3})/g, (_, octal: string) => String.fromCharCode(parseInt(octal, 8)));
  const lines = text.split("\n").map((line) => line.trim());
  return lines.filter((line) => !line.startsWith("#")).map((line) => line.split(/\s+/).map(unescapeOctal));
}

/** Returns the source path of the bind mount at `path`, or "" if `path` is not a mount point. */
export function mountSourceOf(path: string): string {
  const table = attempt(() => readFileSync("/proc/self/mountinfo", "utf8")) ?? "";
  const realOf = (one: string): string | undefined => attempt(() => realpathSync(one));
  // A deleted file has no real path.
  const real = table && (realOf(path) ?? join(realOf(dirname(path)) ?? "", basename(path)));
  return mountRowsOf(table).findLast((row) => row[4] === real)?.[3] ?? "";
}

export const isDeletedMount = (path: string): boolean => mountSourceOf(path).endsWith("//deleted");
