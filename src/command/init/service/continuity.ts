/** Checks that the service would be the same member, with the same data. */
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { attempt } from "../../../base/attempt";
import type { ServerOptions } from "../../../config/server-options";
import { systemDisk } from "../../../storage/disk";
import { logExists } from "../../../storage/wal/open-log";
import { readSecretFile } from "../../../transport/peer/cluster-secret";
import { hasData, type Layout, listOf, located } from "./directories";
import type { AbandonedDataFacts } from "./rules/member-data";
import { paths, realPathOf, textIn } from "./system";

function isDataDirectory(dataDirectory: string): boolean {
  // It throws for a file, or if root cannot read the directory.
  return attempt(() => hasData({ dataDirectory, walDirectory: undefined })) ?? false;
}

export const dataInWorkingDirectory = (): string[] => [
  ...new Set(readdirSync(".").filter(isDataDirectory).map(realPathOf)),
];

const installedDirectories = (): string[] =>
  textIn(paths.dropIn)
    ?.match(/(?<=^RequiresMountsFor=)"[^"]*"$/gm)
    ?.map((word) => (JSON.parse(word) as string).replaceAll("%%", "%")) ?? [];

export function abandonedDataFactsOf(
  { present, targets }: Layout,
  earlier: readonly string[],
  nearby: readonly string[],
): AbandonedDataFacts {
  const kept = [...listOf(located(targets)), ...listOf(present)];
  // The environment file may have been edited, but the drop-in still names the directories of the last run.
  const installed = [join(paths.state, "data"), ...installedDirectories()]
    .filter(isDataDirectory)
    .map(realPathOf);
  const defaultLog = realPathOf(join(present.dataDirectory, "log"));
  const losesLog =
    present.walDirectory !== undefined &&
    !logExists(present.walDirectory, systemDisk()) &&
    logExists(defaultLog, systemDisk());
  return {
    targets: listOf(targets),
    kept,
    hasData: hasData(present),
    earlier,
    installed,
    nearby,
    bypassedLog: losesLog ? defaultLog : undefined,
  };
}

/** Throws if the peers of a running managed member would reject it after the restart. */
export function requireSameMember(running: ServerOptions, next: ServerOptions): void {
  if (running.managed === undefined) return;
  if (running.name !== next.name)
    throw new Error(`the running member is named ${running.name}, not ${next.name}; correct --name`);
  const [before, after] = [running.managed.secretFile, next.managed?.secretFile];
  if (before === undefined || after === undefined || !existsSync(before)) return;
  const { ids } = readSecretFile(before, false);
  if (!readSecretFile(after, false).ids.some((id) => ids.includes(id)))
    throw new Error(`${after} does not contain the running member's secret, which is in ${before}`);
}
