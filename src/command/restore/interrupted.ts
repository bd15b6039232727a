/** How an interrupted restore of keys is named, and found again. */
import { statSync } from "node:fs";
import { argumentOf } from "../../base/text/shell-words";
import type { PreviewJson } from "../../rest/operations/restore";
import type { Call } from "../framework/command-line";
import type { Remote } from "../inspect/remote";
import { finishCommandOf } from "./finish-command";
import { findKept, type Opening, type Run, runNameOf } from "./open-preview";
import { restoresKeys, type Scope, type ScopeFlags, scopeOf } from "./scope";
import type { SourceFlags } from "./source";

type Flags = SourceFlags & ScopeFlags;

/** Whether the source has a name. Otherwise it is a point in time, which only its revision identifies. */
const isNamed = ({ backup, snapshot, undo, file }: Flags): boolean =>
  (backup ?? snapshot ?? undo ?? file) !== undefined;

function nameOf({ from, series, backup, snapshot, undo, file }: Flags, { kind, name }: Scope): string {
  const stats = file === undefined ? undefined : statSync(file, { throwIfNoEntry: false });
  // The same path may have other content in the next run.
  const content = stats && [stats.ino, stats.size, stats.mtimeMs];
  return runNameOf("restore", kind, name.toHex(), from, series, backup, snapshot, undo, file, content);
}

export function runOf(
  { flags, line }: Pick<Call, "line"> & { readonly flags: Flags },
  preview: PreviewJson,
): Run {
  const scope = scopeOf(flags, preview);
  const exact = isNamed(flags) ? [] : ["--to-revision", preview.holds!.revision];
  // A moment's prefix may contain a NUL byte, which no argument can. An empty prefix makes the command fail.
  if (scope.name.length > 0 && (flags.prefix ?? flags.onlyKey) === undefined)
    exact.push("--prefix", argumentOf(scope.name) ?? "''");
  // After a compaction, the revision is read from the backups, and would replace the whole store.
  else if (!restoresKeys(flags, {})) exact.push("--keys-only");
  return { name: nameOf(flags, scope), command: finishCommandOf("restore", line, exact) };
}

/** The preview of an interrupted restore of the same keys from the same source, if a member has kept it. */
export async function findInterrupted(remote: Remote, flags: Flags): Promise<Opening | undefined> {
  if (flags.toRevision === undefined && !isNamed(flags)) return undefined;
  const kept = await findKept(remote, nameOf(flags, scopeOf(flags, {})), flags);
  return kept && restoresKeys(flags, kept.preview) ? kept : undefined;
}
