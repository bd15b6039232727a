/**
 * Chooses the revision at which a restored cluster starts. It must exceed every revision that a client has seen, also
 * those that were never archived, and those of a restored cluster that was lost before its first backup.
 */
import type { Revision } from "../base/ids";
import { writeChecked } from "../destination/checked";
import type { Store } from "../destination/store";

/** Covers what is written between two backups, even if the clocks are wrong. etcd's manual recommends the same. */
export const bumpMin = 1_000_000_000;
/** More than a cluster sustains. Much more would lead to revisions that Lua prints with an exponent. */
const revisionsPerMs = 100;
/** Bounds the effect of a clock that is far ahead. */
const ageMsMax = 10 * 365 * 24 * 3_600_000;

/** A revision that some cluster had at some time. */
export interface RevisionMark {
  readonly revision: Revision;
  readonly atMs: number;
}

export function revisionAbove(marks: readonly RevisionMark[], nowMs: number): Revision {
  const reachable = ({ revision, atMs }: RevisionMark) =>
    revision + revisionsPerMs * Math.min(ageMsMax, Math.max(0, nowMs - atMs));
  return bumpMin + marks.reduce((highest, mark) => Math.max(highest, reachable(mark)), 0);
}

/** The marks that earlier restores have left among these file names. */
export function restoreMarksIn(files: readonly string[]): RevisionMark[] {
  return files.flatMap((file) => {
    const found = /^restore-r(\d{1,16})-t(\d{1,15})\.txt$/.exec(file);
    return found === null ? [] : [{ revision: Number(found[1]), atMs: Number(found[2]) }];
  });
}

export function writeRestoreMark(store: Store, { revision, atMs }: RevisionMark): Promise<void> {
  const text = `A restore from this destination starts at revision ${revision}. Later restores start above it.\n`;
  return writeChecked(store, `restore-r${revision}-t${atMs}.txt`, Buffer.from(text));
}
