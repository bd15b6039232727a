/** Decides how much a member stores and for how long, and warns if its writes are not durable. */
import { quotaBytesDefault } from "../../base/limits";
import { autoCompaction, type FlagValues } from "../flags";
import type { ParsedFlags } from "../parsed-flags";
import type { AutoCompaction } from "../server-options";
import { inPlace } from "../settings";

/** As in etcd, 0 selects the default, and a negative number turns the quota off. */
export function quotaBytesOf(values: FlagValues): number | undefined {
  const bytes = values["quota-backend-bytes"];
  if (bytes < 0) return undefined;
  return bytes === 0 ? quotaBytesDefault : bytes;
}

export function quotaCompactionKeepMsOf(values: FlagValues): number | undefined {
  const keepMs = values["quota-compaction-keep"];
  return keepMs === "off" ? undefined : keepMs;
}

/** The retention is a duration or a number of revisions, so it can only be parsed together with the mode. */
export function autoCompactionOf({ values, shown }: ParsedFlags): AutoCompaction | undefined {
  return inPlace(shown("auto-compaction-retention"), () =>
    autoCompaction(values["auto-compaction-mode"], values["auto-compaction-retention"]),
  );
}

export function warnOfUnsyncedLog({ values, shown }: ParsedFlags, warnings: string[]): void {
  if (values["unsafe-no-fsync"])
    warnings.push(
      `${shown("unsafe-no-fsync")}: the Raft log is not synced to disk; acknowledged writes can be lost`,
    );
}
