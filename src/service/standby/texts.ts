/** The facts about a standby's source, as the status and the console word them. */
import { bytesOf, written } from "../../base/text/format";
import type { SourceFacts } from "./source-report";

export function versionText({ software, version }: SourceFacts): string {
  return software === "keelson" ? `Keelson (etcd API ${version})` : `etcd ${version}`;
}

export function sizeText({ databaseBytes, quotaBytes }: SourceFacts): string {
  const size = written(bytesOf(databaseBytes));
  if (quotaBytes === undefined) return `${size}, quota unknown`;
  return quotaBytes === 0 ? `${size}, no quota` : `${size} of ${written(bytesOf(quotaBytes))}`;
}
