/** The facts about a standby and its source, as the status and the console word them. */
import { bytesOf, written } from "../../base/text/format";
import { formatTime } from "../../base/text/time";
import type { SourceFacts } from "./source-report";
import type { ClosedGap } from "./status";

export function gapText({ revision, restorableSince, snapshot }: ClosedGap): string {
  // Rounded up, so that a restore accepts the time as it is shown.
  const since =
    restorableSince && `${formatTime(1_000 * Math.ceil(Date.parse(restorableSince) / 1_000))} or `;
  const saved = snapshot === undefined ? "" : `; the earlier history was saved in snapshot ${snapshot}`;
  return `after a gap, it can restore from ${since ?? ""}revision ${revision} on${saved}`;
}

export function versionText({ software, version }: SourceFacts): string {
  return software === "keelson" ? `Keelson (etcd API ${version})` : `etcd ${version}`;
}

export function sizeText({ databaseBytes, quotaBytes }: SourceFacts): string {
  const size = written(bytesOf(databaseBytes));
  if (quotaBytes === undefined) return `${size}, quota unknown`;
  return quotaBytes === 0 ? `${size}, no quota` : `${size} of ${written(bytesOf(quotaBytes))}`;
}
