/** Moves a member's directory. After a crash at any step, a second call finishes the move. */
import { existsSync, readdirSync, renameSync, rmSync } from "node:fs";
import { open } from "node:fs/promises";
import { dirname, join } from "node:path";
import { hasDatabase } from "../../../bootstrap/previous-data";
import { inheritIdentity } from "../../../storage/directory-identity";
import { systemDisk } from "../../../storage/disk";
import { lockDirectory } from "../../../storage/lock";
import { run } from "./system";

export interface Move {
  readonly from: string;
  readonly to: string;
}

function renameDurably(from: string, to: string): void {
  renameSync(from, to);
  for (const path of [to, from]) systemDisk().syncDirectory(dirname(path));
}

/**
 * Between file systems, the original loses its name before the copy gets its own. Otherwise both could be started, and
 * one would lack writes that the other has acknowledged.
 */
export async function moveDirectory({ from, to }: Move, rename = renameDurably): Promise<void> {
  const [copy, original] = [`${to}.copy`, `${from}.copied`];
  if (existsSync(from) && !existsSync(original)) {
    if (systemDisk().list(to).length > 0)
      throw new Error(`both ${from} and ${to} contain files; move away the one that you do not need`);
    const lock = lockDirectory(from);
    try {
      rename(from, to);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EXDEV") throw error;
      settleMove({ from, to });
      await copyDurably(from, copy);
      rename(from, original);
    } finally {
      lock.release();
    }
  }
  settleMove({ from, to }, rename);
  if (systemDisk().list(to).length === 0) throw new Error(`neither ${from} nor ${to} has the member's data`);
}

/** Finishes a move whose copy is complete, and deletes an incomplete copy. The data is then in one of the two places. */
export function settleMove({ from, to }: Move, rename = renameDurably): void {
  const [copy, original] = [`${to}.copy`, `${from}.copied`];
  if (existsSync(original) && existsSync(copy)) rename(copy, to);
  // The lock waits for the `cp` of a killed run.
  else if (systemDisk().list(from).length > 0 && existsSync(dirname(to)))
    run("flock", dirname(to), "rm", "-rf", copy);
  if (systemDisk().list(to).length > 0) rmSync(original, { recursive: true, force: true });
}

async function copyDurably(from: string, to: string): Promise<void> {
  // The log's space is allocated in advance, and must not become a hole.
  const child = Bun.spawn(["flock", "--no-fork", dirname(to), "cp", "-a", "--sparse=never", from, to], {
    stderr: "pipe",
  });
  const [code, errors] = await Promise.all([child.exited, child.stderr.text()]);
  if (code !== 0) throw new Error(`cannot copy ${from} to ${to}: ${errors.trim()}`);
  // Otherwise a single member would take itself for a copy, and pause its backups.
  if (hasDatabase(from, systemDisk())) inheritIdentity(from, to);
  const entries = readdirSync(to, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() || entry.isDirectory())
    .map(({ parentPath, name }) => join(parentPath, name));
  for (const path of [...entries, to, dirname(to)]) {
    await using file = await open(path);
    await file.sync();
  }
}
